//! Damage to a journal that was left by a crash, bit by bit.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use host::sim::{ManualClock, SeededRandom, SimDisk};
use host::{Disk, Host, OpenMode};
use protocol::Uuid;
use protocol::compression::Compression;
use protocol::records::BatchBuilder;

use super::file::RING_START;
use super::frame::{FrameHeader, HEADER_BYTES};
use super::{FoundJournal, Journal, JournalCallbacks, JournalLimits, Recovered};
use crate::files::TopicIdPartition;
use crate::log::{AppendInfo, LogConfig};
use crate::log_dir::{LogDir, LogDirOptions};
use crate::producers::Origin;

const DIR: &str = "/data";
const RING: &str = "/data/yeoul.journal/ring";

fn batch(number: u8, value_bytes: usize) -> Bytes {
    let value = vec![number; value_bytes];
    BatchBuilder::new(0, Compression::None).append(1, None, Some(&value), &[]).build()
}

/// Creates a journal with one frame for each batch. None of the frames is released.
fn journal(value_bytes: &[usize]) -> SimDisk {
    let disk = SimDisk::new();
    let host = Host {
        disk: Arc::new(disk.process()),
        clock: Arc::new(ManualClock::new(1)),
        random: Arc::new(SeededRandom::new(1)),
    };
    let options = LogDirOptions { journal_bytes_min: 64 * 1024, ..LogDirOptions::default() };
    let (dir, _) = LogDir::open(host, Path::new(DIR), options).unwrap();
    let _held = disk.hold_writes(".log");
    let logs = [0, 1].map(|partition| {
        let id = TopicIdPartition::new("topic", Uuid([7; 16]), partition);
        let log = dir.create_log(&id, LogConfig::default()).unwrap();
        log.become_leader(3).unwrap();
        log
    });
    let info = AppendInfo { leader_epoch: 3, now_ms: 1, origin: Origin::Client };
    for (number, value_bytes) in value_bytes.iter().enumerate() {
        let appended = logs[number % 2].append(batch(number as u8, *value_bytes), info).unwrap();
        appended.pending.wait().unwrap();
    }
    disk.kill();
    disk
}

fn read(disk: &SimDisk) -> Recovered {
    FoundJournal::read(disk, Path::new(DIR)).unwrap().expect("there is a journal").recovered
}

/// Returns the positions and payload sizes of the frames.
fn frames(disk: &SimDisk) -> Vec<(u64, usize)> {
    let file = disk.open(Path::new(RING), OpenMode::Read).unwrap();
    let (mut frames, mut position) = (Vec::new(), RING_START);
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
    let (whole, frames) = (read(&disk).entries, frames(&disk));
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
    let (whole, frames) = (read(&disk).entries, frames(&disk));
    for (damaged, (position, payload_bytes)) in frames.iter().enumerate().take(3) {
        let in_records = position + (HEADER_BYTES + payload_bytes - 8) as u64;
        for byte in [in_records, *position, position + 45] {
            [0, 2, 5].into_iter().for_each(|bit| flip(&disk, byte, bit));
            let Recovered { entries, gaps, .. } = read(&disk);
            let mut expected = whole.clone();
            let lost = expected.remove(damaged);
            assert_eq!(entries, expected, "frame {damaged}, byte {byte}");
            assert_eq!((gaps.len(), gaps[0].before, gaps[0].entries), (1, damaged, 1));
            let reported: Vec<_> = gaps[0].damaged.iter().map(|it| (&it.log, it.offsets.clone())).collect();
            assert_eq!(reported, [(&lost.log, lost.offset..lost.end_offset())]);
            [0, 2, 5].into_iter().for_each(|bit| flip(&disk, byte, bit));
        }
    }
}

#[sim::test]
fn the_journal_can_be_read_without_its_superblocks() {
    let disk = journal(&[10, 300, 40, 1]);
    let whole = read(&disk).entries;
    for byte in [10, 20, 4096 + 10, 4096 + 20] {
        [1, 3, 4].into_iter().for_each(|bit| flip(&disk, byte, bit));
    }
    let recovered = read(&disk);
    assert_eq!((recovered.entries, recovered.gaps), (whole, vec![]));
}

#[sim::test]
fn a_large_entry_with_a_damaged_part_is_one_gap() {
    // Frames of this small ring have at most 16 KiB.
    let disk = journal(&[10, 40_000, 20, 1]);
    let (whole, frames) = (read(&disk).entries, frames(&disk));
    assert!(frames.len() > 5);
    for (position, _) in &frames[1..4] {
        [0, 2, 5].into_iter().for_each(|bit| flip(&disk, position + 200, bit));
        let Recovered { entries, gaps, .. } = read(&disk);
        assert_eq!(entries, [&whole[..1], &whole[2..]].concat());
        assert_eq!((gaps.len(), gaps[0].before, gaps[0].entries), (1, 1, 1), "{gaps:?}");
        [0, 2, 5].into_iter().for_each(|bit| flip(&disk, position + 200, bit));
    }
}

#[sim::test]
fn a_superblock_that_was_lost_is_stored_again_with_the_start_of_an_entry() {
    // The first frame of a large entry is overwritten, so the ring starts in the middle of the entry.
    let disk = journal(&[40_000, 20]);
    let whole = read(&disk).entries;
    for byte in [0, 10, 20, 4096, 4096 + 10, 4096 + 20, RING_START, RING_START + 10, RING_START + 20] {
        [1, 3, 4].into_iter().for_each(|bit| flip(&disk, byte, bit));
    }
    for _ in 0..2 {
        let found = FoundJournal::read(&disk, Path::new(DIR)).unwrap().expect("there is a journal");
        assert_eq!((&found.recovered.entries[..], &found.recovered.gaps[..]), (&whole[1..], &[][..]));
        let parts = found.open(&disk, Path::new(DIR)).unwrap();
        let callbacks = JournalCallbacks {
            needs_wipe: Box::new(|| ()),
            needs_space: Box::new(|| {}),
            written: Box::new(|_, _| {}),
            announced: Box::new(|| {}),
        };
        let limits = JournalLimits { ring_bytes_min: 0, ring_bytes_max: 0, queue_bytes_max: 0 };
        Journal::new(parts, limits, callbacks).upgrade().unwrap();
    }
}
