//! The rules of share groups, one by one.

use config::ShareGroups;
use coordinator::{
    Cause, GroupType, Notice, Reply, Request, Settings, ShareReply, ShareRequest, StateAction, StateChange,
};
use protocol::ErrorCode;
use protocol::messages::{ConfigRecord, ListGroupsRequest, ShareGroupHeartbeatResponse};

use super::requests::{Partitions, alteration, assigned, deletion, heartbeat, offsets_of};
use crate::groups::consumer_groups::requests::joining;
use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, join_request};

const RETRY_MS: i64 = 30_000;
const SESSION_MS: i64 = 45_000;

fn with_topic(settings: Settings) -> TestCoordinator {
    let mut group = TestCoordinator::new(settings);
    group.grow("t", 2);
    group
}

fn join(group: &mut TestCoordinator, member: &str) -> ShareGroupHeartbeatResponse {
    group.share_beat(heartbeat(GROUP, member, 0, &["t"])).unwrap()
}

/// Sends a heartbeat after a pause that ends the assignment interval.
fn stay(group: &mut TestCoordinator, member: &str, epoch: i32) -> ShareGroupHeartbeatResponse {
    group.advance(250);
    group.share_beat(heartbeat(GROUP, member, epoch, &[])).unwrap()
}

fn leave(group: &mut TestCoordinator, member: &str) {
    group.share_beat(heartbeat(GROUP, member, -1, &[])).unwrap();
}

fn only_change(group: &mut TestCoordinator) -> StateChange {
    let [change] = group.take_changes().try_into().unwrap();
    change
}

fn start_offsets(change: &StateChange) -> Vec<(i32, i64)> {
    offsets_of(change).map(|(id, offset)| (id.partition, offset)).collect()
}

/// Member a has both partitions, in epoch 3.
fn reading() -> TestCoordinator {
    let mut group = with_topic(Settings::default());
    join(&mut group, "a");
    let change = only_change(&mut group);
    group.report(&change, Partitions::new());
    assert_eq!(stay(&mut group, "a", 2).member_epoch, 3);
    group
}

fn emptied() -> TestCoordinator {
    let mut group = reading();
    leave(&mut group, "a");
    group
}

fn causes(group: &TestCoordinator) -> Vec<Cause> {
    let cause = |notice: &Notice| match notice {
        Notice::Rebalance(_, GroupType::Share, rebalance) => Some(rebalance.cause),
        _ => None,
    };
    group.notices.iter().filter_map(cause).collect()
}

fn listed(group: &mut TestCoordinator) -> Vec<String> {
    let Reply::ListGroups(list) = group.call(Request::ListGroups(ListGroupsRequest::default())) else { panic!() };
    list.groups
        .iter()
        .map(|group| format!("{} {} {}", group.group_type, group.protocol_type, group.group_state))
        .collect()
}

#[test]
fn a_member_gets_its_partitions_only_after_their_state_exists() {
    let mut group = with_topic(Settings::default());
    let joined = join(&mut group, "a");
    assert_eq!((joined.member_epoch, joined.heartbeat_interval_ms < 1_000), (2, true));
    assert_eq!(assigned(&joined), Some(Partitions::new()));
    let change = only_change(&mut group);
    assert_eq!((change.action, start_offsets(&change)), (StateAction::Initialize(2), vec![(0, -1), (1, -1)]));
    assert_eq!((assigned(&stay(&mut group, "a", 2)), group.take_changes()), (None, Vec::new()));

    assert!(group.report(&change, Partitions::new()));
    let response = stay(&mut group, "a", 2);
    assert_eq!((response.member_epoch, response.heartbeat_interval_ms), (3, 5_000));
    assert_eq!(assigned(&response), Some(group.partitions_of("t")));
    assert_eq!(causes(&group), [Cause::MemberJoined]);
}

#[test]
fn the_initialization_starts_only_after_its_record_is_committed() {
    let mut group = with_topic(Settings::default());
    group.is_stalled = true;
    group.send(Request::Share(heartbeat(GROUP, "a", 0, &["t"])));
    assert_eq!(group.take_changes(), []);
    group.flush();
    assert_eq!(group.take_changes().len(), 1);
}

#[test]
fn heartbeats_of_a_settled_group_write_nothing_also_after_a_restart() {
    let mut group = reading();
    let records = group.log.len();
    stay(&mut group, "a", 3);
    group.restart();
    assert_eq!(assigned(&stay(&mut group, "a", 3)), None);
    assert_eq!((group.log.len(), group.take_changes()), (records, Vec::new()));
}

