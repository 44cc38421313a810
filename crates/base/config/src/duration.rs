//! Durations of ISO 8601, as Java reads them.

const SECOND_MS: i64 = 1000;
const MINUTE_MS: i64 = 60 * SECOND_MS;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Parses `PnDTnHnMn.nS` as milliseconds. The numbers and the whole duration can be negative.
/// `None` if it is invalid or too long.
pub fn iso_duration_ms(text: &str) -> Option<i64> {
    let upper = text.to_ascii_uppercase();
    let (sign, rest) = match upper.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, upper.strip_prefix('+').unwrap_or(&upper)),
    };
    let rest = rest.strip_prefix('P')?;
    let (days, time) = match rest.split_once('T') {
        Some((_, "")) => return None,
        Some((days, time)) => (days, time),
        None => (rest, ""),
    };
    if rest.is_empty() {
        return None;
    }

    let days = sum(days, &[('D', DAY_MS)])?;
    let time = sum(time, &[('H', HOUR_MS), ('M', MINUTE_MS), ('S', SECOND_MS)])?;
    days.checked_add(time)?.checked_mul(sign)
}

/// Returns the sum of the numbers with these units. Each unit is optional, and their order is fixed.
fn sum(mut text: &str, units: &[(char, i64)]) -> Option<i64> {
    let mut sum = 0i64;
    for (unit, unit_ms) in units {
        if let Some((number, rest)) = text.split_once(*unit) {
            sum = sum.checked_add(amount(number, *unit_ms)?)?;
            text = rest;
        }
    }
    text.is_empty().then_some(sum)
}

/// Parses a number of units. Only seconds can have a fraction.
fn amount(number: &str, unit_ms: i64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let is_plain = fraction.len() <= 9 && fraction.bytes().all(|byte| byte.is_ascii_digit());
    if !is_plain || (number.contains('.') && unit_ms != SECOND_MS) {
        return None;
    }

    let millis: i64 = format!("{fraction:0<3}")[..3].parse().ok()?;
    let whole_ms = whole.parse::<i64>().ok()?.checked_mul(unit_ms)?;
    whole_ms.checked_add(if whole.starts_with('-') { -millis } else { millis })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_the_sum_of_its_parts() {
        let ms = |text| iso_duration_ms(text).unwrap();
        assert_eq!(ms("PT1H"), HOUR_MS);
        assert_eq!(ms("P1DT2H3M4.5S"), DAY_MS + 2 * HOUR_MS + 3 * MINUTE_MS + 4_500);
        assert_eq!(ms("p2d"), 2 * DAY_MS);
        assert_eq!(ms("-PT10M"), -10 * MINUTE_MS);
        assert_eq!(ms("PT-0.25S"), -250);
    }

    #[test]
    fn an_invalid_duration_is_rejected() {
        for text in [
            "foo",
            "",
            "P",
            "PT",
            "P1DT",
            "PT1M1H",
            "PT1.5H",
            "1H",
            "PT9999999999999999H",
            "PTH",
            "P1M",
            "P1",
            "PT1H1H",
            "PT9223372036854775.999S",
        ] {
            assert!(iso_duration_ms(text).is_none(), "{text}");
        }
    }
}
