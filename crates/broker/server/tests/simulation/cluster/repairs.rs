//! The operator moves a compacted log that has just been damaged, and waits for its repair.
//!
//! Such a repair can need a new copy of the whole log, and that needs a spare replica. After a reassignment to fewer
//! replicas, the broker therefore waits, and advises a further replica. The operator adds it.

use std::path::Path;
use std::time::Duration;

use host::threads::uptime;

use super::Cluster;
use super::directories::request_move;
use super::events::Event;
use super::features::{Feature, SECOND_DIRECTORY};
use super::node::Node;
use super::reassignments::{add_spare, random_target, reassign};
use super::sectors::partition_of;
use crate::clients::TOPIC;
use crate::world::DATA;

/// The operator lets a repair compete with the random moves for this time.
const PATIENCE: Duration = Duration::from_secs(8);
/// A request can fail, and an earlier one can overtake it.
const REMEDIES_MAX: usize = 6;

impl Cluster<'_> {
    /// The other topics with damage are internal, and always compacted.
    pub(super) fn is_compacted(&self, topic: &str) -> bool {
        topic != TOPIC || self.layout.features.cleanup.is_compacted
    }

    /// Often begins the kinds of moves that the run has. The random moves would rarely meet the damage.
    /// `remains` says whether a node still has it.
    pub(super) fn move_damaged_log(&mut self, index: usize, segment: &Path, remains: impl Fn(&Node) -> bool) {
        let clients = self.clients;
        let id = self.nodes[index].id;
        let partition = partition_of(segment).expect("a damaged segment belongs to a partition");
        if !self.is_compacted(partition.0) || self.layout.is_witness(id) {
            return;
        }

        if clients.has(Feature::TwoDirectories) && self.below(4) > 0 {
            let target = if segment.starts_with(DATA) { SECOND_DIRECTORY } else { DATA };
            let begun = self.with_client(async |connections| request_move(connections, id, partition, target).await);
            clients.events.add_if(begun.is_some() && remains(&self.nodes[index]), Event::DamageInDirectoryMove);
        }

        if self.layout.changes.moves_replicas && self.below(4) > 0 {
            let target = random_target(clients);
            let begun = self.with_client(async |connections| reassign(connections, partition, Some(target)).await);
            clients.events.add_if(begun.is_some() && remains(&self.nodes[index]), Event::DamageInReassignment);
        }
    }

    /// Waits until a node has no damage in a segment, or has left the cluster.
    pub(super) fn await_repair(&mut self, index: usize, segment: &Path, remains: impl Fn(&Node) -> bool) {
        const EXPECTED: &str = "the node repairs its log";
        let clients = self.clients;
        let id = self.nodes[index].id;
        let partition = partition_of(segment).expect("a damaged segment belongs to a partition");
        let is_repaired = |cluster: &Cluster<'_>| clients.retired.get() == Some(id) || !remains(&cluster.nodes[index]);

        if self.layout.changes.moves_replicas && self.is_compacted(partition.0) {
            for _ in 0..REMEDIES_MAX {
                let deadline = uptime() + PATIENCE;
                self.run_until(EXPECTED, |cluster| is_repaired(cluster) || uptime() >= deadline);
                if uptime() < deadline {
                    break;
                }
                clients.is_repair_waiting.set(true);
                self.with_client(async |connections| add_spare(connections, partition).await);
            }
        }

        self.run_until(EXPECTED, is_repaired);
        clients.is_repair_waiting.set(false);
    }
}
