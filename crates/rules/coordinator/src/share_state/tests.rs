//! Scenarios and random schedules of a share coordinator with a log in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use config::ShareTopic;
use coordinator_runtime::{Effect, Now, ReplicatedState, Runtime, Token};
use metadata::{Delta, Image};
use proptest::collection::vec;
use proptest::prelude::*;
use protocol::messages::{KeptTopic, PartitionRecord, TierDeletionRecord, TopicRecord};
use protocol::{ErrorCode, Uuid};

use super::batches::{complete_below, first_incomplete, merge};
use super::*;
use crate::Loader;

const TOPIC: Uuid = Uuid([7; 16]);
const INTERVAL_MS: i64 = 1_000;

/// A coordinator whose appends are committed at once.
struct Leader {
    empty: ShareCoordinatorState,
    runtime: Runtime<ShareCoordinatorState>,
    /// The batches by their end offsets.
    log: BTreeMap<i64, Bytes>,
    log_end_offset: i64,
    time_ms: i64,
}

impl Leader {
    fn new() -> Leader {
        let mut empty = ShareCoordinatorState::new(ShareTopic {
            updates_per_snapshot: 3,
            prune_interval_ms: INTERVAL_MS,
            cold_snapshot_interval_ms: INTERVAL_MS,
            ..ShareTopic::default()
        });
        empty.image = Arc::new(image());
        empty.batch_bytes_max = 2_000;
        let runtime = Runtime::new(empty.clone());
        let mut leader = Leader { empty, runtime, log: BTreeMap::new(), log_end_offset: 0, time_ms: 0 };
        leader.reload();
        leader
    }

    fn now(&self) -> Now {
        Now { wall_ms: self.time_ms, uptime_ms: self.time_ms }
    }

    fn replayed(&self) -> Runtime<ShareCoordinatorState> {
        let mut runtime = Runtime::new(self.empty.clone());
        let mut loader = Loader::new();
        assert!(self.log.values().all(|batch| loader.feed(&mut runtime, batch).is_ok()));
        assert_eq!(loader.broken_records(), 0);
        runtime
    }

    fn reload(&mut self) {
        self.runtime = self.replayed();
        self.runtime.high_watermark(self.log_end_offset);
        self.runtime.loaded(self.now(), self.log_end_offset);
    }

    fn settle(&mut self) -> Option<Reply> {
        let mut last_reply = None;
        while let Some(effect) = self.runtime.next_effect() {
            match effect {
                Effect::Append { records, correlation } => {
                    for record in records.iter() {
                        self.append(record);
                    }
                    self.runtime.appended(correlation, self.log_end_offset - 1);
                    self.runtime.high_watermark(self.log_end_offset);
                }
                Effect::Send(prune) => self.log.retain(|end_offset, _| *end_offset > prune.log_start_offset),
                Effect::Reply { reply, .. } => last_reply = Some(reply),
                _ => {}
            }
        }
        last_reply
    }

    fn append(&mut self, record: &Record) {
        let batches = self.empty.encode(std::slice::from_ref(record), self.time_ms).expect("the record is valid");
        assert!(batches[0].len() <= self.empty.batch_bytes_max);
        let mut batch = BytesMut::from(&batches[0][..]);
        batch[..8].copy_from_slice(&self.log_end_offset.to_be_bytes());
        self.log_end_offset += 1;
        self.log.insert(self.log_end_offset, batch.freeze());
    }

    fn request(&mut self, request: Request) -> Result<Outcome, ErrorCode> {
        self.runtime.request(self.now(), Token(0), request);
        match self.settle() {
            Some(Reply::Decided(result)) => result.map_err(|error| error.code),
            other => panic!("the reply is {other:?}"),
        }
    }

    fn ask(&mut self, partition: i32, operation: Operation) -> Result<Outcome, ErrorCode> {
        self.request(Request::Partition(key(partition), operation))
    }

    fn wait(&mut self, intervals: usize) {
        for _ in 0..intervals {
            self.time_ms += INTERVAL_MS;
            self.runtime.timer(self.now());
            self.settle();
        }
    }
}

