//! The group epoch and the target assignment.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::ApiError;
use protocol::messages::{StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataValue};

use super::assignor::{self, Worker, Workload};
use super::layout::Layout;
use super::memory::TASK_BYTES;
use super::settings::GroupSettings;
use super::topology::Topology;
use super::{StreamsGroup, StreamsRecord};
use crate::catalog::Catalog;
use crate::context::Context;
use crate::{Cause, GroupType, LiveGroups, Notice, Rebalance};

/// The validated topology epoch of a group whose topics are missing or have wrong sizes.
const NOT_VALIDATED: i32 = -1;

/// The layout of a group's topology for a version of the catalog.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    catalog_version: u64,
    metadata_hash: i64,
    pub layout: Result<Arc<Layout>, ApiError>,
}

impl LiveGroups {
    /// Ends the initial rebalance delay of a streams group.
    pub(crate) fn streams_delay_ended(&mut self, group_id: &str, context: &mut Context) {
        if let Some(group) = self.streams_groups.get_mut(group_id) {
            group.is_delayed = false;
            group.timing.note_record(context);
            group.update_target(context);
        }
    }
}

impl StreamsGroup {
    /// Returns the layout for the current topics. A group without a stored topology gets a new plan for each topology.
    pub(super) fn update_plan(&mut self, topology: &Topology, catalog: &Catalog) -> Result<Arc<Layout>, ApiError> {
        let previous = self.plan.take();
        let known = if self.saved.topology.is_some() { previous } else { None };
        let metadata_hash = match &known {
            Some(plan) if plan.catalog_version == catalog.version => plan.metadata_hash,
            _ => catalog.metadata_hash(topology.required_topics().into_iter()),
        };
        let layout = match known {
            Some(plan) if plan.metadata_hash == metadata_hash => plan.layout,
            _ => Layout::of(topology, &catalog.image).map(Arc::new),
        };
        self.plan.insert(Plan { catalog_version: catalog.version, metadata_hash, layout }).layout.clone()
    }

    pub(super) fn task_counts(&self) -> Option<&BTreeMap<Arc<str>, i32>> {
        self.plan.as_ref()?.layout.as_ref().ok()?.task_counts()
    }

    /// Whether all topics existed at the start of the group epoch.
    pub(super) fn is_ready(&self) -> bool {
        let epochs = self.saved.topology.as_ref().zip(self.saved.group_epoch.as_ref());
        epochs.is_some_and(|(topology, value)| topology.epoch() == value.validated_topology_epoch)
    }

    pub(super) fn is_assigning(&self) -> bool {
        self.saved.group_epoch() > self.saved.assignment_epoch()
    }

    pub(super) fn is_stable(&self) -> bool {
        !self.is_assigning() && self.index.stable_members.of(&self.saved.assignment_epoch()) == self.saved.members.len()
    }

    /// Starts a rebalance if a member has caused it, or if the topics or the settings have changed.
    /// The plan must be current.
    pub(super) fn update_epoch(&mut self, by_member: Option<Rebalance>, context: &mut Context) {
        let (Some(plan), Some(topology)) = (&self.plan, &self.saved.topology) else { return };
        let stored = self.saved.group_epoch.clone().unwrap_or_default();
        let current = StreamsGroupMetadataValue {
            metadata_hash: plan.metadata_hash,
            validated_topology_epoch: self.task_counts().map_or(NOT_VALIDATED, |_| topology.epoch()),
            last_assignment_configs: Some(GroupSettings::of(&self.id, context).assignment_configs()),
            ..stored
        };

        let has_same_topics = current.metadata_hash == stored.metadata_hash
            && current.validated_topology_epoch == stored.validated_topology_epoch;
        let rebalance = match by_member {
            Some(rebalance) => rebalance,
            None if !has_same_topics => Rebalance::new(Cause::TopicsChanged),
            None if current != stored => Rebalance::new(Cause::SettingsChanged),
            None => return,
        };
        self.next_epoch(current, rebalance, context);
    }

