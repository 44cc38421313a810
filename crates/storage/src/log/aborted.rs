//! Aborted transactions. They are kept in memory until they are on disk in the transaction index of a segment.

use std::sync::atomic::Ordering;

use host::threads::RwLock;

use super::Log;
use super::destage::DestageState;
use crate::StorageError;
use crate::files::transaction_index::AbortedTransaction;

/// Aborted transactions whose markers are above the recovery point, sorted by last offset. Has its own lock, so that readers do not wait
/// for appends.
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

    /// Removes transactions that are on disk.
    fn forget_below(&self, recovery_point: i64) {
        let mut entries = self.0.write();
        entries.retain(|entry| entry.last_offset >= recovery_point);
        entries.shrink_to_fit();
    }

    /// Returns the transactions that end between two offsets, the second one exclusive.
    fn between(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let within = |entry: &&AbortedTransaction| (from..to).contains(&entry.last_offset);
        self.0.read().iter().filter(within).copied().collect()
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

    /// Removes the transactions whose segments and indexes are flushed.
    pub(super) fn forget_aborted_below(&self, recovery_point: i64) {
        self.aborted.forget_below(recovery_point);
    }

    /// Returns the aborted transactions with records between two offsets, the second one exclusive, sorted by last offset. Can block on
    /// disk I/O.
    pub fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, StorageError> {
        let found = self.aborted_between(from, to);
        found.inspect_err(|error| self.handle_disk_error(error))
    }

    fn aborted_between(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, StorageError> {
        // Read the memory first: transactions removed after this point are already in the segments.
        let mut aborted = self.aborted.between(from, i64::MAX);
        let segments = self.segments.read().clone();
        for segment in segments.iter().filter(|segment| segment.next_offset() > from) {
            let entries = segment.aborted()?;
            // All later transactions contain only later records.
            let is_complete = entries.iter().any(|entry| entry.last_stable_offset >= to);
            aborted.extend(entries);
            if is_complete {
                break;
            }
        }
        aborted.retain(|entry| entry.last_offset >= from && entry.first_offset < to);
        aborted.sort_unstable_by_key(|entry| entry.last_offset);
        aborted.dedup();
        Ok(aborted)
    }

    /// Returns the end offset for consumers with `isolation.level=read_committed`.
    pub fn last_stable_offset(&self) -> i64 {
        // In the other order, a transaction could begin and pass the high watermark between the two reads.
        let high_watermark = self.high_watermark();
        let first_unstable = self.first_unstable.load(Ordering::Acquire).max(self.log_start_offset());
        high_watermark.min(first_unstable)
    }
}
