//! Admin API: topics in this file, everything else in one file for each area.

mod acls;
mod configs;
mod credentials;
mod delegation_tokens;
mod elections;
mod features;
mod log_dirs;
mod nodes;
mod quorum;
mod quotas;
mod reassignments;
mod share_groups;
mod streams_groups;
mod transactions;
mod values;

mod groups;
mod offsets;

use std::collections::BTreeMap;

use protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition;
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    DescribeTopicPartitionsRequest,
};
use protocol::{ErrorCode, TopicPartition, Uuid};

use crate::cluster::{Cluster, millis};
use crate::error::{ClientError, check, no_response};
pub use groups::{DescribedGroup, DescribedMember, LastRebalance};
pub(crate) use offsets::list_offsets;
pub use offsets::{ByPartition, FoundOffset, OffsetSpec};

pub use configs::{ConfigResource, ConfigResourceType};
pub use credentials::{ScramChange, ScramUser};
pub use delegation_tokens::DelegationToken;
pub use elections::ElectionType;
pub use features::{DescribedFeature, DescribedFeatures, UpgradeType};
pub use log_dirs::{Replica, ReplicaLogDirs};
pub use quorum::{DescribedQuorum, describe_quorum_request};
pub use quotas::{DescribedQuotas, QuotaEntity, QuotaEntityType, QuotaMatch};
pub use reassignments::PartitionReassignment;
pub use share_groups::SharePartitionOffset;
pub use transactions::{AbortSpec, DescribedProducer, DescribedTransaction, ListedTransaction, TransactionFilter};
pub use values::split_answers;

/// The resource type of topics in DescribeConfigs.
const TOPIC: i8 = 2;

/// A topic to create.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Number of partitions. `None` stands for the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// Number of replicas of each partition. `None` stands for the broker's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition by node id. Replaces both numbers.
    pub assignment: Vec<Vec<i32>>,
    /// Topic settings that override the broker's defaults.
    pub configs: Vec<(String, String)>,
}

/// The description of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribedTopic {
    /// Its name.
    pub name: String,
    /// Its id; zero if the broker does not support topic ids.
    pub topic_id: Uuid,
    /// Its partitions, by number.
    pub partitions: Vec<DescribedPartition>,
}

/// The description of a partition. Replicas are node ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribedPartition {
    /// Its number.
    pub partition: i32,
    /// The node id of the leader, or -1.
    pub leader: i32,
    /// All of its replicas, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// Replicas that may become leader although they are not in sync (KIP-966).
    /// `None` if the broker does not report them.
    pub eligible_leader_replicas: Option<Vec<i32>>,
    /// The eligible leader replicas before the last change. `None` if the broker does not report them.
    pub last_known_elr: Option<Vec<i32>>,
}

impl Cluster {
    /// Creates a topic.
    ///
    /// # Errors
    /// TOPIC_ALREADY_EXISTS, also if a lost response made this call repeat its own request.
    /// For an invalid topic: INVALID_TOPIC_EXCEPTION, INVALID_PARTITIONS, INVALID_REPLICATION_FACTOR,
    /// INVALID_REPLICA_ASSIGNMENT or INVALID_CONFIG. POLICY_VIOLATION for fewer replicas than the cluster's minimum.
    pub async fn create_topic(&mut self, topic: &NewTopic) -> Result<(), ClientError> {
        self.request_topic(topic, false).await.map(drop)
    }

    /// Checks whether the cluster would create a topic.
    ///
    /// # Errors
    /// Those of [`create_topic`](Cluster::create_topic). Success does not reserve the name.
    pub async fn validate_topic(&mut self, topic: &NewTopic) -> Result<(), ClientError> {
        self.request_topic(topic, true).await.map(drop)
    }

    /// Creates or only checks a topic, and returns the cluster's description of it.
    ///
    /// # Errors
    /// Those of [`create_topic`](Cluster::create_topic).
    pub async fn request_topic(
        &mut self,
        topic: &NewTopic,
        validate_only: bool,
    ) -> Result<CreatableTopicResult, ClientError> {
        let request = CreateTopicsRequest {
            topics: vec![creatable(topic)],
            timeout_ms: millis(self.options().request_timeout),
            validate_only,
        };
        let result = self.call_any(&request).await?.topics.pop().ok_or_else(no_response)?;
        check(result.error_code, result.error_message.as_deref())?;
        Ok(result)
    }

    /// Deletes topics.
    ///
    /// # Errors
    /// The error of the first topic that fails, such as UNKNOWN_TOPIC_OR_PARTITION. The other topics may be deleted.
    /// It sends the request once.
    pub async fn delete_topics(&mut self, names: &[String]) -> Result<(), ClientError> {
        self.delete_topics_noting_copies(names, |_, _| ()).await
    }

