//! The rules of consumer groups, and the causes of rebalances.

use config::{ConsumerGroups, MigrationPolicy};
use coordinator::transactions::Producer;
use coordinator::{Cause, GroupType, Notice, Reply, Request, Settings};
use protocol::ErrorCode;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{ConfigRecord, ConsumerGroupHeartbeatRequest, ListGroupsRequest};

use super::client::{Client, Protocol, SESSION_MS, run_round};
use super::requests::{Partitions, REBALANCE_MS, assigned, joining, owning, staying};
use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, join_request};

/// A coordinator with the topic `t` of four partitions.
fn coordinator(consumer: ConsumerGroups) -> TestCoordinator {
    let mut group = TestCoordinator::new(Settings { initial_rebalance_delay_ms: 0, consumer, ..Settings::default() });
    group.grow("t", 4);
    group
}

fn without_interval() -> ConsumerGroups {
    ConsumerGroups { assignment_interval_ms: 0, ..ConsumerGroups::default() }
}

/// Member `a` has all partitions in epoch 2. Member `b` has joined in epoch 3.
/// Returns the partitions that `a` keeps and loses.
fn while_revoking() -> (TestCoordinator, Partitions, Partitions) {
    let mut group = coordinator(without_interval());
    let all = assigned(&group.beat(joining("a", &["t"]))).unwrap();
    assert_eq!(assigned(&group.beat(joining("b", &["t"]))), Some(Partitions::new()));
    let revocation = group.beat(staying("a", 2));
    let kept = assigned(&revocation).unwrap();
    assert_eq!((all.len(), revocation.member_epoch, kept.len()), (4, 2, 2));
    (group, kept.clone(), &all - &kept)
}

fn error(group: &mut TestCoordinator, request: ConsumerGroupHeartbeatRequest) -> ErrorCode {
    group.beat(request).error_code.into()
}

fn causes(group: &mut TestCoordinator) -> Vec<Cause> {
    let cause =
        |notice| if let Notice::Rebalance(_, _, rebalance) = notice { rebalance.cause } else { panic!("{notice:?}") };
    group
        .notices
        .drain(..)
        .filter(|notice| !matches!(notice, Notice::DroppedOut(..) | Notice::NeedsLogs(_)))
        .map(cause)
        .collect()
}

fn settle(group: &mut TestCoordinator, clients: &mut [Client]) -> Vec<usize> {
    for _ in 0..10 {
        run_round(group, clients.iter_mut());
    }
    clients.iter().map(|client| client.owned.len()).collect()
}

fn listed(group: &mut TestCoordinator) -> Vec<String> {
    let Reply::ListGroups(list) = group.call(Request::ListGroups(ListGroupsRequest::default())) else {
        panic!("another reply")
    };
    list.groups.iter().map(|group| format!("{} {}", group.group_type, group.group_state)).collect()
}

fn configure(group: &mut TestCoordinator, name: &str, value: &str) {
    let resource_name = GROUP.to_owned();
    let name = name.to_owned();
    let value = Some(value.to_owned());
    group.change_metadata(ConfigRecord { resource_type: 32, resource_name, name, value });
}

#[test]
fn a_partition_moves_only_after_its_owner_has_confirmed_the_revocation() {
    let (mut group, kept, lost) = while_revoking();
    assert_eq!(group.beat(staying("a", 2)).member_epoch, 2, "a heartbeat without partitions confirms nothing");
    group.restart();
    assert_eq!(assigned(&group.beat(staying("b", 3))), None);
    assert_eq!(listed(&mut group), ["consumer Reconciling"]);
    assert_eq!(group.beat(owning("a", 2, &kept)).member_epoch, 3);
    assert_eq!(assigned(&group.beat(staying("b", 3))), Some(lost));
    assert_eq!(listed(&mut group), ["consumer Stable"]);
}

