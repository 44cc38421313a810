//! Formats the output of `--describe`: offsets, members or the state of a group.

use std::collections::{BTreeMap, BTreeSet};

use client::{CommittedOffset, DescribedGroup, DescribedMember, LastRebalance};
use protocol::TopicPartition;
use serde_json::{Value, json};

use crate::terminal::columns::{DEFAULT_WIDTH, MISSING, line, or_missing, width};
use crate::terminal::units::span;

/// The progress of a group in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The topic and the partition.
    pub partition: TopicPartition,
    /// The committed offset of the group.
    pub committed: Option<CommittedOffset>,
    /// The log end offset.
    pub end: Option<i64>,
    /// The member ID, host and client ID of the consumer that has the partition assigned.
    pub reader: Option<(String, String, String)>,
    /// The age of the next record to consume, in milliseconds.
    pub age_ms: Option<i64>,
}

impl Progress {
    /// Returns the number of records that the group has not consumed.
    pub fn lag(&self) -> Option<i64> {
        Some(self.end? - self.committed?.offset)
    }
}

/// Returns the progress in all assigned or committed partitions. Members with the most partitions come first, and
/// partitions without a member last.
pub fn progress(
    group: &DescribedGroup,
    committed: &BTreeMap<TopicPartition, CommittedOffset>,
    ends: &BTreeMap<TopicPartition, i64>,
) -> Vec<Progress> {
    let row = |partition: &TopicPartition, reader: Option<&DescribedMember>| Progress {
        partition: partition.clone(),
        committed: committed.get(partition).copied(),
        end: ends.get(partition).copied(),
        reader: reader.map(|it| (it.member_id.clone(), it.host.clone(), it.client_id.clone())),
        age_ms: None,
    };

    let mut members: Vec<&DescribedMember> = group.members.iter().collect();
    members.sort_by_key(|member| std::cmp::Reverse(member.assigned.len()));
    let mut rows: Vec<Progress> = Vec::new();
    for member in &members {
        let assigned: BTreeSet<&TopicPartition> = member.assigned.iter().collect();
        rows.extend(assigned.into_iter().map(|partition| row(partition, Some(member))));
    }

    let is_assigned = |partition: &TopicPartition| members.iter().any(|member| member.assigned.contains(partition));
    rows.extend(committed.keys().filter(|partition| !is_assigned(partition)).map(|partition| row(partition, None)));
    rows
}

/// A message about the state of a group, which precedes its rows.
#[derive(Debug, PartialEq, Eq)]
pub enum StateMessage {
    /// The group does not exist. Printed on standard output.
    NotFound(String),
    /// The state is unusual. Printed on standard error.
    Warning(String),
}

/// Returns the message about the state of a group, if there is one.
pub fn state_message(group: &DescribedGroup) -> Option<StateMessage> {
    let id = &group.group_id;
    match group.state.as_str() {
        "Dead" => Some(StateMessage::NotFound(format!("Consumer group '{id}' does not exist."))),
        "Empty" => Some(StateMessage::Warning(format!("Consumer group '{id}' has no active members."))),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            Some(StateMessage::Warning(format!("Warning: Consumer group '{id}' is rebalancing.")))
        }
        _ => None,
    }
}

/// Formats the table of `--offsets` with its title. `with_ages` adds the ages of the next records.
pub fn offsets_table(group: &str, rows: &[Progress], verbose: bool, with_ages: bool) -> Vec<String> {
    let readers = || rows.iter().filter_map(|row| row.reader.as_ref());
    let group_width = width([group].into_iter(), DEFAULT_WIDTH);
    let topic_width = width(rows.iter().map(|row| &*row.partition.topic), DEFAULT_WIDTH);
    let member_width = width(readers().map(|reader| reader.0.as_str()), DEFAULT_WIDTH);
    let host_width = width(readers().map(|reader| reader.1.as_str()), DEFAULT_WIDTH);

    let row = |cells: [&str; 11]| {
        let [group, topic, partition, epoch, current, end, lag, age, member, host, client] = cells;
        let mut filled = vec![(group, group_width), (topic, topic_width), (partition, 10)];
        if verbose {
            filled.push((epoch, DEFAULT_WIDTH));
        }
        filled.extend([current, end, lag].map(|cell| (cell, DEFAULT_WIDTH)));
        if with_ages {
            filled.push((age, DEFAULT_WIDTH));
        }
        filled.extend([(member, member_width), (host, host_width), (client, 0)]);
        line(&filled)
    };

    let title = row([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "LAG-TIME",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ]);
    let rows = rows.iter().map(|progress| {
        let (member, host, client) = match &progress.reader {
            Some((member, host, client)) => (member.as_str(), host.as_str(), client.as_str()),
            None => (MISSING, MISSING, MISSING),
        };
        row([
            group,
            &progress.partition.topic,
            &progress.partition.partition.to_string(),
            &or_missing(progress.committed.and_then(|committed| committed.leader_epoch)),
            &or_missing(progress.committed.map(|committed| committed.offset)),
            &or_missing(progress.end),
            &or_missing(progress.lag()),
            &or_missing(progress.age_ms.map(|age_ms| span(age_ms as f64 / 1e3))),
            member,
            host,
            client,
        ])
    });
    std::iter::once(title).chain(rows).collect()
}

