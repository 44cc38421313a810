//! Looks up the offsets that the rules in [`reset`] need, and applies those rules.

use std::collections::{BTreeMap, BTreeSet};

pub use admin::groups::committed;
use admin::groups::{self, Offsets};
use client::{ClientError, Cluster, OffsetSpec};
use protocol::{ApiError, ErrorCode, TopicPartition};

use super::reset::{self, Goal, PartitionOffsets, Scenario, Target, TopicChoice};
use crate::java::exceptions::sentence;
use crate::java::order::{name_hash, sort_as_java_map};
use crate::scripts::is_called_as_script;
use crate::terminal::failure::{Failure, say};
use crate::terminal::hints::for_missing;
use crate::terminal::table::Report;

/// Warns if a commit that the caller replaces or copies has metadata.
pub async fn warn_of_metadata(
    cluster: &mut Cluster,
    group: &str,
    partitions: Vec<TopicPartition>,
) -> Result<(), ClientError> {
    if let Some(TopicPartition { topic, partition }) = groups::with_metadata(cluster, group, partitions).await? {
        say(format_args!(
            "Warning: the commit of {topic}:{partition} has metadata, and the new commit has none. A consumer that lists its finished records there processes them again."
        ));
    }
    Ok(())
}

/// Returns the rule for each partition of a group. A file replaces `partitions`.
/// `is_only` is true if no other group is selected.
pub fn wanted(
    goal: &Goal,
    group: &str,
    is_only: bool,
    partitions: Vec<TopicPartition>,
    report: &mut Report,
) -> Result<Vec<(TopicPartition, Scenario)>, Failure> {
    let lines = match goal {
        Goal::AllPartitions(scenario) => return Ok(partitions.into_iter().map(|it| (it, *scenario)).collect()),
        Goal::File(file) => file.of_group(group, is_only),
    };
    if lines.is_none() {
        report.error(format_args!("No reset plan for group {group} found."))?;
    }
    Ok(lines.into_iter().flatten().map(|(it, offset)| (it.clone(), Scenario::ToOffset(*offset))).collect())
}

/// Which records a group has finished.
#[derive(Clone, Copy)]
pub enum Finished {
    /// Those before its offsets.
    BeforeOffsets,
    /// A share group can also have finished any later record, and its reset forgets that.
    Anywhere,
}

/// Returns the new offset of each partition once, and prints a warning for each adjusted offset.
pub async fn determine(
    cluster: &mut Cluster,
    mut wanted: Vec<(TopicPartition, Scenario)>,
    committed: &Offsets,
    finished: Finished,
    report: &Report,
) -> Result<Vec<(TopicPartition, i64)>, Failure> {
    // The last line of a file for a partition applies.
    let scenarios: BTreeMap<TopicPartition, Scenario> = wanted.iter().cloned().collect();
    let mut listed = BTreeSet::new();
    wanted.retain(|(partition, _)| listed.insert(partition.clone()));
    let known = known(cluster, &wanted, committed, false).await?;

    let mut targets = Vec::new();
    for (partition, _) in wanted {
        let offsets = known.get(&partition).copied().unwrap_or_default();
        let target = reset::target(scenarios[&partition], &partition, offsets)?;
        targets.push((partition, target));
    }
    reset::sort_by_partition(&mut targets, |(partition, _)| partition);

    for (partition, target) in &targets {
        warn_of_adjustment(partition, target, report)?;
    }

    let shows_counts =
        scenarios.values().any(|it| matches!(it, Scenario::ToTime(_) | Scenario::BackToTime(_) | Scenario::ToEarliest));
    if shows_counts && !is_called_as_script() {
        match finished {
            Finished::BeforeOffsets => print_moves(&targets, committed),
            Finished::Anywhere => {
                let left = targets.iter().map(|(it, to)| i128::from(known[it].latest) - i128::from(to.offset()));
                let count: i128 = left.map(|it| it.max(0)).sum();
                say(format_args!("Records to read after the reset, finished or not: {count}."));
            }
        }
    }

    Ok(targets.into_iter().map(|(partition, target)| (partition, target.offset())).collect())
}

/// The new offsets do not show how far a group moves, nor in which direction.
fn print_moves(targets: &[(TopicPartition, Target)], committed: &Offsets) {
    if committed.is_empty() {
        return;
    }

    let moves =
        targets.iter().filter_map(|(it, target)| Some(i128::from(target.offset()) - i128::from(*committed.get(it)?)));
    let repeated: i128 = moves.clone().map(|by| (-by).max(0)).sum();
    let skipped: i128 = moves.map(|by| by.max(0)).sum();
    say(format_args!("Records to read again: {repeated}. Unread records to skip: {skipped}."));
}

