//! Retention by age never deletes a record too early, even if indexes are damaged (KAFKA-20979).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use host::sim::{ManualClock, SeededRandom, SimDisk};
use host::{Clock, Disk, OpenMode};
use proptest::prelude::*;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, TimestampType};
use sim::Schedule;
use storage::{AppendInfo, Log, LogConfig, LogDir, OffsetSpec, RetentionRules};

use crate::support::*;

const HOUR_MS: i64 = 60 * 60 * 1000;
const RETENTION_MS: i64 = 24 * HOUR_MS;

/// How a broker stops.
#[derive(Clone, Copy, Debug)]
enum End {
    Stop,
    Kill,
    PowerLoss,
}

/// Damage to an index file while no broker runs. The numbers are percentages of its size.
#[derive(Clone, Copy, Debug)]
enum Damage {
    Cut(u64),
    /// Apache Kafka 4.1 to 4.3.1 leaves such indexes if the power fails after a clean shutdown.
    Padded(u64),
    Changed(u64, u8),
    Gone,
}

#[derive(Clone, Debug)]
enum Step {
    /// Records whose timestamps are this many hours old.
    Append(Vec<i64>),
    PassHours(u64),
    Restart(End, Vec<(prop::sample::Index, Damage)>),
    Retain,
}

struct Machine {
    disk: SimDisk,
    clock: Arc<ManualClock>,
    config: LogConfig,
    seed: u64,
    /// Timestamps by offset.
    timestamps: Vec<i64>,
}

impl Machine {
    fn new(timestamp_type: TimestampType) -> Machine {
        let disk = SimDisk::new();
        disk.set_now_ms(NOW_MS);
        let retention = RetentionRules { delete: true, ms: Some(RETENTION_MS), bytes: None, counts_arrival: false };
        let config = LogConfig {
            retention,
            timestamp_type,
            segment_bytes: 1_500,
            index_interval_bytes: 100,
            file_delete_delay_ms: 0,
            ..small_segments()
        };
        Machine { disk, clock: Arc::new(ManualClock::new(NOW_MS)), config, seed: 0, timestamps: Vec::new() }
    }

    fn start(&mut self) -> (Arc<LogDir>, Arc<Log>) {
        self.seed += 1;
        let host = host_at(&self.disk, self.seed, &self.clock);
        let kept = LogConfig { retention: RetentionRules::KEEP, ..self.config.clone() };
        let options = storage::LogDirOptions { default_config: kept, ..small_options() };
        let (dir, _) = LogDir::open(host, Path::new(DIR), options).expect("the directory opens");
        let log = dir.lead_log(&id("t", 0), self.config.clone()).expect("the log opens");
        (dir, log)
    }

    fn append(&mut self, log: &Arc<Log>, ages_hours: &[i64]) {
        let now_ms = self.clock.now_ms();
        for age in ages_hours {
            let created = now_ms - age * HOUR_MS;
            let batch = BatchBuilder::new(0, Compression::None).append(created, None, Some(&[7; 100]), &[]).build();
            // Accept any timestamp.
            let info = AppendInfo { now_ms: now_ms.max(created), ..info() };
            let appended = log.append(batch, info).expect("the append succeeds");
            appended.pending.wait().expect("the disk works");
            let is_created = self.config.timestamp_type == TimestampType::CreateTime;
            self.timestamps.push(if is_created { created } else { info.now_ms });
        }
    }

    fn end(&mut self, (dir, log): (Arc<LogDir>, Arc<Log>), end: End) {
        match end {
            End::Stop => dir.close().expect("the disk works"),
            End::Kill => self.disk.kill(),
            End::PowerLoss => self.disk.lose_power(&SeededRandom::new(self.seed)),
        }
        drop((dir, log));
    }

    fn damage(&self, damages: &[(prop::sample::Index, Damage)]) {
        let dir = Path::new(DIR).join("t-0");
        // A power failure can remove the directory of a log that never had a record.
        let Ok(entries) = self.disk.list(&dir) else { return };
        let is_index = |name: &String| name.ends_with(".timeindex") || name.ends_with(".index");
        let mut names: Vec<String> = entries.into_iter().map(|entry| entry.name).filter(is_index).collect();
        names.sort();
        for (which, damage) in damages.iter().filter(|_| !names.is_empty()) {
            let name = which.get(&names);
            damage_file(&self.disk, &dir.join(name), *damage, name.ends_with(".timeindex"));
        }
    }

