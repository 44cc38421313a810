//! Parses and writes the JSON files of `yeoul reassign-partitions`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use client::Replica;
use protocol::TopicPartition;
use serde::Serialize;
use serde_json::Value;

use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::java::text::entries;
use crate::json_fields::{array, duplicates, field, integer, string, versioned};

/// The value for any log directory of a broker.
const ANY: &str = "any";

/// The broker IDs of partitions, the preferred leader first.
pub type Replicas = BTreeMap<TopicPartition, Vec<i32>>;

/// The requested replicas of partitions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The brokers of each partition, in the order of the file.
    pub partitions: Vec<(TopicPartition, Vec<i32>)>,
    /// The log directories of the replicas for which the file sets one.
    pub log_dirs: BTreeMap<Replica, String>,
}

impl Plan {
    /// Parses a plan.
    ///
    /// # Errors
    /// A message about an invalid plan. Messages about fields are those of Kafka.
    pub fn parse(text: &str) -> Result<Plan, String> {
        let file = versioned(text)?;
        let mut plan = Plan::default();
        for entry in file.get("partitions").map(array).transpose()?.unwrap_or_default() {
            plan.add(entry)?;
        }
        Ok(plan)
    }

    fn add(&mut self, entry: &Value) -> Result<(), String> {
        let partition = TopicPartition::new(string(field(entry, "topic")?)?, integer(field(entry, "partition")?)?);
        let replicas: Vec<i32> = list(field(entry, "replicas")?, integer)?;
        let log_dirs: Vec<String> = match entry.get("log_dirs") {
            Some(log_dirs) => list(log_dirs, string)?,
            None => vec![ANY.to_owned(); replicas.len()],
        };
        if replicas.len() != log_dirs.len() {
            return Err(format!(
                "Size of replicas list {} is different from size of log dirs list {} for partition {}",
                list_text(&replicas),
                list_text(&log_dirs),
                partition
            ));
        }

        for (broker, log_dir) in replicas.iter().zip(log_dirs).filter(|(_, log_dir)| log_dir != ANY) {
            self.log_dirs.insert(Replica { broker: *broker, partition: partition.clone() }, log_dir);
        }
        self.partitions.push((partition, replicas));
        Ok(())
    }

    /// Rejects an empty plan, partitions without brokers, and duplicates.
    pub fn check(&self) -> Result<(), String> {
        if self.partitions.is_empty() {
            return Err("Partition reassignment list cannot be empty".to_owned());
        }
        if self.partitions.iter().any(|(_, replicas)| replicas.is_empty()) {
            return Err("Partition replica list cannot be empty".to_owned());
        }

        let duplicate = duplicates(self.partitions.iter().map(|(partition, _)| partition));
        if !duplicate.is_empty() {
            let duplicate = joined(duplicate, ",");
            return Err(format!("Partition reassignment contains duplicate topic partitions: {duplicate}"));
        }

        let mut invalid = Vec::new();
        for (partition, replicas) in &self.partitions {
            let duplicate = duplicates(replicas);
            if !duplicate.is_empty() {
                invalid.push(format!("{partition} contains multiple entries for {}", joined(&duplicate, ",")));
            }
        }
        if !invalid.is_empty() {
            let invalid = invalid.join(". ");
            return Err(format!("Partition replica lists may not contain duplicate entries: {invalid}"));
        }
        Ok(())
    }

    /// Returns the brokers of each partition. If the file contains a partition twice, the last entry applies.
    pub fn replicas(&self) -> Replicas {
        self.partitions.iter().cloned().collect()
    }

    /// Returns the partitions.
    pub fn topic_partitions(&self) -> BTreeSet<TopicPartition> {
        self.partitions.iter().map(|(partition, _)| partition.clone()).collect()
    }

    /// Returns all brokers in the plan.
    pub fn brokers(&self) -> BTreeSet<i32> {
        self.partitions.iter().flat_map(|(_, replicas)| replicas.iter().copied()).collect()
    }
}

/// Parses the topics for `--generate`.
///
/// # Errors
/// A message about an invalid file.
pub(crate) fn topics(text: &str) -> Result<Vec<String>, String> {
    let file = versioned(text)?;
    let entries = file.get("topics").map(array).transpose()?.unwrap_or_default();
    let topics: Vec<String> = entries.iter().map(|entry| string(field(entry, "topic")?)).collect::<Result<_, _>>()?;

    let mut duplicate: Vec<&String> = duplicates(&topics).into_iter().collect();
    sort_as_java_map(&mut duplicate, DEFAULT_CAPACITY, |topic| name_hash(topic));
    if !duplicate.is_empty() {
        return Err(format!("List of topics to reassign contains duplicate entries: {}", list_text(&duplicate)));
    }
    Ok(topics)
}

/// Parses broker IDs such as `1,2,3`.
///
/// # Errors
/// Kafka's message about an invalid or duplicate ID.
pub(crate) fn brokers(text: &str) -> Result<Vec<i32>, String> {
    let parse = |id: &str| id.parse::<i32>().map_err(|_| format!("For input string: \"{id}\""));
    let brokers = entries(text).map(parse).collect::<Result<Vec<_>, _>>()?;

    let duplicate: Vec<&i32> = duplicates(&brokers).into_iter().collect();
    if !duplicate.is_empty() {
        return Err(format!("Broker list contains duplicate entries: {}", list_text(&duplicate)));
    }
    Ok(brokers)
}

