//! The checks of StreamsGroupHeartbeat that need no group.

use std::collections::BTreeSet;

use protocol::messages::StreamsGroupHeartbeatRequest;
use protocol::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};
use protocol::{ApiError, ErrorCode};

use super::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::rejection::is_blank;

/// Kafka Streams numbers its subtopologies. The coordinator compares the id for each task, so it must be short.
const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;

/// Checks a heartbeat before it goes to the coordinator.
///
/// # Errors
/// `INVALID_REQUEST` or `STREAMS_INVALID_TOPOLOGY`.
pub fn validate_streams_heartbeat(request: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let has_regex = subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty());
    reject_if(has_regex, "Regular expressions for source topics are not supported yet.")?;

    reject_if(is_blank(&request.member_id), "MemberId can't be empty.")?;
    reject_if(is_blank(&request.group_id), "GroupId can't be empty.")?;
    reject_if(request.instance_id.as_deref().is_some_and(is_blank), "InstanceId can't be empty.")?;
    reject_if(request.rack_id.as_deref().is_some_and(is_blank), "RackId can't be empty.")?;

    match request.member_epoch {
        JOIN_EPOCH => validate_join(request)?,
        STATIC_LEAVE_EPOCH => reject_if(request.instance_id.is_none(), "InstanceId can't be null.")?,
        epoch @ ..STATIC_LEAVE_EPOCH => {
            let message = format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.");
            return Err(ApiError::truncated(ErrorCode::InvalidRequest, message));
        }
        _ => {}
    }

    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks].map(Option::is_some);
    reject_if(lists.contains(&true) && lists.contains(&false), "If one task-type is non-null, all must be non-null.")?;

    let has_late_topology = request.member_epoch != JOIN_EPOCH && request.topology.is_some();
    reject_if(has_late_topology, "Topology can only be provided when (re-)joining.")?;

    let tags = request.client_tags.iter().flatten().map(|tag| &tag.key);
    reject_if(duplicate(tags).is_some(), "ClientTags can't contain a key twice.")
}

fn reject_if(is_invalid: bool, message: &str) -> Result<(), ApiError> {
    if is_invalid { Err(ApiError::truncated(ErrorCode::InvalidRequest, message)) } else { Ok(()) }
}

fn validate_join(request: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    reject_if(request.rebalance_timeout_ms == -1, "RebalanceTimeoutMs must be provided in first request.")?;

    let lists =
        [("Active", &request.active_tasks), ("Standby", &request.standby_tasks), ("Warmup", &request.warmup_tasks)];
    for (role, list) in lists {
        let is_empty = list.as_ref().is_some_and(Vec::is_empty);
        reject_if(!is_empty, &format!("{role}Tasks must be empty when (re-)joining."))?;
    }

    reject_if(request.topology.is_none(), "Topology must be non-null when (re-)joining.")?;
    match request.topology.as_ref().and_then(topology_defect) {
        Some(message) => Err(ApiError::truncated(ErrorCode::StreamsInvalidTopology, message)),
        None => Ok(()),
    }
}

/// Kafka checks only the changelogs. It answers most other defects with UNKNOWN_SERVER_ERROR.
fn topology_defect(topology: &Topology) -> Option<String> {
    let subtopologies = || topology.subtopologies.iter();
    let mut changelogs = subtopologies().flat_map(|subtopology| &subtopology.state_changelog_topics);
    if let Some(TopicInfo { name, partitions, .. }) = changelogs.find(|topic| topic.partitions != 0) {
        return Some(format!(
            "Changelog topic {name} must have an undefined partition count, but it is set to {partitions}."
        ));
    }
    if topology.epoch < 0 {
        return Some("Topology epoch must be non-negative.".to_owned());
    }
    if let Some(id) = duplicate(subtopologies().map(|subtopology| &subtopology.subtopology_id)) {
        return Some(format!("The topology contains subtopology {id} twice."));
    }
    subtopologies().find_map(|subtopology| {
        Some(format!("Subtopology {} {}.", subtopology.subtopology_id, subtopology_defect(subtopology)?))
    })
}

fn subtopology_defect(subtopology: &Subtopology) -> Option<String> {
    if subtopology.subtopology_id.len() > SUBTOPOLOGY_ID_BYTES_MAX {
        return Some(format!("has an id of more than {SUBTOPOLOGY_ID_BYTES_MAX} bytes"));
    }

    let repartitioned = &subtopology.repartition_source_topics;
    let changelogs = &subtopology.state_changelog_topics;
    for topics in [repartitioned, changelogs] {
        if let Some(name) = duplicate(topics.iter().map(|topic| &topic.name)) {
            return Some(format!("contains the internal topic {name} twice"));
        }
    }

    let internal = || repartitioned.iter().chain(changelogs);
    if let Some(topic) = internal().find(|topic| topic.partitions < 0) {
        return Some(format!("has a negative partition count for the topic {}", topic.name));
    }
    if let Some(key) = internal().find_map(|topic| duplicate(topic.topic_configs.iter().map(|config| &config.key))) {
        return Some(format!("sets {key} twice for a topic"));
    }

    let are_below =
        |indexes: &[i16], count| indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|at| at < count));
    let has_valid_indexes = subtopology.copartition_groups.iter().all(|group| {
        are_below(&group.source_topics, subtopology.source_topics.len())
            && are_below(&group.repartition_source_topics, repartitioned.len())
    });
    if !has_valid_indexes {
        return Some("has a copartition group with an index that refers to no topic".to_owned());
    }
    None
}

fn duplicate<'a>(mut names: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    let mut known = BTreeSet::new();
    names.find(|name| !known.insert(*name))
}
