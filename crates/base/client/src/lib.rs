//! Kafka client for the command-line tools and for connections between brokers: connections, metadata, producer,
//! consumers, admin.
//!
//! Works with Apache Kafka and with Yeoul. Everything runs on the caller's tokio runtime.
//! [`ClientOptions::response_bytes_max`] limits the size of responses.

#![warn(clippy::missing_errors_doc)]

mod admin;
mod backoff;
mod batches;
mod bootstrap;
mod cluster;
mod connection;
mod consumer;
pub mod erasure;
mod error;
pub mod http;
mod partitioner;
mod placement;
mod producer;
pub mod reading;
mod report;
mod security;
mod warnings;

pub use admin::{
    AbortSpec, ByPartition, ConfigResource, ConfigResourceType, DelegationToken, DescribedFeature, DescribedFeatures,
    DescribedGroup, DescribedMember, DescribedPartition, DescribedProducer, DescribedQuorum, DescribedQuotas,
    DescribedTopic, DescribedTransaction, ElectionType, FoundOffset, LastRebalance, ListedTransaction, NewTopic,
    OffsetSpec, PartitionReassignment, QuotaEntity, QuotaEntityType, QuotaMatch, Replica, ReplicaLogDirs, ScramChange,
    ScramUser, SharePartitionOffset, TransactionFilter, UpgradeType, describe_quorum_request, split_answers,
};
pub use backoff::Backoff;
pub use batches::{FetchedBatch, FetchedBatches, InvalidBatch, Outcome};
pub use bootstrap::bootstrap_addresses;
pub use cluster::{ClientOptions, Cluster, Coordinator, CoordinatorType, OUTDATED_BROKER, Partition};
pub use connection::{Connection, api_versions_request};
pub use consumer::{
    AcknowledgeOutcome, AcknowledgeType, AcknowledgedRange, AcquireMode, AssignmentChange, Assignor, CommittedOffset,
    Consumer, ConsumerOptions, ConsumerRecord, GroupOptions, GroupProtocol, PreviousAssignment, ShareConsumer,
    ShareOptions, Start, Topics,
};
pub use error::ClientError;
pub use partitioner::{Partitioner, Sticky, murmur2, partition_for_key};
pub use placement::{KeySample, Placement, outranking_timestamp};
pub use producer::{
    Delivery, DeliveryResult, GroupMember, Producer, ProducerOptions, ProducerRecord, Receipt, TransactionError,
    TransactionOptions, TransactionalProducer,
};
pub use report::REPORT_CLIENT_ID;
pub use security::{LoginKeys, Lookup, Security, SecurityError, jaas_file};

/// Returns the current time in milliseconds since 1970.
pub fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64)
}
