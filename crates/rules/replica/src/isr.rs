//! The in-sync replicas, and the change that the leader proposes to the controller (KIP-497).

use protocol::ErrorCode;

use crate::IsrMember;

/// How long a request without an answer may still reach its receiver.
pub(crate) const REQUEST_LIFETIME_MS: i64 = 30_000;

/// The controller's answer to a successful AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AlteredIsr {
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The partition epoch after the change.
    pub partition_epoch: i32,
    /// The broker ids of the in-sync replicas.
    pub isr: Vec<i32>,
}

/// A change that the controller has not confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Proposal {
    /// A repeated request has the same broker epochs, because a new process of a member may have lost its records.
    members: Vec<IsrMember>,
    /// Number of the latest request with this proposal.
    request: u64,
    /// Whether an earlier request with this proposal got no answer.
    lost_request: bool,
}

/// The members of a request that got no answer. The controller may still accept it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct LostRequest {
    members: Vec<i32>,
    until_ms: i64,
}

/// What the leader does after the controller rejected a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// Send the same proposal again.
    Retry,
    /// Keep counting the proposal, and wait for newer metadata.
    AwaitMetadata,
    /// Return to the committed ISR: the controller did not change it.
    Withdraw,
}

impl Rejection {
    /// Only two errors prove that the partition epoch was right and that the controller changed nothing.
    pub(crate) fn of(error: ErrorCode) -> Rejection {
        match error {
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => Rejection::Withdraw,
            ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::NewLeaderElected
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition => Rejection::AwaitMetadata,
            _ => Rejection::Retry,
        }
    }
}

/// The in-sync replicas as the leader knows them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Isr {
    committed: Vec<i32>,
    proposal: Option<Proposal>,
    lost_request: Option<LostRequest>,
    /// Whether the controller rejected the last proposal. The next one waits for a tick or newer metadata.
    rejected: bool,
}

impl Isr {
    pub(crate) fn new(committed: Vec<i32>) -> Isr {
        Isr { committed, proposal: None, lost_request: None, rejected: false }
    }

    /// Returns the in-sync replicas that the controller has confirmed.
    pub(crate) fn committed(&self) -> &[i32] {
        &self.committed
    }

    /// Whether the controller may count this replica as in sync, now or after a request that is on its way.
    pub(crate) fn may_contain(&self, broker_id: i32) -> bool {
        let lost = self.lost_request.as_ref().map(|lost| &lost.members);
        self.committed.contains(&broker_id)
            || self.proposed().iter().any(|member| member.broker_id == broker_id)
            || lost.is_some_and(|members| members.contains(&broker_id))
    }

    /// Whether the leader may propose another change.
    pub(crate) fn can_propose(&self) -> bool {
        self.proposal.is_none() && !self.rejected
    }

    pub(crate) fn propose(&mut self, members: Vec<IsrMember>, request: u64) {
        assert!(self.can_propose(), "a new ISR is proposed before the last proposal is settled");
        self.proposal = Some(Proposal { members, request, lost_request: false });
    }

    /// Returns the proposed members. Empty if there is no proposal.
    pub(crate) fn proposed(&self) -> &[IsrMember] {
        self.proposal.as_ref().map_or(&[], |proposal| &proposal.members)
    }

    /// Whether this is the latest request, and the proposal is not settled yet.
    pub(crate) fn awaits(&self, request: u64) -> bool {
        self.proposal.as_ref().is_some_and(|proposal| proposal.request == request)
    }

    /// Sends the proposal again under another number.
    pub(crate) fn retry(&mut self, request: u64) {
        if let Some(proposal) = &mut self.proposal {
            proposal.request = request;
            proposal.lost_request = true;
        }
    }

    /// Returns to the committed ISR. If an earlier request got no answer, its members still count for a while.
    pub(crate) fn withdraw(&mut self, uptime_ms: i64) {
        self.rejected = true;
        let Some(proposal) = self.proposal.take() else { return };
        if !proposal.lost_request {
            return;
        }

        // The requests of earlier proposals can still arrive too.
        let mut members = self.lost_request.take().map_or_else(Vec::new, |lost| lost.members);
        members.retain(|id| proposal.members.iter().all(|member| member.broker_id != *id));
        members.extend(proposal.members.iter().map(|member| member.broker_id));
        self.lost_request = Some(LostRequest { members, until_ms: uptime_ms + REQUEST_LIFETIME_MS });
    }

    /// Allows new proposals after a rejection, and forgets lost requests that can no longer arrive.
    pub(crate) fn tick(&mut self, uptime_ms: i64) {
        self.rejected = false;
        self.lost_request.take_if(|lost| lost.until_ms <= uptime_ms);
    }

    /// Allows a new proposal, because a broker changed.
    pub(crate) fn broker_changed(&mut self) {
        self.rejected = false;
    }
}
