//! The state of a partition's idempotent and transactional producers (KIP-98, KIP-360). Pure.
//!
//! An append first [checks](Producers::check) a batch, which changes nothing, and [records](Producers::record) it once
//! it has its offsets. Recovery records batches without checking them.

mod attempts;
mod earlier;
mod state;
mod transactions;
mod verification;

use host::HashMap;
use protocol::ErrorCode;
use protocol::records::{BatchHeader, EndTxn};
use thiserror::Error;

use attempts::Attempts;
pub use attempts::Order;
pub(crate) use earlier::EarlierBatches;
pub use state::Duplicate;
use state::ProducerState;
use transactions::Transactions;
use verification::Verifications;
pub use verification::{TransactionalWrite, VerificationGuard};

use crate::files::producer_snapshot::ProducerEntry;
use crate::files::transaction_index::AbortedTransaction;

/// The least time for which a stale producer can retry. It can be alive, and write a backfill.
const STALE_EXPIRATION_MS: i64 = 60 * 60 * 1000;

/// Compares two sequence numbers, which wrap around at 2^31.
fn is_sequence_after(sequence: i32, other: i32) -> bool {
    (1..=i32::MAX / 2).contains(&(sequence.wrapping_sub(other) & i32::MAX))
}

/// Returns the batches below an offset, for a log that starts there.
/// Omits the transactions, whose markers that log may never get.
pub(crate) fn sequences_below(entries: Vec<ProducerEntry>, offset: i64) -> Vec<ProducerEntry> {
    let below = entries.into_iter().filter(|entry| (0..offset).contains(&entry.last_offset));
    below.map(|entry| ProducerEntry { coordinator_epoch: -1, current_txn_first_offset: -1, ..entry }).collect()
}

/// The origin of appended records. It determines how strictly they are validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A producer. Sends one batch, which is fully validated.
    Client,
    /// Like `Client`, but the batch needs an open transaction or a valid guard from [`Producers::begin_verification`].
    Transaction(Option<VerificationGuard>),
    /// The leader's put. It has chosen its timestamp and checked its size, so only the topic's format applies.
    Put,
    /// A coordinator of this cluster. Only the integrity of the batches is checked.
    Coordinator,
    /// WriteTxnMarkers.
    Marker {
        /// Whether the marker uses transaction version 2, and must therefore raise the producer's epoch.
        is_v2: bool,
    },
    /// The quorum. Only the integrity of the batches is checked.
    Raft,
}

/// The result of checking a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The batch must be appended.
    New,
    /// The batch was already appended. The producer missed the response and must receive it again.
    Duplicate(Duplicate),
}

/// The reason to reject a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProducerError {
    /// A newer instance of the producer has written to the partition.
    #[error("the batch has epoch {epoch} of producer {producer_id}, whose current epoch is {current}")]
    StaleEpoch {
        /// The producer.
        producer_id: i64,
        /// Epoch of the batch.
        epoch: i16,
        /// The producer's current epoch.
        current: i16,
    },
    /// Batches are missing before this one, or it is older than the last five.
    #[error("the batch of producer {producer_id} has sequence number {sequence}, but the last one was {last}")]
    OutOfOrderSequence {
        /// The producer.
        producer_id: i64,
        /// Sequence number of the first record.
        sequence: i32,
        /// Last sequence number that was appended, or -1.
        last: i32,
    },
    /// The partition has committed these sequence numbers, but no longer knows their offsets. Clients report a success.
    #[error("the partition has already stored this batch of producer {0}")]
    DuplicateSequence(i64),
    /// The partition may have stored the batch. Clients retry it unchanged, until their delivery timeout.
    #[error("the partition cannot confirm this old batch of producer {0}, and may have stored it already")]
    UnknownOutcome(i64),
    /// A non-transactional batch during an open transaction of the producer.
    #[error("producer {0} sent a non-transactional batch during its open transaction")]
    NotTransactional(i64),
    /// The transaction ended between its verification and the append.
    #[error("the batch of producer {0} does not belong to an open transaction")]
    Unverified(i64),
    /// The marker comes from a fenced transaction coordinator.
    #[error("the transaction marker has coordinator epoch {epoch}, but the current epoch is {current}")]
    CoordinatorFenced {
        /// Epoch of the marker.
        epoch: i32,
        /// The current coordinator epoch.
        current: i32,
    },
}

