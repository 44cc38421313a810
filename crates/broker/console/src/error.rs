//! The reason why a request failed. A page shows it as HTML, and the API as JSON.

use axum::http::StatusCode;
use maud::{Html, ToHtml};
use protocol::ErrorCode;
use schemars::JsonSchema;
use serde::Serialize;

use crate::texts::plain;

/// The result of a handler.
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// A failed request.
#[derive(Clone, Debug)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    /// Says what happened and what to do, in the language of the reader.
    pub(crate) message: Html,
    /// The form field or parameter with the wrong value.
    pub(crate) field: Option<&'static str>,
    /// The error of the Kafka request.
    pub(crate) kafka_error: Option<ErrorCode>,
    /// A command line that removes the cause.
    pub(crate) command: Option<String>,
}

impl Error {
    pub(crate) fn new(status: StatusCode, message: impl ToHtml) -> Error {
        Error { status, message: message.to_html(), field: None, kafka_error: None, command: None }
    }

    /// The input is wrong: status 400.
    pub(crate) fn invalid(message: impl ToHtml) -> Error {
        Error::new(StatusCode::BAD_REQUEST, message)
    }

    /// The request is not permitted: status 403.
    pub(crate) fn forbidden(message: impl ToHtml) -> Error {
        Error::new(StatusCode::FORBIDDEN, message)
    }

    /// The resource does not exist: status 404.
    pub(crate) fn not_found(message: impl ToHtml) -> Error {
        Error::new(StatusCode::NOT_FOUND, message)
    }

    /// The state of the resource prevents the change: status 409.
    pub(crate) fn conflict(message: impl ToHtml) -> Error {
        Error::new(StatusCode::CONFLICT, message)
    }

    /// The cluster cannot answer now: status 503.
    pub(crate) fn unavailable(message: impl ToHtml) -> Error {
        Error::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// A Kafka request failed. Its error determines the status.
    pub(crate) fn kafka(code: ErrorCode, message: impl ToHtml) -> Error {
        Error { kafka_error: Some(code), ..Error::new(status_of(code), message) }
    }

    /// Names the form field or parameter with the wrong value.
    pub(crate) fn field(self, name: &'static str) -> Error {
        Error { field: Some(name), ..self }
    }

    /// Returns the body for the API.
    pub(crate) fn body(&self) -> ErrorBody {
        let reason = || self.status.canonical_reason().unwrap_or_default().to_uppercase().replace(' ', "_");
        ErrorBody {
            error: self.kafka_error.map_or_else(reason, |code| code.name().to_owned()),
            message: plain(&self.message),
            field: self.field,
            command: self.command.clone(),
        }
    }
}

/// The reason why a request failed.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Error")]
pub(crate) struct ErrorBody {
    /// The name of Kafka's error, such as `TOPIC_ALREADY_EXISTS`, or of the HTTP status, such as `NOT_FOUND`.
    error: String,
    /// Says what happened and what to do.
    message: String,
    /// The parameter or property with the wrong value.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<&'static str>,
    /// A command line that removes the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
}

fn status_of(code: ErrorCode) -> StatusCode {
    match code.name() {
        name if name.ends_with("AUTHORIZATION_FAILED") => StatusCode::FORBIDDEN,
        "TOPIC_DELETION_DISABLED" => StatusCode::FORBIDDEN,
        "UNKNOWN_TOPIC_OR_PARTITION" | "UNKNOWN_TOPIC_ID" | "GROUP_ID_NOT_FOUND" => StatusCode::NOT_FOUND,
        "TOPIC_ALREADY_EXISTS" | "NON_EMPTY_GROUP" | "GROUP_SUBSCRIBED_TO_TOPIC" => StatusCode::CONFLICT,
        "UNKNOWN_MEMBER_ID" | "REBALANCE_IN_PROGRESS" | "REASSIGNMENT_IN_PROGRESS" => StatusCode::CONFLICT,
        "MESSAGE_TOO_LARGE" | "RECORD_LIST_TOO_LARGE" => StatusCode::PAYLOAD_TOO_LARGE,
        "THROTTLING_QUOTA_EXCEEDED" => StatusCode::TOO_MANY_REQUESTS,
        "UNKNOWN_SERVER_ERROR" => StatusCode::INTERNAL_SERVER_ERROR,
        _ if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}
