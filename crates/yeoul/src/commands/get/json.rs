//! The answer with the fields of `GET /api/v1/topics/TOPIC/value` (pure). The suite `get` compares both.

use data_encoding::BASE64;
use protocol::compression::Compression;
use protocol::messages::{GetValueResponse, ValueRecord};
use serde_json::{Value, json};

use super::Decoding;

/// Bits in the attributes of a record batch.
const COMPRESSION: i16 = 0x07;
const TRANSACTIONAL: i16 = 0x10;

pub fn absent(answer: &GetValueResponse) -> Value {
    json!({"found": false, "pending": answer.pending, "conflicts": answer.conflicts})
}

pub fn found(answer: &GetValueResponse, record: &ValueRecord, key: Decoding, value: Decoding) -> Value {
    let compression = Compression::from_id((record.batch_attributes & COMPRESSION) as u8);
    let plain = |bytes: &[u8]| content(bytes, None);
    let headers =
        record.headers.iter().map(|it| json!({"key": plain(&it.key), "value": it.value.as_deref().map(plain)}));
    let bytes = record.value.as_deref().unwrap_or_default();
    let mut value = unwrapped(bytes, value);
    // A `long` or a `double` can resemble a schema id or a text.
    if bytes.len() == 8 {
        value["base64"] = BASE64.encode(bytes).into();
    }
    json!({
        "found": true,
        "pending": answer.pending,
        "conflicts": answer.conflicts,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": (record.timestamp >= 0).then_some(record.timestamp),
        "key": unwrapped(&record.key, key),
        "value": value,
        "headers": Vec::from_iter(headers),
        "header_count": record.headers.len(),
        "compression": compression.filter(|it| *it != Compression::None).map(Compression::name),
        "transaction": (record.batch_attributes & TRANSACTIONAL != 0).then_some("committed"),
        "decoded": false,
    })
}

/// Removes the envelope of Kafka Connect.
fn unwrapped(bytes: &[u8], decoding: Decoding) -> Value {
    let payload = columns::unwrapped_key(bytes);
    let mut content = content(payload.as_ref().map_or(bytes, String::as_bytes), decoding);
    content["bytes"] = bytes.len().into();
    content
}

fn content(bytes: &[u8], decoding: Decoding) -> Value {
    let is_control = |it: char| it.is_ascii_control() && !matches!(it, '\t' | '\n' | '\r');
    let mut text = str::from_utf8(bytes).ok().filter(|it| !it.contains(is_control)).map(str::to_owned);
    let mut content = json!({"bytes": bytes.len(), "truncated": false});
    if let Some((id, decoded)) = decoding {
        content["schema_id"] = id.to_string().into();
        match decoded {
            Ok(json) => text = Some(unquoted(json)),
            Err(why) => content["decoding_error"] = why.into(),
        }
    }
    match text {
        Some(text) => content["text"] = text.into(),
        None => content["base64"] = BASE64.encode(bytes).into(),
    }
    content
}

/// A string looks the same with and without a schema.
fn unquoted(json: String) -> String {
    serde_json::from_str::<String>(&json)
        .ok()
        .filter(|it| !it.is_empty() && !it.contains(char::is_control))
        .unwrap_or(json)
}