/// Returns the row of a partition as JSON.
pub fn offsets_json(group: &str, row: &Progress) -> Value {
    let reader = row.reader.as_ref();
    json!({
        "group": group,
        "topic": row.partition.topic,
        "partition": row.partition.partition,
        "leaderEpoch": row.committed.and_then(|committed| committed.leader_epoch),
        "currentOffset": row.committed.map(|committed| committed.offset),
        "logEndOffset": row.end,
        "lag": row.lag(),
        "lagMs": row.age_ms,
        "consumerId": reader.map(|reader| &reader.0),
        "host": reader.map(|reader| &reader.1),
        "clientId": reader.map(|reader| &reader.2),
    })
}

/// Formats the table of `--members` with its title.
pub fn members_table(group: &DescribedGroup, verbose: bool) -> Vec<String> {
    let members = &group.members;
    let text = |cells: fn(&DescribedMember) -> &str, min| width(members.iter().map(cells), min);
    let with_instances = members.iter().any(|member| member.instance_id.is_some());
    let upgraded = |expected| members.iter().any(|member| member.is_upgraded == Some(expected));
    let is_mixed = upgraded(true) && upgraded(false);

    let assignments: Vec<[String; 2]> = members
        .iter()
        .map(|member| [assignment(&member.assigned), assignment(member.target.as_deref().unwrap_or_default())])
        .collect();
    let assignment_width = |at: usize| width(assignments.iter().map(|both| both[at].as_str()), 20);
    let widths = [
        // A group without members has the default width, whatever its name.
        width(members.first().map(|_| group.group_id.as_str()).into_iter(), DEFAULT_WIDTH),
        text(|member| &member.member_id, DEFAULT_WIDTH),
        text(|member| member.instance_id.as_deref().unwrap_or_default(), 17),
        text(|member| &member.host, DEFAULT_WIDTH),
        text(|member| &member.client_id, DEFAULT_WIDTH),
        DEFAULT_WIDTH,
        DEFAULT_WIDTH,
        assignment_width(0),
        DEFAULT_WIDTH,
        assignment_width(1),
        0,
    ];

    let row = |cells: [&str; 11]| {
        let shown = |at: &usize| match at {
            2 => with_instances,
            6..=9 => verbose,
            10 => verbose && is_mixed,
            _ => true,
        };
        let filled: Vec<(&str, usize)> = (0..cells.len()).filter(shown).map(|at| (cells[at], widths[at])).collect();
        // Without `--verbose`, Kafka's lines end with a blank.
        line(&filled) + if verbose { "" } else { " " }
    };

    let title = row([
        "GROUP",
        "CONSUMER-ID",
        "GROUP-INSTANCE-ID",
        "HOST",
        "CLIENT-ID",
        "#PARTITIONS",
        "CURRENT-EPOCH",
        "CURRENT-ASSIGNMENT",
        "TARGET-EPOCH",
        "TARGET-ASSIGNMENT",
        "UPGRADED",
    ]);
    let target_epoch = or_missing(group.epochs.map(|(_, target)| target));
    let rows = members.iter().zip(&assignments).map(|(member, [assigned, target])| {
        row([
            &group.group_id,
            &member.member_id,
            member.instance_id.as_deref().unwrap_or_default(),
            &member.host,
            &member.client_id,
            &member.assigned.len().to_string(),
            &or_missing(member.epoch),
            assigned,
            &target_epoch,
            target,
            &or_missing(member.is_upgraded),
        ])
    });
    std::iter::once(title).chain(rows).collect()
}

/// Formats partitions as `topic:0,1;other:2`.
pub fn assignment(partitions: &[TopicPartition]) -> String {
    let mut topics: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(topic).or_default().insert(*partition);
    }
    let topic = |(name, partitions): (&str, BTreeSet<i32>)| {
        let numbers: Vec<String> = partitions.iter().map(i32::to_string).collect();
        format!("{name}:{}", numbers.join(","))
    };
    let mut all: Vec<String> = topics.into_iter().map(topic).collect();
    all.sort_unstable();
    if all.is_empty() { MISSING.to_owned() } else { all.join(";") }
}

