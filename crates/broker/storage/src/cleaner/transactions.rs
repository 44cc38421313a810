//! Decides which transactional records and markers compaction removes. Pure.
//!
//! Records of aborted transactions are removed immediately. A marker is kept until all records of its transaction are
//! removed, and then as long as a tombstone, so that no reader misses it (KIP-534).

use std::collections::VecDeque;

use host::{HashMap, HashSet};
use protocol::records::{BatchHeader, EndTxn};

use crate::files::transaction_index::AbortedTransaction;

/// The transactions of a log, while its batches are read in order.
#[derive(Debug, Default)]
pub(super) struct CleanedTransactions {
    /// Aborted transactions that start later, sorted by first offset.
    aborted: VecDeque<AbortedTransaction>,
    /// Current aborted transactions by producer id, and whether one of their batches was read.
    aborting: HashMap<i64, (AbortedTransaction, bool)>,
    /// Producers with a batch in a current committed transaction.
    committing: HashSet<i64>,
    /// Set after an unreadable batch, which can belong to any transaction, or end it.
    has_unreadable: bool,
    is_contradicted: bool,
}

/// Whether a marker is still needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MarkerUse {
    /// Whether all records of the transaction are removed.
    pub(super) is_idle: bool,
    /// The entry that the transaction index still needs.
    pub(super) index_entry: Option<AbortedTransaction>,
}

impl CleanedTransactions {
    /// Creates the state from all aborted transactions that later batches can belong to.
    pub(super) fn new(mut aborted: Vec<AbortedTransaction>) -> CleanedTransactions {
        aborted.sort_unstable_by_key(|entry| entry.first_offset);
        CleanedTransactions { aborted: aborted.into(), ..CleanedTransactions::default() }
    }

    /// Processes a batch of records. Returns whether its transaction was aborted.
    pub(super) fn see_records(&mut self, batch: &BatchHeader) -> bool {
        self.begin_up_to(batch.last_offset());
        if !batch.is_transactional() {
            return false;
        }

        // The marker of an earlier transaction may be in an unreadable segment.
        if let Some((entry, seen)) = self.aborting.get_mut(&batch.producer_id)
            && entry.last_offset >= batch.base_offset
        {
            *seen = true;
            return true;
        }
        self.committing.insert(batch.producer_id);
        false
    }

    /// Processes a control batch. `marker` is set if it ends a transaction.
    pub(super) fn see_control(&mut self, batch: &BatchHeader, marker: Option<EndTxn>) -> MarkerUse {
        self.begin_up_to(batch.last_offset());
        let has_unlisted_records = self.committing.remove(&batch.producer_id);
        let idle = |is_idle| MarkerUse { is_idle, index_entry: None };
        match marker {
            Some(EndTxn { committed: true, .. }) => idle(!has_unlisted_records && !self.has_unreadable),
            Some(EndTxn { committed: false, .. }) => {
                self.is_contradicted |= has_unlisted_records && !self.has_unreadable;
                match self.aborting.remove(&batch.producer_id) {
                    Some((entry, seen)) if (seen || self.has_unreadable) && entry.last_offset >= batch.base_offset => {
                        MarkerUse { is_idle: false, index_entry: Some(entry) }
                    }
                    _ => idle(true),
                }
            }
            // A control batch without records was compacted before.
            None => idle(batch.records_count == 0),
        }
    }

    /// Returns whether an abort marker has ended records that the aborted transactions lack.
    pub(super) fn is_contradicted(&self) -> bool {
        self.is_contradicted
    }

    /// Keeps the markers of all later transactions, because records of them may be unreadable.
    pub(super) fn see_unreadable(&mut self) {
        self.has_unreadable = true;
    }

    /// Returns whether a batch could not be read.
    pub(super) fn has_unreadable(&self) -> bool {
        self.has_unreadable
    }