fn image() -> Image {
    let mut records = vec![TopicRecord { name: "t".to_owned(), topic_id: TOPIC }.into()];
    let partition = |partition_id| PartitionRecord { partition_id, topic_id: TOPIC, ..Default::default() }.into();
    records.extend((0..3).map(partition).collect::<Vec<protocol::messages::MetadataRecord>>());
    let mut image = Image::default();
    assert!(records.iter().all(|record| image.apply(record, &mut Delta::default()).is_ok()));
    image
}

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey { group_id: "g".into(), topic_id: TOPIC, partition }
}

fn batch(first_offset: i64, last_offset: i64, delivery_state: i8, delivery_count: i16) -> StateBatch {
    StateBatch { first_offset, last_offset, delivery_state, delivery_count }
}

fn initialize(state_epoch: i32) -> Operation {
    Operation::Initialize { state_epoch, start_offset: 0 }
}

fn read(leader_epoch: i32) -> Operation {
    Operation::Read { leader_epoch, include_origin: false }
}

fn write(state_epoch: i32, leader_epoch: i32, start_offset: i64, batches: Vec<StateBatch>) -> Operation {
    let delivery_complete_count = batches.len() as i32;
    Operation::Write(StateUpdate {
        state_epoch,
        initialized_ms: None,
        leader_epoch,
        start_offset,
        delivery_complete_count,
        batches,
    })
}

