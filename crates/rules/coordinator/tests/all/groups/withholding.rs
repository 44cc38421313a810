//! Tests withheld partitions, skips, the start offsets of new and empty partitions, and the retention of offsets.

use std::ops::Range;

use coordinator::transactions::Producer;
use coordinator::{
    Growth, LogState, Notice, Reply, Request, SKIP_CLAIM_OFFSET, SKIP_MEMBER_ID, SKIP_RELEASE_OFFSET, Settings,
    withheld_share_partitions,
};
use diagnostics::{ShareOffset, Skip, WithheldPartition};
use protocol::ErrorCode;
use protocol::messages::consumer_protocol_assignment::TopicPartition;
use protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConfigRecord, ConsumerProtocolAssignment, JoinGroupRequest, OffsetDeleteRequest, SyncGroupRequest,
};
use protocol::records::EndTxn;

use super::consumer_groups::requests::{Partitions, assigned, embed, extract, joining, owning, staying};
use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, join_request};

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
const WAITS: ErrorCode = ErrorCode::RebalanceInProgress;
const DONE: ErrorCode = ErrorCode::None;

fn with_topic(partition_count: usize) -> TestCoordinator {
    let mut group = TestCoordinator::new(Settings { initial_rebalance_delay_ms: 0, ..Settings::default() });
    group.grow("t", partition_count);
    group
}

fn skip(group: &mut TestCoordinator, partition: i32, offset: i64) -> ErrorCode {
    group.commit_error(Request::Skip(group.commit_request(SKIP_MEMBER_ID, i32::MAX, partition, offset)))
}

fn offsets(group: &TestCoordinator) -> Vec<(i32, i64)> {
    let saved = group.coordinator.state().group(GROUP).into_iter().flat_map(|saved| saved.offsets.iter());
    saved.map(|(_, partition, committed)| (partition, committed.offset)).collect()
}

fn commit(group: &mut TestCoordinator, member_id: &str, generation: i32, partition: i32, offset: i64) {
    let token = group.send_commit(member_id, generation, partition, offset);
    assert_eq!(group.committed(token), 0);
}

/// Adds partitions to the topic, as the broker does. A coordinator that fails first misses the announcement.
fn grow(group: &mut TestCoordinator, count: usize) -> Vec<Growth> {
    let before = group.image.clone();
    group.grow("t", count);
    Growth::of(&before, group.image.topics.by_name("t").unwrap(), group.now().wall_ms).into_iter().collect()
}

/// The only member of a classic group.
struct Leader {
    request: JoinGroupRequest,
    generation: i32,
}

impl Leader {
    fn new(group: &mut TestCoordinator) -> Leader {
        Leader { request: join_request(&group.new_member_id(), None), generation: 0 }
    }

    /// Joins, assigns these partitions to itself, and returns those that it receives.
    fn rebalance(&mut self, group: &mut TestCoordinator, partitions: &[i32]) -> Vec<i32> {
        let token = group.send_join(self.request.clone());
        let joined = group.joined(token);
        self.request.member_id = joined.member_id.clone();
        self.generation = joined.generation_id;
        let assigned_partitions = vec![TopicPartition { topic: "t".to_owned(), partitions: partitions.to_vec() }];
        let assignment = embed(&ConsumerProtocolAssignment { assigned_partitions, user_data: Some("mine".into()) });
        let request = SyncGroupRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.generation,
            member_id: joined.member_id.clone(),
            assignments: vec![SyncGroupRequestAssignment { member_id: joined.member_id, assignment }],
            ..SyncGroupRequest::default()
        };
        let token = group.send(Request::SyncGroup { version: 3, request });
        let received: ConsumerProtocolAssignment = extract(&group.synced(token).assignment);
        assert_eq!(received.user_data, Some("mine".into()));
        received.assigned_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    fn must_join(&self, group: &mut TestCoordinator) -> bool {
        group.advance(1_000);
        group.heartbeat(&self.request.member_id, self.generation) == ErrorCode::RebalanceInProgress.code()
    }

