//! The records of an accepted put, with their headers.

use bytes::Bytes;
use protocol::compression::Compression;
use protocol::ledger::{self, CHANGE_HEADER, EXPIRES_HEADER, ID_HEADER, REASON_HEADER, USER_HEADER};
use protocol::messages::PutWrite;
use protocol::records::{BatchBuilder, Header};

use super::expiry::stored_expiry;
use super::{Changes, Values, integer};

/// What each record says about its put.
#[derive(Debug)]
pub struct Author {
    /// The id of the request, or one that the leader has made.
    pub id: Bytes,
    /// The principal.
    pub user: Bytes,
    /// The label of the request.
    pub reason: Option<Bytes>,
}

/// The two times of a round, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoundTime {
    /// The leader's clock, for deadlines.
    pub now_ms: i64,
    /// For records. It never decreases within a log.
    pub timestamp: i64,
}

/// Returns the batch of a put. A crash, a truncation and a restore all keep or drop it as a whole.
/// Without an `author`, the records lack the four headers, as `max.message.bytes` counts them.
pub fn batch_of(
    writes: &[PutWrite],
    before: &Values,
    changes: &Changes,
    author: Option<&Author>,
    time: RoundTime,
) -> BatchBuilder {
    let header = |name: &'static str, value: Bytes| Header { key: name.into(), value: Some(value) };
    let mut headers = Vec::new();
    if let Some(author) = author {
        headers.push(header(ID_HEADER, author.id.clone()));
        headers.push(header(USER_HEADER, author.user.clone()));
        headers.extend(author.reason.clone().map(|reason| header(REASON_HEADER, reason)));
    }
    let shared_count = headers.len();

    let mut batch = BatchBuilder::new(0, Compression::None);
    for (write, (key, value)) in writes.iter().filter(|write| !write.is_check).zip(&changes.records) {
        headers.truncate(shared_count);
        if author.is_some() {
            let change = number(value.as_deref()) - number(before[key].as_deref());
            headers.push(header(CHANGE_HEADER, change.to_string().into()));
        }
        if let Some(expiry) = stored_expiry(write, time.now_ms) {
            headers.push(header(EXPIRES_HEADER, ledger::encode(&expiry)));
        }
        batch.push(time.timestamp, Some(key.as_bytes()), value.as_deref(), &headers);
    }
    batch
}

/// An absent key and a text count as 0. The difference of two numbers can need 65 bits.
fn number(value: Option<&[u8]>) -> i128 {
    value.and_then(integer).unwrap_or(0).into()
}
