//! Sizes, counts and times as text.

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime};

/// Formats a size with one decimal and a unit.
pub fn size(bytes: u64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < units.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes}B") } else { format!("{value:.1}{}", units[unit]) }
}

/// Returns the plural ending: `s` unless the count is 1.
pub fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// Formats a count with its noun, for example `2 partitions`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", plural(count))
}

/// Whether a time is later than a difference between two clocks explains.
pub fn is_future(time_ms: i64, now_ms: i64) -> bool {
    const SKEW_MS_MAX: i64 = 5_000;
    time_ms > now_ms + SKEW_MS_MAX
}

/// Reads a time of RFC 3339, a time or the start of a date in `zone`, or milliseconds since 1970, which it returns.
pub fn parse_time(text: &str, zone: FixedOffset) -> Option<i64> {
    let spelled = text.replacen(' ', "T", 1);
    // SQL prints a zone without its minutes.
    let with_short_zone = DateTime::parse_from_str(&spelled, "%Y-%m-%dT%H:%M:%S%.f%#z");
    if let Ok(time) = DateTime::parse_from_rfc3339(text).or(with_short_zone) {
        return Some(time.timestamp_millis());
    }

    let as_time = |format| NaiveDateTime::parse_from_str(&spelled, format).ok();
    let date = NaiveDate::parse_from_str(text, "%Y-%m-%d").ok().map(|date| date.and_time(NaiveTime::MIN));
    match as_time("%Y-%m-%dT%H:%M:%S%.f").or(as_time("%Y-%m-%dT%H:%M")).or(date) {
        Some(local) => Some(local.and_local_timezone(zone).single()?.timestamp_millis()),
        // A shorter number is a count of seconds, or a date without hyphens.
        None => text.parse().ok().filter(|ms| *ms >= 1_000_000_000_000),
    }
}
