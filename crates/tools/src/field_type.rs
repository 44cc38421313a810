//! The data types of keys and values: those of Kafka's serializers with a plain text form, and some more.

use std::fmt::Display;

use bytes::Bytes;
use clap::ValueEnum;
use data_encoding::{BASE64, HEXLOWER, HEXLOWER_PERMISSIVE};
use serde_json::Value;

use crate::java;
use crate::java::double::{format_double, format_float};
use crate::java::text::Charset;

/// The data type of a key or value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum FieldType {
    /// Unchanged bytes.
    #[default]
    Bytes,
    /// Text in UTF-8; invalid characters are replaced.
    #[value(name = "string")]
    Text,
    /// A 2-byte integer.
    Short,
    /// A 4-byte integer.
    Integer,
    /// An 8-byte integer.
    Long,
    /// A 4-byte floating-point number.
    Float,
    /// An 8-byte floating-point number.
    Double,
    /// A byte that is 0 or 1.
    Boolean,
    /// The text of a UUID.
    Uuid,
    /// Always null.
    Void,
    /// Bytes as ASCII characters; other bytes are escaped as \xFF.
    Escaped,
    /// Text in another character set.
    #[value(skip)]
    Encoded(Charset),
    /// Bytes, of which only the number is printed.
    #[value(skip)]
    Buffer,
    /// Bytes as two hexadecimal digits each.
    Hex,
    /// Bytes in base64.
    Base64,
    /// JSON text.
    Json,
    /// Avro, Protobuf or JSON Schema with a schema id, as JSON.
    Schema,
}

impl FieldType {
    /// Returns the type for a Kafka deserializer.
    ///
    /// # Errors
    /// Fails if the class is unsupported, or needs more configuration.
    pub fn of_class(class: &str) -> Result<FieldType, String> {
        let name = class.strip_prefix("org.apache.kafka.common.serialization.").unwrap_or(class);
        Ok(match name {
            "ByteArrayDeserializer" => FieldType::Bytes,
            "ByteBufferDeserializer" => FieldType::Buffer,
            "BytesDeserializer" => FieldType::Escaped,
            "StringDeserializer" => FieldType::Text,
            "ShortDeserializer" => FieldType::Short,
            "IntegerDeserializer" => FieldType::Integer,
            "LongDeserializer" => FieldType::Long,
            "FloatDeserializer" => FieldType::Float,
            "DoubleDeserializer" => FieldType::Double,
            "BooleanDeserializer" => FieldType::Boolean,
            "UUIDDeserializer" => FieldType::Uuid,
            "VoidDeserializer" => FieldType::Void,
            _ => return Err(format!("Unable to instantiate a deserializer from {class}")),
        })
    }

    /// Sets the character set of a text. Other types are unchanged.
    pub fn encoded(self, charset: Charset) -> FieldType {
        if self == FieldType::Text { FieldType::Encoded(charset) } else { self }
    }

