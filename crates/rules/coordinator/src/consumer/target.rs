//! The group epoch, and the target assignment for it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use config::Assignor;
use config::keys::group::CONSUMER_ASSIGNMENT_INTERVAL_MS;
use protocol::messages::{ConsumerGroupMetadataValue, ConsumerGroupTargetAssignmentMetadataValue};

use super::assignor::{self, Spec, Subscriber};
use super::record::{ConsumerRecord, Member, Partitions};
use super::{ConsumerGroup, fits, regex_of};
use crate::context::Context;
use crate::memory::PARTITION_BYTES;
use crate::{Cause, GroupType, Notice, Rebalance, Settings};

impl ConsumerGroup {
    /// Starts a rebalance.
    pub(super) fn next_epoch(&mut self, rebalance: Rebalance, context: &mut Context) {
        self.write_group_epoch(self.saved.group_epoch().saturating_add(1), context);
        self.interrupted_rebalance = None;
        self.last_rebalance = Some(context.report_rebalance(&self.id, GroupType::Consumer, rebalance));
    }

    pub(super) fn write_group_epoch(&mut self, epoch: i32, context: &mut Context) {
        let metadata_hash = self.metadata_hash(context);
        self.write(ConsumerRecord::GroupEpoch(Some(ConsumerGroupMetadataValue { epoch, metadata_hash })), context);
        self.hashed_version = Some(context.catalog.version);
        self.timing.note_epoch(context);
    }

    /// Starts a rebalance if a crash has kept the records of members, but not the group epoch that followed them.
    ///
    /// Otherwise classic members with a higher epoch would never join again, and a new member would never get a target.
    pub(super) fn restore_epoch(&mut self, context: &mut Context) {
        let group_epoch = self.saved.group_epoch();
        let highest = self.saved.assignments.values().map(|assignment| assignment.epoch).fold(group_epoch, i32::max);
        let lacks_target = |(id, member): (&Arc<str>, &Arc<Member>)| {
            !member.subscribed_topic_names.is_empty() && !self.saved.targets.contains_key(id)
        };
        if highest > group_epoch || (!self.is_assigning() && self.saved.members.iter().any(lacks_target)) {
            self.write_group_epoch(highest.saturating_add(1), context);
        }
    }

    fn stored_hash(&self) -> i64 {
        self.saved.group_epoch.as_ref().map_or(0, |value| value.metadata_hash)
    }

    fn metadata_hash(&self, context: &Context) -> i64 {
        if self.hashed_version == Some(context.catalog.version) {
            return self.stored_hash();
        }
        context.catalog.metadata_hash(self.index.topics.keys())
    }

    pub(super) fn is_assigning(&self) -> bool {
        self.saved.group_epoch() > self.saved.assignment_epoch()
    }

    pub(super) fn is_stable(&self) -> bool {
        !self.is_assigning() && self.index.stable_members.of(&self.saved.assignment_epoch()) == self.saved.members.len()
    }

    /// The assignor that most members request. The order in `group.consumer.assignors` breaks ties.
    pub(super) fn assignor(&self, settings: &Settings) -> Assignor {
        let offered = settings.consumer.assignors.iter().copied();
        offered.min_by_key(|assignor| Reverse(self.index.assignors.of(assignor.name()))).unwrap_or(Assignor::Uniform)
    }

    /// Follows changes of the subscribed topics, and computes the target assignment if it is due.
    pub(super) fn update_target(&mut self, context: &mut Context) {
        if let Some(rebalance) = self.interrupted_rebalance.take() {
            self.next_epoch(rebalance, context);
        } else if self.metadata_hash(context) != self.stored_hash() {
            self.next_epoch(Rebalance::new(Cause::TopicsChanged), context);
        }
        self.hashed_version = Some(context.catalog.version);

        if self.is_assigning() && self.oversized_epoch != Some(self.saved.group_epoch()) && self.may_assign(context) {
            self.assign(context);
        }
    }

    fn may_assign(&self, context: &Context) -> bool {
        let settings = &context.settings.consumer;
        let own_interval_ms = context.catalog.group_config(&self.id, CONSUMER_ASSIGNMENT_INTERVAL_MS);
        let interval_ms = own_interval_ms.unwrap_or(settings.assignment_interval_ms);
        let assigned_at_ms = self.saved.assignment_epoch.as_ref().map_or(0, |value| value.assignment_timestamp);
        let is_configured = own_interval_ms.is_some() || settings.is_assignment_interval_set;
        self.timing.may_assign(assigned_at_ms, interval_ms, is_configured, context)
    }

    fn assign(&mut self, context: &mut Context) {
        let assignment_epoch = self.saved.group_epoch();
        let mut targets = assignor::assign(self.assignor(context.settings), &self.spec(context));
        let withheld = self.trim_targets(&mut targets, context);

        let old_sizes = self.saved.targets.values().map(|target| target.len());
        if !context.take_target_room(old_sizes, targets.iter().map(|target| target.len()), PARTITION_BYTES) {
            return;
        }

        let targets = self.saved.members.keys().zip(targets);
        let changed = targets.filter(|(id, target)| self.saved.targets.get(*id).is_none_or(|old| **old != *target));
        let records: Vec<_> =
            changed.map(|(id, target)| ConsumerRecord::Target(id.clone(), Some(Arc::new(target)))).collect();
        if !records.iter().all(|record| fits(&self.id, record, context)) {
            self.oversized_epoch = Some(assignment_epoch);
            return context.decision.send(Notice::TooLarge(self.id.clone()));
        }

        for record in records {
            self.write(record, context);
        }
        self.withholding.withhold(&self.id, withheld, context);

        let value =
            ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp: context.now.wall_ms };
        self.write(ConsumerRecord::AssignmentEpoch(Some(value)), context);
    }

    /// Builds the input of the assignor. Members with equal subscriptions share their list of topics.
    fn spec(&self, context: &Context) -> Spec<'_> {
        static NO_TARGET: Partitions = Partitions::new();
        let existing =
            self.index.topics.keys().filter_map(|name| Some((name, context.catalog.image.topics.by_name(name)?)));
        let mut spec = Spec::default();
        let mut positions = BTreeMap::new();
        let mut subscriptions = BTreeMap::new();
        for (name, topic) in existing {
            positions.insert(name, spec.topics.len());
            spec.topics.push((topic.id, self.assignable_count(topic, context)));
        }

        for (id, member) in &self.saved.members {
            let key = (&member.subscribed_topic_names, regex_of(member));
            let subscription = *subscriptions.entry(key).or_insert_with(|| {
                spec.subscriptions.push(self.topic_positions(member, &positions));
                spec.subscriptions.len() - 1
            });
            let target = self.saved.targets.get(id).map_or(&NO_TARGET, Arc::as_ref);
            spec.members.push(Subscriber { instance_id: member.instance_id.as_deref(), subscription, target });
        }
        spec
    }

    fn topic_positions(&self, member: &Member, positions: &BTreeMap<&String, usize>) -> Vec<usize> {
        let names = member.subscribed_topic_names.iter().chain(self.resolved_topics(member).unwrap_or_default());
        let mut topics: Vec<usize> = names.filter_map(|name| positions.get(name).copied()).collect();
        topics.sort();
        topics.dedup();
        topics
    }
}
