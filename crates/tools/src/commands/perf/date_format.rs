//! Formats times with the patterns of Java's `SimpleDateFormat`, in English. Pure.
//!
//! Time zones are printed as an offset from UTC, because their names are unknown. Letters for week numbers are
//! rejected, because their meaning depends on the country.

use chrono::{DateTime, Datelike, FixedOffset, Timelike};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// Formats a time.
///
/// # Errors
/// A message about an invalid letter or an unterminated quote.
pub fn formatted(pattern: &str, time: &DateTime<FixedOffset>) -> Result<String, String> {
    let mut text = String::new();
    let mut rest = pattern;
    while let Some(letter) = rest.chars().next() {
        if letter == '\'' {
            rest = quoted(&rest[1..], &mut text)?;
            continue;
        }

        let width = rest.chars().take_while(|next| *next == letter).count();
        let (run, after) = rest.split_at(width * letter.len_utf8());
        rest = after;
        if letter.is_ascii_alphabetic() {
            text.push_str(&field(letter, width, time)?);
        } else {
            text.push_str(run);
        }
    }
    Ok(text)
}

/// Appends quoted text, whose opening quote was already read, and returns the rest of the pattern.
/// Two quotes stand for one.
fn quoted<'a>(rest: &'a str, text: &mut String) -> Result<&'a str, String> {
    let (inside, mut remaining) = rest.split_once('\'').ok_or("Unterminated quote")?;
    if inside.is_empty() {
        text.push('\'');
        return Ok(remaining);
    }

    text.push_str(inside);
    while let Some(more) = remaining.strip_prefix('\'') {
        let (inside, after) = more.split_once('\'').ok_or("Unterminated quote")?;
        text.push('\'');
        text.push_str(inside);
        remaining = after;
    }
    Ok(remaining)
}

/// Formats the field for a letter that is repeated `width` times.
fn field(letter: char, width: usize, time: &DateTime<FixedOffset>) -> Result<String, String> {
    let named = |names: &[&str], index: u32| {
        let name = names.get(index as usize).copied().unwrap_or_default();
        Ok(if width > 3 { name.to_owned() } else { name.chars().take(3).collect() })
    };

    match letter {
        'G' => Ok("AD".to_owned()),
        'M' | 'L' if width > 2 => named(&MONTHS, time.month0()),
        'E' => named(&DAYS, time.weekday().num_days_from_monday()),
        'a' => Ok(if time.hour() < 12 { "AM" } else { "PM" }.to_owned()),
        'z' => Ok(zone_name(time)),
        'Z' => Ok(offset(time, "", 2)),
        'X' => iso_offset(width, time),
        _ => match number(letter, width, time) {
            Some(number) => Ok(format!("{number:0width$}")),
            None => Err(format!("Illegal pattern character '{letter}'")),
        },
    }
}

/// Returns the number for a letter of the pattern.
fn number(letter: char, width: usize, time: &DateTime<FixedOffset>) -> Option<u32> {
    let year = time.year().unsigned_abs();
    Some(match letter {
        'y' if width == 2 => year % 100,
        'y' => year,
        'M' | 'L' => time.month(),
        'd' => time.day(),
        'D' => time.ordinal(),
        'F' => time.day0() / 7 + 1,
        'u' => time.weekday().number_from_monday(),
        'H' => time.hour(),
        'k' => (time.hour() + 23) % 24 + 1,
        'K' => time.hour() % 12,
        'h' => time.hour12().1,
        'm' => time.minute(),
        's' => time.second(),
        'S' => time.timestamp_subsec_millis() % 1_000,
        _ => return None,
    })
}

fn zone_name(time: &DateTime<FixedOffset>) -> String {
    match time.offset().local_minus_utc() {
        0 => "UTC".to_owned(),
        _ => format!("GMT{}", offset(time, ":", 2)),
    }
}

fn iso_offset(width: usize, time: &DateTime<FixedOffset>) -> Result<String, String> {
    match (time.offset().local_minus_utc(), width) {
        (_, 4..) => Err(format!("invalid ISO 8601 format: length={width}")),
        (0, _) => Ok("Z".to_owned()),
        (_, 1) => Ok(offset(time, "", 1)),
        (_, 2) => Ok(offset(time, "", 2)),
        _ => Ok(offset(time, ":", 2)),
    }
}

/// Formats the offset from UTC: only hours, or hours and minutes with a separator.
fn offset(time: &DateTime<FixedOffset>, separator: &str, parts: usize) -> String {
    let seconds = time.offset().local_minus_utc();
    let sign = if seconds < 0 { '-' } else { '+' };
    let minutes = seconds.unsigned_abs() / 60;
    match parts {
        1 => format!("{sign}{:02}", minutes / 60),
        _ => format!("{sign}{:02}{separator}{:02}", minutes / 60, minutes % 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(pattern: &str, time: &str) -> Result<String, String> {
        formatted(pattern, &DateTime::parse_from_rfc3339(time).unwrap())
    }

    #[test]
    fn numbers_are_padded_to_the_number_of_letters() {
        let text = |pattern| format(pattern, "2026-01-07T09:05:03.042+00:00").unwrap();
        assert_eq!(text("yyyy-MM-dd HH:mm:ss:SSS"), "2026-01-07 09:05:03:042");
        assert_eq!(text("yy/M/d S y yyyyy"), "26/1/7 42 2026 02026");
        assert_eq!(text("D F u"), "7 1 3");
    }

    #[test]
    fn hours_have_four_formats() {
        let hours = |hour: u32| format("H k K h a", &format!("2026-01-07T{hour:02}:00:00Z")).unwrap();
        assert_eq!([0, 12, 13, 23].map(hours), ["0 24 0 12 AM", "12 12 0 12 PM", "13 13 1 1 PM", "23 23 11 11 PM"]);
    }

    #[test]
    fn months_and_days_have_names() {
        let text = |pattern| format(pattern, "2026-09-30T00:00:00Z").unwrap();
        assert_eq!(text("MMM MMMM LLL EEE EEEE E G"), "Sep September Sep Wed Wednesday Wed AD");
    }

    #[test]
    fn time_zones_are_printed_as_offsets() {
        let text = |time| format("z|Z|X|XX|XXX", time).unwrap();
        assert_eq!(text("2026-01-07T09:05:03Z"), "UTC|+0000|Z|Z|Z");
        assert_eq!(text("2026-01-07T09:05:03-03:30"), "GMT-03:30|-0330|-03|-0330|-03:30");
    }

    #[test]
    fn quoted_text_is_copied_and_invalid_letters_are_rejected() {
        let text = |pattern| format(pattern, "2026-01-07T09:05:03Z");
        for (pattern, expected) in
            [("h 'o''clock'", "9 o'clock"), ("''yy", "'26"), ("'a''b''c'", "a'b'c"), ("d.M. 여울", "7.1. 여울")]
        {
            assert_eq!(text(pattern).as_deref(), Ok(expected), "{pattern}");
        }
        for pattern in ["q", "ww", "'open", "'a''b", "XXXX"] {
            assert!(text(pattern).is_err(), "{pattern}");
        }
    }
}