#[test]
fn a_failed_a_lost_and_an_inherited_initialization_are_repeated_with_a_higher_state_epoch() {
    let mut group = with_topic(Settings::default());
    join(&mut group, "a");
    let failed = only_change(&mut group);
    group.report(&failed, group.partitions_of("t").into_iter().take(1).collect());
    stay(&mut group, "a", 2);
    assert_eq!((group.initialized(GROUP), group.take_changes()), (Partitions::new(), Vec::new()));

    let mut attempts = vec![failed];
    for interrupt in [
        |it: &mut TestCoordinator| it.advance(1_000),
        |it: &mut TestCoordinator| it.advance(RETRY_MS),
        TestCoordinator::restart,
    ] {
        interrupt(&mut group);
        join(&mut group, "a");
        attempts.push(only_change(&mut group));
    }
    assert_eq!(
        attempts.iter().map(|change| change.action).collect::<Vec<_>>(),
        [2, 3, 4, 5].map(StateAction::Initialize)
    );
    assert!(attempts.iter().all(|change| start_offsets(change) == [(0, -1), (1, -1)]));
    let accepted: Vec<_> = attempts.iter().map(|change| group.report(change, Partitions::new())).collect();
    assert_eq!(accepted, [false, false, false, true]);
}

#[test]
fn added_partitions_start_at_offset_zero() {
    let mut group = reading();
    group.grow("t", 1);
    let epoch = stay(&mut group, "a", 3).member_epoch;
    let change = only_change(&mut group);
    assert_eq!(start_offsets(&change), [(2, 0)]);
    group.report(&change, Partitions::new());
    assert_eq!(assigned(&stay(&mut group, "a", epoch)), Some(group.partitions_of("t")));
    assert_eq!(causes(&group), [Cause::MemberJoined, Cause::TopicsChanged]);
}

#[test]
fn a_topic_that_is_created_again_is_a_new_topic() {
    let mut group = reading();
    group.delete_topic("t");
    group.call(Request::TopicsDeleted { topics: vec!["t".to_owned()] });
    assert_eq!(group.initialized(GROUP), Partitions::new());
    group.grow("t", 1);
    let early = stay(&mut group, "a", 3);
    assert_eq!((early.member_epoch, assigned(&early)), (3, None), "new partitions need a new epoch");
    assert_eq!(start_offsets(&only_change(&mut group)), [(0, -1)]);
    assert_eq!(assigned(&stay(&mut group, "a", 3)), Some(Partitions::new()));
}

