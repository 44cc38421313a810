//! A member of a group with the consumer protocol (pure; KIP-848).
//! The coordinator computes the assignment and sends it in heartbeat responses.
//!
//! The member moves from its current assignment to its target: it revokes partitions, adds new ones, and reports the
//! result in the next heartbeat. Each step has an epoch.
//! The coordinator fences a member that falls behind, which then joins again.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions;
use protocol::messages::consumer_group_heartbeat_response::TopicPartitions;
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use protocol::{ErrorCode, PartitionId, TopicPartition, Uuid};
use tokio::time::Instant;

use super::exchange::{MemberRequest, MemberResponse};
use super::member::{BackgroundStep, Identity, Member, PollStep, TopicNames, View};
use crate::cluster::millis;
use crate::consumer::GroupOptions;
use crate::error::{ClientError, check};

/// The member epoch to join.
const JOINS: i32 = 0;
/// The member epoch to leave.
const LEAVES: i32 = -1;
/// The member epoch of a static member that leaves temporarily.
const LEAVES_FOR_NOW: i32 = -2;
/// How often to request the name of an unknown topic id again.
const NAME_LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// A group member that uses the consumer protocol.
#[derive(Debug)]
pub(super) struct ConsumerMember {
    member_id: String,
    remote_assignor: Option<String>,
    epoch: i32,
    owned: BTreeSet<PartitionId>,
    /// The target assignment, until the member has reached it.
    target: Option<Vec<TopicPartitions>>,
    /// Whether it has applied an assignment since it joined, even an empty one.
    has_assignment: bool,
    /// Whether it has revoked partitions and must now apply the rest of the assignment.
    has_revoked: bool,
    revoking: BTreeSet<PartitionId>,
    /// The partitions being assigned. `None` if the member lost them in the meantime.
    assigning: Option<BTreeSet<PartitionId>>,
    is_lost: bool,
    has_outstanding: bool,
    /// Whether the coordinator may know this member, so that it must leave the group.
    is_known: bool,
    /// Whether the next heartbeat must report the current partitions.
    must_report: bool,
    /// The subscription that the coordinator has received. `None` if that is uncertain.
    sent: Option<Subscribed>,
    due: Instant,
    /// The member sends nothing before this time.
    retry_at: Instant,
    name_lookup_due: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Subscribed {
    topics: Vec<String>,
    regex: Option<String>,
}

impl Subscribed {
    fn of(view: &View<'_>) -> Subscribed {
        // If the broker evaluates an expression, the request contains no names.
        let topics = if view.regex.is_some() { Vec::new() } else { view.topics.to_vec() };
        Subscribed { topics, regex: view.regex.map(str::to_owned) }
    }
}

impl ConsumerMember {
    /// Creates a member with this id, which must be unique.
    pub(super) fn new(id: Uuid, remote_assignor: Option<String>, now: Instant) -> ConsumerMember {
        ConsumerMember {
            member_id: id.to_string(),
            remote_assignor,
            epoch: JOINS,
            owned: BTreeSet::new(),
            target: None,
            has_assignment: false,
            has_revoked: false,
            revoking: BTreeSet::new(),
            assigning: None,
            is_lost: false,
            has_outstanding: false,
            is_known: false,
            must_report: false,
            sent: None,
            due: now,
            retry_at: now,
            name_lookup_due: now,
        }
    }

    /// Returns the next step from the current to the target assignment.
    fn reconcile(&mut self, names: &TopicNames, now: Instant) -> Option<PollStep> {
        let target = self.target.as_ref()?;
        let is_known = |topic: &&TopicPartitions| names.contains_key(&topic.topic_id);
        let unknown: Vec<Uuid> = target.iter().filter(|topic| !is_known(topic)).map(|topic| topic.topic_id).collect();
        if !unknown.is_empty() && self.name_lookup_due <= now {
            self.name_lookup_due = now + NAME_LOOKUP_INTERVAL;
            return Some(PollStep::LookUpNames(unknown));
        }

        let known: BTreeSet<PartitionId> = target.iter().filter(is_known).flat_map(id_partitions).collect();
        let gone: BTreeSet<PartitionId> = self.owned.difference(&known).copied().collect();
        if !gone.is_empty() {
            let partitions = named(&gone, names);
            self.revoking = gone;
            return Some(PollStep::Revoke(partitions));
        }

        // Each change ends with an assignment, even an empty one.
        if known == self.owned && self.has_assignment && !self.has_revoked {
            // A target with unknown topics stays, so that a later step can assign them.
            if unknown.is_empty() {
                self.target = None;
            }
            return None;
        }

        let new = known.difference(&self.owned).copied().collect();
        self.assigning = Some(known);
        Some(PollStep::Assign(named(&new, names)))
    }

