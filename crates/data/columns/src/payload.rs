//! A value that has a schema, as ordinary JSON: decimals are numbers, times are ISO 8601, and bytes are base64.
//!
//! Each call writes both the text and its token, so the text needs no parsing.
//! The tokens carry the types to the profile.

use chrono::{Datelike, NaiveDate};
use config::Primitive;
use data_encoding::BASE64;

use crate::json::{self, DEPTH_MAX, Document, Kind, Known, TOKENS_MAX, TOO_DEEP, TOO_MANY_TOKENS, Token, quote};
use crate::names::SCHEMA_NAME;
use crate::number::{from_twos_complement, not_finite_name, shortest, with_point};
use crate::outline::Constant;
use crate::profile::{self, traits::*};
use crate::scalar::{DAY_NS, Form, MILLIS, Scalar};

/// A short value can repeat a long name of its schema many times.
const TEXT_BYTES_MAX: usize = 128 << 20;
/// As many names and values as the top level of a profile can hold.
const EXAMPLE_TOKENS_MAX: usize = 20_000;
/// A larger example loses its deepest levels, because each row needs a null for each column.
const NESTED_EXAMPLE_TOKENS_MAX: usize = 5_000;
/// The depths that an example tries, below its top level.
const EXAMPLE_DEPTHS: [usize; 8] = [profile::DECLARED_DEPTH_MAX, 12, 8, 5, 3, 2, 1, 0];
/// This suffices for the 1,000 digits that PostgreSQL can declare.
pub const DECIMAL_BYTES_MAX: usize = 420;
const DAY_US: i64 = DAY_NS / 1000;
const DAYS_BEFORE_1970: i32 = 719_163;

/// The name of a field, for [`Payload::prepared_name`].
#[derive(Clone)]
pub struct PreparedName {
    /// `,"NAME":`
    text: String,
    kind: Kind,
}

impl PreparedName {
    /// Quotes the name once.
    pub fn new(name: &str) -> PreparedName {
        let text = format!(",{}:", serde_json::Value::from(name));
        PreparedName { kind: if text.contains('\\') { Kind::EscapedText } else { Kind::Text }, text }
    }
}

/// The output of a decoder. It adds the commas. After a limit is exceeded, [`Payload::check`] and the result fail.
#[derive(Clone, Default)]
pub struct Payload {
    text: String,
    tokens: Vec<Token>,
    /// The tokens of the unfinished arrays and objects.
    open: Vec<usize>,
    /// One of [`EXAMPLE_DEPTHS`], during [`Payload::example`].
    example_depth: usize,
    is_row: bool,
    needs_comma: bool,
    error: Option<&'static str>,
}

