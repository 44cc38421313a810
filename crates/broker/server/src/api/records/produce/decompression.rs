//! Lets the broker decompress only one new batch for each core at a time.
//!
//! A batch of 1 KB can fill a zstd window up to the limit for decompressed bytes. Threads do not limit this, because
//! each long request gets its own.

use std::sync::Arc;

use protocol::compression::Compression;
use protocol::records::BatchHeader;
use tokio::sync::OwnedSemaphorePermit;

use super::Pending;
use crate::Broker;

/// Whether a request may decompress its next batch.
pub(super) enum Decompression {
    Unneeded,
    /// The request must [`wait`](Decompression::wait).
    Due,
    Permitted {
        _permit: OwnedSemaphorePermit,
    },
}

impl Decompression {
    pub(super) fn is_due(&self) -> bool {
        matches!(self, Decompression::Due)
    }

    /// Waits behind all earlier requests.
    pub(super) async fn wait(broker: &Broker) -> Decompression {
        let permit = Arc::clone(&broker.api.decompressions).acquire_owned().await;
        Decompression::Permitted { _permit: permit.expect("nobody closes the semaphore") }
    }

    /// Returns whether a batch can be appended now. A permit stays until [`release`](Decompression::release).
    pub(super) fn admit(&mut self, broker: &Broker, batch: &Pending) -> bool {
        if matches!(self, Decompression::Unneeded) && needs_codec(batch) {
            let permit = Arc::clone(&broker.api.decompressions).try_acquire_owned();
            *self = permit.map_or(Decompression::Due, |permit| Decompression::Permitted { _permit: permit });
        }
        !self.is_due()
    }

    /// Gives up the permit, if the request has one.
    pub(super) fn release(&mut self) {
        if matches!(self, Decompression::Permitted { .. }) {
            *self = Decompression::Unneeded;
        }
    }
}

/// The encoder for a topic's `compression.type` needs megabytes too.
fn needs_codec(batch: &Pending) -> bool {
    let sent = BatchHeader::parse(&batch.records).and_then(|header| header.compression()).ok();
    let stored = batch.partition.log.config().compression.map(|compressor| compressor.compression);
    sent.into_iter().chain(stored).any(|compression| compression != Compression::None)
}
