//! The settings of share groups (KIP-932), their dead letters (KIP-1191) and their coordinator.

use crate::keys::broker::*;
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
    /// `group.share.delivery.count.limit`, if an operator has set it.
    pub deliveries_max: Option<i32>,
    /// `group.share.partition.max.record.locks`.
    pub locks_max: i32,
    /// `errors.deadletterqueue.auto.create.topics.enable`.
    pub creates_dead_letter_topics: bool,
    /// `errors.deadletterqueue.topic.name.prefix`: empty if every name is valid.
    pub dead_letter_prefix: String,
}

impl ShareGroups {
    /// The delivery limit of a group with dead letters, unless a setting gives one. Other groups then have no limit.
    pub const DELIVERIES_BEFORE_LETTER: i32 = 5;

    pub(super) fn read(layers: &Layers) -> ShareGroups {
        ShareGroups {
            session_timeout_ms: layers.get(GROUP_SHARE_SESSION_TIMEOUT_MS),
            heartbeat_interval_ms: layers.get(GROUP_SHARE_HEARTBEAT_INTERVAL_MS),
            assignment_interval_ms: layers.get(GROUP_SHARE_ASSIGNMENT_INTERVAL_MS),
            is_assignment_interval_set: layers.is_set(GROUP_SHARE_ASSIGNMENT_INTERVAL_MS),
            initialize_retry_interval_ms: layers.long(GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS),
            members_max: layers.size(GROUP_SHARE_MAX_SIZE),
            sessions_max: layers.size(GROUP_SHARE_MAX_SHARE_SESSIONS),
            lock_duration_ms: layers.get(GROUP_SHARE_RECORD_LOCK_DURATION_MS),
            deliveries_max: layers.get(GROUP_SHARE_DELIVERY_COUNT_LIMIT),
            locks_max: layers.get(GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS),
            creates_dead_letter_topics: layers.get(ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE),
            dead_letter_prefix: layers.get(ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX),
        }
    }
}

impl Default for ShareGroups {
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
            partitions: layers.get(SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS),
            replication_factor: layers.get(SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR),
            in_sync_min: layers.get(SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR).into(),
            segment_bytes: layers.get(SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES),
            compression_id: layers.get(SHARE_COORDINATOR_STATE_TOPIC_COMPRESSION_CODEC),
            commit_timeout_ms: layers.long(SHARE_COORDINATOR_WRITE_TIMEOUT_MS),
            updates_per_snapshot: layers.get(SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT),
            prune_interval_ms: layers.long(SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS),
            cold_snapshot_interval_ms: layers.long(SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS),
        }
    }
}

impl Default for ShareTopic {
    /// Kafka's defaults.
    fn default() -> Self {
        ShareTopic::read(&Layers::default())
    }
}
