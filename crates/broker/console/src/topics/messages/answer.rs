//! The answer of a lookup, for the route, the page and `yeoul get` (pure).

use bytes::Bytes;
use data_encoding::BASE64;
use protocol::compression::Compression;
use protocol::messages::{GetValueResponse, ValueRecord};
use schemars::JsonSchema;
use serde::Serialize;
use server::Change;

use super::Message;
use super::found::{Excerpt, FoundMessage, Transaction};
use crate::schemas::{FieldJson, unquoted};

/// A larger field keeps Connect's envelope, because its tokens need up to 16 times its size.
const UNWRAPPED_BYTES_MAX: usize = 4 << 20;
/// Bits in the attributes of a record batch.
const COMPRESSION: i16 = 0x07;
const TRANSACTIONAL: i16 = 0x10;

/// The current value of a key.
#[derive(Serialize, JsonSchema)]
pub struct CurrentValue {
    /// Whether the key has a value. Only then does the answer have the fields of its message, except in a watch.
    found: bool,
    /// Whether an undecided transaction has written the key. The answer is then the last committed state.
    pending: bool,
    /// The other partitions that have a value for the key, or a tombstone that loses to a value, in ascending order.
    conflicts: Vec<i32>,
    /// Only in a view with complete rows: it has all messages that were acknowledged before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of_ms: Option<i64>,
    #[serde(flatten)]
    message: Option<Message>,
}

impl CurrentValue {
    /// Takes a response without an error, and the decoded key and value of its record.
    pub fn new(response: GetValueResponse, fields: [FieldJson; 2]) -> CurrentValue {
        let record = response.record.filter(|record| record.value.is_some());
        CurrentValue::of_change(GetValueResponse { record, ..response }, fields)
    }

    /// Like [`CurrentValue::new`], but a tombstone keeps the fields of its message.
    pub fn of_change(response: GetValueResponse, fields: [FieldJson; 2]) -> CurrentValue {
        let record = response.record;
        let found = record.as_ref().is_some_and(|record| record.value.is_some());
        let mut message = record.as_ref().map(|record| Message::from(message_of(record, fields)));

        // A `long` or a `double` can resemble a schema id or a text.
        if let Some(long) = record.and_then(|it| it.value).filter(|it| it.len() == 8)
            && let Some(value) = message.as_mut().and_then(|it| it.value.as_mut())
        {
            value.base64 = Some(BASE64.encode(&long));
        }

        let as_of_ms = Some(response.as_of_ms).filter(|ms| *ms >= 0);
        CurrentValue { found, pending: response.pending, conflicts: response.conflicts, as_of_ms, message }
    }
}

/// A message of a key. Only a topic with puts has the last four fields.
#[derive(Serialize, JsonSchema)]
pub struct HistoryRow {
    #[serde(flatten)]
    message: Message,
    /// The new number minus the old one, in decimal digits.
    change: Option<String>,
    /// The reason that the put has given.
    reason: Option<String>,
    /// The principal that has sent the put.
    user: Option<String>,
    /// The id of the put.
    put: Option<String>,
}

impl HistoryRow {
    /// Takes a row, and the decoded key and value of its record.
    pub fn new(Change { record, change, reason, user, put }: Change, fields: [FieldJson; 2]) -> HistoryRow {
        HistoryRow { message: message_of(&record, fields).into(), change, reason, user, put }
    }
}

/// Cuts nothing, because the lookup has limited the size of the record.
pub(super) fn message_of(record: &ValueRecord, [key, value]: [FieldJson; 2]) -> FoundMessage {
    let compression = Compression::from_id((record.batch_attributes & COMPRESSION) as u8);
    FoundMessage {
        partition: record.partition,
        offset: record.offset,
        stored_timestamp: record.timestamp,
        key: Some(decoded(&record.key, key)),
        value: record.value.as_ref().map(|bytes| decoded(bytes, value)),
        headers: record.headers.iter().map(|it| (whole(&it.key), it.value.as_ref().map(whole))).collect(),
        header_count: record.headers.len(),
        compression: compression.filter(|it| *it != Compression::None),
        transaction: (record.batch_attributes & TRANSACTIONAL != 0).then_some(Transaction::Committed),
        ..FoundMessage::default()
    }
}

fn whole(bytes: &Bytes) -> Excerpt {
    Excerpt { bytes: bytes.clone(), is_cut: false, ..Excerpt::new(bytes, 0) }
}

fn decoded(bytes: &Bytes, field: FieldJson) -> Excerpt {
    let stored = Excerpt { schema: field.as_ref().map(|(id, _)| *id), ..whole(bytes) };
    match field {
        Some((_, Ok(json))) => Excerpt { bytes: unquoted(&json).unwrap_or(json).into(), ..stored },
        Some((_, Err(why))) => Excerpt { decoding_error: Some(why), ..stored },
        None if bytes.len() > UNWRAPPED_BYTES_MAX => stored,
        None => Excerpt { bytes: columns::unwrapped_key(bytes).map_or_else(|| bytes.clone(), Bytes::from), ..stored },
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::ValueHeader;

    use super::*;

    #[test]
    fn an_answer_has_all_bytes_of_its_headers() {
        let header = ValueHeader { key: Bytes::new(), value: Some(Bytes::from(vec![0_u8; 5 << 20])) };
        let record = ValueRecord { headers: vec![header; 3], ..ValueRecord::default() };
        assert!(message_of(&record, [None, None]).is_whole());
    }
}
