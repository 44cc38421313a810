//! The errors of heartbeats and descriptions.

use protocol::ErrorCode;

/// A message quotes texts of the request, but must fit into a string of the protocol.
const MESSAGE_BYTES_MAX: usize = 4_096;

/// An error code with Kafka's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The error code.
    pub error: ErrorCode,
    /// The message, if the code does not say enough.
    pub message: Option<String>,
}

impl Rejection {
    /// Creates a rejection. Cuts a long message.
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Rejection {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Rejection { error, message: Some(message) }
    }

    /// Returns the message, or the general description of the error code.
    pub fn into_message(self) -> String {
        self.message.unwrap_or_else(|| self.error.message().to_owned())
    }

    pub(crate) fn invalid_text() -> Rejection {
        Rejection::new(ErrorCode::InvalidRequest, "A text of the request is not valid UTF-8.")
    }

    pub(crate) fn large_subscription() -> Rejection {
        let message = "The subscription exceeds max.message.bytes of __consumer_offsets. Subscribe to fewer topics, or raise this setting.";
        Rejection::new(ErrorCode::UnknownServerError, message)
    }

    pub(crate) fn no_room() -> Rejection {
        let message = "The groups of this principal have used up their memory on the broker. Delete unused groups, or raise \
                       yeoul.state.groups.bytes.max.";
        Rejection::new(ErrorCode::GroupMaxSizeReached, message)
    }

    pub(crate) fn unknown_member(member_id: &str, group_id: &str) -> Rejection {
        Rejection::new(ErrorCode::UnknownMemberId, format!("Member {member_id} is not a member of group {group_id}."))
    }

    pub(crate) fn unreleased_instance(member_id: &str, instance_id: &str, owner: &str) -> Rejection {
        let message = format!(
            "Static member {member_id} with instance id {instance_id} cannot join the group because the instance id is owned by \
             {owner} member."
        );
        Rejection::new(ErrorCode::UnreleasedInstanceId, message)
    }
}

impl From<ErrorCode> for Rejection {
    fn from(error: ErrorCode) -> Rejection {
        Rejection { error, message: None }
    }
}

/// Checks that a member is the owner of its instance id.
pub(crate) fn check_static_member(owner: Option<&str>, member_id: &str, instance_id: &str) -> Result<(), Rejection> {
    match owner {
        None => Err(Rejection::new(ErrorCode::UnknownMemberId, format!("Instance id {instance_id} is unknown."))),
        Some(owner) if owner != member_id => {
            let message =
                format!("Static member {member_id} with instance id {instance_id} was fenced by member {owner}.");
            Err(Rejection::new(ErrorCode::FencedInstanceId, message))
        }
        Some(_) => Ok(()),
    }
}

/// Whether Kafka treats an id as empty.
pub(crate) fn is_blank(id: &str) -> bool {
    id.chars().all(|character| character <= ' ')
}
