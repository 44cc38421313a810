//! Damage of stored files while the log directory is not open.

use std::ops::Range;
use std::path::{Path, PathBuf};

use host::sim::{SeededRandom, SimDisk};
use host::{Disk, OpenMode};
use protocol::records::{Batches, verify};
use storage::files::{leader_epochs, names, offset_checkpoint, partition_metadata, producer_snapshot, remove_if_there};

use crate::log_dir_simulation::model::Damaged;
use crate::log_dir_simulation::partition::Partition;
use crate::log_dir_simulation::settings::Choose;
use crate::support::DIR;

/// The bytes of a batch with its offset and with its leader epoch. No checksum covers them.
const OFFSET: Range<u64> = 0..8;
const LEADER_EPOCH: Range<u64> = 12..16;
/// The bytes that determine the place of a batch: offset and length, format, the delta of its last offset, and the
/// record count.
const PLACE: [Range<u64>; 4] = [0..12, 16..17, 23..27, 57..61];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// An index or a producer snapshot is removed, is shortened, or has a flipped bit.
    Index,
    /// The producer snapshots lose their fingerprints, like those of Apache Kafka.
    Snapshots,
    /// A flipped bit in a checkpoint or in the leader epochs.
    Checkpoint,
    /// The file with the recovery points is removed.
    RecoveryPoints,
    /// A flipped bit in the journal or in a topic id. The directory may then refuse to open.
    Journal,
    /// A flipped bit anywhere in a batch.
    Batch,
    /// A flipped bit in the offset, the length or the leader epoch of a batch.
    BatchHeader,
}

impl Damage {
    /// Chooses the damages of a run.
    pub fn choose(random: &SeededRandom) -> Vec<Damage> {
        let all = [Damage::Index, Damage::Checkpoint, Damage::Journal, Damage::Batch, Damage::BatchHeader];
        let mut damages: Vec<_> = all.into_iter().filter(|_| random.one_in(4)).collect();
        // Without a recovery point, a flipped offset can look like a gap of compaction, as
        // `docs/how-to/operate/repair.md#damaged-files` says.
        let has_intact_batches = !damages.contains(&Damage::Batch) && !damages.contains(&Damage::BatchHeader);
        damages.extend((has_intact_batches && random.one_in(2)).then_some(Damage::RecoveryPoints));
        damages.extend((has_intact_batches && damages.contains(&Damage::Index)).then_some(Damage::Snapshots));
        damages
    }

    /// Damages a file of the directory or of this partition.
    /// Returns the file if the directory cannot rebuild it, unless it is a segment.
    pub fn apply(self, disk: &SimDisk, partition: &mut Partition, random: &SeededRandom) -> Option<PathBuf> {
        let dir = partition.id.dir_name();
        let flip = |path_part: &str| disk.flip_flushed_bit(path_part, random).map(|(path, _)| path);
        match self {
            Damage::Index => _ = damage_index(disk, &dir, random),
            Damage::Snapshots => remove_fingerprints(disk, &dir),
            Damage::Checkpoint if random.one_in(3) => {
                let checksum = flip(&format!("{dir}/{}", leader_epochs::NAME))?.with_extension("crc");
                partition.model.has_damaged_epochs = true;
                partition.model.lacked_epoch_checksum |=
                    !disk.exists(&checksum) || content_of(disk, &checksum).iter().all(|byte| *byte == 0);
            }
            Damage::Checkpoint => _ = flip("offset-checkpoint"),
            Damage::RecoveryPoints => {
                _ = remove_if_there(disk, &Path::new(DIR).join(offset_checkpoint::RECOVERY_POINT))
            }
            Damage::Journal if random.one_in(8) => return flip(partition_metadata::NAME),
            Damage::Journal => return flip(names::JOURNAL_DIR),
            Damage::Batch => _ = damage_batch(disk, partition, u64::MAX, random),
            Damage::BatchHeader => _ = damage_batch(disk, partition, 16, random),
        }
        None
    }
}

/// Returns the base offsets of the segments of a partition, in ascending order.
pub fn segment_bases(disk: &SimDisk, partition: &Partition) -> Vec<i64> {
    let files = disk.files(&format!("{}/", partition.id.dir_name()));
    files.iter().filter_map(|path| names::offset_in(path.file_name()?.to_str()?, names::LOG)).collect()
}

fn has_suffix(path: &Path, suffix: &str) -> bool {
    path.to_string_lossy().ends_with(suffix)
}

/// Returns the content of a file.
pub fn content_of(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).expect("the file exists");
    let mut bytes = vec![0; file.len().expect("the disk works") as usize];
    file.read_exact_at(&mut bytes, 0).expect("the disk works");
    bytes
}

