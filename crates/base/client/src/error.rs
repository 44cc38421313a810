//! Errors of the client.

use std::time::Duration;

use protocol::{ApiError, ApiKey, DecodeError, EncodeError, ErrorCode};
use thiserror::Error;

use crate::SecurityError;

/// Why a request failed.
#[derive(Debug, Error)]
pub enum ClientError {
    /// No bootstrap server is reachable.
    #[error("no broker can be reached at `{0}`")]
    NoBroker(String),
    /// An address that does not have the form `host:port`.
    #[error("`{0}` is not of the form host:port")]
    BadAddress(String),
    /// No bootstrap server resolves to an address. The message is that of Kafka's client.
    #[error("No resolvable bootstrap urls given in bootstrap.servers: `{0}`")]
    NoServer(String),
    /// The server at this address is not a Kafka broker.
    #[error("the server at `{address}` does not speak Kafka's protocol: {why}")]
    NotKafka {
        /// Host and port.
        address: String,
        /// How its response differs from Kafka's protocol.
        why: String,
    },
    /// The response is larger than [`ClientOptions::response_bytes_max`](crate::ClientOptions::response_bytes_max).
    #[error("the response of the broker at `{address}` has {bytes} bytes, which is more than this client accepts")]
    TooLarge {
        /// Host and port.
        address: String,
        /// The length field of the response.
        bytes: u32,
    },
    /// The connection could not be made.
    #[error("cannot connect to `{address}`: {source}")]
    Connect {
        /// Host and port.
        address: String,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// TLS or the login failed.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The connection ended, or received an invalid response, before this request was answered.
    #[error("the connection to `{0}` was lost")]
    Disconnected(String),
    /// The response did not arrive in time.
    #[error("no response to {api} within {} ms", after.as_millis())]
    TimedOut {
        /// The API of the request.
        api: &'static str,
        /// The timeout.
        after: Duration,
    },
    /// Broker and client have no common version of this API. The message is that of Kafka's client.
    #[error("The node does not support {}", constant(.0))]
    UnsupportedApi(&'static str),
    /// The address is a listener of a controller, which does not know the brokers' metadata.
    #[error(
        "`{0}` is a port for controllers. Connect to a port for clients: without a configuration file, it is the port before this one, \
         otherwise see the setting `listeners`"
    )]
    ControllerPort(String),
    /// The cluster does not support the consumer group protocol (KIP-848). The message is that of Kafka's client.
    #[error(
        "The cluster does not support the new CONSUMER group protocol. Set group.protocol=classic on the consumer configs \
         to revert to the CLASSIC protocol until the cluster is upgraded."
    )]
    NoConsumerProtocol,
    /// The cluster does not support share groups (KIP-932). The first two sentences are those of Kafka's client.
    #[error(
        "The cluster does not support the share group protocol. To use share groups, the cluster must have the share group protocol \
         enabled. Run `yeoul features --bootstrap-server BROKER upgrade --feature share.version=1`."
    )]
    NoShareProtocol,
    /// A consumer that is not a member of the group cannot commit. The message is that of Kafka's client.
    #[error(
        "Offset commit cannot be completed since the consumer is not part of an active group for auto partition assignment; \
         it is likely that the consumer was kicked out of the group."
    )]
    NotMember,
    /// These partitions have no committed offset, and there is no reset policy. The message is that of Kafka's client.
    #[error("Undefined offset with no reset policy for partitions: [{}]", .0.join(", "))]
    NoOffset(Vec<String>),
    /// The fetch offset is outside of the log, and there is no reset policy.
    #[error("Fetch position {offset} is out of range for partition {topic}-{partition}")]
    OffsetOutOfRange {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The fetch offset.
        offset: i64,
    },
    /// The response could not be decoded.
    #[error("cannot decode the broker's response: {0}")]
    Decode(#[from] DecodeError),
    /// The request could not be encoded in the negotiated version.
    #[error("cannot encode the request: {0}")]
    Encode(#[from] EncodeError),
    /// The broker rejected the request. Its message can quote a name that another client has chosen.
    #[error("{}", text::escaped(.0.message_or_default()))]
    Refused(ApiError),
    /// Fetched records are corrupt.
    #[error("cannot read the records of {topic}-{partition}: {why}")]
    Corrupt {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The reason.
        why: String,
    },
}

impl From<ApiError> for ClientError {
    fn from(error: ApiError) -> ClientError {
        ClientError::Refused(error)
    }
}

impl ClientError {
    /// A rejection without a message from the broker.
    pub fn refused(code: ErrorCode) -> ClientError {
        ClientError::Refused(code.into())
    }

    /// A rejection for a topic or a group. A missing permission has the message of Kafka's client, which contains the
    /// name.
    pub(crate) fn refused_for(name: &str, code: ErrorCode) -> ClientError {
        let message = match code {
            ErrorCode::TopicAuthorizationFailed => Some(format!("Not authorized to access topics: [{name}]")),
            ErrorCode::GroupAuthorizationFailed => Some(format!("Not authorized to access group: {name}")),
            _ => None,
        };
        ClientError::Refused(ApiError { code, message })
    }

    /// The error code of the response, if there was a response.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused(error) => Some(error.code),
            _ => None,
        }
    }

    /// Whether there is no Kafka cluster at the given addresses, or none that admits this client.
    pub fn is_no_cluster(&self) -> bool {
        matches!(
            self,
            ClientError::NoBroker(_)
                | ClientError::BadAddress(_)
                | ClientError::NoServer(_)
                | ClientError::NotKafka { .. }
                | ClientError::TooLarge { .. }
                | ClientError::Security(_)
        )
    }

    /// Whether the client lacks a permission.
    pub fn is_denied(&self) -> bool {
        self.code().is_some_and(|code| code.name().ends_with("_AUTHORIZATION_FAILED"))
    }

    /// Whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            ClientError::Refused(error) => error.code.is_retriable(),
            ClientError::NoBroker(_)
            | ClientError::Disconnected(_)
            | ClientError::Connect { .. }
            | ClientError::Security(SecurityError::ProviderUnavailable { .. })
            | ClientError::TimedOut { .. } => true,
            _ => false,
        }
    }
}

/// Converts the error code of a response into a result.
pub(crate) fn check(code: i16, message: Option<&str>) -> Result<(), ClientError> {
    match ErrorCode::from(code) {
        ErrorCode::None => Ok(()),
        code => {
            let message = message.filter(|message| !message.is_empty()).map(str::to_owned);
            Err(ClientError::Refused(ApiError { code, message }))
        }
    }
}

/// Converts the name of an API to the form of a Java constant: `CREATE_TOPICS`.
fn constant(name: &str) -> String {
    let mut constant = String::with_capacity(name.len() + 4);
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !constant.is_empty() {
            constant.push('_');
        }
        constant.push(letter.to_ascii_uppercase());
    }
    constant
}

/// The error for a response that lacks the entry for its request.
pub(crate) fn no_response() -> ClientError {
    ClientError::refused(ErrorCode::UnknownServerError)
}

pub(crate) fn unsupported(api: ApiKey) -> ClientError {
    ClientError::UnsupportedApi(api.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_without_a_message_has_the_message_of_its_code() {
        let code = ErrorCode::CoordinatorNotAvailable;
        let message = check(code.code(), Some("")).unwrap_err().to_string();
        assert_eq!(message, code.message());
    }

    #[test]
    fn the_message_for_an_unsupported_api_is_that_of_kafkas_client() {
        let error = unsupported(ApiKey::INIT_PRODUCER_ID);
        assert_eq!(error.to_string(), "The node does not support INIT_PRODUCER_ID");
    }
}
