//! Turns the bytes of keys, values and headers into text (pure).

use std::borrow::Cow;

use data_encoding::{BASE64, HEXLOWER};
use schemars::JsonSchema;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::found::Excerpt;
use crate::ui::string_bytes;

/// JSON with deeper nesting stays as it is, because its indentation would grow with the square of its size.
const JSON_DEPTH_MAX: usize = 16;

/// How a page shows bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Format {
    /// Indented JSON, else text, else hexadecimal digits. Internal topics and messages with a schema are decoded.
    #[default]
    Automatic,
    /// UTF-8, with a replacement for each invalid byte.
    Text,
    /// Indented JSON, else text.
    Json,
    /// Hexadecimal digits. Internal topics are not decoded.
    Hex,
    /// A signed big-endian integer of 1, 2, 4 or 8 bytes, else hexadecimal digits.
    Number,
}

/// A key, a value, or a part of a header. It has `text` or `base64`.
#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct Content {
    /// The bytes, if they are UTF-8 without control characters other than tabs and line breaks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The bytes, if they are not such text. A lookup also has them for each value of 8 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
    /// The size of the whole field in bytes.
    pub bytes: usize,
    /// Whether `text` or `base64` has only the start of the field.
    pub truncated: bool,
    /// The id or the GUID of its schema. Unless there is a `decoding_error`, `text` has the decoded field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<String>,
    /// Why the field is not decoded, in English.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoding_error: Option<String>,
    /// It is true if the field names no schema or that of another topic, although the topic has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacks_schema: Option<bool>,
}

impl From<&Excerpt> for Content {
    fn from(excerpt: &Excerpt) -> Content {
        let text = excerpt.readable().map(str::to_owned);
        let base64 = text.is_none().then(|| BASE64.encode(&excerpt.bytes));
        let schema_id = excerpt.schema.map(|id| id.to_string());
        let decoding_error = excerpt.decoding_error.clone();
        let lacks_schema = excerpt.lacks_schema.then_some(true);
        Content {
            text,
            base64,
            bytes: excerpt.size,
            truncated: excerpt.is_cut,
            schema_id,
            decoding_error,
            lacks_schema,
        }
    }
}

impl Excerpt {
    /// Returns the bytes as UTF-8. The cut may have split the last character.
    fn utf8(&self) -> Option<&str> {
        match str::from_utf8(&self.bytes) {
            Err(error) if self.is_cut && error.error_len().is_none() => {
                str::from_utf8(&self.bytes[..error.valid_up_to()]).ok()
            }
            text => text.ok(),
        }
    }

    /// Returns the bytes if they are text for people: UTF-8 without control characters other than tabs and line breaks.
    pub fn readable(&self) -> Option<&str> {
        let is_control = |byte: u8| byte.is_ascii_control() && !matches!(byte, b'\t' | b'\n' | b'\r');
        self.utf8().filter(|text| self.decoded_with().is_some() || !text.bytes().any(is_control))
    }

    /// Returns the schema id and the JSON of a field from a schema registry's serializer: a zero byte, 4 bytes of id,
    /// then the document.
    pub fn framed_json(&self) -> Option<(u32, String)> {
        let [0, a, b, c, d, b'{' | b'[', ..] = self.bytes[..] else { return None };
        let document = Excerpt { bytes: self.bytes.slice(5..), decoding_error: None, ..*self };
        let json = document.readable().filter(|text| self.is_json(text))?;
        Some((u32::from_be_bytes([a, b, c, d]), unescaped(json).into_owned()))
    }

    /// Whether a text of this excerpt is JSON, as far as it goes.
    fn is_json(&self, text: &str) -> bool {
        serde_json::from_str::<IgnoredAny>(text).err().is_none_or(|error| self.is_cut && error.is_eof())
    }

    /// Returns the bytes as [`Format::Number`] shows them.
    pub fn number(&self) -> Option<i64> {
        number(&self.bytes)
    }

