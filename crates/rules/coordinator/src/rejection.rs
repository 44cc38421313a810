//! The errors of heartbeats and descriptions.

use protocol::{ApiError, ErrorCode};

pub(crate) fn invalid_text() -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, "A text of the request is not valid UTF-8.")
}

pub(crate) fn large_subscription() -> ApiError {
    let message = "The subscription exceeds max.message.bytes of __consumer_offsets. Subscribe to fewer topics, or raise this setting.";
    ApiError::new(ErrorCode::UnknownServerError, message)
}

pub(crate) fn no_room() -> ApiError {
    let message = "The groups of this principal have used up their memory on the broker. Delete unused groups, or raise \
                   yeoul.state.groups.bytes.max.";
    ApiError::new(ErrorCode::GroupMaxSizeReached, message)
}

pub(crate) fn unknown_member(member_id: &str, group_id: &str) -> ApiError {
    ApiError::truncated(ErrorCode::UnknownMemberId, format!("Member {member_id} is not a member of group {group_id}."))
}

pub(crate) fn unreleased_instance(member_id: &str, instance_id: &str, owner: &str) -> ApiError {
    let message = format!(
        "Static member {member_id} with instance id {instance_id} cannot join the group because the instance id is owned by \
         {owner} member."
    );
    ApiError::truncated(ErrorCode::UnreleasedInstanceId, message)
}

/// Checks that a member is the owner of its instance id.
pub(crate) fn check_static_member(owner: Option<&str>, member_id: &str, instance_id: &str) -> Result<(), ApiError> {
    match owner {
        None => Err(ApiError::truncated(ErrorCode::UnknownMemberId, format!("Instance id {instance_id} is unknown."))),
        Some(owner) if owner != member_id => {
            let message =
                format!("Static member {member_id} with instance id {instance_id} was fenced by member {owner}.");
            Err(ApiError::truncated(ErrorCode::FencedInstanceId, message))
        }
        Some(_) => Ok(()),
    }
}

/// Whether Kafka treats an id as empty.
pub(crate) fn is_blank(id: &str) -> bool {
    id.chars().all(|character| character <= ' ')
}