impl Payload {
    /// Returns the single value that `write` writes, at the index 0. It fails if `write` or [`Payload::check`] fails.
    pub fn value<E: From<&'static str>>(
        &mut self,
        write: impl FnOnce(&mut Payload) -> Result<(), E>,
    ) -> Result<Document<'_>, E> {
        self.fill(false, write)
    }

    /// Like [`Payload::value`], for a table. A value that is not a struct becomes the field `payload`.
    pub fn row<E: From<&'static str>>(
        &mut self,
        write: impl FnOnce(&mut Payload) -> Result<(), E>,
    ) -> Result<Document<'_>, E> {
        self.fill(true, write)
    }

    /// Writes an example as the whole row. References can give a schema millions of paths, so it keeps only the levels
    /// that fit.
    pub fn example(&mut self, write: impl Fn(&mut Payload) -> Result<(), String>) -> Result<(), String> {
        for depth in EXAMPLE_DEPTHS {
            self.example_depth = depth;
            if self.row(&write)?.tokens.len() <= NESTED_EXAMPLE_TOKENS_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Returns the single value that `write` writes, as the field of a row. `None` if that fails.
    pub fn constant(write: impl FnOnce(&mut Payload) -> Result<(), &'static str>) -> Option<Constant> {
        let mut payload = Payload::default();
        let row = payload.row(|out| write(out.begin(FIXED_NAMES).name(""))).ok()?;
        let at = row.members(0).next()?;
        Some(Constant { json: row.source(at).to_owned(), marks: row.marks().split_off(at) })
    }

    fn fill<E: From<&'static str>>(
        &mut self,
        is_row: bool,
        write: impl FnOnce(&mut Payload) -> Result<(), E>,
    ) -> Result<Document<'_>, E> {
        self.text.clear();
        self.tokens.clear();
        self.open.clear();
        self.is_row = is_row;
        self.needs_comma = false;
        self.error = None;

        write(self)?;
        if self.tokens.is_empty() {
            self.null();
        }
        self.end();
        self.check()?;
        Ok(Document { text: &self.text, tokens: &self.tokens })
    }

    /// Fails after invalid JSON, 128 levels, 2 million tokens or 128 MiB. Call it for each element of an array or map.
    #[inline]
    pub fn check(&self) -> Result<(), &'static str> {
        match self.error {
            Some(why) => Err(why),
            None if self.tokens.len() > TOKENS_MAX => Err(TOO_MANY_TOKENS),
            None if self.text.len() > TEXT_BYTES_MAX => Err("the value has more than 128 MiB as JSON"),
            None => Ok(()),
        }
    }

    /// Whether an example should write null here, because no column could result.
    /// This ends the examples of hostile schemas.
    pub fn is_example_full(&self) -> bool {
        let tokens_max = if self.example_depth == 0 { EXAMPLE_TOKENS_MAX } else { NESTED_EXAMPLE_TOKENS_MAX };
        self.open.len() > self.example_depth + 1 || self.tokens.len() > tokens_max || self.text.len() > 4 << 20
    }

    /// Returns the start of the next value.
    #[inline(always)]
    fn start(&mut self, is_struct: bool) -> usize {
        if self.needs_comma {
            self.text.push(',');
        } else if self.tokens.is_empty() && self.is_row && !is_struct {
            self.wrap();
        }
        self.needs_comma = true;
        self.text.len()
    }

    #[cold]
    pub(crate) fn wrap(&mut self) {
        self.begin(FIXED_NAMES);
        self.name("payload");
    }

    #[inline(always)]
    fn token(&mut self, start: usize, kind: Kind, traits: u16, known: Known, value: i64) {
        let end = self.text.len();
        let next = self.tokens.len() as u32 + 1;
        self.tokens.push(Token { kind, traits, known, value, start, end, next });
    }

    #[inline(always)]
    fn word(&mut self, text: &str, kind: Kind, traits: u16) {
        let start = self.start(false);
        self.text.push_str(text);
        self.token(start, kind, traits, Known::Nothing, 0);
    }

    #[inline]
    pub(crate) fn begin(&mut self, traits: u16) -> &mut Payload {
        let (kind, bracket) = if traits == ARRAY { (Kind::Array, '[') } else { (Kind::Object, '{') };
        let start = self.start(traits & (ARRAY | MAP) == 0);
        self.text.push(bracket);
        self.open.push(self.tokens.len());
        self.token(start, kind, traits, Known::Nothing, 0);
        self.needs_comma = false;
        if self.open.len() > DEPTH_MAX {
            self.error = Some(TOO_DEEP);
        }
        self
    }

    /// Begins an object whose schema gives its names. It fails as [`Payload::check`] does.
    #[inline]
    pub fn begin_struct(&mut self) -> Result<(), &'static str> {
        self.begin(FIXED_NAMES).check()
    }

    /// Begins an object with any names. It fails as [`Payload::check`] does.
    pub fn begin_map(&mut self) -> Result<(), &'static str> {
        self.begin(MAP).check()
    }

    /// Begins an array. It fails as [`Payload::check`] does.
    #[inline]
    pub fn begin_array(&mut self) -> Result<(), &'static str> {
        self.begin(ARRAY).check()
    }

    /// Ends the innermost struct, map or array.
    #[inline]
    pub fn end(&mut self) {
        let Some(index) = self.open.pop() else { return };
        let next = self.tokens.len() as u32;
        let token = &mut self.tokens[index];
        self.text.push(if token.kind == Kind::Array { ']' } else { '}' });
        token.end = self.text.len();
        token.next = next;
        self.needs_comma = true;
    }

    /// Writes a name in a struct or map. Exactly one value must follow.
    /// An example can repeat a name, to give it several types.
    #[inline]
    pub fn name(&mut self, name: &str) -> &mut Payload {
        self.string(name);
        self.end_name(FIXED_NAMES)
    }

    /// Like [`Payload::name`], for a name that the schema does not declare. The limits for plain JSON apply to it.
    pub fn undeclared_name(&mut self, name: &str) -> &mut Payload {
        self.string(name);
        self.end_name(0)
    }

    #[inline]
    fn end_name(&mut self, traits: u16) -> &mut Payload {
        if let Some(name) = self.tokens.last_mut() {
            name.traits = traits;
        }
        self.text.push(':');
        self.needs_comma = false;
        self
    }

    /// Adds the name of its type to a nested struct of a row. The row itself has a column for that.
    pub fn type_name(&mut self, name: &str) {
        if self.is_row && self.open.len() > 1 {
            self.name(SCHEMA_NAME).string(name);
        }
    }

    /// Writes the name of the member whose value has this index.
    pub(crate) fn copy_name(&mut self, document: &Document, index: usize) -> &mut Payload {
        let name = document.token(index - 1);
        self.word(document.source(index - 1), name.kind, 0);
        self.end_name(name.traits)
    }

    /// Writes a nested value of another document, with its types. It fails as [`Payload::check`] does.
    pub(crate) fn copy(&mut self, document: &Document, index: usize) -> Result<(), &'static str> {
        let first = document.token(index);
        let start = self.start(false);
        let count = self.tokens.len() as u32;
        self.text.push_str(document.source(index));
        self.tokens.extend(document.tokens[index..first.next as usize].iter().map(|token| Token {
            start: token.start - first.start + start,
            end: token.end - first.start + start,
            next: token.next - index as u32 + count,
            ..*token
        }));
        self.check()
    }

    /// Like [`Payload::name`], but faster.
    #[inline(always)]
    pub fn prepared_name(&mut self, name: &PreparedName) -> &mut Payload {
        let start = self.text.len() + self.needs_comma as usize;
        let next = self.tokens.len() + 1;
        self.text.push_str(if self.needs_comma { &name.text } else { &name.text[1..] });
        self.tokens.push(Token { traits: FIXED_NAMES, ..Token::plain(name.kind, start, self.text.len() - 1, next) });
        self.needs_comma = false;
        self
    }

    /// Writes JSON text, whose types follow from its values. The text may be invalid.
    pub fn json(&mut self, text: &str) {
        self.push(text, 0);
    }

    pub(crate) fn push(&mut self, text: &str, traits: u16) {
        let start = self.start(text.trim_start().starts_with('{'));
        let index = self.tokens.len();
        self.text.push_str(text);
        match json::append_tokens(&self.text, start, DEPTH_MAX.saturating_sub(self.open.len()), &mut self.tokens) {
            Ok(()) => self.tokens[index].traits = traits,
            Err(why) => self.error = Some(why),
        }
    }

    /// Writes a value from another process: its JSON text, and its [`Document::marks`]. Both may be invalid.
    pub fn marked(&mut self, text: &str, marks: &[u16]) {
        self.json(text);
        for (token, traits) in self.tokens.iter_mut().rev().zip(marks.iter().rev()) {
            token.traits = *traits;
        }
    }

    /// Writes null.
    #[inline]
    pub fn null(&mut self) {
        self.word("null", Kind::Null, 0);
    }

    /// Writes a `boolean`.
    #[inline]
    pub fn boolean(&mut self, value: bool) {
        if value { self.word("true", Kind::True, 0) } else { self.word("false", Kind::False, 0) }
    }

    /// Writes a `long`.
    #[inline]
    pub fn long(&mut self, value: i64) {
        let start = self.start(false);
        self.text.push_str(itoa::Buffer::new().format(value));
        self.token(start, Kind::Integer, 0, Known::Long, value);
    }

    /// Writes a `decimal(38,0)`, because a `long` cannot hold each such number.
    pub fn unsigned(&mut self, value: u64) {
        self.word(itoa::Buffer::new().format(value), Kind::Integer, NOT_LONG);
    }

    /// Writes a `double`. The text has the strings `NaN`, `Infinity` and `-Infinity`, but the column has numbers.
    #[inline]
    pub fn double(&mut self, value: f64) {
        if let Some(name) = not_finite_name(value) {
            return self.word(&format!("\"{name}\""), Kind::Text, NUMBER | FRACTION);
        }

        let start = self.start(false);
        self.text.push_str(zmij::Buffer::new().format_finite(value));
        self.token(start, Kind::Decimal, 0, Known::Double, value.to_bits().cast_signed());
    }

    /// Writes a `double` with the fewest digits that identify the float, so 0.1 stays 0.1.
    pub fn float(&mut self, value: f32) {
        if value.is_finite() {
            self.word(zmij::Buffer::new().format_finite(value), Kind::Decimal, 0);
        } else {
            self.double(value.into());
        }
    }

    /// Writes a `string`.
    #[inline]
    pub fn string(&mut self, value: &str) {
        let start = self.start(false);
        quote(value, &mut self.text);
        let kind = if self.text.len() - start == value.len() + 2 { Kind::Text } else { Kind::EscapedText };
        self.token(start, kind, 0, Known::Nothing, 0);
    }

    /// Writes a `binary`.
    pub fn bytes(&mut self, value: &[u8]) {
        let start = self.start(false);
        self.text.push('"');
        BASE64.encode_append(value, &mut self.text);
        self.text.push('"');
        self.token(start, Kind::Text, BINARY, Known::Nothing, 0);
    }

    /// Writes a `decimal(38, scale)` from a big-endian integer in two's complement.
    /// Above 420 bytes, it writes the bytes.
    pub fn decimal(&mut self, unscaled: &[u8], scale: i32) {
        self.scaled(unscaled, scale, FIXED_SCALE);
    }

    /// Like [`Payload::decimal`], if each value has its own scale.
    pub fn variable_decimal(&mut self, unscaled: &[u8], scale: i32) {
        self.scaled(unscaled, scale, NOT_DOUBLE);
    }

    fn scaled(&mut self, unscaled: &[u8], scale: i32, traits: u16) {
        if unscaled.len() > DECIMAL_BYTES_MAX {
            return self.bytes(unscaled);
        }

        let sign = if unscaled.first().is_some_and(|first| *first >= 0x80) { -1 } else { 0 };
        let short = (unscaled.len() <= 16).then(|| unscaled.iter().fold(sign, |sum, it| sum << 8 | i128::from(*it)));
        match (short.and_then(|it| i64::try_from(it).ok()), scale) {
            (Some(value), 1..=18) => self.short_decimal(value, scale as usize, traits),
            (_, 0..=38) => self.push(&with_point(&from_twos_complement(unscaled), scale as u8), traits),
            _ => self.push(&format!("{}e{}", from_twos_complement(unscaled), -i64::from(scale)), traits),
        }
    }

    fn short_decimal(&mut self, value: i64, scale: usize, traits: u16) {
        let start = self.start(false);
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(value.unsigned_abs());
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
        if value < 0 {
            self.text.push('-');
        }
        self.text.push_str(if whole.is_empty() { "0" } else { whole });
        self.text.push('.');
        self.text.extend(std::iter::repeat_n('0', scale - fraction.len()));
        self.text.push_str(fraction);
        self.token(start, Kind::Decimal, traits, Known::Unscaled, value);
    }

    /// Writes a `date`, `timestamp` or `timestamptz` from a count of units since 1970. `unit_ns` is a multiple of
    /// 1,000. Outside the years 1 to 9999, it writes the count, so the column widens.
    pub fn time(&mut self, kind: Primitive, count: i64, unit_ns: i64) {
        let micros = count.checked_mul(unit_ns / 1000).filter(|it| MILLIS.contains(&it.div_euclid(1000)));
        let date = |it: i64| NaiveDate::from_num_days_from_ce_opt(it.div_euclid(DAY_US) as i32 + DAYS_BEFORE_1970);
        let Some((micros, date)) = micros.zip(micros.and_then(date)) else { return self.long(count) };

        let start = self.start(false);
        self.pairs(['"'], [date.year() as u32 / 100]);
        self.pair(date.year() as u32 % 100);
        self.pairs(['-', '-'], [date.month(), date.day()]);
        if kind != Primitive::Date {
            self.clock('T', micros.rem_euclid(DAY_US));
        }
        self.text.push_str(if kind == Primitive::Timestamptz { "Z\"" } else { "\"" });
        let value = if kind == Primitive::Date { micros.div_euclid(DAY_US) } else { micros };
        self.token(start, Kind::Text, of_time(kind), Known::Time, value);
    }

    /// Writes a `date`, `timestamp` or `timestamptz` from ISO 8601. Nanoseconds stay in `_rest`.
    /// Other text is a `string`.
    pub fn time_text(&mut self, kind: Primitive, text: &str) {
        self.string(text);
        let fits = Scalar::new(kind, Form::Quoted).time(text, true).is_some();
        if fits && let Some(token) = self.tokens.last_mut() {
            token.traits = of_time(kind);
        }
    }

    /// Writes a time of day from a count of units since midnight. A table gets microseconds, because the unit of a
    /// field can change. Other output gets `HH:MM:SS.ffffff`, or else the count.
    pub fn time_of_day(&mut self, count: i64, unit_ns: i64) {
        let nanos = i128::from(count) * i128::from(unit_ns);
        match i64::try_from(nanos).ok().filter(|it| it % 1000 == 0 && (0..DAY_NS).contains(it)) {
            Some(nanos) if self.is_row => self.long(nanos / 1000),
            None if self.is_row => self.json(&shortest(nanos, 3)),
            None => self.long(count),
            Some(nanos) => {
                let start = self.start(false);
                self.clock('"', nanos / 1000);
                self.text.push('"');
                self.token(start, Kind::Text, 0, Known::Nothing, 0);
            }
        }
    }

    /// `chrono` prints the same text, but far more slowly.
    #[inline]
    fn clock(&mut self, before: char, micros: i64) {
        let seconds = (micros / 1_000_000) as u32;
        let fraction = (micros % 1_000_000) as u32;
        self.pairs([before, ':', ':'], [seconds / 3600, seconds / 60 % 60, seconds % 60]);
        if fraction > 0 {
            self.pairs(['.'], [fraction / 10_000]);
            self.pair(fraction / 100 % 100);
            self.pair(fraction % 100);
            if fraction.is_multiple_of(1000) {
                self.text.truncate(self.text.len() - 3);
            }
        }
    }

    #[inline(always)]
    fn pairs<const N: usize>(&mut self, separators: [char; N], numbers: [u32; N]) {
        for (separator, number) in separators.into_iter().zip(numbers) {
            self.text.push(separator);
            self.pair(number);
        }
    }

    /// Writes two digits.
    #[inline(always)]
    fn pair(&mut self, number: u32) {
        self.text.push(char::from(b'0' | (number / 10) as u8 & 15));
        self.text.push(char::from(b'0' | (number % 10) as u8));
    }
}
