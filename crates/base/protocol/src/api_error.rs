//! An error code with its message, as a response contains them.

use std::fmt;

use crate::ErrorCode;
use crate::messages::{ConsumerGroupHeartbeatResponse, StreamsGroupHeartbeatResponse};

/// The limit of [`ApiError::truncated`]. A string of the protocol has at most 32,767 bytes.
const MESSAGE_BYTES_MAX: usize = 4_096;

/// The reason why a request, or a part of it, has failed. Kafka's class has the same name.
///
/// `ApiError::from(code)` has no message, and allocates nothing. It displays the description of its code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The field `error_code` of the response.
    pub code: ErrorCode,
    /// The field `error_message` of the response. `None` is null, which clients tell apart from an empty text.
    pub message: Option<String>,
}

impl ApiError {
    /// Creates an error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { code, message: Some(message.into()) }
    }

    /// Creates an error whose message may quote long texts of a request. Keeps at most 4,096 bytes, so that the
    /// response can be encoded.
    pub fn truncated(code: ErrorCode, message: impl Into<String>) -> ApiError {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        ApiError::new(code, message)
    }

    /// Returns the message, or else the description of the code.
    pub fn message_or_default(&self) -> &str {
        self.message.as_deref().unwrap_or(self.code.message())
    }

    /// Like [`message_or_default`](ApiError::message_or_default), but takes the message.
    pub fn into_message(self) -> String {
        self.message.unwrap_or_else(|| self.code.message().to_owned())
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> ApiError {
        ApiError { code, message: None }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message_or_default())
    }
}

impl std::error::Error for ApiError {}

impl From<ApiError> for ConsumerGroupHeartbeatResponse {
    fn from(ApiError { code, message }: ApiError) -> Self {
        ConsumerGroupHeartbeatResponse { error_code: code.code(), error_message: message, ..Default::default() }
    }
}

impl From<ApiError> for StreamsGroupHeartbeatResponse {
    fn from(ApiError { code, message }: ApiError) -> Self {
        let status = Some(Vec::new());
        StreamsGroupHeartbeatResponse { error_code: code.code(), error_message: message, status, ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_null_message_is_replaced_by_the_description_of_the_code() {
        let code = ErrorCode::InvalidRequest;
        let bare = ApiError::from(code);

        assert_eq!(bare.message, None);
        assert_eq!(bare.to_string(), code.message());
        assert_eq!(bare.into_message(), code.message());
        assert_eq!(ApiError::new(code, "").into_message(), "");
    }

    #[test]
    fn a_long_message_is_truncated_between_characters() {
        let error = ApiError::truncated(ErrorCode::InvalidRequest, "€".repeat(MESSAGE_BYTES_MAX));

        assert_eq!(error.into_message(), "€".repeat(MESSAGE_BYTES_MAX / 3));
    }
}
