//! The requests and replies of a coordinator: Kafka's messages, for one group at a time.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use protocol::messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, SyncGroupRequest, SyncGroupResponse,
};
use protocol::records::EndTxn;
use protocol::{ApiError, ErrorCode};

use crate::transactions::Producer;
use crate::{Growth, LogReport, MissingTopics, ShareReply, ShareRequest};

/// The sender of a join, a heartbeat or a commit, and a random number for its member id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The client id from the request header; empty if there is none.
    pub client_id: String,
    /// The client's address as Kafka formats it, as `/127.0.0.1`.
    pub client_host: String,
    /// The name and version of the client software, if the client sent them (KIP-511).
    pub client_software: Option<Arc<str>>,
    /// The principal, as `User:alice`.
    pub principal: Option<Arc<str>>,
    /// The number of the connection. A later connection has a larger number.
    pub connection: u64,
    /// Whether the sender is a tool, whose commit without a member is a reset of offsets.
    pub is_admin: bool,
    /// The round-trip time of the connection if the client is librdkafka, otherwise 0. librdkafka uses the heartbeat
    /// interval as its request timeout.
    pub librdkafka_round_trip_ms: u32,
    /// 128 random bits, different for each request. 0 in a commit.
    pub random: u128,
}

/// A request for one group, or for all groups of the partition. The broker splits messages for several groups.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Returns [`Reply::JoinGroup`], possibly after a rebalance.
    JoinGroup {
        /// The request's version.
        version: i16,
        /// The sender.
        caller: Caller,
        /// The message.
        request: JoinGroupRequest,
    },
    /// Returns [`Reply::SyncGroup`], possibly after the leader's SyncGroup.
    SyncGroup {
        /// The request's version.
        version: i16,
        /// The message.
        request: SyncGroupRequest,
    },
    /// Returns [`Reply::Heartbeat`].
    Heartbeat(HeartbeatRequest),
    /// Returns [`Reply::LeaveGroup`].
    LeaveGroup {
        /// The request's version.
        version: i16,
        /// The message.
        request: LeaveGroupRequest,
    },
    /// Returns [`Reply::ConsumerGroupHeartbeat`]. Before, the broker calls
    /// [`validate_heartbeat`](crate::validate_heartbeat).
    ConsumerGroupHeartbeat {
        /// The sender.
        caller: Caller,
        /// The message.
        request: ConsumerGroupHeartbeatRequest,
    },
    /// Returns [`Reply::DescribeConsumerGroup`].
    DescribeConsumerGroup {
        /// The group id.
        group_id: String,
    },
    /// Internal request with the result for the regular expression of a [`Reply::ConsumerGroupHeartbeat`]. Returns
    /// [`Reply::RegexResolved`].
    RegexResolved {
        /// The group id.
        group_id: String,
        /// The regular expression.
        regex: Arc<str>,
        /// The matching topics that the member may describe.
        topics: Vec<String>,
        /// The offset of the metadata that contained these topics.
        metadata_offset: i64,
    },
    /// Returns [`Reply::Share`].
    Share(ShareRequest),
    /// Returns [`Reply::StreamsGroupHeartbeat`]. Before, the broker calls
    /// [`validate_streams_heartbeat`](crate::validate_streams_heartbeat).
    StreamsGroupHeartbeat {
        /// The request's version.
        version: i16,
        /// The sender.
        caller: Caller,
        /// The message.
        request: Box<StreamsGroupHeartbeatRequest>,
    },
    /// Returns [`Reply::DescribeStreamsGroup`].
    DescribeStreamsGroup {
        /// The group id.
        group_id: String,
    },
    /// Returns [`Reply::OffsetCommit`]. Before, the broker resolves topic ids to names (from version 10 on) or names to
    /// ids (older versions), and answers for unknown topics itself.
    OffsetCommit {
        /// The request's version.
        version: i16,
        /// The sender.
        caller: Caller,
        /// The message.
        request: OffsetCommitRequest,
    },
    /// Returns [`Reply::OffsetFetch`]; see [`offset_fetch_groups`](crate::offset_fetch_groups). The broker resolves
    /// topics as for OffsetCommit.
    OffsetFetch {
        /// The group and its partitions.
        request: OffsetFetchRequestGroup,
        /// Whether partitions with pending offsets get `UNSTABLE_OFFSET_COMMIT` (KIP-447).
        require_stable: bool,
    },
    /// Returns [`Reply::OffsetCommit`]. Before, the broker resolves topics as for OffsetCommit, and verifies the
    /// transaction.
    TxnOffsetCommit {
        /// The version of the TxnOffsetCommit request.
        version: i16,
        /// The sender.
        caller: Caller,
        /// The owner of the transaction.
        producer: Producer,
        /// The result of [`txn_offset_commit_request`](crate::txn_offset_commit_request).
        request: OffsetCommitRequest,
    },
    /// Moves a group forward to these offsets, also while it has members. Returns [`Reply::OffsetCommit`]. The broker
    /// resolves topics as for OffsetCommit.
    ///
    /// | error of a partition | meaning |
    /// |---|---|
    /// | none | the committed offset is at least the requested one. A negative offset moves nothing |
    /// | `REBALANCE_IN_PROGRESS` | a skip waits for a member or a transaction. Repeat the request, because a new coordinator forgets it |
    /// | `INCONSISTENT_GROUP_PROTOCOL` | the members are no plain consumers |
    /// | `OPERATION_NOT_ATTEMPTED` | the request [claims](crate::SKIP_CLAIM_OFFSET) a group that another sender has claimed |
    Skip(OffsetCommitRequest),
    /// Internal request after the loss of the log: commits those offsets of a backup that the group has not
    /// committed itself. Neither members nor a reservation refuse it. Returns [`Reply::OffsetCommit`].
    RecoverOffsets(OffsetCommitRequest),
    /// Internal request before the metadata with new partitions: commits offset 0 for them in each group that reads
    /// their topic. Returns [`Reply::TopicsGrown`].
    TopicsGrown(Vec<Growth>),
    /// Internal request with the answer to a [`LogQuery`](crate::LogQuery). Returns [`Reply::LogsFound`].
    LogsFound(LogReport),
    /// Ends a transaction in all groups of the partition. Returns [`Reply::WriteMarker`].
    /// Before, the broker checks the marker's epochs.
    WriteMarker(Producer, EndTxn),
    /// Returns [`Reply::OffsetDelete`].
    OffsetDelete(OffsetDeleteRequest),
    /// Returns [`Reply::DescribeGroup`].
    DescribeGroup {
        /// The version of the DescribeGroups request.
        version: i16,
        /// The group id.
        group_id: String,
    },
    /// Returns [`Reply::ListGroups`] with the groups of this partition.
    ListGroups(ListGroupsRequest),
    /// Returns [`Reply::DeleteGroup`]. A share group that still has state returns a [`ShareReply::Change`] instead.
    DeleteGroup {
        /// The group id.
        group_id: String,
    },
    /// Internal request after topics were deleted: removes their offsets from all groups of the partition. Returns
    /// [`Reply::TopicsDeleted`].
    TopicsDeleted {
        /// Their names.
        topics: Vec<String>,
    },
}

