//! Error codes for decisions that fail or cannot be made.

use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use protocol::messages::{
    HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse, ListGroupsResponse, OffsetCommitResponse,
    OffsetDeleteResponse, SyncGroupResponse,
};
use protocol::{ApiError, ErrorCode};

use crate::consumer::describe_error;
use crate::group::{join_error, sync_error};
use crate::offsets::{commit_error, fetch_error};
use crate::{Denial, Reply, Request, streams};

/// From this version on, DescribeGroups returns an error for an unknown group.
/// Older versions return the state Dead (KIP-1043).
const DESCRIBE_UNKNOWN_FROM: i16 = 6;
/// Kafka's transaction coordinator retries a marker after this error.
/// It does not retry after the errors of a group coordinator.
const MARKER_FAILED: Reply = Reply::WriteMarker(ErrorCode::NotLeaderOrFollower);

/// Converts the error of an append to the error for clients, which makes them retry or find the coordinator again.
pub(crate) fn of_append(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        other => other,
    }
}

fn of_offset_append(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::InvalidCommitOffsetSize
        }
        other => of_append(other),
    }
}

/// Builds the reply to a rejected request.
pub(super) fn refusal(request: Request, error: ErrorCode) -> Reply {
    match request {
        Request::JoinGroup { version, request, .. } => Reply::JoinGroup(join_error(version, &request.member_id, error)),
        Request::SyncGroup { .. } => Reply::SyncGroup(sync_error(error)),
        Request::Heartbeat(_) => Reply::Heartbeat(heartbeat_refusal(error)),
        Request::LeaveGroup { .. } => {
            Reply::LeaveGroup(LeaveGroupResponse { error_code: error.code(), ..Default::default() })
        }
        Request::ConsumerGroupHeartbeat { .. } => Reply::ConsumerGroupHeartbeat(ApiError::from(error).into(), None),
        Request::DescribeConsumerGroup { group_id } => Reply::DescribeConsumerGroup(describe_error(group_id, error)),
        Request::RegexResolved { .. } => Reply::RegexResolved,
        Request::StreamsGroupHeartbeat { .. } => Reply::StreamsGroupHeartbeat(ApiError::from(error).into(), None),
        Request::DescribeStreamsGroup { group_id } => {
            Reply::DescribeStreamsGroup(streams::describe_error(group_id, error))
        }
        Request::OffsetCommit { request, .. } | Request::TxnOffsetCommit { request, .. } => {
            Reply::OffsetCommit(commit_error(&request, error))
        }
        Request::Skip(request) | Request::RecoverOffsets(request) => Reply::OffsetCommit(commit_error(&request, error)),
        Request::TopicsGrown(_) => Reply::TopicsGrown(error),
        Request::LogsFound(_) => Reply::LogsFound,
        Request::Share(_) => Reply::Share(Err(error.into())),
        Request::OffsetFetch { request, .. } => Reply::OffsetFetch(fetch_error(request, error)),
        Request::OffsetDelete(_) => {
            Reply::OffsetDelete(OffsetDeleteResponse { error_code: error.code(), ..Default::default() })
        }
        Request::DescribeGroup { group_id, .. } => {
            Reply::DescribeGroup(DescribedGroup { group_id, error_code: error.code(), ..Default::default() })
        }
        Request::ListGroups(_) => Reply::ListGroups(list_error(error.code())),
        Request::DeleteGroup { group_id } => Reply::DeleteGroup(deletion(group_id, error)),
        Request::TopicsDeleted { .. } => Reply::TopicsDeleted(error),
        Request::WriteMarker(..) => MARKER_FAILED,
    }
}

/// Builds the reply to a client that may not use the group. Only the newer protocols have a field for the reason.
pub(super) fn denied(request: Request, denial: &Denial) -> Reply {
    let rejection = ApiError::truncated(ErrorCode::GroupAuthorizationFailed, format!("Not authorized: {denial}."));
    match request {
        Request::ConsumerGroupHeartbeat { .. } => Reply::ConsumerGroupHeartbeat(rejection.into(), None),
        Request::StreamsGroupHeartbeat { .. } => Reply::StreamsGroupHeartbeat(rejection.into(), None),
        Request::Share(_) => Reply::Share(Err(rejection)),
        other => refusal(other, rejection.code),
    }
}

