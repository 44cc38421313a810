//! Records with old timestamps stay for a while after their arrival, and nothing renews that time.

#![allow(clippy::unwrap_used, reason = "a test may stop here")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{ManualClock, SeededRandom, SimDisk};
use host::{Clock, Host};
use protocol::compression::Compression;
use protocol::records::BatchBuilder;
use storage::{AppendInfo, Cleaner, CleanerSettings, CompactionRules, Log, LogConfig, LogDir, RetentionRules};

use crate::support::*;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const IN_SECONDS: i64 = NOW_MS / 1000;
const LAST_YEAR: i64 = NOW_MS - 365 * DAY_MS;

/// A log on a simulated disk, with its own clock.
struct Machine {
    disk: SimDisk,
    clock: Arc<ManualClock>,
    dir: Arc<LogDir>,
    log: Arc<Log>,
}

fn days(days: i64) -> LogConfig {
    let retention = RetentionRules { ms: Some(days * DAY_MS), ..LogConfig::default().retention };
    LogConfig { retention, ..small_segments() }
}

impl Machine {
    fn new(config: LogConfig) -> Machine {
        Machine::open(SimDisk::new(), Arc::new(ManualClock::new(NOW_MS)), config)
    }

    fn open(disk: SimDisk, clock: Arc<ManualClock>, config: LogConfig) -> Machine {
        disk.set_now_ms(clock.now_ms());
        let (dir, _) = LogDir::open(host_at(&disk, 1, &clock), Path::new(DIR), small_options()).unwrap();
        let log = dir.lead_log(&id("t", 0), config).unwrap();
        Machine { disk, clock, dir, log }
    }

    fn host(&self) -> Host {
        host_at(&self.disk, 2, &self.clock)
    }

    fn append(&self, key: &str, timestamp: i64) {
        let batch = BatchBuilder::new(0, Compression::None).append(timestamp, Some(key.as_bytes()), Some(b"x"), &[]);
        let appended = self.log.append(batch.build(), AppendInfo { now_ms: self.clock.now_ms(), ..info() }).unwrap();
        appended.pending.wait().unwrap();
    }

    /// Sets the clock to this time after `NOW_MS`.
    fn wait_until(&self, ms: i64) {
        self.clock.advance(Duration::from_millis((NOW_MS + ms - self.clock.now_ms()).try_into().unwrap()));
        self.disk.set_now_ms(self.clock.now_ms());
    }

    /// Returns the log start offset after a check at this time after `NOW_MS`.
    fn start_at(&self, ms: i64) -> i64 {
        self.wait_until(ms);
        self.dir.checkpoint().unwrap();
        self.dir.apply_retention().unwrap();
        self.log.local_log_start_offset()
    }

    #[track_caller]
    fn assert_first_record_stays_for(&self, days: i64) {
        assert_eq!([days * DAY_MS, days * DAY_MS + 1].map(|ms| self.start_at(ms)), [0, 1]);
    }
}

#[sim::test]
fn old_records_stay_for_seven_days_at_most_and_those_of_1970_for_the_whole_retention() {
    for (timestamp, retention, stay) in [(LAST_YEAR, 2, 2), (LAST_YEAR, 90, 7), (IN_SECONDS, 90, 90), (NOW_MS, 90, 90)]
    {
        let machine = Machine::new(days(retention));
        machine.append("a", timestamp);
        machine.assert_first_record_stays_for(stay);
        assert_eq!(machine.disk.files("yeoul.arrivals").is_empty(), timestamp == NOW_MS);
    }
}

#[sim::test]
fn a_lower_retention_a_size_limit_and_the_rule_of_kafka_free_the_disk() {
    let rules = days(90).retention;
    let lower = RetentionRules { ms: Some(999), ..rules };
    let by_size = RetentionRules { bytes: Some(0), ..rules };
    for retention in [lower, by_size, RetentionRules { counts_arrival: false, ..rules }] {
        let machine = Machine::new(days(90));
        machine.append("a", IN_SECONDS);
        assert_eq!(machine.start_at(1_000), 0);
        machine.log.update_config(LogConfig { retention, ..days(90) });
        assert_eq!(machine.start_at(1_000), 1, "{retention:?}");
    }
}

#[sim::test]
fn a_restart_and_a_crash_neither_forget_nor_renew_an_arrival() {
    for crashes in [false, true] {
        let machine = Machine::new(days(30));
        machine.append("a", LAST_YEAR);
        if crashes {
            machine.disk.lose_power(&SeededRandom::new(1));
        } else {
            machine.dir.close().unwrap();
        }

        let Machine { disk, clock, dir, log } = machine;
        drop((dir, log));
        clock.advance(Duration::from_millis(3 * DAY_MS as u64));
        Machine::open(disk, clock, days(30)).assert_first_record_stays_for(7);
    }
}

#[sim::test]
fn a_producer_that_keeps_sending_seconds_does_not_hold_its_first_records_for_ever() {
    let machine = Machine::new(days(2));
    for day in 0..4 {
        machine.wait_until(day * DAY_MS);
        machine.append("a", IN_SECONDS + day * DAY_MS / 1000);
    }
    assert_eq!([4 * DAY_MS, 4 * DAY_MS + 1].map(|ms| machine.start_at(ms)), [0, 3]);
}

#[sim::test]
fn a_compaction_does_not_renew_an_arrival() {
    let compaction = CompactionRules { min_cleanable_dirty_ratio: 0.0, ..CompactionRules::default() };
    let machine = Machine::new(LogConfig { compacted: true, compaction, segment_ms: 1, ..days(30) });
    for (day, key) in (0..).zip(["a", "b", "b", "c"]) {
        machine.wait_until(day * DAY_MS);
        machine.append(key, LAST_YEAR);
    }
    machine.dir.checkpoint().unwrap();

    let cleaner = Cleaner::new(machine.host(), vec![machine.dir.clone()], CleanerSettings::default);
    let report = cleaner.clean_filthiest().unwrap();
    assert!(report.bytes_after < report.bytes_before);
    machine.assert_first_record_stays_for(7);
}

#[sim::test]
fn a_move_does_not_renew_an_arrival() {
    let machine = Machine::new(days(30));
    machine.append("a", LAST_YEAR);
    machine.wait_until(3 * DAY_MS);

    let (dir, _) = LogDir::open(machine.host(), Path::new("/other"), small_options()).unwrap();
    let copy = dir.create_future_log(&id("t", 0), days(30), 0).unwrap();
    while machine.log.copy_to(&copy).unwrap() > 0 {}
    let log = dir.promote_future_log(&id("t", 0).topic_partition()).unwrap().unwrap();
    log.become_leader(info().leader_epoch).unwrap();
    Machine { dir, log, ..machine }.assert_first_record_stays_for(7);
}

#[sim::test]
fn a_new_replica_keeps_the_arrival_of_its_leader_and_invents_none() {
    let leader = Machine::new(days(30));
    leader.append("a", LAST_YEAR);
    let (_, batch) = read_all(&leader.log, 0).remove(0);

    let replica_with = |arrivals: &[_]| {
        let replica = Machine::new(days(30));
        replica.wait_until(3 * DAY_MS);
        replica.log.become_follower(4).unwrap();
        replica.log.append_fetched_with(batch.clone(), arrivals, 4).unwrap().wait().unwrap();
        replica.log.become_leader(5).unwrap();
        replica
    };
    replica_with(&leader.log.arrivals_from(0)).assert_first_record_stays_for(7);
    assert_eq!(replica_with(&[]).start_at(3 * DAY_MS), 1);
}
