//! Single rules of streams groups.

use config::StreamsGroups;
use coordinator::{Cause, Notice, Reply, Request, Settings, StreamsStatus};
use protocol::ErrorCode;
use protocol::messages::streams_group_heartbeat_request::{CopartitionGroup, Endpoint, Subtopology, TopicInfo};
use protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::requests::*;
use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, join_request};

/// The topics of the word count have two partitions. The assignor runs at once.
fn coordinator() -> TestCoordinator {
    let streams =
        StreamsGroups { initial_rebalance_delay_ms: 0, assignment_interval_ms: 0, ..StreamsGroups::default() };
    let mut group = TestCoordinator::new(Settings { streams, initial_rebalance_delay_ms: 0, ..Settings::default() });
    for topic in ["lines", "words", "counts"] {
        group.grow(topic, 2);
    }
    group
}

fn join(member_id: &str) -> StreamsGroupHeartbeatRequest {
    joining(member_id, member_id, word_count())
}

fn tasks(list: &[(&str, i32, usize)]) -> Tasks {
    list.iter().map(|(id, partition, role)| (((*id).to_owned(), *partition), *role)).collect()
}

fn codes(response: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    response.status.iter().flatten().map(|status| status.status_code).collect()
}

fn causes(group: &TestCoordinator) -> Vec<Cause> {
    let cause =
        |notice: &Notice| if let Notice::Rebalance(_, _, rebalance) = notice { Some(rebalance.cause) } else { None };
    group.notices.iter().filter_map(cause).collect()
}

/// Returns the sizes of the internal topics that a topology lacks, in the order of their names.
fn missing_sizes(group: &mut TestCoordinator, subtopologies: Vec<Subtopology>) -> Vec<i32> {
    let mut topics = group.ask_streams(joining("a", "a", subtopologies)).1.unwrap().topics.to_vec();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    topics.iter().map(|topic| topic.num_partitions).collect()
}

#[test]
fn members_get_tasks_after_the_delay_and_after_all_topics_exist() {
    let mut group = TestCoordinator::new(Settings::default());
    let first = group.streams_beat(join("a"));
    assert_eq!(codes(&first), [StreamsStatus::AssignmentDelayed as i8, StreamsStatus::MissingSourceTopics as i8]);
    assert_eq!(first.heartbeat_interval_ms, 5_000, "Kafka Streams waits only two intervals for its source topics");
    group.grow("lines", 3);
    let second = group.streams_beat(staying("a", 1));
    assert_eq!((codes(&second)[1], second.heartbeat_interval_ms), (StreamsStatus::MissingInternalTopics as i8, 250));
    assert_eq!(group.described_streams().group_state, "NotReady");
    assert_eq!(assigned(&group.streams_beat(staying("a", 1))), None);
    assert_eq!(group.described_streams().group_state, "Assigning");
    group.advance(3_000);
    assert_eq!(group.described_streams().group_state, "Reconciling");
    assert_eq!(assigned(&group.streams_beat(staying("a", 1))).unwrap().len(), 6);
    let records = group.log.len();
    assert_eq!((group.streams_beat(staying("a", 4)).heartbeat_interval_ms, group.log.len()), (5_000, records));
    assert_eq!(causes(&group), [Cause::MemberJoined, Cause::TopicsChanged, Cause::TopicsChanged]);
}

#[test]
fn an_active_task_becomes_a_standby_task_in_place_and_moves_only_after_its_revocation() {
    let mut group = coordinator();
    group.set_streams_config("streams.num.standby.replicas", 1);
    let all = assigned(&group.streams_beat(join("a"))).unwrap();
    assert_eq!(assigned(&group.streams_beat(join("b"))), Some(tasks(&[("1", 0, STANDBY)])));
    let kept = tasks(&[("0", 0, ACTIVE), ("1", 0, ACTIVE), ("1", 1, STANDBY)]);
    assert_eq!(assigned(&group.streams_beat(staying("a", 2))), Some(kept.clone()));
    assert_eq!(assigned(&group.streams_beat(owning("a", 2, &all))), Some(kept.clone()), "a lost response is repeated");
    group.restart();
    assert_eq!(assigned(&group.streams_beat(staying("b", 3))), None);
    assert_eq!(group.commit_input("a", 2, "words", 1), ErrorCode::None);
    assert_eq!(group.streams_beat(owning("a", 2, &kept)).member_epoch, 3);
    let moved = tasks(&[("0", 1, ACTIVE), ("1", 0, STANDBY), ("1", 1, ACTIVE)]);
    assert_eq!(assigned(&group.streams_beat(staying("b", 3))), Some(moved));
    assert_eq!(
        [0, 1].map(|at| group.commit_input("a", 2, "words", at)),
        [ErrorCode::None, ErrorCode::StaleMemberEpoch]
    );
    group.streams_beat(staying("a", -1));
    assert_eq!(assigned(&group.streams_beat(staying("b", 3))), Some(all));
}

