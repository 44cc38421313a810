//! The faults of replicas, for the console and the metrics.
//! Readers get a copy, because a replica can wait for a hanging disk.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use diagnostics::{Fault, ReplicaFault};
use host::threads::Mutex;
use protocol::PartitionId;
use replica::MoveReason;
use storage::Log;

use super::LocalReplica;
use crate::log_dirs::directories::Directories;

#[derive(Default)]
pub(crate) struct Faults(Mutex<Found>);

#[derive(Default)]
struct Found {
    current: Vec<ReplicaFault>,
    unusable: Vec<ReplicaFault>,
    /// The last move of each partition, with its uptime.
    /// It stays as long as the controller pauses the preferred election.
    moves: BTreeMap<PartitionId, (i64, ReplicaFault)>,
    move_counts: BTreeMap<i8, u64>,
}

impl Faults {
    /// Returns the faults that the last tick has found, and the recent moves.
    pub(crate) fn all(&self) -> Vec<ReplicaFault> {
        let found = self.0.lock();
        let moves = found.moves.values().map(|(_, fault)| fault);
        found.current.iter().chain(&found.unusable).chain(moves).cloned().collect()
    }

    /// Replaces the list of the logs that the broker cannot open or create.
    pub(crate) fn set_unusable(&self, unusable: Vec<ReplicaFault>) {
        self.0.lock().unusable = unusable;
    }

    /// Returns how often the controller has moved a leader at the request of this broker.
    pub(crate) fn move_count(&self, reason: MoveReason) -> u64 {
        self.0.lock().move_counts.get(&(reason as i8)).copied().unwrap_or(0)
    }

    pub(super) fn leader_moved(&self, replica: &LocalReplica, former_leader: i32, reason: MoveReason, uptime_ms: i64) {
        let fault = match reason {
            MoveReason::LacksRecords => Fault::LeaderLackedRecords,
            MoveReason::Unreachable => Fault::LeaderUnreachable,
            MoveReason::Unfit => Fault::LeaderUnfit,
        };
        let mut found = self.0.lock();
        found.moves.insert(replica.id, (uptime_ms, of_log(&replica.log(), fault, former_leader)));
        *found.move_counts.entry(reason as i8).or_default() += 1;
    }

    pub(super) fn update(
        &self,
        node_id: i32,
        of_replicas: Vec<ReplicaFault>,
        directories: &Directories,
        uptime_ms: i64,
    ) {
        let saved = directories.online().flat_map(|opened| opened.dir.quarantine_dirs());
        let current = saved.filter_map(|dir| of_saved_records(&dir, node_id)).chain(of_replicas).collect();

        let mut found = self.0.lock();
        found.current = current;
        found.moves.retain(|_, (at_ms, _)| uptime_ms - *at_ms < controller::PREFERRED_PAUSE_MS);
    }
}

pub(crate) fn of_log(log: &Log, fault: Fault, broker: i32) -> ReplicaFault {
    ReplicaFault {
        fault,
        broker,
        topic: Arc::clone(&log.id().topic),
        partition: log.id().partition,
        path: None,
        offset: None,
    }
}

/// The name of the directory is `TOPIC-PARTITION.ID-stray`.
fn of_saved_records(dir: &Path, broker: i32) -> Option<ReplicaFault> {
    let (topic, partition) = dir.file_stem()?.to_str()?.rsplit_once('-')?;
    let partition = partition.parse().ok()?;
    let path = Some(dir.display().to_string());
    Some(ReplicaFault { fault: Fault::SavedRecords, broker, topic: topic.into(), partition, path, offset: None })
}
