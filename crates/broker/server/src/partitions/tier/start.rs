//! Starts a log from the tier: for a new replica, a replaced disk, an unclean leader and a restored topic.
//!
//! The publisher [checks](Starts::check) a log at each change of its role or its pointer. It never waits for the store:
//! it leaves a request for [`start_loads`](super::start_loads), and repeats the check with the answer. The logs that
//! must start again do so [together](Starts::truncate_logs_fully), before the publisher takes its next event.
//! The log of a backed-up topic [loads the whole copy](Starts::check_backup) instead.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::tier::Folder;
use ::tier::retention::local_deletion_limit;
use ::tier::start::{BackedUpLog, DiscardedLog, LoadState, Standing, needs_marker};
use diagnostics::Fault;
use metadata::LeaderRecovery;
use protocol::PartitionId;
use protocol::messages::{TierEpoch, TierPointer};
use protocol::records::end_txn_marker;
use storage::{AppendError, AppendInfo, FullTruncation, Log, LogDir, Origin, ProducerEntry, StorageError};

use super::backup_load::BackupLoad;
use super::start_loads::{Answer, Loaded, TierEnd, Transaction, Wanted};
use super::{Tier, tier_epochs};
use crate::log_dirs::directories::OpenDirectory;
use crate::partitions::CommittedTier;
use crate::partitions::replication::{complete_truncation, faults};

/// The publisher's results from the store.
pub(crate) struct Starts {
    tier: Arc<Tier>,
    /// The folders in which this process has seen a committed manifest.
    seen: BTreeMap<PartitionId, Folder>,
    /// The answers, while the publisher applies their partitions.
    pub(crate) answers: Vec<Answer>,
    /// These logs have no role.
    truncations: RefCell<BTreeMap<PartitionId, (OpenDirectory, FullTruncation)>>,
    /// The latest load of each backed-up log.
    backup_loads: RefCell<BTreeMap<PartitionId, Arc<BackupLoad>>>,
}

/// A replica of a partition with a pointer.
pub(crate) struct TieredLog<'a> {
    pub(crate) id: PartitionId,
    pub(crate) tiered: &'a CommittedTier,
    /// Whether the replica keeps all records. Otherwise the topic is tiered, and a load takes only the tail backups.
    pub(crate) is_backed_up: bool,
    pub(crate) known: &'a metadata::Partition,
    pub(crate) node_id: i32,
    pub(crate) log: &'a Arc<Log>,
    pub(crate) directory: &'a OpenDirectory,
}

impl Starts {
    pub(crate) fn new(tier: &Arc<Tier>) -> Starts {
        Starts {
            tier: Arc::clone(tier),
            seen: BTreeMap::new(),
            answers: Vec::new(),
            truncations: RefCell::default(),
            backup_loads: RefCell::default(),
        }
    }

    /// Takes the answers of the store, and returns their partitions.
    pub(crate) fn receive(&mut self) -> Vec<PartitionId> {
        self.answers = std::mem::take(&mut *self.tier.loads.answers.lock());
        for Answer { id, loaded, .. } in &self.answers {
            self.seen.extend(loaded.iter().filter(|it| it.end.is_none()).map(|it| (*id, it.tiered.folder.clone())));
        }
        self.answers.iter().map(|answer| answer.id).collect()
    }

    pub(crate) fn will_truncate_fully(&self, id: PartitionId) -> bool {
        self.truncations.borrow().contains_key(&id)
    }

    /// Fully truncates the waiting logs of one log directory, if there are any. They then need another check.
    /// Blocks on disk I/O.
    pub(crate) fn truncate_logs_fully(&mut self) -> Option<Vec<(PartitionId, Result<(), AppendError>)>> {
        let waiting = self.truncations.get_mut();
        let directory = waiting.values().next()?.0.clone();
        let (inside, others) = std::mem::take(waiting).into_iter().partition(|(_, (it, _))| it.id == directory.id);
        *waiting = others;
        let (ids, truncations): (Vec<_>, Vec<_>) =
            inside.into_iter().map(|(id, (_, full_truncation))| (id, full_truncation)).unzip();
        let _truncating = directory.truncating.lock();
        let results = directory.dir.truncate_logs_fully(&truncations);
        for (FullTruncation { log, offset, .. }, _) in
            truncations.iter().zip(&results).filter(|(_, result)| result.is_ok())
        {
            tracing::info!(partition = %log.id(), offset, "the replica continues at the end of the tier");
        }
        Some(ids.into_iter().zip(results).collect())
    }

    pub(crate) fn forget(&mut self, id: PartitionId) {
        self.seen.remove(&id);
        self.cancel_load(id);
    }

