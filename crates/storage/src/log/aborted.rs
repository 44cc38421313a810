//! Aborted transactions. They stay in memory until their markers have left the tail and the transaction index is on disk.

use std::sync::atomic::Ordering;

use host::threads::RwLock;

use super::destage::DestageState;
use super::{Log, LogSlice, ReadRequest, SliceData};
use crate::files::transaction_index::{AbortedTransaction, collect_aborted, count_below};
use crate::{ReadError, StorageError};

/// Aborted transactions whose markers are in the tail or above the recovery point, sorted by last offset. Has its own lock, so that
/// readers do not wait for appends.
#[derive(Default)]
pub(super) struct RecentlyAborted(RwLock<Vec<AbortedTransaction>>);

impl RecentlyAborted {
    pub(super) fn add(&self, aborted: Option<AbortedTransaction>) {
        if let Some(aborted) = aborted {
            self.0.write().push(aborted);
        }
    }

    /// Removes transactions that end at or after `offset`, because the log is truncated there.
    pub(super) fn truncate(&self, offset: i64) {
        self.0.write().retain(|entry| entry.last_offset < offset);
    }

    /// Removes transactions that end below `offset`.
    fn forget_below(&self, offset: i64) {
        let mut entries = self.0.write();
        entries.retain(|entry| entry.last_offset >= offset);
        entries.shrink_to_fit();
    }

    /// Returns the transactions that end between two offsets, the second one exclusive.
    fn between(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let entries = self.0.read();
        let later = &entries[count_below(&entries, from)..];
        later[..count_below(later, to)].to_vec()
    }

    /// Returns the transactions with records between two offsets, the second one exclusive.
    fn overlapping(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let (entries, mut found) = (self.0.read(), Vec::new());
        collect_aborted(&entries[count_below(&entries, from)..], from, to, &mut found);
        found
    }
}

impl Log {
    /// Adds the aborted transactions to the segments that contain their markers, each only once. Keeps them in memory until they are on
    /// disk, because a failed flush truncates the segments.
    pub(super) fn hand_over_aborted(&self, state: &mut DestageState, destaged_end: i64) {
        for aborted in self.aborted.between(state.aborted_end, destaged_end) {
            if let Some(segment) = self.segment_holding(aborted.last_offset) {
                segment.append_aborted(aborted);
            }
        }
        state.aborted_end = destaged_end;
    }

    /// Removes the transactions whose segments and indexes are flushed. Keeps those of the tail, whose readers must not wait for the disk.
    pub(super) fn forget_aborted_below(&self, recovery_point: i64) {
        let tail_start = self.tail.read().start_offset();
        self.aborted.forget_below(recovery_point.min(tail_start));
    }

    /// Returns the aborted transactions with records between two offsets, the second one exclusive, sorted by last offset. Can block on
    /// disk I/O if the first offset [is cold](Log::is_cold).
    pub fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, StorageError> {
        let found = self.aborted_between(from, to);
        found.inspect_err(|error| self.handle_disk_error(error))
    }

    fn aborted_between(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, StorageError> {
        // Read the memory first: transactions removed after this point are already in the segments.
        let mut aborted = self.aborted.overlapping(from, to);
        if self.is_cold(from) {
            self.collect_from_segments(from, to, &mut aborted)?;
            aborted.sort_unstable_by_key(|entry| entry.last_offset);
            aborted.dedup();
        }
        Ok(aborted)
    }

    fn collect_from_segments(
        &self,
        from: i64,
        to: i64,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<(), StorageError> {
        let segments = self.segments.read().clone();
        for segment in segments.iter().filter(|segment| segment.next_offset() > from) {
            let entries = segment.aborted()?;
            if segment.is_deleted() {
                // Its index may be gone. Wait until the generation shows the replacement.
                self.completed_replacements();
            }
            if collect_aborted(&entries, from, to, found) {
                break;
            }
        }
        Ok(())
    }

    /// Like [`read`](Log::read), and also returns the aborted transactions of the batches, for `isolation.level=read_committed`.
    pub fn read_with_aborted(&self, request: ReadRequest) -> Result<(LogSlice, Vec<AbortedTransaction>), ReadError> {
        loop {
            let generation = self.generation();
            let slice = self.read(request)?;
            // A truncation removes aborted transactions before it lowers the last stable offset.
            let Some(end) = slice.end_offset().filter(|_| generation.is_some()) else {
                return Ok((LogSlice { data: SliceData::Empty, ..slice }, Vec::new()));
            };
            let aborted = self.aborted_between(request.offset, end);
            // Otherwise the entries may be gone, although the slice still refers to their records.
            if self.generation() == generation && self.log_start_offset() <= request.offset {
                return Ok((slice, aborted.inspect_err(|error| self.handle_disk_error(error))?));
            }
        }
    }

    /// Returns the numbers of truncations and of replaced segments, or `None` during a truncation.
    fn generation(&self) -> Option<(u64, u64)> {
        let counts = (self.truncation_count(), self.replacements.load(Ordering::Acquire));
        (!self.is_truncating()).then_some(counts)
    }

    /// Returns the end offset for consumers with `isolation.level=read_committed`.
    pub fn last_stable_offset(&self) -> i64 {
        // In the other order, a transaction could begin and pass the high watermark between the two reads.
        let high_watermark = self.high_watermark();
        let first_unstable = self.first_unstable.load(Ordering::Acquire).max(self.log_start_offset());
        high_watermark.min(first_unstable)
    }

    /// Releases the transactions whose markers are below the high watermark.
    ///
    /// The thread that raises the high watermark also does this, but a moment later. Call it before acknowledging a marker.
    pub fn refresh_last_stable_offset(&self) {
        self.update_last_stable_offset(&mut self.writer.lock());
    }
}
