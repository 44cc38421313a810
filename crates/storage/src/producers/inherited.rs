//! The batches that a producer sent to former leaders.
//!
//! The last five batches do not identify every retry after an election, for two reasons:
//! - A producer snapshot has only the last batch.
//! - Java's producer limits its requests for each broker. While it waits for a former leader, it sends any number of batches to the new leader.
//!
//! A producer that gets OUT_OF_ORDER_SEQUENCE_NUMBER for a retry sends the records again in a new epoch, and so duplicates them.
//! The leader therefore searches its log backwards when such a retry arrives. Each search continues where the previous search stopped.

use protocol::records::BatchHeader;

use super::state::{BATCHES_MAX, Duplicate, RecordedBatch};

/// The progress of the search for a producer's batches.
#[derive(Clone, Debug)]
pub(crate) struct InheritedBatches {
    /// The search has not read the batches below this offset. 0 after the search has given up.
    unread_end: i64,
    /// The last sequence number below `unread_end`.
    unread_sequence: i32,
    /// The last five batches of each leader epoch, with that epoch. The newest batch is first.
    found: Vec<(i32, RecordedBatch)>,
}

impl InheritedBatches {
    pub(super) fn up_to(last_offset: i64, last_sequence: i32) -> InheritedBatches {
        InheritedBatches { unread_end: last_offset + 1, unread_sequence: last_sequence, found: Vec::new() }
    }

    /// Returns the end of the unread offsets, if they can contain the first copy of `retry`.
    pub(crate) fn unread_end(&self, retry: &BatchHeader) -> Option<i64> {
        // Sequence numbers wrap around at 2^31.
        let distance = self.unread_sequence.wrapping_sub(retry.base_sequence) & i32::MAX;
        (self.unread_end > 0 && distance <= i32::MAX / 2).then_some(self.unread_end)
    }

    /// Adds the next older batch of the log. Keeps it only if it has the producer and the epoch of `retry`.
    pub(crate) fn add(&mut self, batch: &BatchHeader, retry: &BatchHeader) {
        self.unread_end = batch.base_offset;
        if batch.is_control() || (batch.producer_id, batch.producer_epoch) != (retry.producer_id, retry.producer_epoch)
        {
            return;
        }
        self.unread_sequence = batch.base_sequence.wrapping_sub(1) & i32::MAX;
        let leader_epoch = batch.partition_leader_epoch;
        if self.found.iter().rev().take_while(|(epoch, _)| *epoch == leader_epoch).count() < BATCHES_MAX {
            self.found.push((leader_epoch, RecordedBatch::of(batch)));
        }
    }

    pub(crate) fn give_up(&mut self) {
        self.unread_end = 0;
    }

    pub(crate) fn duplicate(&self, retry: &BatchHeader) -> Option<Duplicate> {
        self.found.iter().find_map(|(_, batch)| batch.duplicated_by(retry))
    }
}
