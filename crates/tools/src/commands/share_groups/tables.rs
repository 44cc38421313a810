//! Formats the offsets, the members and the state of a share group, as Kafka's tables or as JSON. Pure.

use std::collections::BTreeMap;

use client::{DescribedGroup, DescribedMember, SharePartitionOffset};
use protocol::TopicPartition;
use serde_json::{Value, json};

use crate::commands::consumer_groups::describe::{assignment, partitions_json};
use crate::terminal::columns::{Column, DEFAULT_WIDTH, or_missing, table};

type Offsets = BTreeMap<TopicPartition, SharePartitionOffset>;

/// Formats the table of `--offsets`, or a sentence if the group has no offsets.
pub fn offsets(group: &str, offsets: &Offsets, verbose: bool) -> Vec<String> {
    if offsets.is_empty() {
        return vec![format!("Share group '{group}' has no offset information.")];
    }

    let columns = [
        Column::growing("GROUP", DEFAULT_WIDTH),
        Column::growing("TOPIC", DEFAULT_WIDTH),
        Column::fixed("PARTITION", 10),
        Column::fixed("LEADER-EPOCH", 13).only_if(verbose),
        Column::fixed("START-OFFSET", 13),
        Column::fixed("LAG", 0),
    ];
    let rows = offsets.iter().map(|(tp, it)| {
        let epoch = or_missing(it.leader_epoch);
        let start = or_missing(it.start_offset);
        [group.to_owned(), tp.topic.to_string(), tp.partition.to_string(), epoch, start, or_missing(it.lag)]
    });
    table(columns, rows)
}

/// Returns a row for each partition.
pub fn offsets_json(group: &str, offsets: &Offsets) -> Vec<Value> {
    let row = |(tp, it): (&TopicPartition, &SharePartitionOffset)| {
        json!({
            "group": group, "topic": tp.topic, "partition": tp.partition,
            "leaderEpoch": it.leader_epoch, "startOffset": it.start_offset, "lag": it.lag,
        })
    };
    offsets.iter().map(row).collect()
}

/// Formats the table of `--members`. A group without members has no table.
pub fn members(group: &DescribedGroup, verbose: bool) -> Vec<String> {
    if group.members.is_empty() {
        return Vec::new();
    }

    let columns = [
        Column::growing("GROUP", DEFAULT_WIDTH),
        Column::growing("CONSUMER-ID", DEFAULT_WIDTH),
        Column::growing("HOST", DEFAULT_WIDTH),
        Column::growing("CLIENT-ID", DEFAULT_WIDTH),
        Column::fixed("#PARTITIONS", 12),
        Column::fixed("MEMBER-EPOCH", 13).only_if(verbose),
        Column::fixed("ASSIGNMENT", 0),
    ];
    let row = |it: &DescribedMember| {
        [
            group.group_id.clone(),
            it.member_id.clone(),
            it.host.clone(),
            it.client_id.clone(),
            it.assigned.len().to_string(),
            or_missing(it.epoch),
            if it.assigned.is_empty() { String::new() } else { assignment(&it.assigned) },
        ]
    };
    table(columns, group.members.iter().map(row))
}

/// Returns a row for each member.
pub fn members_json(group: &DescribedGroup) -> Vec<Value> {
    let row = |it: &DescribedMember| {
        json!({
            "group": group.group_id, "consumerId": it.member_id, "host": it.host, "clientId": it.client_id,
            "memberEpoch": it.epoch, "assignment": partitions_json(&it.assigned),
        })
    };
    group.members.iter().map(row).collect()
}

/// Formats the table of `--state`.
pub fn state(group: &DescribedGroup, verbose: bool) -> Vec<String> {
    let columns = [
        Column::growing("GROUP", DEFAULT_WIDTH),
        Column::growing("COORDINATOR (ID)", 25),
        Column::fixed("STATE", DEFAULT_WIDTH),
        Column::fixed("GROUP-EPOCH", 12).only_if(verbose),
        Column::fixed("ASSIGNMENT-EPOCH", 17).only_if(verbose),
        Column::fixed("#MEMBERS", 0),
    ];
    let row = [
        group.group_id.clone(),
        format!("{}  ({})", group.coordinator.address, group.coordinator.node_id),
        group.state.clone(),
        or_missing(group.epochs.map(|(epoch, _)| epoch)),
        or_missing(group.epochs.map(|(_, assignment)| assignment)),
        group.members.len().to_string(),
    ];
    table(columns, [row])
}

/// Formats the table of `--delete-offsets` from each topic and its error.
pub fn deleted_topics(results: &[(&str, Option<String>)]) -> Vec<String> {
    let rows = results.iter().map(|(topic, error)| {
        [(*topic).to_owned(), error.as_ref().map_or_else(|| "Successful".to_owned(), |error| format!("Error: {error}"))]
    });
    table([Column::growing("TOPIC", DEFAULT_WIDTH), Column::fixed("STATUS", 0)], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_offsets_equals_that_of_apache_kafka() {
        let started = SharePartitionOffset { start_offset: Some(3), leader_epoch: Some(0), lag: Some(7) };
        let all = Offsets::from([
            (TopicPartition::new("t", 0), started),
            (TopicPartition::new("t", 1), SharePartitionOffset::default()),
        ]);
        assert_eq!(
            offsets("g", &all, false),
            [
                "GROUP           TOPIC           PARTITION  START-OFFSET  LAG",
                "g               t               0          3             7",
                "g               t               1          -             -",
            ]
        );
    }
}
