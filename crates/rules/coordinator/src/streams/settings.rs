//! The settings of a streams group: its own, or else the broker's.

use config::StreamsGroups;
use config::keys::OfGroup;
use config::keys::group::*;
use metadata::OwnSettings;
use protocol::messages::streams_group_metadata_value::LastAssignmentConfig;

use crate::context::Context;

pub(super) struct GroupSettings<'a> {
    own: OwnSettings<'a, OfGroup>,
    broker: &'a StreamsGroups,
}

impl<'a> GroupSettings<'a> {
    pub fn of(group_id: &str, context: &Context<'a>) -> GroupSettings<'a> {
        GroupSettings { own: context.catalog.image.configs.of_group(group_id), broker: &context.settings.streams }
    }

    pub fn session_timeout_ms(&self) -> i32 {
        self.own.get(STREAMS_SESSION_TIMEOUT_MS).unwrap_or(self.broker.session_timeout_ms)
    }

    pub fn heartbeat_interval_ms(&self) -> i32 {
        self.own.get(STREAMS_HEARTBEAT_INTERVAL_MS).unwrap_or(self.broker.heartbeat_interval_ms)
    }

    /// Returns the interval, and whether an operator has set it.
    pub fn assignment_interval_ms(&self) -> (i32, bool) {
        let default = (self.broker.assignment_interval_ms, self.broker.is_assignment_interval_set);
        self.own.get(STREAMS_ASSIGNMENT_INTERVAL_MS).map_or(default, |interval_ms| (interval_ms, true))
    }

    pub fn initial_rebalance_delay_ms(&self) -> i32 {
        self.own.get(STREAMS_INITIAL_REBALANCE_DELAY_MS).unwrap_or(self.broker.initial_rebalance_delay_ms)
    }

    pub fn task_offset_interval_ms(&self) -> i32 {
        self.own.get(STREAMS_TASK_OFFSET_INTERVAL_MS).unwrap_or(self.broker.task_offset_interval_ms)
    }

    pub fn acceptable_recovery_lag(&self) -> i64 {
        self.own.get(STREAMS_ACCEPTABLE_RECOVERY_LAG).unwrap_or(self.broker.acceptable_recovery_lag)
    }

    pub fn standby_replicas(&self) -> i32 {
        self.own.get(STREAMS_NUM_STANDBY_REPLICAS).unwrap_or(self.broker.standby_replicas)
    }

    pub fn rack_aware_tags(&self) -> Vec<&str> {
        match self.own.text(STREAMS_RACK_AWARE_ASSIGNMENT_TAGS) {
            Some(tags) => tags.split(',').map(str::trim).filter(|tag| !tag.is_empty()).collect(),
            None => self.broker.rack_aware_tags.iter().map(String::as_str).collect(),
        }
    }

    /// The settings whose change starts a rebalance, as Kafka stores them.
    pub fn assignment_configs(&self) -> Vec<LastAssignmentConfig> {
        let replicas = ("num.standby.replicas", self.standby_replicas().to_string());
        let tags = ("rack.aware.assignment.tags", self.rack_aware_tags().join(","));
        let configs = [replicas, tags].into_iter().filter(|(_, value)| !value.is_empty());
        configs.map(|(key, value)| LastAssignmentConfig { key: key.to_owned(), value }).collect()
    }
}
