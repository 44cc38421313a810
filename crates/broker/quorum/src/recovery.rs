//! Rebuilds a quorum that has lost its majority for good, from the metadata log of a stopped node.
//!
//! The recovery only appends to the log, so each other node either follows, or notices that it has newer committed
//! records. The last batch makes this node the only voter. After a crash before that batch, the node cannot lead alone,
//! and the operator repeats the recovery.

use std::sync::Arc;

use bytes::Bytes;
use host::Host;
use kraft::{Content, VoterSet};
use metadata::{Image, Loader, ProducerIds, TAKEOVER_VERSION};
use protocol::Uuid;
use protocol::messages::{
    BrokerRegistrationChangeRecord, FeatureLevelRecord, MetadataRecord, PartitionRecord, ProducerIdsRecord,
};
use protocol::records::control_batch;
use storage::files::quorum_state::{QuorumState, StateVersion};
use storage::{AppendInfo, Log, LogDir, Origin, TopicIdPartition};

use crate::changes::{NextContent, PendingChanges};
use crate::format::voter_record;
use crate::voters::{configured_voters, control_records, voter, voter_ids};
use crate::wire::METADATA_TOPIC;
use crate::{Address, Endpoint, QuorumError, QuorumSettings, election, load};

/// More elections than the lost controllers can have held without this node.
const QUORUM_EPOCH_STEP: i32 = 1_000_000;
/// More changes of a partition than this log can lack. Replicas may know these epochs, and would reject older ones.
const PARTITION_EPOCH_STEP: i32 = 1_000;
/// More producer ids than this log can lack. Two producers with one id could lose records as duplicates.
const PRODUCER_ID_STEP: i64 = 1 << 32;
/// So many records always fit into one batch.
const CHANGE_RECORDS_MAX: usize = 1_000;

/// The metadata log of a stopped node. All its records count, also the uncommitted ones.
pub struct Survivor {
    /// The epoch of the last record. Of two logs, the one with the higher epoch is newer.
    pub last_epoch: i32,
    /// The offset after the last record. With equal epochs, the longer log is newer.
    pub end_offset: i64,
    /// The node ids of the newest voters that this node knows.
    pub voters: Vec<i32>,
    /// The epoch of the records that [`become_only_voter`](Survivor::become_only_voter) appends.
    pub new_epoch: i32,
    voter_set: VoterSet,
    /// Whether the node was still copying the log of a leader that did not need its vote.
    is_incomplete: bool,
    metadata: Loader,
    host: Host,
    log: Arc<Log>,
    settings: QuorumSettings,
}

impl Survivor {
    /// Reads the whole metadata log in a log directory. Blocks on the disk.
    ///
    /// # Errors
    /// Those of [`Quorum::join`](crate::Quorum::join) if the log cannot be loaded.
    /// [`QuorumError::Voters`] if it has no metadata.
    pub fn load(host: Host, log_dir: &LogDir, settings: QuorumSettings) -> Result<Survivor, QuorumError> {
        let id = TopicIdPartition::new(METADATA_TOPIC, Uuid::METADATA_TOPIC_ID, 0);
        let log = log_dir.create_log(&id, settings.log_config.clone())?;
        let mut loaded = load::load(&host, log_dir, &log, &settings)?;
        loaded.applied.read(&log, log.log_end_offset(), |_| Ok(()))?;
        if loaded.applied.is_empty() {
            let dir = log.dir().display();
            return Err(QuorumError::Voters(format!(
                "the metadata log {dir} is empty. Use a node that has kept its log"
            )));
        }

        let election = loaded.log.election.unwrap_or_default();
        let known_epoch = election.epoch.max(loaded.applied.epoch);
        let epochs = loaded.log.epochs.iter().map(|start| start.epoch);
        let epochs = epochs.chain(loaded.log.snapshots.iter().map(|snapshot| snapshot.epoch));
        Ok(Survivor {
            last_epoch: loaded.applied.epoch,
            end_offset: loaded.applied.end_offset,
            voters: voter_ids(&settings, loaded.voters()),
            new_epoch: known_epoch.saturating_add(QUORUM_EPOCH_STEP),
            voter_set: loaded.voters().cloned().unwrap_or_else(|| configured_voters(&settings, "")),
            is_incomplete: election.is_recovering || has_missed_recovery(epochs, loaded.applied.epoch, known_epoch),
            metadata: loaded.applied.loader,
            host,
            log,
            settings,
        })
    }

