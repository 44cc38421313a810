//! Writes the markers of a prepared transaction, and completes it.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};

use super::leader::Leader;
use super::transaction::by_topic;
use super::{Message, Partition, Partitions, Producer, Timer, Transaction};

/// The pause before the first retry of a marker. Each retry doubles it.
const BACKOFF_MS_MIN: i64 = 10;
const BACKOFF_MS_MAX: i64 = 1_000;

/// The outcome of a transaction, for its partitions.
#[derive(Debug)]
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
    /// Builds an entry of WriteTxnMarkers. `coordinator_epoch` is the leader epoch in which the coordinator has sent the message.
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
    marker: Arc<Marker>,
    /// The partitions that have not acknowledged the marker.
    pub missing: Partitions,
    /// The missing partitions that wait for the retry timer.
    failed: Partitions,
    backoff_ms: i64,
}

impl Delivery {
    fn note(&mut self, partition: Partition, error: ErrorCode) {
        if !error.is_error() {
            self.missing.remove(&partition);
            self.failed.remove(&partition);
        } else if self.missing.contains(&partition) {
            self.failed.insert(partition);
        }
    }
}

impl Leader<'_> {
    pub fn send_markers(&mut self, id: &Arc<str>, prepared: &Transaction) {
        if prepared.partitions.is_empty() {
            return self.complete(id, prepared);
        }
        let Transaction { producer, is_v2, phase, .. } = *prepared;
        let marker = Arc::new(Marker { transactional_id: id.clone(), producer, committed: phase.is_commit(), is_v2 });
        let missing = prepared.partitions.clone();
        self.decision.send(Message::WriteMarker(marker.clone(), missing.clone()));
        let delivery = Delivery { marker, missing, failed: Partitions::new(), backoff_ms: BACKOFF_MS_MIN };
        self.live.deliveries.insert(id.clone(), delivery);
    }

    /// Retries after each kind of error, because a transaction must not complete without all its markers.
    pub fn note_marker_outcomes(&mut self, marker: &Arc<Marker>, outcomes: Vec<(Partition, ErrorCode)>) {
        let id = &marker.transactional_id;
        // In version 1, the marker of an earlier transaction or leadership can have equal fields (KAFKA-16352).
        let is_current = |delivery: &&mut Delivery| Arc::ptr_eq(&delivery.marker, marker);
        let Some(delivery) = self.live.deliveries.get_mut(id).filter(is_current) else { return };
        let (has_timer, backoff_ms) = (!delivery.failed.is_empty(), delivery.backoff_ms);
        outcomes.into_iter().for_each(|(partition, error)| delivery.note(partition, error));
        if delivery.missing.is_empty() {
            self.complete(id, &self.state.transactions[id]);
        } else if !has_timer && !delivery.failed.is_empty() {
            self.set_timer(Timer::MarkerRetry(id.clone()), backoff_ms);
        }
    }

    pub fn retry_markers(&mut self, id: &str) {
        if let Some(delivery) = self.live.deliveries.get_mut(id).filter(|delivery| !delivery.failed.is_empty()) {
            delivery.backoff_ms = (2 * delivery.backoff_ms).min(BACKOFF_MS_MAX);
            self.decision.send(Message::WriteMarker(delivery.marker.clone(), std::mem::take(&mut delivery.failed)));
        }
    }

    fn complete(&mut self, id: &Arc<str>, prepared: &Transaction) {
        self.live.deliveries.remove(id);
        self.store(id, prepared.completed(self.now.wall_ms));
        self.resume_held(id);
    }
}
