//! What a start reads from a replica's log, and changes in it. Each change needs a log without a role.

use std::sync::Arc;

use ::tier::start::{DiscardedLog, ReplicaKind, Standing, needs_marker};
use metadata::{Image, LeaderRecovery};
use protocol::PartitionId;
use protocol::messages::{TierEpoch, TierPointer};
use protocol::records::end_txn_marker;
use storage::{AppendError, AppendInfo, FullTruncation, Log, LogDir, Origin, ProducerEntry, StorageError};

use super::tier_end::{TierEnd, Transaction};
use crate::log_dirs::directories::OpenDirectory;
use crate::partitions::CommittedTier;
use crate::partitions::tier::tier_epochs;

/// A replica during one check. Only its log changes meanwhile.
pub(crate) struct StartingReplica<'a> {
    pub(crate) id: PartitionId,
    pub(crate) kind: ReplicaKind,
    pub(crate) image: &'a Image,
    pub(crate) known: &'a metadata::Partition,
    /// The tier or the backup. `None` before the first pointer, and for a local replica or a witness.
    pub(crate) stored: Option<&'a CommittedTier>,
    pub(crate) node_id: i32,
    pub(crate) log: &'a Arc<Log>,
    pub(crate) directory: &'a OpenDirectory,
    /// Whether the replica led or followed when the check began.
    pub(crate) had_role: bool,
}

impl StartingReplica<'_> {
    pub(super) fn leads(&self) -> bool {
        self.known.leader == self.node_id
    }

    pub(super) fn is_unclean_leader(&self) -> bool {
        self.leads() && self.known.leader_recovery == LeaderRecovery::Recovering
    }

    /// Returns the copy that the replica may load.
    pub(super) fn load_source(&self) -> Option<&CommittedTier> {
        if self.kind.may_load(self.is_unclean_leader()) { self.stored } else { None }
    }

    /// Returns the transactions of a leader that began in the store. They have ended, but this log lacks their markers.
    pub(super) fn open_transactions(&self) -> Vec<ProducerEntry> {
        let Some(stored) = self.stored else { return Vec::new() };
        if !self.leads() || !stored.has_records() {
            return Vec::new();
        }

        // This spares most logs a copy of all their producers.
        let pointer = &stored.pointer;
        if self.log.oldest_open_transaction().is_none_or(|it| it.current_txn_first_offset >= pointer.end) {
            return Vec::new();
        }

        let is_stored = |it: &ProducerEntry| needs_marker(pointer, it.current_txn_first_offset, it.last_offset);
        self.log.producers().into_iter().filter(is_stored).collect()
    }

    /// Empties a half-loaded log whose load has ended. Blocks on disk I/O.
    pub(crate) fn clear_half_loaded_log(&self) -> Result<(), AppendError> {
        let _truncating = self.directory.truncating.lock();
        self.log.become_follower(self.known.leader_epoch)?;

        // The mark goes last. Otherwise a crash would leave a part of the copy that looks like a whole log.
        self.log.clear_for_load(0)?;
        self.log.finish_load()?;

        tracing::warn!(partition = %self.log.id(), "the replica no longer loads its backup, and starts empty");
        Ok(())
    }

    /// Lets a follower start like a new replica if it still contradicts an empty tier. Blocks on disk I/O.
    pub(crate) fn discard_contradicting_log(&self) -> Result<(), AppendError> {
        let pointer = &self.stored.expect("only a tier can be contradicted").pointer;

        // The fetcher can have been truncating the log while the rule compared it.
        let _truncating = self.directory.truncating.lock();
        if standing_of(self.log, pointer)? != Standing::Contradicts {
            return Ok(());
        }

        self.save_other_records(Standing::Contradicts, pointer, &[])?;
        self.log.truncate_fully_and_start_at(0, self.known.leader_epoch)
    }

    /// Saves what the truncation would lose. Returns `None` if the log needs none after all. Blocks on disk I/O.
    pub(super) fn prepare_full_truncation(
        &self,
        pointer: &TierPointer,
        end: &TierEnd,
    ) -> Result<Option<FullTruncation>, AppendError> {
        // The fetcher can have been truncating the log while the rule compared it.
        let _truncating = self.directory.truncating.lock();
        let standing = standing_of(self.log, pointer)?;
        if standing == Standing::Continues {
            return Ok(None);
        }

        self.save_other_records(standing, pointer, &end.epochs)?;

        let mut producers = end.producers.clone();
        // Such a replica lacks tiered records only after a loss.
        if self.known.has_committed_records(self.node_id) {
            producers.retain(survives_loss);
        }

        let log = Arc::clone(self.log);
        Ok(Some(FullTruncation { log, offset: pointer.end, leader_epoch: self.known.leader_epoch, producers }))
    }

    /// Saves the records that the tier does not have, if they may have been committed.
    fn save_other_records(
        &self,
        standing: Standing,
        pointer: &TierPointer,
        epochs: &[TierEpoch],
    ) -> Result<(), StorageError> {
        let log = self.log;
        let start = log.local_log_start_offset();
        let own = tier_epochs(&log.epochs());
        let committed = start..log.high_watermark();
        let has_committed_records = self.known.has_committed_records(self.node_id);

        let discarded = DiscardedLog { standing, has_committed_records, committed, epochs: &own };
        if let Some(offset) = discarded.first_to_save(pointer, epochs) {
            save_replaced(&self.directory.dir, log, offset)?;
        }
        Ok(())
    }

    /// Ends the open transactions with the outcomes in `end`, and waits until the markers are on disk.
    /// Changes nothing if an outcome is missing.
    #[expect(clippy::disallowed_methods, reason = "a round reads no partition that is not served yet")]
    pub(super) fn write_markers(&self, end: &TierEnd, now_ms: i64) -> Result<(), AppendError> {
        let open = self.open_transactions();
        let mut markers = Vec::new();
        for producer in &open {
            // A full disk can drop the marker of an earlier check at any moment. The next step then asks the store.
            let Some(&commits) = end.commits.get(&transaction_of(producer)) else { return Ok(()) };
            let coordinator_epoch = producer.coordinator_epoch.max(0);
            markers.push(end_txn_marker(now_ms, producer.producer_id, producer.epoch, commits, coordinator_epoch));
        }

        // The log accepts appends from now on, but no producer can reach it before it is served.
        let leader_epoch = self.known.leader_epoch;
        self.log.lead_followers(leader_epoch)?;

        let mut last = None;
        for marker in markers {
            let info = AppendInfo { leader_epoch, now_ms, origin: Origin::Marker { is_v2: false } };
            last = Some(self.log.append(marker, info)?);
        }
        if let Some(last) = last {
            last.pending.wait()?;
        }

        tracing::info!(partition = %self.log.id(), transactions = open.len(), "restored the markers of tiered transactions");
        Ok(())
    }
}

