//! Releases the batches that no reader needs. Only speed and memory depend on this: the segments have all released batches.
//!
//! `docs/decisions/the-tail-follows-its-readers.md` has the reasons.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use bytes::Bytes;
use host::threads::uptime;

use super::Log;
use crate::tail::block_of;

/// A block is free only when the readers have passed all its batches.
const BLOCK_BYTES: usize = 1024 * 1024;
/// A checkpoint starts at 64 MiB, so a disk that keeps up causes no copy.
const HEAP_BACKLOG_BYTES_MAX: usize = 96 * 1024 * 1024;
/// The metadata log keeps this much for its readers. Erasures would otherwise fill the whole budget of the tails.
const METADATA_TAIL_BYTES: usize = 8 * 1024 * 1024;

impl Log {
    /// Keeps the records from `offset` on in memory, as far as `yeoul.tail.bytes.max` allows. This ends with the next call for the same
    /// reader, or when the reader has ignored available records for some seconds.
    pub fn note_reader(&self, reader: impl Hash, offset: i64) {
        let id = BuildHasherDefault::<DefaultHasher>::default().hash_one(reader);
        self.readers.lock().note(id, offset);
    }

    /// Evicts the flushed batches that all active readers have passed, unless the tails are small. The high watermark stands for the
    /// in-sync followers.
    pub(crate) fn release_passed(&self) {
        let (high_watermark, now) = (self.high_watermark(), uptime());
        let mut readers = self.readers.lock();
        readers.expire(high_watermark, now);
        let needed = readers.needed_from(high_watermark);
        drop(readers);
        if self.follows_readers() && self.context.budget.start_release_if_due() {
            self.evict_below(needed);
        } else if self.is_metadata_log() && self.context.budget.usage().0 > METADATA_TAIL_BYTES {
            let start = self.tail.read().start_of_newest(METADATA_TAIL_BYTES);
            self.evict_below(start.unwrap_or(0).min(needed));
        }
    }

    /// Whether flushed batches are still in memory, which a later release can evict.
    pub(crate) fn awaits_readers(&self) -> bool {
        self.follows_readers() && !self.is_below_tail(self.recovery_point() - 1)
    }

    /// The quorum does not report its readers, and should not wait for a busy disk.
    fn follows_readers(&self) -> bool {
        !self.is_metadata_log()
    }

    /// Moves new records out of the heap while the journal has a large backlog, because the heap would keep that size.
    pub(super) fn spare_heap(&self, records: Bytes) -> Bytes {
        let (budget, journal) = (&self.context.budget, &self.context.journal);
        let backlog = || journal.ring_usage().0 as usize + journal.queued_bytes();
        // The first test needs no lock.
        let overflows = budget.usage().0 > HEAP_BACKLOG_BYTES_MAX && backlog() > HEAP_BACKLOG_BYTES_MAX;
        if overflows && self.follows_readers() { budget.overflow.copy(&records) } else { records }
    }

    /// Moves flushed batches from their frames into [blocks](block_of), because a frame also holds the released batches of other logs.
    /// Unless `is_urgent`, batches wait for the next call: readers that keep up pass them before that. Returns whether any wait.
    pub(crate) fn pack_tail(&self, is_urgent: bool) -> bool {
        let flushed_end = self.offsets.flushed_end();
        let earlier_end = self.tail.write().replace_aged_end(flushed_end);
        let limit = if is_urgent { flushed_end } else { earlier_end.min(flushed_end) };
        loop {
            let run = self.tail.read().next_to_pack(limit, BLOCK_BYTES);
            if run.is_empty() {
                return !self.tail.read().next_to_pack(flushed_end, 0).is_empty();
            }
            let block = block_of(&run);
            self.tail.write().note_packed(&run, block);
        }
    }
}
