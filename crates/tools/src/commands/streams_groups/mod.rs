//! `yeoul streams-groups`: lists, describes, resets and deletes streams groups (KIP-1071).
//! Replaces `kafka-streams-groups`.

mod arguments;
mod description;
mod tables;
pub mod topology;

use std::collections::BTreeSet;

use client::{ClientError, Cluster, OffsetSpec};
use diagnostics::GroupType;
use protocol::messages::streams_group_describe_response::DescribedGroup;
use protocol::{ErrorCode, TopicPartition};
use serde_json::Value;

pub use arguments::StreamsGroupsArgs;
use arguments::{Action, View};
use tables::Progress;

use super::consumer_groups::flags::{Reset, only_group};
use super::consumer_groups::reset::{self, Goal, Plan, TopicChoice};
use super::consumer_groups::{self, new_offsets, short_form};
use crate::connection::{block_on, now_ms};
use crate::group_kind::{self, GroupKind, failure, if_found, print};
use crate::java::exceptions;
use crate::java::exceptions::{exception, sentence};
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::scripts::is_called_as_script;
use crate::terminal::failure::{Failure, say};
use crate::terminal::output::{Print, stdout};
use crate::terminal::progress::Work;
use crate::terminal::table::{Output, Report};

/// Runs the command. Like Kafka's tool, it prints errors on standard output.
pub fn run(args: &StreamsGroupsArgs) -> Result<(), Failure> {
    match args.action(now_ms()).and_then(|action| block_on(act(args, action))) {
        Err(Failure::Failed(reason)) if !is_called_as_script() => {
            Err(Failure::Failed(exceptions::without_class(&reason)))
        }
        Err(Failure::Failed(reason)) if args.general.form.output == Output::Text => {
            stdout().write_text(format_args!("\nError: Executing streams group command failed due to {reason}\n"))?;
            Err(Failure::Reported)
        }
        done => done,
    }
}

async fn act(args: &StreamsGroupsArgs, action: Action) -> Result<(), Failure> {
    let cluster = &mut args.general.connect().await?;
    let form = args.general.form;
    // A description reports a group without members as an error, but that is no failure.
    let mut report = Report::new(form, args.short_form && !args.describe);
    match action {
        Action::List => GroupKind::Streams.list(cluster, args.state.as_deref(), args.general.form.output).await?,
        Action::Describe(view) => describe(cluster, args, view, &mut report).await?,
        Action::Delete => delete(cluster, args, &mut report).await?,
        Action::Reset(options) => reset(cluster, args, &options, &mut report).await?,
        Action::DeleteOffsets(topics) => {
            let id = only_group(&args.group)?;
            let topics = match topics {
                Some(topics) => topics,
                None => input_partitions(cluster, id).await?.into_iter().map(single_partition).collect(),
            };
            if args.short_form {
                return short_form::delete_offsets(cluster, id, topics, form, &args.reset, &mut stdout()).await;
            }
            consumer_groups::delete_offsets(cluster, id, topics, form.output, &mut stdout()).await?;
        }
    }
    report.finish()?;
    if args.short_form && args.reset_offsets { short_form::end_preview(form, &args.reset) } else { Ok(()) }
}

fn single_partition(tp: TopicPartition) -> TopicChoice {
    TopicChoice { topic: tp.topic.to_string(), partitions: Some(vec![tp.partition]) }
}

async fn describe(
    cluster: &mut Cluster,
    args: &StreamsGroupsArgs,
    view: View,
    report: &mut Report,
) -> Result<(), Failure> {
    let ids = GroupKind::Streams.select(cluster, &args.group).await?;
    let mut rows = Vec::new();
    let mut is_complete = true;
    for id in &ids {
        let (coordinator, group) = cluster.describe_streams_group(id, view == View::Topology).await.map_err(failure)?;
        match (view, args.general.form.output) {
            (View::Topology, output) => match (description::text(&group), output) {
                (Ok(text), Output::Text) => stdout().write_text(text + "\n")?,
                (Ok(text), Output::Json) => rows.push(serde_json::json!({"group": id, "topology": text})),
                (Err(message), _) => {
                    report.error(message)?;
                    is_complete = false;
                }
            },
            (View::State, Output::Text) => {
                if group.group_state == "Empty" {
                    report.error(format_args!("Streams group '{id}' has no active members."))?;
                }
                print(tables::state(&group, &coordinator, args.verbose))?;
                group_kind::print_last_rebalance(cluster, id).await?;
            }
            // Kafka's tool prints nothing in this case.
            (_, Output::Text) if group.members.is_empty() => {
                say(format_args!(
                    "Streams group '{id}' has no active members. --describe --output json shows its offsets."
                ));
            }
            (View::Members, Output::Text) => print(tables::members(&group, args.verbose))?,
            (View::Offsets, Output::Text) => {
                print(tables::offsets(id, &progress(cluster, &group, false).await?, args.verbose))?;
            }
            (View::State, Output::Json) => {
                rows.push(tables::state_json(&group, &coordinator, cluster.last_rebalance(id).await?.as_ref()));
            }
            (View::Members, Output::Json) => rows.extend(tables::members_json(&group)),
            (View::Offsets, Output::Json) => {
                rows.extend(tables::offsets_json(id, &progress(cluster, &group, true).await?))
            }
        }
    }

    consumer_groups::collision::explain(cluster, &ids.into_iter().collect(), &args.general).await;
    if args.general.form.output == Output::Json {
        print([Value::from(rows)])?;
    }
    if is_complete { Ok(()) } else { Err(Failure::Reported) }
}

