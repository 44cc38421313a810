//! Damage of the metadata log: records, offsets and epochs of batches, `quorum-state`, and a log that ends too early.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::sim::{SeededRandom, SimDisk};
use host::{Disk, File, OpenMode};
use quorum::QuorumError;
use storage::files::load_whole;
use storage::files::quorum_state::{self, QuorumState, StateVersion};
use storage::{LogDir, LogDirOptions, StorageError};

use crate::support::{DIR, batches, fresh, has_topic, host, small_options, start};

const FOLDER: &str = "/data/__cluster_metadata-0/";
const SECTOR_BYTES: u64 = 512;
const SEGMENT: &str = "/data/__cluster_metadata-0/00000000000000000000.log";
const STATE: &str = "/data/__cluster_metadata-0/quorum-state";
/// The position of the epoch in a batch.
const EPOCH_AT: u64 = 12;

/// The disk of a node that has created the topics a, b and c. No snapshot has them.
struct Stopped {
    disk: SimDisk,
    segment: Arc<dyn File>,
    /// The position of each topic's batch.
    positions: Vec<u64>,
}

fn snapshots(disk: &SimDisk) -> Vec<PathBuf> {
    let mut files = disk.files(FOLDER);
    files.retain(|path| path.extension().is_some_and(|it| it == "checkpoint"));
    files.sort();
    files
}

async fn stopped() -> Stopped {
    let disk = SimDisk::new();
    let mut positions = Vec::new();
    let node = fresh(&host(&disk, 1)).await;
    for name in ["a", "b", "c"] {
        positions.push(batches(node.quorum.log()).iter().map(|(_, bytes)| bytes.len() as u64).sum());
        node.create_topic(name).await.expect("the disk works");
    }
    node.stop().await;
    disk.remove_file(&snapshots(&disk)[0]).expect("the stop has written a snapshot");
    let segment = disk.open(Path::new(SEGMENT), OpenMode::Existing).expect("the log has a segment");
    Stopped { disk, segment, positions }
}

#[sim::test]
async fn the_error_for_a_damaged_log_advises_a_replacement_and_warns_of_a_format_or_a_backup() {
    let Stopped { disk, segment, positions } = stopped().await;
    segment.write_all_at(&[0xff; 8], positions[2] - 8).unwrap();
    let damaged = start(host(&disk, 2)).await.err().expect("the checksum is wrong");
    let gap = QuorumError::Gap { dir: DIR.into(), start: 5, end: 9, snapshot: 0 };
    for message in [damaged, gap].map(|error| error.to_string()) {
        assert!(
            message.contains("start this node with --replace")
                && message.contains("Do not format it or restore a backup"),
            "{message}"
        );
        assert!(message.contains("If this node is the only controller, keep all files"), "{message}");
    }
}

#[sim::test]
async fn a_read_finds_damage_that_is_newer_than_the_start() {
    let Stopped { disk, segment, positions } = stopped().await;
    let node = start(host(&disk, 2)).await.unwrap();
    // The records stay decodable, because this is the first timestamp of their batch.
    segment.write_all_at(&[1], positions[1] + 27).unwrap();
    assert!(node.quorum.past_batches(0).is_err_and(|error| error.needs_new_log()));
}

#[sim::test]
async fn a_batch_with_a_damaged_offset_is_repaired_or_prevents_the_start() {
    for (batch, offset) in [(0, -9_i64), (1, 2), (2, 1 << 40)] {
        let Stopped { disk, segment, positions } = stopped().await;
        let intact = load_whole(&disk, Path::new(SEGMENT)).unwrap().unwrap();
        segment.write_all_at(&offset.to_be_bytes(), positions[batch]).unwrap();
        let started = start(host(&disk, 2)).await;
        let is_repaired = load_whole(&disk, Path::new(SEGMENT)).unwrap().unwrap().starts_with(&intact);
        assert_eq!(started.is_ok(), is_repaired, "offset {offset}");
        assert!(
            started.iter().all(|node| ["a", "b", "c"].iter().all(|name| has_topic(&node.quorum.image().image, name)))
        );
    }
}

#[sim::test]
async fn a_batch_with_a_damaged_epoch_prevents_the_start() {
    for (batch, epoch) in [(1, 0), (1, 3), (2, 3), (2, i32::MAX)] {
        let Stopped { disk, segment, positions } = stopped().await;
        segment.write_all_at(&epoch.to_be_bytes(), positions[batch] + EPOCH_AT).unwrap();
        assert!(start(host(&disk, 2)).await.is_err_and(|error| error.needs_new_log()), "{epoch} in batch {batch}");
    }
}

#[sim::test]
async fn a_snapshot_replaces_a_batch_with_a_flipped_epoch() {
    let (disk, names) = used(true).await;
    disk.flip_bit(Path::new(SEGMENT), 8 * (EPOCH_AT + 2)).unwrap();
    check_survives(&disk, &names, "a flipped epoch").await;
    assert!(!disk.exists(Path::new(SEGMENT)));
}

#[sim::test]
async fn the_only_voter_ignores_a_quorum_state_with_the_last_possible_epoch() {
    let Stopped { disk, .. } = stopped().await;
    let state = quorum_state::load(&disk, Path::new(STATE)).unwrap().unwrap();
    quorum_state::store(&disk, Path::new(STATE), &QuorumState { leader_epoch: i32::MAX, ..state }).unwrap();
    assert_eq!(start(host(&disk, 2)).await.unwrap().quorum.leader_epoch(), 2);
}

