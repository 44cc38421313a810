//! The checks that read the disks of the nodes.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use host::{Disk, OpenMode};
use protocol::records::BatchHeader;
use storage::LogDir;
use storage::files::names;
use tracing::info;

use super::Cluster;
use super::absence::KEYS_TOPIC;
use super::clients::{METADATA_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use super::events::Event;
use super::features::Feature;
use super::node::Node;
use super::outcomes::TransactionReader;
use super::puts::SHOP_TOPIC;
use super::stored::{StoredLog, check_aborted};
use super::unclean::UNCLEAN_TOPIC;
use crate::clients::TOPIC;
use crate::history::records_of;
use crate::world::DATA;

/// The logs of a node, by the names of their folders.
type Logs = BTreeMap<String, StoredLog>;

impl Cluster<'_> {
    pub(super) fn check_quorum_leaders(&self) {
        for [epoch, leader] in self.nodes.iter().filter_map(quorum_state) {
            self.clients.history.add_leader(METADATA_TOPIC, 0, epoch, leader);
        }
    }

    /// Whether the brokers have removed the logs of all replicas that moved away, and have ended all moves between
    /// their directories. A witness must have discarded all logs.
    pub(super) fn only_replicas_have_logs(&self) -> bool {
        let witness = self.nodes.iter().filter(|node| self.layout.is_witness(node.id));
        self.staying_brokers().chain(witness).all(|node| {
            let entries = node.config.node.log_dirs.iter().flat_map(|path| node.disk.list(path).unwrap_or_default());
            let folders: Vec<String> = entries.map(|entry| entry.name).collect();
            let is_placed = |((topic, partition), replicas): (&(&str, i32), &Vec<i32>)| {
                let name = names::of_partition(topic, *partition);
                folders.iter().filter(|folder| **folder == name).count() == usize::from(replicas.contains(&node.id))
            };
            self.clients.replicas.borrow().iter().all(is_placed)
                && !folders.iter().any(|folder| folder.ends_with("-future"))
        })
    }

    fn staying_brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| self.layout.staying_brokers().any(|id| id == node.id))
    }

    /// Cuts the power of all nodes. All replicas were in sync, so each of their disks must have all acknowledged
    /// records.
    pub(super) fn check_disks(&mut self) {
        info!("the power fails, and the simulation compares the logs");
        self.check_receipts();
        self.search_store(|key| self.clients.tiers.awaits_second_sweep(key));
        for node in self.nodes.iter_mut() {
            node.lose_power();
        }
        self.check_receipts();
        let mut logs: BTreeMap<i32, Logs> = self.staying_brokers().map(|node| (node.id, recover(node))).collect();
        if self.clients.has(Feature::Tiering) {
            for logs in logs.values_mut() {
                self.clients.tiers.complete(self.clients, logs);
            }
        }
        for (&(topic, partition), ids) in self.clients.replicas.borrow().iter() {
            self.note_replicas(ids);
            let name = names::of_partition(topic, partition);
            let replicas = ids.iter().map(|id| logs[id].get(&name).unwrap_or_else(|| panic!("node {id} lacks {name}")));
            let replicas: Vec<&StoredLog> = replicas.collect();
            if self.clients.has(Feature::Erasures) {
                for log in replicas.iter() {
                    self.check_erased((topic, partition), log);
                }
            }
            self.compare(topic, &replicas);
            match topic {
                TOPIC => {
                    for log in replicas.iter() {
                        self.check_history(partition, log);
                    }
                }
                UNCLEAN_TOPIC => self.check_unclean(&replicas, &logs),
                SHOP_TOPIC => {
                    for log in replicas.iter() {
                        self.clients.puts.check(log, &self.clients.events);
                    }
                }
                _ => {
                    for log in replicas.iter() {
                        assert_eq!(log.start, 0, "{} lost its first records", log.name);
                    }
                }
            }
        }
        self.clients.check_gaps();
    }

    /// Needs a whole metadata log. Brokers can replace theirs by a snapshot of the only voter. The operator can make
    /// any controller the only voter, so the logs of the controllers count too.
    fn check_unclean(&self, replicas: &[&StoredLog], logs: &BTreeMap<i32, Logs>) {
        let controllers = self.nodes.iter().filter(|node| !self.layout.brokers.contains(&node.id));
        let controller_logs: Vec<Logs> = controllers.map(recover).collect();
        let metadata_logs = logs.values().chain(&controller_logs).filter_map(|logs| logs.get(names::METADATA_DIR));
        let whole_logs = metadata_logs.filter(|log| log.start == 0);
        let metadata_log = whole_logs.max_by_key(|log| log.end()).expect("a node has the whole metadata log");
        for log in replicas.iter() {
            self.clients.unclean.check(self.clients, log, metadata_log);
        }
    }

    /// Replicas have the same bytes in their common range. Compacted replicas differ by what each has removed.
    fn compare(&self, topic: &str, replicas: &[&StoredLog]) {
        if topic == KEYS_TOPIC {
            return self.compare_keys(replicas);
        }
        let is_internal = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, registry::TOPIC].contains(&topic);
        let is_compacted =
            topic == SHOP_TOPIC || self.clients.history.cleanup.is_compacted && topic != SHARE_STATE_TOPIC;
        if is_internal || is_compacted {
            let contents: Vec<_> = replicas.iter().map(|log| log.content()).collect();
            let has_expiry =
                self.clients.history.cleanup.delete_retention_ms.is_some() && [TOPIC, OFFSETS_TOPIC].contains(&topic);
            for content in contents.iter() {
                for other in contents.iter() {
                    content.check_against(other, has_expiry);
                }
            }
            let has_gap = (contents[0].records.len() as i64) < replicas[0].end();
            return self.clients.events.add_if(is_internal && has_gap, Event::CompactedInternalTopic);
        }
        for (log, other) in replicas.iter().flat_map(|log| replicas.iter().map(move |other| (log, other))) {
            assert!(
                log.batches_beside(other) == other.batches_beside(log),
                "the logs differ: {} and {}",
                log.name,
                other.name
            );
        }
    }

    fn check_history(&self, partition: i32, log: &StoredLog) {
        let history = &self.clients.history;
        let bytes = Bytes::from(log.batches.iter().map(|(_, batch)| &batch[..]).collect::<Vec<_>>().concat());
        history.add_log_start(partition, log.start);
        // The end of a log can have records that the cluster never committed.
        let known_end = history.end_offset(partition);
        let known_bytes: usize =
            log.batches.iter().filter(|(header, _)| header.base_offset < known_end).map(|(_, batch)| batch.len()).sum();
        let bytes = bytes.slice(..known_bytes);
        let end = history.add_batches(partition, log.start, &bytes);
        assert!(end >= known_end, "{}: {} ends at {end}", history.describe_loss(partition, known_end - 1), log.name);
        let offsets: i64 = log.batches.iter().map(|(header, _)| header.next_offset() - header.base_offset).sum();
        assert!(history.cleanup.is_compacted || offsets == log.end() - log.start, "{} lacks a batch header", log.name);
        self.check_refusals(log);
        TransactionReader::new(&self.clients.outcomes, partition).read(&bytes, None);
    }

    /// A leader that has stored a batch may refuse it only when its epoch ends.
    /// Otherwise it makes producers without idempotence repeat records.
    fn check_refusals(&self, log: &StoredLog) {
        let refusals = self.clients.refusals.borrow();
        for (header, batch) in log.batches.iter().filter(|(header, _)| !header.has_producer_id()) {
            let Some(refused_ms) = records_of(batch).find_map(|record| refusals.get(&record.value?)) else { continue };
            let continues = |(later, _): &(BatchHeader, Bytes)| {
                later.partition_leader_epoch == header.partition_leader_epoch
                    && later.base_offset >= header.base_offset
                    && !later.is_control()
                    && later.max_timestamp > *refused_ms
            };
            let name = &log.name;
            let offset = header.base_offset;
            assert!(
                !log.batches.iter().any(continues),
                "the leader of {name} refuses the stored record at offset={offset}, but stays the leader"
            );
        }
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
    let file = read(node, &Path::new(DATA).join(names::METADATA_DIR).join("quorum-state"))?;
    let state: serde_json::Value = serde_json::from_slice(&file).expect("quorum-state is intact");
    Some(["leaderEpoch", "leaderId"].map(|key| state[key].as_i64().expect("a number") as i32))
}