impl Request {
    /// Returns the sender of a request to join a group or to stay in it, and whether it joins.
    /// `None` for a classic heartbeat.
    pub(crate) fn member(&self) -> Option<(&Caller, bool)> {
        let (caller, epoch) = match self {
            Request::JoinGroup { caller, .. } => (caller, 0),
            Request::ConsumerGroupHeartbeat { caller, request } => (caller, request.member_epoch),
            Request::StreamsGroupHeartbeat { caller, request, .. } => (caller, request.member_epoch),
            Request::Share(ShareRequest::Heartbeat(caller, request)) => (caller, request.member_epoch),
            _ => return None,
        };
        (epoch >= 0).then_some((caller, epoch == 0))
    }

    /// The group of the request; `None` if it applies to all groups of the partition.
    pub fn group_id(&self) -> Option<&str> {
        match self {
            Request::JoinGroup { request, .. } => Some(&request.group_id),
            Request::SyncGroup { request, .. } => Some(&request.group_id),
            Request::Heartbeat(request) => Some(&request.group_id),
            Request::LeaveGroup { request, .. } => Some(&request.group_id),
            Request::OffsetCommit { request, .. } | Request::TxnOffsetCommit { request, .. } => Some(&request.group_id),
            Request::OffsetFetch { request, .. } => Some(&request.group_id),
            Request::Skip(request) | Request::RecoverOffsets(request) => Some(&request.group_id),
            Request::LogsFound(report) => Some(&report.query.group_id),
            Request::Share(request) => Some(request.group_id()),
            Request::StreamsGroupHeartbeat { request, .. } => Some(&request.group_id),
            Request::OffsetDelete(request) => Some(&request.group_id),
            Request::ConsumerGroupHeartbeat { request, .. } => Some(&request.group_id),
            Request::DescribeConsumerGroup { group_id }
            | Request::RegexResolved { group_id, .. }
            | Request::DescribeStreamsGroup { group_id }
            | Request::DescribeGroup { group_id, .. }
            | Request::DeleteGroup { group_id } => Some(group_id),
            Request::ListGroups(_)
            | Request::TopicsDeleted { .. }
            | Request::TopicsGrown(_)
            | Request::WriteMarker(..) => None,
        }
    }
}

/// The reply to a [`Request`], ready to be encoded in the version of the request.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each is the reply to the request of the same name")]
pub enum Reply {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    /// The response, and a regular expression that the broker must resolve with the sender's permissions.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse, Option<Arc<str>>),
    DescribeConsumerGroup(DescribedConsumerGroup),
    RegexResolved,
    Share(Result<ShareReply, ApiError>),
    /// The response, and the internal topics that the broker must create.
    StreamsGroupHeartbeat(StreamsGroupHeartbeatResponse, Option<MissingTopics>),
    DescribeStreamsGroup(DescribedStreamsGroup),
    OffsetCommit(OffsetCommitResponse),
    OffsetFetch(OffsetFetchResponseGroup),
    OffsetDelete(OffsetDeleteResponse),
    DescribeGroup(DescribedGroup),
    ListGroups(ListGroupsResponse),
    DeleteGroup(DeletableGroupResult),
    TopicsDeleted(ErrorCode),
    TopicsGrown(ErrorCode),
    LogsFound,
    WriteMarker(ErrorCode),
}

/// Returns [`Caller::client_host`] for an address, as Java formats it: after a slash, and IPv6 without abbreviation.
pub fn client_host(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => format!("/{address}"),
        IpAddr::V6(address) => format!("/{}", groups_of(address)),
    }
}

fn groups_of(address: Ipv6Addr) -> String {
    address.segments().map(|group| format!("{group:x}")).join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_formatted_as_in_java() {
        let host = |address: &str| client_host(address.parse().unwrap());
        assert_eq!(host("127.0.0.1"), "/127.0.0.1");
        assert_eq!(host("::ffff:10.0.0.7"), "/10.0.0.7");
        assert_eq!(host("::1"), "/0:0:0:0:0:0:0:1");
        assert_eq!(host("2001:db8::a0:1"), "/2001:db8:0:0:0:0:a0:1");
    }
}