    fn cancel_load(&self, id: PartitionId) {
        self.tier.loads.faults.lock().remove(&id);
        if let Some(load) = self.backup_loads.borrow_mut().remove(&id) {
            load.cancel();
        }
    }

    /// Whether a log lacks records of a backup that has ended. `backup` is the folder of the present one.
    pub(crate) fn has_lost_backup(&self, id: PartitionId, log: &Log, backup: Option<&Folder>) -> bool {
        match self.backup_loads.borrow().get(&id).filter(|load| !load.has_ended()) {
            Some(load) => Some(&load.folder) != backup,
            None => backup.is_none() && log.is_half_loaded(),
        }
    }

    /// Leaves the partition to the other electable replicas, which may be whole.
    /// Returns whether the log must wait for that without a role. It then gets another check.
    pub(crate) fn report_loss(&self, id: PartitionId, known: &metadata::Partition, node_id: i32) -> bool {
        let Some(report) = controller::loss_report(node_id, id.partition, known) else { return false };
        self.tier.loads.losses.put(id, report);
        true
    }

    /// Ends any load of a log, and empties the log if it is half-loaded. Its first records can have deleted keys.
    /// Blocks on disk I/O.
    pub(crate) fn abandon_load(
        &self,
        id: PartitionId,
        log: &Arc<Log>,
        directory: &OpenDirectory,
        leader_epoch: i32,
    ) -> Result<(), AppendError> {
        self.cancel_load(id);
        if log.is_half_loaded() {
            let _truncating = directory.truncating.lock();
            log.become_follower(leader_epoch)?;
            log.clear_for_load(0)?;
            log.finish_load()?;
            tracing::warn!(partition = %log.id(), "the replica no longer loads its backup, and starts empty");
        }
        Ok(())
    }

    /// Returns whether a backed-up log can have a role now. Otherwise it loads its copy, and gets another check.
    /// Calls `end_role` before the log changes. Blocks on disk I/O.
    pub(crate) fn check_backup(
        &self,
        replica: &TieredLog<'_>,
        now_ms: i64,
        end_role: impl Fn(),
    ) -> Result<bool, AppendError> {
        let TieredLog { id, known, node_id, log, directory, .. } = *replica;
        let leads = known.leader == node_id;
        let load = self.load_state(replica);
        let is_loading = matches!(load, LoadState::Running | LoadState::Failing);
        if !is_loading {
            complete_truncation(log, directory, known, node_id)?;
        }
        let mut must_load = replica.must_load(load)?;
        if must_load {
            end_role();
            log.become_follower(known.leader_epoch)?;
            // A blank leader can have accepted its first record in the last moment.
            must_load = replica.must_load(load)?;
        }
        let has_role = if must_load {
            if !is_loading {
                let load = BackupLoad::new(replica);
                self.tier.loads.backups.put(id, Arc::downgrade(&load));
                self.backup_loads.borrow_mut().insert(id, load);
            }
            false
        } else {
            if load != LoadState::Complete {
                self.abandon_load(id, log, directory, known.leader_epoch)?;
            }
            !replica.is_backed_up || self.end_loaded_transactions(replica, now_ms, end_role)?
        };
        let mut waiting = self.tier.loads.faults.lock();
        if has_role || !replica.is_backed_up {
            waiting.remove(&id);
        } else {
            let fault = if leads { Fault::LoadingLeader } else { Fault::LoadingFollower };
            waiting.insert(id, faults::of_log(log, fault, node_id));
        }
        Ok(has_role)
    }

    /// Cancels the load of a former log or a former copy.
    fn load_state(&self, replica: &TieredLog<'_>) -> LoadState {
        let Some(load) = self.backup_loads.borrow().get(&replica.id).cloned() else { return LoadState::Idle };
        if !Arc::ptr_eq(&load.log, replica.log) || load.folder != replica.tiered.folder {
            self.cancel_load(replica.id);
            return LoadState::Idle;
        }
        match load.has_ended() {
            true if load.leader_epoch == replica.known.leader_epoch => LoadState::Complete,
            true => LoadState::Idle,
            false if load.has_failed.load(Ordering::Acquire) => LoadState::Failing,
            false => LoadState::Running,
        }
    }

