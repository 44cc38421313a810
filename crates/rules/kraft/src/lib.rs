//! The consensus of the metadata log, as Kafka specifies it (KRaft: KIP-595, KIP-630, KIP-853 and KIP-996). Pure: it
//! does not use the clock, the disk, or sockets. Its nodes and those of Apache Kafka can form one quorum.
//!
//! A [`Machine`] is one node. The shell passes [`Input`]s to it, each with the current uptime. After each input, it
//! executes the effects from [`Machine::next_effect`] in order. The records stay in the shell: the machine knows only
//! their offsets, their epochs, and the voters.
//!
//! | input | meaning |
//! |---|---|
//! | [`Tick`](Input::Tick) | the time of [`Machine::next_tick_ms`] has come |
//! | [`Received`](Input::Received) | a request of another node or of a tool |
//! | [`Answered`](Input::Answered) | the response to a request, or its failure |
//! | [`StatePersisted`](Input::StatePersisted), [`Flushed`](Input::Flushed) | the disk has `quorum-state`, or all records below an offset |
//! | [`Machine::append`], [`Machine::log_voters`] | the controller appends a batch, or raises `kraft.version` |
//! | [`SnapshotCreated`](Input::SnapshotCreated), [`LogStartRaised`](Input::LogStartRaised) | this node wrote a snapshot, or deleted the records before it |
//! | [`SnapshotInstalled`](Input::SnapshotInstalled) | a fetched snapshot has replaced the log |
//! | [`Resign`](Input::Resign) | this node stops, or can no longer lead |
//! | [`SilentLeader`](Input::SilentLeader) | the shell has found that the leader answers nothing |
//!
//! | effect | action of the shell |
//! |---|---|
//! | [`PersistState`](Effect::PersistState) | write `quorum-state`. The next effects wait for it |
//! | [`Send`](Effect::Send), [`Respond`](Effect::Respond) | send a request or a response |
//! | [`Append`](Effect::Append), [`AppendFetched`](Effect::AppendFetched), [`Truncate`](Effect::Truncate) | change the log |
//! | [`RaiseHighWatermark`](Effect::RaiseHighWatermark) | apply the records below this offset, and answer their callers |
//! | [`WriteSnapshot`](Effect::WriteSnapshot), [`InstallSnapshot`](Effect::InstallSnapshot) | write a fetched snapshot, and replace the log by it |
//! | [`Report`](Effect::Report) | log a violation of the protocol |
//!
//! # States
//!
//! ```text
//!                            ┌──────────── no majority ────────────┐
//!                            v                                     │
//!  start ────────────> unattached ── election timeout ──> prospective ── majority of pre-votes ──> candidate ── majority ──> leader
//!                            │                                 ^   ^                                   │                        │
//!                       finds a leader                         │   └──────── election timeout ─────────┘               too few voters
//!                            v                                 │                                                     fetch, or it stops
//!                        follower ─────── fetch timeout ───────┘                                                                │
//!                                                                                                                               v
//!                       unattached <───────────────────────── election timeout, in a new epoch ───────────────────────────── resigned
//! ```
//!
//! Each node that hears of a newer epoch enters it: as a follower if it knows the leader, otherwise unattached.
//! Observers are normally unattached or followers. A node is a voter if the newest voter set in its log contains it,
//! even before this set is committed.
//!
//! # Rules
//!
//! - No message leaves a node before the epoch, the vote and the leader that it is based on are in `quorum-state`.
//!   Appends wait too, except if this node is the only voter: then it leads at once, and its first flush covers the
//!   first record of the epoch.
//! - A fetch from an offset promises that all records below it are on disk.
//!   The leader counts its own records in the same way.
//! - A node asks for votes only when its whole log is on disk.
//! - Records are committed when a majority of the voters has them, and a record of the leader's own epoch with them.
//! - A node never truncates committed records. If a leader asks for it, the node reports this and does not follow.
//! - A controller that starts with an empty disk is a recovering voter: it counts for no majority until it has copied
//!   the log. See the module `recovering`.
//! - The machine checks its most important properties in production: one vote and one leader in an epoch, epochs and
//!   the high watermark only rise.
//!
//! # Differences from Apache Kafka
//!
//! - A candidate with an empty log needs all voters.
//!   Apache Kafka needs a majority, and lets a voter with an empty disk vote at once.
//! - A voter whose removal is not committed can still become the leader.
//!   Otherwise two voters can block each other for ever.
//! - An observer starts an election if a nominee needs its vote but has an older log.
//!   It leads only until its log is committed.
//! - A node asks the voters in its log for the leader, in addition to its bootstrap servers.
//! - A leader that is no longer a voter resigns even if the request to remove it has timed out.
//! - A follower grants pre-votes as soon as its leader has resigned, as KAFKA-20895 proposes.
//! - A voter does not wait for its fetch timeout after two requests to its leader have failed in a row, or if the shell
//!   reports a silent leader. After that report, it also repeats rejected pre-votes and split votes early.
//! - An observer ignores a response with a newer epoch that has no leader yet.
//! - The high watermark never passes the records on the node's own disk.
//! - Messages that contradict the protocol are rejected and reported. Apache Kafka stops.
//!
//! # Tests
//!
//! `simulation::exhaustive` visits the states of three voters within small limits, and `simulation::schedules` runs
//! random schedules with crashes, slow and lost disks, partitions, changes of voters and snapshots: about 1,000 per
//! second on one core. `tests/nightly kraft` runs more.
//! Deliberate errors in the machine show that the schedules find such errors.

#![warn(clippy::missing_errors_doc)]

mod connections;
mod effects;
mod election_state;
mod fault;
mod fetches;
mod follower;
mod leader;
mod log;
mod machine;
pub mod messages;
mod nominee;
mod random;
mod recovering;
mod replica;
mod requests;
mod resigned;
mod settings;
mod silence;
#[cfg(test)]
mod simulation;
mod snapshots;
mod unattached;
mod voter_changes;
mod voter_checks;
mod voters;
mod votes;

pub use effects::{Content, Destination, Effect, Input, Read, RequestId, Token, Violation};
pub use election_state::ElectionState;
pub use leader::Progress;
pub use log::EpochStart;
pub use machine::{Machine, StoredState};
pub use replica::{OffsetAndEpoch, ReplicaKey};
pub use settings::Settings;
pub use voter_checks::VoterRefusal;
pub use voters::{KRaftVersions, Listener, Voter, VoterSet};
