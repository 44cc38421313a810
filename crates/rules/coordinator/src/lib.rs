//! The coordinator of one partition of `__consumer_offsets`, with its groups and committed offsets. Contains only pure
//! rules. The module [`transactions`] contains the coordinator of `__transaction_state`, and [`share_state`] that of
//! `__share_group_state`.
//!
//! [`GroupCoordinatorState`] is a replicated state of the [`coordinator_runtime`]. It supports committed offsets and
//! classic groups (JoinGroup, SyncGroup, Heartbeat, LeaveGroup), with static members (KIP-345) and member ids that are
//! assigned before joining (KIP-394). It also supports consumer groups (KIP-848), and converts groups between the two
//! protocols. Share groups (KIP-932) never convert.
//!
//! # Duties of the broker
//! The broker that leads a partition of `__consumer_offsets` runs one [`Coordinator`] for it. [`group_partition`]
//! returns the partition of a group. The broker rejects requests for groups of other partitions with `NOT_COORDINATOR`.
//!
//! - **Loading.** Create the coordinator with `Coordinator::new(GroupCoordinatorState::new(settings))`, and pass every
//!   batch of the log to [`Loader::feed`]. Log errors and skip those batches. Then call
//!   [`high_watermark`](coordinator_runtime::Runtime::high_watermark) and
//!   [`loaded`](coordinator_runtime::Runtime::loaded). Until then, the runtime rejects requests with
//!   `COORDINATOR_LOAD_IN_PROGRESS`, except heartbeats, which succeed.
//! - **Requests.** Send one [`Request`] for each group. Split OffsetFetch with [`offset_fetch_groups`], and join the
//!   replies with [`offset_fetch_response`]. Split DescribeGroups and DeleteGroups too; DeleteGroups ignores duplicate
//!   groups. Send ListGroups to all partitions. The broker handles throttle times, authorization, topic ids, and
//!   unknown topics and partitions in OffsetDelete.
//! - **Effects.** The documentation of [`coordinator_runtime`] explains them. For
//!   [`Effect::Append`](coordinator_runtime::Effect::Append), append the batches from [`to_batches`] with acks=all, and
//!   report the last offset of the last batch. If encoding or appending fails, call
//!   [`append_failed`](coordinator_runtime::Runtime::append_failed).
//!   [`Effect::Reply`](coordinator_runtime::Effect::Reply) contains a reply for the version of the request.
//!   For [`Effect::Reload`](coordinator_runtime::Effect::Reload), call [`reset`](coordinator_runtime::Runtime::reset)
//!   and load the log again.
//! - **Consumer groups.** Check each heartbeat with [`validate_heartbeat`], and resolve the regular expression in its
//!   reply. Pass each new metadata image to [`GroupCoordinatorState::set_image`]. Log and count each [`Notice`].
//! - **Share groups.** Check each heartbeat with [`validate_share_heartbeat`]. Execute each [`StateChange`] in a notice
//!   or a reply, and report its outcome. If DeleteGroups returns a change, repeat the request after the change has
//!   succeeded.
//! - **Streams groups** (KIP-1071). Check each heartbeat with [`validate_streams_heartbeat`], and create the
//!   [`MissingTopics`] in its reply.
//! - **New partitions.** Before a new image, pass each [`Growth`] to [`GroupCoordinatorState::note_growths`] and in a
//!   [`Request::TopicsGrown`].
//! - **Logs.** Answer each [`Notice::NeedsLogs`] with a [`Request::LogsFound`]. Before a member gets its assignment, do
//!   the same for [`GroupCoordinatorState::unstarted_partitions`].
//! - **Memory.** Call [`GroupCoordinatorState::set_room`] before a request, and count the [`SizeChanges`] after each
//!   input.
//! - **Timers.** Each partition has one timer, set by [`Effect::SetTimer`](coordinator_runtime::Effect::SetTimer).
//! - **Stopping.** Call [`resign`](coordinator_runtime::Runtime::resign) with `NOT_COORDINATOR`, or with
//!   `COORDINATOR_NOT_AVAILABLE` when the broker stops.
//!
//! A lost connection needs no input: the broker drops the reply, and the session expires.
//!
//! # Differences from Apache Kafka 4.3
//! - If a member sends JoinGroup or SyncGroup while its previous request waits, the previous one fails with
//!   `REBALANCE_IN_PROGRESS`. Kafka never responds to it.
//! - After a failed append, all waiting requests of the partition fail, and the coordinator reloads the log. Members
//!   continue with the last generation in the log. Kafka reverts only the one change.
//! - OffsetFetch, DescribeGroups and ListGroups wait for earlier writes until a commit times out. After that,
//!   OffsetFetch returns the replicated offsets, and the other two can show uncommitted changes.
//! - Groups start at offset 0 of new partitions, and the coordinator can withhold partitions: see
//!   `docs/internals/decisions/consumer-groups.md#withheld-partitions`.
//! - Groups start at the end of empty partitions, and offsets stay while their topics keep records.
//! - `docs/internals/decisions/consumer-groups.md` lists the differences of consumer groups.
//! - `docs/internals/decisions/share-groups.md#members` lists the differences of share groups.
//! - `docs/internals/decisions/consumer-groups.md#streams-groups` lists the differences of streams groups.

#![warn(clippy::missing_errors_doc)]

pub mod share_state;
pub mod transactions;

mod catalog;
mod collision;
mod consumer;
mod context;
mod counts;
mod group;
mod kind;
mod log;
mod memory;
mod notice;
mod offsets;
mod partition;
mod rebalance_timing;
mod record;
mod rejection;
mod request;
mod reservation;
mod sessions;
mod settings;
mod share;
mod state;
mod streams;
mod subscription;
mod summary;
mod withholding;

pub use collision::application_name;
pub use consumer::{ConsumerRecord, TopicRegex, validate_heartbeat};
pub use log::{Loader, LogRecord, to_batches};
pub use memory::SizeChanges;
pub use notice::{Cause, GroupType, Notice, Rebalance};
pub use offsets::{
    Growth, LogQuery, LogReport, LogState, Offsets, offset_fetch_groups, offset_fetch_response,
    txn_offset_commit_request, txn_offset_commit_response,
};
pub use partition::group_partition;
pub use record::{CommittedOffset, Record};
pub use request::{Caller, Reply, Request, client_host};
pub use reservation::{Denial, Reservation};
pub use settings::Settings;
pub use share::{
    ShareRecord, ShareReply, ShareRequest, StateAction, StateChange, TopicChange, validate_share_heartbeat,
};
pub use state::{GroupCoordinatorState, LiveGroups, SavedGroup, Timer};
pub use streams::{MissingTopics, StreamsRecord, StreamsStatus, validate_streams_heartbeat};
pub use summary::{GroupSummary, MemberSummary};
pub use withholding::{SKIP_CLAIM_OFFSET, SKIP_MEMBER_ID, SKIP_RELEASE_OFFSET, withheld_share_partitions};

/// The coordinator of one partition of `__consumer_offsets`.
pub type Coordinator = coordinator_runtime::Runtime<GroupCoordinatorState>;