    /// Creates a heartbeat with everything that the coordinator has not received yet.
    fn heartbeat(&mut self, view: &View<'_>) -> MemberRequest {
        let options = view.options;
        let subscribed = Subscribed::of(view);
        let is_new = self.sent.is_none();
        let has_new_topics = self.sent.as_ref().is_none_or(|sent| sent.topics != subscribed.topics);
        let has_new_regex = self.sent.as_ref().is_none_or(|sent| sent.regex != subscribed.regex);
        let owned = (is_new || self.must_report).then(|| owned_partitions(&self.owned));

        let request = ConsumerGroupHeartbeatRequest {
            group_id: options.group_id.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: options.instance_id.clone(),
            rebalance_timeout_ms: if is_new { millis(options.poll_interval_max) } else { -1 },
            subscribed_topic_names: has_new_topics.then(|| subscribed.topics.clone()),
            subscribed_topic_regex: if has_new_regex { subscribed.regex.clone() } else { None },
            server_assignor: if is_new { self.remote_assignor.clone() } else { None },
            topic_partitions: owned,
            ..ConsumerGroupHeartbeatRequest::default()
        };

        self.has_outstanding = true;
        self.is_known = true;
        self.must_report = false;
        self.sent = Some(subscribed);
        MemberRequest::ConsumerHeartbeat(request)
    }

    fn apply(&mut self, response: ConsumerGroupHeartbeatResponse, now: Instant) {
        if let Some(member_id) = response.member_id {
            self.member_id = member_id;
        }
        self.epoch = response.member_epoch;
        self.due = now + Duration::from_millis(u64::try_from(response.heartbeat_interval_ms).unwrap_or(0));
        if let Some(assignment) = response.assignment {
            self.target = Some(assignment.topic_partitions);
        }
    }

    /// Converts an error that ends the membership. A member that has not joined yet does not need to leave.
    fn refused(&mut self, error: ClientError) -> ClientError {
        self.is_known = self.epoch != JOINS;
        let is_unknown = matches!(error, ClientError::UnsupportedApi(_));
        if is_unknown || error.code() == Some(ErrorCode::UnsupportedVersion) {
            return ClientError::NoConsumerProtocol;
        }
        error
    }

    /// Leaves the group. Other members may have its partitions now. The next heartbeat joins again.
    fn lose(&mut self) {
        self.epoch = JOINS;
        self.target = None;
        self.assigning = None;
        self.sent = None;
        self.has_assignment = false;
        self.has_revoked = false;
        self.must_report = false;
        self.is_lost = !self.owned.is_empty();
    }
}

fn id_partitions(topic: &TopicPartitions) -> impl Iterator<Item = PartitionId> {
    topic.partitions.iter().map(|partition| PartitionId::new(topic.topic_id, *partition))
}

/// Converts topic ids to names. Skips topics with unknown names.
fn named(partitions: &BTreeSet<PartitionId>, names: &TopicNames) -> Vec<TopicPartition> {
    partitions
        .iter()
        .filter_map(|id| Some(TopicPartition::new(names.get(&id.topic_id)?.as_str(), id.partition)))
        .collect()
}

fn owned_partitions(owned: &BTreeSet<PartitionId>) -> Vec<OwnedPartitions> {
    let mut topics: Vec<OwnedPartitions> = Vec::new();
    for PartitionId { topic_id, partition } in owned {
        match topics.last_mut().filter(|last| last.topic_id == *topic_id) {
            Some(topic) => topic.partitions.push(*partition),
            None => topics.push(OwnedPartitions { topic_id: *topic_id, partitions: vec![*partition] }),
        }
    }
    topics
}

impl Member for ConsumerMember {
    fn next_step(&mut self, view: &View<'_>, names: &TopicNames, now: Instant) -> Result<PollStep, ClientError> {
        if self.is_lost {
            self.revoking.clone_from(&self.owned);
            return Ok(PollStep::DropLost(named(&self.owned, names)));
        }
        if self.has_outstanding {
            return Ok(PollStep::Wait(None));
        }

        // Send due heartbeats first: a step that cannot complete must not block a new assignment from the coordinator.
        let is_overdue = self.sent.is_none() || self.due <= now;
        if self.epoch > JOINS && is_overdue && self.retry_at <= now {
            return Ok(PollStep::Send(self.heartbeat(view)));
        }
        if let Some(step) = self.reconcile(names, now) {
            return Ok(step);
        }

        let has_news = self.must_report || self.sent.as_ref() != Some(&Subscribed::of(view));
        if self.retry_at <= now && (has_news || self.due <= now) {
            return Ok(PollStep::Send(self.heartbeat(view)));
        }

        let mut due = if has_news { self.retry_at } else { self.due.max(self.retry_at) };
        if self.target.is_some() {
            due = due.min(self.name_lookup_due);
        }
        Ok(PollStep::Wait(Some(due)))
    }

