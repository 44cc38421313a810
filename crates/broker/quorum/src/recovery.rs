//! Rebuilds a quorum that has lost its majority for good, from the metadata log of a stopped node.
//!
//! The recovery only appends to the log, so each other node either follows, or notices that it has newer committed records. The last batch
//! makes this node the only voter. After a crash before that batch, the node cannot lead alone, and the operator repeats the recovery.

use std::sync::Arc;

use bytes::Bytes;
use host::Host;
use kraft::Content;
use metadata::{Image, Loader, ProducerIds};
use protocol::Uuid;
use protocol::messages::{BrokerRegistrationChangeRecord, MetadataRecord, PartitionRecord, ProducerIdsRecord};
use protocol::records::control_batch;
use storage::files::quorum_state::{QuorumState, StateVersion};
use storage::{AppendInfo, Log, LogDir, Origin, TopicIdPartition};

use crate::changes::{NextContent, PendingChanges};
use crate::format::voter_record;
use crate::voters::{control_records, voter, voter_ids};
use crate::wire::METADATA_TOPIC;
use crate::{Endpoint, QuorumError, QuorumSettings, election, load};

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
    metadata: Loader,
    host: Host,
    log: Arc<Log>,
    settings: QuorumSettings,
}

impl Survivor {
    /// Reads the whole metadata log in a log directory. Blocks on the disk.
    ///
    /// # Errors
    /// Those of [`Quorum::join`](crate::Quorum::join) if the log cannot be loaded. [`QuorumError::Voters`] if it has no metadata.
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
        let known_epoch = loaded.log.election.unwrap_or_default().epoch.max(loaded.applied.epoch);
        Ok(Survivor {
            last_epoch: loaded.applied.epoch,
            end_offset: loaded.applied.end_offset,
            voters: voter_ids(&settings, loaded.voters()),
            new_epoch: known_epoch.saturating_add(QUORUM_EPOCH_STEP),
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

    /// Makes this node the only voter of a dynamic quorum. `endpoints` are its controller listeners. Blocks until all is on disk.
    ///
    /// # Errors
    /// [`QuorumError::Storage`] or [`QuorumError::File`] if the disk fails. Repeating the recovery is safe.
    pub fn become_only_voter(&self, endpoints: &[Endpoint]) -> Result<(), QuorumError> {
        let (now_ms, QuorumSettings { node_id, directory_id, .. }) = (self.host.clock.now_ms(), &self.settings);
        let mut changes = PendingChanges::default();
        changes.activate(self.metadata.clone(), self.end_offset, true);
        // The next leader would abort an open transaction together with these records.
        changes.decide_first(now_ms, None, Vec::new)?;
        for records in recovery_records(self.image(), *node_id).chunks(CHANGE_RECORDS_MAX) {
            changes.decide(now_ms, None, |_, _| (records.to_vec(), ()))?;
        }
        while let Some(NextContent::Records(batch, _)) = changes.take().map(|next| next.content) {
            self.append(batch)?;
        }
        let voters = [voter(&voter_record(*node_id, *directory_id, endpoints))].into_iter().collect();
        self.append(control_batch(0, 0, now_ms, &control_records(*node_id, &Content::KRaftVersion(voters)))?)?;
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
        Ok(self.log.append(batch, info)?.position.wait()?)
    }
}

/// Returns the records that end all sessions and leaderships, and skip the numbers that lost records may have used.
fn recovery_records(image: &Image, node_id: i32) -> Vec<MetadataRecord> {
    let fences = image.cluster.brokers().filter(|broker| !broker.fenced).map(|broker| {
        let (broker_id, broker_epoch) = (broker.broker_id, broker.broker_epoch);
        BrokerRegistrationChangeRecord { broker_id, broker_epoch, fenced: 1, ..Default::default() }.into()
    });
    let partitions =
        image.topics.iter().flat_map(|topic| topic.partitions().map(|(number, it)| it.to_record(topic.id, number)));
    let partitions = partitions.map(|record| without_leader(record, node_id, image.features.elr_enabled()).into());
    let ProducerIds { broker_id, broker_epoch, next_producer_id } = image.producer_ids;
    let ids = ProducerIdsRecord { broker_id, broker_epoch, next_producer_id: next_producer_id + PRODUCER_ID_STEP };
    fences.chain(partitions).chain([ids.into()]).collect()
}

/// Lets the first in-sync replica that returns lead. Otherwise it would leave the ISR at its start, and only the lost brokers would remain.
fn without_leader(mut record: PartitionRecord, node_id: i32, has_elr: bool) -> PartitionRecord {
    if has_elr {
        record.eligible_leader_replicas.get_or_insert_default().append(&mut record.isr);
    } else if record.isr.contains(&node_id) {
        record.isr = vec![node_id];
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
    fn a_surviving_in_sync_replica_stays_eligible_without_the_lost_brokers() {
        let recovered = |node_id, has_elr| {
            let before = PartitionRecord { leader: 1, isr: vec![1, 2], ..Default::default() };
            let after = without_leader(before, node_id, has_elr);
            (after.leader, after.isr, after.eligible_leader_replicas)
        };
        assert_eq!(recovered(2, true), (-1, vec![], Some(vec![1, 2])));
        assert_eq!(recovered(2, false), (-1, vec![2], None));
        assert_eq!(recovered(3, false), (-1, vec![1, 2], None));
    }
}
