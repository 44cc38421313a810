//! Tests groups from their creation to their end, with a log that is replayed after crashes.

mod collisions;
mod consumer_groups;
mod memory;
mod share_groups;
mod streams_groups;
mod withholding;

use coordinator::transactions::Producer;
use coordinator::{Coordinator, GroupCoordinatorState, Record, Reply, Request, Settings};
use protocol::messages::ListGroupsRequest;
use protocol::{ErrorCode, Uuid};

use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, SESSION_MS, join_request};

const NONE: i16 = 0;

fn code(error: ErrorCode) -> i16 {
    error.code()
}

fn three() -> (TestCoordinator, [String; 3], i32) {
    let mut group = TestCoordinator::new(Settings::default());
    let ids = [group.new_member_id(), group.new_member_id(), group.new_member_id()];
    let generation = group.rebalance(&[&ids[0], &ids[1], &ids[2]]);
    (group, ids, generation)
}

#[test]
fn three_members_join_commit_and_leave_one_after_the_other() {
    let (mut group, [a, b, c], generation) = three();
    assert_eq!((generation, group.state_name().as_str()), (1, "Stable"));
    let commit = group.send_commit(&a, 1, 0, 41);
    assert_eq!(group.committed(commit), NONE);

    group.leave(&c);
    assert_eq!(group.heartbeat(&a, 1), code(ErrorCode::RebalanceInProgress));
    let commit = group.send_commit(&a, 1, 0, 42);
    assert_eq!(group.committed(commit), NONE, "the old generation can commit until the new one starts");
    assert_eq!(group.rebalance(&[&a, &b]), 2);
    let commit = group.send_commit(&a, 1, 0, 7);
    assert_eq!(group.committed(commit), code(ErrorCode::IllegalGeneration));

    group.leave(&a);
    assert_eq!(group.rebalance(&[&b]), 3);
    group.leave(&b);
    assert_eq!(group.state_name(), "Empty");
    let fetch = group.send_fetch(0);
    assert_eq!(group.fetched(fetch), (42, 4, "note".to_owned()));
}

#[test]
fn a_group_keeps_its_members_and_offsets_after_a_crash() {
    let (mut group, [a, b, c], _) = three();
    let commit = group.send_commit(&b, 1, 5, 99);
    assert_eq!(group.committed(commit), NONE);
    let before = group.coordinator.state().clone();
    group.restart();
    assert_eq!(*group.coordinator.state(), before);

    for member in [&a, &b, &c] {
        assert_eq!(group.heartbeat(member, 1), NONE);
        let sync = group.send_sync(member, 1, &[]);
        assert_eq!(group.synced(sync).assignment, member.as_bytes());
    }
    let fetch = group.send_fetch(5);
    assert_eq!(group.fetched(fetch), (99, 4, "note".to_owned()));

    group.leave(&a);
    assert_eq!(group.rebalance(&[&b, &c]), 2);
}

#[test]
fn members_that_do_not_return_after_a_crash_lose_their_sessions() {
    let (mut group, [a, b, c], _) = three();
    group.restart();
    group.advance(i64::from(SESSION_MS) - 1);
    assert_eq!(group.heartbeat(&a, 1), NONE);
    group.advance(1);
    assert_eq!(group.heartbeat(&b, 1), code(ErrorCode::UnknownMemberId));
    assert_eq!(group.heartbeat(&c, 1), code(ErrorCode::UnknownMemberId));
    assert_eq!(group.heartbeat(&a, 1), code(ErrorCode::RebalanceInProgress));
    assert_eq!(group.rebalance(&[&a]), 2);
}

#[test]
fn heartbeats_extend_a_session_and_without_them_it_expires() {
    let (mut group, [a, b, c], _) = three();
    for _ in 0..10 {
        group.advance(i64::from(SESSION_MS) / 2);
        for member in [&a, &b, &c] {
            assert_eq!(group.heartbeat(member, 1), NONE);
        }
    }
    group.advance(i64::from(SESSION_MS));
    assert_eq!(group.state_name(), "Empty");
}

