//! Interrupts the power at each change of the disk. Everything flushed before must still exist afterwards.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::Disk;
use host::sim::{SeededRandom, SimDisk};
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, BatchHeader};
use storage::files::producer_snapshot::ProducerEntry;
use storage::files::transaction_index::{self, AbortedTransaction};
use storage::files::{FileError, load_whole, names, offset_checkpoint, producer_snapshot, store_whole};
use storage::segment::{PartitionDir, Segment, SegmentError};

const DIR: &str = "/data/topic-0";
const INTERVAL: u32 = 500;

/// Creates a disk that contains the directory, and fails after a number of changes.
fn disk(changes: u64, torn_bytes: usize) -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new(DIR)).expect("the disk works");
    for dir in ["/", "/data", DIR] {
        disk.sync_dir(Path::new(dir)).expect("the disk works");
    }
    disk.cut_power_after(changes, torn_bytes);
    disk
}

#[sim::test]
fn a_replaced_file_has_the_old_or_the_new_contents_after_a_power_failure() {
    let path = Path::new(DIR).join("some-checkpoint");
    let (old, new) = (vec![b'a'; 3_000], vec![b'b'; 2_000]);
    for seed in 0..20 {
        for changes in 0.. {
            let disk = disk(u64::MAX, 0);
            store_whole(&disk, &path, &old).expect("the disk works");
            disk.cut_power_after(changes, seed as usize * 150);
            let stored = store_whole(&disk, &path, &new);
            disk.lose_power(&SeededRandom::new(seed));
            let left = load_whole(&disk, &path).expect("the disk works").expect("the old or the new contents");
            assert!(left == new || (left == old && stored.is_err()), "after {changes} changes");
            if stored.is_ok() {
                break;
            }
        }
    }
}

#[sim::test]
fn checkpoints_and_snapshots_are_always_complete() {
    let checkpoint = Path::new(DIR).join(offset_checkpoint::RECOVERY_POINT);
    let snapshot = Path::new(DIR).join(names::of_offset(7, names::PRODUCER_SNAPSHOT));
    let write = |disk: &SimDisk, n: i64| -> Result<(), FileError> {
        offset_checkpoint::store(disk, &checkpoint, [("topic", 0, n)].into_iter())?;
        let entry = |producer_id| ProducerEntry { producer_id, last_offset: n, ..ProducerEntry::default() };
        producer_snapshot::store(disk, &snapshot, (0..50).map(entry).collect())
    };
    for changes in 0..40 {
        for seed in 0..10 {
            let disk = disk(changes, 100);
            let stored = (0..4).take_while(|n| write(&disk, *n).is_ok()).count() as i64;
            disk.lose_power(&SeededRandom::new(seed));
            let offset = offset_checkpoint::load(&disk, &checkpoint).expect("a whole file");
            assert!(offset.first().map_or(-1, |entry| entry.offset) >= stored - 1);
            let entries = producer_snapshot::load(&disk, &snapshot).expect("a whole file");
            let newest = entries.map_or(-1, |entries| entries[49].last_offset);
            assert!(newest >= stored - 1);
        }
    }
}

fn batch(base_offset: i64) -> Bytes {
    let n = base_offset as usize;
    BatchBuilder::new(base_offset, Compression::None)
        .append(1_000 + base_offset, None, Some(&vec![n as u8; 50 + n * 37 % 400]), &[])
        .append(1_000 + base_offset, None, None, &[])
        .build()
}

/// The progress of the writer before the power failure.
#[derive(Default)]
struct Progress {
    /// Records below this offset were flushed in the log file.
    flushed: i64,
    /// Records below this offset were flushed, including the indexes.
    recovery_point: i64,
}

/// Appends batches. Flushes the log after every third batch, and advances the recovery point after every sixth.
fn write(partition_dir: &Arc<PartitionDir>, progress: &mut Progress) -> Result<(), SegmentError> {
    let io = |source| SegmentError::Io { path: partition_dir.path.clone(), source };
    let segment = Segment::create(partition_dir.clone(), 0, 0)?;
    let file = segment.log_file()?;
    partition_dir.disk().sync_dir(&partition_dir.path).map_err(io)?;
    for n in 0..24 {
        let batch = batch(segment.next_offset());
        let header = BatchHeader::parse(&batch).expect("a batch");
        file.write_all_at(&batch, segment.append(&header, INTERVAL)).map_err(io)?;
        segment.append_aborted(aborted(header.last_offset()));
        if n % 3 == 2 {
            file.sync_data().map_err(io)?;
            progress.flushed = segment.next_offset();
        }
        if n % 6 == 5 {
            segment.flush_indexes(true)?;
            partition_dir.disk().sync_dir(&partition_dir.path).map_err(io)?;
            progress.recovery_point = segment.next_offset();
        }
    }
    Ok(())
}

