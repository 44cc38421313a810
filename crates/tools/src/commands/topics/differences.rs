//! How an existing topic differs from the topic that `--if-not-exists` has not created.

use client::{ClientError, Cluster, DescribedTopic, NewTopic};
use config::{Scope, parse_value, setting};
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use text::visible;

use crate::terminal::failure::say;

/// Prints a warning unless the existing topic has all that `wanted` specifies.
pub async fn warn(cluster: &mut Cluster, wanted: &NewTopic) {
    let name = &wanted.name;
    match find(cluster, wanted).await {
        Ok(differences) if differences.is_empty() => {}
        Ok(differences) => {
            say(format_args!("Warning: topic {name} exists, and was not changed. It has {}.", differences.join("; ")));
        }
        Err(error) => say(format_args!("Warning: topic {name} exists, and can have other settings: {error}")),
    }
}

async fn find(cluster: &mut Cluster, wanted: &NewTopic) -> Result<Vec<String>, ClientError> {
    let names = std::slice::from_ref(&wanted.name);
    let mut differences = Vec::new();
    for topic in cluster.describe_topics(names).await? {
        differences.extend(of_partitions(wanted, &topic));
    }

    // This needs a further permission.
    if !wanted.configs.is_empty() {
        differences.extend(of_configs(wanted, &cluster.topic_configs(names).await?.concat()));
    }
    Ok(differences)
}

/// Compares only the numbers, because replicas move.
fn of_partitions(wanted: &NewTopic, topic: &DescribedTopic) -> Vec<String> {
    let (partitions, replicas) = match wanted.assignment.first() {
        Some(first) => (Some(wanted.assignment.len()), Some(first.len())),
        None => (wanted.partitions.map(|count| count as usize), wanted.replication_factor.map(|count| count as usize)),
    };
    let actual_replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());

    let mut differences = Vec::new();
    for (name, actual, wanted) in
        [("partition count", topic.partitions.len(), partitions), ("replication factor", actual_replicas, replicas)]
    {
        if let Some(wanted) = wanted.filter(|wanted| *wanted != actual) {
            differences.push(format!("the {name} {actual} instead of {wanted}"));
        }
    }
    differences
}

fn of_configs(wanted: &NewTopic, configs: &[DescribeConfigsResourceResult]) -> Vec<String> {
    let mut differences = Vec::new();
    for (name, value) in &wanted.configs {
        let actual = configs.iter().find(|config| config.name == *name).and_then(|config| config.value.as_deref());
        match actual {
            Some(actual) if is_same_value(name, actual, value) => {}
            Some(actual) => differences.push(format!("{name}={} instead of {value}", visible(actual))),
            None => differences.push(format!("no {name}")),
        }
    }
    differences
}

/// The broker prints a value in its own spelling, such as `true` for `TRUE`.
fn is_same_value(name: &str, one: &str, other: &str) -> bool {
    let parsed = |text| parse_value(setting(Scope::Topic, name)?, text).ok();
    one == other || parsed(one).is_some_and(|value| Some(value) == parsed(other))
}