    fn commit(&self, group: &mut TestCoordinator, partition: i32, offset: i64) {
        commit(group, &self.request.member_id, self.generation, partition, offset);
    }
}

/// A classic group that has read 10 records of the first of two partitions.
fn classic() -> (TestCoordinator, Leader) {
    let mut group = with_topic(2);
    let mut leader = Leader::new(&mut group);
    assert_eq!(leader.rebalance(&mut group, &[0, 1]), [0, 1]);
    leader.commit(&mut group, 0, 10);
    (group, leader)
}

#[test]
fn a_classic_group_skips_in_two_rebalances_without_a_second_request() {
    let (mut group, mut leader) = classic();
    assert_eq!(skip(&mut group, 0, 50), WAITS);
    assert!(leader.must_join(&mut group));
    assert_eq!(offsets(&group), [(0, 10)]);
    assert_eq!(leader.rebalance(&mut group, &[0, 1]), [1]);
    assert_eq!(offsets(&group), [(0, 50)]);
    assert!(leader.must_join(&mut group));
    assert_eq!(leader.rebalance(&mut group, &[0, 1]), [0, 1]);
    assert_eq!(skip(&mut group, 0, 50), DONE);
    assert!(!leader.must_join(&mut group));
}

#[test]
fn a_claim_refuses_a_second_claim_until_its_release_and_blocks_no_skip() {
    let (mut group, leader) = classic();
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), DONE);
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), ErrorCode::OperationNotAttempted);
    assert!(!leader.must_join(&mut group));

    assert_eq!(skip(&mut group, 0, 11), WAITS);
    skip(&mut group, 0, SKIP_RELEASE_OFFSET);
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), WAITS);
}

#[test]
fn a_request_with_a_release_and_a_claim_renews_the_claim() {
    let mut group = with_topic(1);
    commit(&mut group, "", -1, 0, 10);
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), DONE);
    group.advance(MINUTE_MS - 1);

    let mut renewal = group.commit_request(SKIP_MEMBER_ID, i32::MAX, 0, SKIP_RELEASE_OFFSET);
    renewal.topics.extend(group.commit_request(SKIP_MEMBER_ID, i32::MAX, 0, SKIP_CLAIM_OFFSET).topics);
    assert_eq!(group.commit_error(Request::Skip(renewal)), DONE);
    group.advance(MINUTE_MS - 1);
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), ErrorCode::OperationNotAttempted);
}

#[test]
fn the_claim_of_a_dead_sender_ends_after_a_minute() {
    let mut group = with_topic(1);
    commit(&mut group, "", -1, 0, 10);
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), DONE);

    group.advance(MINUTE_MS - 1);
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), ErrorCode::OperationNotAttempted);
    group.advance(1);
    assert_eq!(skip(&mut group, 0, SKIP_CLAIM_OFFSET), DONE);
}

#[test]
fn a_skip_never_moves_a_group_backward() {
    let (mut group, mut leader) = classic();
    assert_eq!((skip(&mut group, 0, 10), skip(&mut group, 1, -1)), (DONE, DONE));
    assert!(!leader.must_join(&mut group));
    assert_eq!(skip(&mut group, 0, 50), WAITS);
    leader.commit(&mut group, 0, 70);
    leader.rebalance(&mut group, &[0, 1]);
    assert_eq!((skip(&mut group, 0, 50), offsets(&group)), (DONE, vec![(0, 70)]));
}

#[test]
fn a_late_commit_does_not_undo_a_skip_but_a_reset_does() {
    let (mut group, mut leader) = classic();
    skip(&mut group, 0, 50);
    leader.rebalance(&mut group, &[0, 1]);
    leader.rebalance(&mut group, &[0, 1]);
    leader.commit(&mut group, 0, 11);
    assert_eq!(offsets(&group), [(0, 50)]);
    group.leave(&leader.request.member_id);
    commit(&mut group, "", -1, 0, 3);
    let mut next = Leader::new(&mut group);
    next.rebalance(&mut group, &[0, 1]);
    next.commit(&mut group, 0, 4);
    assert_eq!(offsets(&group), [(0, 4)]);
}

