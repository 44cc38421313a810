//! The text of a key, and the keys that a text selects. `docs/reference/keys.md` has the rules for users.
//!
//! The text must never change, because tables store it. So all features compare *normal forms*: a record has a key if
//! its normal form is the key's own, or one of the key's [`Spellings::readings`]. Scans use a [`Selector`].

mod versions;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};

pub use self::versions::Versions;
use crate::json::{Document, Kind, quote};
use crate::reader::KeyPayload;
use crate::{Profile, Reader, TypedSchema};

/// The members of a JSON object that are not null: each quoted name with the normal form of its value.
pub type Members = BTreeMap<String, String>;

impl Reader {
    /// Returns `_key`: the `decoded` text from [`Reader::typed_key`], or else the payload of an envelope, or else the
    /// borrowed bytes. `None` for a null payload.
    pub fn key_text<'a>(&mut self, key: &'a [u8], decoded: Option<String>, profile: &Profile) -> Option<Cow<'a, [u8]>> {
        if let Some(text) = decoded {
            return Some(text.into_bytes().into());
        }

        match self.unwrap_key(key, profile) {
            Some(KeyPayload::Text(text)) => Some(text.into_bytes().into()),
            Some(KeyPayload::Null) => None,
            None => Some(key.into()),
        }
    }

    /// Returns a key or its text without an envelope and without the quotes of a JSON string. An object or an array
    /// loses its spaces, its needless escapes, its null members and the order of its members. All digits stay.
    pub fn normal_key<'a>(&mut self, key: &'a [u8]) -> Cow<'a, [u8]> {
        if !matches!(key.trim_ascii_start().first(), Some(b'{' | b'[' | b'"')) {
            return key.into();
        }

        let mut text = self.key_text(key, None, &Profile::default()).unwrap_or(key.into());
        if text.starts_with(b"\"") {
            text = serde_json::from_slice::<String>(&text).map_or(text, |content| content.into_bytes().into());
        }

        let mut tokens = Vec::new();
        let document = Document::parse_value(&text, &mut tokens).ok();
        let nested = document.filter(|it| matches!(it.token(0).kind, Kind::Object | Kind::Array));
        nested.map(|it| normal(&it, 0).into_bytes().into()).unwrap_or(text)
    }
}

fn normal(document: &Document, index: usize) -> String {
    match document.token(index).kind {
        Kind::Object => object(&members_at(document, index)),
        Kind::Array => {
            format!("[{}]", Vec::from_iter(document.elements(index).map(|it| normal(document, it))).join(","))
        }
        Kind::Text | Kind::EscapedText if !document.has_half_pair(index) => {
            let mut quoted = String::new();
            quote(&document.text(index), &mut quoted);
            quoted
        }
        _ => document.source(index).to_owned(),
    }
}

fn members_at(document: &Document, index: usize) -> Members {
    let values = document.members(index).filter(|it| document.token(*it).kind != Kind::Null);
    values.map(|it| (normal(document, it - 1), normal(document, it))).collect()
}

/// Returns `None` unless the text is a JSON object.
pub fn members(text: &[u8]) -> Option<Members> {
    Document::parse(text, &mut Vec::new()).ok().map(|document| members_at(&document, 0))
}

/// Returns the normal form of the object with these members.
pub fn object(members: &Members) -> String {
    format!("{{{}}}", Vec::from_iter(members.iter().map(|(name, value)| format!("{name}:{value}"))).join(","))
}

/// Returns the key that stands for all records and rows with this normal form in an erasure.
/// Other erased keys name only their own bytes.
pub fn wildcard(normal: &[u8]) -> Vec<u8> {
    [b"\xffyeoul.normal.key\xff".as_slice(), normal].concat()
}

/// Returns the [`wildcard`] of a key that is a JSON object, array or string of up to 1 MiB, also after a schema id.
///
/// Other bytes prove nothing without their schema, whose id can be in a header: the text `2` is also Avro's number 25.
pub fn json_wildcard(key: &[u8]) -> Option<Vec<u8>> {
    if key.len() > 1 << 20 {
        return None;
    }
    match Reader::default().normal_key(after_schema_id(key).unwrap_or(key)) {
        Cow::Owned(normal) => Some(wildcard(&normal)),
        Cow::Borrowed(_) => None,
    }
}

