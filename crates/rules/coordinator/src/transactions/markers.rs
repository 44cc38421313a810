//! Writes the markers of a prepared transaction, and completes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::{ErrorCode, TopicPartition};

use super::leader::Leader;
use super::transaction::by_topic;
use super::{Incident, Message, Partitions, Producer, Timer, Transaction};

/// The pause before the first retry of a marker. Each retry doubles it.
const BACKOFF_MS_MIN: i64 = 10;
const BACKOFF_MS_MAX: i64 = 1_000;
/// These retries take about 15 seconds, which is longer than a failover.
const RETRIES_BEFORE_WARNING: u32 = 20;

/// The outcome of a transaction, for its partitions.
#[derive(Clone, Debug)]
pub struct Marker {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer, with the epoch of the marker.
    pub producer: Producer,
    /// True for a commit, false for an abort.
    pub committed: bool,
    /// Whether the transaction uses version 2.
    pub is_v2: bool,
}

impl Marker {
    /// Builds an entry of WriteTxnMarkers. `coordinator_epoch` is the leader epoch in which the coordinator has sent
    /// the message.
    pub fn to_request(&self, partitions: &Partitions, coordinator_epoch: i32) -> WritableTxnMarker {
        WritableTxnMarker {
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            transaction_result: self.committed,
            topics: by_topic(partitions, |name, partition_indexes| WritableTxnMarkerTopic { name, partition_indexes }),
            coordinator_epoch,
            transaction_version: if self.is_v2 { 2 } else { 0 },
        }
    }
}

/// The progress of a marker.
#[derive(Debug)]
pub(super) struct Delivery {
    marker: Marker,
    /// The partitions that wait for an outcome, with the marker of their current attempt.
    in_flight: BTreeMap<TopicPartition, Arc<Marker>>,
    /// The partitions that wait for the next attempt.
    unsent: Partitions,
    retries: u32,
}

impl Delivery {
    /// Returns the partitions that have not acknowledged the marker.
    pub fn missing(&self) -> Partitions {
        self.in_flight.keys().chain(&self.unsent).cloned().collect()
    }

    fn backoff_ms(&self) -> i64 {
        BACKOFF_MS_MIN.saturating_mul(2_i64.saturating_pow(self.retries)).min(BACKOFF_MS_MAX)
    }

    fn next_attempt(&mut self) -> Message {
        let attempt = Arc::new(self.marker.clone());
        self.in_flight.extend(self.unsent.iter().map(|partition| (partition.clone(), attempt.clone())));
        Message::WriteMarker(attempt, std::mem::take(&mut self.unsent))
    }

    /// Accepts only the outcome of the current attempt. In version 1, the markers of earlier transactions can have
    /// equal fields (KAFKA-16352), and a retry that is still in flight would end the next transaction.
    fn note(&mut self, attempt: &Arc<Marker>, partition: TopicPartition, error: ErrorCode) {
        let is_current = self.in_flight.get(&partition).is_some_and(|current| Arc::ptr_eq(current, attempt));
        if !is_current {
            return;
        }

        self.in_flight.remove(&partition);
        if error.is_error() {
            self.unsent.insert(partition);
        }
    }
}

impl Leader<'_> {
    pub fn send_markers(&mut self, id: &Arc<str>, prepared: &Transaction) {
        if prepared.partitions.is_empty() {
            return self.complete(id, prepared);
        }

        let Transaction { producer, is_v2, phase, .. } = *prepared;
        let marker = Marker { transactional_id: id.clone(), producer, committed: phase.is_commit(), is_v2 };
        let unsent = prepared.partitions.clone();
        let mut delivery = Delivery { marker, in_flight: BTreeMap::new(), unsent, retries: 0 };
        self.decision.send(delivery.next_attempt());
        self.live.deliveries.insert(id.clone(), delivery);
    }

    /// Retries after each kind of error, because a transaction must not complete without all its markers.
    pub fn note_marker_outcomes(&mut self, marker: &Arc<Marker>, outcomes: Vec<(TopicPartition, ErrorCode)>) {
        let id = &marker.transactional_id;
        let Some(delivery) = self.live.deliveries.get_mut(id) else { return };

        // An earlier failure has set the retry timer already. Setting it again would postpone the retry.
        let has_timer = !delivery.unsent.is_empty();
        let backoff_ms = delivery.backoff_ms();
        for (partition, error) in outcomes {
            delivery.note(marker, partition, error);
        }

        if delivery.in_flight.is_empty() && delivery.unsent.is_empty() {
            self.complete(id, &self.state.transactions[id]);
        } else if !has_timer && !delivery.unsent.is_empty() {
            self.set_timer(Timer::MarkerRetry(id.clone()), backoff_ms);
        }
    }

    pub fn retry_markers(&mut self, id: &Arc<str>) {
        let Some(delivery) = self.live.deliveries.get_mut(id) else { return };
        let Some(partition) = delivery.unsent.first().cloned() else { return };

        delivery.retries = delivery.retries.saturating_add(1);
        self.decision.send(delivery.next_attempt());
        if delivery.retries == RETRIES_BEFORE_WARNING {
            self.log(id, Incident::MarkerDelayed(partition));
        }
    }

    fn complete(&mut self, id: &Arc<str>, prepared: &Transaction) {
        self.live.deliveries.remove(id);
        self.store(id, prepared.completed(self.now.wall_ms));
        self.resume_held(id);
    }
}
