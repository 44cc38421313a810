//! Formats records as lines of JSON.

use client::ConsumerRecord;
use protocol::records::{Header, TimestampType};
use serde::Serialize;
use serde_json::Value;

use super::decoding::{Text, Texts};
use crate::field_type::{FieldType, text_or_base64};

/// The data types of keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JsonWriter {
    /// The data type of the keys.
    pub key_type: FieldType,
    /// The data type of the values.
    pub value_type: FieldType,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Line<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_count: Option<i16>,
    timestamp: Option<i64>,
    timestamp_type: Option<&'a str>,
    headers: Vec<HeaderLine>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    key_lacks_schema: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    value_lacks_schema: bool,
}

#[derive(Serialize)]
struct HeaderLine {
    key: Value,
    value: Option<Value>,
}

impl JsonWriter {
    /// Appends a record to the output.
    ///
    /// # Errors
    /// Fails if the bytes do not match the data type. Then nothing is appended.
    pub fn write(self, record: &ConsumerRecord, [key, value]: Texts, out: &mut Vec<u8>) -> Result<(), String> {
        let has_time = record.timestamp >= 0;
        let timestamp_type = match record.timestamp_type {
            TimestampType::CreateTime => "CreateTime",
            TimestampType::LogAppendTime => "LogAppendTime",
        };
        let line = Line {
            topic: &record.topic,
            partition: record.partition,
            offset: record.offset,
            delivery_count: record.delivery_count,
            timestamp: has_time.then_some(record.timestamp),
            timestamp_type: has_time.then_some(timestamp_type),
            headers: record.headers.iter().map(header).collect(),
            key_lacks_schema: key.lacks_schema,
            value_lacks_schema: value.lacks_schema,
        };

        let key = field(self.key_type, record.key.as_deref(), key)?;
        let value = field(self.value_type, record.value.as_deref(), value)?;
        out.extend(serde_json::to_vec(&line).map_err(|error| error.to_string())?);
        // The last two fields replace the closing brace.
        out.pop();
        out.extend(format!(",\"key\":{key},\"value\":{value}}}\n").bytes());
        Ok(())
    }
}

/// Decoded JSON stays text, so that decimals keep their digits.
fn field(field_type: FieldType, bytes: Option<&[u8]>, decoded: Text) -> Result<String, String> {
    let Some(bytes) = bytes else { return Ok("null".to_owned()) };
    match decoded.json {
        Some(json) => Ok(json),
        None => Ok(field_type.json(bytes)?.to_string()),
    }
}

fn header(header: &Header) -> HeaderLine {
    HeaderLine { key: text_or_base64(&header.key), value: header.value.as_deref().map(text_or_base64) }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn record(value: &'static [u8]) -> ConsumerRecord {
        let header = Header { key: Bytes::from_static(b"h"), value: None };
        ConsumerRecord {
            topic: "t".into(),
            partition: 1,
            offset: 7,
            timestamp: 9,
            timestamp_type: TimestampType::CreateTime,
            delivery_count: None,
            key: None,
            value: Some(Bytes::from_static(value)),
            headers: vec![header],
        }
    }

    #[test]
    fn a_line_contains_all_fields_of_the_record() {
        let mut out = Vec::new();
        JsonWriter::default().write(&record(b"v\"w"), Texts::default(), &mut out).unwrap();
        let line = String::from_utf8(out).unwrap();
        assert_eq!(
            line,
            concat!(
                r#"{"topic":"t","partition":1,"offset":7,"timestamp":9,"timestampType":"CreateTime","#,
                r#""headers":[{"key":"h","value":null}],"key":null,"value":"v\"w"}"#,
                "\n"
            )
        );
    }

    #[test]
    fn values_are_decoded_by_their_data_type() {
        let written = |value_type, value| {
            let mut out = Vec::new();
            JsonWriter { value_type, ..JsonWriter::default() }.write(&record(value), Texts::default(), &mut out)?;
            let line: Value = serde_json::from_slice(&out).unwrap();
            Ok(line["value"].clone())
        };
        assert_eq!(written(FieldType::Integer, &[0, 0, 1, 0]), Ok(Value::from(256)));
        assert_eq!(written(FieldType::Json, br#"{"a":[1]}"#), Ok(serde_json::json!({"a": [1]})));
        assert_eq!(written(FieldType::Hex, &[1, 255]), Ok(Value::from("01ff")));
        let result: Result<Value, String> = written(FieldType::Json, b"{");
        assert!(result.is_err());
    }

    #[test]
    fn bytes_that_are_not_utf_8_become_base64() {
        let mut record = record(b"\xb0\xa1");
        record.key.clone_from(&record.value);
        record.headers[0].value.clone_from(&record.value);
        let mut out = Vec::new();
        JsonWriter::default().write(&record, Texts::default(), &mut out).unwrap();
        let line: Value = serde_json::from_slice(&out).unwrap();
        for field in [&line["key"], &line["value"], &line["headers"][0]["value"]] {
            assert_eq!(field["base64"], "sKE=");
        }
    }
}
