//! Describes and changes topics, their leaders, and the places of their replicas.

pub(super) mod alter_replica_log_dirs;
pub(super) mod automatic_topics;

mod alter_partition_reassignments;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod describe_log_dirs;
mod describe_topic_partitions;
mod elect_leaders;
mod list_partition_reassignments;
mod metadata;
mod restore_tier;
