//! May this replica take the role that the controller has given it? [`next_step`] is the only place that decides it.
//!
//! The broker checks a replica at each change of its role or its pointer, and after each answer of the store. A check
//! is a loop: read the [`Facts`], ask for the next step, and execute it. It ends when the replica serves or waits.
//! No step occurs twice in a check.
//!
//! # When an empty replica may lead
//! The controller elects a replica without seeing its log. So an empty leader first looks for its records elsewhere:
//!
//! 1. If a backup has ended before the replica has loaded it, the replica leaves the partition to another electable
//!    one. Only the last electable replica goes on.
//! 2. If a backup has records, the replica loads them. An unclean leader also looks for tail backups, of a tiered
//!    topic too, once in its leader epoch.
//! 3. If the topic is tiered, the replica starts at the tier's end.
//! 4. It ends the transactions that are open in the stored records.
//!
//! It leads when none of these is left. While it needs the store and cannot read it, it has no role.
//!
//! A topic without a backup or a tier has no stored records to load, so only step 1 can stop its empty leader. If all
//! replicas have lost their directories, an operator can have an empty one elected: see `controller::empty_leader`.
//! That replica is an unclean leader, and takes the same steps.

use protocol::messages::TierPointer;

use super::Standing;
use crate::retention::local_deletion_limit;

/// Which records of its partition a replica keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaKind {
    /// All records. The store has none.
    Local,
    /// All records. The store has a copy, once the leader has committed a pointer.
    BackedUp,
    /// The newer records. The tier has the older ones, once the leader has committed a pointer.
    Tiered,
    /// Only the records that a broker may lack. It never starts from the store.
    Witness,
}

impl ReplicaKind {
    /// Whether such a replica may fill its log from the store. A tiered one takes only the tail backups.
    pub fn may_load(self, is_unclean_leader: bool) -> bool {
        self == ReplicaKind::BackedUp || (self == ReplicaKind::Tiered && is_unclean_leader)
    }
}

/// The latest load of a backup into a replica's log, in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadState {
    /// There is none.
    Idle,
    /// It has met no error.
    Running,
    /// It has met an error, and tries again.
    Failing,
    /// It began in this leader epoch, and is complete.
    Complete,
    /// It is unfinished, and the replica may no longer load from its folder. Usually the backup has ended.
    Orphaned,
    /// It belongs to a former log, or it is complete and belongs to a former folder or leader epoch.
    Obsolete,
}

/// The facts that a broker knows about a replica whose partition has a leader.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The steps that this check has executed.
    pub done: &'a [StartStep],

    /// See [`ReplicaKind`].
    pub kind: ReplicaKind,
    /// The committed pointer. `None` before the first one, and for a local replica or a witness.
    pub pointer: Option<&'a TierPointer>,
    /// Whether the replica is in the ISR or the ELR, so that the controller could elect it cleanly. A leader counts
    /// too. This is what the metadata says: the log itself can be empty.
    pub has_committed_records: bool,
    /// Whether the replica leads after an unclean election.
    pub is_unclean_leader: bool,
    /// Whether this replica and another one are in the ISR or the ELR, so that this one may leave both.
    pub can_report_loss: bool,

    /// Whether the replica led or followed when the check began.
    pub had_role: bool,
    /// Whether the log ends at offset 0.
    pub is_empty: bool,
    /// Whether a load has changed the log, and has not finished. This survives a restart.
    pub is_half_loaded: bool,
    /// See [`LoadState`].
    pub load: LoadState,
    /// Whether the log waits for its full truncation.
    pub is_truncation_planned: bool,

    /// The pointer for which the store has just answered [`Question::TierEnd`]. It can be older than `pointer`.
    pub answered_end: Option<&'a TierPointer>,
    /// Whether this process has found a committed manifest of the partition in its store.
    pub has_seen_manifest: bool,
}

/// The facts that need a search or the disk. The rule asks only for those that it needs, and never reads a log that a
/// load can change.
pub trait Lookups {
    /// Why the log cannot be read.
    type Error;

    /// Compares the log with the records below a pointer.
    ///
    /// # Errors
    /// The log cannot be read.
    fn standing(&self, pointer: &TierPointer) -> Result<Standing, Self::Error>;

    /// Whether a backup that has ended can have had records of the partition.
    fn may_have_missed_load(&self) -> bool;

    /// Looks for the transactions of a leader that [need a marker](super::needs_marker).
    fn open_transactions(&self) -> OpenTransactions;
}

/// The transactions that have ended in the store, but are open in a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenTransactions {
    /// There are none, or the replica does not lead.
    None,
    /// The store has just told the outcome of each.
    Decided,
    /// The outcome of some is unknown.
    Undecided,
}