    /// Returns the text for the bytes, and whether it consists of hexadecimal digits.
    pub fn shown(&self, format: Format) -> (String, bool) {
        let text = match format {
            Format::Automatic => self.readable().map(str::to_owned),
            Format::Text | Format::Json => Some(String::from_utf8_lossy(&self.bytes).into_owned()),
            Format::Number => number(&self.bytes).map(|number| number.to_string()),
            Format::Hex => None,
        };
        match text {
            Some(text) if format != Format::Text && self.is_json(&text) => (unescaped(&text).into_owned(), false),
            Some(text) => (text, false),
            None => (hex(&self.bytes), true),
        }
    }
}

/// Replaces the escapes that JSON does not need by their characters: `\uC6B8` by `울`, and `\/` by `/`. The JSON keeps
/// its meaning.
pub(super) fn unescaped(json: &str) -> Cow<'_, str> {
    if !json.contains('\\') {
        return Cow::Borrowed(json);
    }

    let mut text = String::with_capacity(json.len());
    let mut rest = json;
    while let Some((before, escape)) = rest.find('\\').map(|at| rest.split_at(at)) {
        let (character, len) = match escaped_character(escape) {
            Some(character) => (character, 6 * character.len_utf16()),
            None if escape.starts_with("\\/") => ('/', 2),
            None if escape.starts_with("\\\\") => ('\\', 2),
            None => ('\\', 1),
        };
        text.push_str(before);
        if len > 1 && matches!(character, '"' | '\\') {
            text.push('\\');
        }
        text.push(character);
        rest = &escape[len..];
    }
    Cow::Owned(text + rest)
}

/// Reads `\uXXXX`, or a pair of surrogates, at the start of a text. `None` for a control character.
fn escaped_character(text: &str) -> Option<char> {
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let character = char::decode_utf16([unit(0)?].into_iter().chain(unit(6))).next()?.ok()?;
    (!character.is_control()).then_some(character)
}

fn number(bytes: &[u8]) -> Option<i64> {
    if !matches!(bytes.len(), 1 | 2 | 4 | 8) {
        return None;
    }

    let (first, rest) = bytes.split_first()?;
    Some(rest.iter().fold(i64::from(first.cast_signed()), |number, byte| (number << 8) | i64::from(*byte)))
}

/// Writes 16 bytes on each line.
fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(3 * bytes.len());
    for (index, byte) in bytes.iter().enumerate() {
        if index > 0 {
            text.push(if index % 16 == 0 { '\n' } else { ' ' });
        }
        HEXLOWER.encode_append(&[*byte], &mut text);
    }
    text
}

/// Indents a JSON object or array. Only white space changes: the order of members, repeated names and all digits stay.
pub(crate) fn indented(json: &str) -> Option<String> {
    indented_within(json, JSON_DEPTH_MAX)
}

/// Like [`indented`], with another limit for the nesting.
pub(crate) fn indented_within(json: &str, depth_max: usize) -> Option<String> {
    if !json.trim_start().starts_with(['{', '[']) || serde_json::from_str::<IgnoredAny>(json).is_err() {
        return None;
    }

    let mut text = String::new();
    let mut depth = 0;
    let mut rest = json.trim();
    while !rest.is_empty() {
        // Outside strings, JSON is ASCII.
        let (token, after) = rest.split_at(string_bytes(rest).unwrap_or(1));
        rest = after.trim_start();

        let is_empty_pair = text.ends_with(['{', '[']) && matches!(token, "}" | "]");
        if matches!(token, "}" | "]") && !is_empty_pair {
            depth -= 1;
            break_line(&mut text, depth);
        }

        text.push_str(token);
        match token {
            "{" | "[" if !rest.starts_with(['}', ']']) => {
                depth += 1;
                if depth > depth_max {
                    return None;
                }
                break_line(&mut text, depth);
            }
            "," => break_line(&mut text, depth),
            ":" => text.push(' '),
            _ => {}
        }
    }
    Some(text)
}

