//! Gives a retriable error to batches that have overtaken a retry.
//!
//! Such a batch has a gap in its sequence numbers. After OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka sends the unacknowledged batches of all
//! partitions again in a new epoch. This duplicates the batches that a former leader has appended. A batch overtakes a retry in two ways:
//! - It is in flight behind a rejected batch, and the partition recovers between the two.
//! - librdkafka sends it to a new leader, while its thread for the former leader still queues the retries (librdkafka#4953).
//!
//! A producer's retries start with its oldest batch. If that batch has a gap, the partition has lost records, and the producer learns it.
//!
//! A log sees no gap in the first batch of an unknown producer. If it appended a batch that has overtaken a retry, librdkafka would report
//! the success of both batches, and never send the earlier one again. So the connection rejects that batch before the append.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use host::threads::Mutex;
use protocol::messages::produce_request::TopicProduceData;
use protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::{ErrorCode, Uuid};

use super::{Peer, Software};

/// The limit for the partitions of a connection.
const PARTITIONS_MAX: usize = 1024;

/// The partitions whose last batch on a connection failed with a retriable error. Most connections have none, and need no lock.
#[derive(Default)]
pub(crate) struct RejectedBatches(OnceLock<Mutex<Rejections>>);

impl Peer {
    /// Whether the gaps of a request get a retry. Only librdkafka needs that in a transaction: other producers abort it after a gap.
    pub(crate) fn revises_gaps(&self, is_transactional: bool) -> bool {
        !is_transactional || self.can_reorder()
    }

    /// Whether the batch of an unknown producer must count as a gap. [`Peer::revise_gap`] then asks for a retry, in which the oldest batch
    /// passes with any sequence number, because the log can have forgotten its producer.
    pub(crate) fn may_overtake(&self, topic: &TopicProduceData, index: i32, sequence: i32) -> bool {
        let partition = (hash(&topic.name, topic.topic_id), index);
        sequence > 0 && self.rejections().lock().may_overtake(partition, sequence, self.can_reorder())
    }

    /// Notes the outcome of an append, and replaces an error that a retry can resolve. `sequence` is the batch's first sequence number.
    pub(crate) fn revise_gap(&self, topic: &TopicProduceResponse, batch: &mut PartitionProduceResponse, sequence: i32) {
        if self.rejected_batches.0.get().is_none() && batch.error_code == 0 {
            return;
        }
        let partition = (hash(&topic.name, topic.topic_id), batch.index);
        batch.error_code =
            self.rejections().lock().revise(partition, sequence, batch.error_code.into(), self.can_reorder()).code();
    }

    fn can_reorder(&self) -> bool {
        self.software.get().is_some_and(Software::is_librdkafka)
    }

    fn rejections(&self) -> &Mutex<Rejections> {
        self.rejected_batches.0.get_or_init(Mutex::default)
    }
}

fn hash(topic: &str, id: Uuid) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(topic.as_bytes()), &id.0)
}

struct Rejection {
    sequence: i32,
    /// The error that the client received.
    error: ErrorCode,
    /// Whether the client got a retry for a gap that no outage explains. It gets only one.
    had_retry: bool,
}

/// The last batch, by a hash of the topic and the partition number.
#[derive(Default)]
struct Rejections(BTreeMap<(u32, i32), Rejection>);

impl Rejections {
    /// True only if [`Rejections::revise`] gives the gap a retry.
    fn may_overtake(&self, partition: (u32, i32), sequence: i32, can_reorder: bool) -> bool {
        match self.0.get(&partition) {
            Some(last) => is_after(sequence, last.sequence) || (can_reorder && !last.had_retry),
            None => can_reorder && (self.0.len() < PARTITIONS_MAX || self.0.values().any(|last| !last.had_retry)),
        }
    }

