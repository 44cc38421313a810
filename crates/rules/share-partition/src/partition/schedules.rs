//! Random schedules of members, writes, failures and leaders, checked against a model with one entry for each offset.
//!
//! `SHARE_SCHEDULES` sets their number, and `SEED` the first seed.
//!
//! - `one_lock`: no member receives a record that another member holds, or whose acceptance was confirmed.
//! - `counted`: delivery counts stay within the limit, and grow by one under one leader.
//! - `alone`: a last delivery has one record. Without a limit, so has each delivery from the third on.
//! - `in_order`: no start offset passes an unfinished record.
//! - `no_false_reset`: the leader never takes the result of its own writes for a reset.
//! - `key_order`: with key order, a member receives a record only if no leader can deliver an earlier record with its
//!   key again.
//! - `growth`: after a growth, a new partition waits for the stored start offset of its parent. No member holds or
//!   receives a record before that offset, and it reaches the end of a quiet parent.
//! - `no_early_retry`: with a back-off, no leader delivers a record before the step of its stored failure has passed.
//! - `bounded`: if records can pass waiting ones, the leader and the share coordinator keep about two ranges for each
//!   unfinished record, and with a delivery limit these stay within the limit of locks.
//! - `nothing_lost`: after the faults stop, each record is finished, and each dead record has its letter.

use std::collections::BTreeMap;

use host::sim::seeds;

use super::*;
use crate::{AcknowledgementBatch, Acknowledgements};

const MEMBERS: [&str; 3] = ["a", "b", "c"];
const STEPS: usize = 150;

/// SplitMix64.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: i64) -> i64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % limit.unsigned_abs()).cast_signed()
    }
}

