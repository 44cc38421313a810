//! The log directories of brokers (KIP-113).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};

use protocol::TopicPartition;
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

use super::by_topic;
use crate::cluster::Cluster;
use crate::error::{ClientError, check};

/// A replica of a partition. Replicas are ordered by broker, then by partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    /// The broker that has the replica.
    pub broker: i32,
    /// Topic and partition.
    pub partition: TopicPartition,
}

impl Display for Replica {
    /// Writes `topic-partition-broker`.
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.partition, self.broker)
    }
}

/// The log directories of a replica, by path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLogDirs {
    /// The current directory. `None` if no online directory has the replica.
    pub current: Option<String>,
    /// The directory that the replica is moving to.
    pub future: Option<String>,
}

impl Cluster {
    /// Returns the log directories of a broker with their contents. A failed directory has an error code.
    ///
    /// # Errors
    /// Those of [`node`](Cluster::node), which needs earlier metadata, or the error of the whole response.
    /// It sends the request once.
    pub async fn describe_log_dirs(&mut self, broker: i32) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
        self.log_dirs(broker, &DescribeLogDirsRequest { topics: None }).await
    }

    async fn log_dirs(
        &mut self,
        broker: i32,
        request: &DescribeLogDirsRequest,
    ) -> Result<Vec<DescribeLogDirsResult>, ClientError> {
        let response = self.node(broker).await?.call(request).await?;
        check(response.error_code, None)?;
        Ok(response.results)
    }

    /// Returns the current and the future log directory of each replica.
    ///
    /// # Errors
    /// Those of [`describe_log_dirs`](Cluster::describe_log_dirs), for the first broker that fails.
    /// A missing replica is no error.
    pub async fn replica_log_dirs(
        &mut self,
        replicas: &BTreeSet<Replica>,
    ) -> Result<BTreeMap<Replica, ReplicaLogDirs>, ClientError> {
        let mut found: BTreeMap<Replica, ReplicaLogDirs> =
            replicas.iter().map(|replica| (replica.clone(), ReplicaLogDirs::default())).collect();
        for (broker, partitions) in by_broker(replicas.iter()) {
            let topic = |(topic, partitions)| DescribableLogDirTopic { topic, partitions };
            let topics = by_topic(&partitions).into_iter().map(topic).collect();
            let directories = self.log_dirs(broker, &DescribeLogDirsRequest { topics: Some(topics) }).await?;
            for directory in directories {
                record_replicas(&mut found, broker, directory);
            }
        }
        Ok(found)
    }

    /// Moves replicas to other log directories of their brokers, given by path.
    /// Returns for each replica whether the move started.
    ///
    /// # Errors
    /// Those of [`node`](Cluster::node) or of the connection, for the first broker that fails. The brokers with lower
    /// ids have started their moves then, and their results are lost. Repeating the call is safe.
    pub async fn alter_replica_log_dirs(
        &mut self,
        wanted: &BTreeMap<Replica, String>,
    ) -> Result<BTreeMap<Replica, Result<(), ClientError>>, ClientError> {
        let mut outcome = BTreeMap::new();
        for broker in by_broker(wanted.keys()).into_keys() {
            let request = AlterReplicaLogDirsRequest { dirs: by_path(wanted, broker) };
            let response = self.node(broker).await?.call(&request).await?;
            for topic in response.results {
                for partition in topic.partitions {
                    let tp = TopicPartition::new(topic.topic_name.as_str(), partition.partition_index);
                    outcome.insert(Replica { broker, partition: tp }, check(partition.error_code, None));
                }
            }
        }
        Ok(outcome)
    }
}

fn by_broker<'a>(replicas: impl Iterator<Item = &'a Replica>) -> BTreeMap<i32, Vec<TopicPartition>> {
    let mut brokers: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for replica in replicas {
        brokers.entry(replica.broker).or_default().push(replica.partition.clone());
    }
    brokers
}

/// The AlterReplicaLogDirs request for one broker: the partitions for each of its directories.
fn by_path(wanted: &BTreeMap<Replica, String>, broker: i32) -> Vec<AlterReplicaLogDir> {
    let mut paths: BTreeMap<&String, Vec<TopicPartition>> = BTreeMap::new();
    for (replica, path) in wanted.iter().filter(|(replica, _)| replica.broker == broker) {
        paths.entry(path).or_default().push(replica.partition.clone());
    }

    let topic = |(name, partitions)| AlterReplicaLogDirTopic { name, partitions };
    let directory = |(path, partitions): (&String, Vec<TopicPartition>)| AlterReplicaLogDir {
        path: path.clone(),
        topics: by_topic(&partitions).into_iter().map(topic).collect(),
    };
    paths.into_iter().map(directory).collect()
}

/// Records the replicas in a directory. A failed directory lists none.
fn record_replicas(found: &mut BTreeMap<Replica, ReplicaLogDirs>, broker: i32, directory: DescribeLogDirsResult) {
    for topic in directory.topics {
        for partition in topic.partitions {
            let replica =
                Replica { broker, partition: TopicPartition::new(topic.name.as_str(), partition.partition_index) };
            let Some(known) = found.get_mut(&replica) else { continue };
            let path = if partition.is_future_key { &mut known.future } else { &mut known.current };
            *path = Some(directory.log_dir.clone());
        }
    }
}