#[test]
fn no_reply_is_sent_before_its_records_are_committed() {
    let (mut group, [a, ..], _) = three();
    group.is_stalled = true;
    let commit = group.send_commit(&a, 1, 0, 1);
    let fetch = group.send_fetch(0);
    let heartbeat = group.send_heartbeat(&a, 1);
    assert_eq!(group.reply(commit), None);
    assert_eq!(group.reply(fetch), None);
    assert_eq!(group.reply(heartbeat), None);
    group.flush();
    assert_eq!(group.committed(commit), NONE);
    assert_eq!(group.fetched(fetch).0, 1);
    assert!(group.reply(heartbeat).is_some());
}

#[test]
fn a_failed_append_fails_waiting_requests_and_the_group_continues_from_the_log() {
    let (mut group, [a, b, c], _) = three();
    group.leave(&c);
    let joins = [&a, &b].map(|member| group.send_join(join_request(member, None)));
    let leader = joins.map(|join| group.joined(join).leader)[0].clone();
    let follower = if leader == a { &b } else { &a };
    let waiting = group.send_sync(follower, 2, &[]);
    group.is_stalled = true;
    let assigning = group.send_sync(&leader, 2, &[]);
    let commit = group.send_commit(follower, 2, 0, 1);
    group.fail(ErrorCode::KafkaStorageError);
    assert_eq!(group.reloads, 1);
    for sync in [waiting, assigning] {
        assert_eq!(group.synced(sync).error_code, code(ErrorCode::NotCoordinator));
    }
    assert_eq!(group.committed(commit), code(ErrorCode::NotCoordinator));

    group.is_stalled = false;
    assert_eq!(group.heartbeat(&a, 2), code(ErrorCode::IllegalGeneration));
    assert_eq!(group.heartbeat(&c, 1), NONE, "its departure is not in the log");
}

#[test]
fn an_append_that_is_too_large_has_a_different_error_for_offsets() {
    let (mut group, [a, ..], _) = three();
    group.is_stalled = true;
    let commit = group.send_commit(&a, 1, 0, 1);
    group.fail(ErrorCode::MessageTooLarge);
    assert_eq!(group.committed(commit), code(ErrorCode::InvalidCommitOffsetSize));
}

#[test]
fn an_assignment_that_exceeds_a_batch_is_rejected_without_a_record() {
    let mut group = TestCoordinator::new(Settings { batch_bytes_max: 900, ..Settings::default() });
    let a = group.new_member_id();
    let join = group.send_join(join_request(&a, None));
    group.advance(4_000);
    assert_eq!(group.joined(join).generation_id, 1);
    let large = "x".repeat(1_000);
    let sync = group.send_sync(&a, 1, &[(&a, &large)]);
    assert_eq!(group.synced(sync).error_code, code(ErrorCode::UnknownServerError));
    assert_eq!(group.state_name(), "PreparingRebalance");
    assert_eq!((group.rebalance(&[&a]), group.reloads), (2, 0));
}

#[test]
fn a_returning_static_member_whose_metadata_exceeds_a_batch_causes_a_rebalance() {
    let mut group = TestCoordinator::new(Settings { batch_bytes_max: 900, ..Settings::default() });
    let join = group.send_join(join_request("", Some("i")));
    group.advance(4_000);
    let a = group.joined(join).member_id;
    let sync = group.send_sync(&a, 1, &[(&a, "all")]);
    assert_eq!(group.synced(sync).error_code, NONE);

    let mut large = join_request("", Some("i"));
    large.protocols[0].metadata = vec![0; 1_000].into();
    let join = group.send_join(large);
    assert_eq!(group.joined(join).generation_id, 2);
    assert_eq!((group.state_name().as_str(), group.reloads), ("CompletingRebalance", 0));
}

