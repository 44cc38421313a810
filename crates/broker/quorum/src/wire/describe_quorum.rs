//! DescribeQuorum: the leader reports the progress of all replicas (KIP-595, KIP-836).

use kraft::{Machine, Progress, ReplicaKey, Voter};
use protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_request as request};
use protocol::{ErrorCode, Uuid};

use super::{METADATA_TOPIC, only};

/// The first version with directory ids and listeners.
const NODES_SINCE: i16 = 2;

/// Builds the response of a leader.
pub(crate) struct Description {
    pub(crate) own_key: ReplicaKey,
    pub(crate) version: i16,
    /// The same moment on the wall clock and on the clock of the machine.
    pub(crate) now_ms: i64,
    pub(crate) uptime_ms: i64,
}

impl Description {
    /// Returns `None` if this node does not lead.
    pub(crate) fn of(&self, machine: &Machine) -> Option<DescribeQuorumResponse> {
        if !machine.is_leader() {
            return None;
        }

        let nodes = if self.version >= NODES_SINCE { machine.voters().iter().map(node).collect() } else { Vec::new() };
        let topics =
            vec![TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions: vec![self.partition(machine)] }];
        Some(DescribeQuorumResponse { nodes, ..response(topics) })
    }

    fn partition(&self, machine: &Machine) -> PartitionData {
        let leader_epoch = machine.election().epoch;
        let (committed, _) = machine.snapshot_at(machine.high_watermark());
        let observers = machine.replicas().filter(|(key, _)| !machine.voters().contains(key));
        PartitionData {
            error_message: Some(String::new()),
            leader_id: self.own_key.id,
            leader_epoch,
            // The previous leader may have committed more than this node knows.
            high_watermark: if committed.epoch == leader_epoch { committed.offset } else { -1 },
            current_voters: machine.voters().iter().map(|voter| self.voter(machine, &voter.key)).collect(),
            observers: observers.map(|(key, progress)| self.replica(key, Some(progress))).collect(),
            ..Default::default()
        }
    }

    fn voter(&self, machine: &Machine, key: &ReplicaKey) -> ReplicaState {
        if !key.matches(&self.own_key) {
            let found = machine.replicas().find(|(known, _)| *known == key);
            return self.replica(key, found.map(|(_, progress)| progress));
        }
        ReplicaState {
            log_end_offset: machine.log_end().offset,
            last_fetch_timestamp: self.now_ms,
            last_caught_up_timestamp: self.now_ms,
            ..self.replica(key, None)
        }
    }

    fn replica(&self, key: &ReplicaKey, progress: Option<&Progress>) -> ReplicaState {
        let timestamp = |at_ms: u64| (self.now_ms - self.uptime_ms).saturating_add_unsigned(at_ms).min(self.now_ms);
        ReplicaState {
            replica_id: key.id,
            replica_directory_id: if self.version >= NODES_SINCE { key.directory_id } else { Uuid::ZERO },
            log_end_offset: progress.map_or(-1, |progress| progress.end_offset),
            last_fetch_timestamp: progress.map_or(-1, |progress| timestamp(progress.last_fetch_ms)),
            last_caught_up_timestamp: progress.and_then(|progress| progress.last_caught_up_ms).map_or(-1, timestamp),
        }
    }
}

fn node(voter: &Voter) -> Node {
    let listener = |kraft::Listener { name, host, port }| Listener { name, host, port };
    Node { node_id: voter.key.id, listeners: voter.listeners.iter().cloned().map(listener).collect() }
}

/// Whether the request selects exactly the partition of the metadata log.
pub(crate) fn is_valid(request: &DescribeQuorumRequest) -> bool {
    let topic = only(&request.topics, |topic| topic.topic_name == METADATA_TOPIC);
    topic.and_then(|topic| only(&topic.partitions, |partition| partition.partition_index == 0)).is_some()
}

/// Returns the error for each requested partition.
pub(crate) fn rejection(request: &DescribeQuorumRequest, error: ErrorCode) -> DescribeQuorumResponse {
    let partition = |requested: &request::PartitionData| PartitionData {
        partition_index: requested.partition_index,
        error_code: error.code(),
        error_message: Some(error.message().to_owned()),
        ..Default::default()
    };
    let topic = |requested: &request::TopicData| TopicData {
        topic_name: requested.topic_name.clone(),
        partitions: requested.partitions.iter().map(partition).collect(),
    };
    response(request.topics.iter().map(topic).collect())
}

fn response(topics: Vec<TopicData>) -> DescribeQuorumResponse {
    DescribeQuorumResponse { error_message: Some(String::new()), topics, ..Default::default() }
}
