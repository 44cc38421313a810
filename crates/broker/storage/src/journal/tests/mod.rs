//! Damage to a journal that was left by a crash, bit by bit.

mod histories;
mod holes;
mod running;

use std::path::Path;
use std::sync::Arc;

use host::sim::{ManualClock, SeededRandom, SimDisk};
use host::{Clock, Disk, File, OpenMode, threads};
use protocol::Uuid;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;

use super::file::{OpenFiles, RING_START};
use super::frame::{FrameHeader, HEADER_BYTES};
use super::{
    Entry, EntryKind, FoundJournal, Journal, JournalCallbacks, JournalLimits, JournalParts, Owner, RecoveredJournal,
};
use crate::files::TopicIdPartition;

const DIR: &str = "/data";
const RING: &str = "/data/yeoul.journal/ring";
const RING_BYTES: u64 = 64 * 1024;

/// A log whose records are only in the journal.
struct UnflushedLog(TopicIdPartition);

impl Owner for UnflushedLog {
    fn id(&self) -> &TopicIdPartition {
        &self.0
    }

    fn has_flushed(&self, _: i64) -> bool {
        false
    }

    fn advance(self: Arc<Self>, _: i64, _: usize) {}

    fn start_at(self: Arc<Self>, _: i64) {}

    fn fail(self: Arc<Self>) {}

    fn has_failed(&self) -> bool {
        false
    }
}

/// Returns the append of one record. Two partitions take turns.
fn append(number: u8, value_bytes: usize) -> Entry {
    let id = TopicIdPartition::new("topic", Uuid([7; 16]), i32::from(number % 2));
    let offset = i64::from(number / 2);
    let value = vec![number; value_bytes];
    let records = BatchBuilder::new(offset, Compression::None).append(1, None, Some(&value), &[]).build();
    let owner = Arc::new(UnflushedLog(id));
    Entry { kind: EntryKind::Append, owner, offset, end_offset: offset + 1, leader_epoch: 3, records }
}

fn no_callbacks() -> JournalCallbacks {
    JournalCallbacks {
        release_reserve: Box::new(|| false),
        needs_wipe: Box::new(|| {}),
        needs_space: Box::new(|| {}),
        written: Box::new(|_, _| {}),
        announced: Box::new(|| {}),
    }
}

/// Creates a journal with one write for each batch. None of the frames is released.
fn journal(value_bytes: &[usize]) -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new(DIR)).unwrap();
    let limits = JournalLimits { ring_bytes_min: RING_BYTES, ring_bytes_max: RING_BYTES, queue_bytes_max: 1 << 20 };
    let parts = JournalParts::format(&disk, Path::new(DIR), &SeededRandom::new(1), &limits).unwrap();
    let journal = Arc::new(Journal::new(parts, limits, no_callbacks()));
    let (running, process) = (journal.clone(), disk.process());
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(1));
    let writer = threads::spawn("yeoul-journal", move || running.run(&process, &clock)).unwrap();
    for (number, value_bytes) in (0..).zip(value_bytes) {
        let lsn = journal.submit(append(number, *value_bytes)).unwrap();
        journal.wait_durable(lsn).unwrap();
    }
    journal.stop(false);
    writer.join().unwrap();
    disk
}

fn read(disk: &SimDisk) -> RecoveredJournal {
    FoundJournal::read(disk, Path::new(DIR)).unwrap().expect("there is a journal").recovered
}

/// Returns the positions and payload sizes of the frames.
fn frames(disk: &SimDisk) -> Vec<(u64, usize)> {
    let file = disk.open(Path::new(RING), OpenMode::Read).unwrap();
    let mut frames = Vec::new();
    let mut position = RING_START;
    loop {
        let mut header = [0; HEADER_BYTES];
        file.read_exact_at(&mut header, position).unwrap();
        let Some(header) = FrameHeader::parse(&header) else { return frames };
        frames.push((position, header.payload_bytes as usize));
        position += header.frame_bytes() as u64;
    }
}

fn flip(disk: &SimDisk, byte: u64, bit: u64) {
    disk.flip_bit(Path::new(RING), byte * 8 + bit).unwrap();
}

#[sim::test]
fn any_single_flipped_bit_is_repaired() {
    let disk = journal(&[10, 300, 5_000, 1]);
    let whole = read(&disk).entries;
    let frames = frames(&disk);
    assert_eq!((whole.len(), frames.len()), (4, 4));
    let superblocks = (0..64).chain(4096..4096 + 64);
    let in_frames = frames.iter().flat_map(|(position, payload_bytes)| {
        let step = if *payload_bytes > 1_000 { 97 } else { 3 };
        let payload = (HEADER_BYTES..HEADER_BYTES + payload_bytes).step_by(step);
        (0..HEADER_BYTES).chain(payload).map(move |at| position + at as u64)
    });
    for (index, byte) in superblocks.chain(in_frames).enumerate() {
        let bit = index as u64 % 8;
        flip(&disk, byte, bit);
        let recovered = read(&disk);
        assert_eq!(recovered.entries, whole, "bit {bit} of byte {byte}");
        assert_eq!(recovered.gaps, [], "bit {bit} of byte {byte}");
        flip(&disk, byte, bit);
    }
}

