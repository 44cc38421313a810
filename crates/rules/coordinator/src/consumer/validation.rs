//! The checks of ConsumerGroupHeartbeat that need no group.

use config::Assignor;
use protocol::messages::ConsumerGroupHeartbeatRequest;
use protocol::{ApiError, ErrorCode};

use super::{JOIN_EPOCH, STATIC_LEAVE_EPOCH, TopicRegex};
use crate::rejection::is_blank;

/// From this version on, clients generate their member ids (KIP-1082).
const CLIENT_MEMBER_ID_FROM: i16 = 1;

/// Checks a heartbeat before it goes to the coordinator.
/// A request with a regular expression can take several milliseconds.
///
/// # Errors
/// `INVALID_REQUEST`, `UNSUPPORTED_ASSIGNOR` or `INVALID_REGULAR_EXPRESSION`.
pub fn validate_heartbeat(
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
    assignors: &[Assignor],
) -> Result<(), ApiError> {
    if let Some(message) = invalid_id(version, request).or_else(|| invalid_for_epoch(request)) {
        return Err(ApiError::truncated(ErrorCode::InvalidRequest, message));
    }

    let names = || assignors.iter().map(|assignor| assignor.name());
    if let Some(name) = request.server_assignor.as_deref().filter(|name| !names().any(|known| known == *name)) {
        let names = names().collect::<Vec<_>>().join(", ");
        let message = format!("ServerAssignor {name} is not supported. Supported assignors: {names}.");
        return Err(ApiError::truncated(ErrorCode::UnsupportedAssignor, message));
    }

    let regex = request.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty());
    let Some(regex) = regex else { return Ok(()) };
    // A member that leaves needs no valid expression.
    if request.member_epoch < JOIN_EPOCH {
        return Ok(());
    }
    TopicRegex::new(regex).map(drop).map_err(|problem| {
        let message = format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {problem}.");
        ApiError::truncated(ErrorCode::InvalidRegularExpression, message)
    })
}

fn invalid_id(version: i16, request: &ConsumerGroupHeartbeatRequest) -> Option<&'static str> {
    let needs_member_id = version >= CLIENT_MEMBER_ID_FROM || request.member_epoch > 0 || request.member_epoch == -1;
    let ids = [
        (needs_member_id.then_some(&request.member_id), "MemberId can't be empty."),
        (Some(&request.group_id), "GroupId can't be empty."),
        (request.instance_id.as_ref(), "InstanceId can't be empty."),
        (request.rack_id.as_ref(), "RackId can't be empty."),
    ];
    ids.into_iter().find_map(|(id, message)| id.is_some_and(|id| is_blank(id)).then_some(message))
}

fn invalid_for_epoch(request: &ConsumerGroupHeartbeatRequest) -> Option<&'static str> {
    Some(match request.member_epoch {
        JOIN_EPOCH if request.rebalance_timeout_ms == -1 => "RebalanceTimeoutMs must be provided in first request.",
        JOIN_EPOCH if request.topic_partitions.as_ref().is_none_or(|topics| !topics.is_empty()) => {
            "TopicPartitions must be empty when (re-)joining."
        }
        JOIN_EPOCH if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
        }
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => "InstanceId can't be null.",
        ..STATIC_LEAVE_EPOCH => "MemberEpoch is invalid.",
        _ => return None,
    })
}
