//! Summaries of groups for monitoring. They include changes that are not committed yet, so they never wait for the log.

use std::sync::Arc;

use crate::{GroupCoordinatorState, GroupType, LiveGroups, Offsets};

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    /// The group id.
    pub id: Arc<str>,
    /// The protocol of the group.
    pub group_type: GroupType,
    /// Kafka's name of the state.
    pub state: &'static str,
    /// The start of this state, in milliseconds since 1970.
    pub state_since_ms: Option<i64>,
    /// Empty for a group that only commits offsets.
    pub protocol_type: String,
    /// The members.
    pub members: Vec<MemberSummary>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberSummary {
    /// The member id.
    pub id: String,
    /// The instance id of a static member (KIP-345).
    pub instance_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address as Kafka formats it, as `/127.0.0.1`.
    pub client_host: String,
    /// The name and version of the client software. The log does not store it.
    pub client_software: Option<Arc<str>>,
    /// The principal. The log does not store it.
    pub principal: Option<Arc<str>>,
    /// The time of the member's last request, in milliseconds since 1970.
    /// A member that waits for a rebalance has the largest value.
    pub heard_ms: Option<i64>,
    /// The time at which the member joined, in milliseconds since 1970. The log does not store it.
    pub joined_ms: Option<i64>,
    /// The assigned partitions by topic. Empty unless the member is a consumer.
    pub assignment: Vec<(String, Vec<i32>)>,
}

impl GroupCoordinatorState {
    /// Returns a group, if it exists.
    pub fn summary(&self, live: &LiveGroups, group_id: &str) -> Option<GroupSummary> {
        Some(live.find(group_id)?.summary(&self.catalog))
    }

    /// Returns the groups whose ids follow `after`, in order, with their committed offsets.
    pub fn summaries<'a>(
        &'a self,
        live: &'a LiveGroups,
        after: Option<&str>,
    ) -> impl Iterator<Item = (GroupSummary, Option<&'a Offsets>)> + use<'a> {
        live.all(after).map(|(id, group)| (group.summary(&self.catalog), self.group(id).map(|saved| &saved.offsets)))
    }
}
