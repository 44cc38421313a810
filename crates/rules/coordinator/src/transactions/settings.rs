//! The settings of transactions.

/// Limits and delays of transactions. The broker fills them from its configuration and the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The finalized level of the feature `transaction.version`.
    pub transaction_version: i16,
    /// `transaction.max.timeout.ms`
    pub timeout_max_ms: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check_interval_ms: i64,
    /// `transactional.id.expiration.ms`
    pub expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiration_check_interval_ms: i64,
    /// `transaction.two.phase.commit.enable`
    pub allows_two_phase_commit: bool,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: a request waits this long for markers or for a producer id.
    pub hold_ms: i64,
    /// `max.message.bytes` of `__transaction_state`. It limits the partitions of a transaction.
    pub batch_bytes_max: usize,
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Self {
        Settings {
            transaction_version: 2,
            timeout_max_ms: 900_000,
            timeout_check_interval_ms: 10_000,
            expiration_ms: 604_800_000,
            expiration_check_interval_ms: 3_600_000,
            allows_two_phase_commit: false,
            hold_ms: 100,
            batch_bytes_max: 1_048_588,
        }
    }
}