/// Returns the progress in the partitions of the active tasks.
/// `with_unassigned` adds the other partitions with a committed offset.
async fn progress(
    cluster: &mut Cluster,
    group: &DescribedGroup,
    with_unassigned: bool,
) -> Result<Vec<Progress>, Failure> {
    let committed = cluster.group_offsets(&group.group_id).await.map_err(failure)?;
    let mut partitions = topology::active_partitions(group);
    if with_unassigned {
        partitions.extend(committed.keys().cloned());
    }
    let mut listed = BTreeSet::new();
    partitions.retain(|partition| listed.insert(partition.clone()));
    reset::sort_by_partition(&mut partitions, |partition| partition);

    let starts = new_offsets::all_offsets(cluster, &partitions, OffsetSpec::Earliest, false).await?;
    let ends = new_offsets::all_offsets(cluster, &partitions, OffsetSpec::Latest, false).await?;
    let row = |partition: TopicPartition| {
        let start = *starts.get(&partition)?;
        let end = *ends.get(&partition)?;
        Some(Progress { committed: committed.get(&partition).copied(), start, end, partition })
    };
    Ok(partitions.into_iter().filter_map(row).collect())
}

/// Returns the partitions of the input topics that have a committed offset.
async fn input_partitions(cluster: &mut Cluster, id: &str) -> Result<Vec<TopicPartition>, Failure> {
    let wrapped = |error| Failure::Failed(format!("java.util.concurrent.ExecutionException: {}", exception(&error)));
    let (_, group) = cluster.describe_streams_group(id, false).await.map_err(wrapped)?;
    let inputs = topology::input_topics(&group);
    let committed = cluster.group_offsets(id).await.map_err(wrapped)?;
    Ok(committed.into_keys().filter(|it| inputs.contains(&*it.topic)).collect())
}

async fn reset(
    cluster: &mut Cluster,
    args: &StreamsGroupsArgs,
    options: &Reset,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut ids = GroupKind::Streams.select(cluster, &args.group).await?;
    sort_as_java_map(&mut ids, DEFAULT_CAPACITY, |id| name_hash(id));

    let mut plan = Plan::default();
    let mut work = Work::of("determining new offsets of groups", ids.len());
    for id in &ids {
        let group = if_found(work.step(cluster.describe_streams_group(id, false)).await).map_err(failure)?;
        let group = group.map(|(_, group)| group);
        if let Some(active) = group.as_ref().filter(|group| !matches!(group.group_state.as_str(), "Empty" | "Dead")) {
            report.error(reset::active_group_message(id, &active.group_state))?;
            plan.add(id, Vec::new());
            continue;
        }

        // A group without new offsets keeps its internal topics: it would not read its input again to refill them.
        let Some(new) = offsets_of_group(cluster, id, options, args.group.len() == 1, report).await? else {
            plan.add(id, Vec::new());
            continue;
        };
        if options.execute && args.short_form {
            admin::groups::reset::apply(cluster, id, GroupType::Streams, &new.changes()).await?;
        } else if options.execute {
            cluster.alter_group_offsets(id, &new.offsets()).await.map_err(|error| Failure::Failed(sentence(&error)))?;
        }
        if let Some(group) = &group {
            delete_topics_after_reset(cluster, args, group, report).await?;
        }
        plan.add(id, new.offsets());
    }

    let export = options.export.then_some(args.group.len() != 1);
    Ok(plan.print(args.general.form.output, export, |plan| plan.lines_with_widths([30, 30, 15]))?)
}

/// Returns the new offsets. `None` if a partition has no committed offset, or if the file has no line for the group.
async fn offsets_of_group(
    cluster: &mut Cluster,
    id: &str,
    options: &Reset,
    is_only: bool,
    report: &mut Report,
) -> Result<Option<admin::groups::reset::Plan>, Failure> {
    let committed = new_offsets::committed(cluster, id).await.map_err(failure)?;
    new_offsets::warn_of_hidden_topics(cluster, id, options).await;
    let partitions = match &options.topics {
        _ if matches!(options.goal, Goal::File(_)) => Vec::new(),
        None => input_partitions(cluster, id).await?,
        Some(topics) => {
            let partitions = new_offsets::partitions(cluster, topics).await;
            partitions.map_err(|error| Failure::Failed(sentence(&error)))?
        }
    };

    if !partitions.iter().all(|partition| committed.contains_key(partition)) {
        // A partition that does not exist has its own error.
        new_offsets::all_offsets(cluster, &partitions, OffsetSpec::Latest, false).await?;
        report.error(format_args!("One or more topics are not part of the group '{id}'."))?;
        return Ok(None);
    }

    let wanted = new_offsets::wanted(&options.goal, id, is_only, partitions, report)?;
    if wanted.is_empty() && matches!(options.goal, Goal::File(_)) {
        return Ok(None);
    }
    new_offsets::determine(cluster, wanted, &committed, GroupType::Streams, report).await.map(Some)
}

