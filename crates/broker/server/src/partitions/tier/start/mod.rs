//! Starts a log from the store: for a new replica, a replaced disk, an unclean leader and a restored topic.
//!
//! [`::tier::start::next_step`] decides, and the publisher executes its steps. This folder reads the facts for that
//! rule, and has the steps that concern the store. The publisher never waits for the store: it leaves a request, and
//! checks the replica again with the answer.
//!
//! | module | task |
//! |---|---|
//! | this one | the state of each starting replica, and the facts |
//! | `replica` | what a start reads from a log, and changes in it |
//! | `loader` | the task that answers the publisher's requests |
//! | `backup_load` | fills a log with the copy of its partition |
//! | `gathering` | lets loads share their checkpoints |
//! | `tier_end` | reads the state at the tier's end |

mod backup_load;
mod gathering;
pub(crate) mod loader;
mod replica;
mod tier_end;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::tier::Folder;
use ::tier::start::{Facts, LoadState, Lookups, OpenTransactions, Question, ReplicaKind, Standing, StartStep};
use diagnostics::Fault;
use protocol::PartitionId;
use protocol::messages::TierPointer;
use storage::{AppendError, FullTruncation, StorageError};

use self::backup_load::BackupLoad;
use self::loader::{Answer, StoreReply, StoreRequest};
pub(crate) use self::replica::{StartingReplica, save_replaced};
use self::replica::{standing_of, transaction_of};
use self::tier_end::TierEnd;
use super::Tier;
use crate::log_dirs::directories::OpenDirectory;
use crate::partitions::replication::faults;

/// The starts of a broker's replicas. Only the publisher uses them.
pub(crate) struct Starts {
    tier: Arc<Tier>,
    /// A complete load stays for its leader epoch, so that an empty leader loads only once.
    loads: BTreeMap<PartitionId, Arc<BackupLoad>>,
    /// These logs have no role, and [start again](Starts::truncate_logs_fully) before the publisher's next event.
    truncations: BTreeMap<PartitionId, (OpenDirectory, FullTruncation)>,
    /// The answers of the store, while the publisher checks their partitions.
    answers: Vec<Answer>,
    /// The folders in which this process has seen a committed manifest. Local retention needs this after the start.
    seen_manifests: BTreeMap<PartitionId, Folder>,
}

/// The facts.
impl Starts {
    pub(crate) fn new(tier: &Arc<Tier>) -> Starts {
        Starts {
            tier: Arc::clone(tier),
            loads: BTreeMap::new(),
            truncations: BTreeMap::new(),
            answers: Vec::new(),
            seen_manifests: BTreeMap::new(),
        }
    }

    /// Reads the present facts, and returns the step after those that are `done`. Can block on disk I/O.
    pub(crate) fn next_step(
        &self,
        replica: &StartingReplica<'_>,
        done: &[StartStep],
    ) -> Result<StartStep, StorageError> {
        let StartingReplica { id, kind, stored, known, node_id, log, had_role, .. } = *replica;

        // The load is read before the log. Otherwise it could end in between, and vouch for a log that it had not
        // finished yet.
        let load = self.load_state(replica);
        let answered = self.answered_end(replica);

        let facts = Facts {
            done,
            kind,
            pointer: stored.map(|it| &it.pointer),
            has_committed_records: known.has_committed_records(node_id),
            is_unclean_leader: replica.is_unclean_leader(),
            can_report_loss: controller::loss_report(node_id, id.partition, known).is_some(),
            had_role,
            is_empty: log.log_end_offset() == 0,
            is_half_loaded: log.is_half_loaded(),
            load,
            is_truncation_planned: self.will_truncate_fully(id),
            answered_end: answered.map(|(pointer, _)| pointer),
            has_seen_manifest: stored.is_some_and(|it| self.seen_manifests.get(&id) == Some(&it.folder)),
        };
        ::tier::start::next_step(&facts, &ReplicaLookups { replica, end: answered.map(|(_, end)| end) })
    }

