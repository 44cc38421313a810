//! The state of a node, and the functions that the shell calls.

use std::mem::discriminant;

use protocol::ErrorCode;

use crate::connections::Connections;
use crate::effects::EffectQueue;
use crate::fault::Fault;
use crate::follower::Follower;
use crate::leader::Leader;
use crate::log::Log;
use crate::messages::{Request, Response, ResponseBody};
use crate::nominee::Ballot;
use crate::random::Random;
use crate::resigned::Resigned;
use crate::unattached::Unattached;
use crate::voters::VoterHistory;
use crate::{
    Content, Destination, Effect, ElectionState, EpochStart, Input, OffsetAndEpoch, Read, ReplicaKey, Settings, Token,
    VoterSet,
};

/// What the shell found on disk.
#[derive(Clone, Debug, Default)]
pub struct StoredState {
    /// The content of `quorum-state`, if the file exists.
    pub election: Option<ElectionState>,
    /// Offset of the first record of the log.
    pub start_offset: i64,
    /// Offset after the last record.
    pub end_offset: i64,
    /// A high watermark from before the restart, or 0. The node truncates no record below it.
    pub stored_high_watermark: i64,
    /// The epochs in the log, ascending.
    pub epochs: Vec<EpochStart>,
    /// The snapshots, ascending. If a crash interrupted [`Effect::InstallSnapshot`], the shell first finishes it.
    pub snapshots: Vec<OffsetAndEpoch>,
    /// The offset of each VotersRecord, ascending. In a snapshot, it is the offset of the last record that the snapshot
    /// contains: -1 for the snapshot from formatting.
    pub voters: Vec<(i64, VoterSet)>,
}

/// The state of a node in the current epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    Unattached(Unattached),
    Prospective(Ballot),
    Candidate(Ballot),
    Leader(Leader),
    Follower(Follower),
    Resigned(Resigned),
}

/// A node of the metadata quorum: a voter or an observer. See the [crate's documentation](crate).
#[derive(Clone, Debug)]
pub struct Machine {
    pub(crate) settings: Settings,
    pub(crate) started_ms: u64,
    pub(crate) uptime_ms: u64,
    pub(crate) random: Random,
    pub(crate) election: ElectionState,
    /// The election state that the shell has written or will write.
    pub(crate) recorded: ElectionState,
    pub(crate) role: Role,
    pub(crate) log: Log,
    pub(crate) voters: VoterHistory,
    /// All records below this offset are committed.
    pub(crate) high_watermark: i64,
    /// Records below this offset were committed before the restart.
    /// The node applies them only when a leader confirms them.
    pub(crate) stored_high_watermark: i64,
    /// Whether the shell is replacing the log by a snapshot.
    pub(crate) is_installing: bool,
    /// Whether a nominee with an older log needs the vote of this observer.
    /// Ends when this node hears from a leader, or leads.
    pub(crate) blocks_election: bool,
    pub(crate) silent_leader: Option<i32>,
    pub(crate) connections: Connections,
    pub(crate) effects: EffectQueue,
    pub(crate) fault: Option<Fault>,
}

impl Machine {
    /// Starts a node. Times are uptimes in milliseconds. Nodes need different seeds, so that they do not start
    /// elections at the same time.
    pub fn new(settings: Settings, loaded: StoredState, uptime_ms: u64, seed: u64) -> Machine {
        let log = Log::new(loaded.start_offset, loaded.end_offset, loaded.epochs, loaded.snapshots);
        let is_recovering = settings.is_controller && log.is_empty();
        let recorded = loaded.election.unwrap_or(ElectionState { is_recovering, ..ElectionState::default() });

        let mut machine = Machine {
            started_ms: uptime_ms,
            uptime_ms,
            random: Random::new(seed),
            election: recorded,
            recorded,
            role: Role::Unattached(Unattached { election_ms: u64::MAX }),
            // Snapshots contain only committed records.
            high_watermark: log.latest_snapshot().map_or(0, |id| id.offset),
            stored_high_watermark: loaded.stored_high_watermark,
            log,
            voters: VoterHistory::new(settings.voters.clone(), loaded.voters),
            is_installing: false,
            blocks_election: false,
            silent_leader: None,
            connections: Connections::default(),
            effects: EffectQueue::default(),
            fault: None,
            settings,
        };

        machine.start();
        machine.advance();
        machine.record_election();
        machine
    }