#[test]
fn a_commit_that_exceeds_a_batch_is_rejected() {
    let mut group = TestCoordinator::new(Settings { batch_bytes_max: 60, ..Settings::default() });
    let commit = group.send_commit("", -1, 0, 1);
    assert_eq!(group.committed(commit), NONE);
    let mut group = TestCoordinator::new(Settings { batch_bytes_max: 50, ..Settings::default() });
    let commit = group.send_commit("", -1, 0, 1);
    assert_eq!(group.committed(commit), code(ErrorCode::InvalidCommitOffsetSize));
    assert_eq!(group.state_name(), "Dead");
}

#[test]
fn a_loading_coordinator_rejects_requests_except_heartbeats() {
    let mut coordinator = Coordinator::new(GroupCoordinatorState::new(Settings::default()));
    let (_, [a, ..], _) = three();
    let now = coordinator_runtime::Now { wall_ms: 0, uptime_ms: 0 };
    let heartbeat = protocol::messages::HeartbeatRequest {
        group_id: GROUP.to_owned(),
        generation_id: 1,
        member_id: a,
        group_instance_id: None,
    };
    coordinator.request(now, coordinator_runtime::Token(1), Request::Heartbeat(heartbeat));
    coordinator.request(now, coordinator_runtime::Token(2), Request::DeleteGroup { group_id: GROUP.to_owned() });
    let mut replies = Vec::new();
    while let Some(effect) = coordinator.next_effect() {
        let coordinator_runtime::Effect::Reply { reply, .. } = effect else { panic!("expected only replies") };
        replies.push(reply);
    }
    assert!(matches!(&replies[0], Reply::Heartbeat(reply) if reply.error_code == NONE));
    let loading = code(ErrorCode::CoordinatorLoadInProgress);
    assert!(matches!(&replies[1], Reply::DeleteGroup(reply) if reply.error_code == loading));
}

#[test]
fn expired_offsets_are_removed_and_then_their_group() {
    let day_ms = 86_400_000;
    let settings = Settings {
        offsets_retention_ms: 2 * day_ms,
        offsets_retention_check_interval_ms: day_ms / 2,
        ..Settings::default()
    };
    let mut group = TestCoordinator::new(settings);
    let a = group.new_member_id();
    group.rebalance(&[&a]);
    let commit = group.send_commit(&a, 1, 0, 10);
    assert_eq!(group.committed(commit), NONE);
    group.advance(day_ms);
    assert_eq!(group.state_name(), "Empty", "the member's session has expired");
    let fetch = group.send_fetch(0);
    assert_eq!(group.fetched(fetch).0, 10);
    group.advance(2 * day_ms);
    let fetch = group.send_fetch(0);
    assert_eq!(group.fetched(fetch).0, -1);
    assert_eq!(group.state_name(), "Dead");
    group.restart();
    assert_eq!(group.coordinator.state().group(GROUP), None);
}

#[test]
fn groups_are_listed_by_state_and_type() {
    let (mut group, ..) = three();
    let mut listed = |states: &[&str], types: &[&str]| {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let request = ListGroupsRequest { states_filter: owned(states), types_filter: owned(types) };
        let token = group.send(Request::ListGroups(request));
        let Some(Reply::ListGroups(reply)) = group.reply(token) else { panic!("no reply") };
        reply.groups.len()
    };
    assert_eq!(listed(&[], &[]), 1);
    assert_eq!(listed(&["stable"], &["Classic"]), 1);
    assert_eq!(listed(&["Empty", "Dead"], &[]), 0);
    assert_eq!(listed(&[], &["consumer"]), 0);
}

#[test]
fn records_of_other_types_are_skipped_and_invalid_ones_are_errors() {
    let newer = bytes::Bytes::from_static(b"\x7f\0whatever");
    assert_eq!(Record::decode(&newer, None), Ok(None));
    let torn = bytes::Bytes::from_static(b"\0\x02\0\x09g");
    assert!(Record::decode(&torn, None).is_err());
    let legacy = bytes::Bytes::from_static(b"\0\0\0\x01g\0\x01t\0\0\0\x02");
    assert!(matches!(Record::decode(&legacy, None), Ok(Some(Record::Offset { partition: 2, value: None, .. }))));
}

