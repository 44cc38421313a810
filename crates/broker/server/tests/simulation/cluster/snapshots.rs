//! A broker returns from a snapshot of its disk.
//!
//! The fault is limited to the cases that the replicas can detect: the broker is no controller, and the other replicas know their high
//! watermarks. The clients pause meanwhile, because an outdated leader gives outdated answers until an eligible follower returns.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::threads::uptime;
use host::{Disk, OpenMode};
use tracing::info;

use super::Cluster;
use super::disks::read;
use super::events::Event;
use super::features::Feature;
use super::node::Node;

/// The time in which all replicas return to the ISR after a restart, and then copy newer records.
const SETTLING: Duration = Duration::from_secs(4);

/// The directories and files of a disk. A directory has no content.
type Snapshot = Vec<(PathBuf, Option<Vec<u8>>)>;

impl Cluster<'_> {
    pub(super) fn restore_at_random(&mut self, index: usize) {
        let (layout, id) = (self.layout, self.nodes[index].id);
        // A new replica, or a topic with `min.insync.replicas=1`, lets the outdated leader reach its minimum.
        let is_covered = !layout.changes.moves_replicas && !layout.features.has(Feature::UncleanElections);
        if is_covered && !layout.is_controller(id) && self.can_lose_disk() && !self.clients.has_disk_fault.get() {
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

    /// Takes a snapshot of a node, and lets the cluster work. Stops the nodes in one order, restores the snapshot, and starts them in another.
    pub(super) fn restore(&mut self, index: usize, stops: &[usize], starts: &[usize]) {
        // The other faults end first, and so does the probation of a disk that has hung.
        self.run_for(Duration::from_secs(6));
        (0..self.nodes.len()).for_each(|index| self.restart(index));
        self.nodes[index].kill();
        let snapshot = take(&self.nodes[index]);
        self.run_until("the node returns", |cluster| cluster.nodes[index].serves_or_is_retired());
        self.run_for(SETTLING);
        (self.has_lost_disk, self.are_clients_paused) = (true, true);
        self.run_for(Duration::from_secs(1));
        for &stopped in stops {
            self.nodes[stopped].down_until = Duration::MAX;
            self.nodes[stopped].terminate();
            self.run_until("a node stops", |cluster| !cluster.nodes[stopped].runs());
        }
        info!(node = self.nodes[index].id, "the operator restores a snapshot");
        put_back(&self.nodes[index], &snapshot);
        for &started in starts {
            self.nodes[started].down_until = uptime();
            self.run_until("a node starts", |cluster| cluster.nodes[started].serves_or_is_retired());
            self.run_for(Duration::from_secs(1));
        }
        self.run_for(SETTLING);
        self.are_clients_paused = false;
        self.clients.events.add(Event::RestoredSnapshot);
    }
}

fn take(node: &Node) -> Snapshot {
    let mut snapshot = Snapshot::new();
    node.config.node.log_dirs.iter().for_each(|dir| add(node, dir, &mut snapshot));
    snapshot
}

fn add(node: &Node, dir: &Path, snapshot: &mut Snapshot) {
    snapshot.push((dir.to_owned(), None));
    for entry in node.disk.list(dir).expect("the directory exists") {
        let path = dir.join(entry.name);
        if entry.is_dir { add(node, &path, snapshot) } else { snapshot.push((path.clone(), read(node, &path))) }
    }
}

/// Also gives the restored broker the newest epoch, as if it had not restarted since the snapshot. The controller then cannot notice the loss.
fn put_back(node: &Node, snapshot: &Snapshot) {
    let disk = &node.disk;
    let epoch = read(node, &node.config.node.log_dirs[0].join(".kafka_cleanshutdown"));
    node.config.node.log_dirs.iter().for_each(|dir| disk.remove_dir_all(dir).expect("the directory exists"));
    for (path, content) in snapshot {
        match if path.ends_with("broker-epoch") { &epoch } else { content } {
            None => disk.create_dir_all(path).expect("the disk works"),
            Some(bytes) => {
                let file = disk.open(path, OpenMode::ReadWrite).expect("the disk works");
                file.write_all_at(bytes, 0).and_then(|()| file.sync_data()).expect("the disk works");
            }
        }
        disk.sync_dir(path.parent().expect("no path is the root")).expect("the disk works");
    }
}