    /// Appends the text form of the bytes.
    ///
    /// # Errors
    /// Fails if the bytes do not match the type.
    pub fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        match self {
            FieldType::Bytes | FieldType::Schema => out.extend_from_slice(bytes),
            FieldType::Text => out.extend_from_slice(java::text::utf8(bytes).as_bytes()),
            FieldType::Short => put(out, i16::from_be_bytes(sized(bytes)?)),
            FieldType::Integer => put(out, i32::from_be_bytes(sized(bytes)?)),
            FieldType::Long => put(out, i64::from_be_bytes(sized(bytes)?)),
            FieldType::Float => put(out, format_float(f32::from_be_bytes(sized(bytes)?))),
            FieldType::Double => put(out, format_double(f64::from_be_bytes(sized(bytes)?))),
            FieldType::Boolean => put(out, boolean(bytes)?),
            FieldType::Uuid => out.extend_from_slice(uuid(bytes)?.as_bytes()),
            FieldType::Void => return Err("Data should be null for a VoidDeserializer.".to_owned()),
            FieldType::Escaped => put(out, java::text::escaped(bytes)),
            FieldType::Encoded(charset) => put(out, charset.text(bytes)),
            FieldType::Buffer => {
                put(out, format_args!("java.nio.HeapByteBuffer[pos=0 lim={0} cap={0}]", bytes.len()));
            }
            FieldType::Hex => out.extend_from_slice(HEXLOWER.encode(bytes).as_bytes()),
            FieldType::Base64 => out.extend_from_slice(BASE64.encode(bytes).as_bytes()),
            FieldType::Json => {
                json(bytes)?;
                out.extend_from_slice(bytes);
            }
        }
        Ok(())
    }

    /// Converts the bytes to JSON: numbers to numbers, text to a string, and other bytes to base64.
    ///
    /// # Errors
    /// Fails if the bytes do not match the type.
    pub fn json(self, bytes: &[u8]) -> Result<Value, String> {
        Ok(match self {
            FieldType::Short => i16::from_be_bytes(sized(bytes)?).into(),
            FieldType::Integer => i32::from_be_bytes(sized(bytes)?).into(),
            FieldType::Long => i64::from_be_bytes(sized(bytes)?).into(),
            // The shortest number that parses as this value.
            FieldType::Float => shortest(f32::from_be_bytes(sized(bytes)?)).into(),
            FieldType::Double => f64::from_be_bytes(sized(bytes)?).into(),
            FieldType::Boolean => boolean(bytes)?.into(),
            FieldType::Json => json(&config::as_utf8(bytes))?,
            FieldType::Text => text_or_base64(bytes),
            _ => {
                let mut text = Vec::new();
                self.write(bytes, &mut text)?;
                text_or_base64(&text)
            }
        })
    }

    /// Converts text to bytes.
    ///
    /// # Errors
    /// The reason why the text does not match the type.
    pub fn read(self, text: &Bytes) -> Result<Bytes, String> {
        let mismatch = |expected: &str| format!("`{}` is not {expected}", String::from_utf8_lossy(text));
        let plain = || str::from_utf8(text).map(str::trim).unwrap_or_default();
        let number = |bytes: Option<&[u8]>, expected| match bytes {
            Some(bytes) => Ok(Bytes::copy_from_slice(bytes)),
            None => Err(mismatch(expected)),
        };

        match self {
            FieldType::Bytes | FieldType::Text | FieldType::Encoded(_) | FieldType::Buffer => Ok(text.clone()),
            FieldType::Short => {
                let parsed = plain().parse::<i16>().ok().map(i16::to_be_bytes);
                number(parsed.as_ref().map(|bytes| &bytes[..]), "a number from -32768 to 32767")
            }
            FieldType::Integer => {
                let parsed = plain().parse::<i32>().ok().map(i32::to_be_bytes);
                number(parsed.as_ref().map(|bytes| &bytes[..]), "a number from -2147483648 to 2147483647")
            }
            FieldType::Long => {
                let parsed = plain().parse::<i64>().ok().map(i64::to_be_bytes);
                number(parsed.as_ref().map(|bytes| &bytes[..]), "a 64-bit number")
            }
            FieldType::Float => {
                let parsed = plain().parse::<f32>().ok().map(f32::to_be_bytes);
                number(parsed.as_ref().map(|bytes| &bytes[..]), "a number")
            }
            FieldType::Double => {
                let parsed = plain().parse::<f64>().ok().map(f64::to_be_bytes);
                number(parsed.as_ref().map(|bytes| &bytes[..]), "a number")
            }
            FieldType::Boolean => match plain().to_ascii_lowercase().as_str() {
                "true" => Ok(Bytes::from_static(&[1])),
                "false" => Ok(Bytes::from_static(&[0])),
                _ => Err(mismatch("true or false")),
            },
            FieldType::Void => Err(mismatch("null; set the property null.marker")),
            FieldType::Escaped => {
                let bytes = java::text::unescaped(text).map(Bytes::from);
                bytes.ok_or_else(|| mismatch("text with escaped bytes such as \\xFF"))
            }
            FieldType::Uuid => uuid(plain().as_bytes()).map(Bytes::from).map_err(|_| mismatch("a UUID")),
            FieldType::Hex => {
                let decoded = HEXLOWER_PERMISSIVE.decode(plain().as_bytes());
                decoded.map(Bytes::from).map_err(|_| mismatch("text with two hexadecimal digits for each byte"))
            }
            FieldType::Base64 => {
                let decoded = BASE64.decode(plain().as_bytes());
                decoded.map(Bytes::from).map_err(|_| mismatch("base64"))
            }
            FieldType::Schema => Ok(text.clone()),
            FieldType::Json => json(text).map(|_| text.clone()).map_err(|_| mismatch("JSON")),
        }
    }
}

/// Returns a string, or `{"base64": …}` for bytes that are not UTF-8.
pub(crate) fn text_or_base64(bytes: &[u8]) -> Value {
    str::from_utf8(bytes).map_or_else(|_| serde_json::json!({ "base64": BASE64.encode(bytes) }), Value::from)
}

fn sized<const N: usize>(bytes: &[u8]) -> Result<[u8; N], String> {
    let sized = bytes.try_into();
    sized.map_err(|_| format!("expected {N} bytes for a number, found {}", bytes.len()))
}

