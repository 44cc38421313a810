//! The settings of transactions.

use super::sections::short;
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
            timeout_max_ms: layers.int("transaction.max.timeout.ms"),
            timeout_check_interval_ms: layers.long("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            expiration_ms: layers.long("transactional.id.expiration.ms"),
            expiration_check_interval_ms: layers.long("transaction.remove.expired.transaction.cleanup.interval.ms"),
            allows_two_phase_commit: layers.boolean("transaction.two.phase.commit.enable"),
            hold_ms: layers.long("add.partitions.to.txn.retry.backoff.max.ms"),
            verifies_partitions: layers.boolean("transaction.partition.verification.enable"),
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
            partitions: layers.int("transaction.state.log.num.partitions"),
            replication_factor: short(layers, "transaction.state.log.replication.factor"),
            in_sync_min: layers.int("transaction.state.log.min.isr"),
            segment_bytes: layers.int("transaction.state.log.segment.bytes"),
        }
    }
}
