//! Formats the output of `--describe`.

use std::collections::BTreeMap;

use client::{DescribedPartition, DescribedTopic, PartitionReassignment};
use serde_json::{Map, Value, json};

/// The filters for topics and partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Partitions with replicas that are not in sync.
    pub under_replicated: bool,
    /// Partitions without a live leader.
    pub unavailable: bool,
    /// Partitions with fewer in-sync replicas than `min.insync.replicas`.
    pub under_min_isr: bool,
    /// Partitions with exactly `min.insync.replicas` in-sync replicas.
    pub at_min_isr: bool,
    /// Topics with their own configs. Their partitions are omitted.
    pub with_overrides: bool,
}

/// A topic and its non-default configs, in the order of the output.
#[derive(Clone, Debug, Default)]
pub struct Topic {
    /// The description of the topic.
    pub described: DescribedTopic,
    /// The names and values of the configs.
    pub configs: Vec<(String, String)>,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// The reassignments in progress, by partition number.
    pub reassignments: BTreeMap<i32, PartitionReassignment>,
}

impl Topic {
    /// Omits the replicas that a reassignment adds.
    fn replication_factor(&self, partition: &DescribedPartition) -> usize {
        let adding = self.reassignments.get(&partition.partition).map_or(&[][..], |ongoing| &ongoing.adding_replicas);
        partition.replicas.iter().filter(|id| !adding.contains(id)).count()
    }
}

impl Selection {
    fn is_about_partitions(self) -> bool {
        self.under_replicated || self.unavailable || self.under_min_isr || self.at_min_isr
    }

    /// Returns whether the line about the topic itself is printed.
    fn has_header(self, topic: &Topic) -> bool {
        !self.is_about_partitions() && (!self.with_overrides || !topic.configs.is_empty())
    }

    /// Returns the partitions of the topic that pass the filters.
    fn partitions<'a>(self, topic: &'a Topic, live: &'a [i32]) -> impl Iterator<Item = &'a DescribedPartition> {
        let partitions = if self.with_overrides { &[][..] } else { &topic.described.partitions[..] };
        partitions.iter().filter(move |partition| self.includes(topic, partition, live))
    }

    fn includes(self, topic: &Topic, partition: &DescribedPartition, live: &[i32]) -> bool {
        let in_sync = partition.isr.len();
        let min_isr = topic.min_isr;
        !self.is_about_partitions()
            || self.under_replicated && in_sync < topic.replication_factor(partition)
            || self.unavailable && !live.contains(&partition.leader)
            || self.under_min_isr && (partition.leader < 0 || in_sync < min_isr)
            || self.at_min_isr && in_sync == min_isr
    }
}

/// Formats a topic. `live` contains the IDs of the live brokers.
pub fn lines(topic: &Topic, selection: Selection, live: &[i32]) -> Vec<String> {
    let mut lines = Vec::new();
    if selection.has_header(topic) {
        lines.push(header(topic));
    }
    lines.extend(selection.partitions(topic, live).map(|partition| row(topic, partition)));
    lines
}

/// Returns a topic as JSON, or `None` if it has no lines. If the partitions are omitted, they are null.
pub fn json(topic: &Topic, selection: Selection, live: &[i32]) -> Option<Value> {
    let DescribedTopic { name, topic_id, partitions: all } = &topic.described;
    let partitions: Vec<Value> = selection.partitions(topic, live).map(partition_json).collect();
    if !selection.has_header(topic) && partitions.is_empty() {
        return None;
    }

    let configs: Map<String, Value> = topic.configs.iter().map(|(key, value)| (key.clone(), json!(value))).collect();
    Some(json!({
        "topic": name,
        "topicId": (!topic_id.is_zero()).then(|| topic_id.to_string()),
        "partitionCount": all.len(),
        "replicationFactor": all.first().map_or(0, |partition| topic.replication_factor(partition)),
        "configs": configs,
        "partitions": (!selection.with_overrides).then_some(partitions),
    }))
}

fn partition_json(partition: &DescribedPartition) -> Value {
    json!({
        "partition": partition.partition,
        "leader": (partition.leader >= 0).then_some(partition.leader),
        "replicas": partition.replicas,
        "isr": partition.isr,
        "elr": partition.eligible_leader_replicas,
        "lastKnownElr": partition.last_known_elr,
    })
}

fn header(topic: &Topic) -> String {
    let DescribedTopic { name, topic_id, partitions } = &topic.described;
    let id = if topic_id.is_zero() { String::new() } else { format!("\tTopicId: {topic_id}") };
    let replicas = partitions.first().map_or(0, |partition| topic.replication_factor(partition));
    let configs: Vec<String> = topic.configs.iter().map(|(key, value)| format!("{key}={value}")).collect();
    format!(
        "Topic: {name}{id}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
        partitions.len(),
        configs.join(",")
    )
}