#[test]
fn a_group_record_of_version_0_can_be_loaded() {
    let key = bytes::Bytes::from_static(b"\0\x02\0\x01g");
    // Version 0: no rebalance timeout, no state timestamp.
    let value = bytes::Bytes::from_static(
        b"\0\0\0\x08consumer\0\0\0\x07\0\x05range\0\x01m\0\0\0\x01\0\x01m\0\x01c\0\x02/h\0\0\x27\x10\0\0\0\x01s\0\0\0\x01a",
    );
    let mut group = TestCoordinator::new(Settings::default());
    group.log.push((key, Some(value)));
    group.restart();
    assert_eq!(group.heartbeat("m", 7), NONE);
    let sync = group.send_sync("m", 7, &[]);
    assert_eq!(group.synced(sync).assignment, "a");
    let join = group.send_join(join_request("m", None));
    assert_eq!(group.joined(join).generation_id, 8, "the rebalance waits for no other member");
}

#[test]
fn offsets_of_a_deleted_topic_are_removed_even_if_a_member_subscribes_to_it() {
    let (mut group, [a, ..], generation) = three();
    for partition in [0, 7] {
        let commit = group.send_commit(&a, generation, partition, 41);
        assert_eq!(group.committed(commit), NONE);
    }
    let other = group.send(Request::TopicsDeleted { topics: vec!["other".to_owned()] });
    assert_eq!(group.reply(other), Some(Reply::TopicsDeleted(ErrorCode::None)));
    let fetch = group.send_fetch(7);
    assert_eq!(group.fetched(fetch).0, 41);

    let deleted = group.send(Request::TopicsDeleted { topics: vec!["t".to_owned()] });
    assert_eq!(group.reply(deleted), Some(Reply::TopicsDeleted(ErrorCode::None)));
    group.restart();
    for partition in [0, 7] {
        let fetch = group.send_fetch(partition);
        assert_eq!(group.fetched(fetch).0, -1);
    }
    assert_eq!(group.heartbeat(&a, generation), NONE, "the members are unchanged");
}

#[test]
fn an_offset_is_not_returned_for_a_later_topic_with_the_same_name() {
    let mut group = TestCoordinator::new(Settings::default());
    let mut request = group.commit_request("", -1, 0, 41);
    request.topics[0].topic_id = Uuid([1; 16]);
    let commit = group.send(Request::OffsetCommit { version: 10, caller: Default::default(), request });
    assert_eq!(group.committed(commit), NONE);
    for (topic_id, offset) in [(Uuid([1; 16]), 41), (Uuid([2; 16]), -1), (Uuid::ZERO, 41)] {
        let mut request = group.fetch_request(0);
        request.topics.as_mut().expect("the request has topics")[0].topic_id = topic_id;
        let fetch = group.send(Request::OffsetFetch { request, require_stable: false });
        assert_eq!(group.fetched(fetch).0, offset);
    }
}

#[test]
fn a_transaction_commits_offsets_for_a_current_member_or_without_a_member() {
    let (mut group, [a, ..], generation) = three();
    for (member_id, generation, expected) in [
        (a.as_str(), generation, ErrorCode::None),
        ("", -1, ErrorCode::None),
        (a.as_str(), generation - 1, ErrorCode::IllegalGeneration),
        ("stranger", generation, ErrorCode::UnknownMemberId),
    ] {
        let request = group.commit_request(member_id, generation, 0, 41);
        let token = group.send(Request::TxnOffsetCommit {
            version: 5,
            caller: Default::default(),
            producer: Producer::new(1, 0),
            request,
        });
        assert_eq!(group.committed(token), code(expected));
    }
}
