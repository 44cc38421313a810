//! Converts JSON values to the values of a column, and back.

use std::borrow::Cow;
use std::ops::Range;

use chrono::{DateTime, NaiveDate, NaiveDateTime};
use config::Primitive;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use crate::json::{self, Document, Kind, Known};
use crate::number::{Number, exact_double, not_finite_name, shortest, verbose_double};
use crate::profile::traits::of_time;

/// The years 1 to 9999 in milliseconds since 1970. Several engines cannot read other times.
pub const MILLIS: Range<i64> = -62_135_596_800_000..253_402_300_800_000;
/// A millisecond as the unit of a time.
pub const MILLISECOND_NS: i64 = 1_000_000;
/// A day as the unit of a time.
pub const DAY_NS: i64 = 86_400_000 * MILLISECOND_NS;
/// Without a unit, a time needs this many digits. A shorter number is probably in seconds.
const MILLIS_DIGITS_MIN: u8 = 12;
const BILLION: i128 = 1_000_000_000;

/// A value of a column.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell<'a> {
    /// For `boolean`.
    Boolean(bool),
    /// An integer, a decimal without its point, or the days or microseconds of a time.
    Integer(i128),
    /// For `double`. It is finite, except with [`Scalar::has_nan`].
    Double(f64),
    /// For `string`.
    Text(Cow<'a, str>),
    /// For `binary`.
    Bytes(Vec<u8>),
}

/// How a column gives its values back, because a declared type accepts both `19.99` and `"19.99"`.
/// The first value of the field decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
    /// As strings.
    Quoted,
    /// Without quotation marks, if that is valid JSON.
    #[default]
    Bare,
}

/// The type of a column without nested fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scalar {
    /// The type in Iceberg.
    #[serde(with = "type_name")]
    pub kind: Primitive,
    /// The declared unit of a time, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_ns: Option<i64>,
    /// How [`Scalar::restore`] writes values.
    pub form: Form,
    /// Whether a time fits with and without a zone, because a schema of Connect counts it from 1970 in UTC.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_utc: bool,
    /// Whether a `double` accepts the strings `NaN`, `Infinity` and `-Infinity`, because a schema has given such a
    /// value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_nan: bool,
}

impl Scalar {
    /// The field `text` of a mixed column. It holds each value.
    pub const MIXED: Scalar = Scalar::new(Primitive::String, Form::Bare);

    /// Returns a type without a declaration.
    pub const fn new(kind: Primitive, form: Form) -> Scalar {
        Scalar { kind, unit_ns: None, form, is_utc: false, has_nan: false }
    }

