//! The aborted transactions that stay in memory, until their markers have left the tail and their index is on disk.

use host::threads::RwLock;

use crate::files::transaction_index::{AbortedTransaction, collect_aborted, count_below};

/// Aborted transactions whose markers are in the tail or above the recovery point, sorted by last offset. Has its own
/// lock, so that readers do not wait for appends.
#[derive(Default)]
pub(in crate::log) struct RecentlyAborted {
    entries: RwLock<Vec<AbortedTransaction>>,
}

impl RecentlyAborted {
    pub(in crate::log) fn add(&self, aborted: Option<AbortedTransaction>) {
        if let Some(aborted) = aborted {
            self.entries.write().push(aborted);
        }
    }

    /// Removes transactions that end at or after `offset`, because the log is truncated there.
    pub(in crate::log) fn truncate(&self, offset: i64) {
        self.entries.write().retain(|entry| entry.last_offset < offset);
    }

    /// Removes transactions that end below `offset`.
    pub(super) fn forget_below(&self, offset: i64) {
        let mut entries = self.entries.write();
        entries.retain(|entry| entry.last_offset >= offset);
        entries.shrink_to_fit();
    }

    /// Returns the transactions that end between two offsets, the second one exclusive.
    pub(in crate::log) fn between(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let entries = self.entries.read();
        let later = &entries[count_below(&entries, from)..];
        later[..count_below(later, to)].to_vec()
    }

    /// Returns the transactions with records between two offsets, the second one exclusive.
    pub(in crate::log) fn overlapping(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let entries = self.entries.read();
        let mut found = Vec::new();
        collect_aborted(&entries[count_below(&entries, from)..], from, to, &mut found);
        found
    }
}