/// Returns what can be the JSON of a key with a JSON Schema, if that JSON can have other spellings.
fn after_schema_id(key: &[u8]) -> Option<&[u8]> {
    let json = match key.first()? {
        // A `long` has 8 bytes.
        0 if key.len() != 8 => key.get(5..)?,
        1 => key.get(17..)?,
        _ => return None,
    };
    // In Avro, each string of 17 bytes starts with a quotation mark.
    (!json.trim_ascii_start().starts_with(b"\"") || json.contains(&b'\\')).then_some(json)
}

/// Returns the spellings of an integer in other sizes, given a key and its normal form.
/// The same size means another key: among numbers of 2 bytes, the text `10` is the number 12592.
pub fn integer_spellings(key: &[u8], normal: &[u8]) -> Vec<Vec<u8>> {
    let Some(number) = binary_integer(key).or_else(|| decimal_integer(str::from_utf8(normal).ok()?)) else {
        return Vec::new();
    };
    let digits = number.to_string();
    let binary = binary_forms(&digits).into_iter().filter(|it| is_binary(it));
    binary.chain([digits.into_bytes()]).filter(|it| it.len() != key.len()).collect()
}

fn binary_integer(key: &[u8]) -> Option<i64> {
    let number = match key.len() {
        2 => i16::from_be_bytes(key.try_into().ok()?).into(),
        4 => i32::from_be_bytes(key.try_into().ok()?).into(),
        _ => i64::from_be_bytes(key.try_into().ok()?),
    };
    is_binary(key).then_some(number)
}

fn decimal_integer(text: &str) -> Option<i64> {
    text.parse::<i64>().ok().filter(|it| it.to_string() == text)
}

/// Writes backslashes and all bytes except printable ASCII as `\xNN`, as DuckDB does.
pub fn escape(bytes: &[u8]) -> String {
    let mut escaped = String::new();
    for &byte in bytes {
        match byte {
            b' '..=b'~' if byte != b'\\' => escaped.push(byte.into()),
            _ => write!(escaped, "\\x{byte:02X}").expect("writing to a string cannot fail"),
        }
    }
    escaped
}

/// Returns the content of `_key` or of a header: UTF-8 unchanged, and other bytes [escaped](escape).
pub fn as_text(bytes: &[u8]) -> Cow<'_, str> {
    str::from_utf8(bytes).map_or_else(|_| escape(bytes).into(), Cow::Borrowed)
}

/// Returns a text as DuckDB draws it in a table, where the byte 5 is `\5`. Several texts can have one result.
fn as_drawn(text: &[u8]) -> Vec<u8> {
    let mut drawn = Vec::new();
    for &byte in text {
        match byte {
            7..=13 => drawn.extend([b'\\', b"abtnvfr"[usize::from(byte - 7)]]),
            27 => drawn.extend(br"\e"),
            ..b' ' => drawn.extend(format!("\\{byte}").bytes()),
            _ => drawn.push(byte),
        }
    }
    drawn
}

/// The reverse of [`escape`]. `None` for a text without a valid `\xNN`.
pub fn unescape(escaped: &str) -> Option<Vec<u8>> {
    let (start, rest) = escaped.split_once("\\x")?;
    let mut bytes = Vec::from(start);
    for part in rest.split("\\x") {
        let (digits, plain) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(plain.bytes());
    }
    Some(bytes)
}

/// What the keys and the schemas of a topic say about the spellings of a key.
#[derive(Clone, Default)]
pub struct Spellings {
    /// The sizes of its keys.
    pub widths: Widths,
    /// The versions of their schemas.
    pub versions: Versions,
}

impl Spellings {
    /// Returns the other normal forms of the key with this normal form. Fails as [`Versions::readings`] does.
    pub fn readings(&self, normal: &[u8]) -> Result<Readings, &'static str> {
        match str::from_utf8(normal) {
            Ok(text) if !text.starts_with('{') => Ok(self.widths.readings(text)),
            _ => self.versions.readings(normal),
        }
    }
}

/// Whether a record has the wanted key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    /// It has.
    Same,
    /// Only the user can tell, so a command must ask for the key's bytes.
    Doubtful,
    /// It has not.
    Other,
}