    pub(crate) fn will_truncate_fully(&self, id: PartitionId) -> bool {
        self.truncations.contains_key(&id)
    }

    fn load_state(&self, replica: &StartingReplica<'_>) -> LoadState {
        let Some(load) = self.loads.get(&replica.id) else { return LoadState::Idle };
        let has_same_folder = replica.load_source().is_some_and(|it| it.folder == load.folder);
        let has_same_log = Arc::ptr_eq(&load.log, replica.log);

        if load.has_ended() {
            let is_current = has_same_folder && has_same_log && load.leader_epoch == replica.known.leader_epoch;
            return if is_current { LoadState::Complete } else { LoadState::Obsolete };
        }

        if !has_same_folder {
            LoadState::Orphaned
        } else if !has_same_log {
            LoadState::Obsolete
        } else if load.has_failed.load(Ordering::Acquire) {
            LoadState::Failing
        } else {
            LoadState::Running
        }
    }

    /// An older end also brings a log forward. The publisher must know a newer pointer before a log starts there.
    fn answered_end(&self, replica: &StartingReplica<'_>) -> Option<(&TierPointer, &TierEnd)> {
        let current = replica.stored?;
        let mut replies = self.answers.iter().filter(|it| it.id == replica.id).flat_map(|it| &it.reply);
        let (answered, end) = replies.find_map(|reply| match reply {
            StoreReply::End(answered, end) => Some((answered, end)),
            StoreReply::Manifest(_) => None,
        })?;

        let is_usable = answered.folder == current.folder && answered.pointer.end <= current.pointer.end;
        is_usable.then_some((&answered.pointer, end))
    }
}

/// The steps. [`StartStep`] describes them.
impl Starts {
    pub(crate) fn report_loss(&self, replica: &StartingReplica<'_>) {
        if let Some(report) = controller::loss_report(replica.node_id, replica.id.partition, replica.known) {
            self.tier.loads.losses.put(replica.id, report);
        }
    }

    pub(crate) fn begin_load(&mut self, replica: &StartingReplica<'_>) {
        let source = replica.load_source().expect("only a replica with a copy loads one");
        let load = BackupLoad::new(replica, &source.folder);
        self.tier.loads.backups.put(replica.id, Arc::downgrade(&load));

        let former = self.loads.insert(replica.id, load);
        debug_assert!(former.is_none_or(|load| load.has_ended()) && !self.will_truncate_fully(replica.id));
    }

    /// Waits for a running change of the log.
    pub(crate) fn cancel_load(&mut self, id: PartitionId) {
        self.tier.loads.faults.lock().remove(&id);
        if let Some(load) = self.loads.remove(&id) {
            load.cancel();
        }
    }

    /// Each kind of question has its own queue, so that no start waits behind the searches for manifests.
    pub(crate) fn ask_store(&self, replica: &StartingReplica<'_>, question: Question) {
        let loads = &self.tier.loads;
        match question {
            Question::Manifest => loads.manifests.put(replica.id, StoreRequest::Manifest),
            Question::TierEnd => loads.ends.put(replica.id, StoreRequest::End(Vec::new())),
            Question::Outcomes => {
                let open = replica.open_transactions().iter().map(transaction_of).collect();
                loads.ends.put(replica.id, StoreRequest::End(open));
            }
        }
    }

    /// Blocks on disk I/O.
    pub(crate) fn plan_full_truncation(&mut self, replica: &StartingReplica<'_>) -> Result<(), AppendError> {
        let stored = replica.stored.expect("only a replica with a tier starts at its end");
        let planned = if stored.has_records() {
            let (pointer, end) = self.answered_end(replica).expect("the rule waits for the tier's end");
            replica.prepare_full_truncation(pointer, end)?
        } else {
            replica.prepare_full_truncation(&stored.pointer, &TierEnd::default())?
        };

        if let Some(truncation) = planned {
            self.loads.remove(&replica.id);
            self.truncations.insert(replica.id, (replica.directory.clone(), truncation));
        }
        Ok(())
    }

