//! Lets the broker decompress only one new batch for each core at a time.
//!
//! A batch of 1 KB can fill a zstd window up to the limit for decompressed bytes. Threads do not limit this, because
//! each long request gets its own.

use std::sync::Arc;

use protocol::compression::Compression;
use protocol::records::BatchHeader;
use storage::Log;
use tokio::sync::OwnedSemaphorePermit;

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
        Decompression::Permitted { _permit: permit.expect("the broker never closes this semaphore") }
    }

    /// Returns whether the request has a permit now. It keeps the permit until [`release`](Decompression::release).
    pub(super) fn try_acquire(&mut self, broker: &Broker) -> bool {
        if matches!(self, Decompression::Unneeded) {
            let permit = Arc::clone(&broker.api.decompressions).try_acquire_owned();
            *self = permit.map_or(Decompression::Due, |permit| Decompression::Permitted { _permit: permit });
        }
        matches!(self, Decompression::Permitted { .. })
    }

    /// Gives up the permit, if the request has one.
    pub(super) fn release(&mut self) {
        if matches!(self, Decompression::Permitted { .. }) {
            *self = Decompression::Unneeded;
        }
    }
}

/// Whether the append of a batch needs a permit. The encoder for a topic's `compression.type` needs megabytes too.
pub(super) fn needs_codec(header: Option<&BatchHeader>, log: &Log) -> bool {
    let sent = header.and_then(|header| header.compression().ok());
    sent.into_iter().chain(log.compression()).any(|compression| compression != Compression::None)
}
