//! The settings of share groups (KIP-932), their dead letters (KIP-1191) and their coordinator.

use super::sections::short;
use crate::layers::Layers;

/// The defaults and limits of share groups. A group can override most of them, with the key that lacks `group.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroups {
    /// `group.share.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `group.share.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `group.share.assignment.interval.ms`.
    pub assignment_interval_ms: i32,
    /// Whether an operator has set that interval.
    pub is_assignment_interval_set: bool,
    /// `group.share.initialize.retry.interval.ms`.
    pub initialize_retry_interval_ms: i64,
    /// `group.share.max.size`.
    pub members_max: usize,
    /// `group.share.max.share.sessions`: for all groups on a broker.
    pub sessions_max: usize,
    /// `group.share.record.lock.duration.ms`.
    pub lock_duration_ms: i32,
    /// `group.share.delivery.count.limit`.
    pub deliveries_max: i32,
    /// `group.share.partition.max.record.locks`.
    pub locks_max: i32,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub creates_dead_letter_topics: bool,
    /// `errors.deadletterqueue.topic.name.prefix`: empty if every name is valid.
    pub dead_letter_prefix: String,
}

impl ShareGroups {
    pub(super) fn read(layers: &Layers) -> ShareGroups {
        ShareGroups {
            session_timeout_ms: layers.int("group.share.session.timeout.ms"),
            heartbeat_interval_ms: layers.int("group.share.heartbeat.interval.ms"),
            assignment_interval_ms: layers.int("group.share.assignment.interval.ms"),
            is_assignment_interval_set: layers.is_set("group.share.assignment.interval.ms"),
            initialize_retry_interval_ms: layers.long("group.share.initialize.retry.interval.ms"),
            members_max: layers.size("group.share.max.size"),
            sessions_max: layers.size("group.share.max.share.sessions"),
            lock_duration_ms: layers.int("group.share.record.lock.duration.ms"),
            deliveries_max: layers.int("group.share.delivery.count.limit"),
            locks_max: layers.int("group.share.partition.max.record.locks"),
            creates_dead_letter_topics: layers.boolean("errors.deadletterqueue.auto.create.topics.enable"),
            dead_letter_prefix: layers.text("errors.deadletterqueue.topic.name.prefix").unwrap_or_default().to_owned(),
        }
    }
}

impl Default for ShareGroups {
    /// Kafka's defaults.
    fn default() -> Self {
        ShareGroups::read(&Layers::default())
    }
}

/// `__share_group_state` and its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareTopic {
    /// `share.coordinator.state.topic.num.partitions`.
    pub partitions: i32,
    /// `share.coordinator.state.topic.replication.factor`.
    pub replication_factor: i16,
    /// `share.coordinator.state.topic.min.isr`.
    pub in_sync_min: i32,
    /// `share.coordinator.state.topic.segment.bytes`.
    pub segment_bytes: i32,
    /// `share.coordinator.state.topic.compression.codec`: the codec id, 0 for no compression.
    pub compression_id: i32,
    /// `share.coordinator.write.timeout.ms`: the time for which a coordinator waits for the followers.
    pub commit_timeout_ms: i64,
    /// `share.coordinator.snapshot.update.records.per.snapshot`.
    pub updates_per_snapshot: i32,
    /// `share.coordinator.state.topic.prune.interval.ms`.
    pub prune_interval_ms: i64,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`.
    pub cold_snapshot_interval_ms: i64,
}

impl ShareTopic {
    pub(super) fn read(layers: &Layers) -> ShareTopic {
        ShareTopic {
            partitions: layers.int("share.coordinator.state.topic.num.partitions"),
            replication_factor: short(layers, "share.coordinator.state.topic.replication.factor"),
            in_sync_min: layers.int("share.coordinator.state.topic.min.isr"),
            segment_bytes: layers.int("share.coordinator.state.topic.segment.bytes"),
            compression_id: layers.int("share.coordinator.state.topic.compression.codec"),
            commit_timeout_ms: layers.long("share.coordinator.write.timeout.ms"),
            updates_per_snapshot: layers.int("share.coordinator.snapshot.update.records.per.snapshot"),
            prune_interval_ms: layers.long("share.coordinator.state.topic.prune.interval.ms"),
            cold_snapshot_interval_ms: layers.long("share.coordinator.cold.partition.snapshot.interval.ms"),
        }
    }
}

impl Default for ShareTopic {
    /// Kafka's defaults.
    fn default() -> Self {
        ShareTopic::read(&Layers::default())
    }
}