    /// Returns the offset of the first record that must exist.
    fn first_covered(&self) -> i64 {
        let now_ms = self.clock.now_ms();
        let is_covered = |timestamp: &i64| now_ms - timestamp <= RETENTION_MS;
        let first = self.timestamps.iter().position(is_covered).unwrap_or(self.timestamps.len());
        i64::try_from(first).expect("few records")
    }
}

fn damage_file(disk: &SimDisk, path: &Path, damage: Damage, is_time_index: bool) {
    let Ok(file) = disk.open(path, OpenMode::Existing) else { return };
    let len = file.len().expect("the disk works");
    let entry_bytes = if is_time_index { 12 } else { 8 };
    match damage {
        Damage::Cut(part) => file.set_len(len * part / 100 / entry_bytes * entry_bytes).expect("the disk works"),
        Damage::Padded(part) => file.set_len(len + part * entry_bytes).expect("the disk works"),
        // Offset indexes are checked against the log anyway.
        Damage::Changed(part, byte) if is_time_index && len > 0 => {
            file.write_all_at(&[byte], (len - 1) * part / 100).expect("the disk works");
        }
        Damage::Changed(..) => {}
        Damage::Gone => disk.remove_file(path).expect("it exists"),
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let end = prop_oneof![3 => Just(End::Stop), 1 => Just(End::Kill), 1 => Just(End::PowerLoss)];
    let damage = prop_oneof![
        (0..100_u64).prop_map(Damage::Cut),
        (1..50_u64).prop_map(Damage::Padded),
        (0..=100_u64, any::<u8>()).prop_map(|(at, byte)| Damage::Changed(at, byte)),
        Just(Damage::Gone),
    ];
    let damages = prop::collection::vec((any::<prop::sample::Index>(), damage), 0..6);
    let step = prop_oneof![
        4 => prop::collection::vec(0..40_i64, 1..30).prop_map(Step::Append),
        2 => (1..20_u64).prop_map(Step::PassHours),
        3 => (end, damages).prop_map(|(end, damages)| Step::Restart(end, damages)),
        3 => Just(Step::Retain),
    ];
    prop::collection::vec(step, 1..16)
}

/// Runs the steps with the threads in an order that follows from the seed.
fn run(steps: &[Step], is_append_time: bool) -> Result<(), TestCaseError> {
    let kind = if is_append_time { TimestampType::LogAppendTime } else { TimestampType::CreateTime };
    let mut machine = Machine::new(kind);
    let mut running = machine.start();
    for step in steps {
        match step {
            Step::Append(ages) => machine.append(&running.1, ages),
            Step::PassHours(hours) => machine.clock.advance(Duration::from_secs(hours * 3600)),
            Step::Restart(end, damages) => {
                machine.end(running, *end);
                machine.damage(damages);
                running = machine.start();
            }
            Step::Retain => _ = running.0.apply_retention().expect("the disk works"),
        }
        let start = running.1.local_log_start_offset();
        let end = running.1.log_end_offset();
        prop_assert!(start <= machine.first_covered(), "after {step:?}: {start} > {}", machine.first_covered());
        prop_assert_eq!(end, machine.timestamps.len() as i64);
    }
    let largest = machine.timestamps[running.1.local_log_start_offset() as usize..].iter().max();
    let found = running.1.offset_for_timestamp(OffsetSpec::MaxTimestamp).expect("it exists");
    prop_assert_eq!(found.map(|found| found.timestamp), largest.copied());
    machine.clock.advance(Duration::from_secs(100 * 3600));
    // Retention by age only applies to segments.
    running.0.checkpoint().expect("the disk works");
    running.0.apply_retention().expect("the disk works");
    prop_assert_eq!(running.1.local_log_start_offset(), machine.timestamps.len() as i64);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn no_record_expires_early_and_all_expire_in_the_end(
        steps in steps(),
        is_append_time in any::<bool>(),
        seed in any::<u64>(),
    ) {
        Schedule::run(seed, 8, || run(&steps, is_append_time))?;
    }
}
