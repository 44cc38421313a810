//! The checks that read the disks of the nodes.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use host::{Disk, OpenMode};
use tracing::info;

use super::Cluster;
use super::clients::{METADATA_TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use super::events::Event;
use super::node::Node;
use crate::clients::{PARTITIONS, TOPIC};
use crate::world::DATA;

impl Cluster<'_> {
    pub(super) fn check_quorum_leaders(&self) {
        for [epoch, leader] in self.nodes.iter().filter_map(quorum_state) {
            self.clients.history.add_leader(METADATA_TOPIC, 0, epoch, leader);
        }
    }

    /// Whether the brokers have removed the logs of all replicas that moved away.
    pub(super) fn only_replicas_have_logs(&self) -> bool {
        self.clients.replicas.borrow().iter().all(|((topic, partition), replicas)| {
            self.staying_brokers()
                .all(|node| node.disk.exists(&folder(topic, *partition)) == replicas.contains(&node.id))
        })
    }

    fn staying_brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| self.layout.staying_brokers().any(|id| id == node.id))
    }

    /// Cuts the power of all nodes. All replicas were in sync, so each of their disks must have all acknowledged records.
    pub(super) fn check_disks(&mut self) {
        info!("the power fails, and the simulation compares the logs");
        self.nodes.iter_mut().for_each(Node::lose_power);
        self.staying_brokers().for_each(Node::recover);
        self.common_log(OFFSETS_TOPIC, 0);
        self.common_log(TRANSACTIONS_TOPIC, 0);
        let history = &self.clients.history;
        for partition in 0..PARTITIONS {
            let end = history.add_batches(partition, 0, &self.common_log(TOPIC, partition));
            let known_end = history.end_offset(partition);
            assert!(end >= known_end, "{}: a replica ends at {end}", history.describe_loss(partition, known_end - 1));
        }
    }

    /// Returns the shortest log of a partition's replicas, and checks that the others start with the same bytes.
    fn common_log(&self, topic: &'static str, partition: i32) -> Bytes {
        let (folder, replicas) = (folder(topic, partition), &self.clients.replicas.borrow()[&(topic, partition)]);
        self.note_replicas(replicas);
        let nodes = self.staying_brokers().filter(|node| replicas.contains(&node.id));
        let logs: Vec<_> = nodes.filter_map(|node| Some((node.id, read_log(node, &folder)?))).collect();
        assert_eq!(logs.len(), replicas.len(), "{topic}-{partition} has a wrong number of logs");
        let (id, shortest) = logs.iter().min_by_key(|(_, log)| log.len()).expect("a partition has logs");
        for (other, log) in &logs {
            assert!(log.starts_with(shortest), "the logs of {topic}-{partition} differ on the nodes {id} and {other}");
        }
        Bytes::copy_from_slice(shortest)
    }

    fn note_replicas(&self, replicas: &[i32]) {
        let events = &self.clients.events;
        events.add_if(replicas.len() == 1, Event::SingleReplica);
        events.add_if(replicas.len() == 4, Event::FourReplicas);
        events.add_if(self.layout.changes.joining.is_some_and(|id| replicas.contains(&id)), Event::ReplicaOnNewBroker);
    }
}

/// Returns the epoch and the leader that a node has stored.
pub fn quorum_state(node: &Node) -> Option<[i32; 2]> {
    let file = read(node, &folder(METADATA_TOPIC, 0).join("quorum-state"))?;
    let state: serde_json::Value = serde_json::from_slice(&file).expect("quorum-state is intact");
    Some(["leaderEpoch", "leaderId"].map(|key| state[key].as_i64().expect("a number") as i32))
}

fn folder(topic: &str, partition: i32) -> PathBuf {
    Path::new(DATA).join(format!("{topic}-{partition}"))
}

fn read_log(node: &Node, folder: &Path) -> Option<Vec<u8>> {
    let segments = node.disk.list(folder).ok()?.into_iter().filter(|entry| entry.name.ends_with(".log"));
    Some(segments.map(|entry| read(node, &folder.join(entry.name))).collect::<Option<Vec<_>>>()?.concat())
}

fn read(node: &Node, path: &Path) -> Option<Vec<u8>> {
    let file = node.disk.open(path, OpenMode::Read).ok()?;
    let mut bytes = vec![0; file.len().ok()? as usize];
    file.read_exact_at(&mut bytes, 0).ok().map(|()| bytes)
}
