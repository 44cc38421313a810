//! A message that was read from a batch, cut to a size that a page can hold (pure).

use admin::erasure::Expiry;
use bytes::Bytes;
use decoder::{Coordinator, Members};
use protocol::compression::Compression;
use protocol::ledger;
use protocol::records::{BatchError, BatchHeader, RecordRef};
use registry::wire::SchemaId;
use schemars::JsonSchema;
use serde::Serialize;

use crate::schemas::{Field, Fields};

/// The memory that a header needs beside its bytes. A record can have millions of empty headers.
const HEADER_OVERHEAD_BYTES: usize = 128;
/// The limit for all headers of a message. It also applies to a download, which has no limit for the value.
const HEADERS_BYTES_MAX: usize = 8 << 20;
/// Larger records of internal topics stay undecoded, because their JSON can be many times as large.
const DECODED_BYTES_MAX: usize = 1 << 20;
/// The console does not parse larger keys, because their tokens need up to 16 times their size.
pub(super) const PARSED_KEY_BYTES_MAX: usize = 64 << 10;

/// The start of a key, a value or a header. It has no `Debug`, so that it cannot reach a log.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Excerpt {
    /// A copy, so that the batch can be freed.
    pub bytes: Bytes,
    /// The size of the whole field in the record, in bytes.
    pub size: usize,
    pub is_cut: bool,
    /// The schema that the field names. Without a `decoding_error`, `bytes` has the decoded text.
    pub schema: Option<SchemaId>,
    pub decoding_error: Option<String>,
    /// Whether the field names no schema or that of another topic, although the topic has one.
    pub lacks_schema: bool,
}

impl Excerpt {
    pub fn new(bytes: &[u8], bytes_max: usize) -> Excerpt {
        let kept = &bytes[..bytes.len().min(bytes_max)];
        Excerpt {
            bytes: Bytes::copy_from_slice(kept),
            size: bytes.len(),
            is_cut: kept.len() < bytes.len(),
            schema: None,
            decoding_error: None,
            lacks_schema: false,
        }
    }

    pub fn cut(&self, bytes_max: usize) -> Excerpt {
        let bytes = self.bytes.slice(..self.bytes.len().min(bytes_max));
        Excerpt { is_cut: self.is_cut || bytes.len() < self.bytes.len(), bytes, ..self.clone() }
    }

    pub fn decoded_with(&self) -> Option<SchemaId> {
        if self.decoding_error.is_none() { self.schema } else { None }
    }
}

/// The outcome of the transaction that wrote a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Transaction {
    /// All consumers receive the message.
    Committed,
    /// Consumers with `isolation.level=read_committed` skip the message.
    Aborted,
    /// The message is at or after the last stable offset: its transaction, or an earlier transaction, is open.
    Pending,
    /// A damaged batch precedes the message, so its transaction can be aborted or committed.
    Unknown,
}

/// A message, or a batch that cannot be read.
#[derive(Clone, Default)]
pub(crate) struct FoundMessage {
    pub partition: i32,
    pub offset: i64,
    /// The timestamp even if it is negative. With the leader epoch of the batch, it identifies the message for an
    /// erasure.
    pub stored_timestamp: i64,
    pub key: Option<Excerpt>,
    pub value: Option<Excerpt>,
    /// The first headers.
    pub headers: Vec<(Excerpt, Option<Excerpt>)>,
    pub header_count: usize,
    pub compression: Option<Compression>,
    pub transaction: Option<Transaction>,
    /// Whether key and value are the JSON of a record of an internal topic.
    pub is_decoded: bool,
    /// The last offset of a batch that cannot be read, and the reason.
    pub unreadable: Option<(i64, BatchError)>,
}

/// How records become messages.
#[derive(Clone, Copy)]
pub(crate) struct Extraction {
    /// The limit for the key, for the value, and for all headers together.
    pub bytes_max: usize,
    /// The decoder of an internal topic.
    pub coordinator: Option<Coordinator>,
    /// Whether a key loses the envelope of Kafka Connect, as `_key` does.
    pub unwraps_keys: bool,
}

/// Returns the decoder for the records of an internal topic.
pub(crate) fn coordinator_of(topic: &str) -> Option<Coordinator> {
    match topic {
        "__consumer_offsets" => Some(Coordinator::Group),
        "__transaction_state" => Some(Coordinator::Transaction),
        "__share_group_state" => Some(Coordinator::Share),
        _ => None,
    }
}

