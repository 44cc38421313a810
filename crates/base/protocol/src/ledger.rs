//! What a put stores beside its values, from level 2 of `yeoul.put.version` on.
//!
//! Trust these headers only in a topic with puts. Elsewhere, a producer can forge them.

use bytes::Bytes;

use crate::messages::{PutValuesRequest, PutWrite, StoredExpiry};
use crate::records::RecordRef;
use crate::{Message, Reader, Writer};

/// The level of `yeoul.put.version` that adds headers, ids and expiries.
pub const LEVEL: i16 = 2;

/// The put's id, as text. The leader makes one if the request has none.
pub const ID_HEADER: &str = "yeoul.put.id";
/// The principal that has sent the put, such as `User:alice`.
pub const USER_HEADER: &str = "yeoul.put.user";
/// The put's reason, as text. A put without a reason lacks this header.
pub const REASON_HEADER: &str = "yeoul.put.reason";
/// The new number minus the old one, as up to 20 digits with an optional `-`.
pub const CHANGE_HEADER: &str = "yeoul.put.change";
/// An [encoded](encode) [`StoredExpiry`]. It waits while its record is the newest one of its key.
pub const EXPIRES_HEADER: &str = "yeoul.put.expires";
/// An [encoded](encode) [`PutOutcome`](crate::messages::PutOutcome). It is the only header of an [id's record](id_key).
pub const OUTCOME_HEADER: &str = "yeoul.put.outcome";

/// The reason in the records that an expiry writes.
pub const EXPIRED: &str = "expired";

/// No key of a put has a control character, and no schema id starts with this one.
const ID_KEY_PREFIX: &str = "\u{1f}yeoul.put.id/";

/// Returns the reserved key of the tombstone that remembers an id. That record ends the batch of its put.
pub fn id_key(id: &str) -> String {
    format!("{ID_KEY_PREFIX}{id}")
}

/// Whether a key is [reserved for an id](id_key).
pub fn is_id_key(key: &[u8]) -> bool {
    key.starts_with(ID_KEY_PREFIX.as_bytes())
}

/// Whether a key belongs to the id of a put, or to the progress of a view. Lookups, lists, histories, tables, views and
/// watches omit such records.
pub fn is_reserved_key(key: &[u8]) -> bool {
    is_id_key(key) || crate::view::is_progress_key(key)
}

/// Whether the record of an id with this timestamp is still within `yeoul.put.id.retention.ms`.
pub fn is_remembered(timestamp: i64, retention_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(timestamp) < retention_ms
}

/// Returns the value of a record's header.
pub fn header<'a>(record: &RecordRef<'a>, name: &str) -> Option<&'a [u8]> {
    record.headers().flatten().find(|(key, _)| *key == name.as_bytes())?.1
}

/// Returns the value for [`EXPIRES_HEADER`] or [`OUTCOME_HEADER`]. Later fields must have tags.
///
/// # Panics
/// If a text exceeds 32 KiB, which no valid put has.
pub fn encode(message: &impl Message) -> Bytes {
    let mut writer = Writer::new();
    message.encode(&mut writer, 0).expect("the texts of a valid put are short");
    writer.into_bytes()
}

/// Reads the result of [`encode`].
pub fn decode<M: Message>(header: &[u8]) -> Option<M> {
    M::decode(&mut Reader::new(Bytes::copy_from_slice(header)), 0).ok()
}

/// Returns the [`StoredExpiry::deadline_ms`] in an [`EXPIRES_HEADER`], without decoding its writes.
pub fn deadline_ms(header: &[u8]) -> Option<i64> {
    header.first_chunk().copied().map(i64::from_be_bytes)
}

impl StoredExpiry {
    /// Returns the expiry of a record.
    pub fn of(record: &RecordRef<'_>) -> Option<StoredExpiry> {
        decode(header(record, EXPIRES_HEADER)?)
    }
}

impl PutValuesRequest {
    /// Whether the put has a field that needs [`LEVEL`].
    pub fn needs_ledger(&self) -> bool {
        let is_new = |write: &PutWrite| write.if_present || write.is_check || write.expires.is_some();
        self.id.is_some() || self.reason.is_some() || self.writes.iter().any(is_new)
    }
}