#[test]
fn a_new_leader_and_a_new_initialization_fence_older_writers() {
    let mut leader = Leader::new();
    assert_eq!(leader.ask(0, write(1, 0, 0, vec![])), Err(ErrorCode::InvalidRequest));
    assert_eq!(leader.ask(0, initialize(1)), Ok(Outcome::Done));
    assert!(leader.ask(0, read(5)).is_ok());
    leader.reload();
    assert_eq!(leader.ask(0, write(1, 4, 9, vec![])), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(leader.ask(0, initialize(2)), Ok(Outcome::Done));
    assert_eq!(leader.ask(0, write(1, 5, 9, vec![])), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(leader.ask(0, initialize(1)), Err(ErrorCode::FencedStateEpoch));
    assert_eq!(leader.ask(0, read(4)), Err(ErrorCode::FencedLeaderEpoch));
}

fn origin(leader: &mut Leader, leader_epoch: i32) -> (Option<i64>, Option<i32>) {
    match leader.ask(0, Operation::Read { leader_epoch, include_origin: true }) {
        Ok(Outcome::State(state)) => (state.initialized_ms, state.writer_epoch),
        other => panic!("the result is {other:?}"),
    }
}

fn write_to(initialized_ms: Option<i64>, leader_epoch: i32) -> Operation {
    let Operation::Write(update) = write(1, leader_epoch, 9, vec![]) else { unreachable!() };
    Operation::Write(StateUpdate { initialized_ms, ..update })
}

#[test]
fn each_initialization_fences_the_earlier_readers_even_with_the_same_epoch() {
    let mut leader = Leader::new();
    assert!(leader.ask(0, initialize(1)).is_ok());
    for deletes in [false, true] {
        let (old, _) = origin(&mut leader, 0);
        assert_eq!(leader.ask(0, write_to(old, 0)), Ok(Outcome::Done));
        if deletes {
            assert!(leader.ask(0, Operation::Delete).is_ok());
            leader.wait(1);
        }
        assert!(leader.ask(0, initialize(1)).is_ok());
        leader.reload();
        assert_eq!(leader.ask(0, write_to(old, 0)), Err(ErrorCode::FencedStateEpoch));
    }
}

#[test]
fn the_epoch_of_the_last_writer_survives_reads_and_snapshots_but_no_write_of_kafka() {
    let mut leader = Leader::new();
    assert!(leader.ask(0, initialize(1)).is_ok());
    let (time, _) = origin(&mut leader, 2);
    assert!(leader.ask(0, write_to(time, 3)).is_ok());
    for leader_epoch in 4..10 {
        leader.reload();
        assert_eq!(origin(&mut leader, leader_epoch), (time, Some(3)));
    }
    assert!(leader.ask(0, write_to(None, 9)).is_ok());
    assert_eq!(origin(&mut leader, 9), (time, None));
}

#[test]
fn a_late_write_changes_neither_the_start_offset_nor_newer_states() {
    let mut leader = Leader::new();
    for operation in [initialize(0), write(0, 0, 5, vec![batch(7, 8, 2, 2)]), write(0, 0, 0, vec![batch(0, 9, 0, 1)])] {
        assert_eq!(leader.ask(0, operation), Ok(Outcome::Done));
    }
    let batches = vec![batch(5, 6, 0, 1), batch(7, 8, 2, 2), batch(9, 9, 0, 1)];
    let state = StoredState { state_epoch: 0, start_offset: 5, batches, ..StoredState::default() };
    assert_eq!(leader.ask(0, read(0)), Ok(Outcome::State(state)));
}

#[test]
fn a_restore_starts_behind_the_accepted_records_but_skips_no_unknown_one() {
    let accepted = |first_offset, last_offset| batch(first_offset, last_offset, 2, 1);
    let start = |batches: &[StateBatch]| complete_below(batches, 10);
    assert_eq!(start(&[]), 10);
    assert_eq!(start(&[accepted(10, 14), batch(15, 19, 4, 1)]), 20);
    assert_eq!(start(&[accepted(10, 11), accepted(13, 99)]), 12);
    assert_eq!(start(&[accepted(10, 11), batch(12, 12, 3, 1), accepted(13, 99)]), 12);
}

#[test]
fn the_oldest_incomplete_record_follows_the_leading_complete_batches_and_gaps() {
    let accepted = |first_offset, last_offset| batch(first_offset, last_offset, 2, 1);
    for (case, batches, complete_count, expected) in [
        ("nothing is stored", vec![], 0, 10),
        ("all are complete", vec![accepted(10, 14), batch(15, 19, 4, 1)], 10, 20),
        ("a record waits", vec![accepted(10, 11), batch(12, 12, 0, 1), accepted(13, 99)], 89, 12),
        ("a dead letter is due", vec![accepted(10, 11), batch(12, 12, 3, 1), accepted(13, 99)], 89, 12),
        ("a member holds a record", vec![accepted(10, 11), accepted(13, 99)], 89, 12),
        ("a member holds the first record, and a gap follows", vec![accepted(11, 19), accepted(30, 39)], 29, 10),
        ("a member holds a record before a gap", vec![accepted(10, 11), batch(12, 12, 0, 0), accepted(14, 19)], 9, 12),
        ("the log has two gaps", vec![accepted(10, 11), accepted(20, 29)], 25, 35),
    ] {
        assert_eq!(first_incomplete(&batches, 10, complete_count), expected, "{case}");
    }
}

#[test]
fn a_summary_has_the_oldest_incomplete_record_only_on_request() {
    let mut leader = Leader::new();
    for operation in [initialize(0), write(0, 0, 5, vec![batch(5, 6, 2, 1), batch(7, 7, 0, 1)])] {
        assert_eq!(leader.ask(0, operation), Ok(Outcome::Done));
    }

    for (include_incomplete, expected) in [(true, Some(7)), (false, None)] {
        let outcome = leader.ask(0, Operation::Summarize { include_incomplete });
        assert!(matches!(outcome, Ok(Outcome::Summary(it)) if it.first_incomplete == expected), "{outcome:?}");
    }
}

#[test]
fn an_idle_share_partition_does_not_keep_the_log_from_shrinking() {
    let mut leader = Leader::new();
    let operations = (0..100).map(|offset| (1, write(0, 0, offset, vec![])));
    for (partition, operation) in [(0, initialize(0)), (1, initialize(0))].into_iter().chain(operations) {
        assert_eq!(leader.ask(partition, operation), Ok(Outcome::Done));
    }
    leader.wait(1);
    assert_eq!((leader.log.len(), leader.log_end_offset), (2, 104));
    leader.wait(5);
    assert_eq!(leader.log_end_offset, 104);
}

#[test]
fn the_state_of_a_deleted_topic_is_removed_even_without_an_announcement() {
    for is_announced in [true, false] {
        let mut leader = Leader::new();
        assert_eq!(leader.ask(0, initialize(0)), Ok(Outcome::Done));
        if is_announced {
            assert_eq!(leader.request(Request::TopicsDeleted(vec![TOPIC])), Ok(Outcome::Done));
        } else {
            leader.runtime.configure(|state| state.image = Arc::default());
            leader.wait(1);
        }
        assert!(leader.replayed().state().partitions.is_empty());
    }
}

#[test]
fn the_state_of_a_deleted_topic_with_a_kept_copy_stays_until_the_store_has_its_start_offsets() {
    let mut leader = Leader::new();
    assert_eq!(leader.ask(0, initialize(0)), Ok(Outcome::Done));
    let mut image = Image::default();
    let deletion = TierDeletionRecord { topic_id: TOPIC, kept: Some(KeptTopic::default()), ..Default::default() };
    image.apply(&deletion.into(), &mut Delta::default()).unwrap();
    leader.runtime.configure(|state| state.image = Arc::new(image.clone()));

    assert_eq!(leader.request(Request::TopicsDeleted(vec![TOPIC])), Ok(Outcome::Done));
    leader.wait(1);
    assert!(!leader.replayed().state().partitions.is_empty());

    assert_eq!(leader.request(Request::StartOffsetsStored(vec![TOPIC])), Ok(Outcome::Done));
    assert!(leader.replayed().state().partitions.is_empty());
}

#[test]
fn a_state_that_exceeds_a_batch_is_rejected_before_it_is_appended() {
    let mut leader = Leader::new();
    assert_eq!(leader.ask(0, initialize(0)), Ok(Outcome::Done));
    let sparse = |first: i64| (first..first + 60).map(|number| batch(2 * number, 2 * number, 2, 1)).collect();
    assert_eq!(leader.ask(0, write(0, 0, 0, sparse(0))), Ok(Outcome::Done));
    assert_eq!(leader.ask(0, write(0, 0, 0, sparse(60))), Err(ErrorCode::UnknownServerError));
    assert_eq!(leader.ask(0, write(0, 0, 100, sparse(60))), Ok(Outcome::Done));
}

#[test]
fn a_key_of_find_coordinator_needs_a_group_a_topic_id_and_a_number() {
    let with_colons = SharePartitionKey { group_id: "a:b".into(), ..key(3) };
    assert_eq!(SharePartitionKey::parse(&with_colons.to_string()), Some(with_colons));
    for text in [String::new(), format!("{TOPIC}:0"), format!(" :{TOPIC}:0"), format!("g:{TOPIC}:x"), "g:t:0".into()] {
        assert_eq!(SharePartitionKey::parse(&text), None, "{text}");
    }
}

#[test]
fn batches_at_the_limits_of_offsets_merge() {
    let batches = [batch(i64::MIN, i64::MAX, 0, 1), batch(i64::MAX, i64::MAX, 2, 1), batch(5, 4, 4, 9)];
    assert_eq!(merge(&batches, &batches, 0), [batch(0, i64::MAX - 1, 0, 1), batches[1]]);
}

fn any_batches() -> impl Strategy<Value = Vec<StateBatch>> {
    let fields = (0..40i64, -1..8i64, 0..5i8, 0..3i16);
    vec(fields.prop_map(|(first, more, state, count)| batch(first, first + more, state, count)), 0..8)
}

/// The winning delivery count and state of each offset.
fn by_offset(batches: &[StateBatch], start_offset: i64) -> BTreeMap<i64, (i16, i8)> {
    let mut offsets = BTreeMap::new();
    for batch in batches {
        for offset in batch.first_offset.max(start_offset)..=batch.last_offset {
            let value = (batch.delivery_count, batch.delivery_state);
            offsets.entry(offset).and_modify(|known| *known = value.max(*known)).or_insert(value);
        }
    }
    offsets
}

#[derive(Clone, Debug)]
enum Step {
    Ask(i32, Operation),
    Wait,
    Reload,
}

fn any_step() -> impl Strategy<Value = Step> {
    let written = (1..4, 1..4, -1..30i64, any_batches());
    let operation = prop_oneof![
        2 => (0..3).prop_map(initialize),
        2 => (0..3).prop_map(read),
        12 => written.prop_map(|(state, leader, start, batches)| write(state, leader, start, batches)),
        1 => Just(Operation::Delete),
    ];
    prop_oneof![
        10 => (0..3, operation).prop_map(|(partition, operation)| Step::Ask(partition, operation)),
        1 => Just(Step::Wait),
        1 => Just(Step::Reload),
    ]
}

/// Omits the fencing epoch, which pruning can lower after an initialization, as in Kafka.
fn stored(state: &ShareCoordinatorState) -> Vec<(&SharePartitionKey, &Snapshot, i64)> {
    state.partitions.iter().map(|(key, partition)| (key, &partition.current, partition.snapshot_offset)).collect()
}

/// The start offset and all written batches of each share partition.
type Model = BTreeMap<i32, (i64, Vec<StateBatch>)>;

fn follow(model: &mut Model, partition: i32, operation: Operation) {
    match operation {
        Operation::Initialize { start_offset, .. } => drop(model.insert(partition, (start_offset, Vec::new()))),
        Operation::Write(update) => {
            let (start_offset, batches) = model.entry(partition).or_default();
            *start_offset = update.start_offset.max(*start_offset);
            batches.extend(update.batches);
        }
        Operation::Delete => drop(model.remove(&partition)),
        Operation::Read { .. } | Operation::Summarize { .. } => {}
    }
}

proptest! {
    #[test]
    fn a_merge_equals_the_winners_of_single_offsets(stored in any_batches(), written in any_batches(), start in -1..40i64) {
        let merged = merge(&stored, &written, start);
        prop_assert_eq!(by_offset(&merged, -1), by_offset(&[stored, written].concat(), start));
        for pair in merged.windows(2) {
            let differ = (pair[0].delivery_count, pair[0].delivery_state) != (pair[1].delivery_count, pair[1].delivery_state);
            prop_assert!(pair[0].last_offset + i64::from(!differ) < pair[1].first_offset);
        }
    }

    #[test]
    fn the_pruned_log_restores_every_accepted_write(steps in vec(any_step(), 0..60)) {
        let (mut leader, mut model) = (Leader::new(), Model::new());
        for step in steps {
            match step {
                Step::Ask(partition, operation) => {
                    if leader.ask(partition, operation.clone()).is_ok() {
                        follow(&mut model, partition, operation);
                    }
                }
                Step::Wait => leader.wait(1),
                Step::Reload => leader.reload(),
            }
        }
        let (replayed, live) = (leader.replayed(), leader.runtime.state());
        prop_assert_eq!(stored(replayed.state()), stored(live));
        prop_assert_eq!((live.next_offset, live.partitions.size()), (leader.log_end_offset, model.len()));
        for (partition, (start_offset, batches)) in model {
            let progress = &live.partitions[&key(partition)].current.progress;
            prop_assert_eq!(progress.start_offset, start_offset);
            prop_assert_eq!(by_offset(&progress.batches, -1), by_offset(&batches, start_offset));
        }
    }

    #[test]
    fn reverting_a_record_restores_the_state(batches in any_batches(), is_tombstone: bool) {
        let mut leader = Leader::new();
        prop_assert!(leader.ask(0, initialize(0)).is_ok());
        let change = if is_tombstone { Change::Tombstone } else { Change::Update(Update { batches, ..Update::default() }) };
        let (before, record) = (leader.runtime.state(), Record::new(&key(0), change));
        let mut state = before.clone();
        state.apply(&record);
        state.revert(&before.inverse(&record));
        prop_assert_eq!((&state.partitions, state.next_offset), (&before.partitions, before.next_offset));
    }
}
