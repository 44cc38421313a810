//! BeginQuorumEpoch: a new leader announces itself (KIP-595).

use kraft::Listener;
use kraft::messages::{self, Request, ResponseBody};
use protocol::ErrorCode;
use protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, begin_quorum_epoch_request as request,
    begin_quorum_epoch_response as response,
};

use super::{Announcement, Api, Incoming, METADATA_TOPIC, NO_VOTER, Reply, Sender, accepted, address, only, receiver};

const ENDPOINTS_SINCE: i16 = 1;

impl Api for BeginQuorumEpochRequest {
    type Content = messages::BeginQuorumEpochRequest;

    fn request(content: &Self::Content, sender: &Sender, _version: i16) -> Option<Self> {
        let voter = content.voter.unwrap_or(NO_VOTER);
        let partitions = vec![request::PartitionData {
            partition_index: 0,
            voter_directory_id: voter.directory_id,
            leader_id: content.leader_id,
            leader_epoch: content.epoch,
        }];
        let endpoint = |Listener { name, host, port }| request::LeaderEndpoint { name, host, port };
        Some(Self {
            cluster_id: Some(sender.cluster_id.clone()),
            topics: vec![request::TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions }],
            leader_endpoints: sender.listeners.iter().cloned().map(endpoint).collect(),
            voter_id: voter.id,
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

        let content = Self::Content { epoch, leader_id, voter: receiver(self.voter_id, partition.voter_directory_id) };
        Some(Incoming { announcement, ..Request::BeginQuorumEpoch(content).into() })
    }

    fn response(reply: Reply, version: i16) -> BeginQuorumEpochResponse {
        let partitions = vec![response::PartitionData {
            partition_index: 0,
            error_code: reply.response.error.code(),
            leader_id: reply.leader_id(),
            leader_epoch: reply.response.epoch,
        }];
        let endpoint = |node_id, host, port| response::NodeEndpoint { node_id, host, port };
        BeginQuorumEpochResponse {
            error_code: 0,
            topics: vec![response::TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions }],
            node_endpoints: reply.endpoints(version >= ENDPOINTS_SINCE, endpoint),
        }
    }

    fn rejection(error: ErrorCode) -> BeginQuorumEpochResponse {
        BeginQuorumEpochResponse { error_code: error.code(), ..Default::default() }
    }

    fn read_response(response: BeginQuorumEpochResponse) -> Result<Reply, ErrorCode> {
        let topic = only(&response.topics, |topic| topic.topic_name == METADATA_TOPIC);
        let partition = topic.and_then(|topic| only(&topic.partitions, |partition| partition.partition_index == 0));
        let partition = accepted(response.error_code, partition)?;

        let body = ResponseBody::BeginQuorumEpoch;
        let endpoints = response.node_endpoints.into_iter().map(|node| (node.node_id, node.host, node.port.into()));
        Ok(Reply::new(partition.error_code, partition.leader_epoch, partition.leader_id, body)
            .with_endpoints(endpoints))
    }
}
