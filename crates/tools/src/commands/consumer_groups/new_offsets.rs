//! Selects the partitions of a reset, and prints the warnings of its [plan](admin::groups::reset).

use std::collections::{BTreeMap, BTreeSet};

pub use admin::groups::committed;
use admin::groups::reset::Plan;
pub use admin::groups::reset::{all_offsets, known};
use admin::groups::{self, Offsets, Refusal};
use client::{ClientError, Cluster};
use diagnostics::GroupType;
use protocol::{ApiError, ErrorCode, TopicPartition};

use super::flags::Reset;
use super::reset::{self, Goal, Scenario, Target, TopicChoice};
use crate::java::exceptions::sentence;
use crate::java::order::{name_hash, sort_as_java_map};
use crate::scripts::is_called_as_script;
use crate::terminal::failure::{Failure, say};
use crate::terminal::hints::for_missing;
use crate::terminal::table::Report;

/// The start of the warning for a group with topics that the user may not describe.
pub const HIDDEN_TOPICS: &str = "Warning: this covers only the topics that you may describe.";

/// Warns if a reset of all topics can miss some.
pub async fn warn_of_hidden_topics(cluster: &mut Cluster, group: &str, reset: &Reset) {
    let selects_all = reset.topics.is_none() && matches!(reset.goal, Goal::AllPartitions(_));
    if selects_all && !is_called_as_script() && groups::hides_topics(cluster, group).await {
        say(format_args!("{HIDDEN_TOPICS} In other topics, group {} keeps its offsets.", text::escaped(group)));
    }
}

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

/// Plans the reset of a consumer group or a share group, which has the partitions `all`.
pub async fn plan(
    cluster: &mut Cluster,
    (group, group_type, is_only): (&str, GroupType, bool),
    all: Vec<TopicPartition>,
    committed: &Offsets,
    reset: &Reset,
    report: &mut Report,
) -> Result<Plan, Failure> {
    warn_of_hidden_topics(cluster, group, reset).await;
    let selected = match &reset.topics {
        _ if matches!(reset.goal, Goal::File(_)) => Vec::new(),
        None => all,
        Some(topics) => partitions(cluster, topics).await.map_err(|error| Failure::Failed(sentence(&error)))?,
    };

    let wanted = wanted(&reset.goal, group, is_only, selected, report)?;
    if group_type != GroupType::Share && !is_called_as_script() {
        warn_of_metadata(cluster, group, wanted.iter().map(|(partition, _)| partition.clone()).collect()).await?;
    }
    determine(cluster, wanted, committed, group_type, report).await
}

/// Plans the new offset of each partition once, and prints its effects and a warning for each adjusted offset.
pub async fn determine(
    cluster: &mut Cluster,
    wanted: Vec<(TopicPartition, Scenario)>,
    committed: &Offsets,
    group_type: GroupType,
    report: &Report,
) -> Result<Plan, Failure> {
    // The last line of a file for a partition applies.
    let mut scenarios: BTreeMap<TopicPartition, Scenario> = wanted.iter().cloned().collect();
    let hides_distance =
        scenarios.values().any(|it| matches!(it, Scenario::ToTime(_) | Scenario::BackToTime(_) | Scenario::ToEarliest));
    let shows_counts = report.is_short_form || (hides_distance && !is_called_as_script());
    let wanted = wanted.into_iter().filter_map(|(partition, _)| scenarios.remove_entry(&partition)).collect();

    let shows_moves = shows_counts && group_type != GroupType::Share;
    let plan = if shows_moves {
        groups::reset::plan(cluster, committed, wanted).await
    } else {
        groups::reset::plan_without_reading(cluster, committed, wanted).await
    };
    let plan = plan.map_err(|failure| match failure {
        groups::Failure::Refused(Refusal::NoOffsetToShift(_)) => Failure::Usage(failure.to_string()),
        _ => failure.into(),
    })?;

    let mut targets = Vec::from_iter(plan.partitions.iter().map(|it| (it.change.topic_partition(), &it.target)));
    reset::sort_by_partition(&mut targets, |(partition, _)| partition);
    for (partition, target) in &targets {
        warn_of_adjustment(partition, target, report)?;
    }

    if shows_moves {
        say(format_args!("Records to read again: {}. Unread records to skip: {}.", plan.repeated(), plan.skipped()));
    } else if shows_counts && group_type == GroupType::Share {
        // A share group can have finished any later record, and its reset forgets that.
        let count = plan.count_remaining(cluster).await;
        let skipped = plan.skipped();
        say(format_args!(
            "Records to read after the reset, finished or not: {count}. Unread records to skip: {skipped}."
        ));
    }
    Ok(plan)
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
