//! Bits that flip in flushed files.
//!
//! No bit flips in the files that identify a node, a topic or a vote. The module `sectors` damages the fields of a
//! batch that no checksum covers, and `metadata_damage` the metadata log.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::threads::uptime;
use protocol::compression::Compression;
use protocol::messages::ProduceRequest;
use protocol::records::{BatchBuilder, Batches, HEADER_BYTES};
use storage::files::names;
use tracing::info;

use super::Cluster;
use super::clients::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use super::disks::read;
use super::events::Event;
use super::node::Node;
use crate::clients::TOPIC;
use crate::support::produce;
use crate::world::{UNCHECKED_FIELDS, now_ms};

/// Parts of the paths of the files that the broker derives from its logs.
const DERIVED_FILES: [&str; 6] =
    [names::OFFSET_INDEX, names::TIME_INDEX, ".txn", ".txn", names::PRODUCER_SNAPSHOT, "-checkpoint"];
const CRC_AT: usize = 17;
/// Without this file, a broker cannot prove after a crash that it has all its records. Its replicas are not eligible
/// until they have caught up. So a run has either this damage or a lost disk.
const BROKER_EPOCH: &str = "broker-epoch";

impl Cluster<'_> {
    /// The broker must handle this damage without help.
    pub(super) fn damage_derived_file(&mut self, index: usize) {
        self.flip_bit(index, self.clients.any_of(&DERIVED_FILES), Event::DamagedDerivedFile);
    }

    /// The broker corrects one bit in each write, and two flips rarely hit the same write.
    pub(super) fn damage_journal(&mut self, index: usize) {
        self.flip_bit(index, names::JOURNAL_DIR, Event::DamagedJournal);
    }

    /// The node may stop. It counts as the one disk that a run may lose.
    pub(super) fn damage_segment(&mut self, index: usize, duration: Duration) {
        let id = self.nodes[index].id;
        if self.can_lose_disk()
            && self.layout.is_replaceable(id)
            && self.flip_bit(index, names::LOG, Event::DamagedSegment)
        {
            self.nodes[index].note_damage();
            self.run_for(duration);
            self.replace(index, uptime());
        }
    }

    /// Damages a batch that the other replicas have too, and waits until the node has repaired it. That counts as the
    /// loss of a disk, because a start can truncate the log there.
    pub(super) fn rot_batch(&mut self, index: usize) {
        let candidates = self.replicated_batches(index);
        if candidates.is_empty() || !self.can_lose_disk() || self.layout.changes.reduces_redundancy {
            return;
        }
        let (path, position, mut batch) = candidates[self.below(candidates.len())].clone();
        let id = self.nodes[index].id;
        let byte = HEADER_BYTES + self.below(batch.len() - HEADER_BYTES);
        info!(node = id, ?path, position, byte, "a batch rots");
        // Without its checksum, a batch of a compacted log needs a new copy of the log.
        for byte in [byte].into_iter().chain((self.below(2) == 0).then_some(CRC_AT)) {
            batch[byte] ^= 0b11;
            let flip = |bit| self.nodes[index].disk.flip_bit(&path, (position + byte) as u64 * 8 + bit);
            (0..2).try_for_each(flip).expect("the file exists");
        }
        self.has_lost_disk = true;
        self.nodes[index].scrubs = true;
        let remains = |node: &Node| has_batch(node, &path, &batch);
        self.move_damaged_log(index, &path, remains);
        self.run_for(self.random_duration(3_000));
        self.restart_often(index);
        self.await_repair(index, &path, remains);
        self.nodes[index].scrubs = false;
        self.clients.events.add(Event::RepairedBatch);
    }

    /// Returns the batches of a node that all replicas have, with their paths and positions.
    fn replicated_batches(&self, index: usize) -> Vec<(PathBuf, usize, Vec<u8>)> {
        let topics = [TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC];
        let of_node = |node: &Node| {
            let is_wanted =
                |path: &PathBuf| topics.iter().any(|topic| path.to_string_lossy().contains(&format!("/{topic}-0/")));
            let mut found = Vec::new();
            for path in segments(node).filter(is_wanted).filter(|_| !self.layout.is_witness(node.id)) {
                let mut position = 0;
                for batch in batches(&read(node, &path).unwrap_or_default()) {
                    found.extend((batch.len() > HEADER_BYTES).then(|| (path.clone(), position, batch.to_vec())));
                    position += batch.len();
                }
            }
            found
        };
        let all = Vec::from_iter(self.nodes.iter().map(of_node));
        let copies = |batch| all.iter().filter(|own| own.iter().any(|(_, _, other)| other == batch)).count();
        all[index].iter().filter(|(_, _, batch)| copies(batch) >= self.layout.replicas()).cloned().collect()
    }

    pub(super) fn restart_often(&mut self, index: usize) {
        match self.below(4) {
            0 => {}
            1 => self.nodes[index].terminate(),
            2 => self.nodes[index].kill(),
            _ => self.lose_power_briefly(index),
        }
    }

    /// Returns whether a bit has flipped. The server often restarts then, because it reads most files only when it
    /// starts.
    fn flip_bit(&mut self, index: usize, path_part: &str, event: Event) -> bool {
        let disk = self.nodes[index].disk.clone();
        let flip = |_| {
            let (path, bit) = disk.flip_flushed_bit(path_part, &self.random)?;
            disk.flip_bit(&path, bit).expect("the file exists");
            (!self.is_left_out(index, &path, bit as usize / 8)).then_some((path, bit))
        };
        let Some((path, bit)) = (0..5).find_map(flip) else { return false };
        info!(node = self.nodes[index].id, ?path, bit, "a bit flips");
        disk.flip_bit(&path, bit).expect("the file exists");
        self.has_lost_eligibility |= path.ends_with(BROKER_EPOCH);
        self.clients.events.add(event);
        self.restart_often(index);
        true
    }

    fn is_left_out(&self, index: usize, path: &Path, position: usize) -> bool {
        let is_segment = path.to_string_lossy().contains(names::LOG);
        path.to_string_lossy().contains(names::METADATA_DIR)
            || self.has_lost_disk && path.ends_with(BROKER_EPOCH)
            || is_segment && read(&self.nodes[index], path).is_none_or(|segment| !has_checksum(&segment, position))
    }
}