/// Prints a warning if the new offset differs from the requested one.
fn warn_of_adjustment(tp: &TopicPartition, target: &Target, report: &Report) -> Result<(), Failure> {
    let TopicPartition { topic, partition } = tp;
    match target {
        Target::At(_) => {}
        Target::NoRecordSince(_) => report.remark(format_args!(
            "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
        ))?,
        Target::Nearest(requested, nearest) => {
            let (relation, which) = if requested > nearest { ("higher", "latest") } else { ("lower", "earliest") };
            tracing::warn!(
                "New offset ({requested}) is {relation} than {which} offset for topic partition {topic}-{partition}. \
                 Value will be set to {nearest}."
            );
        }
    }
    Ok(())
}

/// Returns the offsets that a reset needs for each partition. All partitions must exist.
pub async fn known(
    cluster: &mut Cluster,
    wanted: &[(TopicPartition, Scenario)],
    committed: &Offsets,
    read_committed: bool,
) -> Result<BTreeMap<TopicPartition, PartitionOffsets>, Failure> {
    let partitions: Vec<TopicPartition> = wanted.iter().map(|(partition, _)| partition.clone()).collect();
    let latest = all_offsets(cluster, &partitions, OffsetSpec::Latest, read_committed).await?;
    let earliest = all_offsets(cluster, &partitions, OffsetSpec::Earliest, read_committed).await?;

    let time = wanted.iter().find_map(|(_, scenario)| match scenario {
        Scenario::ToTime(time) | Scenario::BackToTime(time) => Some(*time),
        _ => None,
    });
    let at_time = match time {
        Some(time) => all_offsets(cluster, &partitions, OffsetSpec::Timestamp(time), read_committed).await?,
        None => BTreeMap::new(),
    };

    let known = |partition: TopicPartition| {
        let offset = |offsets: &Offsets| offsets.get(&partition).copied();
        let known = PartitionOffsets {
            earliest: offset(&earliest).unwrap_or_default(),
            latest: offset(&latest).unwrap_or_default(),
            committed: offset(committed),
            at_time: offset(&at_time).filter(|offset| *offset >= 0),
        };
        (partition, known)
    };
    Ok(partitions.iter().cloned().map(known).collect())
}

/// Returns the offsets of the partitions. Fails if a partition does not exist.
pub async fn all_offsets(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    read_committed: bool,
) -> Result<Offsets, Failure> {
    let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let mut offsets = BTreeMap::new();
    let mut missing = Vec::new();
    for (partition, found) in cluster.list_offsets(wanted, read_committed).await? {
        match found {
            Ok(found) => {
                offsets.insert(partition, found.offset);
            }
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                missing.push(partition.to_string());
            }
            Err(error) => return Err(error.into()),
        }
    }

    if !missing.is_empty() {
        return Err(Failure::Failed(format!("The partitions \"{}\" do not exist", missing.join(","))));
    }
    Ok(offsets)
}

/// Returns the partitions of topics: first the listed partitions, then all partitions of the other topics, in the order
/// of Kafka's tool.
pub async fn partitions(cluster: &mut Cluster, topics: &[TopicChoice]) -> Result<Vec<TopicPartition>, ClientError> {
    let (chosen, mut whole): (Vec<&TopicChoice>, Vec<&TopicChoice>) =
        topics.iter().partition(|choice| choice.partitions.is_some());
    let mut known = BTreeSet::new();
    whole.retain(|choice| known.insert(&choice.topic));
    let count = whole.len();
    sort_as_java_map(&mut whole, count, |choice| name_hash(&choice.topic));

    let mut selected = Vec::new();
    for TopicChoice { topic, partitions } in chosen.into_iter().chain(whole) {
        let numbers = match partitions {
            Some(numbers) => numbers.clone(),
            None => all_partitions(cluster, topic).await?,
        };
        selected.extend(numbers.into_iter().map(|number| TopicPartition::new(topic.as_str(), number)));
    }
    Ok(selected)
}

async fn all_partitions(cluster: &mut Cluster, topic: &str) -> Result<Vec<i32>, ClientError> {
    let topics = match cluster.describe_topics(&[topic.to_owned()]).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) && !is_called_as_script() => {
            let all = cluster.topics().await?;
            let hint = for_missing(topic, all.iter().filter_map(|it| it.name.as_deref()), "topics list");
            let message = Some(format!("{} Topic '{topic}' does not exist. {hint}", sentence(&error)));
            return Err(ClientError::Refused(ApiError { code: ErrorCode::UnknownTopicOrPartition, message }));
        }
        described => described?,
    };
    let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(partitions.map(|partition| partition.partition).collect())
}