#[test]
fn a_group_whose_skipped_offset_is_deleted_can_commit_a_lower_offset() {
    let (mut group, leader) = classic();
    group.leave(&leader.request.member_id);
    assert_eq!(skip(&mut group, 0, 50), DONE);
    let topics = vec![OffsetDeleteRequestTopic { name: "t".to_owned(), partitions: vec![Default::default()] }];
    group.send(Request::OffsetDelete(OffsetDeleteRequest { group_id: GROUP.to_owned(), topics }));
    let mut next = Leader::new(&mut group);
    next.rebalance(&mut group, &[0, 1]);
    next.commit(&mut group, 0, 4);
    assert_eq!(offsets(&group), [(0, 4)]);
}

#[test]
fn a_skip_does_not_apply_to_a_new_topic_with_the_same_name() {
    let (mut group, mut leader) = classic();
    assert_eq!(skip(&mut group, 1, 50), WAITS);
    group.delete_topic("t");
    group.grow("t", 2);
    leader.rebalance(&mut group, &[0, 1]);
    assert!(leader.must_join(&mut group));
    assert_eq!((leader.rebalance(&mut group, &[0, 1]), offsets(&group)), (vec![0, 1], vec![(0, 10)]));
}

#[test]
fn a_static_member_that_restarts_in_a_failing_record_does_not_get_its_partition() {
    let mut group = with_topic(1);
    let mut member = Leader { request: join_request("", Some("i")), generation: 0 };
    member.rebalance(&mut group, &[0]);
    assert_eq!(skip(&mut group, 0, 1), WAITS);
    member.request.member_id.clear();
    assert_eq!(member.rebalance(&mut group, &[0]), [0; 0]);
    assert_eq!(offsets(&group), [(0, 1)]);
}

/// Starts a skip that an open transaction delays, and lets the member give up the partition.
fn withheld_by_transaction() -> (TestCoordinator, Leader, Producer) {
    let (mut group, mut leader) = classic();
    let producer = Producer::new(7, 0);
    let request = group.commit_request("", -1, 0, 70);
    group.call(Request::TxnOffsetCommit { version: 4, caller: Default::default(), producer, request });
    skip(&mut group, 0, 50);
    assert_eq!(leader.rebalance(&mut group, &[0, 1]), [1]);
    assert!(!leader.must_join(&mut group));
    (group, leader, producer)
}

#[test]
fn a_skip_waits_for_the_offset_of_an_open_transaction() {
    for (committed, offset) in [(true, 70), (false, 50)] {
        let (mut group, leader, producer) = withheld_by_transaction();
        let withheld = group.coordinator.state().withheld_partitions(group.coordinator.live().unwrap(), GROUP, 0);
        assert_eq!(withheld, [WithheldPartition { topic: "t".into(), partition: 0, parent: None }]);
        group.call(Request::WriteMarker(producer, EndTxn { committed, coordinator_epoch: 0 }));
        assert!(leader.must_join(&mut group));
        assert_eq!(offsets(&group), [(0, offset)]);
    }
}

#[test]
fn a_new_coordinator_assigns_the_partition_that_a_classic_assignment_lacks() {
    let (mut group, mut leader, _) = withheld_by_transaction();
    group.restart();
    assert!(leader.must_join(&mut group));
    assert_eq!(leader.rebalance(&mut group, &[0, 1]), [0, 1]);
    group.restart();
    assert!(!leader.must_join(&mut group));
}