fn break_line(text: &mut String, depth: usize) {
    text.push('\n');
    text.extend(std::iter::repeat_n("  ", depth));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes: &[u8], format: Format) -> String {
        Excerpt::new(bytes, 100).shown(format).0
    }

    #[test]
    fn indentation_keeps_order_digits_and_strings() {
        let json = r#" {"z":12345678901234567890.10,"a":[{},[ ],"울\\","x\",{"],"z":null}"#;
        let expected = "{\n  \"z\": 12345678901234567890.10,\n  \"a\": [\n    {},\n    [],\n    \"울\\\\\",\n    \"x\\\",{\"\n  ],\n  \"z\": null\n}";
        assert_eq!(indented(json).as_deref(), Some(expected));
    }

    #[test]
    fn json_loses_only_the_escapes_that_it_does_not_need() {
        let json = r#"["\uC6B8\uc0b0\ud83d\uDE00 \u002B\/", "\u0022\u005C\\u0041\"\n\u000a", "\ud83d \u12"#;
        let expected = r#"["울산😀 +/", "\"\\\\u0041\"\n\u000a", "\ud83d \u12"#;
        let cut = |text: &str| Excerpt::new(format!("{text}34\"]").as_bytes(), text.len()).shown(Format::Automatic).0;
        assert_eq!(cut(json), expected);
        assert_eq!(shown(br#""\uC6B8""#, Format::Automatic), "\"울\"");

        let line = r"[INFO] open C:\\data\ubeef\/x";
        assert_eq!([shown(line.as_bytes(), Format::Automatic), cut(line)], [line, line]);
        assert_eq!(shown(json.as_bytes(), Format::Text), json);
        assert_eq!(shown(br"C:\uc6b8\", Format::Automatic), r"C:\uc6b8\");
    }

    #[test]
    fn invalid_and_deep_json_is_not_indented() {
        for text in ["{\"a\":", "hello", "]", "[1]]", &("[".repeat(9000) + &"]".repeat(9000))] {
            assert_eq!(indented(text), None);
        }
    }

    #[test]
    fn bytes_that_are_not_text_are_hexadecimal() {
        assert_eq!(shown("줄\n둘".as_bytes(), Format::Automatic), "줄\n둘");
        assert_eq!(shown(b"\0\0\0\x07", Format::Automatic), "00 00 00 07");
        assert_eq!(shown(b"a\xff", Format::Automatic), "61 ff");
        assert_eq!(shown(b"a\xff", Format::Text), "a\u{fffd}");
    }

    #[test]
    fn only_json_behind_a_schema_id_is_unwrapped() {
        let framed = |bytes: &[u8]| Excerpt::new(bytes, 100).framed_json();
        assert_eq!(framed(b"\0\0\0\x01\x07{}"), Some((263, "{}".to_owned())));
        assert_eq!([framed(b"\0\0\0\0\x07{abc"), framed(b"\x01\0\0\0\x07{}"), framed(b"\0\0")], [None, None, None]);
    }

    #[test]
    fn numbers_are_signed_and_big_endian() {
        assert_eq!(shown(&(-2_i32).to_be_bytes(), Format::Number), "-2");
        assert_eq!(shown(&i64::MIN.to_be_bytes(), Format::Number), i64::MIN.to_string());
        assert_eq!(shown(b"abc", Format::Number), "61 62 63");
    }

    #[test]
    fn a_cut_within_a_character_leaves_text() {
        let content = Content::from(&Excerpt::new("울산".as_bytes(), 4));
        assert_eq!((content.text.as_deref(), content.bytes, content.truncated), (Some("울"), 6, true));
        assert_eq!(Content::from(&Excerpt::new(b"a\xec", 4)).base64.as_deref(), Some("Yew="));
    }
}