    /// Like [`delete_topics`](Self::delete_topics). Calls `note` for each topic whose copy stays in Yeoul's store, with
    /// its name and the deadline in milliseconds since 1970.
    ///
    /// # Errors
    /// Those of [`delete_topics`](Self::delete_topics).
    pub async fn delete_topics_noting_copies(
        &mut self,
        names: &[String],
        note: impl Fn(&str, i64),
    ) -> Result<(), ClientError> {
        let connection = self.current_connection().await?;
        let by_state = connection.version::<DeleteTopicsRequest>(i16::MAX)? >= 6;
        let state = |name: &String| DeleteTopicState { name: Some(name.clone()), ..DeleteTopicState::default() };
        let request = DeleteTopicsRequest {
            topics: if by_state { names.iter().map(state).collect() } else { Vec::new() },
            topic_names: if by_state { Vec::new() } else { names.to_vec() },
            include_deadlines: true,
            timeout_ms: millis(self.options().request_timeout),
        };
        let response = connection.call(&request).await?;

        for name in names.iter() {
            self.forget(name);
        }
        for topic in response.responses.iter().filter(|topic| topic.kept_until_ms > 0) {
            note(topic.name.as_deref().unwrap_or_default(), topic.kept_until_ms);
        }
        for topic in &response.responses {
            check(topic.error_code, topic.error_message.as_deref())?;
        }
        Ok(())
    }

    /// Increases the number of partitions of a topic to `count`. The new partitions are on the nodes of `assignment`,
    /// or the cluster chooses their nodes.
    ///
    /// # Errors
    /// INVALID_PARTITIONS unless `count` exceeds the current number, also if a lost response made this call repeat its
    /// own request. INVALID_REPLICA_ASSIGNMENT if `assignment` does not fit the new partitions, or
    /// UNKNOWN_TOPIC_OR_PARTITION.
    pub async fn create_partitions(
        &mut self,
        topic: &str,
        count: i32,
        assignment: Option<&[Vec<i32>]>,
    ) -> Result<(), ClientError> {
        self.create_ordered_partitions(topic, count, assignment, -1, false).await.map(drop)
    }

    /// Like [`create_partitions`](Self::create_partitions), and asks Yeoul to keep the order of keys. Producers must
    /// learn the new count within `key_order_delay_ms`. Returns whether the cluster keeps the order. Apache Kafka grows
    /// without that, so validate first.
    ///
    /// # Errors
    /// Also INVALID_PARTITIONS if the order cannot be kept. The message has the reason.
    pub async fn create_ordered_partitions(
        &mut self,
        topic: &str,
        count: i32,
        assignment: Option<&[Vec<i32>]>,
        key_order_delay_ms: i64,
        validate_only: bool,
    ) -> Result<bool, ClientError> {
        let on = |nodes: &Vec<i32>| CreatePartitionsAssignment { broker_ids: nodes.clone() };
        let wanted = CreatePartitionsTopic {
            name: topic.to_owned(),
            count,
            assignments: assignment.map(|partitions| partitions.iter().map(on).collect()),
            key_order_delay_ms,
        };
        let request = CreatePartitionsRequest {
            topics: vec![wanted],
            timeout_ms: millis(self.options().request_timeout),
            validate_only,
        };

        let results = self.call_any(&request).await?.results;
        self.forget(topic);

        for result in results.iter() {
            check(result.error_code, result.error_message.as_deref())?;
        }
        Ok(results.iter().any(|result| result.keeps_key_order))
    }

