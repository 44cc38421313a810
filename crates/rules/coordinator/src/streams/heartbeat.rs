//! StreamsGroupHeartbeat: a member joins, stays or leaves.

use std::sync::Arc;

use protocol::ApiError;
use protocol::messages::streams_group_heartbeat_response::{Status, TaskIds};
use protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::admission::Admission;
use super::layout::Layout;
use super::reconcile::roles;
use super::settings::GroupSettings;
use super::task::to_lists;
use super::{JOIN_EPOCH, STATIC_LEAVE_EPOCH, StreamsGroup, StreamsRecord, StreamsStatus};
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::{Caller, Cause, GroupType, LiveGroups, MissingTopics, Reply};

/// From this version on, clients know the status for missing client tags.
const MISSING_TAGS_FROM: i16 = 1;

/// A heartbeat with its sender.
pub(crate) struct Heartbeat {
    pub version: i16,
    pub caller: Caller,
    pub request: StreamsGroupHeartbeatRequest,
}

impl LiveGroups {
    /// Handles a heartbeat that has passed [`validate_streams_heartbeat`](super::validate_streams_heartbeat).
    pub(crate) fn streams_heartbeat(&mut self, heartbeat: Heartbeat, context: &mut Context) -> Reply {
        let group_id = heartbeat.request.group_id.as_str();
        let epoch = heartbeat.request.member_epoch;
        let is_free =
            self.find(group_id).is_none_or(|group| group.group_type() == GroupType::Classic && group.is_empty());

        let result = match self.streams_groups.get_mut(group_id) {
            Some(group) if epoch < JOIN_EPOCH => {
                group.leave(heartbeat.request, context).map(|response| (response, None))
            }
            Some(group) => group.heartbeat(heartbeat, context),
            None if epoch == JOIN_EPOCH && is_free => self.create_streams_group(heartbeat, context),
            None => {
                Err(self.no_such_group(group_id, GroupType::Streams, if epoch < 0 { "Group" } else { "Streams group" }))
            }
        };

        let (response, missing_topics) = result.unwrap_or_else(|rejection| (rejection.into(), None));
        Reply::StreamsGroupHeartbeat(response, missing_topics)
    }

    /// Creates a group for its first member. It replaces an empty classic group, whose offsets stay.
    fn create_streams_group(&mut self, mut heartbeat: Heartbeat, context: &mut Context) -> Result<Answer, ApiError> {
        let id: Arc<str> = heartbeat.request.group_id.as_str().into();
        let mut group = StreamsGroup::new(id.clone(), context);
        let admission = group.prepare_admission(&heartbeat.caller, &mut heartbeat.request, context)?;

        self.remove_group(&id, context);
        let (response, missing_topics) = group.accept(heartbeat, admission, context);
        // As in Kafka, the epoch starts after the first response.
        group.endpoint_epoch = 0;
        self.streams_groups.insert(id, group);
        Ok((StreamsGroupHeartbeatResponse { endpoint_information_epoch: 0, ..response }, missing_topics))
    }
}

type Answer = (StreamsGroupHeartbeatResponse, Option<MissingTopics>);

impl StreamsGroup {
    fn leave(
        &mut self,
        request: StreamsGroupHeartbeatRequest,
        context: &mut Context,
    ) -> Result<StreamsGroupHeartbeatResponse, ApiError> {
        let id = self.find(&request.member_id, request.instance_id.as_deref())?;
        if request.shutdown_application {
            self.shutdown_requester.get_or_insert_with(|| id.clone());
        }

        match request.member_epoch {
            STATIC_LEAVE_EPOCH => self.suspend(&id, context),
            _ => self.remove(&id, Cause::MemberLeft, context),
        }
        Ok(StreamsGroupHeartbeatResponse {
            member_id: request.member_id,
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        })
    }

    fn heartbeat(&mut self, mut heartbeat: Heartbeat, context: &mut Context) -> Result<Answer, ApiError> {
        let admission = self.prepare_admission(&heartbeat.caller, &mut heartbeat.request, context)?;
        Ok(self.accept(heartbeat, admission, context))
    }

    fn accept(&mut self, mut heartbeat: Heartbeat, admission: Admission, context: &mut Context) -> Answer {
        let id = &admission.id;
        let epoch = heartbeat.request.member_epoch;
        let owned = admission.owned.as_ref();
        self.store(&mut heartbeat.request, &admission, context);
        let delay = self.update_target(context);

        // A member with the previous epoch has missed a response.
        // Another step would fence it if it misses this response too.
        let known_epoch = self.saved.assignment(id).epoch;
        let is_behind = epoch != JOIN_EPOCH && epoch != known_epoch;
        let must_catch_up = is_behind && known_epoch < self.saved.assignment_epoch();
        let has_new_tasks = !must_catch_up && self.reconcile(id, owned, context);

        self.renew_session(id, context);
        self.sessions.note_caller(id, &heartbeat.caller, epoch == JOIN_EPOCH, context);

        // Clients report their tasks after an error.
        // A difference can mean that they have missed a response with the same epoch.
        let assignment = self.saved.assignment(id);
        let counts = owned.map(|owned| (assignment.count_reported(owned), owned.count()));
        let differs = counts.is_some_and(|(both, owned)| both != owned || both != assignment.assigned.len());
        let has_news = has_new_tasks || assignment.epoch != epoch;

        let mut response = self.response(&heartbeat, &admission, has_news, context);
        response.status = Some(self.statuses(heartbeat.version, &admission, delay, context));
        if epoch == JOIN_EPOCH || has_new_tasks || is_behind || differs {
            let lists = to_lists(roles(&assignment.assigned), |id, partitions| TaskIds {
                subtopology_id: id.to_string(),
                partitions,
            });
            [response.active_tasks, response.standby_tasks, response.warmup_tasks] = lists.map(Some);
        }
        (response, self.missing_topics(&admission.layout, context))
    }