/// What the broker does next for a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartStep {
    // After these steps, the broker reads the facts again.
    /// Stop to lead or to follow, so that the log takes no more records.
    EndRole,
    /// Forbid the truncations of earlier leader epochs, and finish one that has begun.
    CompleteTruncation,
    /// End the load, and forget it. The log stays as it is.
    CancelLoad,
    /// Empty the log, and remove its mark.
    ClearHalfLoadedLog,
    /// Save the records that may be committed, and start again at offset 0.
    DiscardLog,
    /// Save the records that the tier may lack, and plan to start again at the tier's end.
    PlanFullTruncation,
    /// Append the markers of the open transactions, if all their outcomes are still known.
    WriteMarkers,

    // These steps end the check with a role.
    /// Lead or follow.
    Serve {
        /// The offset below which local retention may delete because the tier has the records.
        deletion_limit: i64,
    },
    /// Lead or follow, but keep all local records until the store has answered.
    ServeAndAsk(Question),

    // These steps end the check without a role. Another check follows.
    /// Ask the controller to take the replica out of the ISR and the ELR.
    ReportLoss,
    /// Begin to fill the log from the store.
    LoadBackup,
    /// Ask the store.
    AskStore(Question),
    /// Wait for work that has begun.
    Wait(PendingWork),
}

/// What a replica needs to know from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether this broker's store has the committed manifest.
    Manifest,
    /// The producers and the leader epochs at the tier's end.
    TierEnd,
    /// The same, and the outcomes of the open transactions.
    Outcomes,
}

/// The work for which a replica waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingWork {
    /// The load of its backup.
    Load,
    /// Its full truncation. The logs of a directory share one.
    Truncation,
}

/// A role in which local retention does not rely on the store.
const SERVE: StartStep = StartStep::Serve { deletion_limit: 0 };

/// Returns the next step of a replica's start.
///
/// # Errors
/// Those of [`Lookups::standing`].
pub fn next_step<L: Lookups>(facts: &Facts<'_>, lookups: &L) -> Result<StartStep, L::Error> {
    // A leader that lacks an ended backup would make the whole replicas truncate their records.
    // Only the first step can tell, because the others remove the evidence: the load and the mark of the log.
    if facts.done.is_empty() && facts.can_report_loss && lacks_ended_backup(facts, lookups) {
        return Ok(StartStep::ReportLoss);
    }

    // No load may begin on a log that is about to be truncated.
    if facts.is_truncation_planned {
        return Ok(StartStep::Wait(PendingWork::Truncation));
    }

    if let Some(step) = load_step(facts, lookups)? {
        return Ok(step);
    }

    match (facts.kind, facts.pointer) {
        (ReplicaKind::Tiered, Some(pointer)) => tier_step(facts, pointer, lookups),
        (ReplicaKind::BackedUp, Some(_)) => Ok(marker_step(facts, lookups).unwrap_or(SERVE)),
        (ReplicaKind::Local | ReplicaKind::Witness, _) | (_, None) => Ok(SERVE),
    }
}

/// Whether the log lacks records of a backup that it can no longer load.
fn lacks_ended_backup(facts: &Facts<'_>, lookups: &impl Lookups) -> bool {
    let was_interrupted = facts.load == LoadState::Orphaned || (facts.is_half_loaded && facts.load_source().is_none());
    if was_interrupted {
        return true;
    }

    // A log with a role does not count. Otherwise the replicas of an emptied partition would keep leaving the ISR.
    if facts.had_role || facts.kind == ReplicaKind::Witness {
        return false;
    }

    // The load may never have begun, for example because the broker was down.
    (facts.is_empty || facts.is_half_loaded) && lookups.may_have_missed_load()
}

/// Begins, awaits or abandons a load. `None` if no load runs, none is needed, and the log is not half-loaded.
fn load_step<L: Lookups>(facts: &Facts<'_>, lookups: &L) -> Result<Option<StartStep>, L::Error> {
    // Two loads must never write to one log.
    if matches!(facts.load, LoadState::Orphaned | LoadState::Obsolete) {
        return Ok(Some(StartStep::CancelLoad));
    }

    if let Some(pointer) = facts.load_source() {
        // A log in the middle of a truncation still shows records that it is about to lose.
        let is_loading = matches!(facts.load, LoadState::Running | LoadState::Failing);
        if !is_loading && !facts.has_done(StartStep::CompleteTruncation) {
            return Ok(Some(StartStep::CompleteTruncation));
        }

        if must_load(facts, pointer, lookups)? {
            let step = if is_loading { StartStep::Wait(PendingWork::Load) } else { StartStep::LoadBackup };
            return Ok(Some(facts.without_role(step)));
        }
    }

    // From here on, the replica goes without the copy.
    // Its load ends before the log is cleared. Otherwise it could append to a log that has lost its mark.
    if facts.load == LoadState::Failing {
        return Ok(Some(StartStep::CancelLoad));
    }
    // The first part of a copy can have keys that its rest deletes.
    if facts.is_half_loaded {
        return Ok(Some(StartStep::ClearHalfLoadedLog));
    }
    Ok(None)
}

