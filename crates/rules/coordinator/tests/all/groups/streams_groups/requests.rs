//! The topologies and the requests of streams groups.

use std::collections::BTreeMap;

use coordinator::{Caller, MissingTopics, Reply, Request, validate_streams_heartbeat};
use protocol::ErrorCode;
use protocol::messages::streams_group_describe_response::DescribedGroup;
use protocol::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use protocol::messages::{ConfigRecord, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use crate::support::TestCoordinator;
use crate::support::requests::GROUP;

/// The position of a role's list in messages.
pub const ACTIVE: usize = 0;
pub const STANDBY: usize = 1;
pub const REBALANCE_MS: i32 = 8_000;

/// The role of each task.
pub type Tasks = BTreeMap<(String, i32), usize>;

/// A subtopology that reads source topics and repartition topics, and writes repartition topics.
pub fn subtopology(id: &str, sources: &[&str], repartitioned: &[&str], sinks: &[&str]) -> Subtopology {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    Subtopology {
        subtopology_id: id.to_owned(),
        source_topics: names(sources),
        repartition_source_topics: repartitioned.iter().map(|name| internal(name)).collect(),
        repartition_sink_topics: names(sinks),
        ..Default::default()
    }
}

pub fn internal(name: &str) -> TopicInfo {
    TopicInfo { name: name.to_owned(), ..Default::default() }
}

/// Subtopology 0 splits lines. Subtopology 1 counts the words, and has a changelog.
pub fn word_count() -> Vec<Subtopology> {
    let counting =
        Subtopology { state_changelog_topics: vec![internal("counts")], ..subtopology("1", &[], &["words"], &[]) };
    vec![subtopology("0", &["lines"], &[], &["words"]), counting]
}

pub fn joining(member_id: &str, process_id: &str, subtopologies: Vec<Subtopology>) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: REBALANCE_MS,
        process_id: Some(process_id.to_owned()),
        topology: Some(Topology { epoch: 0, subtopologies }),
        ..owning(member_id, 0, &Tasks::new())
    }
}

pub fn staying(member_id: &str, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: member_id.to_owned(),
        member_epoch,
        ..Default::default()
    }
}

pub fn owning(member_id: &str, epoch: i32, owned: &Tasks) -> StreamsGroupHeartbeatRequest {
    let mut lists: [Vec<TaskIds>; 3] = Default::default();
    for ((id, partition), role) in owned {
        lists[*role].push(TaskIds { subtopology_id: id.clone(), partitions: vec![*partition] });
    }
    let [active_tasks, standby_tasks, warmup_tasks] = lists.map(Some);
    StreamsGroupHeartbeatRequest { active_tasks, standby_tasks, warmup_tasks, ..staying(member_id, epoch) }
}

pub fn assigned(response: &StreamsGroupHeartbeatResponse) -> Option<Tasks> {
    let lists = [response.active_tasks.as_ref()?, response.standby_tasks.as_ref()?, response.warmup_tasks.as_ref()?];
    let entries = lists.into_iter().enumerate().flat_map(|(role, list)| list.iter().map(move |entry| (role, entry)));
    let tasks = entries
        .flat_map(|(role, entry)| entry.partitions.iter().map(move |at| ((entry.subtopology_id.clone(), *at), role)));
    Some(tasks.collect())
}

pub fn streams_request(request: StreamsGroupHeartbeatRequest) -> Request {
    let caller = Caller { client_id: "app".to_owned(), client_host: "/127.0.0.1".to_owned(), ..Caller::default() };
    Request::StreamsGroupHeartbeat { version: 1, caller, request: Box::new(request) }
}

impl TestCoordinator {
    /// Validates and sends a heartbeat, as the broker does.
    pub fn ask_streams(
        &mut self,
        request: StreamsGroupHeartbeatRequest,
    ) -> (StreamsGroupHeartbeatResponse, Option<MissingTopics>) {
        if let Err(rejection) = validate_streams_heartbeat(&request) {
            return (rejection.into(), None);
        }
        let Reply::StreamsGroupHeartbeat(response, missing) = self.call(streams_request(request)) else {
            panic!("another reply")
        };
        (response, missing)
    }

    /// Also creates the missing internal topics.
    pub fn streams_beat(&mut self, request: StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatResponse {
        let (response, missing) = self.ask_streams(request);
        for topic in missing.iter().flat_map(|missing| missing.topics.iter()) {
            self.grow(&topic.name, topic.num_partitions as usize);
        }
        response
    }

    pub fn described_streams(&mut self) -> DescribedGroup {
        let Reply::DescribeStreamsGroup(group) =
            self.call(Request::DescribeStreamsGroup { group_id: GROUP.to_owned() })
        else {
            panic!("another reply")
        };
        group
    }

    pub fn set_streams_config(&mut self, name: &str, value: impl ToString) {
        let resource_name = GROUP.to_owned();
        let name = name.to_owned();
        let value = Some(value.to_string());
        self.change_metadata(ConfigRecord { resource_type: 32, resource_name, name, value });
    }

    pub fn commit_input(&mut self, member_id: &str, epoch: i32, topic: &str, partition: i32) -> ErrorCode {
        let mut request = self.commit_request(member_id, epoch, partition, 1);
        topic.clone_into(&mut request.topics[0].name);
        self.commit_error(Request::OffsetCommit { version: 9, caller: Default::default(), request })
    }
}