#[test]
fn a_member_that_does_not_revoke_is_removed_and_a_changed_setting_starts_a_rebalance() {
    let mut group = coordinator();
    group.streams_beat(join("a"));
    group.streams_beat(join("b"));
    group.streams_beat(staying("a", 2));
    group.advance(REBALANCE_MS.into());
    assert_eq!(group.streams_beat(staying("a", 2)).error_code, ErrorCode::UnknownMemberId.code());
    group.set_streams_config("streams.rack.aware.assignment.tags", "zone");
    assert_eq!(codes(&group.streams_beat(staying("b", 3))), [StreamsStatus::MissingClientTags as i8]);
    group.advance(45_000);
    assert_eq!(causes(&group)[2..], [Cause::RebalanceTimeout, Cause::SettingsChanged, Cause::SessionTimeout]);
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    let mut group = coordinator();
    let as_static = |request| StreamsGroupHeartbeatRequest { instance_id: Some("i".to_owned()), ..request };
    let first = group.streams_beat(as_static(join("a")));
    assert_eq!(group.streams_beat(as_static(join("b"))).error_code, ErrorCode::UnreleasedInstanceId.code());
    group.streams_beat(as_static(staying("a", -2)));
    let second = group.streams_beat(as_static(joining("b", "a", word_count())));
    assert_eq!((second.member_epoch, assigned(&second)), (first.member_epoch, assigned(&first)));
    assert_eq!(group.streams_beat(as_static(staying("a", 2))).error_code, ErrorCode::FencedInstanceId.code());
}

#[test]
fn members_receive_the_endpoints_after_each_change_and_from_a_new_coordinator() {
    let mut group = coordinator();
    let serving = |id, port| StreamsGroupHeartbeatRequest {
        user_endpoint: Some(Endpoint { host: "h".to_owned(), port }),
        ..join(id)
    };
    let mut known = (2, 0);
    let mut ports = |group: &mut TestCoordinator| {
        let response = group.streams_beat(StreamsGroupHeartbeatRequest {
            endpoint_information_epoch: known.1,
            ..staying("a", known.0)
        });
        known = (response.member_epoch, response.endpoint_information_epoch);
        response
            .partitions_by_user_endpoint
            .map(|all| all.iter().map(|entry| entry.user_endpoint.port).collect::<Vec<_>>())
    };
    let first = group.streams_beat(serving("a", 1)).partitions_by_user_endpoint.unwrap();
    assert_eq!(first[0].active_partitions.iter().map(|input| &input.topic).collect::<Vec<_>>(), ["lines", "words"]);
    group.streams_beat(serving("b", 2));
    assert_eq!([ports(&mut group), ports(&mut group)], [Some(vec![2, 1]), None]);
    group.streams_beat(staying("b", -1));
    assert_eq!(ports(&mut group), Some(vec![1]));
    group.restart();
    assert_eq!([ports(&mut group), ports(&mut group)], [Some(vec![1]), None]);
}

/// KAFKA-20782: Kafka Streams 4.3.1 keeps only the last entry of each endpoint.
#[test]
fn the_threads_of_a_process_share_the_entry_of_their_endpoint() {
    let mut group = coordinator();
    let user_endpoint = Some(Endpoint { host: "h".to_owned(), port: 1 });
    let serving = |id| StreamsGroupHeartbeatRequest { user_endpoint: user_endpoint.clone(), ..join(id) };
    let alone = group.streams_beat(serving("a")).partitions_by_user_endpoint;
    // A repeated join gives up the tasks that the other member must get.
    let responses = ["b", "a", "b"].map(|id| group.streams_beat(serving(id)));
    assert!(
        responses[1..].iter().all(|response| response.active_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty()))
    );
    assert_eq!(responses[2].partitions_by_user_endpoint, alone);
}

#[test]
fn a_shutdown_request_lasts_until_the_group_is_empty() {
    let mut group = coordinator();
    group.streams_beat(join("a"));
    group.streams_beat(join("b"));
    group.streams_beat(StreamsGroupHeartbeatRequest { shutdown_application: true, ..staying("a", -1) });
    assert_eq!(codes(&group.streams_beat(staying("b", 3))), [StreamsStatus::ShutdownApplication as i8]);
    group.streams_beat(staying("b", -1));
    assert_eq!(codes(&group.streams_beat(join("a"))), [0_i8; 0]);
}

#[test]
fn only_empty_groups_change_between_classic_and_streams_and_their_offsets_stay() {
    let mut group = coordinator();
    group.streams_beat(join("a"));
    let token = group.send_commit("a", 2, 0, 7);
    assert_eq!(group.committed(token), 0);
    let token = group.send_join(join_request("", None));
    assert_eq!(group.joined(token).error_code, ErrorCode::InconsistentGroupProtocol.code());
    group.streams_beat(staying("a", -1));
    let classic = group.new_member_id();
    group.rebalance(&[&classic]);
    assert_eq!(group.streams_beat(join("a")).error_code, ErrorCode::GroupIdNotFound.code());
    group.leave(&classic);
    assert_eq!(group.streams_beat(join("a")).member_epoch, 2);
    group.restart();
    let token = group.send_fetch(0);
    assert_eq!((group.fetched(token).0, group.described_streams().group_state.as_str()), (7, "Stable"));
}

