//! Writes random entries of all sizes to a small ring. Each entry must fit, and no frame may overwrite another.

use std::collections::VecDeque;

use host::sim::SeededRandom;

use super::*;
use crate::journal::layout::{Layout, records_bytes_max};

const BLOCK: u64 = 4096;
const MIXES: u64 = 10_000;
const ENTRIES: u64 = 40;

/// A ring, and the state of the writer and the destager.
struct Journal {
    ring: Ring,
    superblock: Superblock,
    ring_bytes_max: u64,
    /// The last complete entry.
    durable: u64,
    /// The frames that the ring must not overwrite.
    frames: VecDeque<FrameMark>,
}

impl Journal {
    fn new(ring_bytes: u64, ring_bytes_max: u64) -> Journal {
        let superblock = Superblock {
            journal_id: 1,
            number: 1,
            tail_position: RING_START,
            tail_sequence: 1,
            tail_lsn: 1,
            session: 1,
        };
        let ring = Ring::empty(ring_bytes, RING_START, 1);
        Journal { ring, superblock, ring_bytes_max, durable: 0, frames: VecDeque::new() }
    }

    /// Simulates a checkpoint that includes all entries up to `up_to`.
    fn checkpoint(&mut self, up_to: u64) {
        if let Some(superblock) = self.ring.superblock_after(Lsn(up_to), &self.superblock) {
            self.superblock = superblock;
        }
        self.ring.release(Lsn(up_to));
        self.frames.retain(|frame| frame.last_lsn > up_to);
    }

    fn grow(&mut self, needed_bytes: u64) {
        if let Some(larger) = self.ring.larger_capacity(needed_bytes, self.ring_bytes_max) {
            self.ring.grow(larger);
        }
    }

    /// Simulates the destager, which can run at any time.
    fn destage(&mut self, random: &SeededRandom) {
        match random.below(8) {
            0 => self.checkpoint(self.durable),
            1 => self.checkpoint(self.durable.saturating_sub(random.below(5))),
            2 if random.below(20) == 0 => self.grow(0),
            _ => {}
        }
    }

    /// Simulates the destager while the writer waits for free space.
    fn free_space(&mut self, layout: Layout) {
        if self.ring.has_space_for(layout.frames()) {
            return;
        }
        if layout.ring_bytes() > self.ring.capacity() {
            self.grow(layout.ring_bytes());
        }
        self.checkpoint(self.durable);
    }

    fn write_frame(&mut self, bytes: u64, context: &str) {
        let position = self.ring.position_for(bytes);
        let position = position.unwrap_or_else(|| panic!("{context}: no space for a frame"));
        assert!(position + bytes <= RING_START + self.ring.capacity(), "{context}: beyond the end of the ring");
        for frame in &self.frames {
            let is_apart = position + bytes <= frame.position || frame.position + frame.bytes <= position;
            assert!(is_apart, "{context}: a frame at {position} overwrites {frame:?}");
        }
        let sequence = self.ring.next_sequence();
        let last_lsn = self.durable + 1;
        let mark = FrameMark { position, bytes, sequence, last_lsn, session: 1 };
        self.ring.push(mark);
        self.frames.push_back(mark);
    }

    /// Simulates a crash during a write. The unfinished entry is lost, but its first frame can be intact on disk. The
    /// next recovery searches for a frame after the last one, and then at the start of the ring. It must not find the
    /// lost frame before the next one that is written.
    fn crash(&mut self, next: Layout, context: &str) {
        let lost = self.frames.iter().find(|frame| frame.last_lsn > self.durable).copied();
        self.frames.retain(|frame| frame.last_lsn <= self.durable);
        let capacity = self.ring.capacity();
        let frames = self.frames.iter().copied().collect();
        self.ring = Ring::with(capacity, &self.superblock, frames);
        let searched_first = self.ring.head;
        self.free_space(next);
        let first = next.frames().next().and_then(|bytes| self.ring.position_for(bytes));
        let is_hidden = lost.is_none_or(|lost| first == Some(searched_first) || first == Some(lost.position));
        assert!(is_hidden, "{context}: {lost:?} is found before the frame at {first:?}");
    }
}

/// Returns a size that is slightly below or above the ring, half of it, its free space, or a part of it.
fn entry_bytes(journal: &Journal, random: &SeededRandom) -> usize {
    let capacity = journal.ring.capacity();
    let free = capacity - journal.ring.used_bytes();
    let near = [capacity, capacity / 2, free, free / 2, capacity / 4, BLOCK, random.below(capacity) + 1];
    let near = near[random.below(near.len() as u64) as usize];
    let apart = [0, 1, 64, 65, BLOCK, random.below(3 * BLOCK)][random.below(6) as usize];
    let bytes = if random.below(2) == 0 { near + apart } else { near.saturating_sub(apart) };
    (bytes.max(1) as usize).min(records_bytes_max(journal.ring_bytes_max))
}

fn run_mix(seed: u64) {
    let random = SeededRandom::new(seed);
    let ring_bytes = (4 + random.below(60)) * BLOCK;
    let mut journal = Journal::new(ring_bytes, (1024 + random.below(1024)) * BLOCK);
    for number in 0..ENTRIES {
        let layout = Layout::new(entry_bytes(&journal, &random), journal.ring.capacity());
        let context = format!("seed {seed}, entry {number}, {layout:?}");
        journal.free_space(layout);
        assert!(journal.ring.has_space_for(layout.frames()), "{context}: the writer would wait forever");
        let cut = random.below(100) as usize;
        for bytes in layout.frames().take(cut) {
            journal.destage(&random);
            journal.write_frame(bytes, &context);
        }
        if cut < layout.frames().count() {
            let next = Layout::new(entry_bytes(&journal, &random), journal.ring.capacity());
            journal.crash(next, &context);
        } else {
            journal.durable += 1;
        }
    }
}

#[test]
fn every_entry_fits_into_a_small_ring_after_any_other_entries() {
    (0..MIXES).for_each(run_mix);
}
