//! Watches the disk of a witness, and logs what the witness does. The crate `replica` has its rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use storage::LogDir;

/// The state of a node with `process.roles=witness`.
#[derive(Default)]
pub(super) struct Witness {
    is_full: AtomicBool,
    has_partitions: AtomicBool,
}

impl Witness {
    /// Whether the last response did not fit on the disk.
    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Finds out whether the disk has room for the records of a response.
    pub(super) async fn measure(&self, dir: Arc<LogDir>, bytes: usize) {
        let Ok(Ok(room_bytes)) = quorum::spawn_blocking(move || dir.witness_room_bytes()).await else { return };
        let is_full = room_bytes < bytes as u64;
        if !self.is_full.swap(is_full, Ordering::Relaxed) && is_full {
            tracing::error!(
                "the disk of the witness is full while a broker is away, so acks=all fails with NOT_ENOUGH_REPLICAS. No record is lost. \
                 Start the absent broker, or give the witness more space"
            );
        }
    }

    pub(super) fn note_partitions(&self, partitions: usize) {
        match (self.has_partitions.swap(partitions > 0, Ordering::Relaxed), partitions) {
            (false, 1..) => {
                tracing::warn!(partitions, "the witness stores new records, because a broker is out of sync")
            }
            (true, 0) => tracing::info!("the witness no longer stores new records"),
            _ => {}
        }
    }
}
