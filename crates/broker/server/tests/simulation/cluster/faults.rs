//! The faults of a simulation. Each one ends by itself, so several faults can overlap.

use std::sync::atomic::Ordering;
use std::time::Duration;

use host::Random;
use host::sim::{DiskFault, SeededRandom};
use host::threads::uptime;
use tracing::info;

use super::Cluster;
use super::events::Event;
use super::features::Feature;
use super::layout::Layout;
use super::node::Node;
use super::snapshots::can_restore_broker;
use crate::clients::TOPIC;
use crate::world::now_ms;

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Kill,
    PowerFailure,
    PowerFailureOfAll,
    TornWrite,
    Restart,
    RollingRestart,
    Replacement,
    Pause,
    /// The node is down or paused for longer than `delete.retention.ms`.
    LongAbsence,
    /// The node reaches no other node, but its clients still reach it.
    Isolation,
    /// Each link from or to the node can be cut, independently of the opposite direction.
    CutLinks,
    SlowDisk,
    HangingDisk,
    FullDisk,
    ClockSkew,
    FailingDisk(DiskFault),
    /// A bit flips in a file that the broker can derive from its log.
    DamagedDerivedFile,
    DamagedJournal,
    /// A bit flips in a segment. The operator replaces the machine after a while.
    DamagedSegment,
    /// Several bits of a batch flip, and the node must repair it.
    RottenBatch,
    /// All brokers stop, and one of them returns from a snapshot.
    RestoredSnapshot,
    /// The replicas of the topic with unclean elections are down one after the other.
    AlternatingReplicas,
    /// The two brokers or zones beside a witness fail one after the other.
    Relay,
    /// The nodes of a zone reach only each other and the clients.
    ZoneCut,
    ZonePowerFailure,
    StoreOutage,
    /// Another fault begins before or after a request to the store, or during a commit.
    AtStoreStep,
}

/// The faults with their relative frequencies.
const FAULTS: [(Fault, usize); 24] = [
    (Fault::Kill, 3),
    (Fault::PowerFailure, 3),
    (Fault::PowerFailureOfAll, 2),
    (Fault::TornWrite, 3),
    (Fault::Restart, 2),
    (Fault::RollingRestart, 1),
    (Fault::Replacement, 2),
    (Fault::Pause, 4),
    (Fault::LongAbsence, 4),
    (Fault::Isolation, 4),
    (Fault::CutLinks, 4),
    (Fault::SlowDisk, 2),
    (Fault::HangingDisk, 3),
    (Fault::RestoredSnapshot, 3),
    (Fault::FullDisk, 2),
    (Fault::ClockSkew, 2),
    (Fault::FailingDisk(DiskFault::ShortWrite), 3),
    (Fault::FailingDisk(DiskFault::FailedWrite), 1),
    (Fault::FailingDisk(DiskFault::FailedFlush), 2),
    (Fault::FailingDisk(DiskFault::FailedRead), 2),
    (Fault::DamagedDerivedFile, 3),
    (Fault::DamagedJournal, 1),
    (Fault::DamagedSegment, 2),
    (Fault::RottenBatch, 6),
];

/// Returns the faults of a run, each as often as its frequency.
/// A run lacks half of the kinds, so that the others repeat and meet.
pub fn choose_faults(random: &SeededRandom, layout: &Layout) -> Vec<Fault> {
    let chosen = FAULTS.into_iter().filter(|_| random.below(2) == 0);
    let alternations = layout.features.has(Feature::UncleanElections).then_some((Fault::AlternatingReplicas, 5));
    let of_store = layout.features.has_store().then_some([(Fault::StoreOutage, 12), (Fault::AtStoreStep, 12)]);
    let of_zones = layout.has_zones.then_some([(Fault::ZoneCut, 12), (Fault::ZonePowerFailure, 6)]);
    let faults = chosen
        .chain(alternations)
        .chain(layout.witness.map(|_| (Fault::Relay, 8)))
        .chain(can_restore_broker(layout).then_some((Fault::RestoredSnapshot, 12)))
        .chain(of_store.into_iter().flatten())
        .chain(of_zones.into_iter().flatten())
        .flat_map(|(fault, frequency)| vec![fault; frequency]);
    faults.chain([Fault::Kill]).collect()
}