impl Extraction {
    /// Returns key and value of a record of an internal topic as JSON. `None` for all other records.
    pub fn decode(self, record: &RecordRef<'_>) -> Option<(String, Option<String>)> {
        let coordinator = self.coordinator?;
        let key = record.key?;
        if key.len() + record.value.map_or(0, <[u8]>::len) > DECODED_BYTES_MAX {
            return None;
        }

        let key = Bytes::copy_from_slice(key);
        let value = record.value.map(Bytes::copy_from_slice);
        let decoded = coordinator.record(&key, value.as_ref(), Members::AsConsumers).ok()?;
        Some((decoded.key, decoded.value.map(|(_, json)| json)))
    }

    /// Copies the fields of a record. The caller adds partition and transaction.
    pub fn message(self, header: &BatchHeader, record: &RecordRef<'_>, fields: &Fields) -> FoundMessage {
        let decoded = self.decode(record);
        let wrapped = record.key.filter(|key| self.unwraps_keys && key.len() <= PARSED_KEY_BYTES_MAX);
        let payload = wrapped.and_then(columns::unwrapped_key);

        let field = |raw: &[u8], json: Option<&String>, field: Option<&Field>| {
            let text = field.and_then(Field::text).or(json.map(Into::into));
            Excerpt {
                size: raw.len(),
                schema: field.map(|field| field.id),
                decoding_error: field.and_then(|field| field.value.as_ref().err().cloned()),
                ..Excerpt::new(text.as_deref().map_or(raw, str::as_bytes), self.bytes_max)
            }
        };

        FoundMessage {
            offset: offset_of(header, record),
            stored_timestamp: header.timestamp_of(record),
            key: record
                .key
                .map(|key| field(key, decoded.as_ref().map(|(key, _)| key).or(payload.as_ref()), fields[0].as_ref())),
            value: record
                .value
                .map(|value| field(value, decoded.as_ref().and_then(|(_, value)| value.as_ref()), fields[1].as_ref())),
            headers: self.headers(record),
            header_count: record.headers().count(),
            compression: header.compression().ok().filter(|compression| *compression != Compression::None),
            is_decoded: decoded.is_some(),
            ..FoundMessage::default()
        }
    }

    fn headers(self, record: &RecordRef<'_>) -> Vec<(Excerpt, Option<Excerpt>)> {
        let mut room = self.bytes_max.min(HEADERS_BYTES_MAX);
        let mut headers = Vec::new();
        for (key, value) in record.headers().flatten() {
            if room < HEADER_OVERHEAD_BYTES {
                break;
            }
            room -= HEADER_OVERHEAD_BYTES;

            let mut cut = |bytes: &[u8]| {
                let excerpt = Excerpt::new(bytes, room);
                room -= excerpt.bytes.len();
                excerpt
            };
            headers.push((cut(key), value.map(cut)));
        }
        headers
    }
}

impl FoundMessage {
    /// Returns milliseconds since 1970, or `None` for a message without a timestamp.
    pub fn timestamp(&self) -> Option<i64> {
        (self.stored_timestamp >= 0).then_some(self.stored_timestamp)
    }

    /// Decodes the expiry that a put has stored with the value. In a topic without puts, a producer has written it.
    pub fn expiry(&self) -> Option<Expiry> {
        let header = self.headers.iter().find(|header| is_expiry(header))?.1.as_ref()?;
        if header.is_cut || header.size > 2 * server::PUT_BYTES_MAX {
            return None;
        }
        Some(Expiry::new(self.offset, &ledger::decode(&header.bytes)?))
    }

    /// Whether the message has all bytes of its record.
    pub fn is_whole(&self) -> bool {
        let headers = self.headers.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]);
        let mut fields = [self.key.as_ref(), self.value.as_ref()].into_iter().chain(headers).flatten();
        self.unreadable.is_none() && self.headers.len() == self.header_count && fields.all(|field| !field.is_cut)
    }
}

pub(super) fn is_expiry((name, _): &(Excerpt, Option<Excerpt>)) -> bool {
    name.bytes == ledger::EXPIRES_HEADER.as_bytes()
}

pub(crate) fn offset_of(header: &BatchHeader, record: &RecordRef<'_>) -> i64 {
    header.base_offset.wrapping_add(i64::from(record.offset_delta))
}
