//! Repeats a retriable error for the batches that were in flight behind a rejected batch.
//!
//! If the partition recovers between two batches, the second batch has a gap in its sequence numbers. After OUT_OF_ORDER_SEQUENCE_NUMBER,
//! librdkafka sends all unacknowledged batches again in a new epoch. This duplicates the batches that a former leader has appended.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use host::threads::Mutex;
use protocol::ErrorCode;
use protocol::messages::produce_response::TopicProduceResponse;
use storage::producers::BATCHES_MAX;

/// The limit for the partitions of a connection.
const PARTITIONS_MAX: usize = 1024;

/// The partitions whose last batch on a connection failed with a retriable error. Most connections have none, and need no lock.
#[derive(Default)]
pub(crate) struct RejectedBatches(OnceLock<Mutex<Rejections>>);

impl RejectedBatches {
    /// Notes the outcomes of a request's appends, and replaces the errors that earlier rejections have caused.
    pub(crate) fn revise(&self, topics: &mut [TopicProduceResponse]) {
        let mut partitions = topics.iter().flat_map(|topic| &topic.partition_responses);
        if self.0.get().is_none() && partitions.all(|partition| partition.error_code == 0) {
            return;
        }
        let mut rejections = self.0.get_or_init(Mutex::default).lock();
        for topic in topics {
            let hash = crc32c::crc32c_append(crc32c::crc32c(topic.name.as_bytes()), &topic.topic_id.0);
            for partition in &mut topic.partition_responses {
                partition.error_code = rejections.revise((hash, partition.index), partition.error_code.into()).code();
            }
        }
    }
}

/// The error and its remaining repetitions, by a hash of the topic and the partition number. A collision costs only a retry.
#[derive(Default)]
struct Rejections(BTreeMap<(u32, i32), (ErrorCode, u8)>);

impl Rejections {
    fn revise(&mut self, partition: (u32, i32), error: ErrorCode) -> ErrorCode {
        let (error, repetitions) = match self.0.remove(&partition) {
            Some((earlier, left @ 1..)) if error == ErrorCode::OutOfOrderSequenceNumber => (earlier, left - 1),
            _ if is_outage(error) => (error, BATCHES_MAX as u8 - 1),
            _ => return error,
        };
        if self.0.len() == PARTITIONS_MAX {
            self.0.pop_first();
        }
        self.0.insert(partition, (error, repetitions));
        error
    }
}

/// Whether the partition caused the error, and not the batch.
fn is_outage(error: ErrorCode) -> bool {
    error.is_retriable() && error != ErrorCode::CorruptMessage
}

#[cfg(test)]
mod tests {
    use ErrorCode::{NotEnoughReplicas as OUTAGE, OutOfOrderSequenceNumber as GAP};

    use super::*;

    #[test]
    fn an_outage_explains_four_gaps_of_its_partition_until_a_batch_succeeds() {
        let mut rejections = Rejections::default();
        let mut revise = |number, error| rejections.revise((0, number), error);
        assert_eq!([revise(0, OUTAGE), revise(1, GAP)], [OUTAGE, GAP]);
        assert_eq!([GAP; 5].map(|error| revise(0, error)), [OUTAGE, OUTAGE, OUTAGE, OUTAGE, GAP]);
        let recovered = [OUTAGE, ErrorCode::None, GAP];
        assert_eq!(recovered.map(|error| revise(0, error)), recovered);
    }
}