/// Selects the keys that SQL, a table, the console or `yeoul consume` displays as a text.
#[derive(Clone, Default)]
pub struct Selector {
    /// The keys that follow from the text alone.
    pub literals: BTreeSet<Vec<u8>>,
    /// The results of [`Reader::normal_key`] that count as the key. A caller can add the readings of another topic.
    pub normal_forms: BTreeSet<Vec<u8>>,
    /// Those that follow from the text alone. Only they have readings, because a reading's reading can be another key.
    given: BTreeSet<Vec<u8>>,
    /// What the selector knows about the topic. Call [`Selector::refresh`] after a change.
    pub spellings: Spellings,
    /// The further normal forms that follow from that.
    pub readings: Readings,
    /// Whether some readings are unknown. Each other object is then doubtful.
    is_incomplete: bool,
    reader: Reader,
}

impl Selector {
    /// Any text is valid.
    pub fn new(text: &str) -> Selector {
        let mut reader = Reader::default();
        // DuckDB escapes no letter of a BLOB, so the path `dir\x64` must not select the key `dird`.
        let escapes_punctuation = [r"\x22", r"\x27", r"\x5C", r"\x5c"].iter().any(|it| text.contains(it));
        let unescaped = unescape(text).filter(|it| escapes_punctuation || !it.is_ascii() || is_binary(it));
        let mut literals = BTreeSet::from_iter(unescaped.into_iter().chain([Vec::from(text)]));
        let given = BTreeSet::from_iter(literals.iter().map(|it| reader.normal_key(it).into_owned()));
        // The number 1633837924 must not select the key `abcd` of somebody else.
        literals.extend(binary_forms(text).into_iter().filter(|it| is_binary(it)));
        Selector { literals, normal_forms: given.clone(), given, reader, ..Selector::default() }
    }

    /// Whether the key is a JSON object, so that the versions of its schema matter.
    pub fn is_object(&self) -> bool {
        self.normal_forms.iter().any(|it| it.starts_with(b"{"))
    }

    /// Updates the readings.
    pub fn refresh(&mut self) {
        self.readings = Readings::default();
        for normal in &self.given {
            match self.spellings.readings(normal) {
                Ok(Readings { likely, doubtful }) => {
                    self.readings.likely.extend(likely);
                    self.readings.doubtful.extend(doubtful);
                }
                Err(_) => self.is_incomplete = true,
            }
        }
    }

    /// Notes the schema that has decoded a key of the topic. `bytes` follow the schema id.
    pub fn add_schema(&mut self, id: String, schema: &dyn TypedSchema, bytes: &[u8]) {
        if self.is_object() && self.spellings.versions.lacks(&id) {
            self.spellings.versions.add(id, schema.outline(bytes).ok().flatten());
            self.refresh();
        }
    }

    /// Notes the bytes of a key in the topic, or its decoded text. That can change the result for earlier keys.
    pub fn add_key(&mut self, key: &[u8]) {
        let before = self.spellings.widths;
        self.spellings.widths.add(key);
        if self.spellings.widths != before {
            self.refresh();
        }
    }

    /// Tests the bytes of a key, or its decoded text.
    pub fn compare(&mut self, key: &[u8]) -> Likeness {
        if self.is_lookalike(key) {
            return Likeness::Doubtful;
        }

        let normal = self.reader.normal_key(key);
        let is_in = |forms: &[Vec<u8>]| forms.iter().any(|it| it[..] == normal[..] || it[..] == key[..]);
        let is_drawn = || self.given.iter().any(|it| it.contains(&b'\\') && *it == as_drawn(&normal));
        if self.literals.contains(key) || self.normal_forms.contains(&*normal) || is_in(&self.readings.likely) {
            Likeness::Same
        } else if is_in(&self.readings.doubtful) || is_drawn() || (self.is_incomplete && normal.starts_with(b"{")) {
            Likeness::Doubtful
        } else {
            Likeness::Other
        }
    }

    /// Whether a key equals the given text, but can be another number in binary.
    pub fn is_lookalike(&self, key: &[u8]) -> bool {
        self.readings.doubtful.iter().any(|it| it == key) && self.given.contains(key)
    }

    /// Whether [`Selector::compare`] gives [`Likeness::Same`].
    pub fn matches(&mut self, key: &[u8]) -> bool {
        self.compare(key) == Likeness::Same
    }
}

fn is_binary(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_err() || bytes.iter().any(u8::is_ascii_control)
}

