//! A batch of records in the wire format, and the receipts of its records.

use std::sync::Arc;

use bytes::Bytes;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, records};
use tokio::time::Instant;

use super::receipt::{Delivery, Outcome, Receipt};
use super::{ProducerRecord, ended};
use crate::error::ClientError;

/// The producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
    /// Whether all records are transactional.
    pub(super) is_transactional: bool,
}

impl Identity {
    fn sign(self, builder: BatchBuilder, sequence: i32) -> BatchBuilder {
        let builder = builder.producer(self.id, self.epoch, sequence);
        if self.is_transactional { builder.transactional() } else { builder }
    }
}

/// Maximum memory to allocate for a new batch.
const ROOM_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Batch {
    /// Accepts records until the batch is sent for the first time.
    builder: Option<BatchBuilder>,
    /// The encoded batch. A retry sends the same bytes, so that the broker detects the duplicate.
    wire: Bytes,
    count: i32,
    /// Size in bytes, before compression.
    pub(super) bytes: usize,
    pub(super) opened: Instant,
    /// Number of attempts to send it.
    pub(super) sent: u32,
    /// The producer id in the encoded batch.
    pub(super) identity: Option<Identity>,
    /// The number of batches that its partition has sent since it had none in flight.
    pub(super) place: u64,
    /// Whether the broker has rejected an earlier batch of the same producer id for good.
    pub(super) follows_gap: bool,
    outcome: Outcome,
}

impl Batch {
    /// Creates a batch for about this many bytes.
    pub(super) fn open(now: Instant, compression: Compression, bytes: usize) -> Batch {
        let builder = BatchBuilder::new(0, compression).with_room(bytes.min(ROOM_BYTES_MAX));
        Batch {
            bytes: builder.size_in_bytes(),
            builder: Some(builder),
            wire: Bytes::new(),
            count: 0,
            opened: now,
            sent: 0,
            identity: None,
            place: 0,
            follows_gap: false,
            outcome: Outcome::default(),
        }
    }

    /// Adds a record. Must not be called after `encode`.
    pub(super) fn push(&mut self, record: &ProducerRecord) -> Receipt {
        if let Some(builder) = &mut self.builder {
            builder.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
            self.bytes = builder.size_in_bytes();
        }
        self.count += 1;
        Receipt::new(self.outcome.clone(), self.count - 1)
    }

    /// Returns the number of records.
    pub(super) fn count(&self) -> i32 {
        self.count
    }

    /// Encodes the batch, with the sequence number of its first record.
    pub(super) fn encode(&mut self, identity: Option<Identity>, sequence: i32) -> Bytes {
        self.sent = self.sent.saturating_add(1);
        if let Some(builder) = self.builder.take() {
            let builder = match identity {
                Some(identity) => identity.sign(builder, sequence),
                None => builder,
            };
            self.wire = builder.build();
            self.identity = identity;
        }
        self.wire.clone()
    }

    /// Undoes the encoding, so that the batch can get another producer id. The broker must not have stored it.
    pub(super) fn reopen(&mut self, compression: Compression) {
        let mut builder = BatchBuilder::new(0, compression);
        for record in records(&self.wire, self.bytes).expect("the producer has encoded the batch") {
            let record = record.expect("the producer has encoded the record");
            builder.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }

        self.builder = Some(builder);
        self.identity = None;
        self.follows_gap = false;
        self.sent = 0;
    }

    /// Sets the result of all records; the base offset -1 means unknown.
    pub(super) fn succeed(self, partition: i32, base_offset: i64) {
        let delivery = Delivery { partition, offset: base_offset.max(-1), at: Instant::now() };
        let _ = self.outcome.set(Ok(delivery));
    }

    pub(super) fn fail(self, error: ClientError) {
        let _ = self.outcome.set(Err(Arc::new(error)));
    }
}

impl Drop for Batch {
    /// Fails the records of a batch without a result, because the producer was stopped.
    fn drop(&mut self) {
        if !self.outcome.initialized() {
            let _ = self.outcome.set(Err(Arc::new(ended())));
        }
    }
}

/// Returns the maximum size of an encoded record in bytes.
pub(super) fn size(record: &ProducerRecord) -> usize {
    BatchBuilder::record_bytes_max(record.key.as_deref(), record.value.as_deref(), &record.headers)
}