fn row(topic: &Topic, partition: &DescribedPartition) -> String {
    let name = &topic.described.name;
    let moving = topic.reassignments.get(&partition.partition).map_or_else(String::new, |ongoing| {
        let adding = list(&ongoing.adding_replicas);
        let removing = list(&ongoing.removing_replicas);
        format!("\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")
    });
    let leader = if partition.leader < 0 { "none".to_owned() } else { partition.leader.to_string() };
    let known = |nodes: &Option<Vec<i32>>| nodes.as_ref().map_or("N/A".to_owned(), |nodes| list(nodes));
    format!(
        "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{moving}\tElr: {}\tLastKnownElr: {}",
        partition.partition,
        list(&partition.replicas),
        list(&partition.isr),
        known(&partition.eligible_leader_replicas),
        known(&partition.last_known_elr),
    )
}

fn list(nodes: &[i32]) -> String {
    nodes.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    fn partition(partition: i32, leader: i32, isr: &[i32]) -> DescribedPartition {
        DescribedPartition {
            partition,
            leader,
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            eligible_leader_replicas: Some(Vec::new()),
            last_known_elr: None,
        }
    }

    fn topic() -> Topic {
        let partitions = vec![partition(0, 1, &[1, 2]), partition(1, 2, &[2]), partition(2, -1, &[])];
        Topic {
            described: DescribedTopic { name: "t".to_owned(), topic_id: Uuid([0xff; 16]), partitions },
            configs: vec![
                ("retention.ms".to_owned(), "5".to_owned()),
                ("cleanup.policy".to_owned(), "compact,delete".to_owned()),
            ],
            min_isr: 1,
            reassignments: BTreeMap::new(),
        }
    }

    fn partitions_of(selection: Selection) -> Vec<String> {
        let lines = lines(&topic(), selection, &[1]);
        lines.iter().map(|line| line.split('\t').nth(2).unwrap_or(line).to_owned()).collect()
    }

    #[test]
    fn the_description_equals_that_of_apache_kafka() {
        let lines = lines(&topic(), Selection::default(), &[1, 2]);
        assert_eq!(
            lines[0],
            "Topic: t\tTopicId: _____________________w\tPartitionCount: 3\tReplicationFactor: 2\t\
             Configs: retention.ms=5,cleanup.policy=compact,delete"
        );
        assert_eq!(lines[1], "\tTopic: t\tPartition: 0\tLeader: 1\tReplicas: 1,2\tIsr: 1,2\tElr: \tLastKnownElr: N/A");
        assert!(lines[3].contains("\tLeader: none\t"));
        assert_eq!(lines.len(), 4);
    }

    #[test]
    fn a_selection_of_partitions_drops_the_header() {
        let under_replicated = Selection { under_replicated: true, ..Selection::default() };
        assert_eq!(partitions_of(under_replicated), ["Partition: 1", "Partition: 2"]);
        let unavailable = Selection { unavailable: true, ..Selection::default() };
        assert_eq!(partitions_of(unavailable), ["Partition: 1", "Partition: 2"]);
        let under_min_isr = Selection { under_min_isr: true, ..Selection::default() };
        assert_eq!(partitions_of(under_min_isr), ["Partition: 2"]);
        let at_min_isr = Selection { at_min_isr: true, ..Selection::default() };
        assert_eq!(partitions_of(at_min_isr), ["Partition: 1"]);
    }

    #[test]
    fn topics_with_overrides_are_printed_without_partitions() {
        let selection = Selection { with_overrides: true, ..Selection::default() };
        assert_eq!(lines(&topic(), selection, &[]).len(), 1);
        let plain = Topic { configs: Vec::new(), ..topic() };
        assert_eq!(lines(&plain, selection, &[]), Vec::<String>::new());
        assert_eq!(json(&plain, selection, &[]), None);
        assert_eq!(json(&topic(), selection, &[]).unwrap()["partitions"], json!(null));
    }

    #[test]
    fn the_json_contains_numbers_as_numbers() {
        let unavailable = Selection { unavailable: true, ..Selection::default() };
        let json = json(&topic(), unavailable, &[1, 2]).unwrap();
        let lost = json!({
            "partition": 2, "leader": null, "replicas": [1, 2], "isr": [], "elr": [], "lastKnownElr": null,
        });
        assert_eq!(
            json,
            json!({
                "topic": "t", "topicId": "_____________________w", "partitionCount": 3, "replicationFactor": 2,
                "configs": {"retention.ms": "5", "cleanup.policy": "compact,delete"}, "partitions": [lost],
            })
        );
    }
}
