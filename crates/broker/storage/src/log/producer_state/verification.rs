//! Checks that precede the appends of a transaction or of an unknown producer.

use protocol::records::{BatchHeader, read_end_txn};

use crate::log::{AppendError, Log};
use crate::producers::{Order, Origin, ProducerError, TransactionalWrite, VerificationGuard};

impl Log {
    /// Returns whether the log remembers a batch or a marker of the producer, and so knows its next sequence number.
    pub fn knows_sequence(&self, producer_id: i64) -> bool {
        self.writer.lock().producers.has_state(producer_id)
    }

    /// Notes a batch that the leader has not appended, and returns whether it can have overtaken another one. The log
    /// remembers the oldest such batch of each producer, until it appends one.
    pub fn note_attempt(&self, batch: &BatchHeader, leader_epoch: i32) -> Order {
        self.writer.lock().producers.note_attempt(batch, leader_epoch)
    }

    /// Frees the place that [`note_attempt`](Log::note_attempt) keeps, if this batch has it.
    pub fn abandon_attempt(&self, batch: &BatchHeader) {
        self.writer.lock().producers.abandon_attempt(batch);
    }

    /// Returns a guard if the transaction coordinator must confirm the partition before this write. Append the batch
    /// with [`Origin::Transaction`] and the result.
    ///
    /// # Errors
    /// `StaleEpoch` if the partition knows a newer epoch of the producer. No verification begins.
    pub fn begin_verification(
        &self,
        write: TransactionalWrite,
        uptime_ms: i64,
    ) -> Result<Option<VerificationGuard>, ProducerError> {
        self.writer.lock().producers.begin_verification(write, uptime_ms)
    }

    /// Checks a guard without an append. The group coordinator checks before it decides, because a rejected append
    /// reloads its groups.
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
        self.writer.lock().producers.check_guard(producer_id, epoch, guard)
    }

    /// Checks the epochs of a marker without an append, for the same reason as [`check_guard`](Log::check_guard).
    ///
    /// # Errors
    /// `Invalid` if the batch cannot be decoded. `Producer` if the epoch of the producer or of the coordinator is
    /// stale.
    pub fn check_marker(&self, batch: &[u8], is_v2: bool) -> Result<(), AppendError> {
        let header = BatchHeader::parse(batch)?;
        let marker = read_end_txn(batch)?;
        self.writer.lock().producers.check(&header, marker, Origin::Marker { is_v2 })?;
        Ok(())
    }
}
