//! Leader elections (KIP-183, KIP-460).

use protocol::TopicPartition;
use protocol::messages::ElectLeadersRequest;
use protocol::messages::elect_leaders_request::TopicPartitions;

use super::{ByPartition, by_topic};
use crate::cluster::{Cluster, millis};
use crate::error::{ClientError, check};

/// Which replicas may become leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionType {
    /// The preferred leader, if it is in sync.
    Preferred,
    /// Any replica that is alive, if there is no leader. This can lose records.
    Unclean,
}

impl Cluster {
    /// Elects leaders for these partitions, or for all partitions that need it. Returns a result for each partition.
    ///
    /// # Errors
    /// Only if the whole request fails. A partition that has the wanted leader already has ELECTION_NOT_NEEDED in its
    /// own result.
    pub async fn elect_leaders(
        &mut self,
        kind: ElectionType,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<ByPartition<()>, ClientError> {
        let topic = |(topic, partitions)| TopicPartitions { topic, partitions };
        let request = ElectLeadersRequest {
            election_type: kind as i8,
            topic_partitions: partitions.map(|partitions| by_topic(partitions).into_iter().map(topic).collect()),
            timeout_ms: millis(self.options().request_timeout),
        };

        let response = self.call_controller(&request).await?;
        check(response.error_code, None)?;

        let mut outcome = ByPartition::new();
        for topic in response.replica_election_results {
            for partition in topic.partition_result {
                let result = check(partition.error_code, partition.error_message.as_deref());
                outcome.insert(TopicPartition::new(topic.topic.as_str(), partition.partition_id), result);
            }
        }
        Ok(outcome)
    }
}
