//! Classic members in a consumer group. JoinGroup reconciles a member, SyncGroup returns its partitions, and a
//! heartbeat tells it when to join again. The member epoch is its generation, and it is never the leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use config::MigrationPolicy;
use protocol::messages::consumer_group_member_metadata_value::{ClassicMemberMetadata, ClassicProtocol};
use protocol::messages::consumer_protocol_assignment::TopicPartition;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use protocol::{ErrorCode, Uuid};

use super::describe::with_names;
use super::reconcile::MemberState;
use super::record::{Member, Partitions, of_topic, sorted};
use super::{ConsumerGroup, is_classic};
use crate::catalog::Catalog;
use crate::context::Context;
use crate::group::{CONSUMER, Joining, leave_each};
use crate::subscription::{decode_embedded, encode_assignment};
use crate::{Cause, LiveGroups};

impl LiveGroups {
    /// Handles a JoinGroup for a consumer group with members.
    pub(crate) fn join_as_classic_member(&mut self, joining: &Joining, context: &mut Context) {
        let request = &joining.request;
        let Some(group) = self.consumer_groups.get_mut(request.group_id.as_str()) else { return };
        let id: Arc<str> = match request.member_id.as_str() {
            "" => Uuid::from_random(joining.caller.random.to_be_bytes()).to_string().into(),
            known => known.into(),
        };

        let mut response = match group.join(&id, joining, context) {
            Ok(response) => response,
            Err(error @ ErrorCode::MemberIdRequired) => return joining.refuse(&id, error, context),
            Err(error) => return joining.refuse(&request.member_id, error, context),
        };

        // The last member of the consumer protocol was static, and has returned as a classic member.
        if group.is_stable()
            && let Some(classic) = self.downgrade(&request.group_id, &BTreeSet::new(), context)
        {
            response.protocol_name.clone_from(&classic.protocol);
        }
        context.reply_join(joining.token, response);
    }

    /// Handles a LeaveGroup for a consumer group. Administrators also remove members of the consumer protocol with it.
    pub(crate) fn leave_as_classic_member(
        &mut self,
        version: i16,
        request: LeaveGroupRequest,
        context: &mut Context,
    ) -> LeaveGroupResponse {
        let group_id = request.group_id.clone();
        let mut leaving = BTreeSet::new();
        let mut rebalance = None;
        let response = leave_each(version, request, |identity| {
            let group = self.consumer_groups.get(group_id.as_str()).ok_or(ErrorCode::UnknownMemberId)?;
            let id = group.find_leaving(identity)?;
            if rebalance.is_none() {
                rebalance = Some(group.caused_by(Cause::MemberLeft, &id).with_reason(identity.reason.as_deref()));
            }
            leaving.insert(id);
            Ok(())
        });

        if let Some(rebalance) = rebalance {
            self.remove_consumers(&group_id, &leaving, rebalance, context);
        }
        response
    }
}

impl ConsumerGroup {
    fn join(
        &mut self,
        id: &Arc<str>,
        joining: &Joining,
        context: &mut Context,
    ) -> Result<JoinGroupResponse, ErrorCode> {
        let request = &joining.request;
        self.check_join(id, joining, context)?;

        let first = request.protocols.first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        // The coordinator must not decode and sort a subscription that no record can hold.
        if first.metadata.len() > context.settings.batch_bytes_max {
            return Err(ErrorCode::UnknownServerError);
        }
        let subscription: ConsumerProtocolSubscription =
            decode_embedded(&first.metadata).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let owned = owned_partitions(&subscription, context.catalog);

        let (_, known) = self.predecessor(id, request.group_instance_id.as_deref());
        let member = Member {
            instance_id: request.group_instance_id.clone().or_else(|| known.instance_id.clone()),
            client_id: joining.caller.client_id.clone(),
            client_host: joining.caller.client_host.clone(),
            rebalance_timeout_ms: joining.rebalance_timeout_ms(),
            ..classic_member(subscription, request.session_timeout_ms, &joining.protocols())
        };

        let is_resubscribed = self.admit(id, &Arc::new(member), context).map_err(|rejection| rejection.code)?;
        self.update_target(context);
        self.reconcile(id, Some(&owned), is_resubscribed, context);

        self.renew_session(id, context);
        self.sessions.note_caller(id, &joining.caller, true, context);
        self.sessions.stop_rebalance_timeout(id);
        self.start_rebalance_timeout(id, context);

        Ok(JoinGroupResponse {
            member_id: id.to_string(),
            generation_id: self.assignment(id).epoch,
            protocol_type: Some(CONSUMER.to_owned()),
            protocol_name: Some(first.name.clone()),
            ..JoinGroupResponse::default()
        })
    }

