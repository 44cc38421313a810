//! Combines the markers for another broker into WriteTxnMarkers requests. Pure.
//!
//! A response waits for the slowest partition of its request. Therefore transactions share a request only if they have
//! the same partitions on that broker. Each such set of partitions is a *lane* with at most one request in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::transactions::{Marker, Partitions};
use protocol::messages::write_txn_markers_request::WritableTxnMarker;
use protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use protocol::{ErrorCode, TopicPartition};

use crate::coordinators::shell::Sender;

/// The limit for requests in flight to a broker. The last request serves all lanes that are ready.
const REQUESTS_MAX: usize = 32;

/// A marker for partitions with the same leader.
pub(super) struct Attempt {
    pub(super) sender: Sender,
    pub(super) marker: Arc<Marker>,
    pub(super) partitions: Partitions,
}

impl Attempt {
    pub(super) fn to_request(&self) -> WritableTxnMarker {
        self.marker.to_request(&self.partitions, self.sender.leader_epoch)
    }

    pub(super) fn outcomes(&self, outcome: impl Fn(&TopicPartition) -> ErrorCode) -> Vec<(TopicPartition, ErrorCode)> {
        self.partitions.iter().map(|partition| (partition.clone(), outcome(partition))).collect()
    }
}

/// The markers of one request.
pub(super) struct MarkerBatch {
    lane: Partitions,
    pub(super) attempts: Vec<Attempt>,
}

impl MarkerBatch {
    pub(super) fn to_request(&self) -> WriteTxnMarkersRequest {
        WriteTxnMarkersRequest { markers: self.attempts.iter().map(Attempt::to_request).collect() }
    }

    /// Returns the outcomes of each attempt. Partitions that are missing in the response have failed.
    pub(super) fn outcomes(
        &self,
        response: &WriteTxnMarkersResponse,
    ) -> impl Iterator<Item = (&Attempt, Vec<(TopicPartition, ErrorCode)>)> {
        let errors = errors_by_partition(response);
        self.attempts.iter().map(move |attempt| {
            let find =
                |it: &TopicPartition| errors.get(&(attempt.marker.producer.id, &*it.topic, it.partition)).copied();
            (attempt, attempt.outcomes(|partition| find(partition).unwrap_or(ErrorCode::NetworkException)))
        })
    }
}

/// The keys are the producer id, the topic and the partition number.
fn errors_by_partition(response: &WriteTxnMarkersResponse) -> BTreeMap<(i64, &str, i32), ErrorCode> {
    let mut errors = BTreeMap::new();
    for marker in &response.markers {
        for topic in &marker.topics {
            for partition in &topic.partitions {
                errors
                    .insert((marker.producer_id, &*topic.name, partition.partition_index), partition.error_code.into());
            }
        }
    }
    errors
}

/// The markers for one broker, by lane.
#[derive(Default)]
pub(super) struct MarkerQueue {
    waiting: BTreeMap<Partitions, Vec<Attempt>>,
    in_flight: BTreeSet<Partitions>,
}

impl MarkerQueue {
    pub(super) fn push(&mut self, attempt: Attempt) {
        self.waiting.entry(attempt.partitions.clone()).or_default().push(attempt);
    }

    /// Returns the next request to send. Call [`finish`](Self::finish) after its response or its failure.
    pub(super) fn next_batch(&mut self) -> Option<MarkerBatch> {
        let mut attempts = self.take_ready();
        // A response identifies a marker only by its producer id.
        // A previous leadership can have left a marker with the same id.
        let mut producer_ids = BTreeSet::new();
        let repeated = attempts.extract_if(.., |attempt| !producer_ids.insert(attempt.marker.producer.id));
        for attempt in repeated {
            self.push(attempt);
        }
        let lane = attempts.first()?.partitions.clone();
        self.in_flight.insert(lane.clone());
        Some(MarkerBatch { lane, attempts })
    }

    pub(super) fn finish(&mut self, batch: &MarkerBatch) {
        let was_in_flight = self.in_flight.remove(&batch.lane);
        assert!(was_in_flight, "a request ends once");
    }

    fn take_ready(&mut self) -> Vec<Attempt> {
        let lanes_max = match REQUESTS_MAX - self.in_flight.len() {
            0 => 0,
            1 => usize::MAX,
            _ => 1,
        };
        let ready = self.waiting.extract_if(.., |lane, _| !self.in_flight.contains(lane));
        ready.take(lanes_max).flat_map(|(_, attempts)| attempts).collect()
    }
}

#[cfg(test)]
mod tests {
    use coordinator::transactions::Producer;

    use super::*;

    fn attempt(producer_id: i64, partition: i32) -> Attempt {
        let marker = Marker {
            transactional_id: "id".into(),
            producer: Producer::new(producer_id, 0),
            committed: true,
            is_v2: true,
        };
        Attempt {
            sender: Sender { partition: 0, leader_epoch: 0 },
            marker: Arc::new(marker),
            partitions: [TopicPartition::new("t", partition)].into(),
        }
    }

    fn batches(queue: &mut MarkerQueue) -> Vec<MarkerBatch> {
        std::iter::from_fn(|| queue.next_batch()).collect()
    }

    fn producer_ids(batches: &[MarkerBatch]) -> Vec<Vec<i64>> {
        batches.iter().map(|batch| batch.attempts.iter().map(|attempt| attempt.marker.producer.id).collect()).collect()
    }

    #[test]
    fn a_request_contains_one_lane_and_each_producer_once() {
        let mut queue = MarkerQueue::default();
        for (id, partition) in [(1, 0), (2, 1), (3, 0), (1, 0)] {
            queue.push(attempt(id, partition));
        }
        let sent = batches(&mut queue);
        assert_eq!(producer_ids(&sent), [vec![1, 3], vec![2]]);
        queue.finish(&sent[0]);
        assert_eq!(producer_ids(&batches(&mut queue)), [[1]]);
    }

    #[test]
    fn the_last_request_contains_all_remaining_lanes() {
        let mut queue = MarkerQueue::default();
        for number in 0..100 {
            queue.push(attempt(number.into(), number));
        }
        let sent = producer_ids(&batches(&mut queue));
        assert_eq!((sent.len(), sent.concat()), (REQUESTS_MAX, (0..100).collect()));
        queue.push(attempt(100, 100));
        assert!(queue.next_batch().is_none());
    }
}