    /// Blocks on disk I/O.
    pub(crate) fn write_markers(&self, replica: &StartingReplica<'_>, now_ms: i64) -> Result<(), AppendError> {
        let (_, end) = self.answered_end(replica).expect("the rule waits for the outcomes");
        replica.write_markers(end, now_ms)
    }

    /// Tells the operator whether a backed-up replica waits for the store after this step.
    pub(crate) fn update_fault(&self, replica: &StartingReplica<'_>, step: StartStep) {
        let is_waiting = match step {
            StartStep::Serve { .. } | StartStep::ServeAndAsk(_) => false,
            StartStep::LoadBackup | StartStep::AskStore(_) | StartStep::Wait(_) => true,
            // The other steps continue the check, or wait for the controller.
            _ => return,
        };

        let mut waiting = self.tier.loads.faults.lock();
        if is_waiting && replica.kind == ReplicaKind::BackedUp {
            let fault = if replica.leads() { Fault::LoadingLeader } else { Fault::LoadingFollower };
            waiting.insert(replica.id, faults::of_log(replica.log, fault, replica.node_id));
        } else {
            waiting.remove(&replica.id);
        }
    }
}

/// The work between the checks.
impl Starts {
    /// Takes the answers of the store, and returns their partitions.
    pub(crate) fn take_answers(&mut self) -> Vec<PartitionId> {
        self.answers = std::mem::take(&mut *self.tier.loads.answers.lock());
        for answer in &self.answers {
            if let Some(StoreReply::Manifest(folder)) = &answer.reply {
                self.seen_manifests.insert(answer.id, folder.clone());
            }
        }
        self.answers.iter().map(|answer| answer.id).collect()
    }

    /// Lets the loader continue with its next requests.
    pub(crate) fn release_answers(&mut self) {
        self.answers.clear();
    }

    /// Fully truncates the waiting logs of one log directory, if there are any. They share their flushes, and then
    /// need another check. Blocks on disk I/O.
    pub(crate) fn truncate_logs_fully(&mut self) -> Option<Vec<(PartitionId, Result<(), AppendError>)>> {
        let directory = self.truncations.values().next()?.0.clone();
        let of_directory = self.truncations.extract_if(.., |_, (inside, _)| inside.id == directory.id);
        let (ids, truncations): (Vec<_>, Vec<_>) = of_directory.map(|(id, (_, truncation))| (id, truncation)).unzip();

        let _truncating = directory.truncating.lock();
        let results = directory.dir.truncate_logs_fully(&truncations);
        for (FullTruncation { log, offset, .. }, result) in truncations.iter().zip(&results) {
            if result.is_ok() {
                tracing::info!(partition = %log.id(), offset, "the replica continues at the end of the tier");
            }
        }
        Some(ids.into_iter().zip(results).collect())
    }

    /// Forgets a replica that this broker no longer has.
    pub(crate) fn forget(&mut self, id: PartitionId) {
        self.seen_manifests.remove(&id);
        self.cancel_load(id);
    }
}

/// Answers the questions of the rule.
struct ReplicaLookups<'a> {
    replica: &'a StartingReplica<'a>,
    /// The end of the stored records, if the store has just answered.
    end: Option<&'a TierEnd>,
}

impl Lookups for ReplicaLookups<'_> {
    type Error = StorageError;

    fn standing(&self, pointer: &TierPointer) -> Result<Standing, StorageError> {
        standing_of(self.replica.log, pointer)
    }

    fn may_have_missed_load(&self) -> bool {
        let StartingReplica { image, id, .. } = *self.replica;
        controller::may_have_missed_load(image, id.topic_id, id.partition)
    }

    fn open_transactions(&self) -> OpenTransactions {
        let open = self.replica.open_transactions();
        if open.is_empty() {
            return OpenTransactions::None;
        }

        let has_outcomes = |end: &TierEnd| open.iter().all(|it| end.commits.contains_key(&transaction_of(it)));
        if self.end.is_some_and(has_outcomes) { OpenTransactions::Decided } else { OpenTransactions::Undecided }
    }
}