/// The sizes of a topic's keys. They tell whether `@$333333` is a text or the double 10.1, because a serializer for
/// numbers writes one size, and mostly binary bytes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Widths {
    /// One bit for each size in bytes. The highest bit also stands for all larger sizes.
    all: u64,
    /// The same for the keys that are no text.
    binary: u64,
}

/// Further keys that a text can mean in a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readings {
    /// They count as the same key.
    pub likely: Vec<Vec<u8>>,
    /// They can also belong to somebody else.
    pub doubtful: Vec<Vec<u8>>,
}

impl Widths {
    fn bit(key: &[u8]) -> u64 {
        1 << key.len().min(63)
    }

    /// Notes a key of the topic, or its decoded text.
    pub fn add(&mut self, key: &[u8]) {
        self.all |= Widths::bit(key);
        if is_binary(key) {
            self.binary |= Widths::bit(key);
        }
    }

    /// Whether the text is a number, and the keys seem to be such numbers in binary.
    pub fn expect_binary(&self, text: &str) -> bool {
        let has_only_size_of = |key: &Vec<u8>| self.all == Widths::bit(key) && self.binary == self.all;
        text.parse::<f64>().is_ok() && binary_forms(text).iter().any(has_only_size_of)
    }

    /// Reads a text as a number with printable bytes, or else as Base64, which needs no padding for some sizes.
    /// A likely key has the size of binary keys. For a likely number, the topic also has no other size.
    fn readings(&self, text: &str) -> Readings {
        let is_number = text.parse::<i64>().is_ok() || text.contains('.');
        let keys = if is_number {
            Vec::from_iter(binary_forms(text).into_iter().filter(|it| !is_binary(it)))
        } else {
            Vec::from_iter(BASE64.decode(text.as_bytes()).ok().filter(|it| is_binary(it)))
        };

        let mut readings = Readings::default();
        // The digits themselves can be the bytes of another number.
        if self.all == Widths::bit(text.as_bytes()) && self.expect_binary(text) {
            readings.doubtful.push(text.into());
        }
        for key in keys {
            let has_binary = self.binary & Widths::bit(&key) != 0;
            let is_uniform = self.all == Widths::bit(&key);
            if has_binary && (is_uniform || !is_number) {
                readings.likely.push(key);
            } else if is_number && (has_binary || is_uniform) {
                readings.doubtful.push(key);
            }
        }
        readings
    }
}