    /// Applies the contents of a heartbeat, and starts a rebalance if necessary.
    fn store(&mut self, request: &mut StreamsGroupHeartbeatRequest, admission: &Admission, context: &mut Context) {
        let Admission { id, old_id, member, topology, .. } = admission;
        if self.is_empty() {
            self.start_delay(context);
        }
        if self.saved.topology.is_none() {
            self.write(StreamsRecord::Topology(Some(topology.clone())), context);
        }

        let rebalance = self.admit(old_id, id, member.clone(), context);
        self.update_epoch(rebalance, context);

        if let Some(offsets) = request.task_offsets.take() {
            self.task_offsets.entry(id.clone()).or_default().current.replace(offsets, context);
        }
        if let Some(offsets) = request.task_end_offsets.take() {
            self.task_offsets.entry(id.clone()).or_default().end.replace(offsets, context);
        }
        if request.shutdown_application {
            self.shutdown_requester.get_or_insert_with(|| id.clone());
        }
    }

    /// Builds a response without statuses and tasks.
    fn response(
        &self,
        Heartbeat { request, caller, .. }: &Heartbeat,
        Admission { id, layout, .. }: &Admission,
        has_news: bool,
        context: &Context,
    ) -> StreamsGroupHeartbeatResponse {
        let settings = GroupSettings::of(&self.id, context);
        // Kafka Streams waits two intervals for missing source topics.
        // A short interval would stop the application too early.
        let is_busy = match &**layout {
            Layout::Ready(_) => has_news || !self.is_stable(),
            Layout::NotReady(status, _) => StreamsStatus::MissingInternalTopics.matches(status),
        };

        let configured_ms = settings.heartbeat_interval_ms();
        let has_old_endpoints = request.endpoint_information_epoch != self.endpoint_epoch;
        StreamsGroupHeartbeatResponse {
            member_id: id.to_string(),
            member_epoch: self.saved.assignment(id).epoch,
            heartbeat_interval_ms: if is_busy {
                self.timing.short_interval_ms(has_news, configured_ms, caller, context)
            } else {
                configured_ms
            },
            task_offset_interval_ms: settings.task_offset_interval_ms(),
            acceptable_recovery_lag: settings.acceptable_recovery_lag(),
            endpoint_information_epoch: self.endpoint_epoch,
            partitions_by_user_endpoint: has_old_endpoints.then(|| self.endpoints(id, context.catalog)),
            ..Default::default()
        }
    }

    fn statuses(&self, version: i16, admission: &Admission, delay: Option<&str>, context: &Context) -> Vec<Status> {
        let mut statuses = Vec::new();

        let epoch = admission.member.topology_epoch;
        let group_epoch = admission.topology.epoch();
        if epoch < group_epoch {
            let detail =
                format!("The member's topology epoch {epoch} is behind the group's topology epoch {group_epoch}.");
            statuses.push(StreamsStatus::StaleTopology.with_detail(detail));
        }
        if let Some(setting) = delay {
            let detail = format!("Assignment delayed due to the configured {setting}.");
            statuses.push(StreamsStatus::AssignmentDelayed.with_detail(detail));
        }
        if let Layout::NotReady(status, _) = &*admission.layout {
            statuses.push(status.clone());
        }
        if let Some(id) = &self.shutdown_requester {
            statuses.push(StreamsStatus::ShutdownApplication.with_detail(format!(
                "Streams group member {id} encountered a fatal error and requested a shutdown for the entire application."
            )));
        }
        if version >= MISSING_TAGS_FROM {
            statuses.extend(self.missing_tags(admission, context));
        }
        statuses
    }

    fn missing_tags(&self, Admission { member, .. }: &Admission, context: &Context) -> Option<Status> {
        let settings = GroupSettings::of(&self.id, context);
        let mut missing = settings.rack_aware_tags();
        missing.retain(|key| member.client_tags.binary_search_by(|tag| tag.key.as_str().cmp(key)).is_err());
        if missing.is_empty() {
            return None;
        }

        Some(StreamsStatus::MissingClientTags.with_detail(format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
             'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        )))
    }

    fn missing_topics(&self, layout: &Layout, context: &Context) -> Option<MissingTopics> {
        let Layout::NotReady(_, topics) = layout else { return None };
        let retry_after_ms = 2 * u64::from(GroupSettings::of(&self.id, context).heartbeat_interval_ms().unsigned_abs());
        (!topics.is_empty()).then(|| MissingTopics { topics: topics.clone(), retry_after_ms })
    }
}
