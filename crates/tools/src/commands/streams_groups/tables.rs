//! Formats the offsets, the members and the state of a streams group, as Kafka's tables or as JSON. Pure.

use client::{CommittedOffset, Coordinator, LastRebalance};
use protocol::TopicPartition;
use protocol::messages::streams_group_describe_response::{Assignment, DescribedGroup, Member, TaskIds};
use serde_json::{Value, json};

use crate::commands::consumer_groups::deletion_results::GroupResult;
use crate::commands::consumer_groups::describe::rebalance_json;
use crate::terminal::columns::{Column, DEFAULT_WIDTH, or_missing, table};

/// The progress of a group in a partition.
pub struct Progress {
    pub partition: TopicPartition,
    pub committed: Option<CommittedOffset>,
    /// The log start offset.
    pub start: i64,
    /// The log end offset.
    pub end: i64,
}

impl Progress {
    /// Without a committed offset, Kafka Streams starts at the earliest record.
    fn lag(&self) -> i64 {
        self.end.saturating_sub(self.committed.map_or(self.start, |committed| committed.offset))
    }
}

/// Formats the table of `--offsets`.
pub fn offsets(group: &str, rows: &[Progress], verbose: bool) -> Vec<String> {
    let columns = [
        Column::growing("GROUP", DEFAULT_WIDTH),
        Column::growing("TOPIC", DEFAULT_WIDTH),
        Column::fixed("PARTITION", 10),
        Column::fixed("CURRENT-OFFSET", DEFAULT_WIDTH).only_if(verbose),
        Column::fixed("LEADER-EPOCH", DEFAULT_WIDTH).only_if(verbose),
        Column::fixed("LOG-END-OFFSET", DEFAULT_WIDTH).only_if(verbose),
        Column::fixed("OFFSET-LAG", if verbose { DEFAULT_WIDTH } else { 0 }),
    ];
    let row = |it: &Progress| {
        [
            group.to_owned(),
            it.partition.topic.to_string(),
            it.partition.partition.to_string(),
            or_missing(it.committed.map(|committed| committed.offset)),
            or_missing(it.committed.and_then(|committed| committed.leader_epoch)),
            it.end.to_string(),
            it.lag().to_string(),
        ]
    };
    table(columns, rows.iter().map(row))
}

/// Returns a row for each partition.
pub fn offsets_json(group: &str, rows: &[Progress]) -> Vec<Value> {
    let row = |it: &Progress| {
        json!({
            "group": group, "topic": it.partition.topic, "partition": it.partition.partition,
            "currentOffset": it.committed.map(|committed| committed.offset),
            "leaderEpoch": it.committed.and_then(|committed| committed.leader_epoch),
            "logEndOffset": it.end, "lag": it.lag(),
        })
    };
    rows.iter().map(row).collect()
}

/// Formats the table of `--members`.
pub fn members(group: &DescribedGroup, verbose: bool) -> Vec<String> {
    let columns = [
        Column::growing("GROUP", DEFAULT_WIDTH),
        Column::fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        // Kafka's tool prints no blank after this column.
        Column::fixed("TOPOLOGY-EPOCH", DEFAULT_WIDTH - 1).only_if(verbose),
        Column::growing("MEMBER", DEFAULT_WIDTH),
        Column::fixed("MEMBER-PROTOCOL", DEFAULT_WIDTH).only_if(verbose),
        Column::fixed("MEMBER-EPOCH", DEFAULT_WIDTH).only_if(verbose),
        Column::growing("PROCESS", DEFAULT_WIDTH),
        Column::growing("CLIENT-ID", DEFAULT_WIDTH),
        Column::fixed("ASSIGNMENTS", 0),
    ];
    let row = |it: &Member| {
        let target = if verbose { tasks("TARGET-", &it.target_assignment) } else { String::new() };
        [
            group.group_id.clone(),
            group.assignment_epoch.to_string(),
            or_missing(topology_epoch(group)),
            it.member_id.clone(),
            protocol(it).to_owned(),
            it.member_epoch.to_string(),
            it.process_id.clone(),
            it.client_id.clone(),
            tasks("", &it.assignment) + &target,
        ]
    };
    table(columns, group.members.iter().map(row))
}

fn topology_epoch(group: &DescribedGroup) -> Option<i32> {
    group.topology.as_ref().map(|topology| topology.epoch)
}

fn protocol(member: &Member) -> &'static str {
    if member.is_classic { "classic" } else { "streams" }
}

