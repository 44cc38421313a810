//! The steps of a replica's start, as a table of cases. The store has the offsets 0 to 9.

use protocol::messages::TierPointer;
use tier::start::Question::{Manifest, Outcomes, TierEnd};
use tier::start::Standing::{Behind, Continues, Contradicts};
use tier::start::StartStep::{
    AskStore, CancelLoad, ClearHalfLoadedLog, CompleteTruncation, DiscardLog, EndRole, LoadBackup, PlanFullTruncation,
    ReportLoss, ServeAndAsk, Wait, WriteMarkers,
};
use tier::start::{
    Facts, LoadState, Lookups, OpenTransactions, PendingWork, ReplicaKind, Standing, StartStep, next_step,
};

const SERVE: StartStep = StartStep::Serve { deletion_limit: 0 };
const SERVE_TIERED: StartStep = StartStep::Serve { deletion_limit: 10 };
const AWAIT_LOAD: StartStep = Wait(PendingWork::Load);
const AWAIT_TRUNCATION: StartStep = Wait(PendingWork::Truncation);

/// A replica, and what happens to it during a check.
#[derive(Clone, Copy)]
struct Replica {
    kind: ReplicaKind,
    /// The start of the pointer, and the name of its manifest.
    stored: Option<(i64, &'static str)>,
    is_electable: bool,
    is_unclean_leader: bool,
    has_electable_peer: bool,
    had_role: bool,
    is_empty: bool,
    is_half_loaded: bool,
    load: LoadState,
    standing: Standing,
    open: OpenTransactions,
    has_ended_backup: bool,
    has_answer: bool,
    has_seen_manifest: bool,
    /// Whether the log gets records, and then continues the tier, just before its role ends.
    appends_in_last_moment: bool,
    /// Whether the log loses an earlier marker just before it gets the new ones.
    loses_marker: bool,
}

/// An electable replica with all records.
const LOCAL: Replica = Replica {
    kind: ReplicaKind::Local,
    stored: None,
    is_electable: true,
    is_unclean_leader: false,
    has_electable_peer: true,
    had_role: false,
    is_empty: false,
    is_half_loaded: false,
    load: LoadState::Idle,
    standing: Continues,
    open: OpenTransactions::None,
    has_ended_backup: false,
    has_answer: false,
    has_seen_manifest: true,
    appends_in_last_moment: false,
    loses_marker: false,
};
const BACKED_UP: Replica = Replica { kind: ReplicaKind::BackedUp, stored: Some((0, "m")), ..LOCAL };
const TIERED: Replica = Replica { kind: ReplicaKind::Tiered, ..BACKED_UP };

impl Lookups for Replica {
    type Error = ();

    fn standing(&self, _: &TierPointer) -> Result<Standing, ()> {
        assert!(matches!(self.load, LoadState::Idle | LoadState::Complete), "a load can change the log");
        Ok(self.standing)
    }

    fn may_have_missed_load(&self) -> bool {
        self.has_ended_backup
    }