/// Reads a text in one way only: as a number of Kafka's serializers, as Base64 with padding, or as hexadecimal digits.
fn binary_forms(text: &str) -> Vec<Vec<u8>> {
    if let Some(long) = decimal_integer(text) {
        let short = i16::try_from(long).ok().map(|it| it.to_be_bytes().to_vec());
        let int = i32::try_from(long).ok().map(|it| it.to_be_bytes().to_vec());
        return short.into_iter().chain(int).chain([long.to_be_bytes().to_vec()]).collect();
    }
    // As hexadecimal digits, the customer `00000010` would select the number 16.
    if text.parse::<u64>().is_ok_and(|it| it > 9) {
        return Vec::new();
    }

    if text.contains('.')
        && let Ok(double) = text.parse::<f64>()
    {
        let float = text.parse::<f32>().ok().filter(|it| it.to_string() == double.to_string());
        return float.map(|it| it.to_be_bytes().to_vec()).into_iter().chain([double.to_be_bytes().to_vec()]).collect();
    }

    let decoded = if text.ends_with('=') {
        BASE64.decode(text.as_bytes())
    } else {
        HEXLOWER_PERMISSIVE.decode(text.replace([' ', '\n'], "").as_bytes())
    };
    decoded.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_selects_all_spellings_of_its_key_and_no_other_key() {
        let keys: [&[&str]; 7] = [
            &[
                r#"{"id":7,"at":"울"}"#,
                r#"{ "at": "\uc6b8", "id": 7, "new": null }"#,
                r#"{"schema":null,"payload":{"id": 7,"at":"울"}}"#,
            ],
            &["lee", r#""lee""#, r#"{"schema":{"type":"string"},"payload":"lee"}"#],
            &[" lee"],
            &[r#"{"id":7}"#],
            &[r#"{"id":"7"}"#],
            &[r#"{"id":123456789012345678901}"#],
            &[r#"{"id":123456789012345678902}"#],
        ];
        for spellings in keys {
            for text in spellings {
                let mut selected = keys.concat();
                selected.retain(|key| Selector::new(text).matches(key.as_bytes()));
                assert_eq!(selected, spellings, "{text}");
            }
        }
    }

    #[test]
    fn only_json_has_a_wildcard_without_a_schema() {
        for key in [r#""2""#, r#"{"schema":{"type":"int32"},"payload":2}"#] {
            assert_eq!(json_wildcard(key.as_bytes()), Some(wildcard(b"2")), "{key}");
        }
        for key in ["2", "\"2", "{2", &"[".repeat(100_000)] {
            assert_eq!(json_wildcard(key.as_bytes()), None);
        }
    }

    #[test]
    fn json_after_a_schema_id_has_its_wildcard_but_avro_and_numbers_have_none() {
        for prefix in [&[0, 0, 0, 0, 1][..], &[1; 17]] {
            let of = |json: &str| json_wildcard(&[prefix, json.as_bytes()].concat());
            assert_eq!(of(r#"{"shop": "a", "id": 7}"#), Some(wildcard(br#"{"id":7,"shop":"a"}"#)));
            assert_eq!(of(r#""\uc6b8""#), Some(wildcard("울".as_bytes())));
            assert_eq!([of("2"), of(r#""a monitor with 4""#)], [None, None]);
        }
        assert_eq!(json_wildcard(b"\0\0\0\0\x01[7]"), None);
    }

    #[test]
    fn a_path_that_resembles_an_escape_selects_no_other_path() {
        assert!(!Selector::new(r"C:\bin\x64").matches(br"C:\bind"));
        for text in [r"C:\bin\x64", r"C:\x5Cbin\x5Cx64"] {
            assert!(Selector::new(text).matches(br"C:\bin\x64"), "{text}");
        }
    }

    #[test]
    fn a_key_as_duckdb_draws_it_is_doubtful() {
        let mut selector = Selector::new(r"\0\t\14");
        assert_eq!([b"\0\t\x0e".as_slice(), b"\0\t\x014"].map(|it| selector.compare(it)), [Likeness::Doubtful; 2]);
        assert_eq!(selector.compare(b"\0\t\x0f"), Likeness::Other);
    }

    #[test]
    fn the_other_keys_tell_whether_printable_bytes_are_a_number() {
        let number = vec![b"@$333333".to_vec()];
        let mut widths = Widths::default();
        widths.add(b"@$333333");
        assert_eq!(widths.readings("10.1"), Readings { likely: Vec::new(), doubtful: number.clone() });
        widths.add(b"pen");
        assert_eq!(widths.readings("10.1"), Readings::default());
        widths.add(&10_f64.to_be_bytes());
        assert_eq!(widths.readings("10.1"), Readings { likely: Vec::new(), doubtful: number.clone() });
        let mut widths = Widths::default();
        widths.add(&10_f64.to_be_bytes());
        assert_eq!(widths.readings("10.1"), Readings { likely: number, doubtful: Vec::new() });
    }

    #[test]
    fn the_digits_of_a_number_do_not_select_the_number_with_these_bytes() {
        let [ten, other] = [10_i16, 12592].map(i16::to_be_bytes);
        let mut selector = Selector::new("10");
        selector.add_key(&ten);
        assert_eq!([selector.compare(&ten), selector.compare(&other)], [Likeness::Same, Likeness::Doubtful]);
        for key in [ten, other] {
            assert_eq!(integer_spellings(&key, &key), [10_i32.to_be_bytes().to_vec(), 10_i64.to_be_bytes().to_vec()]);
        }
    }

    #[test]
    fn each_display_of_a_binary_key_selects_it() {
        for text in ["200", r"\x00\x00\x00\xC8", "00 00 00 c8", "000000C8", "AAAAyA=="] {
            assert!(Selector::new(text).matches(&200_i32.to_be_bytes()), "{text}");
        }
        assert!(Selector::new(r"{\x22id\x22:7}").matches(br#"{"id": 7}"#));
        assert!(!Selector::new("1633837924").matches(b"abcd"));
        assert!(!Selector::new("00000010").matches(&16_i32.to_be_bytes()));
        assert!(!Selector::new("1000").matches(&[0x10, 0]));
    }
}