#[test]
fn kafka_streams_and_unknown_groups_cannot_skip() {
    let mut group = with_topic(1);
    assert_eq!(skip(&mut group, 0, 5), ErrorCode::GroupIdNotFound);
    let mut streams = Leader::new(&mut group);
    streams.request.protocols[0].name = "stream".to_owned();
    assert_eq!(streams.rebalance(&mut group, &[0, 1]), [0, 1]);
    assert_eq!(skip(&mut group, 0, -1), ErrorCode::InconsistentGroupProtocol);
}

/// Sends heartbeats of the member `a`, which reports `owned`, until it receives an assignment.
/// Returns its epoch and partitions.
fn next_assignment(group: &mut TestCoordinator, mut epoch: i32, owned: &Partitions) -> (i32, Partitions) {
    for _ in 0..3 {
        group.advance(1_000);
        let response = group.beat(owning("a", epoch, owned));
        epoch = response.member_epoch;
        if let Some(partitions) = assigned(&response) {
            return (epoch, partitions);
        }
    }
    panic!("no new assignment");
}

/// A consumer group whose member must give up the first of two partitions. Returns its epoch and the other partition.
fn revoking() -> (TestCoordinator, i32, Partitions) {
    let mut group = with_topic(2);
    let epoch = group.beat(joining("a", &["t"])).member_epoch;
    let all = group.partitions_of("t");
    assert_eq!(skip(&mut group, 0, 50), WAITS);
    let (epoch, rest) = next_assignment(&mut group, epoch, &all);
    assert!(rest.iter().eq(all.last()));
    (group, epoch, rest)
}

#[test]
fn a_consumer_group_skips_when_its_member_has_revoked_the_partition() {
    let (mut group, epoch, rest) = revoking();
    assert_eq!((skip(&mut group, 0, 50), offsets(&group)), (WAITS, vec![]));
    assert_eq!(next_assignment(&mut group, epoch, &rest).1, group.partitions_of("t"));
    assert_eq!(offsets(&group), [(0, 50)]);
}

#[test]
fn a_skip_completes_when_a_hanging_member_is_fenced() {
    let (mut group, ..) = revoking();
    group.advance(10_000);
    assert_eq!(offsets(&group), [(0, 50)]);
    assert_eq!(assigned(&group.beat(joining("b", &["t"]))), Some(group.partitions_of("t")));
}

#[test]
fn a_new_coordinator_assigns_the_partition_that_the_targets_lack() {
    let (mut group, epoch, rest) = revoking();
    let epoch = group.beat(owning("a", epoch, &rest)).member_epoch;
    group.restart();
    assert_eq!(next_assignment(&mut group, epoch, &rest).1, group.partitions_of("t"));
}

#[test]
fn a_running_group_without_commits_starts_at_0_of_new_partitions_only() {
    for is_classic in [true, false] {
        let mut group = with_topic(2);
        match is_classic {
            true => drop(Leader::new(&mut group).rebalance(&mut group, &[0, 1])),
            false => drop(group.beat(joining("a", &["t"]))),
        }
        let growths = grow(&mut group, 2);
        assert_eq!(group.call(Request::TopicsGrown(growths)), Reply::TopicsGrown(ErrorCode::None));
        assert_eq!(offsets(&group), [(2, 0), (3, 0)]);
    }
}

/// A classic group without a commit, whose member has not noticed the second partition yet.
fn grown() -> (TestCoordinator, Leader) {
    let mut group = with_topic(1);
    let mut leader = Leader::new(&mut group);
    leader.request.session_timeout_ms = 1_800_000;
    leader.rebalance(&mut group, &[0]);
    let growths = grow(&mut group, 1);
    group.call(Request::TopicsGrown(growths));
    (group, leader)
}

#[test]
fn only_a_group_that_never_commits_forgets_the_start_offsets_that_it_has_used() {
    for (commits, expected) in [(false, vec![]), (true, vec![(0, 0), (1, 0)])] {
        let (mut group, mut leader) = grown();
        group.advance(26 * MINUTE_MS);
        assert_eq!(leader.rebalance(&mut group, &[0, 1]), [0, 1]);
        if commits {
            leader.commit(&mut group, 0, 0);
        }
        group.advance(5 * MINUTE_MS);
        group.report_last(false, |_| log(0..9));
        assert!(offsets(&group).contains(&(1, 0)) && !leader.must_join(&mut group));
        group.advance(10 * MINUTE_MS);
        group.report_last(false, |_| log(0..9));
        assert_eq!(offsets(&group), expected);
    }
}