    /// Processes a damaged batch, which is kept. If it can be the marker of an aborted transaction, returns the entry
    /// that the transaction index still needs.
    pub(super) fn see_damaged(&mut self, batch: &BatchHeader) -> Option<AbortedTransaction> {
        self.see_unreadable();
        self.begin_up_to(batch.last_offset());
        self.aborting.values().map(|(entry, _)| *entry).find(|entry| entry.last_offset == batch.last_offset())
    }

    fn begin_up_to(&mut self, offset: i64) {
        while let Some(next) = self.aborted.front().filter(|next| next.first_offset <= offset) {
            let known = self.aborting.entry(next.producer_id).or_insert((*next, false));
            if known.0.last_offset < next.first_offset {
                *known = (*next, false);
            }
            self.aborted.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    fn batch(offset: i64, producer_id: i64) -> BatchHeader {
        let builder = BatchBuilder::new(offset, Compression::None).producer(producer_id, 0, 0).transactional();
        BatchHeader::parse(&builder.append(1, Some(b"k"), None, &[]).build()).expect("a batch")
    }

    fn aborted(producer_id: i64, first_offset: i64, last_offset: i64) -> AbortedTransaction {
        AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset: last_offset + 1 }
    }

    fn end(committed: bool) -> Option<EndTxn> {
        Some(EndTxn { committed, coordinator_epoch: 0 })
    }

    #[test]
    fn a_marker_is_idle_when_all_records_of_its_transaction_are_removed() {
        let entry = aborted(1, 0, 5);
        let mut transactions = CleanedTransactions::new(vec![aborted(1, 20, 21), entry]);
        assert!(transactions.see_records(&batch(0, 1)) && !transactions.see_records(&batch(1, 2)));
        assert_eq!(transactions.see_control(&batch(4, 2), end(true)), MarkerUse { is_idle: false, index_entry: None });
        let abort = transactions.see_control(&batch(5, 1), end(false));
        assert_eq!(abort, MarkerUse { is_idle: false, index_entry: Some(entry) });
        for (offset, committed) in [(6, true), (7, false), (21, false)] {
            let marker = transactions.see_control(&batch(offset, 1), end(committed));
            assert_eq!(marker, MarkerUse { is_idle: true, index_entry: None }, "{offset}");
        }
    }

    #[test]
    fn a_producer_can_commit_transactions_before_and_after_an_aborted_one() {
        let mut transactions = CleanedTransactions::new(vec![aborted(1, 10, 12)]);
        assert!(!transactions.see_records(&batch(0, 1)));
        assert!(!transactions.see_control(&batch(1, 1), end(true)).is_idle);
        assert!(transactions.see_records(&batch(10, 1)));
        assert!(!transactions.see_control(&batch(12, 1), end(false)).is_idle);
        assert!(!transactions.see_records(&batch(13, 1)));
        assert!(!transactions.see_control(&batch(14, 1), end(true)).is_idle);
    }

    #[test]
    fn an_abort_marker_contradicts_the_index_only_if_it_ends_unlisted_records() {
        let mut transactions = CleanedTransactions::default();
        transactions.see_control(&batch(0, 1), end(false));
        transactions.see_records(&batch(1, 1));
        assert!(!transactions.is_contradicted());
        transactions.see_control(&batch(2, 1), end(false));
        assert!(transactions.is_contradicted());
    }

    #[test]
    fn a_marker_stays_if_the_records_of_its_transaction_may_be_unreadable() {
        let entry = aborted(1, 0, 5);
        let mut transactions = CleanedTransactions::new(vec![entry]);
        transactions.see_unreadable();
        assert!(!transactions.see_control(&batch(4, 2), end(true)).is_idle);
        let abort = transactions.see_control(&batch(5, 1), end(false));
        assert_eq!(abort, MarkerUse { is_idle: false, index_entry: Some(entry) });
    }

    #[test]
    fn other_control_batches_are_kept_unless_they_are_empty() {
        let mut transactions = CleanedTransactions::default();
        assert!(!transactions.see_control(&batch(0, 1), None).is_idle);
        let empty = BatchHeader { records_count: 0, ..batch(1, 1) };
        assert!(transactions.see_control(&empty, None).is_idle);
    }
}
