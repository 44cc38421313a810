//! Producers that wait for the transaction coordinator to confirm the partition (KIP-890).
//!
//! The transaction can end while the confirmation travels. An append after its marker would open a transaction that
//! never ends. The marker therefore invalidates the guard that the append needs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use protocol::records::{BatchHeader, NO_SEQUENCE};

use super::{ProducerError, is_sequence_after};

/// Connects a verification with the append that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(u64);

impl VerificationGuard {
    /// The counter is global, because a guard can outlive its producer state: a truncation replaces that state.
    fn unique() -> VerificationGuard {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        VerificationGuard(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A batch or an offset commit of a transaction, before its append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionalWrite {
    /// The producer.
    pub producer_id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// The sequence number of the first record; -1 for an offset commit.
    pub sequence: i32,
    /// Whether the request uses transaction version 2, in which each transaction has its own epoch.
    pub is_v2: bool,
}

#[derive(Clone, Debug)]
struct Verification {
    guard: VerificationGuard,
    /// The write with the lowest sequence number in the newest epoch.
    first: TransactionalWrite,
    started_ms: i64,
}

impl TransactionalWrite {
    fn displaces(&self, first: &TransactionalWrite) -> bool {
        self.epoch > first.epoch || (self.epoch == first.epoch && is_sequence_after(first.sequence, self.sequence))
    }
}

/// The unfinished verifications by producer id.
#[derive(Clone, Debug, Default)]
pub(super) struct Verifications(BTreeMap<i64, Verification>);

impl Verifications {
    pub(super) fn begin(&mut self, write: TransactionalWrite, uptime_ms: i64) -> VerificationGuard {
        let new = || Verification { guard: VerificationGuard::unique(), first: write, started_ms: uptime_ms };
        let Verification { guard, first, .. } = self.0.entry(write.producer_id).or_insert_with(new);
        if write.displaces(first) {
            *first = write;
        }
        *guard
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn guard(&self, producer_id: i64) -> Option<VerificationGuard> {
        Some(self.0.get(&producer_id)?.guard)
    }

    /// Checks the first batch of an unknown producer. It must not overtake a batch whose verification has failed,
    /// because the log would reject each retry of that batch (KAFKA-14920).
    pub(super) fn check_first_sequence(&self, batch: &BatchHeader) -> Result<(), ProducerError> {
        let BatchHeader { producer_id, base_sequence: sequence, .. } = *batch;
        match self.0.get(&producer_id) {
            Some(Verification { first, .. })
                if is_sequence_after(sequence, first.sequence) || (first.is_v2 && sequence != 0) =>
            {
                Err(ProducerError::OutOfOrderSequence { producer_id, sequence, last: NO_SEQUENCE })
            }
            _ => Ok(()),
        }
    }

    /// Ends a verification after a batch or a marker.
    ///
    /// A marker with the epoch of a version 2 write usually ends the previous transaction. But EndTxn 4 keeps the
    /// epoch, so the marker can also end the verified transaction.
    /// Only the coordinator can tell, so the leader must ask it again.
    pub(super) fn end(&mut self, producer_id: i64) {
        self.0.remove(&producer_id);
    }

    pub(super) fn expire(&mut self, uptime_ms: i64, expiration_ms: i64) {
        self.0.retain(|_, verification| uptime_ms.saturating_sub(verification.started_ms) < expiration_ms);
    }
}
