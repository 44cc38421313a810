//! Remembers the outcome of a put with an id, and answers its repetition.
//!
//! The record of an id outlives an erasure, so it has no key and no value of its put.

use std::hash::Hasher;

use protocol::Uuid;
use protocol::ledger::{self, OUTCOME_HEADER, id_key};
use protocol::messages::{PutFailure, PutOutcome, PutRefusal, PutSum, PutValuesResponse, PutWrite, ValueRecord};
use protocol::records::{BatchBuilder, Header};
use siphasher::sip128::{Hasher128, SipHasher13};

use super::{header_of, integer, refusal_of};

/// What the log still has of a put with an id.
#[derive(Debug)]
pub struct RememberedPut {
    base_offset: i64,
    outcome: PutOutcome,
    /// Compaction and erasures can have removed some.
    records: Vec<ValueRecord>,
}

impl RememberedPut {
    /// Takes the records of the put's batch. Returns `None` if the id is erased, or has left its retention.
    pub fn of(base_offset: i64, mut records: Vec<ValueRecord>, retention_ms: i64, now_ms: i64) -> Option<Self> {
        let last = records.pop().filter(|it| ledger::is_remembered(it.timestamp, retention_ms, now_ms))?;
        let outcome = ledger::decode(header_of(&last, OUTCOME_HEADER)?)?;
        Some(RememberedPut { base_offset, outcome, records })
    }

    /// Returns the first answer, without its error. Returns `None` if the first put had other writes.
    pub fn repeat(&self, writes: &[PutWrite]) -> Option<PutValuesResponse> {
        if self.outcome.digest != digest(writes) {
            return None;
        }

        let failed = self.outcome.failed_writes.iter().filter_map(|index| writes.get(usize::try_from(*index).ok()?));
        let failures = failed.map(|write| PutFailure { key: write.key.clone(), value: None });
        if let Some(refusal) = refusal_of(&self.outcome.reason, failures) {
            return Some(PutValuesResponse { refusal: Some(refusal), is_repeated: true, ..Default::default() });
        }

        let sums =
            writes.iter().filter(|write| write.is_addition).filter_map(|write| self.sum_of(&write.key)).collect();
        Some(PutValuesResponse { offset: self.base_offset, sums, is_repeated: true, ..Default::default() })
    }

    fn sum_of(&self, key: &str) -> Option<PutSum> {
        let record = self.records.iter().find(|record| record.key == key.as_bytes())?;
        Some(PutSum { key: key.to_owned(), sum: integer(record.value.as_deref()?)? })
    }
}

/// Ends the batch of a put with the record of its id. A refused put has no other record.
pub fn remember(batch: &mut BatchBuilder, timestamp: i64, id: &str, writes: &[PutWrite], refusal: Option<&PutRefusal>) {
    let mut outcome = PutOutcome { digest: digest(writes), ..PutOutcome::default() };
    if let Some(refusal) = refusal {
        outcome.reason.clone_from(&refusal.reason);
        for (index, write) in (0..).zip(writes) {
            if write.key == refusal.key || refusal.further_failures.iter().any(|failure| failure.key == write.key) {
                outcome.failed_writes.push(index);
            }
        }
    }

    let header = Header { key: OUTCOME_HEADER.into(), value: Some(ledger::encode(&outcome)) };
    batch.push(timestamp, Some(id_key(id).as_bytes()), None, &[header]);
}

/// Logs store it, so it must never change. A new field of a write needs a tag, which its default omits.
fn digest(writes: &[PutWrite]) -> Uuid {
    let mut hasher = SipHasher13::new();
    for write in writes {
        hasher.write(&ledger::encode(write));
    }
    Uuid(hasher.finish128().as_bytes())
}
