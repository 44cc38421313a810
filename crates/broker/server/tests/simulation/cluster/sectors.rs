//! A disk damages a whole sector of a segment, or a header field that no checksum covers. The node gets no help.

use std::ops::Range;
use std::path::{Path, PathBuf};

use host::Random;
use host::sim::SeededRandom;
use protocol::records::{BatchHeader, HEADER_BYTES};
use storage::files::{names, offset_checkpoint};
use tracing::info;

use super::Cluster;
use super::clients::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use super::damage::{batches, segments};
use super::disks::read;
use super::events::Event;
use super::features::{Feature, any_of};
use super::node::Node;
use crate::clients::TOPIC;

const OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
const LEADER_EPOCH: Range<usize> = 12..16;
const FORMAT: Range<usize> = 16..17;
/// Many random choices hit a batch that no other replica has.
const ATTEMPTS_MAX: usize = 30;

#[derive(Clone, Debug)]
enum Kind {
    /// A sector of this size.
    Zeroes(usize),
    Garbage(usize),
    /// One bit in these bytes of a header.
    Flip(Range<usize>),
}

impl Kind {
    fn choose(random: &SeededRandom) -> Kind {
        let sector_bytes = any_of(random, &[512, 4096]);
        let field = any_of(random, &[OFFSET, LENGTH, FORMAT]);
        let sector = any_of(random, &[Kind::Zeroes(sector_bytes), Kind::Garbage(sector_bytes)]);
        let flip = Kind::Flip(any_of(random, &[LEADER_EPOCH, LEADER_EPOCH, field]));
        if random.below(3) == 0 { flip } else { sector }
    }

    /// Damages a segment at the batch with these positions.
    fn apply(&self, segment: &mut [u8], batch: &Range<usize>, random: &SeededRandom) {
        let within = |range: Range<usize>| batch.start + range.start + random.below(range.len() as u64) as usize;
        let position = within(0..any_of(random, &[HEADER_BYTES, batch.len()]));
        let len = segment.len();
        let sector = |size: usize| position / size * size..len.min((position / size + 1) * size);
        match self {
            Kind::Zeroes(size) => segment[sector(*size)].fill(0),
            Kind::Garbage(size) => random.fill(&mut segment[sector(*size)]),
            // A flip in the last byte gives the most plausible value.
            Kind::Flip(field) => {
                segment[any_of(random, &[within(field.clone()), batch.start + field.end - 1])] ^= 1 << random.below(8);
            }
        }
    }
}

/// A segment before and after its damage.
struct Damage {
    kind: Kind,
    path: PathBuf,
    whole: Vec<u8>,
    damaged: Vec<u8>,
    /// The positions of the damaged batches.
    positions: Range<usize>,
}

impl Damage {
    fn remains(&self, node: &Node) -> bool {
        let has_damage = |bytes: Vec<u8>| bytes.get(self.positions.clone()) == self.damaged.get(self.positions.clone());
        let mut files = segments_beside(node, &self.path).filter(|path| path.file_name() == self.path.file_name());
        files.any(|path| read(node, &path).is_none_or(has_damage))
            || self.has_wrong_epoch(node)
            || self.may_be_unopened(node)
    }

    /// Whether a batch still has its damaged leader epoch. Compaction can move it to another position or segment.
    fn has_wrong_epoch(&self, node: &Node) -> bool {
        if !matches!(&self.kind, Kind::Flip(field) if *field == LEADER_EPOCH) {
            return false;
        }

        let origin = |header: &BatchHeader| (header.base_offset, header.partition_leader_epoch);
        let wrong = BatchHeader::parse(&self.damaged[self.positions.clone()]).expect("only the epoch is damaged");
        let mut files = segments_beside(node, &self.path).filter_map(|path| read(node, &path));
        files.any(|bytes| headers(&bytes).iter().any(|(header, _)| origin(header) == origin(&wrong)))
    }

