//! Checks a heartbeat against its group. A rejected heartbeat must write no record, so all checks precede the first
//! change.

use std::sync::Arc;

use protocol::messages::StreamsGroupHeartbeatRequest;
use protocol::messages::streams_group_heartbeat_request::{self as request, TaskOffset};
use protocol::messages::streams_group_member_metadata_value::{Endpoint, KeyValue};
use protocol::{ApiError, ErrorCode};

use super::layout::Layout;
use super::reconcile::Assignment;
use super::record::{Member, texts_of};
use super::task::OwnedTasks;
use super::topology::Topology;
use super::{JOIN_EPOCH, StreamsGroup, StreamsRecord};
use crate::context::Context;
use crate::group::STRING_BYTES_MAX;
use crate::{Caller, rejection};

/// Kafka's message for a member whose topology differs from that of its group.
const OTHER_TOPOLOGY: &str = "Topology updates are not supported yet.";
/// A partition and an offset.
const TASK_OFFSET_BYTES: usize = 12;

/// The results of the checks of a heartbeat.
pub(super) struct Admission {
    pub id: Arc<str>,
    /// Differs from `id` if a static member returns with a new id.
    pub old_id: Arc<str>,
    pub member: Arc<Member>,
    pub topology: Arc<Topology>,
    pub layout: Arc<Layout>,
    pub owned: Option<OwnedTasks>,
}

impl StreamsGroup {
    /// Takes the topology out of the request, and sorts its task offsets.
    pub(super) fn prepare_admission(
        &mut self,
        caller: &Caller,
        request: &mut StreamsGroupHeartbeatRequest,
        context: &Context,
    ) -> Result<Admission, ApiError> {
        check_list_sizes(request, context.settings.batch_bytes_max)?;

        let id: Arc<str> = request.member_id.as_str().into();
        let owned = OwnedTasks::of(request);
        let old_id = match request.member_epoch {
            JOIN_EPOCH => self.predecessor(&id, request.instance_id.as_deref(), context)?,
            _ => self.find(&id, request.instance_id.as_deref())?,
        };
        check_epoch(self.saved.assignment(&old_id), request.member_epoch, owned.as_ref())?;

        let member = Arc::new(updated(self.saved.members.get(&old_id), caller, request));
        let record = StreamsRecord::Member(id.clone(), Some(member.clone()));
        check_texts(texts_of(&member).chain([&request.group_id, &request.member_id]))?;
        if !self.fits(&record, context) {
            return Err(too_large(ErrorCode::InvalidRequest, "The client tags exceed"));
        }

        let topology = self.check_topology(request.topology.take(), context)?;
        self.take_room([&old_id, &id], &member, &topology, context)?;

        let layout = self.update_plan(&topology, context.catalog)?;
        if let Some(owned) = &owned {
            check_tasks(owned, &layout, self.saved.assignment(&old_id))?;
        }
        for offsets in [&mut request.task_offsets, &mut request.task_end_offsets].into_iter().flatten() {
            sort_offsets(offsets)?;
        }
        Ok(Admission { id, old_id, member, topology, layout, owned })
    }

    /// Returns the topology of the group. The first member fixes it.
    fn check_topology(&self, offered: Option<request::Topology>, context: &Context) -> Result<Arc<Topology>, ApiError> {
        let Some(offered) = offered else {
            let message = "The streams group has no topology. The member must abandon all its tasks and rejoin.";
            return self
                .saved
                .topology
                .clone()
                .ok_or_else(|| ApiError::truncated(ErrorCode::FencedMemberEpoch, message));
        };

        // The coordinator must not index a topology that no record can hold.
        let offered = Topology::to_value(offered);
        check_texts(Topology::texts(&offered))?;
        if Topology::bytes_max(&offered) > context.settings.batch_bytes_max {
            return Err(too_large(ErrorCode::StreamsInvalidTopology, "The topology exceeds"));
        }

        let offered = Arc::new(Topology::new(offered));
        match &self.saved.topology {
            Some(stored) if stored.epoch() > offered.epoch() || stored.is_same_as(&offered) => Ok(stored.clone()),
            Some(_) => {
                context.rejected_topology.set(true);
                Err(ApiError::new(ErrorCode::InvalidRequest, OTHER_TOPOLOGY))
            }
            None if self.fits(&StreamsRecord::Topology(Some(offered.clone())), context) => Ok(offered),
            None => Err(too_large(ErrorCode::StreamsInvalidTopology, "The topology exceeds")),
        }
    }
}

fn too_large(error: ErrorCode, subject: &str) -> ApiError {
    ApiError::truncated(error, format!("{subject} max.message.bytes of __consumer_offsets. Raise this setting."))
}

