//! ShareGroupHeartbeat: a member joins, stays or leaves.

use std::sync::Arc;

use config::keys::group::{SHARE_HEARTBEAT_INTERVAL_MS, SHARE_SESSION_TIMEOUT_MS};
use coordinator_runtime::Token;
use protocol::messages::share_group_heartbeat_response::{Assignment as AssignmentMessage, TopicPartitions};
use protocol::messages::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, ShareGroupTargetAssignmentMetadataValue,
};
use protocol::{ApiError, ErrorCode, PartitionId};

use super::memory::member_bytes;
use super::record::{Assignment, Member, texts_of};
use super::{ShareGroup, ShareRecord};
use crate::consumer::{Partitions, by_topic, sorted};
use crate::context::Context;
use crate::group::STRING_BYTES_MAX;
use crate::kind::AnyGroup;
use crate::rejection::{self, is_blank};
use crate::{Caller, Cause, LiveGroups, Rebalance};

/// A heartbeat with this epoch joins the group.
const JOIN_EPOCH: i32 = 0;
/// A heartbeat with this epoch leaves the group.
const LEAVE_EPOCH: i32 = -1;
/// The length of a UUID with hyphens, in UTF-16 units.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// Checks a heartbeat before it goes to the coordinator.
///
/// # Errors
/// `INVALID_REQUEST`.
pub fn validate_share_heartbeat(request: &ShareGroupHeartbeatRequest) -> Result<(), ApiError> {
    let has_topics = request.subscribed_topic_names.as_ref().is_some_and(|names| !names.is_empty());
    let checks = [
        (is_blank(&request.member_id), "MemberId can't be empty."),
        (request.member_id.encode_utf16().count() > MEMBER_ID_CHARS_MAX, "MemberId can't exceed 36 characters."),
        (is_blank(&request.group_id), "GroupId can't be empty."),
        (request.rack_id.as_deref().is_some_and(is_blank), "RackId can't be empty."),
        (request.member_epoch == JOIN_EPOCH && !has_topics, "SubscribedTopicNames must be set in first request."),
        (request.member_epoch < LEAVE_EPOCH, "MemberEpoch is invalid."),
    ];
    match checks.into_iter().find(|(has_failed, _)| *has_failed) {
        Some((_, message)) => Err(ApiError::truncated(ErrorCode::InvalidRequest, message)),
        None => Ok(()),
    }
}