/// Moves the records of a crashed server from its journals to its segment files, and returns the content of these
/// files.
pub fn recover(node: &Node) -> Logs {
    let mut logs = Logs::new();
    for path in &node.config.node.log_dirs {
        let opened = LogDir::open(node.host(), path, node.options.log_dirs.clone());
        let (dir, _) = opened.unwrap_or_else(|error| panic!("a log directory of node {} is damaged: {error}", node.id));
        let starts: Vec<_> =
            dir.logs().iter().map(|log| (log.dir().to_owned(), log.local_log_start_offset())).collect();
        for log in dir.logs() {
            check_aborted(node.id, &log)
                .unwrap_or_else(|error| panic!("{} on node {} cannot be read: {error}", log.id(), node.id));
        }
        dir.close().expect("a recovered log directory closes");
        for (folder, start) in starts {
            let name = folder.file_name().expect("a log has a folder").to_string_lossy().into_owned();
            let log = read_log(node, &folder)
                .and_then(|bytes| StoredLog::new(format!("{name} on node {}", node.id), start, &bytes.into()));
            logs.insert(name.clone(), log.unwrap_or_else(|| panic!("{name} on node {} is damaged", node.id)));
        }
    }
    logs
}

fn read_log(node: &Node, folder: &Path) -> Option<Vec<u8>> {
    let segments = node.disk.list(folder).ok()?.into_iter().filter(|entry| entry.name.ends_with(names::LOG));
    Some(segments.map(|entry| read(node, &folder.join(entry.name))).collect::<Option<Vec<_>>>()?.concat())
}

pub fn read(node: &Node, path: &Path) -> Option<Vec<u8>> {
    let file = node.disk.open(path, OpenMode::Read).ok()?;
    let mut bytes = vec![0; file.len().ok()? as usize];
    file.read_exact_at(&mut bytes, 0).ok().map(|()| bytes)
}