fn log(offsets: Range<i64>) -> Option<LogState> {
    Some(LogState { offsets, retention_ms: None })
}

/// Does what the broker does before a member gets its assignment.
fn start_member(group: &mut TestCoordinator, member_id: &str, log_of: impl Fn(i32) -> Option<LogState>) {
    let query = group.coordinator.state().unstarted_partitions(group.coordinator.live().unwrap(), GROUP, member_id);
    group.report_logs(query.unwrap(), false, log_of);
}

fn dormant_topics(group: &TestCoordinator) -> Vec<String> {
    group.coordinator.state().dormant_topics(group.coordinator.live().unwrap(), GROUP, group.now().wall_ms)
}

#[test]
fn a_member_starts_at_the_end_of_its_empty_partitions_also_after_a_silent_leader() {
    for is_classic in [true, false] {
        let mut group = with_topic(4);
        let member_id = if is_classic {
            let mut leader = Leader::new(&mut group);
            leader.rebalance(&mut group, &[0, 1, 2, 3]);
            leader.request.member_id
        } else {
            group.beat(joining("a", &["t"]));
            "a".to_owned()
        };

        start_member(&mut group, &member_id, |number| [log(0..0), log(0..1), log(7..7), None][number as usize].clone());
        assert_eq!(offsets(&group), [(0, 0), (2, 7)]);
        assert_eq!(dormant_topics(&group), ["t"]);

        group.advance(1_000);
        group.report_last(false, |number| if number == 1 { log(0..1) } else { log(9..9) });
        assert_eq!(offsets(&group), [(0, 0), (2, 7), (3, 9)]);
    }
}

#[test]
fn a_silent_leader_is_asked_again_after_the_member_has_left() {
    let mut group = with_topic(2);
    group.beat(joining("a", &["t"]));
    start_member(&mut group, "a", |number| [log(0..1), None][number as usize].clone());
    group.beat(staying("a", -1));

    group.advance(1_000);
    group.report_last(false, |_| None);
    group.advance(1_000);
    group.report_last(false, |_| log(0..0));
    assert_eq!(offsets(&group), [(1, 0)]);
}

#[test]
fn a_new_coordinator_starts_the_empty_partitions_of_running_members() {
    let (mut group, _) = classic();
    group.restart();
    group.report_last(false, |_| log(0..0));
    assert_eq!(offsets(&group), [(0, 10), (1, 0)]);
}

#[test]
fn a_start_offset_stays_until_its_partition_has_had_records_for_a_while() {
    let (mut group, mut leader) = grown();
    leader.rebalance(&mut group, &[1]);
    for (records, expected) in [(0, vec![(1, 0)]), (0, vec![(1, 0)]), (1, vec![(1, 0)]), (1, vec![])] {
        assert!(!leader.must_join(&mut group));
        group.advance(10 * MINUTE_MS);
        group.report_last(false, |_| log(0..records));
        assert_eq!(offsets(&group), expected);
    }
}

#[test]
fn recovered_offsets_replace_only_start_offsets() {
    let (mut group, leader) = classic();
    start_member(&mut group, &leader.request.member_id, |_| log(0..0));
    for partition in [0, 1] {
        group.call(Request::RecoverOffsets(group.commit_request("", -1, partition, 50)));
    }
    assert_eq!(offsets(&group), [(0, 10), (1, 50)]);
}

