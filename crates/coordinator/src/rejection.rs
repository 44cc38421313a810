//! The errors of heartbeats and descriptions.

use protocol::ErrorCode;

/// A message quotes texts of the request, but must fit into a string of the protocol.
const MESSAGE_BYTES_MAX: usize = 4_096;

/// An error code with Kafka's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub(crate) error: ErrorCode,
    pub(crate) message: Option<String>,
}

impl Rejection {
    /// Creates a rejection. Cuts a long message.
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Rejection {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Rejection { error, message: Some(message) }
    }
}

impl From<ErrorCode> for Rejection {
    fn from(error: ErrorCode) -> Rejection {
        Rejection { error, message: None }
    }
}

/// Whether Kafka treats an id as empty.
pub(crate) fn is_blank(id: &str) -> bool {
    id.chars().all(|character| character <= ' ')
}
