//! How severe an error is for a transaction, as in Kafka's producer.

use protocol::ErrorCode;

use crate::error::ClientError;

/// The severity of an error that is not retriable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::producer) enum Severity {
    /// The transaction must be aborted. The producer can continue.
    Abortable,
    /// The producer cannot continue.
    Fatal,
}

/// Returns the severity of an error of a batch.
pub(in crate::producer) fn of_delivery(error: &ClientError) -> Severity {
    match error {
        ClientError::UnsupportedApi(_) => Severity::Fatal,
        ClientError::Security(_) if !error.is_retriable() => Severity::Fatal,
        error => match error.code() {
            Some(
                ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed
                | ErrorCode::ProducerFenced
                | ErrorCode::UnsupportedVersion
                | ErrorCode::InvalidProducerIdMapping,
            ) => Severity::Fatal,
            _ => Severity::Abortable,
        },
    }
}

/// Returns the severity of an error of the transaction coordinator or the group coordinator.
pub(in crate::producer) fn of_response(error: &ClientError) -> Severity {
    match error.code() {
        // The response is missing, so the result of the request is unknown.
        _ if error.is_retriable() => Severity::Abortable,
        Some(
            ErrorCode::TransactionAbortable
            | ErrorCode::UnknownProducerId
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::OperationNotAttempted
            | ErrorCode::FencedInstanceId
            | ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration,
        ) => Severity::Abortable,
        _ => Severity::Fatal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: ErrorCode) -> ClientError {
        ClientError::refused(code)
    }

    #[test]
    fn a_fenced_producer_is_fatal_and_a_failed_batch_is_abortable() {
        assert_eq!(of_delivery(&refused(ErrorCode::ProducerFenced)), Severity::Fatal);
        assert_eq!(of_delivery(&refused(ErrorCode::MessageTooLarge)), Severity::Abortable);
        assert_eq!(of_delivery(&refused(ErrorCode::InvalidTxnState)), Severity::Abortable);
        // The coordinator may have increased the epoch when it timed out the transaction.
        // The abort shows whether the producer is fenced.
        assert_eq!(of_delivery(&refused(ErrorCode::InvalidProducerEpoch)), Severity::Abortable);
        assert_eq!(of_delivery(&ClientError::Disconnected("h:1".to_owned())), Severity::Abortable);
        assert_eq!(of_delivery(&ClientError::UnsupportedApi("Produce")), Severity::Fatal);
    }

    #[test]
    fn errors_of_the_producer_state_are_fatal_and_authorization_errors_of_topics_are_abortable() {
        for code in [
            ErrorCode::ProducerFenced,
            ErrorCode::InvalidProducerEpoch,
            ErrorCode::InvalidTxnState,
            ErrorCode::InvalidProducerIdMapping,
            ErrorCode::TransactionalIdAuthorizationFailed,
        ] {
            assert_eq!(of_response(&refused(code)), Severity::Fatal, "{code}");
        }
        for code in [
            ErrorCode::TransactionAbortable,
            ErrorCode::TopicAuthorizationFailed,
            ErrorCode::IllegalGeneration,
            ErrorCode::NotCoordinator,
        ] {
            assert_eq!(of_response(&refused(code)), Severity::Abortable, "{code}");
        }
    }
}
