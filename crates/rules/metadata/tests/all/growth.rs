//! The rules of a growth that keeps the order of keys.

use std::collections::BTreeMap;

use metadata::growth::{Growth, PARENTS_MAX, Reader, Step, is_streams_application};
use proptest::prelude::*;
use protocol::Uuid;

const ID: Uuid = Uuid([7; 16]);
const HOUR_MS: i64 = 3_600_000;

/// From 2 to 4 and then to 8 partitions, with a delay of 1 second.
fn grown_twice(ends: &str) -> Growth {
    Growth::parse(ID, &format!("{ID}:2:4:0:1000,{ID}:4:8:5000:1000"), ends).expect("the steps are valid")
}

fn awaited(growth: &Growth, partition: i32, [now_ms, started_ms]: [i64; 2], offsets: &[(i32, i64)]) -> Option<i32> {
    let offset = |wanted| offsets.iter().find(|(partition, _)| *partition == wanted).map(|(_, offset)| *offset);
    growth.awaited(partition, Reader { now_ms, started_ms, offset: &offset }).map(|parent| parent.partition)
}

#[test]
fn a_new_partition_waits_until_its_parent_has_an_end_and_is_read_to_it() {
    assert_eq!(awaited(&grown_twice(""), 3, [HOUR_MS, 0], &[(1, 99)]), Some(1));
    assert_eq!(awaited(&grown_twice("2:1:10"), 3, [HOUR_MS, 0], &[(1, 9)]), Some(1));
    assert_eq!(awaited(&grown_twice("2:1:10"), 3, [HOUR_MS, 0], &[(1, 10)]), None);
    assert_eq!(awaited(&grown_twice(""), 1, [0, 0], &[]), None);
}

#[test]
fn an_empty_parent_still_passes_on_the_wait_for_its_own_parent() {
    let growth = grown_twice("2:1:10,4:3:0");
    assert_eq!(awaited(&growth, 7, [HOUR_MS, 0], &[(1, 9)]), Some(1));
    assert_eq!(awaited(&growth, 7, [HOUR_MS, 0], &[(1, 10)]), None);
}

#[test]
fn the_lowest_end_counts_so_that_a_deleted_parent_holds_nothing() {
    assert_eq!(awaited(&grown_twice("2:1:10,2:1:0,2:1:12"), 3, [0, 0], &[]), None);
}

#[test]
fn a_group_without_an_offset_in_the_parent_waits_a_limited_time() {
    let growth = grown_twice("2:1:10");
    assert_eq!([60_999, 61_000].map(|now_ms| awaited(&growth, 3, [now_ms, now_ms], &[])), [Some(1), None]);
    let after_restart = |ms, offset| awaited(&growth, 3, [HOUR_MS + ms, HOUR_MS], &[(3, offset)]);
    assert_eq!([after_restart(59_999, 0), after_restart(60_000, 0), after_restart(0, 1)], [Some(1), None, None]);
}

#[test]
fn copied_and_forged_steps_are_ignored() {
    let other = Uuid([8; 16]);
    for steps in
        [format!("{other}:2:4:0:0"), format!("{ID}:0:4:0:0"), format!("{ID}:2000000000:4:0:0"), format!("{ID}:2:4:-1")]
    {
        assert_eq!(Growth::parse(ID, &steps, ""), None, "{steps}");
    }
}

#[test]
fn the_ends_of_the_largest_history_fit_into_a_setting() {
    let counts = std::iter::successors(Some(PARENTS_MAX), |count| Some(count / 2).filter(|half| *half > 0));
    let steps: Vec<_> = counts.map(|from| format!("{ID}:{from}:{}:0:0", from * 2)).collect();
    let growth = Growth::parse(ID, &steps.join(","), "").unwrap();
    let bytes =
        growth.all_parents().map(|parent| parent.end_text(9_999_999_999_999).len() + parent.end_text(0).len() + 2);
    assert!(bytes.sum::<usize>() < 32_767);
}

#[test]
fn an_application_of_kafka_streams_has_its_assignor_or_its_topics() {
    let topics = || ["shop-totals-changelog", "shopping"].into_iter();
    assert!(is_streams_application("other", "stream", topics()) && is_streams_application("shop", "", topics()));
    assert!(!is_streams_application("shop", "range", topics()) && !is_streams_application("sho", "", topics()));
}

