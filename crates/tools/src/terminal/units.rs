//! Sizes, durations and counts as text.

pub(crate) use admin::units::plural;
pub use admin::units::{counted, size};

/// Parses a positive number of bytes, with an optional binary unit: `1000`, `50M` or `50MiB`.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let (digits, unit) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len()));
    let factor = match unit.to_uppercase().as_str() {
        "" => 1,
        "K" | "KIB" => 1 << 10,
        "M" | "MIB" => 1 << 20,
        "G" | "GIB" => 1 << 30,
        _ => return Err("expected a whole number, optionally with the unit K, M or G".to_owned()),
    };

    let bytes = digits.parse().ok().and_then(|number: i64| number.checked_mul(factor)).filter(|bytes| *bytes > 0);
    bytes.map(i64::cast_unsigned).ok_or_else(|| format!("expected 1 to {} bytes", i64::MAX))
}

/// Parses a rate such as `10MiB/s` or `0.5MB/s`, and returns bytes per second.
/// As in [`parse_size`], `K`, `M` and `G` are binary.
pub fn parse_rate(text: &str) -> Result<f64, String> {
    let factor = |unit: &str| match unit.strip_suffix("/s").unwrap_or(unit) {
        "B" => Some(1.0),
        "kB" | "KB" => Some(1e3),
        "MB" => Some(1e6),
        "GB" => Some(1e9),
        binary if binary.starts_with(char::is_alphabetic) => {
            parse_size(&format!("1{binary}")).ok().map(|bytes| bytes as f64)
        }
        _ => None,
    };
    quantity(text, factor)
        .ok_or_else(|| "expected bytes per second with a unit, such as 500KiB/s, 10MiB/s or 1.5GB/s".to_owned())
}

/// Parses a duration such as `90m`, `72h` or `1.5d`, and returns hours.
pub fn parse_hours(text: &str) -> Result<f64, String> {
    let units = [("s", 1.0), ("m", 60.0), ("h", 3600.0), ("d", 86_400.0), ("w", 604_800.0), ("y", 31_536_000.0)];
    let seconds = quantity(text, |unit| units.iter().find(|(name, _)| *name == unit).map(|(_, seconds)| *seconds));
    Ok(seconds.ok_or("expected a time with the unit s, m (minutes), h, d, w or y, such as 72h")? / 3600.0)
}

/// Multiplies a decimal number without a sign by the factor of its unit. Only 0 needs no unit.
fn quantity(text: &str, factor: impl Fn(&str) -> Option<f64>) -> Option<f64> {
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    let number: f64 = text.strip_suffix(unit)?.parse().ok()?;
    if number == 0.0 && unit.is_empty() { Some(0.0) } else { Some(number * factor(unit.trim_start())?) }
}

/// Formats a duration with at most two units, for example `1h05m` or `3.2s`.
pub fn span(seconds: f64) -> String {
    let whole = seconds.round() as u64;
    match whole {
        0..60 => format!("{seconds:.1}s"),
        60..3600 => format!("{}m{:02}s", whole / 60, whole % 60),
        3600..86_400 => format!("{}h{:02}m", whole / 3600, whole % 3600 / 60),
        _ => format!("{}d{:02}h", whole / 86_400, whole % 86_400 / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_positive_and_has_a_binary_unit() {
        assert_eq!(["7", "2k", "50MiB", "1G"].map(parse_size), [7, 2048, 50 << 20, 1 << 30].map(Ok));
        assert!(["", "0", "-1", "M", "1.5M", "9999999999G"].map(parse_size).iter().all(Result::is_err));
    }

    #[test]
    fn a_rate_and_a_time_need_a_unit() {
        assert_eq!(["0", "1.5KiB/s", "2 MB/s", "1k"].map(parse_rate), [0.0, 1536.0, 2e6, 1024.0].map(Ok));
        assert!(
            ["", "10", "10/s", "1 0M", "-1M", "10Mb/s", "1MiB/h", "NaN", "1e3M"]
                .map(parse_rate)
                .iter()
                .all(Result::is_err)
        );
        assert_eq!(["90m", "72h", "1.5d"].map(parse_hours), [1.5, 72.0, 36.0].map(Ok));
        assert!(["72", "h", "-1h", "1M", "1h30m"].map(parse_hours).iter().all(Result::is_err));
    }

    #[test]
    fn a_duration_has_at_most_two_units() {
        for (seconds, text) in
            [(0.0, "0.0s"), (3.24, "3.2s"), (65.0, "1m05s"), (3_900.0, "1h05m"), (180_000.0, "2d02h")]
        {
            assert_eq!(span(seconds), text);
        }
    }
}