    /// Converts a value that is not null. `None` if it does not fit.
    ///
    /// The flag is false if [`Scalar::restore`] cannot give the value back, so that the caller must also keep the
    /// original.
    #[inline(always)]
    pub fn convert<'a>(&self, document: &Document<'a>, index: usize) -> Option<(Cell<'a>, bool)> {
        if document.token(index).known != Known::Nothing
            && let Some(cell) = self.known(document, index)
        {
            return Some((cell, true));
        }

        let text = document.text(index);
        let cell = match self.kind {
            Primitive::String => {
                let is_whole = self.restores_text(&text, document.is_string(index)) && !lacks_type(document, index);
                return Some((Cell::Text(text), is_whole && !document.has_half_pair(index)));
            }
            Primitive::Int | Primitive::Long => Cell::Integer(long(&text)?.into()),
            Primitive::Double => match exact_double(&text) {
                Some(double) => Cell::Double(double),
                None if self.has_nan && matches!(&*text, "NaN" | "Infinity" | "-Infinity") => {
                    Cell::Double(text.parse().ok()?)
                }
                None => return Some((Cell::Double(verbose_double(&text)?), false)),
            },
            Primitive::Boolean => Cell::Boolean(text.parse().ok()?),
            Primitive::Decimal(precision, scale) => Cell::Integer(decimal(&text, precision, scale)?),
            Primitive::Binary => return Some((Cell::Bytes(BASE64.decode(text.as_bytes()).ok()?), true)),
            Primitive::Date | Primitive::Timestamp | Primitive::Timestamptz => {
                return self.time(&text, document.is_string(index));
            }
        };

        let is_whole = if document.is_string(index) {
            // The column cannot give back the zeros of "007" and "1.10".
            self.print(cell.clone()) == text && self.restores_text(&text, true)
        } else {
            self.form == Form::Bare || self.restores_text(&text, false)
        };
        Some((cell, is_whole))
    }

    /// Returns the value that a decoder has left in the token, if the column has exactly its type.
    #[inline(always)]
    fn known(&self, document: &Document, index: usize) -> Option<Cell<'static>> {
        let token = document.token(index);
        let fits = match (token.known, self.kind, self.form) {
            (Known::Double, Primitive::Double, Form::Bare) => {
                return Some(Cell::Double(f64::from_bits(token.value.cast_unsigned())));
            }
            (Known::Long, Primitive::Long, Form::Bare) => true,
            (Known::Unscaled, Primitive::Decimal(19.., scale), Form::Bare) => {
                document.source(index).bytes().nth_back(scale.into()) == Some(b'.')
            }
            (Known::Time, kind, Form::Quoted) => token.traits == of_time(kind) && self.unit_ns.is_none(),
            _ => false,
        };
        fits.then_some(Cell::Integer(token.value.into()))
    }

    #[inline]
    fn restores_text(&self, text: &str, is_string: bool) -> bool {
        // All types read these values alike, with and without quotation marks.
        let is_neutral =
            || text.parse::<bool>().is_ok() || Number::parse(text).is_some_and(|it| it.places()[0] < MILLIS_DIGITS_MIN);
        is_string == self.quotes(text) || is_neutral()
    }

    #[inline]
    fn quotes(&self, text: &str) -> bool {
        self.form == Form::Quoted || !json::is_bare_value(text)
    }

    pub(crate) fn time(&self, text: &str, is_string: bool) -> Option<(Cell<'static>, bool)> {
        let has_zone = self.kind == Primitive::Timestamptz;
        // Without a unit, "20260301120000" must not count as milliseconds.
        let (nanos, is_restorable) = match (Number::parse(text), self.unit_ns) {
            (Some(number), Some(unit_ns)) => nanos_of(number, unit_ns)?,
            (Some(number), None) if !is_string && number.places()[0] >= MILLIS_DIGITS_MIN => {
                nanos_of(number, MILLISECOND_NS)?
            }
            (_, unit_ns) => match parse_time(text, has_zone) {
                None if self.is_utc => (parse_time(text, !has_zone)?, false),
                nanos => (nanos?, unit_ns.is_none()),
            },
        };
        let is_restorable = is_restorable && (self.unit_ns.is_some() || is_string == (self.form == Form::Quoted));

        let millis = nanos.div_euclid(MILLISECOND_NS.into()).try_into().ok()?;
        let is_whole = nanos % self.step_ns() == 0;
        let fits = MILLIS.contains(&millis) && (is_whole || self.kind != Primitive::Date);
        if !fits {
            return None;
        }
        Some((Cell::Integer(nanos.div_euclid(self.step_ns())), is_whole && is_restorable))
    }

    fn step_ns(&self) -> i128 {
        if self.kind == Primitive::Date { DAY_NS.into() } else { 1000 }
    }

    /// Returns a cell as text: numbers with all their digits, times in ISO 8601, and bytes in base64.
    pub fn print<'a>(&self, cell: Cell<'a>) -> Cow<'a, str> {
        Cow::Owned(match (cell, self.kind) {
            (Cell::Text(text), _) => return text,
            (Cell::Boolean(value), _) => value.to_string(),
            (Cell::Double(value), _) => match not_finite_name(value) {
                Some(name) => return name.into(),
                None => serde_json::json!(value).to_string().trim_end_matches(".0").to_owned(),
            },
            (Cell::Bytes(bytes), _) => BASE64.encode(&bytes),
            (Cell::Integer(value), Primitive::Decimal(_, scale)) => shortest(value, scale),
            (Cell::Integer(value), kind) if kind.is_time() => print_time(value * self.step_ns(), kind),
            (Cell::Integer(value), _) => value.to_string(),
        })
    }

    /// Appends the JSON value from which a cell was converted. Its spelling can differ: `1.50` becomes `1.5`.
    pub fn restore(&self, cell: Cell, out: &mut String) {
        let unit_ns = self.unit_ns.or((self.kind.is_time() && self.form == Form::Bare).then_some(MILLISECOND_NS));
        let text = match (cell, unit_ns) {
            (Cell::Integer(value), Some(unit_ns @ 1..)) => {
                shortest(value * self.step_ns() * BILLION / i128::from(unit_ns), 9).into()
            }
            (cell, _) => self.print(cell),
        };
        if self.quotes(&text) { json::quote(&text, out) } else { out.push_str(&text) }
    }
}

