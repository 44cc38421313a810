//! The settings of a streams group: its own, or else the broker's.

use std::str::FromStr;

use config::StreamsGroups;
use metadata::{ConfigResource, Image, ResourceType};
use protocol::messages::streams_group_metadata_value::LastAssignmentConfig;

use crate::context::Context;

pub(super) struct GroupSettings<'a> {
    image: &'a Image,
    resource: ConfigResource,
    broker: &'a StreamsGroups,
}

impl<'a> GroupSettings<'a> {
    pub fn of(group_id: &str, context: &Context<'a>) -> GroupSettings<'a> {
        let resource = ConfigResource { resource_type: ResourceType::GROUP, name: group_id.to_owned() };
        GroupSettings { image: &context.catalog.image, resource, broker: &context.settings.streams }
    }

    fn own<T: FromStr>(&self, name: &str) -> Option<T> {
        self.image.configs.get(&self.resource, name)?.trim().parse().ok()
    }

    pub fn session_timeout_ms(&self) -> i32 {
        self.own("streams.session.timeout.ms").unwrap_or(self.broker.session_timeout_ms)
    }

    pub fn heartbeat_interval_ms(&self) -> i32 {
        self.own("streams.heartbeat.interval.ms").unwrap_or(self.broker.heartbeat_interval_ms)
    }

    /// Returns the interval, and whether an operator has set it.
    pub fn assignment_interval_ms(&self) -> (i32, bool) {
        let default = (self.broker.assignment_interval_ms, self.broker.is_assignment_interval_set);
        self.own("streams.assignment.interval.ms").map_or(default, |interval_ms| (interval_ms, true))
    }

    pub fn initial_rebalance_delay_ms(&self) -> i32 {
        self.own("streams.initial.rebalance.delay.ms").unwrap_or(self.broker.initial_rebalance_delay_ms)
    }

    pub fn task_offset_interval_ms(&self) -> i32 {
        self.own("streams.task.offset.interval.ms").unwrap_or(self.broker.task_offset_interval_ms)
    }

    pub fn acceptable_recovery_lag(&self) -> i64 {
        self.own("streams.acceptable.recovery.lag").unwrap_or(self.broker.acceptable_recovery_lag)
    }

    pub fn standby_replicas(&self) -> i32 {
        self.own("streams.num.standby.replicas").unwrap_or(self.broker.standby_replicas)
    }

    pub fn rack_aware_tags(&self) -> Vec<&str> {
        match self.image.configs.get(&self.resource, "streams.rack.aware.assignment.tags") {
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