    fn revise(&mut self, partition: (u32, i32), sequence: i32, error: ErrorCode, can_reorder: bool) -> ErrorCode {
        let is_gap = error == ErrorCode::OutOfOrderSequenceNumber;
        let (revised, had_retry) = match self.0.remove(&partition) {
            Some(last) if is_gap && is_after(sequence, last.sequence) => (last.error, last.had_retry),
            Some(last) if is_gap && last.had_retry => return error,
            // This error uses up none of the producer's `retries`.
            _ if is_gap && can_reorder => (ErrorCode::NotLeaderOrFollower, true),
            _ if is_outage(error) => (error, false),
            _ => return error,
        };
        if self.0.len() == PARTITIONS_MAX {
            // A partition whose retry is forgotten would get another one, and might never learn of its gap.
            let Some((&victim, _)) = self.0.iter().find(|(_, last)| !last.had_retry) else { return error };
            self.0.remove(&victim);
        }
        self.0.insert(partition, Rejection { sequence, error: revised, had_retry });
        revised
    }
}

/// Sequence numbers wrap around at 2^31.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..=i32::MAX / 2).contains(&(sequence.wrapping_sub(other) & i32::MAX))
}

/// Whether the partition caused the error, and not the batch.
fn is_outage(error: ErrorCode) -> bool {
    error.is_retriable() && error != ErrorCode::CorruptMessage
}

#[cfg(test)]
mod tests {
    use ErrorCode::{
        None as OK, NotEnoughReplicas as OUTAGE, NotLeaderOrFollower as RETRY, OutOfOrderSequenceNumber as GAP,
    };

    use super::*;

    fn revised<const N: usize>(can_reorder: bool, batches: [(i32, ErrorCode); N]) -> [ErrorCode; N] {
        let mut rejections = Rejections::default();
        batches.map(|(sequence, error)| rejections.revise((0, 0), sequence, error, can_reorder))
    }

    #[test]
    fn an_outage_explains_the_gaps_behind_it_until_a_batch_succeeds() {
        assert_eq!(revised(false, [(i32::MAX, OUTAGE), (0, GAP), (1, GAP)]), [OUTAGE; 3]);
        assert_eq!(revised(false, [(1, OUTAGE), (1, OK), (3, GAP)]), [OUTAGE, OK, GAP]);
    }

    #[test]
    fn an_outage_explains_no_gap_of_another_partition() {
        let mut rejections = Rejections::default();
        rejections.revise((0, 0), 1, OUTAGE, false);
        assert_eq!(rejections.revise((0, 1), 2, GAP, false), GAP);
    }

    #[test]
    fn a_client_that_reorders_batches_retries_them() {
        assert_eq!(revised(true, [(2, GAP), (3, GAP), (1, OK), (3, GAP)]), [RETRY, RETRY, OK, RETRY]);
        assert_eq!(revised(true, [(5, OUTAGE), (3, GAP), (2, OK)]), [OUTAGE, RETRY, OK]);
        assert_eq!(revised(true, [(5, OUTAGE), (6, GAP), (3, GAP), (2, OK)]), [OUTAGE, OUTAGE, RETRY, OK]);
    }

    #[test]
    fn the_oldest_batch_learns_of_a_real_gap_at_its_first_retry() {
        assert_eq!(revised(true, [(1, GAP), (1, GAP)]), [RETRY, GAP]);
        assert_eq!(revised(true, [(1, GAP), (2, GAP), (1, GAP)]), [RETRY, RETRY, GAP]);
        assert_eq!(revised(false, [(1, OUTAGE), (2, GAP), (1, GAP)]), [OUTAGE, OUTAGE, GAP]);
    }

    #[test]
    fn old_outages_of_many_partitions_let_no_batch_overtake() {
        let mut rejections = Rejections::default();
        for number in 0..2000 {
            rejections.revise((1, number), 1, OUTAGE, true);
        }
        assert!(rejections.may_overtake((0, 0), 5, true));
        assert_eq!(rejections.revise((0, 0), 5, GAP, true), RETRY);
        assert!(!rejections.may_overtake((0, 0), 5, true));
    }

    #[test]
    fn all_partitions_learn_of_their_gaps_beyond_the_limit() {
        for (outdated, gaps) in [(0, 1025), (0, 3000), (1024, 2)] {
            let mut rejections = Rejections::default();
            for number in 0..outdated {
                rejections.revise((1, number), 1, OUTAGE, true);
            }
            let mut retrying: Vec<i32> = (0..gaps).collect();
            for _ in 0..2 {
                retrying.retain(|number| rejections.revise((0, *number), 1, GAP, true) == RETRY);
            }
            assert_eq!(retrying.len(), 0, "of {gaps} partitions");
        }
    }
}
