//! The search for erased values in all files of the nodes, and in the store.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::records::{BatchHeader, Batches, Record, verify};

use super::Cluster;
use super::administrator::TEMPORARY_TOPIC;
use super::disks::read;
use super::erasures::{Erasure, Target};
use super::events::Event;
use super::node::Node;
use super::stored::StoredLog;
use crate::clients::TOPIC;
use crate::history::records_of;

const MAGIC_AT: usize = 16;
const ZEROES: [u8; 256] = [0; 256];

/// The erased values by their unique starts, with the targets that cover them.
type Values<'a> = BTreeMap<[u8; 16], &'a Target>;

impl Cluster<'_> {
    /// Searches the disks as soon as an erasure is complete.
    /// A snapshot brings records back, so then only the end of the run counts.
    pub(super) fn check_new_receipts(&self) {
        let has_restored =
            [Event::RestoredSnapshot, Event::RestoredController].into_iter().any(|it| self.clients.events.contains(it));
        if self.clients.erasures.has_new_receipt.take() && !has_restored {
            self.check_receipts();
            self.search_store(|_| true);
        }
    }

    /// A write that completes after its call has failed can outlive a receipt.
    /// `may_be_late` says which keys have that excuse.
    pub(super) fn search_store(&self, may_be_late: impl Fn(&str) -> bool) {
        let requested = self.clients.erasures.requested.borrow();
        let state = self.clients.tiers.bucket.state();
        let complete = requested.values().filter(|erasure| erasure.confirmed_by.is_some());
        let values: Values<'_> = complete.flat_map(|erasure| self.values_of(erasure)).collect();
        for (key, content) in
            state.objects.iter().filter(|(key, _)| !(state.written_late.contains(*key) && may_be_late(key)))
        {
            if let Some((_, target)) = find_copy(content, &values) {
                panic!("the erasure of offset={} is complete, but the store has a copy in {key}", target.record.offset);
            }
        }
    }

    /// Only a node that the operator removes may keep a copy, and only if the receipt says so.
    pub(super) fn check_receipts(&self) {
        let requested = self.clients.erasures.requested.borrow();
        for node in &self.nodes {
            let stays = self.layout.changes.leaving != Some(node.id);
            let complete = requested
                .values()
                .filter(|erasure| erasure.confirmed_by.as_ref().is_some_and(|nodes| stays || nodes.contains(&node.id)));
            search(node, &complete.flat_map(|erasure| self.values_of(erasure)).collect());
        }
    }

    /// Also finds tombstones, and older values that no client has read.
    pub(super) fn check_erased(&self, partition: (&str, i32), log: &StoredLog) {
        for (offset, (header, record)) in log.content().records {
            let is_erased = self.clients.erasures.explain(partition, &header, &record, i64::MAX);
            assert!(!is_erased, "{} keeps the erased record at offset={offset}", log.name);
        }
    }

    fn values_of<'a>(&self, Erasure { partition, targets, .. }: &'a Erasure) -> Values<'a> {
        let known = self.clients.history.known.borrow();
        let mut values = Values::new();
        for target in targets {
            values.extend(id_of(&target.record).map(|id| (id, target)));
            if target.with_older_values && partition.topic == TOPIC {
                let older = known.range((partition.number, 0)..(partition.number, target.record.offset));
                for (_, older) in older.filter(|(_, older)| older.record.key == target.record.key) {
                    values.extend(id_of(&older.record).map(|id| (id, target)));
                    self.clients.events.add(Event::ErasedOlderValue);
                }
            }
        }
        self.clients.events.add_if(partition.topic == TEMPORARY_TOPIC, Event::ErasureBesideDeletions);
        values
    }
}

fn id_of(record: &Record) -> Option<[u8; 16]> {
    record.value.as_ref()?.first_chunk().copied()
}

fn search(node: &Node, values: &Values<'_>) {
    if values.is_empty() {
        return;
    }
    for path in node.disk.files("") {
        if let Some((position, target)) = find_copy(&read(node, &path).unwrap_or_default().into(), values) {
            let offset = target.record.offset;
            let node = node.id;
            panic!(
                "the erasure of offset={offset} is complete, but node {node} has a copy at byte {position} of {path:?}"
            );
        }
    }
}

/// Opens the valid batches at all positions of a file, and compares all other bytes as they are.
///
/// A producer's retry can store a value again, with another offset or leader epoch.
/// The erasure does not cover that second record.
fn find_copy<'a>(file: &Bytes, values: &Values<'a>) -> Option<(usize, &'a Target)> {
    let mut position = 0;
    while let Some(id) = file[position..].first_chunk::<16>() {
        let rest = &file[position..];
        let (found, size) = match batch_at(rest) {
            Some((header, batch)) => {
                let erased = |record| values.get(&id_of(&record)?).filter(|target| target.covers(&header, &record));
                (records_of(&file.slice_ref(batch)).find_map(erased), batch.len())
            }
            // A batch can begin with zeroes.
            None if rest.starts_with(&ZEROES) => (None, ZEROES.len() - MAGIC_AT),
            None => (if id[0].is_ascii_hexdigit() { values.get(id) } else { None }, 1),
        };
        if let Some(target) = found {
            return Some((position, target));
        }
        position += size;
    }
    None
}

fn batch_at(bytes: &[u8]) -> Option<(BatchHeader, &[u8])> {
    if bytes.get(MAGIC_AT) != Some(&2) {
        return None;
    }
    Batches::new(bytes).next()?.ok().filter(|(_, batch)| verify(batch).is_ok())
}

mod tests {
    use std::path::Path;
    use std::time::Duration;

    use host::Disk;
    use protocol::compression::Compression;
    use protocol::records::BatchBuilder;

    use super::super::bad_machines::scenario;
    use super::super::features::Feature;
    use super::super::layout::Layout;
    use super::*;

    fn with_erasures(faults: impl FnOnce(&mut Cluster<'_>)) {
        let mut layout = Layout::of(1..=1, 2..=4);
        layout.features.enable(Feature::Erasures);
        scenario(layout, |cluster| {
            cluster.warm_up();
            faults(cluster);
        });
    }

    #[test]
    fn a_broker_that_returns_from_a_snapshot_erases_again() {
        with_erasures(|cluster| cluster.restore(1, &[3, 2, 1], &[1, 2, 3]));
    }

    #[test]
    #[should_panic(expected = "node 2 has a copy")]
    fn a_segment_that_outlives_its_erasure_is_found() {
        with_erasures(|cluster| {
            cluster.restart(1);
            let disk = &cluster.nodes[1].disk;
            for (number, segment) in disk.files(".log").iter().enumerate() {
                disk.hard_link(segment, Path::new(&format!("/backup-{number}"))).unwrap();
            }
            cluster.run_for(Duration::from_secs(60));
        });
    }

    #[test]
    fn a_compressed_or_torn_copy_is_found() {
        const VALUE: [u8; 16] = *b"aaaaaaaaaaaaaaaa";
        let batch = |offset, codec| BatchBuilder::new(offset, codec).append(0, None, Some(&VALUE), &[]).build();
        let record = records_of(&batch(0, Compression::None)).next().unwrap();
        let target = Target { record, leader_epoch: 0, with_older_values: false };
        let is_found =
            |bytes: &[u8]| find_copy(&[&ZEROES, bytes].concat().into(), &[(VALUE, &target)].into()).is_some();
        assert!(Compression::ALL.into_iter().all(|codec| is_found(&batch(0, codec))));
        assert!(is_found(&batch(0, Compression::None)[30..]));
        assert!(!is_found(&batch(1, Compression::None)), "a retry at another offset is no copy");
    }
}
