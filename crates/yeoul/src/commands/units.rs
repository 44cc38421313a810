//! Sizes, durations and counts as text.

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

/// Returns the plural ending: `s` unless the count is 1.
pub fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// Formats a count with its noun, for example `2 partitions`.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", plural(count))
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
    fn a_duration_has_at_most_two_units() {
        for (seconds, text) in
            [(0.0, "0.0s"), (3.24, "3.2s"), (65.0, "1m05s"), (3_900.0, "1h05m"), (180_000.0, "2d02h")]
        {
            assert_eq!(span(seconds), text);
        }
    }
}