#[sim::test]
fn a_damaged_frame_before_an_intact_one_is_reported_as_a_gap_with_its_offsets() {
    let disk = journal(&[10, 300, 40, 1]);
    let whole = read(&disk).entries;
    let frames = frames(&disk);
    for (damaged, (position, payload_bytes)) in frames.iter().enumerate().take(3) {
        let in_records = position + (HEADER_BYTES + payload_bytes - 8) as u64;
        for byte in [in_records, *position, position + 45] {
            for bit in [0, 2, 5] {
                flip(&disk, byte, bit);
            }
            let RecoveredJournal { entries, gaps, .. } = read(&disk);
            let mut expected = whole.clone();
            let lost = expected.remove(damaged);
            assert_eq!(entries, expected, "frame {damaged}, byte {byte}");
            assert_eq!((gaps.len(), gaps[0].before, gaps[0].entries), (1, damaged, 1));
            let reported: Vec<_> = gaps[0].damaged.iter().map(|it| (&it.log, it.offsets.clone())).collect();
            assert_eq!(reported, [(&lost.log, lost.offset..lost.end_offset())]);
            for bit in [0, 2, 5] {
                flip(&disk, byte, bit);
            }
        }
    }
}

#[sim::test]
fn the_journal_can_be_read_without_its_superblocks() {
    let disk = journal(&[10, 300, 40, 1]);
    let whole = read(&disk).entries;
    for byte in [10, 20, 4096 + 10, 4096 + 20] {
        for bit in [1, 3, 4] {
            flip(&disk, byte, bit);
        }
    }
    let recovered = read(&disk);
    assert_eq!((recovered.entries, recovered.gaps), (whole, vec![]));
}

#[sim::test]
fn a_large_entry_with_a_damaged_part_is_one_gap() {
    // Frames of this small ring have at most 16 KiB.
    let disk = journal(&[10, 40_000, 20, 1]);
    let whole = read(&disk).entries;
    let frames = frames(&disk);
    assert!(frames.len() > 5);
    for (position, _) in &frames[1..4] {
        for bit in [0, 2, 5] {
            flip(&disk, position + 200, bit);
        }
        let RecoveredJournal { entries, gaps, .. } = read(&disk);
        assert_eq!(entries, [&whole[..1], &whole[2..]].concat());
        assert_eq!((gaps.len(), gaps[0].before, gaps[0].entries), (1, 1, 1), "{gaps:?}");
        for bit in [0, 2, 5] {
            flip(&disk, position + 200, bit);
        }
    }
}

#[sim::test]
fn a_superblock_that_was_lost_is_stored_again_with_the_start_of_an_entry() {
    // The first frame of a large entry is overwritten, so the ring starts in the middle of the entry.
    let disk = journal(&[40_000, 20]);
    let whole = read(&disk).entries;
    for byte in [0, 10, 20, 4096, 4096 + 10, 4096 + 20, RING_START, RING_START + 10, RING_START + 20] {
        for bit in [1, 3, 4] {
            flip(&disk, byte, bit);
        }
    }
    for _ in 0..2 {
        let found = FoundJournal::read(&disk, Path::new(DIR)).unwrap().expect("there is a journal");
        assert_eq!((&found.recovered.entries[..], &found.recovered.gaps[..]), (&whole[1..], &[][..]));
        let parts = found.open(&disk, Path::new(DIR)).unwrap();
        let limits = JournalLimits { ring_bytes_min: 0, ring_bytes_max: 0, queue_bytes_max: 0 };
        Journal::new(parts, limits, no_callbacks()).upgrade().unwrap();
    }
}

/// Returns a journal in which `choose` selects an open file that refuses each write.
fn with_read_only(disk: &SimDisk, choose: fn(&mut OpenFiles) -> &mut Arc<dyn File>) -> Arc<Journal> {
    let limits = JournalLimits { ring_bytes_min: RING_BYTES, ring_bytes_max: 1 << 20, queue_bytes_max: 1 << 20 };
    let mut parts = JournalParts::format(disk, Path::new(DIR), &SeededRandom::new(1), &limits).unwrap();
    assert!(!Arc::ptr_eq(&parts.files.frames, &parts.files.checkpoints));
    *choose(&mut parts.files) = disk.open(Path::new(RING), OpenMode::Read).unwrap();
    Arc::new(Journal::new(parts, limits, no_callbacks()))
}

#[sim::test]
fn a_slow_growth_writes_whole_blocks_of_the_size_that_its_pace_allows() {
    let journal = with_read_only(&SimDisk::new(), |files| &mut files.frames);
    let mut sizes = Vec::new();
    let mut pace = |written| {
        sizes.push(written);
        Some(15_000)
    };
    journal.grow_slowly(&mut pace).unwrap();
    assert_eq!((sizes, journal.ring_usage().1), (vec![0, 16_384, 16_384, 16_384], 2 * RING_BYTES));
}

#[sim::test]
fn a_checkpoint_cannot_take_the_error_of_a_frame_because_they_share_no_open_file() {
    let journal = with_read_only(&SimDisk::new(), |files| &mut files.frames);
    journal.grow().unwrap();
    journal.renew_superblocks(1).unwrap();

    let disk = SimDisk::new();
    let journal = with_read_only(&disk, |files| &mut files.checkpoints);
    let running = journal.clone();
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(1));
    let writer = threads::spawn("yeoul-journal", move || running.run(&disk, &clock)).unwrap();
    journal.wait_durable(journal.submit(append(0, 10)).unwrap()).unwrap();
    assert!(journal.grow().is_err());
    journal.stop(false);
    writer.join().unwrap();
}