    /// Continues in the state that `quorum-state` describes.
    fn start(&mut self) {
        let ElectionState { epoch, leader_id, voted, .. } = self.election;
        let last_epoch = self.log.last().epoch;
        let was_candidate = leader_id.is_none() && voted == Some(self.key());

        if self.is_only_voter() {
            if last_epoch > epoch {
                self.election.enter(last_epoch);
            }
            self.become_prospective();
        } else if last_epoch > epoch {
            self.become_unattached(last_epoch);
        } else if leader_id == Some(self.key().id) || (was_candidate && last_epoch == epoch) {
            // This node led the epoch. It may have lost records that others have, so it must not write to this epoch
            // again.
            self.become_resigned(Vec::new());
        } else if was_candidate && self.is_electable() && !self.log.is_empty() {
            // With an empty log, the request would tell a recovering voter that the cluster is new.
            // This may no longer be true.
            self.resume_candidacy();
        } else if let Some(leader_id) = leader_id {
            self.become_follower(epoch, leader_id);
        } else {
            self.become_unattached(epoch);
        }
    }

    /// Processes an input. Then the shell must execute the effects from [`Machine::next_effect`].
    pub fn handle(&mut self, uptime_ms: u64, input: Input) {
        self.uptime_ms = self.uptime_ms.max(uptime_ms);
        match input {
            Input::Tick => {}
            Input::Received(token, request) => self.receive(token, request),
            Input::Answered(id, response) => self.answered(id, response),
            Input::StatePersisted => self.effects.persisted(),
            Input::Flushed(end) => self.flushed(end),
            Input::SnapshotCreated(id) => self.snapshot_created(id),
            Input::LogStartRaised(id) => self.log_start_raised(id),
            Input::SnapshotInstalled(id, voters) => self.snapshot_installed(id, voters),
            Input::Resign => self.resign(),
            Input::SilentLeader(id) => self.note_silence(id),
        }

        self.advance();
        self.record_election();
    }

    /// Appends a batch of the controller. Returns the offset of its first record and its epoch, or `None` if this node
    /// does not lead. The shell keeps the batch until the effect [`Append`](Effect::Append) with [`Content::Records`].
    pub fn append(&mut self, uptime_ms: u64, records: u32) -> Option<OffsetAndEpoch> {
        self.uptime_ms = self.uptime_ms.max(uptime_ms);
        let leads = matches!(&self.role, Role::Leader(leader) if !leader.is_resigning);
        if !leads || records == 0 {
            return None;
        }

        let epoch = self.election.epoch;
        let offset = self.append_batch(Content::Records(records));
        Some(OffsetAndEpoch { epoch, offset })
    }

    /// Returns the next effect, or `None` if there is none or all others wait until `quorum-state` is on disk.
    pub fn next_effect(&mut self) -> Option<Effect> {
        if self.has(Fault::AnswersBeforePersisting) {
            return self.effects.pop_without_waiting();
        }
        let leads_alone = self.is_only_voter();
        self.effects.pop(leads_alone)
    }

    /// The time of the next [`Input::Tick`], if there is one.
    pub fn next_tick_ms(&self) -> Option<u64> {
        if self.is_installing {
            return None;
        }

        let retry_ms = || self.connections.next_ready_ms(self.uptime_ms);
        let deadlines = match &self.role {
            Role::Unattached(unattached) => [Some(unattached.election_ms), retry_ms()],
            Role::Prospective(ballot) | Role::Candidate(ballot) => [Some(ballot.election_ms), retry_ms()],
            Role::Leader(leader) => [leader.next_deadline_ms(self.is_only_voter()), None],
            Role::Follower(follower) => [Some(follower.next_deadline_ms(self.uptime_ms)), retry_ms()],
            Role::Resigned(resigned) => [Some(resigned.election_ms), retry_ms()],
        };

        // A deadline in the past waits for a response.
        deadlines.into_iter().flatten().filter(|at_ms| (self.uptime_ms + 1..u64::MAX).contains(at_ms)).min()
    }

    /// The epoch, its leader, and the vote of this node.
    pub fn election(&self) -> ElectionState {
        self.election
    }