impl ProducerError {
    /// Returns the error code of the response.
    pub fn code(self) -> ErrorCode {
        match self {
            ProducerError::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            ProducerError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            ProducerError::DuplicateSequence(_) => ErrorCode::DuplicateSequenceNumber,
            ProducerError::UnknownOutcome(_) => ErrorCode::RequestTimedOut,
            ProducerError::NotTransactional(_) | ProducerError::Unverified(_) => ErrorCode::InvalidTxnState,
            ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

/// The last batches of a producer, whose headers compaction keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastRecord {
    /// Last offset of the oldest one. `None` if the producer wrote only markers in its epoch.
    pub data_offset: Option<i64>,
    /// Epoch of the producer.
    pub epoch: i16,
}

/// The producers of a partition and their transactions.
#[derive(Clone, Debug, Default)]
pub struct Producers {
    // Boxed so that the table of a partition with one producer stays small.
    states: HashMap<i64, Box<ProducerState>>,
    transactions: Transactions,
    // Boxed, because most partitions have no transactions.
    verifications: Option<Box<Verifications>>,
    // `None` while all batches succeed.
    attempts: Option<Box<Attempts>>,
}

impl Producers {
    /// Restores the state from a snapshot. Its timestamps come from clients, so each producer counts as active.
    pub fn from_snapshot(entries: &[ProducerEntry]) -> Producers {
        let mut producers = Producers::default();
        for entry in entries {
            let state = ProducerState::from_entry(entry, producers.states.get(&entry.producer_id).map(Box::as_ref));
            if let Some(first_offset) = state.transaction() {
                producers.transactions.begin(first_offset, entry.producer_id);
            }
            producers.states.insert(entry.producer_id, Box::new(state));
        }
        producers
    }

    /// Adds a base snapshot without transactions. This state must have recorded all batches from the snapshot's offset
    /// on.
    pub(crate) fn add_history(&mut self, snapshot: &[ProducerEntry]) {
        for (id, history) in Producers::from_snapshot(snapshot).states {
            self.states.entry(id).and_modify(|state| state.add_history(&history)).or_insert(history);
        }
    }

    /// Notes that the producers can retry batches that this state does not contain.
    pub(crate) fn allow_searches(&mut self) {
        for state in self.states.values_mut() {
            state.allow_searches();
        }
    }

    /// Returns the earlier batches of the producer and epoch of `retry`.
    pub(crate) fn earlier_batches(&mut self, retry: &BatchHeader) -> Option<&mut EarlierBatches> {
        self.states.get_mut(&retry.producer_id)?.earlier_batches(retry.producer_epoch)
    }

    /// Checks a batch of the producer's current epoch that no search has found. Fails unless
    /// OUT_OF_ORDER_SEQUENCE_NUMBER is a safe answer: after that error, a producer without a transaction sends the
    /// records again in a new epoch.
    pub(crate) fn check_late_retry(&self, retry: &BatchHeader, high_watermark: i64) -> Result<(), ProducerError> {
        match self.states.get(&retry.producer_id) {
            Some(state) if !retry.is_transactional() => state.check_late_retry(retry, high_watermark),
            _ => Ok(()),
        }
    }

    /// Whether a producer has so many batches from this offset on that they hide its earlier ones.
    pub(crate) fn has_merged_from(&self, offset: i64) -> bool {
        self.states.values().any(|state| state.has_merged_from(offset))
    }

    /// Returns all known batches below an offset, as [`sequences_below`] does.
    pub(crate) fn to_base_snapshot(&self, offset: i64) -> Vec<ProducerEntry> {
        let mut entries = Vec::from_iter(self.states.iter().flat_map(|(id, state)| state.entries(*id)));
        entries.sort_by_key(|entry| entry.producer_id);
        sequences_below(entries, offset)
    }

    /// Returns one entry for each producer, sorted by producer id.
    pub fn to_snapshot(&self) -> Vec<ProducerEntry> {
        let mut entries: Vec<_> = self.states.iter().map(|(id, state)| state.to_entry(*id)).collect();
        entries.sort_unstable_by_key(|entry| entry.producer_id);
        entries
    }

    /// Like [`to_snapshot`](Self::to_snapshot), but a producer first has an entry for each earlier batch that can be in
    /// flight.
    pub(crate) fn to_full_snapshot(&self) -> Vec<ProducerEntry> {
        let with_earlier =
            |last: ProducerEntry| self.states[&last.producer_id].earlier_entries(last.producer_id).chain([last]);
        self.to_snapshot().into_iter().flat_map(with_earlier).collect()
    }

    /// Returns the last record of each producer, which compaction must keep.
    pub(crate) fn last_records(&self) -> HashMap<i64, LastRecord> {
        self.states.iter().map(|(id, state)| (*id, state.last_record())).collect()
    }

    /// Returns the number of producers and unfinished verifications.
    pub(crate) fn entry_count(&self) -> usize {
        let verifications = self.verifications.as_ref().map_or(0, |verifications| verifications.count());
        let attempting = self.attempts.iter().flat_map(|attempts| attempts.producer_ids());
        self.states.len() + verifications + attempting.filter(|id| !self.has_state_or_guard(*id)).count()
    }

    /// Returns whether the state has a batch or a marker of the producer.
    pub(crate) fn has_state(&self, producer_id: i64) -> bool {
        self.states.contains_key(&producer_id)
    }

    /// Keeps the place of the producer's oldest missing batch. An unknown producer continues at 0.
    pub(crate) fn note_attempt(&mut self, batch: &BatchHeader, leader_epoch: i32) -> Order {
        let state = self.states.get(&batch.producer_id);
        if batch.base_sequence < 0 || state.is_some_and(|state| state.has_passed(batch)) {
            return Order::Certain;
        }

        let next = state.map_or(0, |state| state.next_sequence(batch.producer_epoch));
        self.attempts.get_or_insert_default().note(batch, leader_epoch, batch.base_sequence == next)
    }

    /// Frees the place of the producer's oldest batch, if this is that batch.
    pub(crate) fn abandon_attempt(&mut self, batch: &BatchHeader) {
        if let Some(attempts) = &mut self.attempts {
            attempts.abandon(batch);
        }
    }

    fn end_waits(&mut self, producer_id: i64) {
        if let Some(verifications) = &mut self.verifications {
            verifications.end(producer_id);
        }
        if let Some(attempts) = &mut self.attempts {
            attempts.end(producer_id);
            if attempts.producer_ids().len() == 0 {
                self.attempts = None;
            }
        }
    }

    /// Returns whether the producer has a state, an unfinished verification or an attempt.
    pub(crate) fn has_entry(&self, producer_id: i64) -> bool {
        self.has_state_or_guard(producer_id) || self.attempts.as_ref().is_some_and(|it| it.contains(producer_id))
    }

    fn has_state_or_guard(&self, producer_id: i64) -> bool {
        self.has_state(producer_id)
            || self.verifications.as_ref().is_some_and(|verifications| verifications.guard(producer_id).is_some())
    }

    /// Returns the producer of the oldest open transaction.
    pub fn oldest_open_transaction(&self) -> Option<ProducerEntry> {
        let id = self.transactions.oldest_producer_id()?;
        Some(self.states.get(&id)?.to_entry(id))
    }

    /// Starts to verify that the partition belongs to the producer's transaction.
    /// Returns no guard if that transaction is already open here.
    ///
    /// # Errors
    /// `StaleEpoch` if the partition knows a newer epoch of the producer. No verification begins.
    pub fn begin_verification(
        &mut self,
        write: TransactionalWrite,
        uptime_ms: i64,
    ) -> Result<Option<VerificationGuard>, ProducerError> {
        let is_open = self.is_open_in_epoch(write.producer_id, write.epoch)?;
        if is_open {
            return Ok(None);
        }
        let guard = self.verifications.get_or_insert_default().begin(write, uptime_ms);
        Ok(Some(guard))
    }

    /// Checks that the transaction has not ended since [`begin_verification`](Self::begin_verification) returned
    /// `guard`.
    ///
    /// # Errors
    /// `StaleEpoch` if the partition knows a newer epoch of the producer. Otherwise `Unverified` if the transaction is
    /// not open here, and the guard is missing or no longer valid.
    pub fn check_guard(
        &self,
        producer_id: i64,
        epoch: i16,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ProducerError> {
        // The epoch comes first: clients recover from a stale epoch, but stop after INVALID_TXN_STATE (KAFKA-19690).
        let is_open = self.is_open_in_epoch(producer_id, epoch)?;
        let valid = self.verifications.as_ref().and_then(|verifications| verifications.guard(producer_id));
        if is_open || (guard.is_some() && guard == valid) {
            Ok(())
        } else {
            Err(ProducerError::Unverified(producer_id))
        }
    }

    /// Returns whether the producer has an open transaction in this epoch. Fails if the epoch is stale.
    fn is_open_in_epoch(&self, producer_id: i64, epoch: i16) -> Result<bool, ProducerError> {
        let Some(state) = self.states.get(&producer_id) else { return Ok(false) };
        state.check_epoch(producer_id, epoch)?;
        Ok(state.is_open_in_epoch(epoch))
    }

    /// Checks a batch, which does not have its final offsets yet. `marker` is set if the batch ends a transaction.
    ///
    /// # Errors
    /// - `StaleEpoch`: the producer has a newer epoch, or a marker of version 2 does not raise the epoch of its
    ///   transaction.
    /// - `OutOfOrderSequence` or `NotTransactional`: the records do not continue the producer's last batch or its open
    ///   transaction.
    /// - `Unverified`: the batch fails [`check_guard`](Self::check_guard).
    /// - `CoordinatorFenced`: the producer has a marker from a newer coordinator.
    pub fn check(
        &self,
        batch: &BatchHeader,
        marker: Option<EndTxn>,
        origin: Origin,
    ) -> Result<Admission, ProducerError> {
        let state = if batch.has_producer_id() { self.states.get(&batch.producer_id) } else { None };
        let has_sequence = matches!(origin, Origin::Client | Origin::Transaction(_));
        if has_sequence && let Some(duplicate) = state.and_then(|state| state.duplicate(batch)) {
            return Ok(Admission::Duplicate(duplicate));
        }

        if let Origin::Transaction(guard) = origin {
            self.check_guard(batch.producer_id, batch.producer_epoch, guard)?;
        }

        match (state, marker, &self.verifications) {
            (Some(state), Some(marker), _) => {
                state.check_marker(batch, marker, origin == Origin::Marker { is_v2: true })?
            }
            (Some(state), None, _) => state.check_records(batch, has_sequence)?,
            (None, _, Some(verifications)) if has_sequence => verifications.check_first_sequence(batch)?,
            (None, ..) => {}
        }
        Ok(Admission::New)
    }

    /// Checks a duplicate whose first copy is below the log's start. No producer waits for a batch of an ended
    /// transaction. But a coordinator from an old backup repeats the epochs in the tier, so such a batch can have new
    /// records.
    ///
    /// # Errors
    /// `OutOfOrderSequence`: the producer then aborts, and continues with the next epoch.
    pub fn check_old_duplicate(&self, batch: &BatchHeader) -> Result<(), ProducerError> {
        let Some(state) = self.states.get(&batch.producer_id) else { return Ok(()) };
        let has_ended = state.has_marker() && state.transaction().is_none();
        if batch.is_transactional() && has_ended {
            state.check_records(batch, true)?;
        }
        Ok(())
    }

    /// Records an appended batch with its final offsets and timestamps. If it aborted a transaction, returns the entry
    /// for the transaction index.
    pub fn record(&mut self, batch: &BatchHeader, marker: Option<EndTxn>) -> Option<AbortedTransaction> {
        if !batch.has_producer_id() {
            return None;
        }

        self.end_waits(batch.producer_id);
        let state = self.states.entry(batch.producer_id).or_insert_with(|| Box::new(ProducerState::new(batch)));
        let Some(marker) = marker else {
            // Other control batches do not belong to a transaction.
            if batch.is_control() {
                return None;
            }
            let begins_transaction = state.record(batch);
            if begins_transaction {
                self.transactions.begin(batch.base_offset, batch.producer_id);
            }
            return None;
        };

        let first_offset = state.record_marker(batch, marker)?;
        let last_stable_offset = self.transactions.end(first_offset, batch.last_offset());
        if marker.committed {
            return None;
        }
        Some(AbortedTransaction {
            producer_id: batch.producer_id,
            first_offset,
            last_offset: batch.last_offset(),
            last_stable_offset,
        })
    }

    /// Returns the first offset of the oldest transaction that is open or whose marker is not below the high watermark
    /// yet. The last stable offset is the lower of this and the high watermark.
    pub fn first_unstable_offset(&self) -> Option<i64> {
        self.transactions.first_unstable_offset()
    }

    /// Updates the high watermark. Transactions whose markers are below it no longer hold back the last stable offset.
    pub fn high_watermark_moved(&mut self, high_watermark: i64) {
        self.transactions.forget_ended_below(high_watermark);
    }

    /// Removes producers that have not written for `expiration_ms` and have no open transaction. Returns their number.
    ///
    /// The time counts from the first call after a producer's last batch or its load, so an append needs no clock.
    pub fn expire(&mut self, uptime_ms: i64, expiration_ms: i64) -> usize {
        if let Some(verifications) = &mut self.verifications {
            verifications.expire(uptime_ms, expiration_ms);
        }
        if let Some(attempts) = &mut self.attempts {
            attempts.expire(uptime_ms, expiration_ms);
        }
        self.remove_states(|state| state.expires(uptime_ms, expiration_ms))
    }

    /// Returns the *stale* producers: their last timestamp is before `before_ms`, and they have no open transaction.
    pub(crate) fn stale_ids(&self, before_ms: i64) -> Vec<i64> {
        self.states.iter().filter(|(_, state)| state.is_stale(before_ms)).map(|(id, _)| *id).collect()
    }

    /// Removes the stale producers that have not written for an hour. Returns their number.
    pub(crate) fn expire_stale(&mut self, uptime_ms: i64, before_ms: i64) -> usize {
        self.remove_states(|state| state.is_stale(before_ms) && state.expires(uptime_ms, STALE_EXPIRATION_MS))
    }

    fn remove_states(&mut self, expires: impl Fn(&mut ProducerState) -> bool) -> usize {
        let before = self.states.len();
        self.states.retain(|_, state| !expires(state));
        if self.states.is_empty() {
            self.states.shrink_to_fit();
        }
        before - self.states.len()
    }
}

#[cfg(test)]
mod tests;