/// Returns partitions as JSON.
pub fn partitions_json(partitions: &[TopicPartition]) -> Value {
    partitions.iter().map(|it| json!({"topic": it.topic, "partition": it.partition})).collect()
}

/// Returns the members as JSON.
pub fn members_json(group: &DescribedGroup) -> Vec<Value> {
    let member = |member: &DescribedMember| {
        json!({
            "group": group.group_id,
            "consumerId": member.member_id,
            "groupInstanceId": member.instance_id,
            "host": member.host,
            "clientId": member.client_id,
            "currentEpoch": member.epoch,
            "currentAssignment": partitions_json(&member.assigned),
            "targetEpoch": group.epochs.map(|(_, target)| target),
            "targetAssignment": member.target.as_deref().map(partitions_json),
            "upgraded": member.is_upgraded,
        })
    };
    group.members.iter().map(member).collect()
}

/// Formats the table of `--state` with its title.
pub fn state_table(group: &DescribedGroup, verbose: bool) -> Vec<String> {
    let coordinator = format!("{}  ({})", group.coordinator.address, group.coordinator.node_id);
    let id_width = width([group.group_id.as_str()].into_iter(), DEFAULT_WIDTH);
    let coordinator_width = width([coordinator.as_str()].into_iter(), 25);
    let row = |cells: [&str; 7]| {
        let [id, coordinator, assignor, state, epoch, target, members] = cells;
        let mut filled = vec![(id, id_width), (coordinator, coordinator_width), (assignor, 20), (state, 20)];
        if verbose {
            filled.extend([(epoch, DEFAULT_WIDTH), (target, 25)]);
        }
        filled.push((members, 0));
        line(&filled)
    };

    let assignor = if group.assignor.is_empty() { MISSING } else { &group.assignor };
    vec![
        row([
            "GROUP",
            "COORDINATOR (ID)",
            "ASSIGNMENT-STRATEGY",
            "STATE",
            "GROUP-EPOCH",
            "TARGET-ASSIGNMENT-EPOCH",
            "#MEMBERS",
        ]),
        row([
            &group.group_id,
            &coordinator,
            assignor,
            &group.state,
            &or_missing(group.epochs.map(|(epoch, _)| epoch)),
            &or_missing(group.epochs.map(|(_, target)| target)),
            &group.members.len().to_string(),
        ]),
    ]
}

/// Explains why a group last rebalanced.
pub fn rebalance_message(LastRebalance { cause, description, time_ms }: &LastRebalance) -> String {
    let time = chrono::DateTime::from_timestamp_millis(*time_ms).unwrap_or_default().format("%Y-%m-%dT%H:%M:%SZ");
    format!("Last rebalance at {time} ({cause}): {description}.")
}

/// Returns the last rebalance as JSON.
pub fn rebalance_json(rebalance: &LastRebalance) -> Value {
    json!({"cause": rebalance.cause, "description": rebalance.description, "timestamp": rebalance.time_ms})
}

/// Returns the state as JSON.
pub fn state_json(group: &DescribedGroup) -> Value {
    json!({
        "group": group.group_id,
        "coordinator": {"id": group.coordinator.node_id, "address": group.coordinator.address},
        "assignmentStrategy": group.assignor,
        "state": group.state,
        "groupEpoch": group.epochs.map(|(epoch, _)| epoch),
        "targetAssignmentEpoch": group.epochs.map(|(_, target)| target),
        "members": group.members.len(),
        "lastRebalance": group.last_rebalance.as_ref().map(rebalance_json),
    })
}

#[cfg(test)]
mod tests {
    use client::Coordinator;

    use super::*;

    fn topic_partition(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::new(topic, partition)
    }

    fn member(id: &str, assigned: &[TopicPartition]) -> DescribedMember {
        DescribedMember {
            member_id: id.to_owned(),
            host: "/127.0.0.1".to_owned(),
            client_id: "c".to_owned(),
            assigned: assigned.to_vec(),
            ..DescribedMember::default()
        }
    }

    fn group(members: Vec<DescribedMember>) -> DescribedGroup {
        DescribedGroup {
            group_id: "g".to_owned(),
            state: "Stable".to_owned(),
            protocol_type: "consumer".to_owned(),
            assignor: String::new(),
            coordinator: Coordinator { node_id: 1, address: "h:9092".to_owned() },
            epochs: None,
            last_rebalance: None,
            members,
        }
    }