    /// Whether the log has an unfinished swap, or the mark of a failed recovery.
    /// Its segments can then lack the damage, although the node cannot open the log.
    fn may_be_unopened(&self, node: &Node) -> bool {
        let mut files = [".log.swap", "incomplete.log.saved"].into_iter().flat_map(|name| node.disk.files(name));
        files.any(|path| partition_of(&path) == partition_of(&self.path))
    }
}

impl Cluster<'_> {
    /// Damages a node in one of the remaining `calls`, and waits for the repair.
    /// That counts as the one disk that a run may lose.
    pub(super) fn damage_sector_once(&mut self, calls: usize) {
        let Some(random) = self.pending_damage.as_ref().filter(|_| self.can_lose_disk()) else { return };
        if random.below(calls.min(3) as u64) > 0 {
            return;
        }
        let kind = Kind::choose(random);
        let choose = |_| {
            let index = random.below(self.nodes.len() as u64) as usize;
            Some((index, self.choose_damage(&self.nodes[index], kind.clone(), random)?))
        };
        let Some((index, damage)) = (0..ATTEMPTS_MAX).find_map(choose) else { return };
        let id = self.nodes[index].id;
        let scrubs_at_once = random.below(2) == 0;
        info!(node = id, ?damage.kind, ?damage.path, ?damage.positions, "the disk damages a segment");
        flip_differences(&self.nodes[index], &damage.path, &damage.whole, &damage.damaged);
        self.pending_damage = None;
        self.has_lost_disk = true;
        self.clients.has_disk_fault.set(true);
        // Otherwise readers and the next start meet the damage first.
        self.nodes[index].scrubs = scrubs_at_once;
        self.move_damaged_log(index, &damage.path, |node| damage.remains(node));
        self.run_for(self.random_duration(3_000));
        self.restart_often(index);
        self.run_for(self.random_duration(3_000));
        self.nodes[index].scrubs = true;
        self.await_repair(index, &damage.path, |node| damage.remains(node));
        self.clients.events.add(if matches!(kind, Kind::Flip(_)) {
            Event::RepairedHeader
        } else {
            Event::RepairedSector
        });
    }

    /// Returns `None` if the random choice is outside the fault model.
    fn choose_damage(&self, node: &Node, kind: Kind, random: &SeededRandom) -> Option<Damage> {
        let topic = any_of(random, &[TOPIC, TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC]);
        let flips_offset = matches!(&kind, Kind::Flip(field) if *field == OFFSET);
        let may_resemble_gap = self.is_compacted(topic) && flips_offset;
        if may_resemble_gap || !self.layout.is_replaceable(node.id) {
            return None;
        }
        let paths = Vec::from_iter(segments(node).filter(|path| partition_of(path).is_some_and(|it| it.0 == topic)));
        let path = often_last(&paths, random)?.clone();
        let whole = read(node, &path)?;
        let stored = headers(&whole);
        let mut damaged = whole.clone();
        kind.apply(&mut damaged, &often_last(&stored, random)?.1, random);
        if flips_offset && self.layout.is_witness(node.id) && moves_into_gap(&path, &stored[0].0, &damaged) {
            return None;
        }
        let hit = Vec::from_iter(stored.iter().filter(|(_, at)| whole[at.clone()] != damaged[at.clone()]));
        let first = hit.first()?;
        let last = hit.last()?;
        let is_survived = self.is_known_durable(node, &path, &first.0) && self.is_replicated(node, &path, &last.0);
        is_survived.then_some(Damage { kind, path, whole, damaged, positions: first.1.start..last.1.end })
    }

    /// Whether the journal or the recovery point covers a batch.
    /// The damage of another one looks like an interrupted write.
    fn is_known_durable(&self, node: &Node, segment: &Path, batch: &BatchHeader) -> bool {
        let may_bypass_journal =
            node.options.log_dirs.large_write_bytes.is_some() || self.clients.has(Feature::LargeRecords);
        let file = segment.ancestors().nth(2).expect("a log has a directory").join(offset_checkpoint::RECOVERY_POINT);
        let points = offset_checkpoint::load(&node.disk, &file).unwrap_or_default();
        let point = points.iter().find(|it| partition_of(segment) == Some((&*it.topic, it.partition)));
        // A later segment needs another write, which waits for the note of this one.
        let has_batch = |path: PathBuf| read(node, &path).is_some_and(|bytes| !headers(&bytes).is_empty());
        let is_noted = segments_beside(node, segment)
            .filter(|path| path.file_name() > segment.file_name() && path.parent() == segment.parent())
            .any(has_batch);
        !may_bypass_journal || is_noted || point.is_some_and(|point| batch.last_offset() < point.offset)
    }

    /// Whether the other replicas have copied a log up to this batch.
    /// Compaction and the tier can have removed it there.
    fn is_replicated(&self, node: &Node, segment: &Path, batch: &BatchHeader) -> bool {
        let follows = |(header, _): &(BatchHeader, _)| {
            header.partition_leader_epoch == batch.partition_leader_epoch && header.last_offset() >= batch.last_offset()
        };
        let has_copy = |other: &&Node| {
            let mut files = segments_beside(other, segment).filter_map(|path| read(other, &path));
            files.any(|bytes| headers(&bytes).iter().any(follows))
        };
        let others = self.nodes.iter().filter(|other| other.id != node.id && !self.layout.is_witness(other.id));
        others.filter(has_copy).count() + 1 >= self.layout.replicas()
    }
}

