//! The state of one producer.

use protocol::records::{BatchHeader, EndTxn, NO_SEQUENCE};

use super::{EarlierBatches, LastRecord, ProducerError, is_sequence_after};
use crate::files::producer_snapshot::ProducerEntry;

/// Number of batches that are remembered to detect duplicates. A producer can have as many in flight.
const BATCHES_MAX: usize = 5;
/// Older sequence numbers would look like future ones.
const MERGED_DELTA_MAX: i32 = i32::MAX / 2;

/// The first copy of a duplicate batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Duplicate {
    /// Offset of its first record.
    pub base_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// Largest timestamp in milliseconds. This is the time of the append for topics with LogAppendTime.
    pub timestamp: i64,
}

/// An appended batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecordedBatch {
    last_offset: i64,
    timestamp: i64,
    last_sequence: i32,
    offset_delta: i32,
}

impl RecordedBatch {
    pub(super) fn of(batch: &BatchHeader) -> RecordedBatch {
        RecordedBatch {
            last_offset: batch.last_offset(),
            timestamp: batch.max_timestamp,
            last_sequence: batch.last_sequence(),
            offset_delta: batch.last_offset_delta,
        }
    }

    /// Sequence numbers wrap around at 2^31.
    fn first_sequence(&self) -> i32 {
        self.last_sequence.wrapping_sub(self.offset_delta) & i32::MAX
    }

    /// Extends `next` over the sequence numbers of this batch, unless there is a gap between them.
    fn merge(&self, next: RecordedBatch) -> RecordedBatch {
        let is_adjacent = self.last_sequence.wrapping_add(1) & i32::MAX == next.first_sequence();
        let offset_delta = self.offset_delta.saturating_add(next.offset_delta).saturating_add(1).min(MERGED_DELTA_MAX);
        if is_adjacent { RecordedBatch { offset_delta, ..next } } else { next }
    }

    fn has_sequence(&self, sequence: i32) -> bool {
        self.last_sequence.wrapping_sub(sequence) & i32::MAX <= self.offset_delta
    }

    /// Returns this batch if `retry` has the same sequence numbers.
    pub(super) fn duplicated_by(&self, retry: &BatchHeader) -> Option<Duplicate> {
        let RecordedBatch { last_offset, timestamp, last_sequence, offset_delta } = *self;
        let is_same = last_sequence == retry.last_sequence() && self.first_sequence() == retry.base_sequence;
        is_same.then(|| Duplicate { base_offset: last_offset - i64::from(offset_delta), last_offset, timestamp })
    }
}

/// The uptime in milliseconds at which a check first found an entry unchanged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Idleness(i64);

impl Idleness {
    pub(super) const ACTIVE: Idleness = Idleness(i64::MAX);

    /// Returns the time since the first call.
    pub(super) fn measure_ms(&mut self, uptime_ms: i64) -> i64 {
        self.0 = self.0.min(uptime_ms);
        uptime_ms - self.0
    }
}

/// The state of a producer.
#[derive(Clone, Debug)]
pub(super) struct ProducerState {
    epoch: i16,
    /// Number of used elements in `batches`, from the oldest on.
    batches_len: u8,
    coordinator_epoch: i32,
    /// Comes from the client, so it alone lets no producer expire.
    last_timestamp: i64,
    idleness: Idleness,
    /// -1 if there is no open transaction.
    transaction_first_offset: i64,
    /// Before the last five, one *merged batch* has all earlier sequence numbers since the last gap.
    batches: [RecordedBatch; BATCHES_MAX + 1],
    /// `None` if the leader expects no late retry.
    earlier: Option<Box<EarlierBatches>>,
}

impl ProducerState {
    /// Creates the state for the first batch of a producer.
    pub(super) fn new(batch: &BatchHeader) -> ProducerState {
        ProducerState {
            epoch: batch.producer_epoch,
            batches_len: 0,
            coordinator_epoch: -1,
            last_timestamp: batch.max_timestamp,
            idleness: Idleness::ACTIVE,
            transaction_first_offset: -1,
            batches: Default::default(),
            earlier: None,
        }
    }

    /// `earlier` has the producer's previous entries in the same snapshot.
    pub(super) fn from_entry(entry: &ProducerEntry, earlier: Option<&ProducerState>) -> ProducerState {
        let mut state = ProducerState {
            epoch: entry.epoch,
            batches_len: earlier.map_or(0, |earlier| earlier.batches_len),
            coordinator_epoch: entry.coordinator_epoch,
            last_timestamp: entry.timestamp,
            idleness: Idleness::ACTIVE,
            transaction_first_offset: entry.current_txn_first_offset,
            batches: earlier.map(|earlier| earlier.batches).unwrap_or_default(),
            earlier: None,
        };
        if entry.last_offset >= 0 {
            state.push(RecordedBatch {
                last_offset: entry.last_offset,
                timestamp: entry.timestamp,
                last_sequence: entry.last_sequence,
                offset_delta: entry.offset_delta,
            });
        }
        state
    }

