//! The quorum of the metadata log (KIP-836, KIP-853).

use protocol::messages::add_raft_voter_request::Listener;
use protocol::messages::describe_quorum_request::{PartitionData as RequestPartition, TopicData};
use protocol::messages::describe_quorum_response::{Node, PartitionData};
use protocol::messages::{AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest};
use protocol::{ErrorCode, Uuid};

use crate::cluster::{Cluster, millis};
use crate::error::{ClientError, check};

/// The topic of the metadata log.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The state of the metadata quorum.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedQuorum {
    /// Leader, high watermark, voters and observers.
    pub state: PartitionData,
    /// The endpoints of the voters.
    pub nodes: Vec<Node>,
}

/// Asks for the only partition of the metadata log.
/// A controller that does not lead answers `NOT_LEADER_OR_FOLLOWER` (KIP-595).
pub fn describe_quorum_request() -> DescribeQuorumRequest {
    let partitions = vec![RequestPartition { partition_index: 0 }];
    DescribeQuorumRequest { topics: vec![TopicData { topic_name: METADATA_TOPIC.to_owned(), partitions }] }
}

impl Cluster {
    /// Returns the state of the metadata quorum.
    ///
    /// # Errors
    /// If the quorum has no leader within the time for retries.
    pub async fn describe_quorum(&mut self) -> Result<DescribedQuorum, ClientError> {
        let response = self.call_controller(&describe_quorum_request()).await?;
        check(response.error_code, response.error_message.as_deref())?;

        let state = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let state = state.ok_or_else(|| ClientError::refused(ErrorCode::UnknownTopicOrPartition))?;
        check(state.error_code, state.error_message.as_deref())?;
        Ok(DescribedQuorum { state, nodes: response.nodes })
    }

    /// Promotes an observer to a voter. The observer must be running and have caught up.
    ///
    /// # Errors
    /// DUPLICATE_VOTER if the id is a voter already, or UNSUPPORTED_VERSION if the voters are in the settings.
    /// After REQUEST_TIMED_OUT, the change may still be committed: [describe the quorum](Cluster::describe_quorum) to
    /// find out.
    pub async fn add_raft_voter(
        &mut self,
        id: i32,
        directory: Uuid,
        listeners: &[Listener],
    ) -> Result<(), ClientError> {
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: millis(self.options().request_timeout),
            voter_id: id,
            voter_directory_id: directory,
            listeners: listeners.to_vec(),
            ..AddRaftVoterRequest::default()
        };
        let response = self.call_controller(&request).await?;
        check(response.error_code, response.error_message.as_deref())
    }

    /// Removes a voter from the quorum.
    ///
    /// # Errors
    /// VOTER_NOT_FOUND unless a voter has both ids and another voter remains. UNSUPPORTED_VERSION and REQUEST_TIMED_OUT
    /// mean the same as in [`add_raft_voter`](Cluster::add_raft_voter).
    pub async fn remove_raft_voter(&mut self, id: i32, directory: Uuid) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory };
        let response = self.call_controller(&request).await?;
        check(response.error_code, response.error_message.as_deref())
    }
}
