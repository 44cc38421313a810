//! Compares a producer snapshot without a stamp with the log. Apache Kafka writes such files, and they can belong to any partition.
//!
//! Only a scan of the whole log could prove a snapshot, and a start must stay fast. So the check searches for a contradiction in the last
//! batches before the snapshot, and in the batches that its entries name.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use host::{HashMap, HashSet};
use protocol::records::BatchHeader;

use crate::files::producer_snapshot::ProducerEntry;
use crate::segment::Segment;

/// The check reads the batch headers of this many offsets before the snapshot.
const RECENT_OFFSETS: i64 = 1_000;
/// The check looks up the batches of this many producers.
const PRODUCERS_MAX: usize = 16;

/// Returns whether the segments contradict the snapshot at an offset. Batches that are removed or unreadable contradict nothing.
pub(super) fn contradicts(segments: &[Arc<Segment>], offset: i64, entries: &[ProducerEntry]) -> bool {
    let names_other_batch = |entry: &ProducerEntry| {
        let is_other = |at: i64| {
            at >= offset || headers_in(segments, at..at + 1).iter().any(|batch| batch.producer_id != entry.producer_id)
        };
        [entry.last_offset, entry.current_txn_first_offset].into_iter().filter(|at| *at >= 0).any(is_other)
    };
    let mut newest: Vec<&ProducerEntry> = entries.iter().collect();
    newest.sort_unstable_by_key(|entry| Reverse((entry.current_txn_first_offset, entry.last_offset)));
    has_other_transactions(&headers_in(segments, offset - RECENT_OFFSETS..offset), entries)
        || newest.into_iter().take(PRODUCERS_MAX).any(names_other_batch)
}

/// Returns whether a snapshot lacks a transaction that the batches before it leave open, or has one that they end. Pure.
fn has_other_transactions(batches: &[BatchHeader], entries: &[ProducerEntry]) -> bool {
    let open = entries.iter().filter(|entry| entry.current_txn_first_offset >= 0);
    let first_offsets: HashMap<i64, i64> = open.map(|it| (it.producer_id, it.current_txn_first_offset)).collect();
    let mut ended = HashSet::default();
    batches.iter().rev().any(|batch| {
        let is_listed = first_offsets.get(&batch.producer_id).is_some_and(|first| *first <= batch.base_offset);
        if batch.is_control() {
            ended.insert(batch.producer_id);
        }
        // Compaction can keep an empty batch longer than its marker.
        let is_open = batch.is_transactional() && !ended.contains(&batch.producer_id);
        is_open != is_listed && (batch.records_count > 0 || batch.is_control())
    })
}

/// Returns the headers of the batches in an offset range, or none if one of them is unreadable.
fn headers_in(segments: &[Arc<Segment>], offsets: Range<i64>) -> Vec<BatchHeader> {
    let overlaps =
        |segment: &&Arc<Segment>| segment.base_offset() < offsets.end && segment.next_offset() > offsets.start;
    let read = |segment: &Arc<Segment>| segment.borrow_file(|| segment.headers_in(offsets.clone()));
    segments.iter().filter(overlaps).map(read).collect::<Result<Vec<_>, _>>().unwrap_or_default().concat()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use host::RealDisk;

    use super::*;
    use crate::files::names;
    use crate::segment::PartitionDir;

    #[test]
    fn a_log_of_apache_kafka_contradicts_only_a_changed_snapshot() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/stopped/txn-0");
        let dir = PartitionDir::without_topic(Arc::new(RealDisk), path);
        let size = |base| dir.path.join(names::of_offset(base, names::LOG)).metadata().unwrap().len();
        let (entries, _) = dir.load_snapshot(9).unwrap();
        let segments =
            [(0, 4), (4, 9)].map(|(base, end)| Arc::new(Segment::sealed(dir.clone(), base, size(base), end)));
        assert!(!contradicts(&segments, 9, &entries));
        assert!(contradicts(&segments, 9, &[]));
        let all_open: Vec<_> =
            entries.iter().map(|it| ProducerEntry { current_txn_first_offset: it.last_offset, ..it.clone() }).collect();
        assert!(contradicts(&segments, 9, &all_open));
    }
}
