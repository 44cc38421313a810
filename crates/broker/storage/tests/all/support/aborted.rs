//! Compares the records that a log hides from `read_committed` consumers with its markers, which are the truth.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::records::read_end_txn;
use storage::{AbortedTransaction, Log};

use super::{header, read_all};

/// Returns whether each transactional batch with a marker was committed, by base offset. Omits batches without records.
pub fn outcomes<'a>(batches: impl DoubleEndedIterator<Item = &'a Bytes>) -> BTreeMap<i64, bool> {
    let mut next_markers = BTreeMap::new();
    let mut outcomes = BTreeMap::new();
    for batch in batches.rev() {
        let header = header(batch);
        if let Some(marker) = read_end_txn(batch).expect("the marker is valid") {
            next_markers.insert(header.producer_id, marker.committed);
        } else if header.is_transactional() && header.records_count > 0 {
            outcomes.extend(next_markers.get(&header.producer_id).map(|committed| (header.base_offset, *committed)));
        }
    }
    outcomes
}

/// Returns the base offsets of the batches with records that a consumer skips, if a fetch lists these aborted
/// transactions.
pub fn hidden_by(mut aborted: Vec<AbortedTransaction>, batches: &[Bytes]) -> BTreeSet<i64> {
    let mut aborting = BTreeSet::new();
    let mut hidden = BTreeSet::new();
    for batch in batches {
        let header = header(batch);
        let begun = aborted.extract_if(.., |entry| entry.first_offset <= header.last_offset());
        aborting.extend(begun.map(|entry| entry.producer_id));
        if read_end_txn(batch).expect("the marker is valid").is_some_and(|marker| !marker.committed) {
            aborting.remove(&header.producer_id);
        } else if header.is_transactional() && !header.is_control() && aborting.contains(&header.producer_id) {
            hidden.extend((header.records_count > 0).then_some(header.base_offset));
        }
    }
    hidden
}

/// Checks that `aborted_transactions` hides exactly the aborted records: in the whole log, and in fetches of a few
/// batches.
pub fn check_hidden_records(log: &Log, context: &str) {
    let batches: Vec<Bytes> = read_all(log, log.local_log_start_offset()).into_iter().map(|(_, batch)| batch).collect();
    let outcomes = outcomes(batches.iter());
    for fetched in batches.chunks(batches.len().max(1)).chain(batches.chunks(4)) {
        let from = header(&fetched[0]).base_offset;
        let to = header(&fetched[fetched.len() - 1]).next_offset();
        let aborted = outcomes.range(from..to).filter(|(_, committed)| !**committed).map(|(offset, _)| *offset);
        let listed = log.aborted_transactions(from.max(log.local_log_start_offset()), to).expect(context);
        assert_eq!(hidden_by(listed, fetched), aborted.collect(), "{context}: the hidden batches from {from} to {to}");
    }
}