#[derive(Clone, Default)]
struct Offset {
    is_deliverable: bool,
    /// `None` for a null key.
    key: Option<u64>,
    /// The member and the end of its lock.
    lock: Option<(&'static str, i64)>,
    /// The count of the last delivery by the current leader.
    deliveries: Option<i16>,
    /// The end of the wait after its last failure whose write was confirmed.
    retry_ms: i64,
    /// The earliest time at which its last delivery can have failed.
    failed_ms: i64,
    /// A member has accepted it or reported a gap, perhaps without a confirmation.
    may_be_accepted: bool,
    /// A member has rejected it, or it has reached the delivery limit.
    may_be_dead: bool,
    /// A member has received the confirmation of its acceptance or rejection.
    is_confirmed: bool,
    has_letter: bool,
    /// The write of its end has failed without key order, when the leader does not repeat it.
    ended_without_order: bool,
}

/// An acknowledgement that waits for its write: the offset, the type, and the lock before.
type Unconfirmed = (usize, i8, Option<(&'static str, i64)>);

struct World {
    dice: Dice,
    settings: Settings,
    uptime_ms: i64,
    log: Vec<LogBatch>,
    log_start: i64,
    offsets: Vec<Offset>,
    partition: SharePartition,
    queued: Vec<Unconfirmed>,
    writing: Option<(StateWrite, Vec<Unconfirmed>)>,
    stored_start: i64,
    /// The delivery count and the state. As in the share coordinator, the higher pair wins.
    stored: BTreeMap<i64, (i16, i8)>,
    /// Whether the group has had key order at any time.
    had_order: bool,
}

impl World {
    fn new(seed: u64) -> World {
        let mut dice = Dice(seed);
        let settings = Settings {
            lock_duration_ms: 100,
            deliveries_max: Some(1 + dice.below(6) as i16).filter(|limit| *limit > 1),
            locks_max: 5 + dice.below(40) as i32,
            has_dead_letters: dice.below(2) == 0,
            orders_keys: dice.below(2) == 0,
            retry_backoff_ms: (0..dice.below(4)).map(|_| dice.below(300) as u32).collect(),
            ..Settings::default()
        };
        let mut log = Vec::new();
        let mut offsets = Vec::new();
        while offsets.len() < 80 {
            let gap = if dice.below(8) == 0 { dice.below(9) as usize } else { 0 };
            let start = offsets.len() + gap;
            let is_deliverable = dice.below(8) > 0;
            offsets.resize(start, Offset::default());
            offsets.resize(start + 1 + dice.below(8) as usize, Offset { is_deliverable, ..Offset::default() });
            log.push(LogBatch { offsets: start as i64..offsets.len() as i64, is_deliverable });
        }
        let keys = 2 + dice.below(12);
        for model in offsets.iter_mut() {
            model.key = dice.below(keys).unsigned_abs().checked_sub(1);
        }
        let partition = SharePartition::restore(0, &[], &settings, 0);
        World {
            dice,
            had_order: settings.orders_keys,
            settings,
            uptime_ms: 0,
            log,
            log_start: 0,
            offsets,
            partition,
            queued: Vec::new(),
            writing: None,
            stored_start: 0,
            stored: BTreeMap::new(),
        }
    }

    fn step(&mut self) {
        let member = MEMBERS[self.dice.below(3) as usize];
        match self.dice.below(100) {
            0..24 => self.fetch(member),
            24 => {
                self.settings.orders_keys ^= true;
                self.had_order = true;
            }
            25..50 => self.acknowledge(member, None),
            50..66 => self.begin_write(),
            66..78 => self.end_write(true, true),
            78..80 => self.end_write(true, false),
            80..82 => self.end_write(false, false),
            82..88 => self.wait(),
            88..91 => self.close_session(member),
            91..96 => self.write_letters(),
            96..98 => self.change_leader(),
            98 => self.compact(),
            _ => self.delete_records(),
        }
        self.check_in_order(self.partition.start_offset().max(self.stored_start));
        let is_locked =
            |model: &Offset| model.is_deliverable && model.lock.is_some_and(|(_, end_ms)| end_ms > self.uptime_ms);
        assert!(!(self.log_start..self.stored_start).any(|offset| is_locked(&self.offsets[offset as usize])), "growth");
        assert!(self.partition.continues(self.stored_start, &self.stored_batches()), "no_false_reset");
        if self.settings.has_backoff() && !self.had_order {
            self.check_bounded();
        }
    }

    fn check_bounded(&self) {
        let runs = self.partition.runs.all();
        let held: i64 = runs.iter().filter(|run| run.lock().is_some() || run.is_waiting()).map(Run::len).sum();
        assert!(held <= i64::from(self.settings.locks_max) || self.settings.retries_without_end(), "bounded");

        // The share coordinator joins equal neighbors.
        for run in runs.iter().filter(|run| run.is_finished()) {
            let is_alike = |offset| self.stored.get(&offset) == Some(&(i16::MAX, 4));
            assert!(run.offsets.clone().all(is_alike), "bounded");
        }
    }

    /// Reads some of the missing keys. The broker cannot read every 17th record.
    fn read_keys(&mut self) {
        let Some(missing) = self.partition.missing_keys(&self.settings) else { return };
        let end = missing.end.min(missing.start + 1 + self.dice.below(30)).min(self.offsets.len() as i64);
        let key = |offset: i64| match self.offsets[offset as usize].key {
            Some(_) if offset % 17 == 16 => Key::Unknown,
            key => key.map_or(Key::Null, Key::Hash),
        };
        let records = (missing.start..end).filter(|offset| self.offsets[*offset as usize].is_deliverable);
        let read = LogKeys { offsets: missing.start..end, records: records.map(|it| (it, key(it))).collect() };
        match self.dice.below(12) {
            0 => self.end_write(true, true),
            1 => self.delete_records(),
            _ => {}
        }
        self.partition.add_keys(&read);
    }

    /// Returns the earlier records with the key of this record that a new leader would deliver.
    fn predecessors(&self, offset: i64) -> Vec<i64> {
        let key = self.offsets[offset as usize].key;
        let is_open = |earlier: &i64| {
            let model = &self.offsets[*earlier as usize];
            let is_stored = self.stored.get(earlier).is_some_and(|(_, state)| *state >= 2);
            model.is_deliverable && key.is_some() && model.key == key && !is_stored && !model.ended_without_order
        };
        (self.stored_start.max(self.log_start)..offset).filter(is_open).collect()
    }

    fn fetch(&mut self, member: &'static str) {
        self.read_keys();
        if self.settings.orders_keys {
            self.partition.store_idle_start();
        }
        let skips_lone_retries = self.dice.below(8) == 0;
        let readable = 0..self.offsets.len() as i64;
        let Some(offset) = self.partition.read_offset(readable, skips_lone_retries, &self.settings) else { return };
        // Other requests and writes can run during the read.
        if self.dice.below(4) == 0 {
            self.end_write(true, true);
        }
        let rest = &self.log[self.log.partition_point(|batch| batch.offsets.end <= offset)..];
        let batches = &rest[..rest.len().min(1 + self.dice.below(6) as usize)];
        let mode = if self.dice.below(2) == 0 { AcquireMode::RecordLimit } else { AcquireMode::BatchOptimized };
        let mut demand = Demand {
            member_id: member.into(),
            mode,
            records_max: 1 + self.dice.below(15),
            batch_size: self.dice.below(10),
            skips_lone_retries,
        };
        if self.settings.orders_keys {
            demand = self.partition.fair_share(&demand, 1 + self.dice.below(3) as usize, &self.settings);
        }
        let acquisition = self.partition.acquire(&demand, offset, batches, &self.settings, self.uptime_ms);
        assert!(mode == AcquireMode::BatchOptimized || acquisition.count <= demand.records_max, "record_limit");
        assert!(acquisition.ranges.is_sorted_by(|a, b| a.offsets.end <= b.offsets.start));
        for AcquiredRange { offsets, delivery_count } in acquisition.ranges {
            let is_alone = acquisition.count == 1 && !skips_lone_retries;
            assert!(is_alone || delivery_count < self.settings.deliveries_max.unwrap_or(3), "alone");
            assert!(offsets.start >= self.log_start && !offsets.is_empty());
            for offset in offsets.clone().filter(|_| self.settings.orders_keys) {
                assert_eq!(self.predecessors(offset), [], "key_order at {offset}");
            }
            for model in &mut self.offsets[offsets.start as usize..offsets.end as usize] {
                let is_locked = model.lock.is_some_and(|(_, end_ms)| end_ms > self.uptime_ms);
                assert!(model.is_deliverable && !is_locked && !model.is_confirmed, "one_lock");
                assert!(!self.settings.is_exhausted(delivery_count - 1), "counted");
                assert!(model.deliveries.is_none_or(|before| delivery_count == before + 1), "counted");
                assert!(self.uptime_ms >= model.retry_ms, "no_early_retry");
                model.lock = Some((member, self.uptime_ms + 100));
                model.failed_ms = self.uptime_ms;
                model.deliveries = Some(delivery_count);
                model.may_be_dead |= self.settings.is_exhausted(delivery_count);
            }
        }
    }

    fn holds(&self, member: &str, offset: usize) -> bool {
        self.offsets[offset].lock.is_some_and(|(holder, end_ms)| holder == member && end_ms > self.uptime_ms)
    }

    /// Acknowledges some of the member's records, and sometimes a record that it does not hold.
    fn acknowledge(&mut self, member: &'static str, kind: Option<i8>) {
        let held: Vec<_> = (0..self.offsets.len()).filter(|offset| self.holds(member, *offset)).collect();
        if held.is_empty() {
            return;
        }
        let first = held[self.dice.below(held.len() as i64) as usize];
        let extra = usize::from(kind.is_none() && self.dice.below(8) == 0);
        let length = (first..self.offsets.len()).take_while(|offset| self.holds(member, *offset)).count() + extra;
        let offsets = first..self.offsets.len().min(first + length.min(1 + self.dice.below(12) as usize));
        let count = if self.dice.below(2) == 0 { 1 } else { offsets.len() };
        let types: Vec<_> =
            (0..count).map(|_| kind.unwrap_or([0, 1, 1, 1, 2, 2, 2, 3, 4][self.dice.below(9) as usize])).collect();
        let batch = AcknowledgementBatch {
            first_offset: first as i64,
            last_offset: offsets.end as i64 - 1,
            types: types.clone(),
        };
        let acknowledgements = Acknowledgements::new(vec![batch], true).expect("the batch is well-formed");
        let is_valid =
            offsets.clone().all(|offset| self.holds(member, offset) || (offset as i64) < self.partition.start_offset());
        let result = self.partition.acknowledge(member, &acknowledgements, &self.settings, self.uptime_ms);
        assert_eq!(result.is_ok(), is_valid, "one_lock");
        // The leader ignores an extra offset below its start offset, so a renewal does not restore an expired lock.
        let verdicts = offsets.zip(types.into_iter().cycle());
        for (offset, kind) in verdicts.filter(|(offset, _)| is_valid && held.contains(offset)) {
            let model = &mut self.offsets[offset];
            model.may_be_accepted |= kind <= 1;
            model.may_be_dead |= kind == 3;
            model.failed_ms = self.uptime_ms;
            match kind {
                4 => model.lock = model.lock.map(|(holder, _)| (holder, self.uptime_ms + 100)),
                _ => self.queued.push((offset, kind, model.lock.take())),
            }
        }
    }

    fn begin_write(&mut self) {
        if let Some(write) = self.partition.begin_write(&self.settings) {
            assert!(self.writing.is_none());
            self.writing = Some((write, std::mem::take(&mut self.queued)));
        }
    }

    /// A write can take effect although its response is lost.
    fn end_write(&mut self, takes_effect: bool, is_confirmed: bool) {
        let Some((write, acknowledged)) = self.writing.take() else { return };
        if takes_effect {
            assert!(write.start_offset >= self.stored_start, "in_order");
            self.stored_start = write.start_offset;
            for batch in &write.batches {
                for offset in batch.first_offset..=batch.last_offset {
                    let stored = self.stored.entry(offset).or_default();
                    *stored = (batch.delivery_count, batch.delivery_state).max(*stored);
                }
            }
        }
        let given_up = write.batches.iter().filter(|it| it.delivery_state == 4 && self.partition.keys.is_none());
        for offset in given_up.flat_map(|batch| batch.first_offset..=batch.last_offset) {
            self.offsets[offset as usize].ended_without_order |= !takes_effect;
        }
        self.partition.end_write(&write, is_confirmed, &self.settings);
        let is_released = |batch: &StateBatch| batch.delivery_state == 0 && batch.delivery_count > 0;
        for batch in write.batches.iter().filter(|batch| is_confirmed && is_released(batch)) {
            let steps_ms = &self.settings.retry_backoff_ms;
            let step_ms = steps_ms.get(batch.delivery_count as usize - 1).or(steps_ms.last()).copied().unwrap_or(0);
            for model in &mut self.offsets[batch.first_offset as usize..=batch.last_offset as usize] {
                model.retry_ms = model.failed_ms + i64::from(step_ms);
            }
        }
        if is_confirmed && self.settings.has_backoff() && !self.had_order {
            let mut pairs = self.partition.runs.all().windows(2);
            assert!(pairs.all(|pair| !pair.iter().all(Run::is_finished)), "bounded");
        }
        for (offset, kind, lock) in acknowledged {
            let model = &mut self.offsets[offset];
            model.is_confirmed |= is_confirmed && kind != 2;
            model.lock = lock.filter(|_| !is_confirmed);
        }
    }

    fn wait(&mut self) {
        self.uptime_ms += self.dice.below(80);
        self.partition.expire_locks(&self.settings, self.uptime_ms);
        self.partition.end_waits(&self.settings, self.uptime_ms);
    }

    fn close_session(&mut self, member: &str) {
        self.partition.release_member(member, &self.settings, self.uptime_ms);
        let unconfirmed =
            self.queued.iter_mut().chain(self.writing.iter_mut().flat_map(|(_, acknowledged)| acknowledged));
        for lock in unconfirmed.map(|(.., lock)| lock).chain(self.offsets.iter_mut().map(|model| &mut model.lock)) {
            lock.take_if(|(holder, _)| *holder == member);
        }
    }

    fn write_letters(&mut self) {
        for dead in self.partition.dead_records() {
            for model in &mut self.offsets[dead.first_offset as usize..=dead.last_offset as usize] {
                assert!(model.may_be_dead);
                model.has_letter = true;
            }
            self.partition.archive(&dead);
        }
    }

    fn change_leader(&mut self) {
        let takes_effect = self.dice.below(2) == 0;
        self.end_write(takes_effect, false);
        self.partition =
            SharePartition::restore(self.stored_start, &self.stored_batches(), &self.settings, self.uptime_ms);
        self.partition.set_log_start(self.log_start);
        self.queued.clear();
        for model in &mut self.offsets {
            model.lock = None;
            model.deliveries = None;
        }
    }

    fn stored_batches(&self) -> Vec<StateBatch> {
        let batches = self.stored.range(self.stored_start..).map(|(&offset, &(delivery_count, delivery_state))| {
            StateBatch { first_offset: offset, last_offset: offset, delivery_state, delivery_count }
        });
        batches.collect()
    }

    fn compact(&mut self) {
        let index = self.dice.below(self.log.len() as i64) as usize;
        if index + 1 < self.log.len() {
            for offset in self.log.remove(index).offsets {
                self.offsets[offset as usize].is_deliverable = false;
            }
        }
    }

    fn delete_records(&mut self) {
        self.log_start = (self.log_start + self.dice.below(10)).min(self.offsets.len() as i64);
        self.partition.set_log_start(self.log_start);
    }

    fn check_in_order(&self, start_offset: i64) {
        for model in &self.offsets[self.log_start as usize..start_offset as usize] {
            let is_dead = model.may_be_dead && (model.has_letter || !self.settings.has_dead_letters);
            assert!(!model.is_deliverable || model.may_be_accepted || is_dead, "in_order");
        }
    }

    fn finish(&mut self) {
        for _ in 0..2_000 {
            self.fetch("a");
            self.acknowledge("a", Some(1));
            self.write_letters();
            self.begin_write();
            self.end_write(true, true);
            self.wait();
            let start_offset =
                if self.settings.orders_keys { self.stored_start } else { self.partition.start_offset() };
            if start_offset == self.offsets.len() as i64 {
                return self.check_in_order(self.partition.start_offset());
            }
        }
        panic!("nothing_lost or growth: {:?}", self.partition);
    }
}

#[test]
fn random_schedules_keep_the_invariants() {
    for seed in seeds("SHARE_SCHEDULES", 0..200) {
        let run = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            for _ in 0..STEPS {
                world.step();
            }
            world.finish();
        });
        assert!(run.is_ok(), "replay with SEED={seed} SHARE_SCHEDULES=1");
    }
}
