//! The queue of batches of one partition.

use std::collections::VecDeque;

use tokio::time::Instant;

use super::batch::{Batch, Identity};

#[derive(Default)]
pub(super) struct Queue {
    /// Batches that wait to be sent.
    pub(super) sealed: VecDeque<Batch>,
    /// Whether a batch is in flight. The next one waits for it, so that retries keep the order.
    pub(super) in_flight: bool,
    /// The earliest time for the next retry.
    pub(super) not_before: Option<Instant>,
    /// The producer id of the sequence numbers. A failed batch leaves a gap, so a new producer id is necessary.
    pub(super) identity: Option<Identity>,
    pub(super) next_sequence: i32,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.sealed.is_empty() && !self.in_flight
    }

    /// Whether a batch can be sent now.
    pub(super) fn is_ready(&self, now: Instant) -> bool {
        !self.in_flight && !self.sealed.is_empty() && self.not_before.is_none_or(|at| at <= now)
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
            self.next_sequence = 0;
        }
    }

    /// Puts a failed batch back for a retry.
    pub(super) fn retry_later(&mut self, batch: Batch, not_before: Instant) {
        self.in_flight = false;
        self.not_before = Some(not_before);
        self.sealed.push_front(batch);
    }

    pub(super) fn reset_identity(&mut self) {
        self.in_flight = false;
        self.identity = None;
        self.next_sequence = 0;
    }

    /// Returns the time of the next retry, if a batch waits for it.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.not_before.filter(|_| !self.in_flight && !self.sealed.is_empty())
    }
}