#[test]
fn a_partition_can_return_to_the_member_that_is_revoking_it() {
    let (mut group, kept, _) = while_revoking();
    group.beat(staying("b", -1));
    assert_eq!(assigned(&group.beat(owning("a", 2, &kept))), Some(group.partitions_of("t")));
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_removed() {
    let (mut group, ..) = while_revoking();
    group.advance(i64::from(REBALANCE_MS) - 1);
    assert_eq!(error(&mut group, staying("a", 2)), ErrorCode::None);
    group.advance(1);
    assert_eq!(error(&mut group, staying("a", 2)), ErrorCode::UnknownMemberId);
    assert_eq!(assigned(&group.beat(staying("b", 3))), Some(group.partitions_of("t")));
    assert_eq!(causes(&mut group), [Cause::MemberJoined, Cause::MemberJoined, Cause::RebalanceTimeout]);
}

#[test]
fn a_second_revocation_gets_the_whole_rebalance_timeout() {
    let (mut group, kept, _) = while_revoking();
    group.beat(joining("c", &["t"]));
    group.beat(joining("d", &["t"]));
    group.advance(i64::from(REBALANCE_MS) - 1);
    let revocation = group.beat(owning("a", 2, &kept));
    assert_eq!((revocation.member_epoch, assigned(&revocation).unwrap().len()), (2, 1));
    group.advance(i64::from(REBALANCE_MS) - 1);
    assert_eq!(error(&mut group, staying("a", 2)), ErrorCode::None);
    group.advance(1);
    assert_eq!(error(&mut group, staying("a", 2)), ErrorCode::UnknownMemberId);
}

#[test]
fn the_previous_epoch_is_valid_only_without_revoked_partitions() {
    let (mut group, kept, lost) = while_revoking();
    group.beat(owning("a", 2, &kept));
    assert_eq!(assigned(&group.beat(owning("a", 2, &kept))), Some(kept.clone()));
    for request in [owning("a", 2, &lost), staying("a", 2), owning("a", 1, &kept), owning("a", 4, &kept)] {
        assert_eq!(error(&mut group, request), ErrorCode::FencedMemberEpoch);
    }
    assert_eq!(assigned(&group.beat(joining("a", &["t"]))), Some(kept));
}

#[test]
fn a_member_that_misses_responses_keeps_its_partitions_until_its_rebalance_timeout() {
    for (last_epoch, expected) in [(3, ErrorCode::None), (2, ErrorCode::UnknownMemberId)] {
        let (mut group, kept, _) = while_revoking();
        group.beat(owning("a", 2, &kept));
        for newcomer in ["c", "d", "e"] {
            group.beat(joining(newcomer, &["t"]));
            let repeated = group.beat(owning("a", 2, &kept));
            assert_eq!((repeated.member_epoch, assigned(&repeated)), (3, Some(kept.clone())));
        }
        group.advance(i64::from(REBALANCE_MS) - 1);
        assert_eq!(error(&mut group, owning("a", last_epoch, &kept)), ErrorCode::None);
        group.advance(1);
        assert_eq!(error(&mut group, owning("a", last_epoch, &kept)), expected);
    }
}

#[test]
fn an_old_epoch_commits_only_partitions_that_the_member_has_held_since() {
    let (mut group, kept, lost) = while_revoking();
    let own = *kept.first().unwrap();
    let moved = *lost.first().unwrap();
    assert_eq!(group.commit_partition("a", 2, moved), ErrorCode::None);
    group.beat(owning("a", 2, &kept));
    group.restart();
    assert_eq!(group.commit_partition("a", 2, own), ErrorCode::None);
    for (epoch, partition) in [(2, moved), (1, own), (4, own)] {
        assert_eq!(group.commit_partition("a", epoch, partition), ErrorCode::StaleMemberEpoch);
    }
    assert_eq!(group.commit_partition("", -1, own), ErrorCode::UnknownMemberId);
    let producer = Producer::new(1, 0);
    let request = group.partition_commit("a", 2, moved);
    assert_eq!(
        group.commit_error(Request::OffsetCommit { version: 8, caller: Default::default(), request: request.clone() }),
        ErrorCode::UnsupportedVersion
    );
    for (version, expected) in [(5, ErrorCode::IllegalGeneration), (6, ErrorCode::StaleMemberEpoch)] {
        assert_eq!(
            group.commit_error(Request::TxnOffsetCommit {
                version,
                caller: Default::default(),
                producer,
                request: request.clone()
            }),
            expected
        );
    }
    for (member_id, member_epoch, expected) in
        [(None, -1, 0), (Some("a"), 3, 0), (Some("a"), 2, 113), (Some("x"), 3, 25)]
    {
        let group_id = GROUP.to_owned();
        let member_id = member_id.map(str::to_owned);
        let request = OffsetFetchRequestGroup { group_id, member_id, member_epoch, ..Default::default() };
        let reply = group.call(Request::OffsetFetch { request, require_stable: false });
        assert!(matches!(reply, Reply::OffsetFetch(fetched) if fetched.error_code == expected));
    }
}

#[test]
fn a_static_member_returns_with_a_new_id_and_without_a_rebalance() {
    let mut group = coordinator(without_interval());
    let as_static = |request| ConsumerGroupHeartbeatRequest { instance_id: Some("i".to_owned()), ..request };
    group.beat(as_static(joining("old", &["t"])));
    assert_eq!(error(&mut group, as_static(joining("new", &["t"]))), ErrorCode::UnreleasedInstanceId);
    group.beat(as_static(staying("old", -2)));
    let returned = group.beat(as_static(joining("new", &["t"])));
    assert_eq!((returned.member_epoch, assigned(&returned)), (2, Some(group.partitions_of("t"))));
    assert_eq!(error(&mut group, as_static(staying("old", 2))), ErrorCode::FencedInstanceId);
    group.beat(as_static(staying("new", -2)));
    group.advance(45_000);
    assert_eq!(causes(&mut group), [Cause::MemberJoined, Cause::SessionTimeout]);
}

#[test]
fn a_group_follows_its_topics_and_subscriptions() {
    let mut group = coordinator(ConsumerGroups::default());
    let mut clients = [Client::new(Protocol::Consumer, "a", &[])];
    clients[0].regex = "t.*";
    assert_eq!(settle(&mut group, &mut clients), [4]);
    group.grow("t2", 2);
    group.grow("u", 1);
    assert_eq!(settle(&mut group, &mut clients), [6]);
    group.grow("t2", 1);
    assert_eq!(settle(&mut group, &mut clients), [7]);
    assert_eq!(causes(&mut group), [Cause::MemberJoined, Cause::TopicsChanged, Cause::TopicsChanged]);
    group.delete_topic("t");
    assert_eq!(settle(&mut group, &mut clients), [3]);
    group.notices.clear();
    clients[0].regex = "";
    clients[0].topics = vec!["u"];
    clients[0].must_rejoin = true;
    assert_eq!(settle(&mut group, &mut clients), [1]);
    clients[0].assignor = Some("range");
    clients[0].must_rejoin = true;
    settle(&mut group, &mut clients);
    assert_eq!(causes(&mut group), [Cause::SubscriptionChanged, Cause::AssignorChanged]);
    assert_eq!(group.described().assignor_name, "range");
}

#[test]
fn librdkafka_gets_a_heartbeat_interval_above_its_round_trip_time() {
    let (mut group, ..) = while_revoking();
    let intervals_ms = [1_400, 60_000].map(|librdkafka_round_trip_ms| {
        let caller = coordinator::Caller { librdkafka_round_trip_ms, ..Default::default() };
        match group.call(coordinator::Request::ConsumerGroupHeartbeat { caller, request: staying("b", 3) }) {
            coordinator::Reply::ConsumerGroupHeartbeat(response, _) => response.heartbeat_interval_ms,
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(intervals_ms, [3_050, 5_000]);
}

#[test]
fn heartbeats_are_frequent_only_while_a_group_makes_progress() {
    let (mut group, kept, _) = while_revoking();
    assert_eq!(group.beat(staying("b", 3)).heartbeat_interval_ms, 250);
    group.advance(6_400);
    assert_eq!(group.beat(staying("b", 3)).heartbeat_interval_ms, 800);
    group.beat(owning("a", 2, &kept));
    group.beat(staying("b", 3));
    let records = group.log.len();
    assert_eq!(group.beat(staying("b", 3)).heartbeat_interval_ms, 5_000);
    configure(&mut group, "consumer.heartbeat.interval.ms", "7000");
    configure(&mut group, "consumer.session.timeout.ms", "50000");
    assert_eq!((group.beat(staying("b", 3)).heartbeat_interval_ms, group.log.len()), (7_000, records));
    group.advance(49_999);
    assert_eq!(group.described().members.len(), 1);
}

#[test]
fn the_heartbeat_interval_of_a_group_also_applies_during_a_rebalance() {
    let (mut group, ..) = while_revoking();
    configure(&mut group, "consumer.heartbeat.interval.ms", "7000");
    assert_eq!(group.beat(joining("c", &["t"])).heartbeat_interval_ms, 7_000);
}

#[test]
fn many_joins_share_an_assignment_and_only_the_default_interval_ends_early() {
    for (interval, wait_ms) in [(None, 100), (Some("1000"), 1_000)] {
        let mut group = coordinator(ConsumerGroups::default());
        if let Some(interval) = interval {
            configure(&mut group, "consumer.assignment.interval.ms", interval);
        }
        for number in 0..1_000 {
            drop(group.beat(joining(&format!("m{number}"), &["t"])));
        }
        assert!(group.log.len() < 3_010, "each join writes its member, its epoch and the group epoch");
        group.advance(wait_ms - 1);
        assert_eq!(group.beat(staying("m1", 2)).member_epoch, 2);
        group.advance(1);
        assert_eq!(group.beat(staying("m1", 2)).member_epoch, 1_001);
    }
}

#[test]
fn a_request_that_the_log_cannot_hold_fails_alone() {
    let consumer = ConsumerGroups { members_max: 1, ..without_interval() };
    let mut group = TestCoordinator::new(Settings { batch_bytes_max: 1_000, consumer, ..Settings::default() });
    assert_eq!(error(&mut group, joining("a", &[&"t".repeat(950)])), ErrorCode::UnknownServerError);
    assert_eq!(error(&mut group, joining(&"\u{fffd}".repeat(11_000), &["t"])), ErrorCode::InvalidRequest);
    assert!(group.log.is_empty() && listed(&mut group).is_empty());
    group.grow("t", 200);
    assert_eq!(assigned(&group.beat(joining("a", &["t"]))), Some(Partitions::new()));
    assert!(matches!(group.notices[..], [Notice::Rebalance(..), Notice::TooLarge(_)]));
    assert_eq!(error(&mut group, joining("b", &["t"])), ErrorCode::GroupMaxSizeReached);
}

#[test]
fn lists_that_no_record_can_hold_are_rejected_unread() {
    let (mut group, kept, _) = while_revoking();
    let batch_bytes_max = group.coordinator.state().settings().batch_bytes_max;
    let mut heartbeat = owning("a", 2, &kept);
    heartbeat.topic_partitions.as_mut().unwrap()[0].partitions.resize(batch_bytes_max, 0);
    assert_eq!(error(&mut group, heartbeat), ErrorCode::InvalidRequest);

    let mut join = join_request("", Some("i"));
    join.protocols[0].metadata = vec![0xff_u8; batch_bytes_max + 1].into();
    let token = group.send_join(join);
    let Some(Reply::JoinGroup(response)) = group.reply(token) else { panic!("no reply") };
    assert_eq!(response.error_code, ErrorCode::UnknownServerError.code());
}

#[test]
fn offsets_expire_and_a_group_is_deleted_only_without_subscribers() {
    let mut group = coordinator(ConsumerGroups { session_timeout_ms: i32::MAX, ..without_interval() });
    let partition = *assigned(&group.beat(joining("a", &["t"]))).unwrap().first().unwrap();
    group.commit_partition("a", 2, partition);
    group.advance(8 * 24 * 3_600_000);
    let reply = group.call(Request::DeleteGroup { group_id: GROUP.to_owned() });
    assert!(matches!(reply, Reply::DeleteGroup(result) if result.error_code == ErrorCode::NonEmptyGroup.code()));
    group.beat(staying("a", -1));
    assert!(group.replayed().group(GROUP).is_some_and(|saved| !saved.offsets.is_empty()));
    assert_eq!(listed(&mut group), ["consumer Empty"]);
    group.advance(8 * 24 * 3_600_000);
    group.report_last(true, |_| None);
    assert!(group.replayed().group(GROUP).is_none() && listed(&mut group).is_empty());
}

#[test]
fn a_group_converts_in_both_directions_while_its_members_keep_partitions() {
    let mut group = coordinator(ConsumerGroups::default());
    let mut clients = vec![Client::new(Protocol::Cooperative, "", &["t"])];
    assert_eq!(settle(&mut group, &mut clients), [4]);
    clients.push(Client::new(Protocol::Consumer, "new", &["t"]));
    for _ in 0..10 {
        run_round(&mut group, &mut clients);
        assert!(clients[0].owned.len() >= 2);
    }
    assert_eq!((clients[1].owned.len(), listed(&mut group)), (2, vec!["consumer Stable".to_owned()]));
    clients.pop().unwrap().close(&mut group);
    assert_eq!(listed(&mut group), ["classic PreparingRebalance"]);
    assert_eq!(
        group.commit_partition(&clients[0].member_id, clients[0].epoch, *clients[0].owned.first().unwrap()),
        ErrorCode::None
    );
    // The next coordinator must learn that partitions have lost their reader.
    group.restart();
    settle(&mut group, &mut clients);
    assert_eq!(settle(&mut group, &mut clients), [4]);
}

/// The records of a large group need several batches, and a crash can remove the later ones.
#[test]
fn a_group_recovers_from_each_prefix_of_a_conversion() {
    for is_upgrade in [true, false] {
        for kept_records in 0.. {
            let mut group = coordinator(ConsumerGroups { session_timeout_ms: SESSION_MS, ..without_interval() });
            let mut clients = Vec::new();
            for _ in 0..3 {
                clients.push(Client::new(Protocol::Cooperative, "", &["t"]));
                settle(&mut group, &mut clients);
            }
            clients.push(Client::new(Protocol::Consumer, "new", &["t"]));
            if !is_upgrade {
                settle(&mut group, &mut clients);
            }
            let end = group.log.len() + kept_records;
            match is_upgrade {
                true => drop(group.beat(joining("new", &["t"]))),
                false => clients.pop().unwrap().close(&mut group),
            }
            if end > group.log.len() {
                break;
            }
            group.log.truncate(end);
            group.restart();
            let mut counts = (0..4).fold(Vec::new(), |_, _| settle(&mut group, &mut clients));
            counts.sort_unstable();
            let owned: Partitions = clients.iter().flat_map(|client| client.owned.clone()).collect();
            let expected = (if is_upgrade { vec![1; 4] } else { vec![1, 1, 2] }, group.partitions_of("t"));
            assert_eq!((counts, owned), expected, "upgrade: {is_upgrade}, records: {kept_records}");
        }
    }
}

#[test]
fn a_static_member_changes_its_protocol_in_a_restart() {
    let mut group = coordinator(ConsumerGroups::default());
    for (protocol, expected) in
        [(Protocol::Eager, "classic"), (Protocol::Consumer, "consumer"), (Protocol::Eager, "classic")]
    {
        let mut clients = [Client::new(protocol, "new", &["t"])];
        clients[0].instance_id = Some("i".to_owned());
        assert_eq!(
            (settle(&mut group, &mut clients), listed(&mut group)),
            (vec![4], vec![format!("{expected} Stable")])
        );
    }
    assert_eq!(causes(&mut group), [Cause::MemberJoined]);
}

#[test]
fn the_migration_policy_limits_the_conversion_of_groups_with_members() {
    use MigrationPolicy::*;
    for (migration_policy, expected) in
        [(Disabled, ErrorCode::GroupIdNotFound), (Downgrade, ErrorCode::GroupIdNotFound), (Upgrade, ErrorCode::None)]
    {
        let mut group = coordinator(ConsumerGroups { migration_policy, ..ConsumerGroups::default() });
        settle(&mut group, &mut [Client::new(Protocol::Eager, "", &["t"])]);
        assert_eq!(error(&mut group, joining("a", &["t"])), expected);
        group.beat(staying("a", -1));
        assert_eq!(listed(&mut group)[0].starts_with("consumer"), migration_policy == Upgrade);
        group.advance(SESSION_MS.into());
        assert_eq!(error(&mut group, joining("a", &["t"])), ErrorCode::None);
    }
}

#[test]
fn each_rebalance_of_a_classic_group_names_its_cause_and_its_member() {
    let mut group = coordinator(ConsumerGroups::default());
    let mut clients = vec![Client::new(Protocol::Eager, "", &["t"])];
    for _ in 0..2 {
        settle(&mut group, &mut clients);
        clients.push(Client::new(Protocol::Eager, "", &["t"]));
    }
    settle(&mut group, &mut clients);
    clients[0].must_rejoin = true;
    settle(&mut group, &mut clients);
    clients[1].topics = vec!["t", "u"];
    clients[1].must_rejoin = true;
    settle(&mut group, &mut clients);
    clients.pop().unwrap().close(&mut group);
    settle(&mut group, &mut clients);
    let silent = clients.pop().unwrap().member_id;
    for _ in 0..2 {
        drop(settle(&mut group, &mut clients));
    }
    let last = group.coordinator.live().unwrap().last_rebalance(GROUP).unwrap().to_string();
    assert!(last.starts_with(&format!("member {silent} (client c at /127.0.0.1) timed out")), "{last}");
    let dropout = |notice: &Notice| match notice {
        Notice::DroppedOut(_, dropout) => Some(dropout.event.cause.clone()),
        Notice::Rebalance(_, GroupType::Classic, _) => None,
        _ => panic!("{notice:?}"),
    };
    assert_eq!(group.notices.iter().filter_map(dropout).collect::<Vec<_>>(), ["member_left", "session_timeout"]);
    use Cause::*;
    assert_eq!(
        causes(&mut group)[2..],
        [MemberJoined, MemberRejoined, SubscriptionChanged, MemberLeft, SessionTimeout]
    );
}