/// Without `--execute`, it only lists the topics.
async fn delete_topics_after_reset(
    cluster: &mut Cluster,
    args: &StreamsGroupsArgs,
    group: &DescribedGroup,
    report: &mut Report,
) -> Result<(), Failure> {
    let topics = if args.delete_all_internal_topics {
        deletable_topics(group, report)?
    } else {
        args.delete_internal_topic.clone()
    };
    if !args.reset.execute {
        for topic in &topics {
            report.remark(format_args!("Would delete topic {topic}."))?;
        }
        return Ok(());
    }

    let Some((_, error)) = delete_topics(cluster, &topics).await.into_iter().next() else { return Ok(()) };
    let cause = match error.code() {
        Some(ErrorCode::UnknownTopicOrPartition) => "because the topics do not exist.".to_owned(),
        _ => format!("due to {}", exception(&error)),
    };
    Ok(report.error(format_args!("Deleting internal topics for group '{}' failed {cause}", group.group_id))?)
}

/// Returns the internal topics whose names show that Kafka Streams created them for this group.
/// Prints an error for the others.
fn deletable_topics(group: &DescribedGroup, report: &mut Report) -> Result<Vec<String>, Failure> {
    let id = &group.group_id;
    let (own, others): (Vec<_>, Vec<_>) =
        topology::internal_topics(group).into_iter().partition(|topic| topology::is_internal_name(topic, id));
    for topic in others {
        report.error(format_args!(
            "The internal topic '{topic}' is not inferred as internal and thus will not be deleted with the group '{id}'."
        ))?;
    }
    Ok(own.into_iter().map(str::to_owned).collect())
}

/// Deletes topics. Returns those that were not deleted, with their errors.
pub async fn delete_topics<'a>(cluster: &mut Cluster, topics: &'a [String]) -> Vec<(&'a str, ClientError)> {
    let mut failed = Vec::new();
    let mut known = BTreeSet::new();
    for topic in topics.iter().filter(|topic| known.insert(*topic)) {
        if let Err(error) = cluster.delete_topics(std::slice::from_ref(topic)).await {
            failed.push((topic.as_str(), error));
        }
    }
    failed
}

async fn delete(cluster: &mut Cluster, args: &StreamsGroupsArgs, report: &mut Report) -> Result<(), Failure> {
    let form = args.general.form;
    // A short form treats errors as JSON does: they have no class names, and fail the command.
    let output = if args.short_form { Output::Json } else { form.output };
    let ids = GroupKind::Streams.select(cluster, &args.group).await?;
    let mut results = GroupKind::Streams.check_deletion(cluster, ids, output).await?;

    // The topology is deleted with its group, so the names of the topics come first.
    let mut topics = Vec::new();
    if args.delete_all_internal_topics {
        for (id, _) in results.iter().filter(|(_, error)| error.is_none()) {
            let (_, group) = cluster.describe_streams_group(id, false).await.map_err(failure)?;
            topics.push((id.clone(), deletable_topics(&group, report)?));
        }
    }

    if args.short_form {
        short_form::delete(cluster, &mut results, &args.reset).await;
    } else {
        group_kind::delete(cluster, &mut results, output).await;
    }
    if args.short_form && !args.reset.execute {
        for topic in topics.iter().flat_map(|(_, topics)| topics) {
            report.remark(format_args!("Would delete topic {topic}."))?;
        }
        return short_form::print_groups(&results, form, &args.reset, &mut stdout());
    }

    // A group that was not deleted keeps its topics.
    topics.retain(|(id, topics)| !topics.is_empty() && results.contains(&(id.clone(), None)));
    sort_as_java_map(&mut topics, DEFAULT_CAPACITY, |(id, _)| name_hash(id));
    let mut topic_results = Vec::new();
    for (id, topics) in &topics {
        let failed = delete_topics(cluster, topics).await;
        for (topic, _) in &failed {
            report.remark(format_args!("Failed to delete internal topic: {topic}"))?;
        }
        topic_results.push((id.clone(), failed.first().map(|(_, error)| exception(error))));
    }

    if args.short_form {
        short_form::print_groups(&results, form, &args.reset, &mut stdout())?;
    } else {
        GroupKind::Streams.print_deletion(&results, output)?;
    }
    for line in tables::deleted_topics(&topic_results).iter() {
        report.remark(line)?;
    }
    let has_failed = topic_results.iter().any(|(_, error)| error.is_some());
    if has_failed && output == Output::Json { Err(Failure::Reported) } else { Ok(()) }
}
