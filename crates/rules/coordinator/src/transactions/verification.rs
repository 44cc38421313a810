//! The versions and errors of requests that write to a partition in a transaction (KIP-890).

use protocol::ErrorCode;

/// An API whose first write in a transaction needs the confirmation of the coordinator, with the version of the
/// request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionalApi {
    /// Produce.
    Produce(i16),
    /// TxnOffsetCommit.
    TxnOffsetCommit(i16),
}

impl TransactionalApi {
    /// Whether the partition's leader adds the partition to the transaction.
    /// Otherwise it verifies that the client has added it.
    pub fn is_v2(self) -> bool {
        matches!(self, Self::Produce(12..) | Self::TxnOffsetCommit(5..))
    }

    /// Converts an error of AddPartitionsToTxn to an error that the client expects.
    /// Pass `NETWORK_EXCEPTION` if there was no response.
    pub fn client_error(self, error: ErrorCode) -> ErrorCode {
        use ErrorCode::*;
        match (self, error) {
            (_, ProducerFenced) => InvalidProducerEpoch,
            (Self::Produce(..=10) | Self::TxnOffsetCommit(..=3), TransactionAbortable) => InvalidTxnState,
            (Self::Produce(_), ConcurrentTransactions) if !self.is_v2() => NotEnoughReplicas,
            (
                Self::Produce(_),
                NetworkException | CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator,
            ) => NotEnoughReplicas,
            (Self::TxnOffsetCommit(_), NetworkException) => CoordinatorLoadInProgress,
            _ => error,
        }
    }
}