impl Cluster<'_> {
    /// Begins a random fault, and returns the time of its end.
    pub(super) fn inject_fault(&mut self, faults: &[Fault]) -> Duration {
        let fault = faults[self.below(faults.len())];
        let index = self.victim();
        // A long fault outlasts the election of new leaders.
        let duration = Duration::from_secs(3 * self.random.below(2)) + self.random_duration(3_000);
        self.begin(fault, index, duration)
    }

    /// Begins a fault of the node with this index, and returns the time of its end.
    pub(super) fn begin(&mut self, fault: Fault, index: usize, duration: Duration) -> Duration {
        let id = self.nodes[index].id;
        let until = uptime() + duration;
        info!(?fault, node = id, ?until, "a fault begins");
        if matches!(
            fault,
            Fault::TornWrite
                | Fault::FullDisk
                | Fault::FailingDisk(_)
                | Fault::DamagedDerivedFile
                | Fault::DamagedSegment
                | Fault::RottenBatch
        ) {
            self.clients.has_disk_fault.set(true);
        }
        match fault {
            Fault::Kill => self.kill(index, until),
            Fault::PowerFailure => self.lose_power(index, until),
            Fault::PowerFailureOfAll => {
                for index in 0..self.nodes.len() {
                    self.lose_power_briefly(index);
                }
            }
            Fault::TornWrite => self.nodes[index].tear_write(),
            Fault::Restart => {
                self.nodes[index].terminate();
                self.nodes[index].down_until = until;
            }
            Fault::RollingRestart => {
                for index in 0..self.nodes.len() {
                    self.restart(index);
                }
            }
            Fault::Replacement => self.replace(index, until),
            Fault::Pause => self.nodes[index].paused_until = until,
            Fault::LongAbsence => self.stay_away(index, self.below(2) == 0),
            Fault::Isolation => {
                for other in self.layout.ids() {
                    self.disconnect(id, other, until);
                }
            }
            Fault::CutLinks => self.cut_random_links(id, until),
            Fault::SlowDisk => self.nodes[index].slow_down_disk(until),
            Fault::HangingDisk => self.nodes[index].hang_disk(until),
            Fault::RestoredSnapshot => self.restore_at_random(index),
            Fault::FullDisk => self.nodes[index].fill_disk(until),
            Fault::ClockSkew => {
                // A broker rejects records that are more than an hour ahead of its clock.
                let skew_ms = self.random.below(6_000_000) as i64 - 3_000_000;
                self.nodes[index].clock.skew_ms.store(skew_ms, Ordering::Relaxed);
                self.clients.history.skew_ms_max.update(|known| known.max(skew_ms));
                self.clients.history.first_skew_ms.update(|known| known.or(Some(now_ms())));
                self.clients.events.add(Event::ClockSkew);
            }
            Fault::FailingDisk(fault) => self.fail_disk(index, fault, until),
            Fault::DamagedDerivedFile => self.damage_derived_file(index),
            Fault::DamagedJournal => self.damage_journal(index),
            Fault::DamagedSegment => self.damage_segment(index, duration),
            Fault::RottenBatch => self.rot_batch(index),
            Fault::AlternatingReplicas => return self.alternate_replicas(),
            Fault::Relay => return self.relay(),
            Fault::ZoneCut => self.cut_zone(id, until),
            Fault::ZonePowerFailure => {
                for id in self.layout.zone_of(id) {
                    self.lose_power(id as usize - 1, until);
                }
            }
            Fault::StoreOutage => self.disturb_store(id, until),
            Fault::AtStoreStep => {
                let fault = self.await_store_step(id);
                return self.begin(fault, index, duration);
            }
        }
        until
    }

    pub(super) fn kill(&mut self, index: usize, until: Duration) {
        self.nodes[index].kill();
        self.nodes[index].down_until = until;
    }

    /// Each replica is down for longer than a session, so the other one leads alone.
    /// Returns the time at which the last one returns.
    fn alternate_replicas(&mut self) -> Duration {
        let mut until = uptime();
        for id in self.clients.unclean.replicas.take() {
            self.run_for(until.saturating_sub(uptime()));
            until = uptime() + Duration::from_secs(3) + self.random_duration(2_000);
            self.kill(id as usize - 1, until);
        }
        until
    }

    /// Returns the index of a node. It is often the leader of the busy partition, so that several failovers follow each
    /// other.
    fn victim(&self) -> usize {
        self.busy_leader().filter(|_| self.below(3) == 0).unwrap_or_else(|| self.below(self.nodes.len()))
    }

    /// Returns the index of the node that leads the busy partition, as far as the clients know.
    pub(super) fn busy_leader(&self) -> Option<usize> {
        let (_, leader) = self.clients.history.newest_leader(TOPIC, 0);
        self.nodes.iter().position(|node| node.id == leader)
    }

    /// The other machines notice the end of their connections only when the power returns.
    fn lose_power(&mut self, index: usize, until: Duration) {
        let id = self.nodes[index].id;
        for other in self.machines() {
            self.disconnect(id, other, until);
        }
        self.nodes[index].lose_power();
        self.nodes[index].down_until = until;
    }

    pub(super) fn lose_power_briefly(&mut self, index: usize) {
        let until = uptime() + self.random_duration(1_500);
        info!(node = self.nodes[index].id, ?until, "the power fails");
        self.lose_power(index, until);
    }

    pub(super) fn restart(&mut self, index: usize) {
        self.nodes[index].terminate();
        self.run_until("a restarted node serves", |cluster| cluster.nodes[index].serves_or_is_retired());
    }

    /// A broker that registers with an offline log directory has no eligible replicas, as after the loss of its disks.
    /// So a run has either I/O errors on brokers with several directories, or a replacement.
    fn fail_disk(&mut self, index: usize, fault: DiskFault, until: Duration) {
        let fails_directory = fault != DiskFault::ShortWrite && self.nodes[index].config.node.log_dirs.len() > 1;
        if fails_directory && self.has_lost_disk {
            return info!("the disk does not fail, because the cluster has already lost one");
        }
        self.has_lost_eligibility |= fails_directory;
        self.nodes[index].fail_disk(fault, until);
    }

    /// With `min.insync.replicas=2`, a cluster promises to survive the loss of only one disk.
    pub(super) fn can_lose_disk(&self) -> bool {
        !self.has_lost_disk && !self.has_lost_eligibility
    }

    pub(super) fn replace(&mut self, index: usize, until: Duration) {
        self.lose_power(index, until);
        let can_lose_disk = self.can_lose_disk();
        // The first election needs all initial voters.
        let keeps_identity = !self.nodes.iter().any(|node| node.has_served) || self.below(2) == 0;
        let layout = self.layout;
        let node = &mut self.nodes[index];
        // `--replace` rejects a node that the cluster does not know, and it would make a leaving node a voter again.
        let formats_itself = node.has_served && layout.changes.leaving != Some(node.id) && self.random.below(2) == 0;
        if layout.is_replaceable(node.id) && can_lose_disk {
            self.has_lost_disk = true;
            info!(node = node.id, formats_itself, keeps_identity, "a machine with an empty disk replaces the node");
            let voters = (!formats_itself).then(|| layout.voters(node.id, keeps_identity));
            let is_wiped_voter = !formats_itself && keeps_identity && layout.is_controller(node.id);
            self.clients.events.add_if(is_wiped_voter, Event::WipedController);
            *node = Node::new(self.clients, node.config.clone(), voters, &self.network, self.random.next_u64());
            node.down_until = until;
            self.clients.disks.borrow_mut().insert(node.id, node.disk.clone());
            self.clients.events.add_if(formats_itself, Event::AutomaticReplacement);
        }
    }

    fn cut_random_links(&mut self, id: i32, until: Duration) {
        for link in self.machines().flat_map(|other| [(id, other), (other, id)]) {
            if self.below(3) == 0 {
                info!(from = link.0, to = link.1, "a link is cut");
                self.cut(link, until);
            }
        }
    }

    pub(super) fn disconnect(&mut self, id: i32, other: i32, until: Duration) {
        self.cut((id, other), until);
        self.cut((other, id), until);
    }
}