impl LiveGroups {
    /// Handles a heartbeat that has passed [`validate_share_heartbeat`].
    pub(super) fn share_heartbeat(
        &mut self,
        token: Token,
        caller: &Caller,
        mut request: ShareGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<ShareGroupHeartbeatResponse, ApiError> {
        // The coordinator must not sort and copy a list that no record can hold.
        let names = request.subscribed_topic_names.iter().flatten();
        if names.map(|name| name.len() + 1).sum::<usize>() > context.settings.batch_bytes_max {
            return Err(rejection::large_subscription());
        }

        request.subscribed_topic_names = request.subscribed_topic_names.map(sorted);
        let group_id = request.group_id.as_str();
        match request.member_epoch {
            JOIN_EPOCH => self.with_share_group(group_id, context, |group, context| {
                group.heartbeat(token, caller, &request, context)
            }),
            ..JOIN_EPOCH => self.share_group(group_id, "Group")?.leave(&request, context),
            _ => self.share_group(group_id, "Share group")?.heartbeat(token, caller, &request, context),
        }
    }

    /// Removes a member of a share group if its session has expired.
    pub(crate) fn share_timer_fired(&mut self, group_id: &str, member_id: &Arc<str>, context: &mut Context) {
        if let Some(group) = self.share_groups.get_mut(group_id)
            && let Some(cause) = group.sessions.timer_fired(member_id, context)
        {
            group.remove(member_id, cause, context);
        }
    }
}

impl ShareGroup {
    fn heartbeat(
        &mut self,
        token: Token,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<ShareGroupHeartbeatResponse, ApiError> {
        let id = self.identify(request, context)?;
        // A member with the previous epoch has missed a response, which may have contained its partitions.
        let is_behind = request.member_epoch != self.saved.assignment(&id).epoch;

        let group_epoch = self.saved.group_epoch();
        self.update_member(&id, caller, request, context)?;
        self.follow_topics(context);
        self.initialize_partitions(token, group_epoch, context);
        self.update_target(context);

        let is_full = request.subscribed_topic_names.is_some();
        let has_new_partitions = self.reconcile(&id, is_full, context);
        self.renew_session(&id, context);
        self.sessions.note_caller(&id, caller, request.member_epoch == JOIN_EPOCH, context);

        let assignment = self.saved.assignment(&id);
        Ok(ShareGroupHeartbeatResponse {
            member_id: Some(id.to_string()),
            member_epoch: assignment.epoch,
            heartbeat_interval_ms: self.heartbeat_interval_ms(caller, context),
            assignment: (has_new_partitions || is_behind || is_full).then(|| to_message(&assignment.partitions)),
            ..Default::default()
        })
    }

    fn leave(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<ShareGroupHeartbeatResponse, ApiError> {
        let id = self.find(&request.member_id)?;
        self.remove(&id, Cause::MemberLeft, context);
        let member_id = Some(id.to_string());
        let member_epoch = LEAVE_EPOCH;
        Ok(ShareGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() })
    }

    fn find(&self, member_id: &str) -> Result<Arc<str>, ApiError> {
        let found = self.saved.members.get_key_value(member_id).map(|(id, _)| id.clone());
        found.ok_or_else(|| {
            let message = format!("Member {member_id} is not a member of group {}.", self.id);
            ApiError::truncated(ErrorCode::UnknownMemberId, message)
        })
    }

    /// Returns the id of a sender that may join or stay.
    fn identify(&self, request: &ShareGroupHeartbeatRequest, context: &Context) -> Result<Arc<str>, ApiError> {
        let found = self.find(&request.member_id);
        let members_max = context.settings.share.members_max;
        if found.is_err() && self.saved.members.len() >= members_max {
            let message = format!("The share group has reached its maximum capacity of {members_max} members.");
            return Err(ApiError::truncated(ErrorCode::GroupMaxSizeReached, message));
        }

        if request.member_epoch == JOIN_EPOCH {
            return Ok(found.unwrap_or_else(|_| request.member_id.as_str().into()));
        }
        let id = found?;
        check_epoch(self.saved.assignment(&id), request.member_epoch)?;
        Ok(id)
    }

    /// Stores a new or changed member, and starts a rebalance if its subscription has changed.
    fn update_member(
        &mut self,
        id: &Arc<str>,
        caller: &Caller,
        request: &ShareGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<(), ApiError> {
        let known = self.saved.members.get(id).map(Arc::as_ref);
        let Some(member) = updated(known, caller, request) else { return Ok(()) };

        // The decoder replaces each invalid byte of a text with three bytes.
        if texts_of(&member).map(String::len).chain([self.id.len()]).any(|bytes| bytes > STRING_BYTES_MAX) {
            return Err(rejection::invalid_text());
        }

        let cause = match known {
            None => Some(Cause::MemberJoined),
            Some(known) if known.subscribed_topic_names != member.subscribed_topic_names => {
                Some(Cause::SubscriptionChanged)
            }
            Some(_) => None,
        };

        let bytes = member_bytes(&member);
        let record = ShareRecord::Member(id.clone(), Some(Arc::new(member)));
        if !self.fits(&record, context) {
            return Err(rejection::large_subscription());
        }
        if !self.take_room(&record, bytes, context) {
            return Err(rejection::no_room());
        }

        self.write(record, context);
        if let Some(cause) = cause {
            self.rebalance(self.caused_by(cause, id), context);
        }
        Ok(())
    }

    fn caused_by(&self, cause: Cause, member_id: &str) -> Rebalance {
        match self.saved.members.get(member_id) {
            Some(member) => Rebalance::of_member(cause, member_id, &member.client_id, &member.client_host),
            None => Rebalance::new(cause),
        }
    }

    /// Gives a member the subscribed partitions of its target. Returns whether its partitions have changed.
    ///
    /// Only a request with the subscription can change them within an epoch.
    /// Otherwise the loss of the response would go unnoticed.
    fn reconcile(&mut self, id: &Arc<str>, is_full: bool, context: &mut Context) -> bool {
        let current = self.saved.assignment(id);
        let epoch = self.saved.assignment_epoch();
        if !is_full && current.epoch == epoch {
            return false;
        }
        let Some(member) = self.saved.members.get(id) else { return false };

        let is_subscribed = |partition: &&PartitionId| {
            let topic = context.catalog.image.topics.by_id(partition.topic_id);
            let names = &member.subscribed_topic_names;
            topic.is_some_and(|topic| names.binary_search_by(|name| name.as_str().cmp(&topic.name)).is_ok())
        };
        let next = Assignment {
            epoch,
            previous_epoch: if current.epoch == epoch { current.previous_epoch } else { current.epoch },
            partitions: self.saved.target(id).iter().filter(is_subscribed).copied().collect(),
        };

        let has_new_partitions = next.partitions != current.partitions;
        if next != *current {
            self.write(ShareRecord::Assignment(id.clone(), Some(Arc::new(next))), context);
        }
        has_new_partitions
    }

    fn remove(&mut self, id: &Arc<str>, cause: Cause, context: &mut Context) {
        let rebalance = self.caused_by(cause, id);
        self.write_member_tombstones(id, context);
        self.rebalance(rebalance, context);
        if self.is_empty() {
            let assignment_epoch = self.saved.group_epoch();
            let value = ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp: 0 };
            self.write(ShareRecord::AssignmentEpoch(Some(value)), context);
        }
    }

    pub(super) fn write_member_tombstones(&mut self, id: &Arc<str>, context: &mut Context) {
        for record in ShareRecord::member_tombstones(id) {
            self.write(record, context);
        }
        self.sessions.end(id, context);
    }

    pub(super) fn renew_session(&mut self, id: &Arc<str>, context: &mut Context) {
        let own_timeout_ms = context.catalog.group_config(&self.id, SHARE_SESSION_TIMEOUT_MS);
        self.sessions.renew(id, own_timeout_ms.unwrap_or(context.settings.share.session_timeout_ms), context);
    }

    /// The interval is short until the group has assigned all partitions. The group's own interval always applies.
    fn heartbeat_interval_ms(&self, caller: &Caller, context: &Context) -> i32 {
        let default_ms = context.settings.share.heartbeat_interval_ms;
        let is_waiting = self.is_assigning() || self.initialized_version != Some(context.catalog.version);
        match context.catalog.group_config(&self.id, SHARE_HEARTBEAT_INTERVAL_MS) {
            Some(own_ms) => own_ms,
            None if is_waiting => self.timing.short_interval_ms(false, default_ms, caller, context),
            None => default_ms,
        }
    }
}

/// Accepts the previous epoch too: then the member has missed a response.
fn check_epoch(assignment: &Assignment, epoch: i32) -> Result<(), ApiError> {
    let Assignment { epoch: known, previous_epoch: previous, .. } = *assignment;
    if epoch == known || (epoch < known && epoch == previous) {
        return Ok(());
    }

    let (size, addition) = if epoch > known {
        ("greater", String::new())
    } else {
        ("smaller", format!(", and it does not match the previous member epoch ({previous})"))
    };
    let message = format!(
        "The share group member has a {size} member epoch ({epoch}) than the one known by the group coordinator \
         ({known}){addition}. The member must abandon all its partitions and rejoin."
    );
    Err(ApiError::truncated(ErrorCode::FencedMemberEpoch, message))
}

/// Applies the fields that a request contains. Returns `None` if the member stays the same, as after most heartbeats.
fn updated(known: Option<&Member>, caller: &Caller, request: &ShareGroupHeartbeatRequest) -> Option<Member> {
    let rack_id = request.rack_id.as_ref().or_else(|| known?.rack_id.as_ref());
    let names = request.subscribed_topic_names.as_ref().or_else(|| Some(&known?.subscribed_topic_names))?;

    let is_same = |known: &Member| {
        (known.rack_id.as_ref(), &known.client_id, &known.client_host)
            == (rack_id, &caller.client_id, &caller.client_host)
            && (request.subscribed_topic_names.is_none() || *names == known.subscribed_topic_names)
    };
    if known.is_some_and(is_same) {
        return None;
    }

    Some(Member {
        rack_id: rack_id.cloned(),
        client_id: caller.client_id.clone(),
        client_host: caller.client_host.clone(),
        subscribed_topic_names: names.clone(),
    })
}

fn to_message(partitions: &Partitions) -> AssignmentMessage {
    let topics = by_topic(partitions.iter().copied()).into_iter();
    AssignmentMessage {
        topic_partitions: topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions }).collect(),
    }
}