    /// The metadata at the end of the log.
    pub fn image(&self) -> &Image {
        self.metadata.image()
    }

    /// Returns the id and the controller listeners of the other voter, if that voter cannot have committed anything
    /// without this node.
    ///
    /// # Errors
    /// The reason why this node may lack committed metadata, with the remedy.
    pub fn other_voter(&self) -> Result<(i32, Vec<Address>), String> {
        let remedy = "Start it without --take-over. If the other voters are lost for good, see `yeoul storage recover-quorum --help`";
        if self.is_incomplete {
            return Err(format!("this node has copied only a part of the metadata log. {remedy}"));
        }
        if self.image().cluster.has_witness() {
            return Err(format!("this cluster has a witness. {remedy}"));
        }

        let is_one_of_two = self.voters.len() == 2 && self.voter_set.contains(&self.settings.key());
        let address = |listener: &kraft::Listener| Address { host: listener.host.clone(), port: listener.port };
        match self.voter_set.iter().find(|voter| voter.key.id != self.settings.node_id) {
            Some(other) if is_one_of_two => Ok((other.key.id, other.listeners.iter().map(address).collect())),
            _ => Err(format!(
                "this node is not one of exactly two voters: its metadata log has the voters {:?}. {remedy}",
                self.voters
            )),
        }
    }

    /// Like [`become_only_voter`](Survivor::become_only_voter), and sets the mark of a takeover. `has_all_records` says
    /// whether the broker of this node still has each record that it has confirmed.
    ///
    /// # Errors
    /// Those of [`become_only_voter`](Survivor::become_only_voter).
    pub fn take_over(&self, endpoints: &[Endpoint], has_all_records: bool) -> Result<(), QuorumError> {
        let mut records = recovery_records(self.image(), has_all_records.then_some(self.settings.node_id));
        // The mark comes last. With it, a remaining leader would commit alone while its follower stays eligible.
        records.push(FeatureLevelRecord { name: TAKEOVER_VERSION.to_owned(), feature_level: 1 }.into());
        self.recover(&records, endpoints)
    }

    /// Makes this node the only voter of a dynamic quorum. `endpoints` are its controller listeners.
    /// Blocks until all is on disk.
    ///
    /// # Errors
    /// [`QuorumError::Storage`] or [`QuorumError::File`] if the disk fails. Repeating the recovery is safe.
    pub fn become_only_voter(&self, endpoints: &[Endpoint]) -> Result<(), QuorumError> {
        self.recover(&recovery_records(self.image(), Some(self.settings.node_id)), endpoints)
    }

    fn recover(&self, records: &[MetadataRecord], endpoints: &[Endpoint]) -> Result<(), QuorumError> {
        let now_ms = self.host.clock.now_ms();
        let QuorumSettings { node_id, directory_id, .. } = &self.settings;

        let mut changes = PendingChanges::default();
        changes.activate(self.metadata.clone(), self.end_offset, true);
        // The next leader would abort an open transaction together with these records.
        changes.decide_first(now_ms, None, Vec::new)?;
        for records in records.chunks(CHANGE_RECORDS_MAX) {
            changes.decide(now_ms, None, |_, _| (records.to_vec(), ()))?;
        }
        while let Some(NextContent::Records(batch, _)) = changes.take().map(|next| next.content) {
            self.append(batch)?;
        }

        // The voters come last. Otherwise this node could lead alone after a crash, with a part of the records.
        let voters = [voter(&voter_record(*node_id, *directory_id, endpoints))].into_iter().collect();
        let voter_records = control_records(*node_id, &Content::KRaftVersion(voters));
        self.append(control_batch(0, 0, now_ms, &voter_records)?)?;

        let state = QuorumState {
            leader_id: -1,
            leader_epoch: self.new_epoch,
            voted_id: -1,
            voted_directory_id: Uuid::ZERO,
            version: StateVersion::InLog,
        };
        election::write(&*self.host.disk, self.log.dir(), &state, false)
    }

