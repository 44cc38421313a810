//! The batches of a producer that its state no longer contains, but that it can still retry.
//!
//! The last five batches do not identify every retry, for three reasons:
//! - A producer snapshot of Apache Kafka has only the last batch.
//! - Java's producer limits its requests for each broker. While it waits for a former leader, it sends any number of
//!   batches to the new leader.
//! - A batch can fail after its append, for example by a timeout, while later batches succeed.
//!
//! A producer that gets OUT_OF_ORDER_SEQUENCE_NUMBER for a retry sends the records again in a new epoch, and so
//! duplicates them. The leader therefore searches its log backwards when such a retry arrives. Each search continues
//! where the previous search stopped.

use std::collections::VecDeque;

use protocol::records::BatchHeader;

use super::state::{Duplicate, RecordedBatch};

/// A producer retries in order, so the search keeps this many of the batches that follow the last retry.
const FOUND_MAX: usize = 1024;

/// The progress of the search for a producer's batches.
#[derive(Clone, Debug)]
pub(crate) struct EarlierBatches {
    /// The search has not read the batches below this offset. 0 after the search has given up.
    unread_end: i64,
    /// The last sequence number below `unread_end`.
    unread_sequence: i32,
    /// The oldest batch is first.
    found: VecDeque<RecordedBatch>,
}

impl EarlierBatches {
    pub(super) fn up_to(last_offset: i64, last_sequence: i32) -> EarlierBatches {
        EarlierBatches { unread_end: last_offset + 1, unread_sequence: last_sequence, found: VecDeque::new() }
    }

    /// Returns the end of the unread offsets, if they can contain the first copy of `retry`.
    pub(crate) fn unread_end(&self, retry: &BatchHeader) -> Option<i64> {
        // Sequence numbers wrap around at 2^31.
        let distance = self.unread_sequence.wrapping_sub(retry.base_sequence) & i32::MAX;
        (self.unread_end > 0 && distance <= i32::MAX / 2).then_some(self.unread_end)
    }

    /// Adds the next older batch of the log, until the search reaches `retry`.
    /// Keeps it only if it has the same producer and epoch.
    pub(crate) fn add(&mut self, batch: &BatchHeader, retry: &BatchHeader) {
        if self.unread_end(retry).is_none() {
            return;
        }

        self.unread_end = batch.base_offset;
        if batch.is_control() || (batch.producer_id, batch.producer_epoch) != (retry.producer_id, retry.producer_epoch)
        {
            return;
        }

        self.unread_sequence = batch.base_sequence.wrapping_sub(1) & i32::MAX;
        self.found.truncate(FOUND_MAX - 1);
        self.found.push_front(RecordedBatch::of(batch));
    }

    pub(crate) fn give_up(&mut self) {
        self.unread_end = 0;
    }

    pub(crate) fn duplicate(&self, retry: &BatchHeader) -> Option<Duplicate> {
        self.found.iter().find_map(|batch| batch.duplicated_by(retry))
    }
}