fn list<T>(value: &Value, element: fn(&Value) -> Result<T, String>) -> Result<Vec<T>, String> {
    array(value)?.iter().map(element).collect()
}

/// Joins values with a separator.
pub fn joined<T: ToString>(values: impl IntoIterator<Item = T>, separator: &str) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(separator)
}

/// Formats a list like Java.
fn list_text<T: Display>(values: &[T]) -> String {
    format!("[{}]", joined(values, ", "))
}

/// The JSON of a plan, with the fields in Kafka's order.
#[derive(Serialize)]
struct File<'a> {
    version: i32,
    partitions: Vec<Entry<'a>>,
}

#[derive(Serialize)]
struct Entry<'a> {
    topic: &'a str,
    partition: i32,
    replicas: &'a [i32],
    log_dirs: Vec<&'a str>,
}

/// Returns the JSON of a plan with these replicas and log directories.
pub fn json(replicas: &Replicas, log_dirs: &BTreeMap<Replica, String>) -> Result<String, serde_json::Error> {
    let partitions = replicas.iter().map(|(partition, replicas)| entry(partition, replicas, log_dirs)).collect();
    serde_json::to_string(&File { version: 1, partitions })
}

fn entry<'a>(partition: &'a TopicPartition, replicas: &'a [i32], log_dirs: &'a BTreeMap<Replica, String>) -> Entry<'a> {
    let log_dir = |broker: &i32| {
        let replica = Replica { broker: *broker, partition: partition.clone() };
        log_dirs.get(&replica).map_or(ANY, String::as_str)
    };
    Entry {
        topic: &partition.topic,
        partition: partition.partition,
        replicas,
        log_dirs: replicas.iter().map(log_dir).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic_partition(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    #[test]
    fn the_json_of_a_plan_can_be_parsed() {
        let text = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,1],"log_dirs":["/data","any"]},{"topic":"t","partition":1,"replicas":[1],"log_dirs":["any"]}]}"#;
        let plan = Plan::parse(text).unwrap();
        assert_eq!(plan.partitions, [(topic_partition(0), vec![2, 1]), (topic_partition(1), vec![1])]);
        let replica = Replica { broker: 2, partition: topic_partition(0) };
        assert_eq!(plan.log_dirs, BTreeMap::from([(replica, "/data".to_owned())]));
        assert_eq!(json(&plan.replicas(), &plan.log_dirs).unwrap(), text);
        assert_eq!((plan.check(), plan.brokers()), (Ok(()), BTreeSet::from([1, 2])));
    }

    #[test]
    fn log_directories_and_the_version_are_optional() {
        let plan = Plan::parse(r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": [1]}]}"#);
        assert_eq!(
            plan.map(|plan| (plan.partitions, plan.log_dirs.len())),
            Ok((vec![(topic_partition(0), vec![1])], 0))
        );
        assert_eq!(Plan::parse("{}"), Ok(Plan::default()));
    }

    #[test]
    fn an_invalid_plan_is_rejected_with_kafkas_message() {
        let words = |entries: &str| {
            let text = format!("{{\"partitions\": [{entries}]}}");
            Plan::parse(&text).and_then(|plan| plan.check()).unwrap_err()
        };
        let entry = |replicas: &str| format!(r#"{{"topic": "t", "partition": 0, "replicas": {replicas}}}"#);
        assert_eq!(words(""), "Partition reassignment list cannot be empty");
        assert_eq!(words(&entry("[]")), "Partition replica list cannot be empty");
        assert_eq!(
            words(&format!("{0}, {0}", entry("[1]"))),
            "Partition reassignment contains duplicate topic partitions: t-0"
        );
        assert_eq!(
            words(&entry("[1, 2, 1]")),
            "Partition replica lists may not contain duplicate entries: t-0 contains multiple entries for 1"
        );
        assert_eq!(words(&entry("1")), "Expected JSON array, received 1");
        assert_eq!(words("3"), "Expected JSON object, received 3");
        assert_eq!(words(r#"{"topic": "t"}"#), "No such field exists: `partition`");
        assert_eq!(
            words(r#"{"topic": "t", "partition": 0, "replicas": [1, 2], "log_dirs": ["any"]}"#),
            "Size of replicas list [1, 2] is different from size of log dirs list [any] for partition t-0"
        );
    }

    #[test]
    fn duplicate_topics_and_brokers_are_rejected() {
        let file = r#"{"topics": [{"topic": "b"}, {"topic": "a"}], "version": 1}"#;
        assert_eq!(topics(file), Ok(vec!["b".to_owned(), "a".to_owned()]));
        assert_eq!(
            topics(r#"{"topics": [{"topic": "b"}, {"topic": "b"}]}"#),
            Err("List of topics to reassign contains duplicate entries: [b]".to_owned())
        );
        assert_eq!(topics(r#"{"version": 2}"#), Err("Not supported version field value 2".to_owned()));
        assert_eq!(brokers("3,1"), Ok(vec![3, 1]));
        let duplicate = "Broker list contains duplicate entries: [1, 2]".to_owned();
        assert_eq!(brokers("1,2,1,2"), Err(duplicate));
        assert_eq!(brokers("1,x"), Err("For input string: \"x\"".to_owned()));
    }
}