/// Whether the replica needs the records in the store before it gets a role.
fn must_load<L: Lookups>(facts: &Facts<'_>, pointer: &TierPointer, lookups: &L) -> Result<bool, L::Error> {
    // After a restore, the first complete replica drops the others from the ISR. They keep their progress.
    if facts.load == LoadState::Running {
        return Ok(true);
    }
    // Nobody relies on this replica, so it can copy the leader's log.
    if !facts.has_committed_records {
        return Ok(false);
    }
    if facts.load == LoadState::Failing || facts.is_half_loaded {
        return Ok(true);
    }

    // All records of a small partition can be in tail backups, which the pointer does not show.
    let may_have_tail_backups = !pointer.manifest.is_empty();
    let has_looked = facts.load == LoadState::Complete;
    if facts.is_unclean_leader && facts.is_empty && may_have_tail_backups && !has_looked {
        return Ok(true);
    }

    // A tiered log needs no load to continue its tier. See `tier_step`.
    Ok(facts.kind == ReplicaKind::BackedUp && lookups.standing(pointer)? != Standing::Continues)
}

/// Makes a tiered log continue its tier.
fn tier_step<L: Lookups>(facts: &Facts<'_>, pointer: &TierPointer, lookups: &L) -> Result<StartStep, L::Error> {
    if !facts.has_done(StartStep::CompleteTruncation) {
        return Ok(StartStep::CompleteTruncation);
    }

    // An empty tier has no producers. The follower gets them from its leader, as it does without a tier.
    let is_tier_empty = pointer.start >= pointer.end;
    if is_tier_empty && !facts.has_committed_records {
        if !facts.has_done(StartStep::DiscardLog) && lookups.standing(pointer)? == Standing::Contradicts {
            return Ok(facts.without_role(StartStep::DiscardLog));
        }
        return Ok(SERVE);
    }

    // A log can start at the tier's end only with the producers there, so it keeps its records until they are known.
    let known_end = if is_tier_empty { Some(pointer) } else { facts.answered_end };
    if let Some(end) = known_end
        && !facts.has_done(StartStep::PlanFullTruncation)
        && lookups.standing(end)? != Standing::Continues
    {
        return Ok(facts.without_role(StartStep::PlanFullTruncation));
    }

    let standing = lookups.standing(pointer)?;
    if !standing.allows_role(facts.has_committed_records) {
        return Ok(facts.without_role(StartStep::AskStore(Question::TierEnd)));
    }
    if standing == Standing::Behind {
        return Ok(StartStep::ServeAndAsk(Question::TierEnd));
    }

    if let Some(step) = marker_step(facts, lookups) {
        return Ok(step);
    }

    Ok(match local_deletion_limit(pointer, facts.has_seen_manifest) {
        Some(deletion_limit) => StartStep::Serve { deletion_limit },
        None => StartStep::ServeAndAsk(Question::Manifest),
    })
}

/// Ends the open transactions before the leader serves. Otherwise a producer could continue one of them.
fn marker_step(facts: &Facts<'_>, lookups: &impl Lookups) -> Option<StartStep> {
    match lookups.open_transactions() {
        OpenTransactions::None => None,
        OpenTransactions::Decided if facts.has_done(StartStep::WriteMarkers) => None,
        OpenTransactions::Decided => Some(facts.without_role(StartStep::WriteMarkers)),
        OpenTransactions::Undecided => Some(facts.without_role(StartStep::AskStore(Question::Outcomes))),
    }
}

impl Facts<'_> {
    fn has_done(&self, step: StartStep) -> bool {
        self.done.contains(&step)
    }

    /// Returns the pointer of the copy that the replica may load.
    fn load_source(&self) -> Option<&TierPointer> {
        if self.kind.may_load(self.is_unclean_leader) { self.pointer } else { None }
    }

    /// Returns `step` only if the role has ended before these facts were read.
    ///
    /// A leader can accept a record in its last moment, and a follower can catch up and join the ISR. A step that was
    /// chosen from the earlier facts would discard such records.
    fn without_role(&self, step: StartStep) -> StartStep {
        if self.has_done(StartStep::EndRole) { step } else { StartStep::EndRole }
    }
}
