//! Requests of group members to the coordinator, and the responses.

use std::time::Duration;

use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};

use crate::connection::Connection;
use crate::error::{ClientError, check};

/// Extra time for the response to a join or sync, in addition to the rebalance timeout.
const REBALANCE_GRACE: Duration = Duration::from_secs(5);

/// A request of a group member.
#[derive(Debug, PartialEq)]
pub(super) enum MemberRequest {
    Join(JoinGroupRequest),
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    Leave { group_id: String, member_id: String },
    ConsumerHeartbeat(ConsumerGroupHeartbeatRequest),
}

/// The response to a request of a group member.
#[derive(Debug)]
pub(super) enum MemberResponse {
    Join(JoinGroupResponse),
    Sync(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    Leave(LeaveGroupResponse),
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
}

impl MemberResponse {
    /// Returns retriable error codes as errors, because a retry or another coordinator may succeed.
    fn into_result(self) -> Result<MemberResponse, ClientError> {
        let (code, message) = match &self {
            MemberResponse::Join(it) => (it.error_code, None),
            MemberResponse::Sync(it) => (it.error_code, None),
            MemberResponse::Heartbeat(it) => (it.error_code, None),
            MemberResponse::Leave(it) => (it.error_code, None),
            MemberResponse::ConsumerHeartbeat(it) => (it.error_code, it.error_message.as_deref()),
        };
        match check(code, message) {
            Err(error) if error.is_retriable() => Err(error),
            _ => Ok(self),
        }
    }
}

/// Sends a request to the coordinator. Responses to joins and syncs wait until all members have joined.
pub(super) async fn exchange(
    connection: &Connection,
    request: MemberRequest,
    rebalance: Duration,
) -> Result<MemberResponse, ClientError> {
    let timeout = rebalance.saturating_add(REBALANCE_GRACE);
    let response = match request {
        MemberRequest::Join(request) => {
            MemberResponse::Join(connection.call_within(&request, i16::MAX, timeout).await?)
        }
        MemberRequest::Sync(request) => {
            MemberResponse::Sync(connection.call_within(&request, i16::MAX, timeout).await?)
        }
        MemberRequest::Heartbeat(request) => MemberResponse::Heartbeat(connection.call(&request).await?),
        MemberRequest::Leave { group_id, member_id } => {
            let version = connection.version::<LeaveGroupRequest>(i16::MAX)?;
            MemberResponse::Leave(connection.call(&leave(group_id, member_id, version)).await?)
        }
        MemberRequest::ConsumerHeartbeat(request) => {
            MemberResponse::ConsumerHeartbeat(connection.call(&request).await?)
        }
    };
    response.into_result()
}

/// Version 3 of LeaveGroup takes a list of members (KIP-345).
fn leave(group_id: String, member_id: String, version: i16) -> LeaveGroupRequest {
    if version < 3 {
        return LeaveGroupRequest { group_id, member_id, members: Vec::new() };
    }
    let member = MemberIdentity { member_id, ..MemberIdentity::default() };
    LeaveGroupRequest { group_id, member_id: String::new(), members: vec![member] }
}

#[cfg(test)]
mod tests {
    use protocol::ErrorCode;

    use super::*;

    #[test]
    fn a_retriable_error_code_is_an_error_and_others_are_for_the_member() {
        let response = |code: ErrorCode| {
            let heartbeat = HeartbeatResponse { error_code: code.code(), ..HeartbeatResponse::default() };
            MemberResponse::Heartbeat(heartbeat).into_result()
        };
        let moved = response(ErrorCode::NotCoordinator).unwrap_err();
        assert_eq!(moved.code(), Some(ErrorCode::NotCoordinator));
        for code in [ErrorCode::None, ErrorCode::RebalanceInProgress, ErrorCode::UnknownMemberId] {
            assert!(response(code).is_ok(), "{code:?} is for the member");
        }
    }
}
