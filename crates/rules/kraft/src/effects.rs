//! The inputs and effects of the machine.

use std::collections::VecDeque;

use crate::messages::{Request, Response};
use crate::{ElectionState, OffsetAndEpoch, VoterSet};

/// Identifies a request of this node, until its restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Identifies a received request. The shell chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Token(pub u64);

/// The receiver of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Destination {
    /// A node. Its address is in the voter set, in the announcement of the leader, or in the AddVoter request.
    Node(i32),
    /// An address of `controller.quorum.bootstrap.servers`, or of `controller.quorum.voters` if this setting is empty.
    BootstrapServer(usize),
}

/// An event outside the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The time of [`Machine::next_tick_ms`](crate::Machine::next_tick_ms) has come.
    Tick,
    /// Another node, or a tool, sent a request.
    Received(Token, Request),
    /// The response to a request, or `None` if the request failed.
    Answered(RequestId, Option<Response>),
    /// `quorum-state` is on disk.
    StatePersisted,
    /// The log is on disk up to this end, which it had when the flush began.
    Flushed(OffsetAndEpoch),
    /// This node wrote a snapshot of committed records.
    SnapshotCreated(OffsetAndEpoch),
    /// The shell deleted all records and snapshots before this snapshot.
    LogStartRaised(OffsetAndEpoch),
    /// The log consists of the fetched snapshot, with these voters, and is on disk.
    SnapshotInstalled(OffsetAndEpoch, Option<VoterSet>),
    /// Resign, because this node stops or can no longer lead.
    Resign,
    /// This leader has not answered the shell for a while. `None` ends the report.
    /// Until then, the shell fails requests to it at once.
    SilentLeader(Option<i32>),
}

/// An action of the shell.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Write `quorum-state`, then report [`Input::StatePersisted`].
    PersistState(ElectionState),
    /// Send a request, then report [`Input::Answered`].
    Send(RequestId, Destination, Request),
    /// Respond to a request. With [`Read`], add data to the response.
    Respond(Token, Response, Option<Read>),
    /// Append a batch as the leader, and report [`Input::Flushed`] when it is on disk.
    Append {
        /// Offset of the first record.
        base_offset: i64,
        /// Leader epoch.
        epoch: i32,
        /// The records.
        content: Content,
    },
    /// Append the batches of the response that was reported last, up to this offset.
    /// Report [`Input::Flushed`] when they are on disk.
    AppendFetched(i64),
    /// Remove all records from this offset on.
    Truncate(i64),
    /// All records below this offset are committed.
    RaiseHighWatermark(i64),
    /// Write the part of the response that was reported last to this snapshot.
    WriteSnapshot(OffsetAndEpoch),
    /// Replace the whole log by this snapshot, then report [`Input::SnapshotInstalled`].
    InstallSnapshot(OffsetAndEpoch),
    /// Log an error: another node violates the protocol, or lost data.
    Report(Violation),
}

impl Effect {
    /// Whether the effect changes only the log of this node.
    fn is_local(&self) -> bool {
        matches!(self, Effect::Append { .. } | Effect::RaiseHighWatermark(_))
    }
}

/// Data that the shell adds to a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Read {
    /// The batches from this offset on, including uncommitted ones.
    Batches(i64),
    /// The bytes of a snapshot from this position on. If there are none, the error is `POSITION_OUT_OF_RANGE`.
    Snapshot(OffsetAndEpoch, i64),
}

/// The records of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Content {
    /// The first batch of an epoch: a LeaderChange record.
    /// With a voter set, a KRaftVersion record and a VotersRecord follow.
    LeaderChange {
        /// Node ids of the voters.
        voters: Vec<i32>,
        /// Node ids of the voters that elected the leader.
        granting_voters: Vec<i32>,
        /// The voters, if the log does not contain them yet.
        voter_set: Option<VoterSet>,
    },
    /// A VotersRecord.
    Voters(VoterSet),
    /// A KRaftVersion record and the first VotersRecord: the log replaces `controller.quorum.voters`.
    KRaftVersion(VoterSet),
    /// The next batch that the shell passed to [`Machine::append`](crate::Machine::append), with this number of
    /// records.
    Records(u32),
}

impl Content {
    pub(crate) fn len(&self) -> i64 {
        match self {
            Content::LeaderChange { voter_set: Some(_), .. } => 3,
            Content::KRaftVersion(_) => 2,
            Content::LeaderChange { voter_set: None, .. } | Content::Voters(_) => 1,
            Content::Records(records) => i64::from(*records),
        }
    }

    /// The voters in the last record.
    pub(crate) fn voter_set(&self) -> Option<&VoterSet> {
        match self {
            Content::LeaderChange { voter_set, .. } => voter_set.as_ref(),
            Content::Voters(voters) | Content::KRaftVersion(voters) => Some(voters),
            Content::Records(_) => None,
        }
    }
}

/// A fact that contradicts the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Violation {
    /// Two nodes lead in the same epoch.
    TwoLeaders {
        /// The epoch.
        epoch: i32,
        /// Node ids.
        leaders: [i32; 2],
    },
    /// The leader does not have all committed records of this node.
    CommittedRecordsLost {
        /// The leader's records end or differ here.
        offset: i64,
        /// All records of this node below this offset are committed.
        high_watermark: i64,
    },
}

/// The effects that the shell has not executed yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct EffectQueue {
    waiting: VecDeque<Effect>,
    /// Whether the shell is writing `quorum-state`.
    persisting: bool,
}

impl EffectQueue {
    pub(crate) fn push(&mut self, effect: Effect) {
        self.waiting.push_back(effect);
    }

    /// Returns the next effect. While `quorum-state` is being written, all effects wait, or only messages if this node
    /// leads alone.
    pub(crate) fn pop(&mut self, leads_alone: bool) -> Option<Effect> {
        let next = match (self.persisting, leads_alone) {
            (false, _) => 0,
            (true, true) => self.waiting.iter().position(Effect::is_local)?,
            (true, false) => return None,
        };

        let effect = self.waiting.remove(next)?;
        self.persisting |= matches!(effect, Effect::PersistState(_));
        Some(effect)
    }

    /// Returns the next effect even while `quorum-state` is being written. Only a deliberate fault does this.
    pub(crate) fn pop_without_waiting(&mut self) -> Option<Effect> {
        self.waiting.pop_front()
    }

    pub(crate) fn persisted(&mut self) {
        self.persisting = false;
    }
}
