//! Random histories of a small journal with overlapping frames: releases, wipes, a full disk, kills, power failures,
//! interrupted starts and lost superblocks.
//!
//! `JOURNAL_HISTORIES` is the number of seeds, and `SEED` the first one.

use std::collections::VecDeque;
use std::time::Duration;

use host::Random;
use host::sim::{DiskFault, SeededRandom, SimDisk, seeds};
use host::threads::sleep;
use sim::Schedule;

use super::RING;
use super::running::{FLUSH, Running, cloud_disk, lose_superblocks, set_flush};
use crate::journal::Lsn;

const RUNS: usize = 4;

struct History {
    seed: u64,
    disk: SimDisk,
    random: SeededRandom,
    ring_bytes: u64,
    /// Such a history has no full disk and no interrupted wipe, after which only a superblock knows the live frames.
    loses_superblocks: bool,
    next_number: i64,
    /// The entries that were acknowledged, or found by a start.
    durable: Vec<i64>,
    /// How many of them the journal may have released.
    released: usize,
    /// The entries that may or may not be on disk.
    pending: VecDeque<(Lsn, i64)>,
}

impl History {
    fn one_in(&self, cases: u64) -> bool {
        self.random.below(cases) == 0
    }

    fn start(&mut self) -> Running {
        while self.one_in(3) {
            self.disk.cut_power_after(self.random.below(4), self.random.below(100) as usize);
            let started = Running::start(&self.disk, self.ring_bytes);
            if let Ok(running) = &started {
                self.check(&running.found);
            }
            self.disk.lose_power(&self.random);
        }
        let running = Running::start(&self.disk, self.ring_bytes).unwrap();
        self.check(&running.found);
        running
    }

    /// A start must find the durable entries from some released one on, and then only the first pending ones.
    fn check(&mut self, found: &[i64]) {
        let is_pending = |number: &i64| self.pending.iter().any(|(_, pending)| pending == number);
        let (old, new) = found.split_at(found.iter().position(is_pending).unwrap_or(found.len()));
        let context = format!("seed {}: found {found:?} of {:?}, pending {:?}", self.seed, self.durable, self.pending);
        assert!(self.durable.ends_with(old) && old.len() >= self.durable.len() - self.released, "{context}");
        assert!(self.pending.iter().map(|(_, number)| number).take(new.len()).eq(new), "{context}");
        self.durable.extend(new);
        self.pending.clear();
    }

    fn note_acknowledgements(&mut self, running: &Running) {
        let is_durable = |(lsn, _): &mut (Lsn, i64)| matches!(running.journal.outcome(*lsn), Some(Ok(())));
        while self.pending.front_mut().is_some_and(is_durable) {
            self.durable.extend(self.pending.pop_front().map(|(_, number)| number));
        }
    }

    /// Does the work of the destager.
    fn checkpoint(&mut self, running: &Running) -> Option<()> {
        let journal = &running.journal;
        let has_failed = journal.failure().is_some();
        let up_to = journal.durable();
        self.note_acknowledgements(running);
        self.released = self.durable.len();
        journal.release(up_to).ok()?;

        if has_failed {
            journal.resume(&self.random).ok()?;
            self.pending.clear();
        }
        if journal.is_too_small() || (self.one_in(30) && journal.ring_usage().1 < 2 * self.ring_bytes) {
            journal.grow().ok()?;
        }
        if self.one_in(8) {
            journal.begin_wipe().ok()?;
            if self.loses_superblocks {
                self.await_wipe(running);
            }
        }
        Some(())
    }

    /// The writer can need space before it gets to the wipe.
    fn await_wipe(&mut self, running: &Running) {
        while running.journal.queue.lock().wipe_up_to.is_some() {
            sleep(FLUSH);
            let up_to = running.journal.durable();
            self.note_acknowledgements(running);
            self.released = self.durable.len();
            running.journal.release(up_to).unwrap();
            if running.journal.is_too_small() {
                running.journal.grow().unwrap();
            }
        }
    }

    fn serve(&mut self, running: &Running) {
        for _ in 0..self.random.below(120) {
            // Writes of different durations end in any order.
            set_flush(&self.disk, FLUSH + FLUSH * self.random.below(4) as u32 * u32::from(self.one_in(4)));
            let bytes_max = if self.one_in(40) { self.ring_bytes / 2 } else { self.ring_bytes / 16 };
            if let Ok(lsn) = running.submit(self.next_number, self.random.below(bytes_max) as usize) {
                self.pending.push_back((lsn, self.next_number));
            }
            self.next_number += 1;

            sleep(if self.one_in(60) { Duration::from_millis(100) } else { FLUSH / 3 });
            let (used, capacity) = running.journal.ring_usage();
            if used > capacity / 3 || running.journal.waits_for_space() || self.one_in(10) {
                self.checkpoint(running);
            }
        }
        self.note_acknowledgements(running);
    }

    fn run(mut self) {
        drop(Running::start(&self.disk, self.ring_bytes).unwrap());
        for _ in 0..RUNS {
            let running = self.start();
            if !self.loses_superblocks && self.one_in(3) {
                self.disk.fail_at_random(DiskFault::ShortWrite, RING, 15, self.random.next_u64());
            }
            self.serve(&running);

            if self.one_in(3) {
                self.disk.kill()
            } else {
                self.disk.lose_power(&self.random)
            }
            drop(running);
            self.disk.heal();
            if self.loses_superblocks && self.one_in(2) {
                lose_superblocks(&self.disk);
            }
        }
        self.start();
    }
}

#[test]
fn no_history_loses_an_acknowledged_entry_or_revives_a_lost_one() {
    for seed in seeds("JOURNAL_HISTORIES", 0..300) {
        Schedule::run(seed, 8, || {
            let history = History {
                seed,
                disk: cloud_disk(),
                random: SeededRandom::new(seed),
                ring_bytes: (64 * 1024) << (seed % 3),
                loses_superblocks: seed % 2 == 0,
                next_number: 0,
                durable: Vec::new(),
                released: 0,
                pending: VecDeque::new(),
            };
            history.run();
        });
    }
}