/// Heartbeats succeed while the coordinator loads, so that members keep their sessions.
fn heartbeat_refusal(error: ErrorCode) -> HeartbeatResponse {
    let error = if error == ErrorCode::CoordinatorLoadInProgress { ErrorCode::None } else { error };
    HeartbeatResponse { error_code: error.code(), ..HeartbeatResponse::default() }
}

/// Replaces the reply of a decision that could not be committed. Replies that already contain an error stay unchanged.
pub(super) fn failed(reply: Reply, error: ErrorCode) -> Reply {
    let code = of_append(error).code();
    match reply {
        Reply::JoinGroup(reply) => Reply::JoinGroup(failed_join(reply, code)),
        Reply::SyncGroup(_) => Reply::SyncGroup(SyncGroupResponse { error_code: code, ..SyncGroupResponse::default() }),
        Reply::Heartbeat(_) => Reply::Heartbeat(HeartbeatResponse { error_code: code, ..Default::default() }),
        Reply::LeaveGroup(_) => Reply::LeaveGroup(LeaveGroupResponse { error_code: code, ..Default::default() }),
        Reply::ConsumerGroupHeartbeat(_, regex) => {
            Reply::ConsumerGroupHeartbeat(ApiError::from(of_append(error)).into(), regex)
        }
        Reply::DescribeConsumerGroup(reply) => {
            Reply::DescribeConsumerGroup(describe_error(reply.group_id, of_append(error)))
        }
        Reply::RegexResolved => Reply::RegexResolved,
        Reply::StreamsGroupHeartbeat(..) => Reply::StreamsGroupHeartbeat(ApiError::from(of_append(error)).into(), None),
        Reply::DescribeStreamsGroup(reply) => {
            Reply::DescribeStreamsGroup(streams::describe_error(reply.group_id, of_append(error)))
        }
        Reply::OffsetCommit(reply) => Reply::OffsetCommit(failed_commit(reply, of_offset_append(error).code())),
        Reply::Share(_) => Reply::Share(Err(of_append(error).into())),
        Reply::OffsetFetch(reply) => Reply::OffsetFetch(OffsetFetchResponseGroup { error_code: code, ..reply }),
        Reply::OffsetDelete(_) => Reply::OffsetDelete(OffsetDeleteResponse { error_code: code, ..Default::default() }),
        Reply::DescribeGroup(reply) => {
            Reply::DescribeGroup(DescribedGroup { group_id: reply.group_id, error_code: code, ..Default::default() })
        }
        Reply::ListGroups(_) => Reply::ListGroups(list_error(code)),
        Reply::DeleteGroup(reply) => Reply::DeleteGroup(DeletableGroupResult { error_code: code, ..reply }),
        Reply::TopicsDeleted(_) => Reply::TopicsDeleted(of_append(error)),
        Reply::TopicsGrown(_) => Reply::TopicsGrown(of_append(error)),
        Reply::LogsFound => Reply::LogsFound,
        Reply::WriteMarker(_) => MARKER_FAILED,
    }
}

fn list_error(error_code: i16) -> ListGroupsResponse {
    ListGroupsResponse { error_code, ..ListGroupsResponse::default() }
}

fn failed_join(reply: JoinGroupResponse, code: i16) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: code,
        protocol_name: reply.protocol_name.map(|_| String::new()),
        member_id: reply.member_id,
        ..JoinGroupResponse::default()
    }
}

fn failed_commit(mut reply: OffsetCommitResponse, code: i16) -> OffsetCommitResponse {
    let partitions = reply.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for partition in partitions.filter(|partition| partition.error_code == 0) {
        partition.error_code = code;
    }
    reply
}

pub(super) fn no_classic_group(version: i16, group_id: String, problem: &str) -> DescribedGroup {
    let is_error = version >= DESCRIBE_UNKNOWN_FROM;
    DescribedGroup {
        error_code: if is_error { ErrorCode::GroupIdNotFound.code() } else { 0 },
        error_message: is_error.then(|| format!("Group {group_id} {problem}.")),
        group_state: "Dead".to_owned(),
        group_id,
        ..DescribedGroup::default()
    }
}

pub(crate) fn deletion(group_id: String, error: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult { group_id, error_code: error.code(), ..DeletableGroupResult::default() }
}