    /// Returns whether a leader has the markers of all transactions that began in the copy. Otherwise asks the store.
    fn end_loaded_transactions(
        &self,
        replica: &TieredLog<'_>,
        now_ms: i64,
        end_role: impl Fn(),
    ) -> Result<bool, AppendError> {
        let open = replica.open_transactions();
        if open.is_empty() {
            return Ok(true);
        }
        end_role();
        replica.log.become_follower(replica.known.leader_epoch)?;
        if let Some((_, end)) = self.loaded_end(replica.id, replica.tiered)
            && replica.end_transactions(&open, end, now_ms)?
        {
            return Ok(true);
        }
        self.tier.loads.ends.put(replica.id, Wanted::End(open.iter().map(transaction_of).collect()));
        Ok(false)
    }

    /// Plans a start from the tier if that is necessary and possible. Calls `end_role` before it changes the log.
    /// Returns `None` if the log must wait without a role, or else the offset below which local retention may delete.
    /// Blocks on disk I/O.
    pub(crate) fn check(
        &self,
        replica: &TieredLog<'_>,
        now_ms: i64,
        end_role: impl Fn(),
    ) -> Result<Option<i64>, AppendError> {
        let TieredLog { id, tiered, known, node_id, log, directory, .. } = *replica;
        if self.will_truncate_fully(id) {
            return Ok(None);
        }
        complete_truncation(log, directory, known, node_id)?;
        let stop = || {
            end_role();
            log.become_follower(known.leader_epoch)
        };
        // An empty tier has no producers. The follower gets them from its leader, as it does without a tier.
        if !tiered.has_records() && !known.has_committed_records(node_id) {
            if replica.standing(&tiered.pointer)? == Standing::Contradicts {
                stop()?;
                replica.discard_contradicting_log()?;
            }
            return Ok(Some(0));
        }
        let empty = TierEnd::default();
        let end = if tiered.has_records() { self.loaded_end(id, tiered) } else { Some((&tiered.pointer, &empty)) };
        if let Some((pointer, end)) = end
            && replica.standing(pointer)? != Standing::Continues
        {
            stop()?;
            if let Some(full_truncation) = replica.prepare_full_truncation(pointer, end)? {
                self.truncations.borrow_mut().insert(id, (directory.clone(), full_truncation));
                return Ok(None);
            }
        }
        let standing = replica.standing(&tiered.pointer)?;
        let open = if standing == Standing::Continues { replica.open_transactions() } else { Vec::new() };
        let mut has_role = standing.allows_role(known.has_committed_records(node_id));
        if !has_role || !open.is_empty() {
            stop()?;
            has_role = has_role && replica.end_transactions(&open, end.map_or(&empty, |(_, end)| end), now_ms)?;
        }
        if has_role && standing == Standing::Continues {
            return Ok(Some(self.stored_end(replica)));
        }
        self.tier.loads.ends.put(id, Wanted::End(open.iter().map(transaction_of).collect()));
        Ok(has_role.then_some(0))
    }

    /// An older end also brings a log forward. The publisher must know a newer pointer before a log starts there.
    fn loaded_end(&self, id: PartitionId, current: &CommittedTier) -> Option<(&TierPointer, &TierEnd)> {
        let mut loaded = self.answers.iter().filter(|it| it.id == id).flat_map(|it| &it.loaded);
        let Loaded { tiered: CommittedTier { folder, pointer }, end } = loaded.find(|it| it.end.is_some())?;
        (*folder == current.folder && pointer.end <= current.pointer.end).then_some((pointer, end.as_ref()?))
    }

    /// Returns the limit of local retention. Requests the manifest if the limit waits for it.
    fn stored_end(&self, &TieredLog { id, tiered, .. }: &TieredLog<'_>) -> i64 {
        let has_seen_manifest = self.seen.get(&id) == Some(&tiered.folder);
        if let Some(limit) = local_deletion_limit(&tiered.pointer, has_seen_manifest) {
            return limit;
        }
        self.tier.loads.manifests.put(id, Wanted::Manifest);
        0
    }
}

