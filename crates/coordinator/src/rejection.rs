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
