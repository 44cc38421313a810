//! Parses the times of `--to-datetime` and `--by-duration`: ISO 8601, like Java.

use chrono::DateTime;

/// Parses `2026-11-27T08:30:00.000` with an optional time zone. The default is UTC. Returns milliseconds since 1970.
///
/// # Errors
/// A message about an invalid time.
pub fn parse_datetime(text: &str) -> Result<i64, String> {
    let (_, time) = text.split_once('T').ok_or_else(|| format!("`{text}` must have a T between date and time"))?;
    let has_zone = time.contains(['Z', '+', '-']);
    let text = if has_zone { text.to_owned() } else { format!("{text}Z") };
    let parsed = DateTime::parse_from_str(&text, "%Y-%m-%dT%H:%M:%S%.f%#z");
    let parsed = parsed.map_err(|_| format!("`{text}` must have the format YYYY-MM-DDThh:mm:ss.sss"))?;
    Ok(parsed.timestamp_millis())
}

/// Parses `PnDTnHnMnS` as milliseconds. Seconds can have a fraction.
/// The numbers and the whole duration can be negative.
///
/// # Errors
/// A message about an invalid duration.
pub fn parse_duration(text: &str) -> Result<i64, String> {
    config::iso_duration_ms(text).ok_or_else(|| format!("`{text}` must have the format PnDTnHnMnS"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_without_a_time_zone_is_in_utc() {
        let at = |text| parse_datetime(text).unwrap();
        assert_eq!(at("1970-01-01T00:00:00.000"), 0);
        assert_eq!(at("1970-01-01T01:00:00.007Z"), 3_600_007);
        assert_eq!(at("1970-01-01T01:00:00.000+01:00"), 0);
        assert_eq!(at("1970-01-01T01:00:00.000+0100"), 0);
        assert_eq!(at("1970-01-01T01:00:00.000+01"), 0);
        assert_eq!(at("2026-11-27T00:00:00.000"), 1_795_737_600_000);
    }

    #[test]
    fn an_invalid_time_is_rejected() {
        for text in ["foo", "2026-11-27", "2026-13-27T00:00:00.000", "2026-11-27T25:00:00.000", "T", ""] {
            assert!(parse_datetime(text).is_err(), "{text}");
        }
    }
}
