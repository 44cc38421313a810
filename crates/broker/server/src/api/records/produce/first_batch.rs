//! Keeps the order of a producer that a partition does not know.
//!
//! A log accepts any first sequence number, because it can have forgotten the producer. If it appended a batch that has overtaken a rejected
//! one, librdkafka would report the success of both, and never send the earlier one again. Two rules prevent this:
//! - The log keeps the place of the oldest batch that this leader has received, on any connection.
//! - A new leader has not seen the batches that went to the former one. It accepts a sequence number above 0 only in a retry.

use protocol::ErrorCode;
use protocol::records::BatchHeader;
use storage::producers::Attempt;

use crate::Broker;
use crate::api::Call;
use crate::partitions::Partition;

/// For so long, clients can still send batches to the former leader. By default, they refresh their metadata three times in this period.
/// Afterwards, a forgotten producer continues without an error, as in Kafka.
const NEW_LEADER_MS: i64 = 15 * 60_000;

/// Fails if the batch may have overtaken another one.
pub(super) fn check(broker: &Broker, call: &Call, partition: &Partition, batch: &BatchHeader) -> Result<(), ErrorCode> {
    let clock = &broker.node.host.clock;
    let Some(attempt) = partition.log.note_attempt(batch, partition.leader_epoch, clock.now_ms()) else {
        return Ok(());
    };
    judge(attempt, clock.uptime_ms() - partition.role_since_ms, call.peer.can_reorder())
}

fn judge(attempt: Attempt, leading_ms: i64, can_reorder: bool) -> Result<(), ErrorCode> {
    match attempt {
        Attempt::Overtaking => Err(ErrorCode::OutOfOrderSequenceNumber),
        Attempt::Doubtful if can_reorder || leading_ms < NEW_LEADER_MS => Err(ErrorCode::NotLeaderOrFollower),
        Attempt::Doubtful | Attempt::Oldest => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_leader_asks_only_a_client_that_reorders_for_a_retry() {
        assert_eq!(judge(Attempt::Doubtful, NEW_LEADER_MS, false), Ok(()));
        assert_eq!(judge(Attempt::Doubtful, NEW_LEADER_MS, true), Err(ErrorCode::NotLeaderOrFollower));
    }
}
