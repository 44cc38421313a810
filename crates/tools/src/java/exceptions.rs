//! Errors of a cluster, printed like Kafka's tools do: with the class name of the Java exception, which scripts search
//! for.

use client::ClientError;
use protocol::{ApiError, ErrorCode};

/// Returns the exception's class name and its message, for errors that the broker sends without a message.
fn known(code: ErrorCode) -> Option<(&'static str, &'static str)> {
    Some(match code {
        ErrorCode::OffsetOutOfRange => {
            ("OffsetOutOfRange", "The requested offset is not within the range of offsets maintained by the server.")
        }
        ErrorCode::UnknownTopicOrPartition => {
            ("UnknownTopicOrPartition", "This server does not host this topic-partition.")
        }
        ErrorCode::InvalidTopicException => {
            ("InvalidTopic", "The request attempted to perform an operation on an invalid topic.")
        }
        ErrorCode::PolicyViolation => ("PolicyViolation", "Request parameters do not satisfy the configured policy."),
        ErrorCode::TopicAuthorizationFailed => ("TopicAuthorization", "Topic authorization failed."),
        ErrorCode::GroupAuthorizationFailed => ("GroupAuthorization", "Group authorization failed."),
        ErrorCode::ClusterAuthorizationFailed => ("ClusterAuthorization", "Cluster authorization failed."),
        ErrorCode::TransactionalIdAuthorizationFailed => {
            ("TransactionalIdAuthorization", "Transactional Id authorization failed.")
        }
        ErrorCode::SecurityDisabled => ("SecurityDisabled", "Security features are disabled."),
        ErrorCode::InvalidGroupId => ("InvalidGroupId", "The group id is invalid."),
        ErrorCode::NonEmptyGroup => ("GroupNotEmpty", "The group is not empty."),
        ErrorCode::GroupIdNotFound => ("GroupIdNotFound", "The group id does not exist."),
        ErrorCode::GroupSubscribedToTopic => (
            "GroupSubscribedToTopic",
            "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it.",
        ),
        _ => return None,
    })
}

/// Returns the message without the class name.
pub fn sentence(error: &ClientError) -> String {
    match error {
        ClientError::Refused(ApiError { code, message: None }) => {
            known(*code).map_or_else(|| error.to_string(), |(_, sentence)| sentence.to_owned())
        }
        _ => error.to_string(),
    }
}

/// Returns the message after the exception's class name, if the error has one.
pub fn exception(error: &ClientError) -> String {
    match error.code().and_then(known) {
        Some((class, _)) => format!("org.apache.kafka.common.errors.{class}Exception: {}", sentence(error)),
        None => error.to_string(),
    }
}

/// Removes the class names from a message.
pub fn without_class(message: &str) -> String {
    let words =
        message.split(' ').filter(|word| !(word.starts_with("org.apache.kafka.") && word.ends_with("Exception:")));
    words.collect::<Vec<_>>().join(" ")
}

/// Returns the Java class of an error, for example `class org.apache.kafka.common.errors.TimeoutException`.
pub fn class(code: Option<ErrorCode>) -> String {
    let code = code.unwrap_or(ErrorCode::RequestTimedOut);
    let mut name = String::from("class org.apache.kafka.common.errors.");
    for word in code.name().split('_') {
        let (first, rest) = word.split_at(word.len().min(1));
        name.push_str(first);
        name.push_str(&rest.to_lowercase());
    }
    if !name.ends_with("Exception") {
        name.push_str("Exception");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_printed_with_the_class_name_of_kafkas_exception() {
        let error = ClientError::refused(ErrorCode::NonEmptyGroup);
        let class = "org.apache.kafka.common.errors.GroupNotEmptyException";
        assert_eq!(exception(&error), format!("{class}: The group is not empty."));
        assert_eq!(sentence(&error), "The group is not empty.");
        let code = ErrorCode::GroupIdNotFound;
        let message = Some("Group g not found.".to_owned());
        let error = ClientError::Refused(ApiError { code, message });
        let class = "org.apache.kafka.common.errors.GroupIdNotFoundException";
        assert_eq!(exception(&error), format!("{class}: Group g not found."));
        let error = ClientError::NoBroker("h:1".to_owned());
        assert_eq!(exception(&error), error.to_string());
    }

    #[test]
    fn an_error_has_the_class_name_of_kafkas_exception() {
        let class = |code| class(Some(code));
        let errors = "class org.apache.kafka.common.errors.";
        assert_eq!(class(ErrorCode::NotLeaderOrFollower), format!("{errors}NotLeaderOrFollowerException"));
        assert_eq!(class(ErrorCode::InvalidTopicException), format!("{errors}InvalidTopicException"));
    }
}
