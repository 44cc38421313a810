//! Gives a retriable error to batches that have overtaken a retry.
//!
//! Such a batch has a gap in its sequence numbers. After OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka sends the unacknowledged batches of all
//! partitions again in a new epoch. This duplicates the batches that a former leader has appended. A batch overtakes a retry in two ways:
//! - It is in flight behind a rejected batch, and the partition recovers between the two.
//! - librdkafka sends it to a new leader, while its thread for the former leader still queues the retries (librdkafka#4953).
//!
//! A producer's retries start with its oldest batch. If that batch has a gap, the partition has lost records, and the producer learns it.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use host::threads::Mutex;
use protocol::messages::produce_request::TopicProduceData;
use protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::records::BatchHeader;
use protocol::{ErrorCode, Uuid};
use storage::producers::is_sequence_after;

use super::{Peer, Software};

/// The limit for the partitions of a connection.
const PARTITIONS_MAX: usize = 1024;

/// The partitions whose last batch on a connection failed with a retriable error. Most connections have none, and need no lock.
#[derive(Default)]
pub(crate) struct RejectedBatches(OnceLock<Mutex<Rejections>>);

/// The place of a batch among the batches of its producer.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sequence {
    /// The id and the epoch.
    producer: (i64, i16),
    first: i32,
}

impl Sequence {
    pub(crate) fn of(records: &[u8]) -> Sequence {
        let of = |it: BatchHeader| Sequence { producer: (it.producer_id, it.producer_epoch), first: it.base_sequence };
        BatchHeader::parse(records).map(of).unwrap_or_default()
    }

    fn is_after(self, other: Sequence) -> bool {
        self.producer == other.producer && is_sequence_after(self.first, other.first)
    }
}

impl Peer {
    /// Whether the batch follows a rejected one on this connection, or the client can have sent it before a retry.
    pub(crate) fn may_overtake(&self, topic: &TopicProduceData, index: i32, records: &[u8]) -> bool {
        let partition = (hash(&topic.name, topic.topic_id), index);
        let last = self.rejected_batches.0.get().and_then(|all| Some(all.lock().0.get(&partition)?.sequence));
        self.can_reorder() || last.is_some_and(|last| Sequence::of(records).is_after(last))
    }

    /// Notes the outcome of an append, and replaces an error that a retry can resolve.
    pub(crate) fn revise_gap(
        &self,
        topic: &TopicProduceResponse,
        batch: &mut PartitionProduceResponse,
        sequence: Sequence,
    ) {
        if self.rejected_batches.0.get().is_none() && batch.error_code == 0 {
            return;
        }
        let partition = (hash(&topic.name, topic.topic_id), batch.index);
        batch.error_code =
            self.rejections().lock().revise(partition, sequence, batch.error_code.into(), self.can_reorder()).code();
    }

    /// Whether the client is known to send a new batch before its retries.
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
    sequence: Sequence,
    /// The error that the client received.
    error: ErrorCode,
    /// Whether the client got a retry for a gap that no outage explains. It gets only one.
    had_retry: bool,
}

/// The last batch, by a hash of the topic and the partition number.
#[derive(Default)]
struct Rejections(BTreeMap<(u32, i32), Rejection>);

impl Rejections {
    fn revise(&mut self, partition: (u32, i32), sequence: Sequence, error: ErrorCode, can_reorder: bool) -> ErrorCode {
        let is_gap = error == ErrorCode::OutOfOrderSequenceNumber;
        let last = self.0.remove(&partition).filter(|last| last.sequence.producer == sequence.producer);
        let (revised, had_retry) = match last {
            Some(last) if is_gap && sequence.is_after(last.sequence) => (last.error, last.had_retry),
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

    fn at(first: i32) -> Sequence {
        Sequence { producer: (7, 0), first }
    }

    fn revised<const N: usize>(can_reorder: bool, batches: [(i32, ErrorCode); N]) -> [ErrorCode; N] {
        let mut rejections = Rejections::default();
        batches.map(|(sequence, error)| rejections.revise((0, 0), at(sequence), error, can_reorder))
    }

    #[test]
    fn an_outage_explains_the_gaps_behind_it_until_a_batch_succeeds() {
        assert_eq!(revised(false, [(i32::MAX, OUTAGE), (0, GAP), (1, GAP)]), [OUTAGE; 3]);
        assert_eq!(revised(false, [(1, OUTAGE), (1, OK), (3, GAP)]), [OUTAGE, OK, GAP]);
    }

    #[test]
    fn an_outage_explains_no_gap_of_another_partition() {
        let mut rejections = Rejections::default();
        rejections.revise((0, 0), at(1), OUTAGE, false);
        assert_eq!(rejections.revise((0, 1), at(2), GAP, false), GAP);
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
    fn another_producer_or_epoch_gets_its_own_retry() {
        let mut rejections = Rejections::default();
        for producer in [(7, 0), (7, 1), (8, 1)] {
            assert_eq!(rejections.revise((0, 0), Sequence { producer, first: 1 }, GAP, true), RETRY);
        }
    }

    #[test]
    fn all_partitions_learn_of_their_gaps_beyond_the_limit() {
        for (outdated, gaps) in [(0, 1025), (0, 3000), (1024, 2)] {
            let mut rejections = Rejections::default();
            for number in 0..outdated {
                rejections.revise((1, number), at(1), OUTAGE, true);
            }
            let mut retrying: Vec<i32> = (0..gaps).collect();
            for _ in 0..2 {
                retrying.retain(|number| rejections.revise((0, *number), at(1), GAP, true) == RETRY);
            }
            assert_eq!(retrying.len(), 0, "of {gaps} partitions");
        }
    }
}
