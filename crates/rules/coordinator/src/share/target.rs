//! The group epoch, and the target assignment for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::keys::group::SHARE_ASSIGNMENT_INTERVAL_MS;
use protocol::messages::{ShareGroupMetadataValue, ShareGroupTargetAssignmentMetadataValue};
use protocol::{PartitionId, Uuid};

use super::assignor::{self, Subscriber};
use super::{ShareGroup, ShareRecord};
use crate::consumer::Partitions;
use crate::context::Context;
use crate::memory::PARTITION_BYTES;
use crate::{Cause, GroupType, Notice, Rebalance};

impl ShareGroup {
    /// Starts a rebalance.
    pub(super) fn rebalance(&mut self, rebalance: Rebalance, context: &mut Context) {
        self.next_epoch(context);
        self.timing.note_epoch(context);
        self.last_rebalance = Some(context.report_rebalance(&self.id, GroupType::Share, rebalance));
    }

    /// Raises the group epoch. A rebalance needs further epochs while it initializes partitions.
    pub(super) fn next_epoch(&mut self, context: &mut Context) {
        let epoch = self.saved.group_epoch().saturating_add(1);
        let metadata_hash = self.metadata_hash(context);
        self.write(ShareRecord::GroupEpoch(Some(ShareGroupMetadataValue { epoch, metadata_hash })), context);
        self.hashed_version = Some(context.catalog.version);
    }

    fn stored_hash(&self) -> i64 {
        self.saved.group_epoch.as_ref().map_or(0, |value| value.metadata_hash)
    }

    fn metadata_hash(&self, context: &Context) -> i64 {
        if self.hashed_version == Some(context.catalog.version) {
            return self.stored_hash();
        }
        context.catalog.metadata_hash(self.topics.keys())
    }

    pub(super) fn is_assigning(&self) -> bool {
        self.saved.group_epoch() > self.saved.assignment_epoch()
    }

    /// Starts a rebalance if subscribed topics were created, deleted or extended.
    pub(super) fn follow_topics(&mut self, context: &mut Context) {
        if self.metadata_hash(context) != self.stored_hash() {
            self.rebalance(Rebalance::new(Cause::TopicsChanged), context);
        }
        self.hashed_version = Some(context.catalog.version);
    }

    /// Computes the target assignment if it is due.
    pub(super) fn update_target(&mut self, context: &mut Context) {
        let has_new_state = std::mem::take(&mut self.has_new_state);
        if has_new_state && !self.is_assigning() && self.has_unassigned(context) {
            self.next_epoch(context);
        }
        if self.is_assigning() && self.oversized_epoch != Some(self.saved.group_epoch()) && self.may_assign(context) {
            self.assign(context);
        }
    }

    fn has_unassigned(&self, context: &Context) -> bool {
        let assigned: Partitions = self.saved.targets.values().flat_map(|target| target.iter().copied()).collect();
        !self.assignable(context).is_subset(&assigned)
    }

    /// Returns the initialized partitions of the subscribed topics.
    fn assignable(&self, context: &Context) -> Partitions {
        let initialized = &self.saved.state_partitions().initialized;
        let topics = self.topics.keys().filter_map(|name| context.catalog.image.topics.by_name(name));
        let topics = topics.filter_map(|topic| initialized.get_key_value(&topic.id));
        topics.flat_map(|(id, (_, numbers))| numbers.iter().map(|number| PartitionId::new(*id, *number))).collect()
    }

    fn may_assign(&self, context: &Context) -> bool {
        let settings = &context.settings.share;
        let own_interval_ms = context.catalog.group_config(&self.id, SHARE_ASSIGNMENT_INTERVAL_MS);
        let interval_ms = own_interval_ms.unwrap_or(settings.assignment_interval_ms);
        let assigned_at_ms = self.saved.assignment_epoch.as_ref().map_or(0, |value| value.assignment_timestamp);
        let is_configured = own_interval_ms.is_some() || settings.is_assignment_interval_set;
        self.timing.may_assign(assigned_at_ms, interval_ms, is_configured, context)
    }

    fn assign(&mut self, context: &mut Context) {
        let assignment_epoch = self.saved.group_epoch();
        let targets = self.next_targets(context);
        let old_sizes = self.saved.targets.values().map(|target| target.len());
        if !context.take_target_room(old_sizes, targets.iter().map(|target| target.len()), PARTITION_BYTES) {
            return;
        }

        let targets = self.saved.members.keys().zip(targets);
        let changed = targets.filter(|(id, target)| self.saved.targets.get(*id).is_none_or(|old| **old != *target));
        let records: Vec<_> =
            changed.map(|(id, target)| ShareRecord::Target(id.clone(), Some(Arc::new(target)))).collect();
        if !records.iter().all(|record| self.fits(record, context)) {
            self.oversized_epoch = Some(assignment_epoch);
            return context.decision.send(Notice::TooLarge(self.id.clone()));
        }

        for record in records {
            self.write(record, context);
        }
        let value =
            ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp: context.now.wall_ms };
        self.write(ShareRecord::AssignmentEpoch(Some(value)), context);
    }

    /// Runs the assignor. Members with equal subscriptions share their list of topic ids.
    fn next_targets(&self, context: &Context) -> Vec<Partitions> {
        let topic_id = |name: &String| Some(context.catalog.image.topics.by_name(name)?.id);
        let mut subscriptions = BTreeMap::<_, Vec<Uuid>>::new();
        for names in self.saved.members.values().map(|member| &member.subscribed_topic_names) {
            subscriptions.entry(names).or_insert_with(|| names.iter().filter_map(topic_id).collect());
        }

        let members = self.saved.members.iter().map(|(id, member)| Subscriber {
            topics: &subscriptions[&member.subscribed_topic_names],
            target: self.saved.target(id),
        });
        assignor::assign(&self.assignable(context), &members.collect::<Vec<_>>())
    }
}
