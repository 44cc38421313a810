//! Vote: a node asks for a vote or a pre-vote (KIP-595, KIP-996).

use kraft::messages::{self, Request, ResponseBody};
use kraft::{OffsetAndEpoch, ReplicaKey};
use protocol::ErrorCode;
use protocol::messages::{VoteRequest, VoteResponse, vote_request as request, vote_response as response};

use super::{Api, Incoming, METADATA_TOPIC, NO_VOTER, Reply, Sender, accepted, only, receiver};

const ENDPOINTS_SINCE: i16 = 1;
const PRE_VOTE_SINCE: i16 = 2;

impl Api for VoteRequest {
    type Content = messages::VoteRequest;

    fn request(content: &Self::Content, sender: &Sender, version: i16) -> Option<Self> {
        if content.pre_vote && version < PRE_VOTE_SINCE {
            return None;
        }

        let voter = content.voter.unwrap_or(NO_VOTER);
        let partitions = vec![request::PartitionData {
            partition_index: 0,
            replica_epoch: content.epoch,
            replica_id: content.candidate.id,
            replica_directory_id: content.candidate.directory_id,
            voter_directory_id: voter.directory_id,
            last_offset_epoch: content.last.epoch,
            last_offset: content.last.offset,
            pre_vote: content.pre_vote,
        }];
        Some(Self {
            cluster_id: Some(sender.cluster_id.clone()),
            topics: vec![request::TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions }],
            voter_id: voter.id,
        })
    }

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self, _listener_name: &str) -> Option<Incoming> {
        let topic = only(&self.topics, |topic| topic.topic_name == METADATA_TOPIC)?;
        let partition = only(&topic.partitions, |partition| partition.partition_index == 0)?;

        let content = Self::Content {
            epoch: partition.replica_epoch,
            candidate: ReplicaKey { id: partition.replica_id, directory_id: partition.replica_directory_id },
            voter: receiver(self.voter_id, partition.voter_directory_id),
            last: OffsetAndEpoch { epoch: partition.last_offset_epoch, offset: partition.last_offset },
            pre_vote: partition.pre_vote,
        };
        Some(Request::Vote(content).into())
    }

    fn response(reply: Reply, version: i16) -> VoteResponse {
        let partitions = vec![response::PartitionData {
            partition_index: 0,
            error_code: reply.response.error.code(),
            leader_id: reply.leader_id(),
            leader_epoch: reply.response.epoch,
            vote_granted: reply.response.body == ResponseBody::Vote { granted: true },
        }];
        let endpoint = |node_id, host, port| response::NodeEndpoint { node_id, host, port };
        VoteResponse {
            error_code: 0,
            topics: vec![response::TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions }],
            node_endpoints: reply.endpoints(version >= ENDPOINTS_SINCE, endpoint),
        }
    }

    fn rejection(error: ErrorCode) -> VoteResponse {
        VoteResponse { error_code: error.code(), ..Default::default() }
    }

    fn read_response(response: VoteResponse) -> Result<Reply, ErrorCode> {
        let topic = only(&response.topics, |topic| topic.topic_name == METADATA_TOPIC);
        let partition = topic.and_then(|topic| only(&topic.partitions, |partition| partition.partition_index == 0));
        let partition = accepted(response.error_code, partition)?;

        let body = ResponseBody::Vote { granted: partition.vote_granted };
        let endpoints = response.node_endpoints.into_iter().map(|node| (node.node_id, node.host, node.port.into()));
        Ok(Reply::new(partition.error_code, partition.leader_epoch, partition.leader_id, body)
            .with_endpoints(endpoints))
    }
}