    /// Whether this node leads the current epoch.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns the name of the state in Kafka's metric `current-state`.
    pub fn state_name(&self) -> &'static str {
        match self.role {
            Role::Unattached(_) => "unattached",
            Role::Prospective(_) => "prospective",
            Role::Candidate(_) => "candidate",
            Role::Leader(_) => "leader",
            Role::Follower(_) if self.is_voter() => "follower",
            Role::Follower(_) => "observer",
            Role::Resigned(_) => "resigned",
        }
    }

    /// Whether this node is a voter according to the newest voter set.
    pub fn is_voter(&self) -> bool {
        self.voters.latest().contains(&self.key())
    }

    /// All records below this offset are committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Offset after the last record, and its epoch.
    pub fn log_end(&self) -> OffsetAndEpoch {
        self.log.last()
    }

    /// The newest voter set, which may be uncommitted.
    pub fn voters(&self) -> &VoterSet {
        self.voters.latest()
    }

    /// The level of `kraft.version`: 1 if the log contains the voters.
    pub fn kraft_version(&self) -> i16 {
        i16::from(self.voters.latest_offset().is_some())
    }

    pub(crate) fn key(&self) -> ReplicaKey {
        self.settings.node.key
    }

    /// Whether this node needs no other node to commit records.
    pub fn is_only_voter(&self) -> bool {
        self.voters.latest().len() == 1 && self.is_voter() && !self.is_copying()
    }

    /// Whether the tests switched on this fault.
    pub(crate) fn has(&self, fault: Fault) -> bool {
        cfg!(test) && self.fault == Some(fault)
    }

    /// Executes everything that is due: timeouts, and requests to other nodes.
    fn advance(&mut self) {
        // Repeat after each change of the role, because the new role can also have work that is due.
        while !self.is_installing {
            let role = discriminant(&self.role);
            match &self.role {
                Role::Unattached(_) => self.advance_unattached(),
                Role::Prospective(_) | Role::Candidate(_) => self.advance_nominee(),
                Role::Leader(_) => self.advance_leader(),
                Role::Follower(_) => self.advance_follower(),
                Role::Resigned(_) => self.advance_resigned(),
            }

            if discriminant(&self.role) == role {
                return;
            }
        }
    }

    /// Changes the state, and ignores the responses to requests of the previous state.
    pub(crate) fn enter(&mut self, role: Role) {
        let previous = std::mem::replace(&mut self.role, role);
        self.connections.reset();
        if let Role::Leader(leader) = previous {
            self.reject_waiting_requests(leader);
        }
    }

    pub(crate) fn election_timeout_ms(&mut self) -> u64 {
        let timeout_ms = self.settings.election_timeout_ms.max(1);
        self.uptime_ms + timeout_ms + self.random.below(timeout_ms)
    }

    /// Writes `quorum-state` if the election state has changed.
    fn record_election(&mut self) {
        if self.recorded != self.election {
            self.recorded = self.election;
            self.effects.push(Effect::PersistState(self.election));
        }
    }

    /// Adds an effect. The effects of a new election state follow it.
    pub(crate) fn effect(&mut self, effect: Effect) {
        // The state goes first. Otherwise a message could announce a vote that a crash erases, and this node could
        // vote twice in an epoch.
        self.record_election();
        self.effects.push(effect);
    }

    pub(crate) fn send(&mut self, to: Destination, request: Request) {
        // A late response to an earlier fetch could truncate the records that this request confirms.
        self.connections.forget_expired(self.uptime_ms);
        let id = self.connections.sent(to, self.uptime_ms + self.settings.request_timeout_ms);
        self.effect(Effect::Send(id, to, request));
    }

    pub(crate) fn respond(&mut self, token: Token, error: ErrorCode, body: ResponseBody) {
        self.respond_with(token, error, body, None);
    }

    pub(crate) fn respond_with(&mut self, token: Token, error: ErrorCode, body: ResponseBody, read: Option<Read>) {
        let epoch = self.election.epoch;
        // A recovering voter must not confirm a leader for another recovering voter.
        let leader_id = if self.is_recovering() { None } else { self.election.leader_id };
        self.effect(Effect::Respond(token, Response { error, epoch, leader_id, body }, read));
    }

    fn flushed(&mut self, end: OffsetAndEpoch) {
        self.log.flush(end);
        match self.role {
            Role::Leader(_) => self.commit(),
            Role::Follower(_) => self.follow_high_watermark(),
            _ => {}
        }
    }

    pub(crate) fn raise_high_watermark(&mut self, offset: i64) {
        assert!(offset > self.high_watermark, "the high watermark falls from {} to {offset}", self.high_watermark);
        assert!(
            offset <= self.log.end(),
            "records up to {offset} are committed, but the log ends at {}",
            self.log.end()
        );
        let flushed = self.log.flushed();
        assert!(offset <= flushed, "the high watermark {offset} is above the flushed end {flushed}");

        self.high_watermark = offset;
        self.effect(Effect::RaiseHighWatermark(offset));
    }
}
