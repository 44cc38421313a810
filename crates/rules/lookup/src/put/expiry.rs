//! The second put that a value stores in a header of its record.

use std::time::Duration;

use bytes::Bytes;
use protocol::ledger::{self, EXPIRED, EXPIRES_HEADER, ID_HEADER, USER_HEADER};
use protocol::messages::{PutExpiry, PutWrite, StoredExpiry, StoredWrite, ValueRecord};

use super::{Author, header_of};

/// The [`StoredWrite::expires_after_ms`] of a value that stays.
pub const NEVER: i64 = -1;
/// About the time to read and to append one expiry.
const EXPIRY_TIME: Duration = Duration::from_micros(30);

/// The put that the newest record of a key has stored.
#[derive(Debug)]
pub struct DueExpiry {
    /// The offset of the record.
    pub offset: i64,
    /// The key of the record.
    pub key: String,
    /// The value of the record.
    pub value: Option<Bytes>,
    /// It has the id and the user of the first put.
    pub author: Author,
    /// One of them sets or deletes `key`, so the expiry runs only once.
    pub writes: Vec<PutWrite>,
}

impl DueExpiry {
    /// Returns `None` if the record has no readable expiry.
    pub fn of(record: ValueRecord) -> Option<DueExpiry> {
        let stored: StoredExpiry = ledger::decode(header_of(&record, EXPIRES_HEADER)?)?;
        let author = Author {
            id: header_of(&record, ID_HEADER)?.clone(),
            user: header_of(&record, USER_HEADER)?.clone(),
            reason: Some(EXPIRED.into()),
        };
        let key = String::from_utf8(record.key.into()).ok()?;
        let writes = stored.writes.into_iter().map(write_of).collect();
        Some(DueExpiry { offset: record.offset, key, value: record.value, author, writes })
    }
}

/// Decides how many due expiries a round takes beside its puts.
///
/// A backlog must end soon, but each buyer waits for the expiries of two rounds. So they get about as much time as the
/// round needs anyway: for its commit, and for its puts.
#[derive(Debug, Default)]
pub struct ExpiryPace {
    /// The usual duration of a commit.
    commit_time: Duration,
}

impl ExpiryPace {
    /// The usual duration rises slowly. Otherwise one slow commit would also delay the buyers of the next round.
    pub fn note_commit(&mut self, took: Duration) {
        self.commit_time = took.min(self.commit_time + self.commit_time / 16 + EXPIRY_TIME);
    }

    /// Returns the limit for a round with this many puts.
    pub fn expiries_per_round(&self, put_count: usize) -> usize {
        let for_commit = (self.commit_time.div_duration_f64(EXPIRY_TIME) as usize).min(1024);
        if put_count == 0 { for_commit.max(32) } else { for_commit + 4 * put_count }
    }
}

/// Returns what the record of a write stores. The deadline depends only on the clock, never on the log's timestamps.
pub(super) fn stored_expiry(write: &PutWrite, now_ms: i64) -> Option<StoredExpiry> {
    let expiry = write.expires.as_ref()?;
    let mut writes = expiry.writes.clone();
    if writes.is_empty() {
        writes.push(StoredWrite { key: write.key.clone(), ..StoredWrite::default() });
    }
    Some(StoredExpiry { deadline_ms: now_ms.saturating_add(expiry.after_ms), writes })
}

pub(super) fn write_of(stored: StoredWrite) -> PutWrite {
    let StoredWrite { key, value, is_addition, addend, expires_after_ms } = stored;
    let expires = (expires_after_ms != NEVER).then(|| PutExpiry { after_ms: expires_after_ms, writes: Vec::new() });
    PutWrite { key, value, is_addition, addend, expires, ..PutWrite::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_gets_more_expiries_in_a_round_but_one_slow_commit_does_not() {
        let mut pace = ExpiryPace::default();
        pace.note_commit(Duration::from_secs(1));
        assert_eq!([0, 1].map(|put_count| pace.expiries_per_round(put_count)), [32, 5]);

        for _ in 0..100 {
            pace.note_commit(Duration::from_millis(3));
        }
        assert_eq!([0, 1].map(|put_count| pace.expiries_per_round(put_count)), [100, 104]);
    }
}