/// Damages one of the files that belong to a segment.
fn damage_index(disk: &SimDisk, dir: &str, random: &SeededRandom) -> Option<()> {
    let mut files = disk.files(&format!("{dir}/0"));
    files.retain(|path| !has_suffix(path, names::LOG) && !path.to_string_lossy().contains(".log."));
    // Only this index decides which records a consumer receives.
    if random.one_in(3) {
        files.retain(|path| has_suffix(path, names::TRANSACTION_INDEX));
    }
    let path: PathBuf = (!files.is_empty()).then(|| random.one_of(&files))?;
    let file = disk.open(&path, OpenMode::Existing).expect("the file exists");
    let len = random.below(file.len().expect("the disk works"));
    let way = random.one_of(&["removed", "shortened", "flipped"]);
    tracing::info!(?path, len, "an index is {way}");
    match way {
        "removed" => disk.remove_file(&path).ok(),
        "shortened" => file.set_len(len).and_then(|()| file.sync_data()).ok(),
        _ => disk.flip_bit(&path, 8 * len + random.below(8)).ok(),
    }
}

fn remove_fingerprints(disk: &SimDisk, dir: &str) {
    tracing::info!(dir, "the producer snapshots are replaced");
    for path in disk.files(&format!("{dir}/0")).iter().filter(|path| has_suffix(path, names::PRODUCER_SNAPSHOT)) {
        let Ok(entries) = producer_snapshot::decode(&content_of(disk, path)) else { continue };
        producer_snapshot::store(disk, path, entries).expect("the disk works");
    }
}

/// Flips a bit in the first `bytes_max` bytes of a batch.
fn damage_batch(disk: &SimDisk, partition: &mut Partition, bytes_max: u64, random: &SeededRandom) -> Option<()> {
    let mut batches = Vec::new();
    for path in disk.files(&format!("{}/", partition.id.dir_name())).iter().filter(|path| has_suffix(path, names::LOG))
    {
        let mut position = 0;
        for (header, _) in Batches::new(&content_of(disk, path)).map_while(Result::ok) {
            batches.push((path.clone(), position, header));
            position += header.size_in_bytes() as u64;
        }
    }
    let recovery_point = recovery_point(disk, partition);
    let first = batches.partition_point(|(.., header)| header.base_offset < recovery_point) * random.below(2) as usize;
    let index = first + random.below((batches.len() - first) as u64) as usize;
    let (path, position, header) = batches.get(index)?;
    let byte = random.below(bytes_max.min(header.size_in_bytes() as u64));
    // `docs/how-to/operate/repair.md#damaged-files` lists the flips that the broker cannot notice.
    let is_verified = header.base_offset >= recovery_point;
    let has_same_epoch = |index: usize| {
        batches.get(index).is_some_and(|(file, _, other)| {
            file == path && other.partition_leader_epoch == header.partition_leader_epoch
        })
    };
    let is_last_whole = batches.get(index + 1).is_none_or(|(file, position, next)| {
        verify(&content_of(disk, file)[*position as usize..][..next.size_in_bytes()]).is_err()
    });
    let has_known_epoch =
        is_verified && !is_last_whole && has_same_epoch(index.wrapping_sub(1)) && has_same_epoch(index + 1);
    let has_known_offset = if is_verified { !is_last_whole } else { !partition.config.compacted };
    if (LEADER_EPOCH.contains(&byte) && !has_known_epoch) || (OFFSET.contains(&byte) && !has_known_offset) {
        return None;
    }
    // At the end of the log, no later segment contradicts an offset with two flipped bits.
    if partition.model.is_damaged(header.base_offset) && batches.last()?.0 == *path {
        return None;
    }
    tracing::info!(?path, position, header.base_offset, byte, "a bit of a batch is flipped");
    let is_misplaced = PLACE.iter().any(|bytes| bytes.contains(&byte));
    partition.model.damaged.push(Damaged { base_offset: header.base_offset, is_misplaced });
    disk.flip_bit(path, 8 * (position + byte) + random.below(8)).ok()
}

/// Returns the offset from which the next start verifies the batches.
fn recovery_point(disk: &SimDisk, partition: &Partition) -> i64 {
    let stored = offset_checkpoint::load(disk, &Path::new(DIR).join(offset_checkpoint::RECOVERY_POINT));
    let Some(stored) = stored.ok().filter(|_| !disk.files(names::JOURNAL_DIR).is_empty()) else { return i64::MAX };
    stored.iter().find(|entry| entry.partition == partition.id.partition).map_or(0, |entry| entry.offset)
}
