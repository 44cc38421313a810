//! Keeps the order of a producer that a partition does not know.
//!
//! A log accepts any first sequence number, because it can have forgotten the producer. If it appended a batch that has overtaken a rejected
//! one, librdkafka would report the success of both, and never send the earlier one again. Two rules prevent this:
//! - The log keeps the place of the oldest batch that this leader has received, on any connection, unless that batch is invalid.
//! - The log has not seen a batch that went to a former leader, or that came before this broker led. If such a batch is possible, the
//!   leader accepts a sequence number above 0 only in a retry.

use protocol::ErrorCode;
use protocol::records::BatchHeader;
use storage::producers::Attempt;

use crate::Broker;
use crate::partitions::Partition;

/// For so long, clients can still send batches to the former leader. By default, they refresh their metadata three times in this period.
/// Afterwards, a forgotten producer continues without an error, as in Kafka.
const NEW_LEADER_MS: i64 = 15 * 60_000;

/// Keeps the place of the batch. Fails if it may have overtaken another one. `may_overtake` is what the connection knows.
pub(super) fn check(
    broker: &Broker,
    partition: &Partition,
    batch: &BatchHeader,
    may_overtake: bool,
) -> Result<(), ErrorCode> {
    let clock = &broker.node.host.clock;
    let error = match partition.log.note_attempt(batch, partition.leader_epoch, clock.now_ms()) {
        None | Some(Attempt::Oldest) => return Ok(()),
        Some(Attempt::Doubtful) => ErrorCode::NotLeaderOrFollower,
        // The append checks this too, but the partition can move to another log before it.
        Some(Attempt::Overtaking) => ErrorCode::OutOfOrderSequenceNumber,
    };
    let brokers = broker.node.published().image.cluster.brokers().count();
    let leading_ms = clock.uptime_ms() - partition.role_since_ms;
    if may_overtake || is_new_leader(brokers, partition.leader_epoch, leading_ms) { Err(error) } else { Ok(()) }
}

/// Frees the place of a batch that the producer will not repeat. Some clients then continue with the next sequence number.
/// A transaction keeps the place until its marker, as in Kafka.
pub(super) fn note_failure(partition: &Partition, batch: Option<BatchHeader>, error: ErrorCode) {
    if let Some(batch) = batch.filter(|it| it.has_producer_id() && !it.is_transactional() && !error.is_retriable()) {
        partition.log.forget_attempt(&batch);
    }
}

/// Whether clients can still take another broker for the leader.
fn is_new_leader(brokers: usize, leader_epoch: i32, leading_ms: i64) -> bool {
    brokers > 1 && leader_epoch > 0 && leading_ms < NEW_LEADER_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_new_only_soon_after_another_broker_can_have_led() {
        assert!(is_new_leader(2, 1, 0));
        assert!(!is_new_leader(1, 1, 0));
        assert!(!is_new_leader(2, 0, 0));
        assert!(!is_new_leader(2, 1, NEW_LEADER_MS));
    }
}