    fn background_step(&mut self, view: &View<'_>, now: Instant) -> Result<BackgroundStep, ClientError> {
        if self.has_outstanding || !self.needs_heartbeats() {
            return Ok(BackgroundStep::Wait(None));
        }
        let due = self.due.max(self.retry_at);
        Ok(if due <= now { BackgroundStep::Send(self.heartbeat(view)) } else { BackgroundStep::Wait(Some(due)) })
    }

    fn on_response(
        &mut self,
        response: MemberResponse,
        _options: &GroupOptions,
        now: Instant,
    ) -> Result<(), ClientError> {
        let MemberResponse::ConsumerHeartbeat(response) = response else { return Ok(()) };
        if let Err(error) = check(response.error_code, response.error_message.as_deref()) {
            return self.on_request_failed(error, now);
        }

        self.has_outstanding = false;
        self.apply(response, now);
        Ok(())
    }

    fn on_request_failed(&mut self, error: ClientError, retry_at: Instant) -> Result<(), ClientError> {
        self.has_outstanding = false;
        // The coordinator may or may not have received the last heartbeat, so the next one repeats everything.
        self.sent = None;
        match self.on_error(error) {
            Err(error) if error.is_retriable() => {
                self.retry_at = retry_at;
                Ok(())
            }
            Err(error) => Err(self.refused(error)),
            Ok(()) => Ok(()),
        }
    }

    fn on_error(&mut self, error: ClientError) -> Result<(), ClientError> {
        match error.code() {
            Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => self.lose(),
            // The response to a full heartbeat contains the current epoch.
            Some(ErrorCode::StaleMemberEpoch) => self.sent = None,
            _ => return Err(error),
        }
        Ok(())
    }

    fn on_revoked(&mut self) {
        for tp in std::mem::take(&mut self.revoking) {
            self.owned.remove(&tp);
        }
        self.has_revoked = !self.is_lost;
        // The member may have lost more partitions than it revoked.
        self.is_lost &= !self.owned.is_empty();
    }

    fn on_assigned(&mut self) -> bool {
        let Some(assigning) = self.assigning.take() else { return false };
        self.owned = assigning;
        self.has_assignment = true;
        self.has_revoked = false;
        self.must_report = true;
        true
    }

    fn identity(&self) -> Option<Identity> {
        if !self.needs_heartbeats() {
            return None;
        }
        Some(Identity { member_id: self.member_id.clone(), epoch: self.epoch, is_by_epoch: true })
    }

    fn is_stable(&self) -> bool {
        self.needs_heartbeats()
    }

    fn needs_heartbeats(&self) -> bool {
        self.epoch > JOINS
    }

    fn leave_request(&self, options: &GroupOptions) -> Option<MemberRequest> {
        if !self.is_known {
            return None;
        }

        let member_epoch = if options.instance_id.is_some() { LEAVES_FOR_NOW } else { LEAVES };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: options.group_id.clone(),
            member_id: self.member_id.clone(),
            member_epoch,
            instance_id: options.instance_id.clone(),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        Some(MemberRequest::ConsumerHeartbeat(request))
    }

    fn leave_group(&mut self) {
        self.is_known = false;
        self.lose();
    }
}

#[cfg(test)]
mod tests;
