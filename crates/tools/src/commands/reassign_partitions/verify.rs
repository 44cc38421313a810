//! Verifies and cancels reassignments.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use client::{Cluster, ConfigResource, ConfigResourceType, Replica};
use protocol::TopicPartition;

use super::arguments::ReassignPartitionsArgs;
use super::current::Current;
use super::execute::{failures, move_replicas};
use super::{exception, fail, live, plural, progress, write_lines};
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::reassignment::plan::{Plan, joined};
use crate::reassignment::throttle;
use crate::terminal::failure::Failure;
use crate::terminal::output::Print;

/// Prints the progress of a plan. If no reassignment is active, it also removes the throttles.
pub async fn run(args: &ReassignPartitionsArgs, plan: &Plan, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = args.nodes.connect().await?;
    let cluster = &mut cluster;
    let ongoing = cluster.partition_reassignments(None).await.map_err(exception)?;
    let current = Current::of_partitions(cluster, &plan.topic_partitions()).await?;
    write_lines(out, &progress::of_partitions(&plan.replicas(), &ongoing, &current.replicas))?;

    let replicas: BTreeSet<Replica> = plan.log_dirs.keys().cloned().collect();
    let found = cluster.replica_log_dirs(&replicas).await.map_err(exception)?;
    let lines = progress::of_replicas(&plan.log_dirs, &found);
    out.write_text(lines.join("\n") + "\n")?;

    if args.preserve_throttles || !ongoing.is_empty() || !found.values().all(progress::is_settled) {
        return Ok(());
    }
    clear_throttles(cluster, plan, out).await
}

/// Cancels the active reassignments of a plan.
pub async fn cancel(args: &ReassignPartitionsArgs, plan: &Plan, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = args.nodes.connect().await?;
    let cluster = &mut cluster;
    let partitions: Vec<TopicPartition> = plan.topic_partitions().into_iter().collect();
    let ongoing = cluster.partition_reassignments(Some(&partitions)).await.map_err(exception)?;
    if ongoing.is_empty() {
        writeln!(out, "None of the specified partition reassignments are active.")?;
    } else {
        cancel_reassignments(cluster, ongoing.into_keys().collect(), out).await?;
    }

    let original = original_log_dirs(cluster, plan).await?;
    if original.is_empty() {
        // Kafka's tool prints no line break here.
        write!(out, "None of the specified partition moves are active.")?;
    } else {
        move_replicas(cluster, original, args.timeout(), out).await?;
    }

    if args.preserve_throttles {
        return Ok(());
    }
    clear_throttles(cluster, plan, out).await
}

async fn cancel_reassignments(
    cluster: &mut Cluster,
    partitions: BTreeSet<TopicPartition>,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let targets = partitions.iter().map(|partition| (partition.clone(), None)).collect();
    let outcome = cluster.alter_partition_reassignments(&targets, true).await.map_err(exception)?;
    let failures = failures(&outcome);
    if !failures.is_empty() {
        let s = plural(failures.len());
        let lines = failures.join("\n");
        return fail(out, &format!("Error cancelling partition reassignment{s} for:\n{lines}"));
    }

    let s = plural(partitions.len());
    let names = joined(&partitions, ",");
    Ok(writeln!(out, "Successfully cancelled partition reassignment{s} for: {names}")?)
}

/// Returns the plan's replicas that are moving to another log directory, with their current log directory.
async fn original_log_dirs(cluster: &mut Cluster, plan: &Plan) -> Result<BTreeMap<Replica, String>, Failure> {
    let replicas: BTreeSet<Replica> = plan.log_dirs.keys().cloned().collect();
    if replicas.is_empty() {
        return Ok(BTreeMap::new());
    }

    cluster.metadata(Some(&[]), false).await.map_err(exception)?;
    let found = cluster.replica_log_dirs(&replicas).await.map_err(exception)?;
    let moving = found.into_iter().filter(|(_, found)| found.future.is_some());
    Ok(moving.filter_map(|(replica, found)| Some((replica, found.current?))).collect())
}

/// Removes the throttles from the brokers and from the plan's topics.
async fn clear_throttles(cluster: &mut Cluster, plan: &Plan, out: &mut impl Write) -> Result<(), Failure> {
    let brokers: BTreeSet<i32> = live(cluster).await?.union(&plan.brokers()).copied().collect();
    let s = plural(brokers.len());
    let names = joined(&brokers, ",");
    writeln!(out, "Clearing broker-level throttles on broker{s} {names}")?;
    for id in brokers {
        delete(cluster, ConfigResourceType::Broker, id.to_string(), &throttle::BROKER_CONFIGS).await?;
    }

    let topics: BTreeSet<String> = plan.topic_partitions().into_iter().map(|it| it.topic.to_string()).collect();
    let mut topics: Vec<String> = topics.into_iter().collect();
    sort_as_java_map(&mut topics, DEFAULT_CAPACITY, |topic| name_hash(topic));
    writeln!(out, "Clearing topic-level throttles on topic{} {}", plural(topics.len()), topics.join(","))?;
    for topic in topics {
        delete(cluster, ConfigResourceType::Topic, topic, &throttle::TOPIC_CONFIGS).await?;
    }
    Ok(())
}

async fn delete(cluster: &mut Cluster, kind: ConfigResourceType, name: String, keys: &[&str]) -> Result<(), Failure> {
    let changes: Vec<(String, Option<String>)> = keys.iter().map(|key| ((*key).to_owned(), None)).collect();
    cluster.alter_configs(&ConfigResource { kind, name }, &changes).await.map_err(exception)
}
