//! The rules of a partition's replica on one broker (pure): it leads the partition or follows its leader.
//!
//! A [`Replica`] decides. Its owner, the shell, has the log, the clock and the connections. It passes inputs to the
//! replica one at a time. After each input, it must execute all effects from [`Replica::next_effect`] in order.
//!
//! | input | when the shell calls it |
//! |---|---|
//! | [`Replica::role_changed`] | the metadata of the partition changed, or the broker started |
//! | [`Replica::broker_changed`] | the broker of another replica was registered, fenced or unfenced, or is shutting down |
//! | [`Replica::log_advanced`] | records of the log reached the disk, in any role; or the leader appended records that followers can read |
//! | [`Replica::follower_fetched`] | a follower sent a fetch request to this leader |
//! | [`Replica::isr_answered`] | the controller answered an AlterPartition request, or the request timed out |
//! | [`Replica::fetch_answered`] | the leader answered a fetch request of this follower, or the request timed out |
//! | [`Replica::gap_fetched`] | instead, if the log is compacted and the records of the answer lack an offset |
//! | [`Replica::truncated`] | the shell executed [`Effect::Truncate`], [`Effect::TruncateFully`] or [`Effect::StartNewCopy`] |
//! | [`Replica::commit_awaited`] | a request waits until the followers have its records |
//! | [`Replica::disk_measured`] | before each tick, if the log directory has finished a write since the last one |
//! | [`Replica::moves_unsupported`] | the controller does not understand [`Effect::MoveLeader`] |
//! | [`Replica::hand_over`], [`Replica::start_anew`] | the log has a corrupt range |
//! | [`Replica::directory_failed`] | the log directory is offline |
//! | [`Replica::configure`] | a setting changed |
//! | [`Replica::tick`] | at least twice in each `replica.lag.time.max.ms` |
//!
//! | effect | action of the shell |
//! |---|---|
//! | [`Effect::Fetch`] | include the partition in the next fetch request to this leader; this replaces the previous position |
//! | [`Effect::AppendFetched`] | append the records of the answer to the log before the next input |
//! | [`Effect::Truncate`] | remove the records at and above an offset |
//! | [`Effect::TruncateFully`] | remove all records, and continue the log at another offset |
//! | [`Effect::StartNewCopy`] | the same, to copy the leader's log again |
//! | [`Effect::RaiseLogStart`] | delete the records below an offset, as the leader did |
//! | [`Effect::RaiseHighWatermark`] | let consumers read up to this offset, and answer the producers that waited for it |
//! | [`Effect::AlterPartition`] | ask the controller to change the in-sync replicas (ISR) |
//! | [`Effect::MoveLeader`] | ask the controller for another leader |
//!
//! Records of producers do not pass through the replica.
//! The log appends them, and the replica learns its new end from the next input.
//!
//! # What the shell and the log must guarantee
//! - The leader handles the fetch requests of a follower in the order in which the follower sent them, and none twice.
//!   Fetch sessions ensure this. A late request could name records that the follower has truncated since, and the
//!   leader would count them.
//! - The shell reports each fetch request of a follower outside the ISR, even if its position is unchanged.
//!   Otherwise it cannot join.
//! - The log knows its leader epoch. Before the shell calls [`Replica::role_changed`], it changes the epoch of the log.
//!   From then on, the log rejects appends and truncations of older epochs.
//!   The offsets in the input therefore include all earlier appends.
//! - After a restart, the first metadata must include the new registration of the broker. The controller has then ended
//!   the leaderships of the previous process. Otherwise two different records could have the same offset and leader
//!   epoch.
//! - A leader that discards unflushed records below [`LogOffsets::end`] appends nothing more in that epoch, for the
//!   same reason.
//! - A truncation also removes the leader epochs that start at or above its offset, even if it removes no record.
//!
//! # When records are safe
//! A follower asks for the next record only after its own disk has the previous ones. Its fetch offset therefore tells
//! the leader what is on disk. The high watermark is the smallest end on disk of the leader and all in-sync replicas.
//! It rises only while the ISR has `min.insync.replicas` members (KIP-966), so a replica that leaves a smaller ISR has
//! all committed records and may lead later.
//!
//! The leader counts a replica as in sync as soon as it proposes it to the controller (KIP-497), and until the metadata
//! shows its removal.
//!
//! # Truncation below the high watermark
//! A leader lacks committed records after an unclean election, or if its disk has lost them, for example by a restored
//! snapshot. An eligible follower has missed no unclean election, so it keeps its records and asks to lead. Any other
//! follower waits for up to 10 minutes while the ELR has members, because by joining the ISR it would end their
//! eligibility. It then truncates, and the shell saves the records first.
//!
//! # Slow replicas
//! A follower that delays most confirmations leaves the ISR, if `min.insync.replicas` and at least two replicas remain.
//! A leader whose disk is much slower than its followers hands over.
//! `docs/internals/decisions/replication.md#one-bad-machine-harms-no-other` has the reasons.
//!
//! # The witness
//! While only one broker is in sync, a witness follows it from [`Replica::witness_start`] on, and joins the ISR.
//! [`WitnessPartition`] tells its shell when to create and to discard a log. If the last broker fails, the witness
//! leads until a returning broker has its records.
//!
//! # Tests
//! `tests/all/cluster` runs replicas with a simulated network, controller and logs: all schedules of a tiny cluster,
//! and random schedules with faults (3,000 a second on one core in a debug build).

#![warn(clippy::missing_errors_doc)]

mod divergence;
mod effect;
mod fetch;
mod follower;
mod handover;
mod isr;
mod leader;
mod log;
mod new_copy;
mod partition;
mod probation;
mod quota;
mod remote_replica;
mod replica;
mod requests;
mod slowness;
mod tier;
mod witness;

pub use effect::{Effect, IsrMember, LeaderMove, MoveReason};
pub use fetch::{FetchAnswer, FetchPosition, FollowerFetch};
pub use isr::AlteredIsr;
pub use log::{EpochEnd, LogOffsets, Now};
pub use new_copy::Gap;
pub use partition::{Broker, PartitionState, Settings};
pub use probation::Probation;
pub use quota::{Allowance, Quota};
pub use replica::Replica;
pub use tier::TierRange;
pub use witness::{FirstBatch, WitnessPartition};