/// Can block on disk I/O.
pub(super) fn standing_of(log: &Log, pointer: &TierPointer) -> Result<Standing, StorageError> {
    let batch = |offset| {
        let batch = log.batch_with_epoch(offset)?;
        Ok(batch.map(|it| TierEpoch { epoch: it.partition_leader_epoch, start_offset: it.base_offset }))
    };
    Standing::of(pointer, log.local_log_start_offset()..log.log_end_offset(), |offset| log.listed_epoch(offset), batch)
}

/// Whether a log keeps a stored producer after a loss.
/// A coordinator from an old copy repeats the epochs of its producers.
pub(super) fn survives_loss(producer: &ProducerEntry) -> bool {
    producer.coordinator_epoch < 0 || producer.current_txn_first_offset >= 0
}

/// Saves and reports the records from an offset on, before the tier takes their place. Blocks on disk I/O.
pub(crate) fn save_replaced(dir: &LogDir, log: &Log, offset: i64) -> Result<(), StorageError> {
    if let Some(dir) = dir.save_before_truncation(log, offset)? {
        tracing::error!(
            partition = %log.id(), offset, dir = %dir.display(),
            "the tier replaces records of this replica, and can have other records at their offsets. This directory keeps them for \
             7 days. To read them, run `yeoul dump-log --print-data-log --files FILE` for each .saved file"
        );
    }
    Ok(())
}

pub(super) fn transaction_of(producer: &ProducerEntry) -> Transaction {
    (producer.producer_id, producer.current_txn_first_offset)
}
