//! Partition reassignments (KIP-455, KIP-860).

use std::collections::BTreeMap;

use protocol::TopicPartition;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use protocol::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};

use super::{ByPartition, by_topic};
use crate::cluster::{Cluster, millis};
use crate::error::{ClientError, check};

/// The replicas of a partition during a reassignment, by node id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionReassignment {
    /// All replicas, including those that are added or removed.
    pub replicas: Vec<i32>,
    /// The replicas that are being added.
    pub adding_replicas: Vec<i32>,
    /// The replicas that are being removed.
    pub removing_replicas: Vec<i32>,
}

impl Cluster {
    /// Lists the ongoing reassignments, of these partitions or of all.
    ///
    /// # Errors
    /// Only if the whole request fails. An unknown partition is missing in the result, like one that does not move.
    pub async fn partition_reassignments(
        &mut self,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, PartitionReassignment>, ClientError> {
        let topic = |(name, partition_indexes)| ListPartitionReassignmentsTopics { name, partition_indexes };
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: millis(self.options().request_timeout),
            topics: partitions.map(|partitions| by_topic(partitions).into_iter().map(topic).collect()),
        };
        let response = self.call_controller(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;

        let mut ongoing = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                let reassignment = PartitionReassignment {
                    replicas: partition.replicas,
                    adding_replicas: partition.adding_replicas,
                    removing_replicas: partition.removing_replicas,
                };
                ongoing.insert(TopicPartition::new(topic.name.as_str(), partition.partition_index), reassignment);
            }
        }
        Ok(ongoing)
    }

    /// Reassigns partitions to these brokers, the preferred leader first. `None` cancels an ongoing reassignment.
    /// Returns for each partition whether the request was accepted.
    ///
    /// # Errors
    /// If the whole request is rejected, or if `allow_replication_factor_change` is false and the cluster is older than
    /// Kafka 4.1.
    pub async fn alter_partition_reassignments(
        &mut self,
        targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
        allow_replication_factor_change: bool,
    ) -> Result<ByPartition<()>, ClientError> {
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: millis(self.options().request_timeout),
            allow_replication_factor_change,
            topics: reassignable(targets),
        };
        let response = self.call_controller(&request).await?;
        check(response.error_code, response.error_message.as_deref())?;

        let mut outcome = ByPartition::new();
        for topic in response.responses {
            for partition in topic.partitions {
                let result = check(partition.error_code, partition.error_message.as_deref());
                outcome.insert(TopicPartition::new(topic.name.as_str(), partition.partition_index), result);
            }
        }
        Ok(outcome)
    }
}

fn reassignable(targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>) -> Vec<ReassignableTopic> {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, replicas) in targets {
        let partition = ReassignablePartition { partition_index: *partition, replicas: replicas.clone() };
        topics.entry(topic).or_default().push(partition);
    }
    topics.into_iter().map(|(name, partitions)| ReassignableTopic { name: name.to_owned(), partitions }).collect()
}