pub(super) fn segments(node: &Node) -> impl Iterator<Item = PathBuf> {
    node.disk.files(names::LOG).into_iter().filter(|path| path.to_string_lossy().ends_with(names::LOG))
}

pub(super) fn batches(segment: &[u8]) -> impl Iterator<Item = &[u8]> {
    Batches::new(segment).map_while(Result::ok).map(|(_, batch)| batch)
}

/// Whether the log of a segment may still have a batch, in any log directory.
fn has_batch(node: &Node, segment: &Path, batch: &[u8]) -> bool {
    let name = segment.parent().and_then(Path::file_name);
    // While the cleaner replaces a segment, its batches are only in files with a further suffix.
    let is_kept = |file: &PathBuf| [names::LOG, names::SWAP].iter().any(|end| file.to_string_lossy().ends_with(end));
    let kept = node.disk.files(names::LOG).into_iter().filter(is_kept);
    let mut files = kept.filter(|file| file.parent().and_then(Path::file_name) == name);
    files.any(|file| read(node, &file).is_none_or(|bytes| batches(&bytes).any(|it| it == batch)))
}

/// Whether a position is in a batch, and the checksum reveals a change there.
fn has_checksum(segment: &[u8], mut position: usize) -> bool {
    for batch in batches(segment) {
        if position < batch.len() {
            return !UNCHECKED_FIELDS.iter().any(|field| field.contains(&position));
        }
        position -= batch.len();
    }
    false
}

/// A former leader has batches that no other replica can repair.
#[test]
fn a_follower_copies_its_log_again_if_damage_prevents_its_truncation() {
    for changes_leader in [false, true] {
        super::bad_machines::scenario(super::layout::Layout::of(1..=1, 2..=4), |cluster| {
            let index = cluster.warm_up();
            let id = cluster.nodes[index].id;
            let cut_off = |cluster: &mut Cluster<'_>, until| {
                for other in cluster.layout.brokers.clone() {
                    cluster.disconnect(id, other, until);
                }
            };
            cut_off(cluster, Duration::MAX);

            // Only the leader gets this batch, so it must truncate its log later.
            let batch = BatchBuilder::new(0, Compression::None).append(now_ms(), None, Some(b"lost"), &[]).build();
            let request = ProduceRequest { acks: 1, ..produce(TOPIC, 0, batch) };
            let response = cluster.with_client(async |connections| connections.request(id, &request, 12).await);
            assert_eq!(response.unwrap().responses[0].partition_responses[0].error_code, 0);

            // The restart moves the leadership, and empties the tail.
            cluster.restart(index);
            let node = &cluster.nodes[index];
            for path in segments(node).filter(|path| path.starts_with("/data/t-0")) {
                let mut position = 0;
                for batch in batches(&read(node, &path).unwrap()) {
                    // These bits are in the length.
                    for bit in 64..72 {
                        node.disk.flip_bit(&path, position * 8 + bit).unwrap();
                    }
                    position += batch.len() as u64;
                }
            }
            cluster.are_clients_paused = true;
            cut_off(cluster, uptime());
            if changes_leader {
                cluster.run_for(Duration::from_secs(5));
                for other in (1..4).filter(|other| *other != index) {
                    cluster.restart(other);
                }
            }
            cluster
                .run_until("the log is set aside", |cluster| !cluster.nodes[index].disk.files("yeoul.cut").is_empty());
            cluster.are_clients_paused = false;
        });
    }
}