    fn committed(offset: i64) -> CommittedOffset {
        CommittedOffset { offset, leader_epoch: Some(4), has_metadata: false }
    }

    #[test]
    fn members_with_the_most_partitions_come_first_and_unassigned_partitions_last() {
        let group = group(vec![
            member("one", &[topic_partition("t", 2)]),
            member("none", &[]),
            member("two", &[topic_partition("t", 1), topic_partition("t", 0)]),
        ]);
        let committed =
            BTreeMap::from([(topic_partition("left", 0), committed(3)), (topic_partition("t", 0), committed(5))]);
        let ends = BTreeMap::from([(topic_partition("t", 0), 7), (topic_partition("t", 1), 9)]);
        let rows = progress(&group, &committed, &ends);
        let found: Vec<_> = rows
            .iter()
            .map(|row| (row.partition.clone(), row.lag(), row.reader.as_ref().map(|it| it.0.as_str())))
            .collect();
        assert_eq!(
            found,
            [
                (topic_partition("t", 0), Some(2), Some("two")),
                (topic_partition("t", 1), None, Some("two")),
                (topic_partition("t", 2), None, Some("one")),
                (topic_partition("left", 0), None, None),
            ]
        );
    }

    #[test]
    fn the_table_of_offsets_equals_that_of_apache_kafka() {
        let row = Progress {
            partition: topic_partition("t", 1),
            committed: Some(committed(4)),
            end: Some(11),
            reader: None,
            age_ms: Some(3200),
        };
        let lines = offsets_table("g", std::slice::from_ref(&row), false, false);
        let title = "GROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG             \
                     CONSUMER-ID     HOST            CLIENT-ID";
        let expected = "g               t               1          4               11              7               \
                    -               -               -";
        assert_eq!(lines, [title, expected]);
        let lines = offsets_table("g", std::slice::from_ref(&row), true, false);
        assert!(lines[1].starts_with("g               t               1          4               4      "));
        let lines = offsets_table("g", &[row], false, true);
        assert!(lines[0].contains(" LAG             LAG-TIME        CONSUMER-ID "));
        assert!(lines[1].contains(" 7               3.2s            -   "));
    }

    #[test]
    fn the_table_of_members_equals_that_of_apache_kafka() {
        let mut two = member("m", &[topic_partition("v", 0), topic_partition("t", 10), topic_partition("t", 9)]);
        let lines = members_table(&group(vec![two.clone()]), false);
        assert_eq!(lines[0], "GROUP           CONSUMER-ID     HOST            CLIENT-ID       #PARTITIONS     ");
        let lines = members_table(&group(vec![two.clone()]), true);
        assert!(
            lines[1]
                .ends_with("3               -               t:9,10;v:0           -               -                   ")
        );
        two.instance_id = Some("static".to_owned());
        let lines = members_table(&group(vec![two, member("n", &[])]), false);
        assert!(lines[1].contains("m               static            /127.0.0.1"));
        assert!(lines[2].contains("n                                 /127.0.0.1"));
    }

    #[test]
    fn the_upgraded_column_is_printed_if_only_some_members_are_upgraded() {
        let with = |upgraded| DescribedMember { is_upgraded: Some(upgraded), ..member("m", &[]) };
        let title = |members| members_table(&group(members), true)[0].ends_with("UPGRADED");
        assert!(!title(vec![with(true), with(true)]));
        assert!(title(vec![with(true), with(false)]));
    }

    #[test]
    fn the_table_of_states_equals_that_of_apache_kafka() {
        let lines = state_table(&group(Vec::new()), false);
        assert_eq!(
            lines,
            [
                "GROUP           COORDINATOR (ID)          ASSIGNMENT-STRATEGY  STATE                #MEMBERS",
                "g               h:9092  (1)               -                    Stable               0",
            ]
        );
        let of_consumers = DescribedGroup { epochs: Some((2, 3)), ..group(Vec::new()) };
        let row = &state_table(&of_consumers, true)[1];
        assert!(row.ends_with("Stable               2               3                         0"));
    }

    #[test]
    fn an_unusual_state_has_a_message() {
        let in_state = |state: &str| state_message(&DescribedGroup { state: state.to_owned(), ..group(Vec::new()) });
        assert_eq!(in_state("Stable"), None);
        let words = "Consumer group 'g' has no active members.".to_owned();
        assert_eq!(in_state("Empty"), Some(StateMessage::Warning(words)));
        assert_eq!(in_state("Dead"), Some(StateMessage::NotFound("Consumer group 'g' does not exist.".to_owned())));
        assert!(matches!(in_state("Reconciling"), Some(StateMessage::Warning(_))));
    }
}
