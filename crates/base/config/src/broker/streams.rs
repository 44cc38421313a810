//! The settings of streams groups (KIP-1071).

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
        let protocols = layers.list("group.coordinator.rebalance.protocols");
        StreamsGroups {
            accepts_streams_protocol: protocols.iter().any(|name| name.eq_ignore_ascii_case("streams")),
            session_timeout_ms: layers.int("group.streams.session.timeout.ms"),
            heartbeat_interval_ms: layers.int("group.streams.heartbeat.interval.ms"),
            assignment_interval_ms: layers.int("group.streams.assignment.interval.ms"),
            is_assignment_interval_set: layers.is_set("group.streams.assignment.interval.ms"),
            initial_rebalance_delay_ms: layers.int("group.streams.initial.rebalance.delay.ms"),
            members_max: layers.size("group.streams.max.size"),
            standby_replicas: layers.int("group.streams.num.standby.replicas"),
            acceptable_recovery_lag: layers.long("group.streams.acceptable.recovery.lag"),
            task_offset_interval_ms: layers.int("group.streams.task.offset.interval.ms"),
            rack_aware_tags: layers.list("group.streams.rack.aware.assignment.tags"),
        }
    }
}

impl Default for StreamsGroups {
    /// Kafka's defaults.
    fn default() -> Self {
        StreamsGroups::read(&Layers::default())
    }
}
