//! The queue of batches of one partition (pure).
//!
//! After a failure, the partition waits for all its responses. It then repeats one batch at a time, from the oldest on.

use std::collections::VecDeque;
use std::num::NonZeroUsize;

use tokio::time::Instant;

use super::batch::{Batch, Identity};
use crate::error::ClientError;

/// A broker recognizes the retries of this many batches.
pub(super) const IN_FLIGHT_MAX: NonZeroUsize = NonZeroUsize::new(5).expect("5 is not 0");

#[derive(Default)]
pub(super) struct Queue {
    /// Batches that wait to be sent.
    pub(super) sealed: VecDeque<Batch>,
    in_flight: usize,
    /// The place of the last batch that was sent.
    place: u64,
    failed: Vec<(Batch, ClientError)>,
    /// Whether a success has shown that the broker knows the sequence.
    /// Apache Kafka lets a second batch overtake the first.
    is_confirmed: bool,
    /// The last known leader, until a batch fails.
    pub(super) leader: Option<i32>,
    /// The earliest time for the next retry.
    pub(super) not_before: Option<Instant>,
    /// The producer id of the sequence numbers. A failed batch leaves a gap, so a new producer id is necessary.
    pub(super) identity: Option<Identity>,
    pub(super) next_sequence: i32,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.sealed.is_empty() && self.in_flight == 0
    }

    /// Whether a batch can be sent now. Ends a pause that is over.
    pub(super) fn poll_ready(&mut self, now: Instant) -> bool {
        self.not_before.take_if(|at| *at <= now);
        let limit = if self.is_confirmed && self.failed.is_empty() { IN_FLIGHT_MAX.get() } else { 1 };
        self.in_flight < limit && !self.sealed.is_empty() && self.not_before.is_none()
    }

    /// Takes the next batch. Report its result with `note_success` or `note_failure`.
    pub(super) fn take(&mut self) -> Option<Batch> {
        let mut batch = self.sealed.pop_front()?;
        self.place = if self.in_flight == 0 { 0 } else { self.place + 1 };
        batch.place = self.place;
        self.in_flight += 1;

        // Retries go alone, and so does a batch before them, which can have another producer id.
        let mut next_two = std::iter::once(&batch).chain(self.sealed.front());
        self.is_confirmed &= next_two.all(|batch| batch.identity.is_none());
        Some(batch)
    }

    pub(super) fn note_success(&mut self, batch: &Batch) {
        self.in_flight -= 1;
        self.is_confirmed = self.identity.is_some() && batch.identity == self.identity;
    }

    pub(super) fn note_failure(&mut self, batch: Batch, error: ClientError) {
        self.in_flight -= 1;
        self.leader = None;
        self.failed.push((batch, error));
    }

    /// Returns the oldest failed batch when all responses have arrived.
    /// The later ones return to the queue, and keep their retries.
    pub(super) fn take_failure(&mut self) -> Option<(Batch, ClientError)> {
        if self.in_flight > 0 || self.failed.is_empty() {
            return None;
        }

        self.failed.sort_by_key(|(batch, _)| batch.place);
        for (mut batch, _) in self.failed.drain(1..).rev() {
            batch.sent = batch.sent.saturating_sub(1);
            self.sealed.push_front(batch);
        }

        self.is_confirmed = false;
        self.failed.pop()
    }

    /// Notes that the broker will never store the batch before those that wait for a retry.
    pub(super) fn note_gap(&mut self) {
        for batch in self.sealed.iter_mut().take_while(|batch| batch.identity.is_some()) {
            batch.follows_gap = true;
        }
    }

    /// Returns the sequence number of a new batch. It wraps to 0 after the maximum.
    pub(super) fn take_sequence(&mut self, count: i32) -> i32 {
        let sequence = self.next_sequence;
        self.next_sequence = sequence.wrapping_add(count) & i32::MAX;
        sequence
    }

    /// Sets the producer id and epoch. If they change, the sequence restarts at 0.
    pub(super) fn set_identity(&mut self, identity: Identity) {
        if self.identity != Some(identity) {
            self.identity = Some(identity);
            self.is_confirmed = false;
            self.next_sequence = 0;
        }
    }

    /// Puts a failed batch back for a retry.
    pub(super) fn retry_later(&mut self, batch: Batch, not_before: Instant) {
        self.not_before = Some(not_before);
        self.sealed.push_front(batch);
    }

    pub(super) fn reset_identity(&mut self) {
        self.identity = None;
        self.next_sequence = 0;
    }
}