    /// Describes topics, sorted by name.
    ///
    /// # Errors
    /// One topic that is missing (UNKNOWN_TOPIC_OR_PARTITION) or forbidden fails the whole call.
    pub async fn describe_topics(&mut self, names: &[String]) -> Result<Vec<DescribedTopic>, ClientError> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        match self.describe_in_parts(names).await {
            Err(ClientError::UnsupportedApi(_)) => self.describe_by_metadata(names).await,
            described => described,
        }
    }

    /// Uses DescribeTopicPartitions, which returns the partitions in pages (KIP-966).
    async fn describe_in_parts(&mut self, names: &[String]) -> Result<Vec<DescribedTopic>, ClientError> {
        let mut found: BTreeMap<String, DescribedTopic> = BTreeMap::new();
        let mut request = DescribeTopicPartitionsRequest {
            topics: names.iter().map(|name| TopicRequest { name: name.clone() }).collect(),
            ..DescribeTopicPartitionsRequest::default()
        };

        loop {
            let response = self.call_any(&request).await?;
            for topic in response.topics {
                check(topic.error_code, None)?;
                let name = topic.name.unwrap_or_default();
                let known = found.entry(name.clone()).or_insert_with(|| DescribedTopic {
                    name,
                    topic_id: topic.topic_id,
                    partitions: Vec::new(),
                });
                known.partitions.extend(topic.partitions.into_iter().map(described));
            }

            let Some(next) = response.next_cursor else { break };
            request.topics.retain(|topic| topic.name >= next.topic_name);
            request.cursor = Some(Cursor { topic_name: next.topic_name, partition_index: next.partition_index });
        }

        let mut topics: Vec<DescribedTopic> = found.into_values().collect();
        for topic in topics.iter_mut() {
            topic.partitions.sort_by_key(|it| it.partition);
        }
        Ok(topics)
    }

    async fn describe_by_metadata(&mut self, names: &[String]) -> Result<Vec<DescribedTopic>, ClientError> {
        let mut topics = self.metadata(Some(names), false).await?.topics;
        for topic in topics.iter() {
            check(topic.error_code, None)?;
        }

        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics.into_iter().map(described_by_metadata).collect())
    }

    /// Lists the topics of the cluster with their partitions, including internal topics, sorted by name.
    ///
    /// # Errors
    /// Those of [`metadata`](Cluster::metadata). Topics that this client may not describe are missing without an error.
    pub async fn topics(&mut self) -> Result<Vec<MetadataResponseTopic>, ClientError> {
        let mut topics = self.metadata(None, false).await?.topics;
        topics.retain(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code());
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        for topic in topics.iter_mut() {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
        }
        Ok(topics)
    }

    /// Returns the settings of topics, in the order of `names`.
    ///
    /// # Errors
    /// One topic that is missing (UNKNOWN_TOPIC_OR_PARTITION) or forbidden fails the whole call.
    pub async fn topic_configs(
        &mut self,
        names: &[String],
    ) -> Result<Vec<Vec<DescribeConfigsResourceResult>>, ClientError> {
        let resource = |name: &String| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: name.clone(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest {
            resources: names.iter().map(resource).collect(),
            ..DescribeConfigsRequest::default()
        };

        let mut results = self.call_any(&request).await?.results;
        for result in results.iter() {
            if ErrorCode::from(result.error_code) == ErrorCode::TopicAuthorizationFailed {
                let topic = &result.resource_name;
                let message =
                    format!("not authorized for the settings of {topic}: that needs DescribeConfigs on the topic");
                check(result.error_code, Some(message.as_str()))?;
            }
            check(result.error_code, result.error_message.as_deref())?;
        }

        results.sort_by_key(|result| names.iter().position(|name| *name == result.resource_name));
        Ok(results.into_iter().map(|result| result.configs).collect())
    }
}

fn described(partition: DescribeTopicPartitionsResponsePartition) -> DescribedPartition {
    DescribedPartition {
        partition: partition.partition_index,
        leader: partition.leader_id,
        replicas: partition.replica_nodes,
        isr: partition.isr_nodes,
        eligible_leader_replicas: partition.eligible_leader_replicas,
        last_known_elr: partition.last_known_elr,
    }
}

fn described_by_metadata(topic: MetadataResponseTopic) -> DescribedTopic {
    let partition = |partition: MetadataResponsePartition| DescribedPartition {
        partition: partition.partition_index,
        leader: partition.leader_id,
        replicas: partition.replica_nodes,
        isr: partition.isr_nodes,
        eligible_leader_replicas: None,
        last_known_elr: None,
    };

    let mut partitions: Vec<DescribedPartition> = topic.partitions.into_iter().map(partition).collect();
    partitions.sort_by_key(|partition| partition.partition);
    DescribedTopic { name: topic.name.unwrap_or_default(), topic_id: topic.topic_id, partitions }
}

fn creatable(topic: &NewTopic) -> CreatableTopic {
    let config =
        |(name, value): &(String, String)| CreatableTopicConfig { name: name.clone(), value: Some(value.clone()) };
    let assignment = |(partition, brokers): (i32, &Vec<i32>)| CreatableReplicaAssignment {
        partition_index: partition,
        broker_ids: brokers.clone(),
    };

    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        assignments: (0..).zip(&topic.assignment).map(assignment).collect(),
        configs: topic.configs.iter().map(config).collect(),
    }
}

/// Groups partition numbers by topic.
fn by_topic(partitions: &[TopicPartition]) -> BTreeMap<String, Vec<i32>> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(topic.to_string()).or_default().push(*partition);
    }
    topics
}
