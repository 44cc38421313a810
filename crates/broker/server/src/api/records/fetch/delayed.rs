//! A fetch that waits for more records, like Kafka's `DelayedFetch`.
//!
//! A new high watermark only adds to a sum of bytes. The fetch reads the partitions again once, when the response can
//! be sent. Unlike in Kafka, a new segment does not end the wait, because byte positions continue across segments.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use storage::{ReadLimit, Watch};
use tokio::sync::Notify;

use super::{Read, Reading, Target};
use crate::partitions::Partition;
use crate::partitions::fetch_sessions::RequestedPartition;

/// The state of a waiting fetch.
pub(super) struct DelayedFetch {
    up_to: ReadLimit,
    bytes_min: usize,
    /// The bytes that the response would contain: the sum for all partitions.
    available_bytes: AtomicUsize,
    completed: Notify,
}

struct AwaitedPartition {
    partition: Arc<Partition>,
    requested: RequestedPartition,
    first_read: FirstRead,
    available_bytes: AtomicUsize,
}

/// The end of the records that a client can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReadableEnd {
    offset: i64,
    /// The bytes before the offset, from an arbitrary but fixed start. `None` if unknown.
    position: Option<u64>,
}

/// What the fetch found in a partition before it began to wait.
#[derive(Clone, Copy, Debug)]
struct FirstRead {
    end: ReadableEnd,
    bytes: usize,
    /// The most bytes that the response can contain for this partition.
    bytes_max: usize,
}

impl FirstRead {
    /// Returns the bytes that a response would now contain for this partition, or `None` if the fetch must read again
    /// to find out.
    fn available_bytes(&self, end: ReadableEnd) -> Option<usize> {
        if end.offset == self.end.offset {
            return Some(self.bytes);
        }
        // The log was truncated if it ends earlier.
        if end.offset < self.end.offset {
            return None;
        }

        let added = end.position?.checked_sub(self.end.position?)?;
        let added = usize::try_from(added).ok()?;
        Some(self.bytes.saturating_add(added).min(self.bytes_max.max(self.bytes)))
    }
}

impl AwaitedPartition {
    fn new(
        partition: &Arc<Partition>,
        read: &Read,
        requested: RequestedPartition,
        bytes_min: usize,
    ) -> AwaitedPartition {
        let slice = &read.slice;
        let end = read.slice.readable_end;
        let bytes_max = requested.bytes_max;
        // A slice that ends earlier is full, because the next batch does not fit.
        let is_full = slice.end_offset().is_some_and(|slice_end| slice_end < end);
        let bytes = if is_full { bytes_max.max(read.bytes) } else { read.bytes };
        // If any record is enough, the fetch need not search the tail for positions.
        let counts_bytes = bytes_min > bytes_max.min(1);
        let end =
            ReadableEnd { offset: end, position: if counts_bytes { partition.log.bytes_before(end) } else { None } };
        let first_read = FirstRead { end, bytes, bytes_max };
        AwaitedPartition {
            partition: Arc::clone(partition),
            requested,
            first_read,
            available_bytes: AtomicUsize::new(bytes),
        }
    }

    /// Returns how many bytes became available since the last call, or `None` if the fetch must read again to find out.
    fn new_bytes(&self, up_to: ReadLimit) -> Option<usize> {
        let log = &self.partition.log;
        if log.is_deleted() || self.partition.check_readable().is_err() || self.requested.awaits(log.high_watermark()) {
            return None;
        }

        let offset = log.readable_end(up_to);
        let is_new = offset != self.first_read.end.offset && self.first_read.end.position.is_some();
        let end = ReadableEnd { offset, position: if is_new { log.bytes_before(offset) } else { None } };
        let available = self.first_read.available_bytes(end)?;
        // Several threads can report the same log, not necessarily in order.
        Some(available.saturating_sub(self.available_bytes.fetch_max(available, Ordering::AcqRel)))
    }
}

impl DelayedFetch {
    pub(super) fn new(up_to: ReadLimit, bytes_min: usize) -> Arc<DelayedFetch> {
        Arc::new(DelayedFetch { up_to, bytes_min, available_bytes: AtomicUsize::new(0), completed: Notify::new() })
    }

    /// Follows some logs after their first read, until the result is dropped.
    /// Releases the records, because a client may wait for minutes.
    pub(super) fn watch(self: &Arc<Self>, targets: &[Target], reading: Reading) -> Vec<Watch> {
        let awaited = targets.iter().zip(&reading.partitions).filter(|(target, _)| !target.is_withheld);
        // New records add nothing for a reader that waits for the tier.
        let awaited = awaited.filter(|(_, read)| read.as_ref().is_ok_and(|read| read.loading.is_none()));
        let partitions = awaited.filter_map(|(target, read)| {
            Some(AwaitedPartition::new(
                target.partition.as_ref().ok()?,
                read.as_ref().ok()?,
                target.requested,
                self.bytes_min,
            ))
        });
        partitions.map(|partition| self.watch_partition(partition)).collect()
    }

    fn watch_partition(self: &Arc<Self>, awaited: AwaitedPartition) -> Watch {
        self.available_bytes.fetch_add(awaited.first_read.bytes, Ordering::AcqRel);
        let this = Arc::clone(self);
        let log = Arc::clone(&awaited.partition.log);
        let note_change = Arc::new(move || this.note_change(&awaited));
        let watch = log.watch_up_to(self.up_to, note_change.clone());

        // The log may have changed since the first read.
        note_change();
        watch
    }

    /// Waits until the response can be sent.
    pub(super) async fn completed(&self) {
        self.completed.notified().await;
    }

    fn note_change(&self, partition: &AwaitedPartition) {
        let is_complete = match partition.new_bytes(self.up_to) {
            Some(new) => self.available_bytes.fetch_add(new, Ordering::AcqRel) + new >= self.bytes_min,
            None => true,
        };
        if is_complete {
            self.completed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: ReadableEnd = ReadableEnd { offset: 10, position: Some(1_000) };

    /// Returns the available bytes after a first read of 100 bytes up to `END`, with a limit of 400 bytes.
    fn available_at(offset: i64, position: Option<u64>) -> Option<usize> {
        FirstRead { end: END, bytes: 100, bytes_max: 400 }.available_bytes(ReadableEnd { offset, position })
    }

    #[test]
    fn new_batches_add_bytes_up_to_the_limit_of_the_partition() {
        assert_eq!(available_at(11, Some(1_050)), Some(150));
        assert_eq!(available_at(99, Some(9_000)), Some(400));
        let one_large_batch = FirstRead { end: END, bytes: 500, bytes_max: 400 };
        assert_eq!(one_large_batch.available_bytes(ReadableEnd { offset: 11, position: Some(1_050) }), Some(500));
    }

    #[test]
    fn an_unchanged_end_adds_nothing_even_if_its_position_is_unknown() {
        assert_eq!(available_at(10, None), Some(100));
    }

    #[test]
    fn the_fetch_reads_again_after_a_truncation_and_if_a_position_is_unknown() {
        assert_eq!(available_at(9, Some(950)), None);
        assert_eq!(available_at(11, Some(950)), None);
        assert_eq!(available_at(11, None), None);
        let from_files = FirstRead { end: ReadableEnd { position: None, ..END }, bytes: 100, bytes_max: 400 };
        assert_eq!(from_files.available_bytes(ReadableEnd { offset: 11, position: Some(1_050) }), None);
    }
}
