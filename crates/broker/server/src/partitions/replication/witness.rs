//! Watches the disk of a witness, and logs what the witness does. The crate `replica` has its rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use config::keys::broker::BROKER_SESSION_TIMEOUT_MS;
use protocol::ErrorCode;
use replica::Replica;
use storage::LogDir;

use super::LocalReplica;
use crate::node::Node;

/// The state of a node with `process.roles=witness`.
#[derive(Default)]
pub(super) struct Witness {
    /// The size of the response that did not fit, or 0. A smaller response does not reset it.
    refused_bytes: AtomicU64,
    has_partitions: AtomicBool,
}

impl Witness {
    /// Whether the last response did not fit on the disk.
    pub(super) fn is_full(&self) -> bool {
        self.refused_bytes.load(Ordering::Relaxed) > 0
    }

    /// Finds out whether the disk has room for the records of a response.
    pub(super) async fn measure(&self, dir: Arc<LogDir>, bytes: usize) {
        let Ok(Ok(room_bytes)) = tasks::spawn_blocking(move || dir.witness_room_bytes()).await else { return };
        let needed_bytes = self.refused_bytes.load(Ordering::Relaxed).max(bytes as u64);
        let is_full = room_bytes < needed_bytes;

        let refused_bytes = if is_full { needed_bytes } else { 0 };
        let was_full = self.refused_bytes.swap(refused_bytes, Ordering::Relaxed) > 0;
        if is_full && !was_full {
            tracing::error!(
                "the disk of the witness is full while a broker is away, so acks=all fails with NOT_ENOUGH_REPLICAS. No record is lost. \
                 Start the absent broker, or give the witness more space"
            );
        }
    }

    pub(super) fn note_partitions(&self, partitions: usize) {
        if partitions == 0 {
            self.refused_bytes.store(0, Ordering::Relaxed);
        }
        match (self.has_partitions.swap(partitions > 0, Ordering::Relaxed), partitions) {
            (false, 1..) => {
                tracing::warn!(partitions, "the witness stores new records, because a broker is out of sync")
            }
            (true, 0) => tracing::info!("the witness no longer stores new records"),
            _ => {}
        }
    }
}

/// Returns the cause and the remedy if producers fail on this broker although the cluster has a witness.
pub(super) fn outage(node: &Node, replicas: &[Arc<LocalReplica>]) -> Option<String> {
    let image = &node.published().image;
    let witness = image.cluster.witnesses().next().filter(|_| !node.is_witness())?;

    // Without a majority, the metadata shows neither absence.
    let session_ms = node.config().values().long(BROKER_SESSION_TIMEOUT_MS);
    if (1..=node.host.clock.uptime_ms() - session_ms).contains(&node.health.contact_ms()) {
        return Some(format!(
            "neither another broker nor witness {witness} answers, so acks=all fails or times out. Start one of them, or check \
             the network of this broker"
        ));
    }

    let (absent, witness) = replicas.iter().find_map(|replica| {
        let known = image
            .topics
            .by_id(replica.id.topic_id)?
            .partition(replica.id.partition)
            .filter(|it| it.replicas.len() == 2 || image.cluster.has_two_zones())?;
        let neighbors = image.cluster.neighbors(known, node.id);
        let absent = known.replicas.iter().find(|id| !known.isr.contains(id) && !neighbors.contains(id))?;
        let witness = image.cluster.assigned_witness(known)?;
        (replica.check(Replica::check_produce) == Err(ErrorCode::NotEnoughReplicas)).then_some((absent, witness))
    })?;

    let (state, remedy) = if image.cluster.is_active(witness) {
        ("is full or has not caught up", "give the witness more disk space if `yeoul status` shows it as full")
    } else {
        ("is away", "start the witness")
    };
    Some(format!(
        "acks=all fails with NOT_ENOUGH_REPLICAS, because broker {absent} is out of sync and witness {witness} {state}. Start \
         broker {absent}, or {remedy}"
    ))
}
