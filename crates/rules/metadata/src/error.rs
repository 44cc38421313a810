//! Errors of records that do not match the image.

use protocol::Uuid;
use thiserror::Error;

/// A record does not match the image that it is applied to.
/// The log is corrupt, or was not written according to Kafka's rules.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ApplyError {
    /// The topic id does not exist.
    #[error("{record}: topic id {topic_id} does not exist")]
    UnknownTopic {
        /// Kafka's name of the record.
        record: &'static str,
        /// The topic id.
        topic_id: Uuid,
    },
    /// The topic name does not exist.
    #[error("{record}: topic `{name}` does not exist")]
    UnknownTopicName {
        /// Kafka's name of the record.
        record: &'static str,
        /// The topic name.
        name: String,
    },
    /// The name or the id of the topic already exists.
    #[error("TopicRecord: topic `{name}` or its id {topic_id} already exists")]
    DuplicateTopic {
        /// Its name.
        name: String,
        /// Its id.
        topic_id: Uuid,
    },
    /// The partition does not exist.
    #[error("PartitionChangeRecord: topic {topic_id} has no partition {partition}")]
    UnknownPartition {
        /// The topic.
        topic_id: Uuid,
        /// Number of the partition.
        partition: i32,
    },
    /// The broker is not registered, or has another epoch.
    #[error("{record}: broker {broker_id} is not registered with epoch {broker_epoch}")]
    UnknownBroker {
        /// Kafka's name of the record.
        record: &'static str,
        /// The broker id.
        broker_id: i32,
        /// The broker epoch in the record.
        broker_epoch: i64,
    },
    /// The controller is not registered.
    #[error("UnregisterControllerRecord: controller {0} is not registered")]
    UnknownController(i32),
    /// The erasure does not exist.
    #[error("{record}: erasure {erasure_id} does not exist")]
    UnknownErasure {
        /// The name of the record.
        record: &'static str,
        /// The id of the erasure.
        erasure_id: Uuid,
    },
    /// The object to remove does not exist.
    #[error("{record}: the object to remove does not exist")]
    NothingToRemove {
        /// Kafka's name of the record.
        record: &'static str,
    },
    /// The value of a field is invalid.
    #[error("{record}: invalid value {value} of {field}")]
    InvalidValue {
        /// Kafka's name of the record.
        record: &'static str,
        /// The field.
        field: &'static str,
        /// The value.
        value: i64,
    },
    /// Yeoul does not support the level of a feature.
    #[error("{feature} has level {level}, but Yeoul supports levels {min} to {max}")]
    UnsupportedLevel {
        /// The feature.
        feature: String,
        /// Its level.
        level: i16,
        /// The lowest supported level.
        min: i16,
        /// The highest supported level; 0 if Yeoul does not know the feature.
        max: i16,
    },
    /// A transaction begins before the previous one has ended.
    #[error("BeginTransactionRecord: a transaction is already open")]
    NestedTransaction,
    /// A transaction ends that has not begun.
    #[error("{record}: no transaction is open")]
    NoTransaction {
        /// Kafka's name of the record.
        record: &'static str,
    },
}
