//! The oldest batch of each producer that the leader has received, but not appended.
//!
//! A batch with a gap before it can have overtaken an earlier batch. A producer's retries start with its oldest batch,
//! so the gap is real only if the producer repeats the oldest one.

use std::collections::BTreeMap;

use protocol::records::BatchHeader;

use super::is_sequence_after;
use super::state::Idleness;

/// An attempt must outlast the pause before its retry, also with a tiny `producer.id.expiration.ms`.
const EXPIRATION_MS_MIN: i64 = 10_000;
/// A producer has given its oldest batch up if it starts its retries so often without it.
/// No order of five batches in flight looks like that.
const RESTARTS_MAX: u8 = 5;

/// What a leader knows about the order of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The producer will send no earlier batch.
    Certain,
    /// The batch can have overtaken an earlier one.
    Doubtful,
    /// The producer no longer repeats an earlier batch, so the leader has just given that batch up.
    AfterLoss,
}

#[derive(Clone, Debug)]
struct Attempt {
    leader_epoch: i32,
    epoch: i16,
    sequence: i32,
    /// Whether the batch has failed permanently. Some clients then continue with their next sequence number.
    is_abandoned: bool,
    /// The sequence number of the batch that has arrived last.
    latest_sequence: i32,
    /// How often the producer has repeated a later batch since it sent this one.
    restarts: u8,
    idleness: Idleness,
}

impl Attempt {
    fn of(batch: &BatchHeader, leader_epoch: i32) -> Attempt {
        let BatchHeader { producer_epoch: epoch, base_sequence: sequence, .. } = *batch;
        Attempt {
            leader_epoch,
            epoch,
            sequence,
            is_abandoned: false,
            latest_sequence: sequence,
            restarts: 0,
            idleness: Idleness::ACTIVE,
        }
    }

    fn is_repeated_by(&self, batch: &BatchHeader) -> bool {
        (self.epoch, self.sequence) == (batch.producer_epoch, batch.base_sequence)
    }

    /// Only a single record is certainly skipped. Java splits a batch that is too large, and sends the parts.
    fn is_skipped_by(&self, batch: &BatchHeader) -> bool {
        let next = (self.epoch, self.sequence.wrapping_add(1) & i32::MAX);
        self.is_abandoned && next == (batch.producer_epoch, batch.base_sequence)
    }

    fn holds_back(&self, batch: &BatchHeader) -> bool {
        let is_later = batch.producer_epoch == self.epoch && is_sequence_after(batch.base_sequence, self.sequence);
        !self.is_abandoned && (is_later || batch.producer_epoch < self.epoch)
    }

    /// Notes a batch that this one holds back. kafka-python keeps its epoch when a batch has used up its retries.
    fn note_held(&mut self, batch: &BatchHeader) -> Order {
        if batch.producer_epoch == self.epoch {
            if !is_sequence_after(batch.base_sequence, self.latest_sequence) {
                self.restarts += 1;
            }
            self.latest_sequence = batch.base_sequence;
        }
        if self.restarts < RESTARTS_MAX {
            return Order::Doubtful;
        }

        *self = Attempt::of(batch, self.leader_epoch);
        Order::AfterLoss
    }
}

/// The attempts by producer id.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts(BTreeMap<i64, Attempt>);

impl Attempts {
    /// `is_next` says whether the batch continues the sequence in the log.
    pub(super) fn note(&mut self, batch: &BatchHeader, leader_epoch: i32, is_next: bool) -> Order {
        // Since an attempt in another leader epoch, the producer can have sent any batch to another leader.
        let oldest = self.0.get_mut(&batch.producer_id).filter(|oldest| oldest.leader_epoch == leader_epoch);
        let is_expected = match oldest {
            Some(oldest) if oldest.holds_back(batch) => return oldest.note_held(batch),
            Some(oldest) => oldest.is_repeated_by(batch) || oldest.is_skipped_by(batch),
            None => false,
        };

        self.0.insert(batch.producer_id, Attempt::of(batch, leader_epoch));
        if is_next || is_expected { Order::Certain } else { Order::Doubtful }
    }

    pub(super) fn abandon(&mut self, batch: &BatchHeader) {
        if let Some(oldest) = self.0.get_mut(&batch.producer_id) {
            oldest.is_abandoned |= oldest.is_repeated_by(batch);
        }
    }

    pub(super) fn end(&mut self, producer_id: i64) {
        self.0.remove(&producer_id);
    }

    pub(super) fn contains(&self, producer_id: i64) -> bool {
        self.0.contains_key(&producer_id)
    }

    pub(super) fn producer_ids(&self) -> impl ExactSizeIterator<Item = i64> {
        self.0.keys().copied()
    }

    pub(super) fn expire(&mut self, uptime_ms: i64, expiration_ms: i64) {
        self.0.retain(|_, attempt| attempt.idleness.measure_ms(uptime_ms) < expiration_ms.max(EXPIRATION_MS_MIN));
    }
}
