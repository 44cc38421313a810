//! Groups grow only within the room of their senders, and continue without room.

use config::{ConsumerGroups, StreamsGroups};
use coordinator::{Request, Settings};
use protocol::ErrorCode;
use protocol::messages::ConsumerGroupHeartbeatRequest;

use crate::groups::consumer_groups::requests::{assigned, joining, staying};
use crate::groups::share_groups::requests::{alteration, heartbeat};
use crate::groups::streams_groups::requests as streams;
use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, SESSION_MS, join_request};

const FULL: ErrorCode = ErrorCode::GroupMaxSizeReached;
/// Enough for a group with a member, but not for 1,000 partitions.
const SMALL_ROOM: usize = 20_000;

/// Returns a coordinator with the topic `t` of 1,000 partitions.
fn with_room(bytes: usize) -> TestCoordinator {
    let consumer = ConsumerGroups { assignment_interval_ms: 0, ..Default::default() };
    let streams = StreamsGroups { initial_rebalance_delay_ms: 0, assignment_interval_ms: 0, ..Default::default() };
    let mut group = TestCoordinator::new(Settings { consumer, streams, ..Settings::default() });
    group.grow("t", 1_000);
    group.set_room(bytes);
    group
}

impl TestCoordinator {
    fn set_room(&mut self, bytes: usize) {
        self.coordinator.configure(|state| state.set_room(bytes));
    }

    fn bytes(&self) -> usize {
        self.coordinator.state().bytes_of(self.coordinator.live().unwrap(), GROUP)
    }

    fn commit_at(&mut self, member_id: &str, generation: i32, partition: i32) -> ErrorCode {
        let token = self.send_commit(member_id, generation, partition, 7);
        self.committed(token).into()
    }
}

fn streams_join(group: &mut TestCoordinator) -> protocol::messages::StreamsGroupHeartbeatResponse {
    group.streams_beat(streams::joining("a", "a", vec![streams::subtopology("0", &["t"], &[], &[])]))
}

#[test]
fn no_request_creates_a_group_without_room() {
    let mut group = with_room(0);
    let token = group.send_join(join_request("", None));
    assert_eq!(group.joined(token).error_code, FULL.code());
    assert_eq!(group.commit_at("", -1, 0), ErrorCode::InvalidCommitOffsetSize);
    let response = group.beat(joining("a", &["t"]));
    assert_eq!(response.error_code, FULL.code());
    assert!(response.error_message.unwrap().contains("yeoul.state.groups.bytes.max"));
    assert_eq!(group.share_beat(heartbeat(GROUP, "a", 0, &["t"])), Err(FULL));
    assert_eq!(group.share_change(alteration(GROUP, "t", &[(0, 5)])), Err(FULL));
    assert_eq!(streams_join(&mut group).error_code, FULL.code());
    assert!(group.log.is_empty() && group.bytes() == 0 && group.coordinator.live().unwrap().resized.lacked_room);
}

#[test]
fn a_classic_member_commits_and_joins_again_without_room_and_a_deletion_frees_all_bytes() {
    let mut group = with_room(SMALL_ROOM);
    let id = group.new_member_id();
    let generation = group.rebalance(&[&id]);
    assert_eq!(group.commit_at(&id, generation, 0), ErrorCode::None);
    let bytes = group.bytes();
    group.restart();
    group.set_room(0);
    assert_eq!(group.bytes(), bytes);
    let generation = group.rebalance(&[&id]);
    assert_eq!(group.heartbeat(&id, generation), 0);
    assert_eq!(group.commit_at(&id, generation, 0), ErrorCode::None);
    assert_eq!(group.commit_at(&id, generation, 1), ErrorCode::InvalidCommitOffsetSize);
    group.advance(SESSION_MS.into());
    assert!(group.bytes() < bytes);
    group.send(Request::DeleteGroup { group_id: GROUP.to_owned() });
    assert_eq!(group.bytes(), 0);
}

#[test]
fn a_consumer_gets_its_partitions_only_when_they_have_room() {
    let mut group = with_room(SMALL_ROOM);
    let joined = group.beat(joining("a", &["t"]));
    assert!(joined.error_code == 0 && group.bytes() <= SMALL_ROOM);
    group.set_room(usize::MAX);
    let response = group.beat(staying("a", joined.member_epoch));
    assert_eq!(assigned(&response).unwrap().len(), 1_000);
    group.set_room(0);
    assert_eq!(group.beat(staying("a", response.member_epoch)).error_code, 0);
    assert_eq!(assigned(&group.beat(joining("a", &["t"]))).unwrap().len(), 1_000);
    assert_eq!(group.beat(joining("b", &["t"])).error_code, FULL.code());
}

#[test]
fn tasks_share_state_and_the_topics_of_a_regular_expression_stay_within_the_room() {
    let mut of_streams = with_room(SMALL_ROOM);
    assert_eq!(streams_join(&mut of_streams).error_code, 0);
    let mut of_share = with_room(SMALL_ROOM);
    assert!(of_share.share_beat(heartbeat(GROUP, "a", 0, &["t"])).is_ok() && of_share.take_changes().is_empty());
    let mut of_regex = with_room(SMALL_ROOM);
    for number in 0..500 {
        of_regex.grow(&format!("r{number}"), 1);
    }
    let request = ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("r.*".to_owned()), ..joining("a", &[]) };
    assert_eq!(of_regex.beat(request).error_code, 0);
    for group in [of_streams, of_share, of_regex] {
        assert!(group.bytes() <= SMALL_ROOM && group.coordinator.live().unwrap().resized.lacked_room);
    }
}