    /// Puts the batches of a base snapshot before the later batches of this state.
    pub(super) fn add_history(&mut self, history: &ProducerState) {
        let Some(last) = history.last() else { return };
        if history.epoch < self.epoch {
            return;
        }

        self.enter_epoch(history.epoch);
        let later: Vec<_> =
            self.batches().iter().copied().filter(|batch| batch.last_offset > last.last_offset).collect();
        self.batches = history.batches;
        self.batches_len = history.batches_len;
        for batch in later {
            self.push(batch);
        }
    }

    pub(super) fn to_entry(&self, producer_id: i64) -> ProducerEntry {
        let last = self.last();
        ProducerEntry {
            producer_id,
            epoch: self.epoch,
            last_sequence: self.last_sequence(),
            last_offset: last.map_or(-1, |batch| batch.last_offset),
            offset_delta: last.map_or(0, |batch| batch.offset_delta),
            timestamp: self.last_timestamp,
            coordinator_epoch: self.coordinator_epoch,
            current_txn_first_offset: self.transaction_first_offset,
        }
    }

    /// Returns an entry for each batch. Apache Kafka uses the last entry that has not expired, so no other may outlive
    /// the last.
    pub(super) fn entries(&self, producer_id: i64) -> impl Iterator<Item = ProducerEntry> {
        self.batches().iter().map(move |&RecordedBatch { last_offset, timestamp, last_sequence, offset_delta }| {
            let timestamp = timestamp.min(self.last_timestamp);
            ProducerEntry { last_offset, timestamp, last_sequence, offset_delta, ..self.to_entry(producer_id) }
        })
    }

    /// Returns the entries before the last one in a snapshot.
    pub(super) fn earlier_entries(&self, producer_id: i64) -> impl Iterator<Item = ProducerEntry> {
        let count = if self.is_transactional() { 0 } else { self.batches().len().saturating_sub(1) };
        self.entries(producer_id).take(count)
    }

    /// Only the last batch of such a producer must outlive its records, because a transaction aborts after an unknown
    /// retry.
    fn is_transactional(&self) -> bool {
        self.transaction().is_some() || self.has_marker()
    }

    fn last_batches(&self, count: usize) -> &[RecordedBatch] {
        &self.batches()[self.batches().len().saturating_sub(count)..]
    }

    pub(super) fn has_merged_from(&self, offset: i64) -> bool {
        self.batches().len() > BATCHES_MAX && self.batches[0].last_offset >= offset
    }

    /// See [`Producers::check_late_retry`](super::Producers::check_late_retry).
    pub(super) fn check_late_retry(&self, retry: &BatchHeader, high_watermark: i64) -> Result<(), ProducerError> {
        let Some(oldest) = self.batches().first() else { return Ok(()) };
        if !self.has_passed(retry) {
            return Ok(());
        }

        let is_appended = oldest.has_sequence(retry.base_sequence) && oldest.has_sequence(retry.last_sequence());
        if is_appended && oldest.last_offset < high_watermark {
            return Err(ProducerError::DuplicateSequence(retry.producer_id));
        }

        // A batch that overlaps a known batch with other bounds is no retry.
        let overlaps = !is_appended && self.batches().iter().any(|batch| batch.has_sequence(retry.base_sequence));
        if overlaps { Ok(()) } else { Err(ProducerError::UnknownOutcome(retry.producer_id)) }
    }

    pub(super) fn has_marker(&self) -> bool {
        self.coordinator_epoch >= 0
    }

    pub(super) fn last_record(&self) -> LastRecord {
        let kept = self.last_batches(if self.is_transactional() { 1 } else { BATCHES_MAX });
        LastRecord { data_offset: kept.first().map(|batch| batch.last_offset), epoch: self.epoch }
    }

    /// Returns the first offset of the open transaction.
    pub(super) fn transaction(&self) -> Option<i64> {
        (self.transaction_first_offset >= 0).then_some(self.transaction_first_offset)
    }

    pub(super) fn expires(&mut self, uptime_ms: i64, expiration_ms: i64) -> bool {
        self.transaction().is_none() && self.idleness.measure_ms(uptime_ms) >= expiration_ms
    }

    /// See [`Producers::stale_ids`](super::Producers::stale_ids).
    pub(super) fn is_stale(&self, before_ms: i64) -> bool {
        self.transaction().is_none() && self.last_timestamp < before_ms
    }

    /// A new epoch starts at 0, which follows both -1 and the largest number.
    pub(super) fn next_sequence(&self, epoch: i16) -> i32 {
        if epoch == self.epoch { self.last_sequence().wrapping_add(1) & i32::MAX } else { 0 }
    }

    /// Whether the batch has an older epoch, or begins before the next sequence number.
    pub(super) fn has_passed(&self, batch: &BatchHeader) -> bool {
        let next = self.next_sequence(batch.producer_epoch);
        batch.producer_epoch < self.epoch || is_sequence_after(next, batch.base_sequence)
    }