#[test]
fn a_member_starts_at_the_end_of_its_empty_input_partitions() {
    let mut group = coordinator();
    group.streams_beat(join("a"));
    let query = group.coordinator.state().unstarted_partitions(group.coordinator.live().unwrap(), GROUP, "a");
    group.report_logs(query.unwrap(), false, |_| Some(coordinator::LogState { offsets: 3..3, retention_ms: None }));
    assert_eq!(group.replayed().group(GROUP).unwrap().offsets.get("lines", 1).unwrap().offset, 3);
}

#[test]
fn retention_and_deletion_remove_only_an_empty_group() {
    let mut group = coordinator();
    group.streams_beat(join("a"));
    group.commit_input("a", 2, "lines", 0);
    let Reply::DeleteGroup(result) = group.call(Request::DeleteGroup { group_id: GROUP.to_owned() }) else {
        panic!("another reply")
    };
    assert_eq!(result.error_code, ErrorCode::NonEmptyGroup.code());
    group.advance(Settings::default().offsets_retention_ms / 2);
    assert_eq!(group.described_streams().group_state, "Empty");
    group.advance(Settings::default().offsets_retention_ms);
    group.report_last(true, |_| None);
    assert!(group.replayed().group(GROUP).is_none());
}

#[test]
fn a_repartition_topic_of_a_join_gets_the_size_of_the_other_side() {
    let mut group = coordinator();
    group.grow("wide", 5);
    let joined = |sources: &[&str], repartitioned: &[&str]| {
        let indexes = |names: &[&str]| (0..names.len() as i16).collect();
        let all = CopartitionGroup {
            source_topics: indexes(sources),
            repartition_source_topics: indexes(repartitioned),
            ..Default::default()
        };
        Subtopology {
            copartition_groups: vec![all],
            state_changelog_topics: vec![internal("store")],
            ..subtopology("1", sources, repartitioned, &[])
        }
    };
    assert_eq!(
        missing_sizes(&mut group, vec![subtopology("0", &["wide"], &[], &["r"]), joined(&["lines"], &["r"])]),
        [2, 2]
    );
    let mut group = coordinator();
    group.grow("wide", 5);
    let status = group.streams_beat(joining("a", "a", vec![joined(&["wide", "lines"], &[])])).status.unwrap();
    assert_eq!(
        status[0].status_detail,
        "Following topics do not have the same number of partitions: [{lines=2, wide=5}]"
    );
}

#[test]
fn long_chains_and_huge_partition_counts_need_no_tasks() {
    let link = |at: usize| subtopology(&at.to_string(), &[], &[&format!("r{at}")], &[&format!("r{}", at + 1)]);
    let chain = (0..5_000).map(link).chain([subtopology("first", &["lines"], &[], &["r0"])]);
    assert_eq!(missing_sizes(&mut coordinator(), chain.collect()), [2; 5_000]);
    let huge =
        Subtopology { repartition_source_topics: vec![TopicInfo { partitions: i32::MAX, ..internal("r") }], ..link(0) };
    assert_eq!(missing_sizes(&mut coordinator(), vec![huge]), [i32::MAX]);
}

#[test]
fn an_invalid_topology_writes_no_record() {
    let mut group = coordinator();
    group.grow("wide", 101);
    let out_of_range = CopartitionGroup { source_topics: vec![-1], ..Default::default() };
    let topologies = [
        vec![subtopology("0", &[], &["x"], &["y"]), subtopology("1", &[], &["y"], &["x"])],
        vec![subtopology("0", &["lines"], &["unwritten"], &[])],
        vec![subtopology("0", &[], &[], &[])],
        vec![subtopology("0", &["lines"], &[], &[]); 2],
        vec![Subtopology { copartition_groups: vec![out_of_range], ..subtopology("0", &["lines"], &[], &[]) }],
        vec![subtopology(&"0".repeat(256), &["lines"], &[], &[])],
        vec![subtopology("0", &["lines"; 110_000], &[], &[])],
        (0..1_000).map(|id| subtopology(&id.to_string(), &["wide"], &[], &[])).collect(),
    ];
    for (at, topology) in topologies.into_iter().enumerate() {
        assert_eq!(
            group.streams_beat(joining("a", "a", topology)).error_code,
            ErrorCode::StreamsInvalidTopology.code(),
            "{at}"
        );
    }
    assert!(group.log.is_empty() && group.coordinator.live().unwrap().matches(group.coordinator.state()));
}