fn aborted(last_offset: i64) -> AbortedTransaction {
    AbortedTransaction {
        producer_id: 1,
        first_offset: last_offset - 1,
        last_offset,
        last_stable_offset: last_offset + 1,
    }
}

/// Recovers the segment, and returns its end offset.
fn check_recovered(partition_dir: &Arc<PartitionDir>, progress: &Progress) -> i64 {
    let mut verified = Vec::new();
    let mut on_batch = |header: &BatchHeader, _: &[u8]| verified.push(header.base_offset);
    let point = progress.recovery_point;
    let (segment, _) =
        Segment::recover(partition_dir.clone(), 0, 0, point, INTERVAL, &mut on_batch).expect("a segment");
    let end = segment.next_offset();
    let size = segment.size();
    assert!(end >= progress.flushed, "{end} is below {}", progress.flushed);
    assert_eq!(
        verified,
        (point..end).step_by(2).collect::<Vec<_>>(),
        "only batches above the recovery point are verified"
    );
    let expected = (0..end).step_by(2).map(batch).collect::<Vec<_>>().concat();
    assert_eq!(segment.read(0, size as usize).expect("the disk works"), expected);
    for offset in 0..end {
        let located = segment.locate(offset, size).expect("the disk works").expect("a batch");
        assert_eq!(located.header.base_offset, offset - offset % 2);
        let found = segment.find_timestamp(1_000 + offset - offset % 2, 0, size, 1 << 20).expect("the disk works");
        assert_eq!(found.map(|found| found.offset), Some(offset - offset % 2));
    }
    for offset in (point..end).step_by(2) {
        segment.append_aborted(aborted(offset + 1));
    }
    let all: Vec<_> = (0..end).step_by(2).map(|offset| aborted(offset + 1)).collect();
    // The power failure can have removed the index checksum, but no flushed entry.
    assert!(segment.aborted().expect("the disk works").is_none_or(|verified| verified == all));
    segment.flush_indexes(true).expect("the disk works");
    let index = load_whole(partition_dir.disk(), &segment.path(names::TRANSACTION_INDEX)).expect("the disk works");
    assert_eq!(index.unwrap_or_default(), transaction_index::encode(&all));
    end
}

#[sim::test]
fn a_segment_recovers_all_flushed_batches_after_a_power_failure() {
    for changes in 0.. {
        let mut done = false;
        for seed in 0..8 {
            let disk = disk(changes, seed as usize * 61);
            let partition_dir = PartitionDir::without_topic(Arc::new(disk.clone()), DIR.into());
            let mut progress = Progress::default();
            done = write(&partition_dir, &mut progress).is_ok();
            disk.lose_power(&SeededRandom::new(seed));
            let end = check_recovered(&partition_dir, &progress);
            // A second power failure can follow. Recovery then starts from the same point.
            disk.lose_power(&SeededRandom::new(seed + 100));
            assert!(check_recovered(&partition_dir, &progress) <= end);
        }
        if done {
            return;
        }
    }
}

#[sim::test]
fn a_full_disk_causes_an_error_and_damages_nothing() {
    let disk = disk(u64::MAX, 0);
    let partition_dir = PartitionDir::without_topic(Arc::new(disk.clone()), DIR.into());
    let segment = Segment::create(partition_dir.clone(), 0, 0).expect("the disk works");
    let file = segment.log_file().expect("the disk works");
    for n in 0..12 {
        let batch = batch(n * 2);
        let position = segment.append(&BatchHeader::parse(&batch).expect("a batch"), INTERVAL);
        file.write_all_at(&batch, position).expect("the disk works");
    }
    disk.set_free_bytes(Some(3));
    assert!(matches!(segment.flush_indexes(true), Err(SegmentError::Io { .. })));
    for offset in 0..24 {
        assert!(segment.locate(offset, segment.size()).expect("the disk works").is_some());
    }
    disk.set_free_bytes(None);
    segment.seal().expect("the disk works");
    let opened = Segment::open(partition_dir, 0, 0, INTERVAL).expect("a complete segment");
    assert_eq!(opened.next_offset(), 24);
}