/// A topic with producers that refresh their metadata late, and a group that commits late.
#[derive(Default)]
struct Model {
    now_ms: i64,
    /// The key and its sequence number in each record.
    logs: Vec<Vec<(usize, u32)>>,
    steps: String,
    ends: String,
    /// The partition count that each producer knows. A key has a single producer.
    known_counts: [usize; 3],
    produced: BTreeMap<usize, u32>,
    positions: BTreeMap<usize, usize>,
    committed: BTreeMap<usize, usize>,
    /// The number of records of each key that the group has processed at least once.
    processed: BTreeMap<usize, u32>,
}

impl Model {
    fn growth(&self) -> Growth {
        Growth::parse(ID, &self.steps, &self.ends).unwrap_or_default()
    }

    fn grow(&mut self, factor: usize) {
        let growth = self.growth();
        let from = self.logs.len();
        if from <= 12 && growth.all_parents().all(|parent| parent.end.is_some()) {
            let step = Step { from: from as i32, to: (from * factor) as i32, at_ms: self.now_ms, delay_ms: 3 };
            [self.steps, self.ends] = growth.settings_with(ID, step).map(|(_, value)| value.unwrap_or_default());
            self.logs.resize(from * factor, Vec::new());
        }
    }

    fn tick(&mut self) {
        self.now_ms += 1;
        if self.growth().all_parents().all(|parent| parent.step.due_ms() <= self.now_ms) {
            self.known_counts.fill(self.logs.len());
        }
    }

    fn produce(&mut self, key: usize) {
        let sequence = self.produced.entry(key).or_default();
        self.logs[key % self.known_counts[key % 3]].push((key, *sequence));
        *sequence += 1;
    }

    /// A leader stores an end. After a failover, its successor can store another.
    fn store_end(&mut self, partition: usize) {
        let growth = self.growth();
        for parent in
            growth.all_parents().filter(|it| it.partition == partition as i32 && it.step.due_ms() <= self.now_ms)
        {
            self.ends += &format!(",{}", parent.end_text(self.logs[partition].len() as i64));
        }
    }

    fn consume(&mut self, partition: usize) {
        let offset = |number: i32| self.committed.get(&(number as usize)).map(|offset| *offset as i64);
        if self
            .growth()
            .awaited(partition as i32, Reader { now_ms: self.now_ms, started_ms: 0, offset: &offset })
            .is_some()
        {
            return;
        }
        let position = self.positions.entry(partition).or_default();
        for &(key, sequence) in self.logs[partition].iter().skip(*position).take(3) {
            let processed = self.processed.entry(key).or_default();
            assert!(sequence <= *processed, "record {sequence} of key {key} overtakes record {processed}");
            *processed = (sequence + 1).max(*processed);
            *position += 1;
        }
    }

    fn commit(&mut self, partition: usize) {
        self.committed.extend(self.positions.get(&partition).map(|position| (partition, *position)));
    }
}

proptest! {
    #[test]
    fn keys_keep_their_order_and_all_records_arrive_through_growths_and_failovers(
        count in 1..4_usize,
        schedule in prop::collection::vec((0..20, 0..720_usize), 0..400),
    ) {
        let mut model = Model { logs: vec![Vec::new(); count], known_counts: [count; 3], ..Model::default() };
        for (action, choice) in schedule {
            let partition = choice % model.logs.len();
            match action {
                0 => model.grow(2 + choice % 2),
                1 => model.tick(),
                2 => model.known_counts[choice % 3] = model.logs.len(),
                3 => model.positions = model.committed.clone(),
                4..7 => model.store_end(partition),
                7..9 => model.commit(partition),
                9..13 => model.consume(partition),
                _ => model.produce(choice % 24),
            }
        }
        (0..3).for_each(|_| model.tick());
        (0..model.logs.len()).for_each(|partition| model.store_end(partition));
        for partition in 0..model.logs.len() {
            (0..model.logs[partition].len()).for_each(|_| model.consume(partition));
            model.commit(partition);
        }
        prop_assert_eq!(model.processed, model.produced);
    }
}
