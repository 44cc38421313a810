//! The conditions that a heartbeat reports without failing.

use protocol::messages::streams_group_heartbeat_response::Status;

/// A detail quotes texts of clients, but must fit into a string of the protocol.
const DETAIL_BYTES_MAX: usize = 4_096;

/// The status codes of StreamsGroupHeartbeat (KIP-1071).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatus {
    /// The member's topology is older than that of the group.
    StaleTopology = 0,
    /// Kafka Streams stops if this status lasts for two heartbeat intervals.
    MissingSourceTopics = 1,
    /// Copartitioned topics differ in size, or an internal topic has another size than the topology needs.
    IncorrectlyPartitionedTopics = 2,
    /// The broker creates repartition topics or changelog topics.
    MissingInternalTopics = 3,
    /// A member has requested that all members stop.
    ShutdownApplication = 4,
    /// The group waits for more members.
    AssignmentDelayed = 5,
    /// The member lacks a tag of `streams.rack.aware.assignment.tags`.
    MissingClientTags = 6,
}

impl StreamsStatus {
    /// Builds the status for a response. Cuts a long detail.
    pub fn with_detail(self, detail: impl Into<String>) -> Status {
        let mut status_detail = detail.into();
        status_detail.truncate(status_detail.floor_char_boundary(DETAIL_BYTES_MAX));
        Status { status_code: self as i8, status_detail }
    }

    /// Whether a status of a response has this code.
    pub fn matches(self, status: &Status) -> bool {
        status.status_code == self as i8
    }
}
