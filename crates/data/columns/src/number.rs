//! Decimal numbers without rounding.

use std::io::Cursor;

/// The widest decimal of Iceberg and DuckDB.
pub const DIGITS_MAX: u8 = 38;
/// A double holds each number of this many digits, except near the ends of its range.
pub const DOUBLE_DIGITS: usize = 15;

/// The number `digits × 10^exponent`. `digits` does not end with a zero, so equal numbers have equal fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Number {
    digits: i128,
    exponent: i64,
    /// The number of digits.
    length: i64,
}

impl Number {
    /// `None` if the text is no number, or has more than 38 significant digits.
    pub fn parse(text: &str) -> Option<Number> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

        let mut digits = 0_i128;
        let mut length = 0;
        let mut zeros = 0;
        for byte in whole.bytes().chain(fraction.bytes()) {
            match byte {
                b'0' => zeros += i64::from(length > 0),
                b'1'..=b'9' if length + zeros < DIGITS_MAX.into() => {
                    digits = digits * 10_i128.pow(zeros as u32 + 1) + i128::from(byte - b'0');
                    length = length + zeros + 1;
                    zeros = 0;
                }
                _ => return None,
            }
        }

        let exponent = i64::from(exponent.parse::<i32>().ok()?) + zeros - fraction.len() as i64;
        let digits = if text.starts_with('-') { -digits } else { digits };
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        Some(Number { digits, exponent: if digits == 0 { 0 } else { exponent }, length })
    }

    /// Returns the number of digits before and after the point, each at most 255.
    pub fn places(self) -> [u8; 2] {
        [self.length + self.exponent, -self.exponent].map(|places| places.clamp(0, 255) as u8)
    }

    /// Returns the [`places`](Number::places) of a text. A short one with a point, such as a price, needs no parsing.
    pub fn places_of(text: &str) -> Option<[u8; 2]> {
        let unsigned = text.strip_prefix('-').unwrap_or(text).as_bytes();
        let is_digits = |part: &[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_digit);
        if unsigned.len() <= DOUBLE_DIGITS
            && let Some(point) = unsigned.iter().position(|byte| *byte == b'.')
            && let (whole, [_, fraction @ ..]) = unsigned.split_at(point)
            && is_digits(whole)
            && is_digits(fraction)
        {
            let leading_zeros = whole.iter().take_while(|byte| **byte == b'0').count();
            let trailing_zeros = fraction.iter().rev().take_while(|byte| **byte == b'0').count();
            return Some([whole.len() - leading_zeros, fraction.len() - trailing_zeros].map(|places| places as u8));
        }
        Number::parse(text).map(Number::places)
    }

    /// Returns the number times `10^scale`, if that is an integer.
    pub fn scaled(self, scale: u8) -> Option<i128> {
        self.digits.checked_mul(10_i128.checked_pow((self.exponent + i64::from(scale)).try_into().ok()?)?)
    }
}

/// Returns the double that prints as the same number.
pub fn exact_double(text: &str) -> Option<f64> {
    let double: f64 = text.parse().ok()?;
    if text.len() <= DOUBLE_DIGITS && double.is_normal() {
        return Some(double);
    }
    // Between two equally near texts, `serde_json` chooses as JavaScript and Python do. The standard library does not.
    let mut printed = Cursor::new([0; 32]);
    serde_json::to_writer(&mut printed, &double).ok()?;
    let printed = str::from_utf8(&printed.get_ref()[..printed.position() as usize]).ok()?;
    (printed == text || Number::parse(printed)? == Number::parse(text)?).then_some(double)
}

/// Returns the name of a double that JSON lacks.
#[inline]
pub fn not_finite_name(value: f64) -> Option<&'static str> {
    match value {
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        _ => value.is_nan().then_some("NaN"),
    }
}

/// Returns the double that a text shows with more digits than it needs, as C's `%.17g` prints 0.1 as
/// `0.10000000000000001`.
pub fn verbose_double(text: &str) -> Option<f64> {
    let double = text.parse::<f64>().ok()?;
    let number = Number::parse(text)?;
    let precision = usize::try_from(number.length - 1).ok()?;
    (Number::parse(&format!("{double:.precision$e}"))? == number).then_some(double)
}

/// Returns the text of `integer / 10^scale`, with `scale` digits after the point.
pub fn with_point(integer: &str, scale: u8) -> String {
    let (sign, digits) = integer.split_at(integer.starts_with('-').into());
    let padded = format!("{digits:0>width$}", width = usize::from(scale) + 1);
    let (whole, fraction) = padded.split_at(padded.len() - usize::from(scale));
    [sign, whole, if scale == 0 { "" } else { "." }, fraction].concat()
}

/// Like [`with_point`], without zeros at the end of the fraction.
pub fn shortest(mut integer: i128, mut scale: u8) -> String {
    while scale > 0 && integer % 10 == 0 {
        integer /= 10;
        scale -= 1;
    }
    with_point(&integer.to_string(), scale)
}

/// Returns the digits of a big-endian integer in two's complement. The time grows with the square of the length.
pub fn from_twos_complement(bytes: &[u8]) -> String {
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    // The magnitude of a negative number is its inverted bytes plus one. The last step adds that one.
    let steps = bytes.iter().map(|byte| (256, u32::from(if is_negative { !byte } else { *byte })));
    let mut digits = vec![0];
    for (factor, mut carry) in steps.chain([(1, is_negative.into())]) {
        for digit in &mut digits {
            carry += *digit * factor;
            *digit = carry % 10;
            carry /= 10;
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    }

    let digits = digits.iter().rev().filter_map(|digit| char::from_digit(*digit, 10));
    is_negative.then_some('-').into_iter().chain(digits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_text_has_the_places_of_its_number() {
        for text in ["0.0", "-0.050", "10.0", "120.500", "007.10", "1.5e3", "1.", ".5", "-", "1234567890123456.5"] {
            assert_eq!(Number::places_of(text), Number::parse(text).map(Number::places), "{text}");
        }
    }
}
