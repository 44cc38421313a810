//! ConsumerGroupHeartbeat: a member joins, stays or leaves.

use std::borrow::Cow;
use std::sync::Arc;

use config::keys::group::CONSUMER_HEARTBEAT_INTERVAL_MS;
use protocol::messages::consumer_group_heartbeat_response::{Assignment as AssignmentMessage, TopicPartitions};
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use protocol::{ApiError, ErrorCode, PartitionId, Uuid};

use super::members::{check_size, new_member};
use super::memory::member_bytes;
use super::reconcile::Assignment;
use super::record::{Member, Partitions, by_topic, of_topic, sorted};
use super::{ConsumerGroup, JOIN_EPOCH, STATIC_LEAVE_EPOCH, is_classic};
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::memory::group_bytes;
use crate::{Caller, Cause, GroupType, LiveGroups, Reply, rejection};

/// The decoded subscriptions of classic members can need this many times their memory.
const CONVERSION_FACTOR: usize = 16;

impl LiveGroups {
    /// Handles a heartbeat that has passed [`validate_heartbeat`](super::validate_heartbeat).
    pub(crate) fn consumer_heartbeat(
        &mut self,
        caller: &Caller,
        mut request: ConsumerGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Reply {
        if request.member_id.is_empty() && request.member_epoch == JOIN_EPOCH {
            request.member_id = Uuid::from_random(caller.random.to_be_bytes()).to_string();
        }

        // The coordinator must not sort and copy a list that no record can hold.
        let names = request.subscribed_topic_names.iter().flatten();
        if names.map(|name| name.len() + 1).sum::<usize>() > context.settings.batch_bytes_max {
            return Reply::ConsumerGroupHeartbeat(rejection::large_subscription().into(), None);
        }
        let owned_count: usize = request.topic_partitions.iter().flatten().map(|topic| topic.partitions.len()).sum();
        if owned_count > context.settings.batch_bytes_max / size_of::<i32>() {
            let message = "TopicPartitions contains more partitions than a member can own.";
            return Reply::ConsumerGroupHeartbeat(ApiError::truncated(ErrorCode::InvalidRequest, message).into(), None);
        }

        request.subscribed_topic_names = request.subscribed_topic_names.map(sorted);
        let reply = match request.member_epoch {
            JOIN_EPOCH => self.join_consumer_group(caller, &request, context),
            ..JOIN_EPOCH => self.leave_consumer_group(request, context),
            _ => self
                .consumer_group(&request.group_id, "Consumer group")
                .and_then(|group| group.heartbeat(caller, &request, context)),
        };
        reply.unwrap_or_else(|rejection| Reply::ConsumerGroupHeartbeat(rejection.into(), None))
    }

    /// Finds a group. Kafka's messages call an unknown group by different nouns.
    fn consumer_group(&mut self, group_id: &str, noun: &str) -> Result<&mut ConsumerGroup, ApiError> {
        if self.consumer_groups.contains_key(group_id) {
            return self.consumer_groups.get_mut(group_id).ok_or_else(|| ErrorCode::GroupIdNotFound.into());
        }
        Err(self.no_such_group(group_id, GroupType::Consumer, noun))
    }

    fn join_consumer_group(
        &mut self,
        caller: &Caller,
        request: &ConsumerGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<Reply, ApiError> {
        if matches!(self.type_of(&request.group_id), None | Some(GroupType::Classic)) {
            // A member that the group would reject must not create or convert it.
            let group_id = request.group_id.as_str().into();
            let member = updated(&new_member(), caller, request).into_owned();
            let converted = self.find(&request.group_id).map_or(0, AnyGroup::live_bytes) * CONVERSION_FACTOR;
            let bytes = group_bytes(GroupType::Consumer, &request.group_id) + member_bytes(&request.member_id, &member);
            check_size(&group_id, &request.member_id.as_str().into(), &Arc::new(member), context)?;
            if !context.ask_for_room(bytes + converted) {
                return Err(rejection::no_room());
            }

            self.create_consumer_group(group_id, request.instance_id.as_deref(), context)?;
            self.consumer_group(&request.group_id, "Consumer group")?.resume_rebalance(&request.member_id, context);
        }

        self.consumer_group(&request.group_id, "Consumer group")?.heartbeat(caller, request, context)
    }

    fn leave_consumer_group(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<Reply, ApiError> {
        let group = self.consumer_group(&request.group_id, "Group")?;
        let (id, _) = group.find(&request.member_id, request.instance_id.as_deref())?;

        if request.member_epoch == STATIC_LEAVE_EPOCH {
            group.suspend(&id, context);
        } else {
            let rebalance = group.caused_by(Cause::MemberLeft, &id);
            self.remove_consumers(&request.group_id, &[id].into(), rebalance, context);
        }

        let member_id = Some(request.member_id);
        let member_epoch = request.member_epoch;
        let response = ConsumerGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() };
        Ok(Reply::ConsumerGroupHeartbeat(response, None))
    }
}

impl ConsumerGroup {
    fn heartbeat(
        &mut self,
        caller: &Caller,
        request: &ConsumerGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<Reply, ApiError> {
        let (id, known) = self.identify(request, context)?;
        // Only held partitions matter.
        let is_held = |partition: &PartitionId| self.index.holders.of(partition) > 0;
        let owned: Option<Partitions> = owned(request).map(|partitions| partitions.filter(is_held).collect());
        let member = match updated(&known, caller, request) {
            Cow::Borrowed(_) => known.clone(),
            Cow::Owned(member) => Arc::new(member),
        };

        // A member with the previous epoch has missed a response, which may have contained its partitions.
        let is_behind = request.member_epoch != self.assignment(&id).epoch;
        let is_resubscribed = self.admit(&id, &member, context)?;
        self.update_target(context);

        // Another step would fence the member if it misses this response too, for example while a follower stalls.
        let must_catch_up = is_behind
            && request.member_epoch != JOIN_EPOCH
            && !is_resubscribed
            && self.assignment(&id).epoch < self.saved.assignment_epoch();
        if must_catch_up {
            self.start_rebalance_timeout(&id, context);
        }
        let has_new_partitions = !must_catch_up && self.reconcile(&id, owned.as_ref(), is_resubscribed, context);

        self.renew_session(&id, context);
        self.sessions.note_caller(&id, caller, request.member_epoch == JOIN_EPOCH, context);

        let regex = self.start_resolution(&member, context);
        let assignment = self.assignment(&id);
        let has_news = has_new_partitions || assignment.epoch != request.member_epoch;
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(id.to_string()),
            member_epoch: assignment.epoch,
            heartbeat_interval_ms: self.heartbeat_interval_ms(has_news || regex.is_some(), caller, context),
            assignment: (has_new_partitions || is_behind || is_full(request)).then(|| to_message(assignment)),
            ..Default::default()
        };
        Ok(Reply::ConsumerGroupHeartbeat(response, regex))
    }

    /// Returns the sender's id, and the member that the request updates.
    fn identify(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        context: &Context,
    ) -> Result<(Arc<str>, Arc<Member>), ApiError> {
        let member_id = request.member_id.as_str();
        let instance_id = request.instance_id.as_deref();
        self.check_capacity(member_id, instance_id, context)?;

        if request.member_epoch != JOIN_EPOCH {
            let (id, member) = self.find(member_id, instance_id)?;
            check_epoch(self.assignment(&id), request)?;
            return Ok((id, member));
        }

        let (known_id, member) = self.predecessor(member_id, instance_id);
        // A classic member cannot announce that it will return (KAFKA-17228).
        if *known_id != *member_id && !is_classic(&member) && self.assignment(&known_id).epoch != STATIC_LEAVE_EPOCH {
            return Err(rejection::unreleased_instance(member_id, instance_id.unwrap_or_default(), &known_id));
        }
        Ok((member_id.into(), member))
    }

    fn heartbeat_interval_ms(&self, has_news: bool, caller: &Caller, context: &Context) -> i32 {
        let configured = context.catalog.group_config(&self.id, CONSUMER_HEARTBEAT_INTERVAL_MS);
        let configured_ms = configured.unwrap_or(context.settings.consumer.heartbeat_interval_ms);
        // The group's own interval always applies, because librdkafka needs a longer timeout on a slow link.
        if configured.is_some() || (!has_news && self.is_stable() && !self.has_unresolved_regex()) {
            return configured_ms;
        }
        self.timing.short_interval_ms(has_news, configured_ms, caller, context)
    }
}

/// The partitions that the member reports, if the request contains the list.
fn owned(request: &ConsumerGroupHeartbeatRequest) -> Option<impl Iterator<Item = PartitionId>> {
    Some(request.topic_partitions.as_ref()?.iter().flat_map(|topic| of_topic(topic.topic_id, &topic.partitions)))
}

/// Accepts the previous epoch too if the member owns only assigned partitions: then it has missed a response.
fn check_epoch(assignment: &Assignment, request: &ConsumerGroupHeartbeatRequest) -> Result<(), ApiError> {
    let is_assigned = |partition| assignment.assigned.contains_key(&partition);
    let epoch = request.member_epoch;
    let is_behind = request.member_epoch < assignment.epoch;
    let has_missed_response = is_behind
        && epoch == assignment.previous_epoch
        && owned(request).is_some_and(|mut owned| owned.all(is_assigned));
    if epoch == assignment.epoch || has_missed_response {
        return Ok(());
    }

    let message = format!(
        "The consumer group member has a {} member epoch ({epoch}) than the one known by the group coordinator ({}). The member \
         must abandon all its partitions and rejoin.",
        if is_behind { "smaller" } else { "greater" },
        assignment.epoch
    );
    Err(ApiError::truncated(ErrorCode::FencedMemberEpoch, message))
}

/// Clients send all fields when they join, and after an error.
fn is_full(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.rebalance_timeout_ms != -1
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
        && request.topic_partitions.is_some()
}

/// Applies the fields that a request contains. Most heartbeats change nothing, and copy nothing.
fn updated<'a>(member: &'a Member, caller: &Caller, request: &ConsumerGroupHeartbeatRequest) -> Cow<'a, Member> {
    let mut updated = Cow::Borrowed(member);
    macro_rules! update {
        ($field:ident, $value:expr) => {
            if let Some(value) = $value.filter(|value| **value != member.$field) {
                updated.to_mut().$field.clone_from(value);
            }
        };
    }

    let given = |field| Some(field).filter(|field: &&Option<String>| field.is_some());
    update!(instance_id, given(&request.instance_id));
    update!(rack_id, given(&request.rack_id));
    update!(server_assignor, given(&request.server_assignor));
    update!(subscribed_topic_regex, given(&request.subscribed_topic_regex));
    update!(subscribed_topic_names, request.subscribed_topic_names.as_ref());
    update!(rebalance_timeout_ms, Some(&request.rebalance_timeout_ms).filter(|timeout_ms| **timeout_ms != -1));
    update!(client_id, Some(&caller.client_id));
    update!(client_host, Some(&caller.client_host));
    update!(classic_member_metadata, Some(&None));
    updated
}

fn to_message(assignment: &Assignment) -> AssignmentMessage {
    let topics = by_topic(assignment.assigned.keys().copied()).into_iter();
    AssignmentMessage {
        topic_partitions: topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions }).collect(),
    }
}