    pub(super) fn next_epoch(&mut self, value: StreamsGroupMetadataValue, rebalance: Rebalance, context: &mut Context) {
        let epoch = self.saved.group_epoch().saturating_add(1);
        self.write(StreamsRecord::GroupEpoch(Some(StreamsGroupMetadataValue { epoch, ..value })), context);
        self.timing.note_epoch(context);
        self.last_rebalance = Some(context.report_rebalance(&self.id, GroupType::Streams, rebalance));
    }

    /// The first member of an empty group waits for others, so that tasks do not restore their state twice.
    pub(super) fn start_delay(&mut self, context: &mut Context) {
        let delay_ms = GroupSettings::of(&self.id, context).initial_rebalance_delay_ms();
        if delay_ms > 0 && !self.is_delayed {
            self.is_delayed = true;
            context.set_timer(self.delay_timer(), delay_ms.into());
        }
    }

    /// Computes the target assignment if it is due. Otherwise returns the setting that delays it.
    pub(super) fn update_target(&mut self, context: &mut Context) -> Option<&'static str> {
        if self.is_delayed {
            return Some("initial rebalance delay");
        }
        if !self.is_assigning() || self.oversized_epoch == Some(self.saved.group_epoch()) {
            return None;
        }

        let (interval_ms, is_configured) = GroupSettings::of(&self.id, context).assignment_interval_ms();
        let assigned_at_ms = self.saved.assignment_epoch.as_ref().map_or(0, |value| value.assignment_timestamp);
        if !self.timing.may_assign(assigned_at_ms, interval_ms, is_configured, context) {
            return Some("assignment interval");
        }

        self.assign(context);
        None
    }

    fn assign(&mut self, context: &mut Context) {
        let replicas = usize::try_from(GroupSettings::of(&self.id, context).standby_replicas()).unwrap_or(0);
        let targets = assignor::assign(&self.workloads(), &self.workers(), replicas);
        let old_sizes = self.saved.targets.values().map(|target| target.len());
        if !context.take_target_room(old_sizes, targets.iter().map(|target| target.len()), TASK_BYTES) {
            return;
        }

        let targets = self.saved.members.keys().zip(targets);
        let changed = targets.filter(|(id, target)| self.saved.targets.get(*id).is_none_or(|old| **old != *target));
        let records: Vec<_> =
            changed.map(|(id, target)| StreamsRecord::Target(id.clone(), Some(Arc::new(target)))).collect();
        if !records.iter().all(|record| self.fits(record, context)) {
            self.oversized_epoch = Some(self.saved.group_epoch());
            return context.decision.send(Notice::TooLarge(self.id.clone()));
        }

        for record in records {
            self.write(record, context);
        }
        self.write_assignment_epoch(context.now.wall_ms, context);
    }

    pub(super) fn write_assignment_epoch(&mut self, assignment_timestamp: i64, context: &mut Context) {
        let value = StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch: self.saved.group_epoch(),
            assignment_timestamp,
        };
        self.write(StreamsRecord::AssignmentEpoch(Some(value)), context);
    }

    /// A group that is not ready has no tasks.
    fn workloads(&self) -> Vec<Workload> {
        let workload = |(id, task_count): (&Arc<str>, &i32)| {
            let is_stateful = !self.saved.topology.as_ref()?.subtopology(id)?.state_changelog_topics.is_empty();
            Some(Workload { subtopology: id.clone(), task_count: *task_count, is_stateful })
        };
        self.task_counts().into_iter().flatten().filter_map(workload).collect()
    }

    fn workers(&self) -> Vec<Worker<'_>> {
        let workers = self.saved.members.iter().map(|(id, member)| Worker {
            process_id: &member.process_id,
            assigned: &self.saved.assignment(id).assigned,
            target: self.saved.target(id),
            offsets: self.task_offsets.get(id).map_or(&[], |offsets| &offsets.current.list),
        });
        workers.collect()
    }
}