    /// Returns the earlier batch with the same epoch and sequence numbers.
    pub(super) fn duplicate(&self, batch: &BatchHeader) -> Option<Duplicate> {
        if batch.producer_epoch != self.epoch {
            return None;
        }
        self.last_batches(BATCHES_MAX).iter().find_map(|known| known.duplicated_by(batch))
    }

    pub(super) fn allow_searches(&mut self) {
        self.earlier = self.last().map(|last| Box::new(EarlierBatches::up_to(last.last_offset, last.last_sequence)));
    }

    pub(super) fn earlier_batches(&mut self, epoch: i16) -> Option<&mut EarlierBatches> {
        if epoch == self.epoch { self.earlier.as_deref_mut() } else { None }
    }

    pub(super) fn is_open_in_epoch(&self, epoch: i16) -> bool {
        self.transaction().is_some() && self.epoch == epoch
    }

    pub(super) fn check_epoch(&self, producer_id: i64, epoch: i16) -> Result<(), ProducerError> {
        if epoch >= self.epoch {
            return Ok(());
        }
        Err(ProducerError::StaleEpoch { producer_id, epoch, current: self.epoch })
    }

    pub(super) fn check_records(&self, batch: &BatchHeader, has_sequence: bool) -> Result<(), ProducerError> {
        self.check_epoch(batch.producer_id, batch.producer_epoch)?;
        if has_sequence {
            self.check_sequence(batch)?;
        }
        self.check_transactional(batch)
    }

    /// Checks that the sequence continues, or starts at 0 in a new epoch.
    fn check_sequence(&self, batch: &BatchHeader) -> Result<(), ProducerError> {
        if batch.base_sequence == self.next_sequence(batch.producer_epoch) {
            return Ok(());
        }
        let last = if batch.producer_epoch == self.epoch { self.last_sequence() } else { NO_SEQUENCE };
        let BatchHeader { producer_id, base_sequence: sequence, .. } = *batch;
        Err(ProducerError::OutOfOrderSequence { producer_id, sequence, last })
    }

    fn check_transactional(&self, batch: &BatchHeader) -> Result<(), ProducerError> {
        match self.transaction() {
            Some(_) if !batch.is_transactional() => Err(ProducerError::NotTransactional(batch.producer_id)),
            _ => Ok(()),
        }
    }

    /// A marker of version 2 has the epoch of the next transaction, so it must not end an open transaction of that
    /// epoch. Without one, the marker is a harmless repetition (KAFKA-19999).
    /// The largest epoch is exempt, because no marker can exceed it.
    pub(super) fn check_marker(&self, batch: &BatchHeader, marker: EndTxn, is_v2: bool) -> Result<(), ProducerError> {
        let BatchHeader { producer_id, producer_epoch: epoch, .. } = *batch;
        self.check_epoch(producer_id, epoch)?;
        if is_v2 && self.is_open_in_epoch(epoch) && epoch < i16::MAX {
            return Err(ProducerError::StaleEpoch { producer_id, epoch, current: self.epoch });
        }

        if marker.coordinator_epoch >= self.coordinator_epoch {
            return Ok(());
        }
        let epoch = marker.coordinator_epoch;
        let current = self.coordinator_epoch;
        Err(ProducerError::CoordinatorFenced { epoch, current })
    }

    /// Records a batch, and returns whether it starts a transaction.
    pub(super) fn record(&mut self, batch: &BatchHeader) -> bool {
        self.enter_epoch(batch.producer_epoch);
        self.last_timestamp = batch.max_timestamp;
        self.idleness = Idleness::ACTIVE;
        self.push(RecordedBatch::of(batch));

        let begins = batch.is_transactional() && self.transaction().is_none();
        if begins {
            self.transaction_first_offset = batch.base_offset;
        }
        begins
    }

    /// Records a marker, and returns the first offset of the transaction that it ends.
    /// There is none if the coordinator repeats a marker.
    pub(super) fn record_marker(&mut self, batch: &BatchHeader, marker: EndTxn) -> Option<i64> {
        self.enter_epoch(batch.producer_epoch);
        self.coordinator_epoch = marker.coordinator_epoch;
        self.last_timestamp = batch.max_timestamp;
        self.idleness = Idleness::ACTIVE;

        let ended = self.transaction();
        self.transaction_first_offset = -1;
        ended
    }

    fn enter_epoch(&mut self, epoch: i16) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.batches_len = 0;
            self.earlier = None;
        }
    }

    fn batches(&self) -> &[RecordedBatch] {
        &self.batches[..usize::from(self.batches_len)]
    }

    fn last(&self) -> Option<&RecordedBatch> {
        self.batches().last()
    }

    fn last_sequence(&self) -> i32 {
        self.last().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    fn push(&mut self, batch: RecordedBatch) {
        if usize::from(self.batches_len) > BATCHES_MAX {
            self.batches[1] = self.batches[0].merge(self.batches[1]);
            self.batches.rotate_left(1);
        } else {
            self.batches_len += 1;
        }
        self.batches[usize::from(self.batches_len) - 1] = batch;
    }
}
