//! The settings of streams groups (KIP-1071).

use crate::keys::broker::*;
use crate::layers::Layers;

/// The defaults and limits of streams groups. A group can override most of them, with the key that lacks `group.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroups {
    /// `group.coordinator.rebalance.protocols` contains `streams`.
    pub accepts_streams_protocol: bool,
    /// `group.streams.session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `group.streams.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `group.streams.assignment.interval.ms`.
    pub assignment_interval_ms: i32,
    /// Whether an operator has set that interval.
    pub is_assignment_interval_set: bool,
    /// `group.streams.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: i32,
    /// `group.streams.max.size`.
    pub members_max: usize,
    /// `group.streams.num.standby.replicas`: for each stateful task.
    pub standby_replicas: i32,
    /// `group.streams.acceptable.recovery.lag`, in records.
    pub acceptable_recovery_lag: i64,
    /// `group.streams.task.offset.interval.ms`.
    pub task_offset_interval_ms: i32,
    /// `group.streams.rack.aware.assignment.tags`.
    pub rack_aware_tags: Vec<String>,
}

impl StreamsGroups {
    pub(super) fn read(layers: &Layers) -> StreamsGroups {
        let protocols = layers.get(GROUP_COORDINATOR_REBALANCE_PROTOCOLS);
        StreamsGroups {
            accepts_streams_protocol: protocols.iter().any(|name| name.eq_ignore_ascii_case("streams")),
            session_timeout_ms: layers.get(GROUP_STREAMS_SESSION_TIMEOUT_MS),
            heartbeat_interval_ms: layers.get(GROUP_STREAMS_HEARTBEAT_INTERVAL_MS),
            assignment_interval_ms: layers.get(GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS),
            is_assignment_interval_set: layers.is_set(GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS),
            initial_rebalance_delay_ms: layers.get(GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS),
            members_max: layers.size(GROUP_STREAMS_MAX_SIZE),
            standby_replicas: layers.get(GROUP_STREAMS_NUM_STANDBY_REPLICAS),
            acceptable_recovery_lag: layers.get(GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG),
            task_offset_interval_ms: layers.get(GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS),
            rack_aware_tags: layers.get(GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS),
        }
    }
}

impl Default for StreamsGroups {
    /// Kafka's defaults.
    fn default() -> Self {
        StreamsGroups::read(&Layers::default())
    }
}