fn uuid(bytes: &[u8]) -> Result<String, String> {
    let text = str::from_utf8(bytes).map_err(|_| "the UUID is not UTF-8".to_owned())?;
    java::text::uuid(text).ok_or_else(|| format!("`{text}` is not a UUID"))
}

fn boolean(bytes: &[u8]) -> Result<bool, String> {
    match bytes {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(format!("expected one byte, 0 or 1, for a boolean, found {} bytes", bytes.len())),
    }
}

/// Returns the number with the fewest digits that parses as this value.
fn shortest(value: f32) -> f64 {
    value.to_string().parse().unwrap_or_else(|_| value.into())
}

fn json(bytes: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("invalid JSON: {error}"))
}

fn put(out: &mut Vec<u8>, value: impl Display) {
    out.extend_from_slice(value.to_string().as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(field_type: FieldType, text: &'static str) -> (Bytes, String) {
        let bytes = field_type.read(&Bytes::from_static(text.as_bytes())).unwrap();
        let mut out = Vec::new();
        field_type.write(&bytes, &mut out).unwrap();
        (bytes, String::from_utf8(out).unwrap())
    }

    #[test]
    fn text_is_unchanged_after_a_round_trip() {
        for (field_type, text, bytes) in [
            (FieldType::Text, "여울", "여울".as_bytes()),
            (FieldType::Short, "-2", &[255, 254][..]),
            (FieldType::Integer, "256", &[0, 0, 1, 0]),
            (FieldType::Long, "-1", &[255; 8]),
            (FieldType::Double, "1.5", &[0x3f, 0xf8, 0, 0, 0, 0, 0, 0]),
            (FieldType::Float, "1.5", &[0x3f, 0xc0, 0, 0]),
            (FieldType::Boolean, "true", &[1]),
            (FieldType::Escaped, r"a\x00", b"a\0"),
            (FieldType::Hex, "00ff", &[0, 255]),
            (FieldType::Base64, "AP8=", &[0, 255]),
            (FieldType::Json, "{\"a\": 1}", b"{\"a\": 1}"),
        ] {
            assert_eq!(round_trip(field_type, text), (Bytes::from_static(bytes), text.to_owned()));
        }
        assert_eq!(round_trip(FieldType::Hex, "0AFF").1, "0aff");
    }

    #[test]
    fn a_mismatch_is_reported_with_the_expected_type() {
        for (field_type, text) in [
            (FieldType::Short, "40000"),
            (FieldType::Integer, "x"),
            (FieldType::Long, "1.5"),
            (FieldType::Float, "x"),
            (FieldType::Double, ""),
            (FieldType::Boolean, "1"),
            (FieldType::Void, ""),
            (FieldType::Escaped, "\\"),
            (FieldType::Uuid, "1"),
            (FieldType::Hex, "0"),
            (FieldType::Base64, "A"),
            (FieldType::Json, "{"),
        ] {
            let reason = field_type.read(&Bytes::from_static(text.as_bytes())).unwrap_err();
            assert!(reason.starts_with(&format!("`{text}` is not ")), "{reason}");
        }
    }

    #[test]
    fn numbers_are_numbers_in_json() {
        assert_eq!(FieldType::Long.json(&[255; 8]), Ok(Value::from(-1)));
        assert_eq!(FieldType::Double.json(&1.5f64.to_be_bytes()), Ok(Value::from(1.5)));
        assert_eq!(FieldType::Float.json(&0.1f32.to_be_bytes()), Ok(Value::from(0.1)));
        assert_eq!(FieldType::Boolean.json(&[1]), Ok(Value::from(true)));
        assert!(FieldType::Void.json(b"").is_err());
        assert_eq!(FieldType::Bytes.json(b"v"), Ok(Value::from("v")));
        assert!(FieldType::Integer.json(b"v").is_err());
    }

    #[test]
    fn deserializers_are_known_with_and_without_their_package() {
        let long = "org.apache.kafka.common.serialization.LongDeserializer";
        assert_eq!(FieldType::of_class(long), Ok(FieldType::Long));
        assert_eq!(FieldType::of_class("ShortDeserializer"), Ok(FieldType::Short));
        assert_eq!(FieldType::Text.encoded(Charset::Utf16), FieldType::Encoded(Charset::Utf16));
        assert_eq!(FieldType::Long.encoded(Charset::Utf16), FieldType::Long);
        assert!(FieldType::of_class("ListDeserializer").is_err());
        assert!(FieldType::of_class("com.example.MyDeserializer").is_err());
    }
}