fn roles(assignment: &Assignment) -> [(&'static str, &[TaskIds]); 3] {
    [("active", &assignment.active_tasks), ("standby", &assignment.standby_tasks), ("warmup", &assignment.warmup_tasks)]
}

/// Formats tasks as `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 1:[1]; `.
fn tasks(prefix: &str, assignment: &Assignment) -> String {
    let mut text = String::new();
    for (role, all) in roles(assignment).into_iter().filter(|(_, all)| !all.is_empty()) {
        text += &format!("{prefix}{}: ", role.to_uppercase());
        for tasks in all {
            let partitions: Vec<String> = tasks.partitions.iter().map(i32::to_string).collect();
            text += &format!("{}:[{}]; ", tasks.subtopology_id, partitions.join(","));
        }
    }
    text
}

fn tasks_json(assignment: &Assignment) -> Value {
    let all = roles(assignment).into_iter().flat_map(|(role, all)| all.iter().map(move |tasks| (role, tasks)));
    all.map(|(role, it)| json!({"role": role, "subtopology": it.subtopology_id, "partitions": it.partitions})).collect()
}

/// Returns a row for each member.
pub fn members_json(group: &DescribedGroup) -> Vec<Value> {
    let row = |it: &Member| {
        json!({
            "group": group.group_id, "memberId": it.member_id, "protocol": protocol(it), "memberEpoch": it.member_epoch,
            "processId": it.process_id, "host": it.client_host, "clientId": it.client_id,
            "tasks": tasks_json(&it.assignment), "targetTasks": tasks_json(&it.target_assignment),
        })
    };
    group.members.iter().map(row).collect()
}

/// Formats the table of `--state`.
pub fn state(group: &DescribedGroup, coordinator: &Coordinator, verbose: bool) -> Vec<String> {
    let columns = [
        Column::growing("GROUP", DEFAULT_WIDTH),
        Column::growing("COORDINATOR (ID)", 25),
        Column::growing("ASSIGNOR", DEFAULT_WIDTH),
        Column::fixed("STATE", 25),
        Column::fixed("GROUP-EPOCH", DEFAULT_WIDTH).only_if(verbose),
        Column::fixed("TARGET-ASSIGNMENT-EPOCH", 25).only_if(verbose),
        Column::fixed("#MEMBERS", 0),
    ];
    let row = [
        group.group_id.clone(),
        format!("{} ({})", coordinator.address, coordinator.node_id),
        group.assignor_name.clone().unwrap_or_default(),
        group.group_state.clone(),
        group.group_epoch.to_string(),
        group.assignment_epoch.to_string(),
        group.members.len().to_string(),
    ];
    table(columns, [row])
}

/// Returns the state as JSON.
pub fn state_json(group: &DescribedGroup, coordinator: &Coordinator, rebalance: Option<&LastRebalance>) -> Value {
    json!({
        "group": group.group_id,
        "coordinator": {"id": coordinator.node_id, "address": coordinator.address},
        "assignmentStrategy": group.assignor_name,
        "state": group.group_state,
        "groupEpoch": group.group_epoch,
        "targetAssignmentEpoch": group.assignment_epoch,
        "topologyEpoch": topology_epoch(group),
        "members": group.members.len(),
        "lastRebalance": rebalance.map(rebalance_json),
    })
}

/// Formats the results for the deleted groups that had internal topics.
pub fn deleted_topics(results: &[GroupResult]) -> Vec<String> {
    if results.is_empty() {
        return Vec::new();
    }

    let failure = |(id, error): &GroupResult| {
        Some(format!("* Internal topics of the streams group '{id}' could not be deleted due to: {}", error.as_ref()?))
    };
    let failures: Vec<String> = results.iter().filter_map(failure).collect();
    if !failures.is_empty() {
        return [vec!["Deletion of some associated internal topics failed:".to_owned()], failures].concat();
    }

    let ids = results.iter().map(|(id, _)| id.as_str()).collect::<Vec<_>>().join("', '");
    vec![format!("Deletion of associated internal topics of the streams groups ('{ids}') was successful.")]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_listed_by_role_and_subtopology() {
        let ids =
            |id: &str, partitions: &[i32]| TaskIds { subtopology_id: id.to_owned(), partitions: partitions.to_vec() };
        let assignment = Assignment {
            active_tasks: vec![ids("0", &[0, 1]), ids("1", &[0])],
            standby_tasks: Vec::new(),
            warmup_tasks: vec![ids("1", &[1])],
        };
        assert_eq!(tasks("TARGET-", &assignment), "TARGET-ACTIVE: 0:[0,1]; 1:[0]; TARGET-WARMUP: 1:[1]; ");
    }
}