#[test]
fn an_overdue_offset_stays_while_it_can_protect_records_and_memory_lasts() {
    let log = |offsets, days: Option<i64>| Some(LogState { offsets, retention_ms: days.map(|days| days * DAY_MS) });
    // The group has committed 10, and pauses for 8 days.
    for (log, is_explicit, is_half_full, stays) in [
        (log(0..10, None), false, false, true),
        (log(0..10, Some(9)), false, false, true),
        (log(0..10, Some(7)), false, false, false),
        (log(0..20, Some(7)), false, false, true),
        (log(15..20, Some(7)), false, false, false),
        (log(0..20, None), true, false, true),
        (log(0..10, None), true, false, false),
        (log(20..20, None), true, false, false),
        (log(0..20, None), false, true, false),
        (None, true, false, true),
        (None, false, true, false),
    ] {
        let settings = Settings { is_offsets_retention_explicit: is_explicit, ..Settings::default() };
        let mut group = TestCoordinator::new(settings);
        group.grow("t", 1);
        commit(&mut group, "", -1, 0, 10);
        group.advance(6 * DAY_MS);
        group.report_last(is_half_full, |_| log.clone());
        assert!(offsets(&group) == [(0, 10)] && dormant_topics(&group).is_empty());

        group.advance(2 * DAY_MS);
        assert_eq!(dormant_topics(&group), ["t"]);
        group.report_last(is_half_full, |_| log.clone());
        assert_eq!(group.replayed().group(GROUP).is_some(), stays, "{log:?} {is_explicit} {is_half_full}");
    }
}

#[test]
fn a_restart_after_the_stop_of_a_consumer_group_does_not_shorten_its_retention() {
    let mut group = with_topic(1);
    commit(&mut group, "", -1, 0, 10);
    group.advance(6 * DAY_MS);
    group.beat(joining("a", &["t"]));
    group.beat(staying("a", -1));
    group.restart();

    for (days, expected) in [(2, vec![(0, 10)]), (6, vec![])] {
        group.advance(days * DAY_MS);
        group.report_last(false, |_| Some(LogState { offsets: 10..10, retention_ms: Some(DAY_MS) }));
        assert_eq!(offsets(&group), expected);
    }
}

#[test]
fn the_retention_of_a_consumer_group_starts_when_its_last_member_leaves() {
    let mut group = with_topic(1);
    commit(&mut group, "", -1, 0, 10);
    group.advance(6 * DAY_MS);
    group.beat(joining("a", &["t"]));
    group.beat(staying("a", -1));
    group.advance(2 * DAY_MS);
    group.report_last(true, |_| None);
    assert_eq!(offsets(&group), [(0, 10)]);
}

#[test]
fn a_stopped_group_without_commits_keeps_its_start_offsets() {
    let (mut group, leader) = grown();
    group.leave(&leader.request.member_id);
    group.advance(24 * 60 * MINUTE_MS);
    assert_eq!(offsets(&group), [(1, 0)]);
}

/// Doubles the partitions of the topic with `--keep-key-order`. `ends` is the value of `yeoul.growth.ends`.
fn double_in_order(group: &mut TestCoordinator, ends: &str) {
    let topic = group.image.topics.by_name("t").unwrap().clone();
    let steps = format!("{}:{}:{}:0:1000", topic.id, topic.partition_count(), 2 * topic.partition_count());
    for (name, value) in [("yeoul.growth.steps", steps), ("yeoul.growth.ends", ends.to_owned())] {
        let resource_name = "t".to_owned();
        let name = name.to_owned();
        group.change_metadata(ConfigRecord { resource_type: 2, resource_name, name, value: Some(value) });
    }
    group.grow("t", topic.partition_count());
}

#[test]
fn the_uniform_assignor_spreads_the_old_partitions_while_the_new_ones_are_withheld() {
    let mut group = with_topic(2);
    let epoch = group.beat(joining("a", &["t"])).member_epoch;
    let old = group.partitions_of("t");
    double_in_order(&mut group, "");
    group.beat(joining("b", &["t"]));
    assert_eq!(next_assignment(&mut group, epoch, &old).1.len(), 1);
}