    fn append(&self, batch: Bytes) -> Result<(), QuorumError> {
        self.log.lead_followers(self.new_epoch).map_err(storage::AppendError::from)?;
        let info = AppendInfo { leader_epoch: self.new_epoch, now_ms: self.host.clock.now_ms(), origin: Origin::Raft };
        Ok(self.log.append(batch, info)?.pending.wait()?)
    }
}

/// Whether a node has heard of an election after a recovery, while its log ends before or within the records of that
/// recovery.
fn has_missed_recovery(epochs: impl Iterator<Item = i32>, last_epoch: i32, known_epoch: i32) -> bool {
    let previous = epochs.filter(|epoch| *epoch < last_epoch).max().unwrap_or(last_epoch);
    known_epoch > last_epoch && known_epoch - previous >= QUORUM_EPOCH_STEP
}

/// Returns the records that end all sessions and leaderships, and skip the numbers that lost records may have used.
fn recovery_records(image: &Image, survivor: Option<i32>) -> Vec<MetadataRecord> {
    let fences = image.cluster.brokers_and_witness().filter(|broker| !broker.fenced).map(|broker| {
        let broker_id = broker.broker_id;
        let broker_epoch = broker.broker_epoch;
        BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced: 1, ..Default::default() }.into()
    });

    let partitions =
        image.topics.iter().flat_map(|topic| topic.partitions().map(|(number, it)| it.to_record(topic.id, number)));
    let partitions = partitions.map(|record| without_leader(record, survivor, image.features.elr_enabled()).into());

    let ProducerIds { broker_id, broker_epoch, next_producer_id } = image.producer_ids;
    let ids = ProducerIdsRecord { broker_id, broker_epoch, next_producer_id: next_producer_id + PRODUCER_ID_STEP };
    fences.chain(partitions).chain([ids.into()]).collect()
}

/// Lets the first in-sync replica that returns lead.
/// Otherwise it would leave the ISR at its start, and only the lost brokers would remain.
fn without_leader(mut record: PartitionRecord, survivor: Option<i32>, has_elr: bool) -> PartitionRecord {
    if has_elr {
        // The last leader returns if no replica stays eligible.
        // A witness lacks the history, and is not among the replicas.
        if record.replicas.contains(&record.leader) {
            record.last_known_elr = Some(vec![record.leader]);
        }
        record.eligible_leader_replicas.get_or_insert_default().append(&mut record.isr);
    } else if let Some(id) = survivor.filter(|id| record.isr.contains(id)) {
        record.isr = vec![id];
    }

    PartitionRecord {
        leader: -1,
        leader_epoch: record.leader_epoch.saturating_add(PARTITION_EPOCH_STEP),
        partition_epoch: record.partition_epoch.saturating_add(PARTITION_EPOCH_STEP),
        ..record
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_stays_eligible_but_is_never_the_last_leader() {
        let recovered = |leader, isr| {
            let before = PartitionRecord { leader, isr, replicas: vec![1, 2], ..Default::default() };
            let after = without_leader(before, Some(3), true);
            (after.eligible_leader_replicas, after.last_known_elr)
        };
        assert_eq!(recovered(1, vec![1, 3]), (Some(vec![1, 3]), Some(vec![1])));
        assert_eq!(recovered(3, vec![3]), (Some(vec![3]), None));
    }

    #[test]
    fn a_node_distinguishes_the_recovery_of_another_node_from_its_own() {
        let epochs = [4, 5, 1_000_005, 1_000_006];
        let missed = |last, known| has_missed_recovery(epochs.into_iter(), last, known);
        assert!(missed(5, 1_000_006) && missed(1_000_005, 1_000_006));
        assert!(!missed(5, 6) && !missed(1_000_005, 1_000_005) && !missed(1_000_006, 1_000_007));
    }

    #[test]
    fn a_surviving_in_sync_replica_stays_eligible_without_the_lost_brokers() {
        let recovered = |node_id, has_elr| {
            let before = PartitionRecord { leader: 1, isr: vec![1, 2], ..Default::default() };
            let after = without_leader(before, Some(node_id), has_elr);
            (after.leader, after.isr, after.eligible_leader_replicas)
        };
        assert_eq!(recovered(2, true), (-1, vec![], Some(vec![1, 2])));
        assert_eq!(recovered(2, false), (-1, vec![2], None));
        assert_eq!(recovered(3, false), (-1, vec![1, 2], None));
    }
}