#[test]
fn a_member_with_the_previous_epoch_gets_its_partitions_again_and_other_epochs_are_fenced() {
    let mut group = reading();
    assert_eq!(assigned(&stay(&mut group, "a", 2)), Some(group.partitions_of("t")));
    for epoch in [1, 4] {
        assert_eq!(group.share_beat(heartbeat(GROUP, "a", epoch, &[])), Err(ErrorCode::FencedMemberEpoch));
    }
    assert_eq!(group.share_beat(heartbeat(GROUP, "b", 3, &[])), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_member_loses_an_unsubscribed_topic_before_the_assignor_runs() {
    let mut group = reading();
    let response = group.share_beat(heartbeat(GROUP, "a", 3, &["other"])).unwrap();
    assert_eq!((response.member_epoch, assigned(&response)), (3, Some(Partitions::new())));
    assert_eq!(causes(&group).last(), Some(&Cause::SubscriptionChanged));
}

#[test]
fn a_silent_member_expires_also_at_a_new_coordinator_but_its_group_does_not() {
    let mut group = reading();
    group.restart();
    group.advance(SESSION_MS - 1);
    assert_eq!(listed(&mut group), ["share share Stable"]);
    group.advance(1);
    assert_eq!(
        (listed(&mut group), causes(&group).pop()),
        (vec!["share share Empty".to_owned()], Some(Cause::SessionTimeout))
    );
    group.advance(2 * Settings::default().offsets_retention_ms);
    assert_eq!(listed(&mut group), ["share share Empty"]);
}

#[test]
fn the_settings_of_a_group_replace_those_of_the_broker() {
    let mut group = reading();
    for (name, value) in [("heartbeat.interval", 7_000), ("session.timeout", 50_000), ("assignment.interval", 2_000)] {
        let name = format!("share.{name}.ms");
        let value = Some(value.to_string());
        group.change_metadata(ConfigRecord { resource_type: 32, resource_name: GROUP.to_owned(), name, value });
    }
    assert_eq!(join(&mut group, "b").heartbeat_interval_ms, 7_000);
    assert_eq!(stay(&mut group, "b", 3).member_epoch, 3);
    group.advance(2_000);
    assert_eq!(stay(&mut group, "b", 3).member_epoch, 4);
    group.advance(49_999);
    assert_eq!(listed(&mut group), ["share share Stable"]);
    group.advance(1);
    assert_eq!(listed(&mut group), ["share share Empty"]);
}

#[test]
fn a_full_group_accepts_only_its_members() {
    let mut group =
        with_topic(Settings { share: ShareGroups { members_max: 1, ..Default::default() }, ..Default::default() });
    join(&mut group, "a");
    assert_eq!(group.share_beat(heartbeat(GROUP, "b", 0, &["t"])), Err(ErrorCode::GroupMaxSizeReached));
    join(&mut group, "a");
}

#[test]
fn no_record_exceeds_a_batch() {
    let mut group = with_topic(Settings { batch_bytes_max: 600, ..Default::default() });
    assert_eq!(group.share_beat(heartbeat(GROUP, "a", 0, &[&"t".repeat(500)])), Err(ErrorCode::UnknownServerError));
    assert!(listed(&mut group).is_empty());
    group.grow("t", 200);
    join(&mut group, "a");
    stay(&mut group, "a", 2);
    assert_eq!(group.notices[1..], [Notice::TooLarge(GROUP.into())]);
}

#[test]
fn a_group_is_deleted_after_its_state() {
    let mut group = reading();
    assert_eq!(group.delete_any_group(GROUP), Err(ErrorCode::NonEmptyGroup));
    leave(&mut group, "a");
    let failed = group.delete_any_group(GROUP).unwrap();
    assert_eq!((failed.action, offsets_of(&failed).count()), (StateAction::Delete, 2));
    group.report(&failed, group.partitions_of("t"));
    group.restart();
    let repeated = group.delete_any_group(GROUP).unwrap();
    assert_eq!(repeated.topics, failed.topics);
    group.report(&repeated, Partitions::new());
    assert_eq!(group.delete_any_group(GROUP), Err(ErrorCode::None));
    assert_eq!(group.replayed().group(GROUP), None);
}

#[test]
fn a_running_deletion_delays_the_next_initialization_also_at_a_new_coordinator() {
    for restarts in [false, true] {
        let mut group = emptied();
        group.share_change(deletion(GROUP, "t")).unwrap();
        if restarts {
            group.restart();
        }
        assert_eq!(group.share_change(alteration(GROUP, "t", &[(0, 1)])), Err(ErrorCode::CoordinatorLoadInProgress));
        assert_eq!((assigned(&join(&mut group, "a")), group.take_changes()), (Some(Partitions::new()), Vec::new()));
        group.advance(RETRY_MS);
        join(&mut group, "a");
        assert_eq!(start_offsets(&only_change(&mut group)), [(0, -1), (1, -1)]);
    }
}

#[test]
fn altered_offsets_create_a_group_and_survive_the_first_join() {
    let mut group = with_topic(Settings::default());
    assert!(group.share_change(alteration(GROUP, "missing", &[(0, 7)])).unwrap().topics.is_empty());
    assert!(listed(&mut group).is_empty());
    let change = group.share_change(alteration(GROUP, "t", &[(0, 7), (-1, 7), (2, 7)])).unwrap();
    assert_eq!((change.action, start_offsets(&change)), (StateAction::Initialize(1), vec![(0, 7)]));
    group.report(&change, Partitions::new());
    join(&mut group, "a");
    assert_eq!(start_offsets(&only_change(&mut group)), [(1, 0)]);
    for request in [alteration(GROUP, "t", &[(0, 7)]), deletion(GROUP, "t")] {
        assert_eq!(group.share_change(request), Err(ErrorCode::NonEmptyGroup));
    }
}

#[test]
fn a_share_group_rejects_the_requests_of_other_kinds_also_while_it_is_empty() {
    for mut group in [reading(), emptied()] {
        let token = group.send_join(join_request("", None));
        assert_eq!(group.joined(token).error_code, ErrorCode::InconsistentGroupProtocol.code());
        assert_eq!(group.heartbeat("a", 3), ErrorCode::UnknownMemberId.code());
        let message = group.beat(joining("m", &["t"])).error_message;
        assert_eq!(message, Some(format!("Group {GROUP} is not a consumer group.")));
        let partition = *group.partitions_of("t").first().unwrap();
        assert_eq!(group.commit_partition("", -1, partition), ErrorCode::GroupIdNotFound);
        assert!(matches!(group.share(ShareRequest::Describe(GROUP.to_owned())), Ok(ShareReply::Description(_))));
    }
}

#[test]
fn a_share_group_does_not_replace_an_empty_group() {
    let mut group = with_topic(Settings::default());
    let partition = *group.partitions_of("t").first().unwrap();
    assert_eq!(group.commit_partition("", -1, partition), ErrorCode::None);
    for request in [heartbeat(GROUP, "a", 0, &["t"]), alteration(GROUP, "t", &[(0, 7)]), deletion(GROUP, "t")] {
        assert_eq!(group.share(request).unwrap_err().message, Some(format!("Group {GROUP} is not a share group.")));
    }
}