#[sim::test]
async fn a_node_of_a_larger_static_quorum_does_not_start_alone() {
    for voters in [vec![1, 2, 3], vec![1, 2], vec![100]] {
        let Stopped { disk, .. } = stopped().await;
        let state = quorum_state::load(&disk, Path::new(STATE)).unwrap().unwrap();
        let state = QuorumState { version: StateVersion::Voters(voters), ..state };
        quorum_state::store(&disk, Path::new(STATE), &state).unwrap();
        for seed in [2, 3] {
            assert!(matches!(start(host(&disk, seed)).await, Err(QuorumError::Voters(_))));
        }
    }
}

#[sim::test]
async fn a_log_without_its_last_batches_prevents_each_start_until_the_operator_accepts_the_loss() {
    let Stopped { disk, segment, positions } = stopped().await;
    segment.set_len(positions[1]).unwrap();
    for seed in [2, 3] {
        let error = start(host(&disk, seed)).await.err();
        assert!(matches!(error, Some(QuorumError::Storage(StorageError::LostRecords { .. }))), "{error:?}");
    }
    let accepting = LogDirOptions { accepted_lost_records: 2, ..small_options() };
    LogDir::open(host(&disk, 4), Path::new(DIR), accepting).unwrap().0.close().unwrap();
    let image = start(host(&disk, 5)).await.unwrap().quorum.image();
    assert_eq!(["a", "b"].map(|name| has_topic(&image.image, name)), [true, false]);
}

/// Returns the disk of a single node after three runs, and its topics.
/// The last run ends with a stop or with a power failure.
async fn used(is_clean: bool) -> (SimDisk, Vec<String>) {
    let disk = SimDisk::new();
    let names = Vec::from_iter((0..15).map(|n| format!("{n:-<200}")));
    for (seed, names) in (1..).zip(names.chunks(5)) {
        let node = fresh(&host(&disk, seed)).await;
        for name in names {
            node.create_topic(name).await.expect("the disk works");
        }
        if is_clean || seed < 3 { node.stop().await } else { disk.lose_power(&SeededRandom::new(seed)) }
    }
    (disk, names)
}

fn damage_sector(disk: &SimDisk, path: &Path, position: u64, byte: u8) {
    let file = disk.open(path, OpenMode::Existing).expect("the file exists");
    let len = file.len().expect("the disk works").saturating_sub(position).min(SECTOR_BYTES);
    file.write_all_at(&vec![byte; len as usize], position).and_then(|()| file.sync_data()).expect("the disk works");
}

/// Starts and stops the node. It must have all topics, and a whole log.
async fn check_survives(disk: &SimDisk, names: &[String], case: &str) {
    let node = start(host(disk, 9)).await.unwrap_or_else(|error| panic!("{case}: {error}"));
    assert!(names.iter().all(|name| has_topic(&node.quorum.image().image, name)), "{case}");
    assert!(!batches(node.quorum.log()).is_empty() && node.quorum.oldest_state().is_ok(), "{case}");
    node.stop().await;
}

#[sim::test]
async fn a_single_node_survives_any_damaged_sector_and_then_has_two_copies_again() {
    for (is_clean, byte) in [(true, 0), (true, 0xa5), (false, 0)] {
        let (model, _) = used(is_clean).await;
        for path in model.files(FOLDER) {
            let len = load_whole(&model, &path).unwrap().unwrap().iter().rposition(|byte| *byte != 0).unwrap_or(0);
            let step = if path == Path::new(SEGMENT) { SECTOR_BYTES } else { 4 * SECTOR_BYTES };
            for position in (0..len as u64).step_by(step as usize) {
                let case = format!("{byte} at {position} of {}, clean: {is_clean}", path.display());
                let (disk, names) = used(is_clean).await;
                damage_sector(&disk, &path, position, byte);
                check_survives(&disk, &names, &case).await;
                damage_sector(&disk, &snapshots(&disk).pop().unwrap(), 0, byte);
                check_survives(&disk, &names, &case).await;
            }
        }
    }
}

#[sim::test]
async fn a_power_failure_during_the_removal_of_damaged_records_loses_nothing() {
    for changes in 0..40 {
        let (disk, names) = used(true).await;
        damage_sector(&disk, Path::new(SEGMENT), 2 * SECTOR_BYTES, 0);
        disk.cut_power_after(changes, 100);
        let _interrupted = LogDir::open(host(&disk, 4), Path::new(DIR), small_options());
        disk.lose_power(&SeededRandom::new(changes));
        check_survives(&disk, &names, &format!("after {changes} changes")).await;
    }
}

#[sim::test]
async fn a_damaged_log_stays_unchanged_if_its_snapshot_is_damaged_too() {
    let (disk, _) = used(true).await;
    for path in snapshots(&disk).iter() {
        damage_sector(&disk, path, 0, 0);
    }
    damage_sector(&disk, Path::new(SEGMENT), 2 * SECTOR_BYTES, 0);
    let before = load_whole(&disk, Path::new(SEGMENT)).unwrap();
    assert!(start(host(&disk, 4)).await.is_err());
    assert_eq!(load_whole(&disk, Path::new(SEGMENT)).unwrap(), before);
}
