//! The settings of groups.

use config::{ConsumerGroups, GroupNames, ShareGroups, StreamsGroups};
use protocol::compression::Compression;

/// Limits and delays of groups, with the names of Kafka's broker settings.
/// The broker fills them from its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `group.initial.rebalance.delay.ms`: time that an empty group waits for more members.
    pub initial_rebalance_delay_ms: i64,
    /// `group.min.session.timeout.ms`
    pub session_timeout_min_ms: i32,
    /// `group.max.session.timeout.ms`
    pub session_timeout_max_ms: i32,
    /// `group.max.size`: members in a group.
    pub group_size_max: usize,
    /// `offset.metadata.max.bytes`: length of a commit's metadata in UTF-16 units, as Kafka counts.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// Whether the operator has set `offsets.retention.minutes`.
    pub is_offsets_retention_explicit: bool,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: i64,
    /// `max.message.bytes` of `__consumer_offsets`. Changes that do not fit into a batch are rejected.
    pub batch_bytes_max: usize,
    /// `offsets.topic.compression.codec`: compression of the batches.
    pub compression: Compression,
    /// `offsets.commit.timeout.ms`: replies wait this long for the followers.
    pub commit_timeout_ms: i64,
    /// The defaults and limits of consumer groups.
    pub consumer: ConsumerGroups,
    /// The defaults and limits of share groups.
    pub share: ShareGroups,
    /// The defaults and limits of streams groups.
    pub streams: StreamsGroups,
    /// The rules for unknown group ids, and for group id collisions.
    pub names: GroupNames,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Self {
        Settings {
            initial_rebalance_delay_ms: 3_000,
            session_timeout_min_ms: 6_000,
            session_timeout_max_ms: 1_800_000,
            group_size_max: i32::MAX as usize,
            offset_metadata_max: 4_096,
            offsets_retention_ms: 10_080 * 60_000,
            is_offsets_retention_explicit: false,
            offsets_retention_check_interval_ms: 600_000,
            batch_bytes_max: 1_048_588,
            compression: Compression::None,
            commit_timeout_ms: 5_000,
            consumer: ConsumerGroups::default(),
            share: ShareGroups::default(),
            streams: StreamsGroups::default(),
            names: GroupNames::default(),
        }
    }
}