    fn check_join(&self, id: &str, joining: &Joining, context: &Context) -> Result<(), ErrorCode> {
        let request = &joining.request;
        let instance_id = joining.request.group_instance_id.as_deref();
        if context.settings.consumer.migration_policy == MigrationPolicy::Disabled {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        self.check_capacity(id, instance_id, context).map_err(|rejection| rejection.code)?;

        // The classic members need a common protocol, so that the group can become classic again.
        let is_common = |name: &str| self.index.classic_protocols.of(name) == self.index.classic_members;
        if request.protocol_type != CONSUMER || !request.protocols.iter().any(|protocol| is_common(&protocol.name)) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        if joining.must_fetch_member_id() {
            return Err(ErrorCode::MemberIdRequired);
        }
        if instance_id.is_some() && !request.member_id.is_empty() {
            self.find(id, instance_id).map_err(|rejection| rejection.code)?;
        }
        Ok(())
    }

    pub fn sync(&mut self, request: SyncGroupRequest, context: &mut Context) -> Result<SyncGroupResponse, ErrorCode> {
        let (id, member) =
            self.find_classic(&request.member_id, request.group_instance_id.as_deref(), request.generation_id)?;
        let protocol = protocols_of(&member).first().ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let differs =
            |requested: &Option<String>, own: &str| requested.as_ref().is_some_and(|requested| requested != own);
        if differs(&request.protocol_type, CONSUMER) || differs(&request.protocol_name, &protocol.name) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        let assignment = self.assignment(&id);
        if assignment.epoch < self.saved.assignment_epoch() && assignment.state != MemberState::Unrevoked {
            self.start_rebalance_timeout(&id, context);
            return Err(ErrorCode::RebalanceInProgress);
        }

        self.sessions.stop_rebalance_timeout(&id);
        self.renew_session(&id, context);
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type,
            protocol_name: request.protocol_name,
            assignment: self.embedded_assignment(&id, &protocol.metadata, context.catalog),
            ..SyncGroupResponse::default()
        })
    }

    pub fn classic_heartbeat(&mut self, request: &HeartbeatRequest, context: &mut Context) -> Result<(), ErrorCode> {
        let (id, _) =
            self.find_classic(&request.member_id, request.group_instance_id.as_deref(), request.generation_id)?;

        self.renew_session(&id, context);
        self.update_target(context);
        if self.must_join(&id) {
            self.start_rebalance_timeout(&id, context);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// A member that waits for partitions joins only when all of them are free, because each JoinGroup can interrupt
    /// its work.
    fn must_join(&self, id: &str) -> bool {
        let assignment = self.assignment(id);
        let is_available =
            |partition| assignment.assigned.contains_key(partition) || self.index.holders.of(partition) == 0;
        if assignment.epoch < self.saved.assignment_epoch() {
            return true;
        }
        match assignment.state {
            MemberState::Stable => false,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => self.saved.targets.get(id).is_none_or(|target| target.iter().all(is_available)),
        }
    }

    fn find_classic(
        &self,
        id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(Arc<str>, Arc<Member>), ErrorCode> {
        let (id, member) = self.find(id, instance_id).map_err(|rejection| rejection.code)?;
        if !is_classic(&member) {
            Err(ErrorCode::UnknownMemberId)
        } else if self.assignment(&id).epoch != generation {
            Err(ErrorCode::IllegalGeneration)
        } else {
            Ok((id, member))
        }
    }

    /// Administrators can identify a static member by its instance id alone.
    fn find_leaving(&self, identity: &MemberIdentity) -> Result<Arc<str>, ErrorCode> {
        match identity.group_instance_id.as_deref() {
            Some(instance_id) if identity.member_id.is_empty() => {
                self.index.static_members.get(instance_id).cloned().ok_or(ErrorCode::UnknownMemberId)
            }
            instance_id => {
                self.find(&identity.member_id, instance_id).map(|(id, _)| id).map_err(|rejection| rejection.code)
            }
        }
    }

    /// Encodes the assigned partitions of a member in the version of its subscription.
    pub(super) fn embedded_assignment(&self, id: &str, subscription: &[u8], catalog: &Catalog) -> Bytes {
        let topics = with_names(self.assignment(id).assigned.keys().copied(), catalog).topic_partitions.into_iter();
        let topics = topics.map(|topic| TopicPartition { topic: topic.topic_name, partitions: topic.partitions });
        encode_assignment(
            &ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None },
            subscription,
        )
    }
}

/// Returns a member with the subscription and the protocols of a classic client.
pub(super) fn classic_member(
    subscription: ConsumerProtocolSubscription,
    session_timeout_ms: i32,
    protocols: &[JoinGroupRequestProtocol],
) -> Member {
    let mut names = BTreeSet::new();
    let unique = protocols.iter().filter(|protocol| names.insert(&protocol.name));
    let protocols =
        unique.map(|protocol| ClassicProtocol { name: protocol.name.clone(), metadata: protocol.metadata.clone() });

    Member {
        rack_id: subscription.rack_id.filter(|rack| !rack.is_empty()),
        subscribed_topic_names: sorted(subscription.topics),
        classic_member_metadata: Some(ClassicMemberMetadata {
            session_timeout_ms,
            supported_protocols: protocols.collect(),
        }),
        ..super::members::new_member()
    }
}

pub(super) fn protocols_of(member: &Member) -> &[ClassicProtocol] {
    member.classic_member_metadata.as_ref().map_or(&[], |classic| &classic.supported_protocols)
}

pub(super) fn owned_partitions(subscription: &ConsumerProtocolSubscription, catalog: &Catalog) -> Partitions {
    with_ids(subscription.owned_partitions.iter().map(|topic| (&topic.topic, &topic.partitions)), catalog)
}

/// Omits partitions that do not exist.
pub(super) fn with_ids<'a>(topics: impl Iterator<Item = (&'a String, &'a Vec<i32>)>, catalog: &Catalog) -> Partitions {
    let known = topics.filter_map(|(name, numbers)| {
        let topic = catalog.image.topics.by_name(name)?;
        Some(of_topic(topic.id, numbers).filter(|id| topic.partition(id.partition).is_some()))
    });
    known.flatten().collect()
}