/// Damages a sector or a header in any file of batches. Returns whether the file has changed.
pub(super) fn damage_file(node: &Node, path: &Path, random: &SeededRandom) -> bool {
    let Some(whole) = read(node, path) else { return false };
    let stored = headers(&whole);
    let Some((header, batch)) = often_last(&stored, random) else { return false };

    let kind = Kind::choose(random);
    let mut damaged = whole.clone();
    kind.apply(&mut damaged, batch, random);
    info!(node = node.id, ?kind, ?path, offset = header.base_offset, "the disk damages a file");
    flip_differences(node, path, &whole, &damaged);
    damaged != whole
}

fn flip_differences(node: &Node, path: &Path, whole: &[u8], damaged: &[u8]) {
    for (position, (old, new)) in (0..).zip(whole.iter().zip(damaged)).filter(|(_, (old, new))| old != new) {
        for bit in (0..8).filter(|bit| (old ^ new) & (1 << bit) != 0) {
            node.disk.flip_bit(path, 8 * position + bit).expect("the file exists");
        }
    }
}

/// Whether damage has moved the first batch of a segment into the gap before it, so that the order stays valid.
fn moves_into_gap(segment: &Path, first: &BatchHeader, damaged: &[u8]) -> bool {
    let base_offset = segment.file_name().and_then(|name| names::offset_in(name.to_str()?, names::LOG));
    let gap = base_offset.expect("the name of a segment has its offset")..first.base_offset;
    BatchHeader::parse(damaged).is_ok_and(|moved| gap.contains(&moved.base_offset))
}

fn often_last<'a, T>(items: &'a [T], random: &SeededRandom) -> Option<&'a T> {
    let last = items.last()?;
    Some(if random.below(3) == 0 { last } else { &items[random.below(items.len() as u64) as usize] })
}

pub(super) fn partition_of(segment: &Path) -> Option<(&str, i32)> {
    names::partition_in(segment.parent()?.file_name()?.to_str()?)
}

/// Returns a node's segments of the same partition.
fn segments_beside(node: &Node, segment: &Path) -> impl Iterator<Item = PathBuf> {
    segments(node).filter(move |path| partition_of(path) == partition_of(segment))
}

/// Returns the headers and the positions of the batches.
fn headers(segment: &[u8]) -> Vec<(BatchHeader, Range<usize>)> {
    let mut end = 0;
    let locate = |batch: &[u8]| {
        end += batch.len();
        (BatchHeader::parse(batch).expect("a batch has a header"), end - batch.len()..end)
    };
    batches(segment).map(locate).collect()
}
