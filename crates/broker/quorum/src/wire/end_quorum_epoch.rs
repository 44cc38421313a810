//! EndQuorumEpoch: a leader resigns (KIP-595).

use kraft::messages::{self, Request, ResponseBody};
use kraft::{Listener, ReplicaKey};
use protocol::messages::{
    EndQuorumEpochRequest, EndQuorumEpochResponse, end_quorum_epoch_request as request,
    end_quorum_epoch_response as response,
};
use protocol::{ErrorCode, Uuid};

use super::{Announcement, Api, Incoming, METADATA_TOPIC, Reply, Sender, accepted, address, only};

const ENDPOINTS_SINCE: i16 = 1;

impl Api for EndQuorumEpochRequest {
    type Content = messages::EndQuorumEpochRequest;

    fn request(content: &Self::Content, sender: &Sender, _version: i16) -> Option<Self> {
        let candidate =
            |key: &ReplicaKey| request::ReplicaInfo { candidate_id: key.id, candidate_directory_id: key.directory_id };
        let partitions = vec![request::PartitionData {
            partition_index: 0,
            leader_id: content.leader_id,
            leader_epoch: content.epoch,
            preferred_successors: content.preferred_successors.iter().map(|key| key.id).collect(),
            preferred_candidates: content.preferred_successors.iter().map(candidate).collect(),
        }];
        let endpoint = |Listener { name, host, port }| request::LeaderEndpoint { name, host, port };
        Some(Self {
            cluster_id: Some(sender.cluster_id.clone()),
            topics: vec![request::TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions }],
            leader_endpoints: sender.listeners.iter().cloned().map(endpoint).collect(),
        })
    }

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self, listener_name: &str) -> Option<Incoming> {
        let topic = only(&self.topics, |topic| topic.topic_name == METADATA_TOPIC)?;
        let partition = only(&topic.partitions, |partition| partition.partition_index == 0)?;
        let epoch = partition.leader_epoch;
        let leader_id = partition.leader_id;

        let endpoint = self.leader_endpoints.iter().find(|endpoint| endpoint.name == listener_name);
        let address = endpoint.and_then(|endpoint| address(endpoint.host.clone(), endpoint.port.into()));
        let announcement = address.map(|address| Announcement { epoch, leader_id, address });

        let content = Self::Content { epoch, leader_id, preferred_successors: successors(partition) };
        Some(Incoming { announcement, ..Request::EndQuorumEpoch(content).into() })
    }

    fn response(reply: Reply, version: i16) -> EndQuorumEpochResponse {
        let partitions = vec![response::PartitionData {
            partition_index: 0,
            error_code: reply.response.error.code(),
            leader_id: reply.leader_id(),
            leader_epoch: reply.response.epoch,
        }];
        let endpoint = |node_id, host, port| response::NodeEndpoint { node_id, host, port };
        EndQuorumEpochResponse {
            error_code: 0,
            topics: vec![response::TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions }],
            node_endpoints: reply.endpoints(version >= ENDPOINTS_SINCE, endpoint),
        }
    }

    fn rejection(error: ErrorCode) -> EndQuorumEpochResponse {
        EndQuorumEpochResponse { error_code: error.code(), ..Default::default() }
    }

    fn read_response(response: EndQuorumEpochResponse) -> Result<Reply, ErrorCode> {
        let topic = only(&response.topics, |topic| topic.topic_name == METADATA_TOPIC);
        let partition = topic.and_then(|topic| only(&topic.partitions, |partition| partition.partition_index == 0));
        let partition = accepted(response.error_code, partition)?;

        let body = ResponseBody::EndQuorumEpoch;
        let endpoints = response.node_endpoints.into_iter().map(|node| (node.node_id, node.host, node.port.into()));
        Ok(Reply::new(partition.error_code, partition.leader_epoch, partition.leader_id, body)
            .with_endpoints(endpoints))
    }
}

/// Each version has only one of the two lists.
fn successors(partition: &request::PartitionData) -> Vec<ReplicaKey> {
    let ids = partition.preferred_successors.iter().map(|id| (*id, Uuid::ZERO));
    let keys = partition.preferred_candidates.iter().map(|key| (key.candidate_id, key.candidate_directory_id));
    ids.chain(keys).map(|(id, directory_id)| ReplicaKey { id, directory_id }).collect()
}
