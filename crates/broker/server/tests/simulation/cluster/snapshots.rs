//! A node returns from a snapshot of its disk.
//!
//! A controller, which is usually a broker too, returns while the other nodes and the clients run.
//! That is the fault of the guarantees.
//!
//! A mere broker returns while all brokers are down, which exceeds the guarantees. The other replicas detect that from
//! their high watermarks. The clients pause meanwhile, because an outdated leader gives outdated answers until an
//! eligible follower returns.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::sim::{DiskSpeed, seeds};
use host::threads::uptime;
use host::{Disk, OpenMode};
use tracing::info;

use super::Cluster;
use super::disks::read;
use super::events::Event;
use super::features::Feature;
use super::layout::Layout;
use super::node::Node;
use crate::seeds::{Run, Simulation};
use crate::world::DATA;

/// The time in which all replicas return to the ISR after a restart, and then copy newer records.
const SETTLING: Duration = Duration::from_secs(4);

/// The directories and files of a disk. A directory has no content.
type Snapshot = Vec<(PathBuf, Option<Vec<u8>>)>;

impl Cluster<'_> {
    pub(super) fn restore_at_random(&mut self, index: usize) {
        let layout = self.layout;
        let id = self.nodes[index].id;
        if !survives_restore(layout) || !self.can_lose_disk() || self.clients.has_disk_fault.get() {
            return;
        }
        if layout.is_controller(id) {
            self.restore_controller(index);
        } else if can_restore_broker(layout) {
            let shuffled = |cluster: &Self| {
                let mut brokers = Vec::from_iter(
                    layout.brokers.clone().filter(|id| !layout.is_controller(*id)).map(|id| id as usize - 1),
                );
                brokers.sort_by_cached_key(|_| cluster.below(1000));
                brokers
            };
            self.restore(index, &shuffled(self), &shuffled(self));
        }
    }

    fn restore_controller(&mut self, index: usize) {
        if !self.layout.is_replaceable(self.nodes[index].id) {
            return;
        }
        let snapshot = self.take_snapshot(index);
        self.has_lost_disk = true;
        self.kill(index, uptime() + self.random_duration(4_000));
        let newest_epoch = read(&self.nodes[index], &Path::new(DATA).join("yeoul.journal/broker-epoch"));
        let epoch = newest_epoch.filter(|_| self.below(3) > 0);
        info!(node = self.nodes[index].id, keeps_epoch = epoch.is_some(), "the operator restores a snapshot");
        put_back(&mut self.nodes[index], &snapshot, epoch);
        self.clients.events.add(Event::RestoredController);
        self.run_until("the node returns", |cluster| cluster.nodes[index].serves_or_is_retired());
        self.run_for(SETTLING);
    }

    /// Takes a snapshot of a node, and lets the cluster work, so that the snapshot is outdated.
    fn take_snapshot(&mut self, index: usize) -> Snapshot {
        // The other faults end first, and so does the probation of a disk that has hung.
        self.run_for(Duration::from_secs(6));
        for index in 0..self.nodes.len() {
            self.restart(index);
        }
        self.nodes[index].kill();
        let snapshot = take(&self.nodes[index]);
        self.run_until("the node returns", |cluster| cluster.nodes[index].serves_or_is_retired());
        self.run_for(SETTLING);
        snapshot
    }

    /// Stops the nodes in one order, restores a snapshot of one node, and starts them in another.
    pub(super) fn restore(&mut self, index: usize, stops: &[usize], starts: &[usize]) {
        let snapshot = self.take_snapshot(index);
        self.has_lost_disk = true;
        self.are_clients_paused = true;
        self.run_for(Duration::from_secs(1));
        for &stopped in stops {
            self.nodes[stopped].down_until = Duration::MAX;
            self.nodes[stopped].terminate();
            self.run_until("a node stops", |cluster| !cluster.nodes[stopped].runs());
        }
        info!(node = self.nodes[index].id, "the operator restores a snapshot");
        let epoch = read(&self.nodes[index], &Path::new(DATA).join(".kafka_cleanshutdown"));
        put_back(&mut self.nodes[index], &snapshot, epoch);
        self.clients.outcomes.allows_old_markers.set(self.layout.features.has_store());
        self.clients.has_outdated_leader.set(true);
        for &started in starts {
            self.nodes[started].down_until = uptime();
            self.run_until("a node starts", |cluster| cluster.nodes[started].serves_or_is_retired());
            self.run_for(Duration::from_secs(1));
        }
        self.run_for(SETTLING);
        self.clients.has_outdated_leader.set(false);
        self.are_clients_paused = false;
        self.clients.events.add(Event::RestoredSnapshot);
    }
}