impl TieredLog<'_> {
    fn standing(&self, pointer: &TierPointer) -> Result<Standing, StorageError> {
        standing_of(self.log, pointer)
    }

    fn must_load(&self, load: LoadState) -> Result<bool, StorageError> {
        let TieredLog { tiered, known, node_id, log, .. } = *self;
        let is_unclean_leader = known.leader == node_id && known.leader_recovery == LeaderRecovery::Recovering;
        let backed_up = BackedUpLog {
            has_committed_records: known.has_committed_records(node_id),
            is_half_loaded: log.is_half_loaded(),
            is_blank_leader: is_unclean_leader && log.log_end_offset() == 0,
            load,
        };
        // `Starts::check` compares a tiered log with its tier.
        let standing = || if self.is_backed_up { self.standing(&tiered.pointer) } else { Ok(Standing::Continues) };
        backed_up.must_load(&tiered.pointer, standing)
    }

    /// The role of the log has ended.
    fn prepare_full_truncation(
        &self,
        pointer: &TierPointer,
        end: &TierEnd,
    ) -> Result<Option<FullTruncation>, AppendError> {
        let _truncating = self.directory.truncating.lock();
        // A follower can have caught up in the last moment, and have joined the in-sync replicas.
        let standing = self.standing(pointer)?;
        if standing == Standing::Continues {
            return Ok(None);
        }
        self.save_other_records(standing, pointer, &end.epochs)?;
        let log = Arc::clone(self.log);
        let leader_epoch = self.known.leader_epoch;
        let mut producers = end.producers.clone();
        // Such a replica lacks tiered records only after a loss.
        if self.known.has_committed_records(self.node_id) {
            producers.retain(survives_loss);
        }
        Ok(Some(FullTruncation { log, offset: pointer.end, leader_epoch, producers }))
    }

    /// Lets a follower start like a new replica if it still contradicts an empty tier. The role of the log has ended.
    fn discard_contradicting_log(&self) -> Result<(), AppendError> {
        let _truncating = self.directory.truncating.lock();
        let pointer = &self.tiered.pointer;
        if self.standing(pointer)? != Standing::Contradicts {
            return Ok(());
        }
        self.save_other_records(Standing::Contradicts, pointer, &[])?;
        self.log.truncate_fully_and_start_at(0, self.known.leader_epoch)
    }

    /// Saves the records that the tier does not have, if they may have been committed.
    fn save_other_records(
        &self,
        standing: Standing,
        pointer: &TierPointer,
        epochs: &[TierEpoch],
    ) -> Result<(), StorageError> {
        let log = self.log;
        let start = self.log.local_log_start_offset();
        let own = tier_epochs(&log.epochs());
        let committed = start..log.high_watermark();
        let has_committed_records = self.known.has_committed_records(self.node_id);
        let discarded = DiscardedLog { standing, has_committed_records, committed, epochs: &own };
        if let Some(offset) = discarded.first_to_save(pointer, epochs) {
            save_replaced(&self.directory.dir, log, offset)?;
        }
        Ok(())
    }

    /// Returns the transactions of a leader that began in the tier. They have ended, but this log lacks their markers.
    fn open_transactions(&self) -> Vec<ProducerEntry> {
        let pointer = &self.tiered.pointer;
        let is_tiered = |it: &ProducerEntry| needs_marker(pointer, it.current_txn_first_offset, it.last_offset);
        let leads = self.known.leader == self.node_id && self.tiered.has_records();
        let has_any =
            leads && self.log.oldest_open_transaction().is_some_and(|it| it.current_txn_first_offset < pointer.end);
        if has_any { self.log.producers().into_iter().filter(is_tiered).collect() } else { Vec::new() }
    }

    /// Appends the markers before any producer can continue one of the transactions.
    /// Returns whether all outcomes were known.
    fn end_transactions(&self, open: &[ProducerEntry], end: &TierEnd, now_ms: i64) -> Result<bool, AppendError> {
        let marker = |it: &ProducerEntry| {
            let commits = *end.commits.get(&transaction_of(it))?;
            Some(end_txn_marker(now_ms, it.producer_id, it.epoch, commits, it.coordinator_epoch.max(0)))
        };
        let Some(markers) = open.iter().map(marker).collect::<Option<Vec<_>>>() else { return Ok(false) };
        let leader_epoch = self.known.leader_epoch;
        let mut last = None;
        self.log.lead_followers(leader_epoch)?;
        for marker in markers {
            last = Some(
                self.log
                    .append(marker, AppendInfo { leader_epoch, now_ms, origin: Origin::Marker { is_v2: false } })?,
            );
        }
        last.map_or(Ok(()), |last| last.pending.wait())?;
        tracing::info!(partition = %self.log.id(), transactions = open.len(), "restored the markers of tiered transactions");
        Ok(true)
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
pub(super) fn save_replaced(dir: &LogDir, log: &Log, offset: i64) -> Result<(), StorageError> {
    if let Some(dir) = dir.save_before_truncation(log, offset)? {
        tracing::error!(
            partition = %log.id(), offset, dir = %dir.display(),
            "the tier replaces records of this replica, and can have other records at their offsets. This directory keeps them for \
             7 days. To read them, run `yeoul dump-log --print-data-log --files FILE` for each .saved file"
        );
    }
    Ok(())
}

fn transaction_of(producer: &ProducerEntry) -> Transaction {
    (producer.producer_id, producer.current_txn_first_offset)
}
