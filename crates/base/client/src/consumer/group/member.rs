//! The interface of a group member. A member decides on the next step and receives the result.
//! It uses neither sockets nor the clock.
//!
//! Some steps need the caller, who reads the partitions. The background task executes the others, so heartbeats
//! continue while the caller is busy.

use std::collections::BTreeMap;
use std::fmt;

use protocol::{TopicPartition, Uuid};
use tokio::time::Instant;

use super::exchange::{MemberRequest, MemberResponse};
use crate::consumer::GroupOptions;
use crate::consumer::subscription::Counts;
use crate::error::ClientError;

/// Topic names by id.
pub(super) type TopicNames = BTreeMap<Uuid, String>;

/// The input for a member's decisions.
#[derive(Clone, Copy, Debug)]
pub(super) struct View<'a> {
    pub(super) options: &'a GroupOptions,
    /// The subscribed topics, as far as known.
    pub(super) topics: &'a [String],
    /// The topic expression, if the broker evaluates it.
    pub(super) regex: Option<&'a str>,
}

/// The next step during a poll.
#[derive(Debug, PartialEq)]
pub(super) enum PollStep {
    /// Wait until this time, or for a response.
    Wait(Option<Instant>),
    /// Send this request to the coordinator.
    Send(MemberRequest),
    /// Look up the names of these topic ids.
    LookUpNames(Vec<Uuid>),
    /// Commit the offsets of these partitions if automatic commits are enabled, then stop reading them.
    Revoke(Vec<TopicPartition>),
    /// Stop reading these partitions without a commit: other members may have them already.
    DropLost(Vec<TopicPartition>),
    /// Start reading these partitions at their committed offsets.
    Assign(Vec<TopicPartition>),
}

/// The next step that does not need the caller.
#[derive(Debug, PartialEq)]
pub(super) enum BackgroundStep {
    /// Wait until this time, or for a change.
    Wait(Option<Instant>),
    /// Send this request to the coordinator.
    Send(MemberRequest),
    /// Look up the partition counts of these topics.
    CountPartitions(Vec<String>),
    /// The caller has exceeded `max.poll.interval.ms`: send this request to leave, if there is one, and ignore the
    /// response.
    Leave(Option<MemberRequest>),
}

/// The identity of a member in commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) member_id: String,
    /// The generation of a classic group, or the member epoch.
    pub(super) epoch: i32,
    /// Whether OffsetFetch requests must include the epoch.
    pub(super) is_by_epoch: bool,
}

/// A member of a group of either protocol.
pub(super) trait Member: fmt::Debug + Send + Sync {
    /// Returns the next step during a poll. The member assumes that the step is in progress until it receives the
    /// result.
    fn next_step(&mut self, view: &View<'_>, names: &TopicNames, now: Instant) -> Result<PollStep, ClientError>;

    /// Returns the next step that does not need the caller. Never returns [`BackgroundStep::Leave`].
    fn background_step(&mut self, view: &View<'_>, now: Instant) -> Result<BackgroundStep, ClientError>;

    /// Handles a response of the coordinator.
    fn on_response(
        &mut self,
        response: MemberResponse,
        options: &GroupOptions,
        now: Instant,
    ) -> Result<(), ClientError>;

    /// Handles a failed request, which may be retried at `retry_at`. Returns errors that do not concern the membership.
    fn on_request_failed(&mut self, error: ClientError, retry_at: Instant) -> Result<(), ClientError>;

    /// Handles the error of a commit or an offset lookup. Returns errors that do not concern the membership.
    fn on_error(&mut self, error: ClientError) -> Result<(), ClientError>;

    /// Receives the partition counts of the topics.
    fn set_partition_counts(&mut self, _counts: &Counts) -> Result<(), ClientError> {
        Ok(())
    }

    /// The subscription or the partition counts have changed.
    fn on_subscription_change(&mut self) {}

    /// The revoked or lost partitions are no longer read.
    fn on_revoked(&mut self);

    /// The assigned partitions can be read now. Returns false if the member has lost them in the meantime.
    fn on_assigned(&mut self) -> bool;

    /// Returns the identity for commits. `None` if it is not in the group.
    fn identity(&self) -> Option<Identity>;

    /// Whether no rebalance is in progress, so that the member may commit.
    fn is_stable(&self) -> bool;

    /// Whether the coordinator expects heartbeats from this member.
    fn needs_heartbeats(&self) -> bool;

    /// Returns the request to leave the group, if one is necessary.
    fn leave_request(&self, options: &GroupOptions) -> Option<MemberRequest>;

    /// Leaves the group on the client's side. The member has lost its partitions.
    fn leave_group(&mut self);
}