/// Whether a value has only nulls and containers. Without its declaration, no column may remain for it.
fn lacks_type(document: &Document, index: usize) -> bool {
    match document.token(index).kind {
        Kind::Array => document.elements(index).all(|index| lacks_type(document, index)),
        Kind::Object => document.members(index).all(|index| lacks_type(document, index)),
        kind => kind == Kind::Null,
    }
}

#[inline]
fn long(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| Number::parse(text)?.scaled(0)?.try_into().ok())
}

fn decimal(text: &str, precision: u8, scale: u8) -> Option<i128> {
    Number::parse(text)?.scaled(scale).filter(|value| value.unsigned_abs() < 10_u128.pow(precision.into()))
}

/// Returns the nanoseconds in a number of units, and whether they are exact.
fn nanos_of(number: Number, unit_ns: i64) -> Option<(i128, bool)> {
    let billionths = number.scaled(9)?.checked_mul(unit_ns.into())?;
    Some((billionths.div_euclid(BILLION), billionths % BILLION == 0))
}

/// Returns the nanoseconds since 1970 of a time in ISO 8601, which must have a zone or must lack it.
pub fn parse_time(text: &str, has_zone: bool) -> Option<i128> {
    // "26-03-01" does not mean the year 26.
    if !text.get(..4)?.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let time = if has_zone { time_with_zone(text)? } else { time_without_zone(text)? };
    let time = time.and_utc();
    Some(i128::from(time.timestamp()) * BILLION + i128::from(time.timestamp_subsec_nanos()))
}

/// Parses RFC 3339 to UTC. The seconds are optional, and the zone can also be `+0900` or `+09`.
fn time_with_zone(text: &str) -> Option<NaiveDateTime> {
    let parse = |format| DateTime::parse_from_str(&text.replacen(' ', "T", 1), format);
    let time = DateTime::parse_from_rfc3339(text).or_else(|_| parse("%FT%T%.f%#z")).or_else(|_| parse("%FT%R%#z"));
    Some(time.ok()?.naive_utc())
}

/// Parses a date with an optional time, whose seconds are also optional.
fn time_without_zone(text: &str) -> Option<NaiveDateTime> {
    let text = text.replacen(' ', "T", 1);
    let time = text.parse().or_else(|_| NaiveDateTime::parse_from_str(&text, "%FT%R"));
    time.or_else(|_| text.parse::<NaiveDate>().map(NaiveDateTime::from)).ok()
}

fn print_time(nanos: i128, kind: Primitive) -> String {
    let format = match kind {
        Primitive::Date => "%F",
        Primitive::Timestamp => "%FT%T%.f",
        _ => "%FT%T%.fZ",
    };
    let time = i64::try_from(nanos / 1000).ok().and_then(DateTime::from_timestamp_micros);
    time.map_or_else(|| format!("{nanos} ns"), |time| time.format(format).to_string())
}

/// For `#[serde(with)]`: a [`Primitive`] as its name in Iceberg.
pub mod type_name {
    use config::Primitive;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    /// Writes the name.
    pub fn serialize<S: Serializer>(kind: &Primitive, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(kind)
    }

    /// Reads the name, and fails if it is unknown.
    pub fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Primitive, D::Error> {
        Primitive::parse(&String::deserialize(deserializer)?).ok_or_else(|| Error::custom("unknown type"))
    }
}