#[test]
fn a_partition_of_an_ordered_share_group_is_withheld_until_its_parent_is_complete() {
    let mut group = with_topic(2);
    double_in_order(&mut group, "2:0:10,2:1:10");
    let start = |partition, offset| ShareOffset { partition, start_offset: Some(offset), ..ShareOffset::default() };
    let withheld = withheld_share_partitions(&group.image, &[("t".to_owned(), vec![start(0, 10), start(1, 9)])]);
    assert_eq!(withheld, [WithheldPartition { topic: "t".into(), partition: 3, parent: Some((1, 1_000)) }]);
}

#[test]
fn a_skip_remembers_how_far_the_members_came_by_themselves() {
    for reached in [30, 70] {
        let (mut group, mut leader) = classic();
        skip(&mut group, 0, 50);
        leader.commit(&mut group, 0, reached);
        leader.rebalance(&mut group, &[0, 1]);
        let skips = group.coordinator.live().unwrap().recent_skips(GROUP);
        assert_eq!(skips, [Skip { topic: "t".to_owned(), partition: 0, from_offset: Some(reached), to_offset: 50 }]);
    }
}

#[test]
fn a_growth_keeps_existing_offsets_and_ignores_groups_of_other_topics() {
    let mut group = with_topic(1);
    group.beat(joining("a", &["other"]));
    let growths = grow(&mut group, 2);
    group.call(Request::TopicsGrown(growths.clone()));
    assert_eq!(offsets(&group), []);
    group.beat(staying("a", -1));
    commit(&mut group, "", -1, 1, 9);
    group.call(Request::TopicsGrown(growths));
    assert_eq!(offsets(&group), [(1, 9), (2, 0)]);
}

#[test]
fn a_growth_respects_the_memory_for_groups() {
    let (mut group, _) = classic();
    let growths = grow(&mut group, 100);
    group.coordinator.configure(|state| state.set_room(1_000));
    group.call(Request::TopicsGrown(growths));
    assert_eq!(offsets(&group), [(0, 10)]);
    assert_eq!(group.notices.last(), Some(&Notice::NoStartOffsets(GROUP.into(), "t".into())));
}

#[test]
fn a_new_coordinator_finds_a_missed_growth_in_the_assignment() {
    let (mut group, _) = classic();
    grow(&mut group, 1);
    group.restart();
    assert_eq!(offsets(&group), [(0, 10), (2, 0)]);
}

#[test]
fn a_new_coordinator_repeats_only_a_recent_growth_for_an_empty_group() {
    for (age_ms, expected) in [(10_000, vec![(0, 10), (2, 0)]), (600_000, vec![(0, 10)])] {
        let mut group = with_topic(2);
        commit(&mut group, "", -1, 0, 10);
        group.growths = grow(&mut group, 1);
        group.advance(age_ms);
        group.restart();
        assert_eq!(offsets(&group), expected);
    }
}

#[test]
fn a_partition_of_a_member_that_has_left_is_not_new() {
    let mut group = with_topic(2);
    let epoch = group.beat(joining("a", &["t"])).member_epoch;
    group.beat(joining("b", &["t"]));
    let all = group.partitions_of("t");
    assert!(next_assignment(&mut group, epoch, &all).1.iter().eq(all.first()));
    group.beat(staying("b", -1));
    group.restart();
    assert_eq!(offsets(&group), []);
}

#[test]
fn a_partition_that_only_the_leader_knows_waits_for_its_start_offset() {
    let (mut group, mut leader) = classic();
    assert_eq!(leader.rebalance(&mut group, &[0, 1, 2]), [0, 1]);
    assert!(!leader.must_join(&mut group));
    let growths = grow(&mut group, 1);
    group.call(Request::TopicsGrown(growths));
    assert!(leader.must_join(&mut group));
    assert_eq!(leader.rebalance(&mut group, &[0, 1, 2]), [0, 1, 2]);
}