    fn open_transactions(&self) -> OpenTransactions {
        self.open
    }
}

impl Replica {
    /// Returns the steps of one check.
    fn steps(mut self) -> Vec<StartStep> {
        let pointer = self.stored.map(|(start, manifest)| TierPointer {
            start,
            end: 10,
            manifest: manifest.into(),
            ..TierPointer::default()
        });

        let mut done = Vec::new();
        loop {
            let facts = Facts {
                done: &done,
                kind: self.kind,
                pointer: pointer.as_ref(),
                has_committed_records: self.is_electable,
                is_unclean_leader: self.is_unclean_leader,
                can_report_loss: self.is_electable && self.has_electable_peer,
                had_role: self.had_role,
                is_empty: self.is_empty,
                is_half_loaded: self.is_half_loaded,
                load: self.load,
                is_truncation_planned: done.contains(&PlanFullTruncation),
                answered_end: if self.has_answer { pointer.as_ref() } else { None },
                has_seen_manifest: self.has_seen_manifest,
            };
            let step = next_step(&facts, &self).expect("the log is readable");
            assert!(!done.contains(&step), "{step:?} repeats after {done:?}");
            done.push(step);

            match step {
                EndRole if self.appends_in_last_moment => {
                    self = Replica { is_empty: false, standing: Continues, ..self };
                }
                WriteMarkers if self.loses_marker => self.open = OpenTransactions::Undecided,
                CancelLoad => self.load = LoadState::Idle,
                ClearHalfLoadedLog => self = Replica { is_half_loaded: false, is_empty: true, ..self },
                EndRole | CompleteTruncation | DiscardLog | PlanFullTruncation | WriteMarkers => {}
                StartStep::Serve { .. } | ServeAndAsk(_) | ReportLoss | LoadBackup | AskStore(_) | Wait(_) => {
                    return done;
                }
            }
        }
    }
}

#[track_caller]
fn assert_steps(case: &str, replica: Replica, expected: &[StartStep]) {
    assert_eq!(replica.steps(), expected, "{case}");
}

#[test]
fn a_replica_without_a_pointer_serves_at_once() {
    for kind in [ReplicaKind::Local, ReplicaKind::BackedUp, ReplicaKind::Tiered, ReplicaKind::Witness] {
        assert_steps("an empty log", Replica { kind, is_empty: true, ..LOCAL }, &[SERVE]);
    }
}

#[test]
fn only_an_electable_replica_that_is_not_whole_loads_its_backup() {
    let loads = [CompleteTruncation, EndRole, LoadBackup];
    assert_steps("whole", BACKED_UP, &[CompleteTruncation, SERVE]);
    assert_steps("behind", Replica { standing: Behind, ..BACKED_UP }, &loads);
    assert_steps("other records", Replica { standing: Contradicts, ..BACKED_UP }, &loads);

    let half = Replica { is_half_loaded: true, ..BACKED_UP };
    assert_steps("after a restart", half, &loads);
    assert_steps("running", Replica { load: LoadState::Running, ..half }, &[EndRole, AWAIT_LOAD]);
    assert_steps("failing", Replica { load: LoadState::Failing, ..half }, &[EndRole, AWAIT_LOAD]);
    let obsolete = Replica { load: LoadState::Obsolete, ..half };
    assert_steps("a former load", obsolete, &[CancelLoad, CompleteTruncation, EndRole, LoadBackup]);

    let follower = Replica { is_electable: false, standing: Behind, ..half };
    assert_steps("a follower", follower, &[CompleteTruncation, ClearHalfLoadedLog, SERVE]);
    assert_steps("it keeps its progress", Replica { load: LoadState::Running, ..follower }, &[EndRole, AWAIT_LOAD]);
    let failing = Replica { load: LoadState::Failing, ..follower };
    assert_steps("it needs no store", failing, &[CancelLoad, CompleteTruncation, ClearHalfLoadedLog, SERVE]);
}

#[test]
fn an_empty_unclean_leader_looks_for_tail_backups_once() {
    for (whole, serve) in [(BACKED_UP, SERVE), (TIERED, SERVE_TIERED)] {
        let empty = Replica { is_unclean_leader: true, is_empty: true, ..whole };
        assert_steps("at first", empty, &[CompleteTruncation, EndRole, LoadBackup]);
        assert_steps("afterwards", Replica { load: LoadState::Complete, ..empty }, &[CompleteTruncation, serve]);
        assert_steps("no manifest", Replica { stored: Some((0, "")), ..empty }, &[CompleteTruncation, serve]);
    }
}

/// 1ff904fd. Meanwhile, `needs_tail_backups` keeps the load from finishing without a leader.
#[test]
fn a_leader_that_was_fenced_during_its_load_waits_for_the_rest() {
    let elected_again = Replica { is_half_loaded: true, load: LoadState::Failing, ..BACKED_UP };
    assert_steps("it has all objects, but no tail backup", elected_again, &[EndRole, AWAIT_LOAD]);
}

/// 35fe96bc.
#[test]
fn a_record_of_the_last_moment_stays() {
    let leader = Replica { is_unclean_leader: true, is_empty: true, appends_in_last_moment: true, ..BACKED_UP };
    assert_steps("no load replaces it", Replica { had_role: true, ..leader }, &[CompleteTruncation, EndRole, SERVE]);

    let follower = Replica { standing: Behind, has_answer: true, appends_in_last_moment: true, ..TIERED };
    assert_steps("no truncation removes it", follower, &[CompleteTruncation, EndRole, SERVE_TIERED]);
}

/// e4ea181c.
#[test]
fn a_replica_whose_backup_ends_during_its_load_gives_up_its_election() {
    let orphaned = Replica { load: LoadState::Orphaned, ..LOCAL };
    assert_steps("before the first record", orphaned, &[ReportLoss]);
    assert_steps("a new backup has begun", Replica { load: LoadState::Orphaned, ..BACKED_UP }, &[ReportLoss]);
    assert_steps("after a restart", Replica { is_half_loaded: true, ..LOCAL }, &[ReportLoss]);

    let half = Replica { is_half_loaded: true, ..orphaned };
    let starts_empty = [CancelLoad, ClearHalfLoadedLog, SERVE];
    assert_steps("after the report", Replica { is_electable: false, ..half }, &starts_empty);
    assert_steps("the last electable replica", Replica { has_electable_peer: false, ..half }, &starts_empty);
}

/// 4f49cb13. Since bcca8ca8, `controller::may_have_missed_load` also knows a backup that was purged.
#[test]
fn a_replica_that_has_missed_its_load_gives_up_its_election() {
    let missed = Replica { is_empty: true, has_ended_backup: true, ..LOCAL };
    assert_steps("no pointer is left, as after a purge", missed, &[ReportLoss]);
    assert_steps(
        "a new backup",
        Replica { kind: ReplicaKind::BackedUp, stored: Some((0, "m")), ..missed },
        &[ReportLoss],
    );
    assert_steps("it has records", Replica { is_empty: false, ..missed }, &[SERVE]);
    assert_steps("a witness", Replica { kind: ReplicaKind::Witness, ..missed }, &[SERVE]);
    assert_steps("the last electable replica", Replica { has_electable_peer: false, ..missed }, &[SERVE]);
    assert_steps("an emptied partition", Replica { had_role: true, ..missed }, &[SERVE]);
}

#[test]
fn a_tiered_log_must_continue_its_tier() {
    assert_steps("it does", TIERED, &[CompleteTruncation, SERVE_TIERED]);
    let unseen = Replica { has_seen_manifest: false, ..TIERED };
    assert_steps("the store may be wrong", unseen, &[CompleteTruncation, ServeAndAsk(Manifest)]);

    let asks = [CompleteTruncation, EndRole, AskStore(TierEnd)];
    let follower = Replica { is_electable: false, ..TIERED };
    assert_steps("electable and behind", Replica { standing: Behind, ..TIERED }, &asks);
    assert_steps("other records", Replica { standing: Contradicts, ..follower }, &asks);
    assert_steps("only behind", Replica { standing: Behind, ..follower }, &[CompleteTruncation, ServeAndAsk(TierEnd)]);

    let truncates = [CompleteTruncation, EndRole, PlanFullTruncation, AWAIT_TRUNCATION];
    for standing in [Behind, Contradicts] {
        assert_steps("with the answer", Replica { standing, has_answer: true, ..follower }, &truncates);
        assert_steps("an empty tier needs none", Replica { standing, stored: Some((10, "m")), ..TIERED }, &truncates);
    }
}

#[test]
fn a_follower_of_an_empty_tier_starts_like_a_local_one() {
    let follower = Replica { is_electable: false, stored: Some((10, "m")), ..TIERED };
    assert_steps("behind", Replica { standing: Behind, ..follower }, &[CompleteTruncation, SERVE]);

    let other = Replica { standing: Contradicts, ..follower };
    assert_steps("other records", other, &[CompleteTruncation, EndRole, DiscardLog, SERVE]);
}

#[test]
fn a_leader_ends_the_stored_transactions_before_it_serves() {
    for (whole, serve) in [(BACKED_UP, SERVE), (TIERED, SERVE_TIERED)] {
        let undecided = Replica { open: OpenTransactions::Undecided, ..whole };
        assert_steps("at first", undecided, &[CompleteTruncation, EndRole, AskStore(Outcomes)]);

        let decided = Replica { open: OpenTransactions::Decided, has_answer: true, ..whole };
        assert_steps("with the answer", decided, &[CompleteTruncation, EndRole, WriteMarkers, serve]);

        let asks_again = [CompleteTruncation, EndRole, WriteMarkers, AskStore(Outcomes)];
        assert_steps("a full disk reopens a transaction", Replica { loses_marker: true, ..decided }, &asks_again);
    }
}