/// Whether a broker without the role of a controller can return from a snapshot. Few layouts allow that.
pub(super) fn can_restore_broker(layout: &Layout) -> bool {
    // A witness cannot recognize a restored broker.
    survives_restore(layout) && layout.witness.is_none() && layout.brokers.clone().any(|id| !layout.is_controller(id))
}

/// A new replica is not in sync, and the topic with unclean elections has `min.insync.replicas=1`.
fn survives_restore(layout: &Layout) -> bool {
    !layout.changes.moves_replicas && !layout.features.has(Feature::UncleanElections)
}

fn take(node: &Node) -> Snapshot {
    let mut snapshot = Snapshot::new();
    for dir in node.config.node.log_dirs.iter() {
        add(node, dir, &mut snapshot);
    }
    snapshot
}

fn add(node: &Node, dir: &Path, snapshot: &mut Snapshot) {
    snapshot.push((dir.to_owned(), None));
    for entry in node.disk.list(dir).expect("the directory exists") {
        let path = dir.join(entry.name);
        if entry.is_dir { add(node, &path, snapshot) } else { snapshot.push((path.clone(), read(node, &path))) }
    }
}

/// With the newest `epoch`, the broker seems not to have restarted since the snapshot.
/// The controller then cannot notice the loss.
fn put_back(node: &mut Node, snapshot: &Snapshot, epoch: Option<Vec<u8>>) {
    let disk = &node.disk;
    // No process runs meanwhile. With slow flushes, the other nodes would have an outage, which the model excludes.
    disk.set_speed(DiskSpeed::default());
    for dir in node.config.node.log_dirs.iter() {
        disk.remove_dir_all(dir).expect("the directory exists");
    }
    for (path, content) in snapshot {
        match if path.ends_with("broker-epoch") && epoch.is_some() { &epoch } else { content } {
            None => disk.create_dir_all(path).expect("the disk works"),
            Some(bytes) => {
                let file = disk.open(path, OpenMode::ReadWrite).expect("the disk works");
                file.write_all_at(bytes, 0).and_then(|()| file.sync_data()).expect("the disk works");
            }
        }
        disk.sync_dir(path.parent().expect("no path is the root")).expect("the disk works");
    }
    node.repair_disk();
}

const RESTORE: Simulation = Simulation { simulate: simulate_restore, replay_test: "one_restore" };

/// Restores one of the first three controllers, in a random layout that allows it.
/// With odd seeds, random faults follow.
fn simulate_restore(seed: u64, settings: &[(&str, &str)]) -> Run {
    let mut layouts = (seed * 101..).map(super::layout_of);
    let layout = layouts.find(|it| survives_restore(it) && it.is_replaceable(1)).expect("the seeds do not end");
    super::simulate_faults(seed, layout, settings, |cluster| {
        cluster.wait_for_first_record();
        cluster.restore_controller(cluster.below(3));
        if seed % 2 == 1 {
            cluster.run_faults();
        }
    })
}

#[test]
fn no_record_is_lost_if_a_controller_returns_from_a_snapshot() {
    RESTORE.run_all(seeds("RESTORES", 0..1));
}

#[test]
fn one_restore() {
    RESTORE.replay();
}
