//! Reads the current replicas of partitions.

use std::collections::{BTreeMap, BTreeSet};

use client::{ClientError, Cluster, Replica};
use protocol::{ApiError, ErrorCode, TopicPartition};

use super::exception;
use crate::reassignment::plan::{Replicas, joined};
use crate::terminal::failure::Failure;

/// The partitions of some topics.
#[derive(Debug, Default)]
pub struct Current {
    /// The brokers of each partition.
    pub replicas: Replicas,
    /// The topics that do not exist.
    pub missing: BTreeSet<String>,
    /// The IDs of the live brokers.
    live: BTreeSet<i32>,
}

impl Current {
    /// Requests the partitions of topics.
    pub async fn of_topics(cluster: &mut Cluster, topics: BTreeSet<String>) -> Result<Current, Failure> {
        let names: Vec<String> = topics.into_iter().collect();
        let metadata = cluster.metadata(Some(&names), false).await.map_err(exception)?;
        let live = metadata.brokers.iter().map(|broker| broker.node_id).collect();

        let mut current = Current { live, ..Current::default() };
        for topic in metadata.topics {
            let name = topic.name.unwrap_or_default();
            match ErrorCode::from(topic.error_code) {
                ErrorCode::None => {}
                ErrorCode::UnknownTopicOrPartition => {
                    current.missing.insert(name);
                    continue;
                }
                code => return Err(exception(ClientError::refused(code))),
            }

            let replicas = topic.partitions.into_iter();
            let placed = replicas.map(|it| (TopicPartition::new(name.as_str(), it.partition_index), it.replica_nodes));
            current.replicas.extend(placed);
        }
        Ok(current)
    }

    /// Requests these partitions. Some of them can be missing.
    pub async fn of_partitions(
        cluster: &mut Cluster,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Current, Failure> {
        let topics = partitions.iter().map(|it| it.topic.to_string()).collect();
        let mut current = Current::of_topics(cluster, topics).await?;
        current.replicas.retain(|partition, _| partitions.contains(partition));
        Ok(current)
    }

    /// Fails if a topic does not exist.
    pub fn with_all_topics(self) -> Result<Current, Failure> {
        match self.missing.first() {
            Some(topic) => Err(not_found(format!("Topic {topic} not found."))),
            None => Ok(self),
        }
    }

    /// Fails if one of these partitions does not exist.
    pub fn with_all_of(self, partitions: &BTreeSet<TopicPartition>) -> Result<Current, Failure> {
        let current = self.with_all_topics()?;
        let missing = partitions.iter().filter(|partition| !current.replicas.contains_key(*partition));
        let missing = joined(missing, ", ");
        if !missing.is_empty() {
            return Err(not_found(format!("Unable to find partition: {missing}")));
        }
        Ok(current)
    }

    /// Returns the log directories of the replicas on live brokers.
    pub async fn log_dirs(&self, cluster: &mut Cluster) -> Result<BTreeMap<Replica, String>, Failure> {
        let on_brokers = |(partition, brokers): (&TopicPartition, &Vec<i32>)| {
            let live: Vec<i32> = brokers.iter().copied().filter(|id| self.live.contains(id)).collect();
            let partition = partition.clone();
            live.into_iter().map(move |broker| Replica { broker, partition: partition.clone() })
        };
        let replicas = self.replicas.iter().flat_map(on_brokers).collect();
        let found = cluster.replica_log_dirs(&replicas).await.map_err(exception)?;
        Ok(found.into_iter().filter_map(|(replica, log_dirs)| Some((replica, log_dirs.current?))).collect())
    }
}

fn not_found(message: String) -> Failure {
    let code = ErrorCode::UnknownTopicOrPartition;
    exception(ClientError::Refused(ApiError::new(code, message)))
}
