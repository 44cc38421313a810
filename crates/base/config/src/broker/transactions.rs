//! The settings of transactions.

use crate::keys::broker::*;
use crate::layers::Layers;

/// Limits and timeouts of transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transactions {
    /// `transaction.max.timeout.ms`.
    pub timeout_max_ms: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub timeout_check_interval_ms: i64,
    /// `transactional.id.expiration.ms`.
    pub expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiration_check_interval_ms: i64,
    /// `transaction.two.phase.commit.enable`.
    pub allows_two_phase_commit: bool,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: the time for which a request waits for the previous transaction.
    pub hold_ms: i64,
    /// `transaction.partition.verification.enable`. It does not apply to transaction version 2.
    pub verifies_partitions: bool,
}

impl Transactions {
    pub(super) fn read(layers: &Layers) -> Transactions {
        Transactions {
            timeout_max_ms: layers.get(TRANSACTION_MAX_TIMEOUT_MS),
            timeout_check_interval_ms: layers.long(TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS),
            expiration_ms: layers.long(TRANSACTIONAL_ID_EXPIRATION_MS),
            expiration_check_interval_ms: layers.long(TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS),
            allows_two_phase_commit: layers.get(TRANSACTION_TWO_PHASE_COMMIT_ENABLE),
            hold_ms: layers.long(ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS),
            verifies_partitions: layers.get(TRANSACTION_PARTITION_VERIFICATION_ENABLE),
        }
    }
}

/// `__transaction_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionTopic {
    /// `transaction.state.log.num.partitions`.
    pub partitions: i32,
    /// `transaction.state.log.replication.factor`.
    pub replication_factor: i16,
    /// `transaction.state.log.min.isr`.
    pub in_sync_min: i32,
    /// `transaction.state.log.segment.bytes`.
    pub segment_bytes: i32,
}

impl TransactionTopic {
    pub(super) fn read(layers: &Layers) -> TransactionTopic {
        TransactionTopic {
            partitions: layers.get(TRANSACTION_STATE_LOG_NUM_PARTITIONS),
            replication_factor: layers.get(TRANSACTION_STATE_LOG_REPLICATION_FACTOR),
            in_sync_min: layers.get(TRANSACTION_STATE_LOG_MIN_ISR),
            segment_bytes: layers.get(TRANSACTION_STATE_LOG_SEGMENT_BYTES),
        }
    }
}
