//! Asks a producer to repeat a batch that can have overtaken an earlier one.
//! `docs/internals/decisions/producers.md` has the reasons.

use protocol::ErrorCode;
use protocol::records::BatchHeader;
use storage::producers::Order;

use crate::partitions::Partition;

/// Every client retries after this error, and librdkafka does not count that retry.
const RETRY: ErrorCode = ErrorCode::NotLeaderOrFollower;

/// Checks the batch of an unknown producer. The log would accept any sequence number, because it can have forgotten the
/// producer.
pub(super) fn check_first(partition: &Partition, batch: &BatchHeader) -> Result<(), ErrorCode> {
    match partition.log.note_attempt(batch, partition.leader_epoch) {
        Order::Certain if partition.replica.is_some() && partition.log.lacks_history() => Err(RETRY),
        Order::Certain => Ok(()),
        Order::Doubtful => Err(RETRY),
    }
}

/// Notes that the leader has not appended a batch.
/// Returns the error for the client, which differs only for a doubtful gap.
pub(super) fn note_failure(partition: &Partition, batch: Option<BatchHeader>, error: ErrorCode) -> ErrorCode {
    let Some(batch) = batch.filter(BatchHeader::has_producer_id) else { return error };
    let order = partition.log.note_attempt(&batch, partition.leader_epoch);
    if error == ErrorCode::OutOfOrderSequenceNumber && order == Order::Doubtful {
        return RETRY;
    }
    if !error.is_retriable() {
        partition.log.abandon_attempt(&batch);
    }
    error
}
