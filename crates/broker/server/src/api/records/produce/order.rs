//! Asks a producer to repeat a batch that can have overtaken an earlier one.
//! `docs/internals/decisions/transactions.md#idempotent-producers` has the reasons.

use protocol::ErrorCode;
use protocol::records::BatchHeader;
use storage::producers::Order;

use crate::Broker;
use crate::meters::LogPermit;
use crate::partitions::Partition;

/// Every client retries after this error, and librdkafka does not count that retry.
const RETRY: ErrorCode = ErrorCode::NotLeaderOrFollower;

/// Checks the batch of an unknown producer. The log would accept any sequence number, because it can have forgotten the
/// producer.
pub(super) fn check_first(broker: &Broker, partition: &Partition, batch: &BatchHeader) -> Result<(), ErrorCode> {
    check_gap(broker, partition, batch)?;
    if partition.replica.is_some() && partition.log.lacks_history() { Err(RETRY) } else { Ok(()) }
}

/// Notes that the log has rejected a batch. Returns the error for the client, which differs only for a doubtful gap.
pub(super) fn note_rejection(
    broker: &Broker,
    partition: &Partition,
    batch: Option<BatchHeader>,
    error: ErrorCode,
) -> ErrorCode {
    match batch {
        Some(batch) if error == ErrorCode::OutOfOrderSequenceNumber => {
            if let Err(retry) = check_gap(broker, partition, &batch) {
                return retry;
            }
            partition.log.abandon_attempt(&batch);
            error
        }
        _ => note_failure(partition, batch, error),
    }
}

/// Notes that the leader has not appended a batch, for another reason than a gap. Returns the error.
pub(super) fn note_failure(partition: &Partition, batch: Option<BatchHeader>, error: ErrorCode) -> ErrorCode {
    let Some(batch) = batch.filter(BatchHeader::has_producer_id) else { return error };
    partition.log.note_attempt(&batch, partition.leader_epoch);
    if !error.is_retriable() {
        partition.log.abandon_attempt(&batch);
    }
    error
}

/// Notes an attempt, and fails while an earlier batch can still arrive.
fn check_gap(broker: &Broker, partition: &Partition, batch: &BatchHeader) -> Result<(), ErrorCode> {
    let order = partition.log.note_attempt(batch, partition.leader_epoch);
    if order == Order::AfterLoss
        && let Some(LogPermit { suppressed }) =
            broker.meters.abandoned_batches.admit(broker.node.host.clock.monotonic())
    {
        tracing::warn!(
            partition = %partition.log.id(), producer_id = batch.producer_id, suppressed,
            "a producer has stopped repeating a failed batch. The leader waited for that batch, and answered the later ones \
             with NOT_LEADER_OR_FOLLOWER. Raise the producer's `retries`"
        );
    }
    if order == Order::Doubtful { Err(RETRY) } else { Ok(()) }
}