/// The coordinator must not sort or keep a list that is larger than any assignment.
fn check_list_sizes(request: &StreamsGroupHeartbeatRequest, bytes_max: usize) -> Result<(), ApiError> {
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks].into_iter().flatten().flatten();
    let task_bytes = tasks.map(|entry| entry.subtopology_id.len() + (1 + entry.partitions.len()) * size_of::<i32>());
    let offset_bytes = |offsets: &Option<Vec<TaskOffset>>| {
        offsets.iter().flatten().map(|entry| entry.subtopology_id.len() + TASK_OFFSET_BYTES).sum::<usize>()
    };
    let tag_bytes = request.client_tags.iter().flatten().map(|tag| tag.key.len() + tag.value.len());
    let sizes = [
        task_bytes.sum(),
        offset_bytes(&request.task_offsets),
        offset_bytes(&request.task_end_offsets),
        tag_bytes.sum(),
    ];
    if sizes.iter().any(|bytes| *bytes > bytes_max) {
        return Err(too_large(ErrorCode::InvalidRequest, "A list of tasks, task offsets or client tags exceeds"));
    }
    Ok(())
}

/// The decoder replaces each invalid byte of a text with three bytes, and a record cannot hold the result.
fn check_texts<'a>(mut texts: impl Iterator<Item = &'a String>) -> Result<(), ApiError> {
    if texts.any(|text| text.len() > STRING_BYTES_MAX) {
        return Err(rejection::invalid_text());
    }
    Ok(())
}

/// Accepts the previous epoch too if the member owns only assigned tasks: then it has missed a response.
fn check_epoch(assignment: &Assignment, epoch: i32, owned: Option<&OwnedTasks>) -> Result<(), ApiError> {
    let is_behind = epoch < assignment.epoch;
    let owns_only_assigned = || owned.is_some_and(|owned| assignment.count_reported(owned) == owned.count());
    if epoch == JOIN_EPOCH
        || epoch == assignment.epoch
        || (is_behind && epoch == assignment.previous_epoch && owns_only_assigned())
    {
        return Ok(());
    }

    let message = format!(
        "The streams group member has a {} member epoch ({epoch}) than the one known by the group coordinator ({}). The member \
         must abandon all its partitions and rejoin.",
        if is_behind { "smaller" } else { "greater" },
        assignment.epoch
    );
    Err(ApiError::truncated(ErrorCode::FencedMemberEpoch, message))
}

/// A member can still hold a task of a topic that was created again with fewer partitions.
/// It must be able to revoke that task.
fn check_tasks(owned: &OwnedTasks, layout: &Layout, assignment: &Assignment) -> Result<(), ApiError> {
    let Some(task_counts) = layout.task_counts() else { return Ok(()) };
    let invalid = |message| Err(ApiError::truncated(ErrorCode::InvalidRequest, message));
    for (id, partitions) in owned.by_subtopology() {
        let Some((id, count)) = task_counts.get_key_value(id.as_str()) else {
            return invalid(format!("Subtopology {id} does not exist in the topology."));
        };
        let is_unknown =
            |partition: &&i32| !(0..*count).contains(*partition) && !assignment.holds(&(id.clone(), **partition));
        if let Some(partition) = partitions.iter().find(is_unknown) {
            return invalid(format!(
                "Task {partition} for subtopology {id} is invalid. Number of tasks for this subtopology: {count}"
            ));
        }
    }
    Ok(())
}

fn sort_offsets(offsets: &mut [TaskOffset]) -> Result<(), ApiError> {
    fn task(entry: &TaskOffset) -> (&str, i32) {
        (&entry.subtopology_id, entry.partition)
    }
    offsets.sort_unstable_by(|a, b| task(a).cmp(&task(b)));

    let Some(pair) = offsets.windows(2).find(|pair| task(&pair[0]) == task(&pair[1])) else { return Ok(()) };
    let (id, partition) = task(&pair[0]);
    let message = format!("Task offsets contain a duplicate entry for subtopology {id} and partition {partition}.");
    Err(ApiError::truncated(ErrorCode::InvalidRequest, message))
}

/// Applies the fields that a request contains. A join without an endpoint removes the old endpoint.
fn updated(known: Option<&Arc<Member>>, caller: &Caller, request: &StreamsGroupHeartbeatRequest) -> Member {
    let known = known
        .map_or_else(|| Member { instance_id: None, rack_id: None, ..Member::default() }, |known| Member::clone(known));
    let endpoint = match &request.user_endpoint {
        Some(endpoint) => Some(Endpoint { host: endpoint.host.clone(), port: endpoint.port }),
        None if request.member_epoch == JOIN_EPOCH => None,
        None => known.user_endpoint,
    };
    Member {
        instance_id: request.instance_id.clone().or(known.instance_id),
        rack_id: request.rack_id.clone().or(known.rack_id),
        client_id: caller.client_id.clone(),
        client_host: caller.client_host.clone(),
        rebalance_timeout_ms: if request.rebalance_timeout_ms == -1 {
            known.rebalance_timeout_ms
        } else {
            request.rebalance_timeout_ms
        },
        topology_epoch: request.topology.as_ref().map_or(known.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.clone().unwrap_or(known.process_id),
        user_endpoint: endpoint,
        client_tags: request.client_tags.as_deref().map_or(known.client_tags, sorted_tags),
    }
}

fn sorted_tags(tags: &[request::KeyValue]) -> Vec<KeyValue> {
    let mut tags: Vec<_> = tags.iter().map(|tag| KeyValue { key: tag.key.clone(), value: tag.value.clone() }).collect();
    tags.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    tags
}
