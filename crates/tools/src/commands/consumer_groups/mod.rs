//! `yeoul consumer-groups`: lists, describes, resets and deletes consumer groups. Replaces `kafka-consumer-groups`.
//!
//! The tools for share groups and streams groups use the public modules too, and so do Yeoul's own actions on groups.

#![allow(missing_docs, reason = "the flattened flags have their own help")]

mod arguments;
pub mod collision;
pub(crate) mod deletion_results;
pub mod describe;
pub mod flags;
pub mod from_group;
pub(crate) mod listing;
pub mod new_offsets;
mod regex;
pub mod reset;
pub mod short_form;
pub(crate) mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use client::{ClientError, Cluster, Consumer, ConsumerOptions, DescribedGroup, OffsetSpec, Start};
use diagnostics::GroupType;
use protocol::{ErrorCode, TopicPartition};

pub use arguments::ConsumerGroupsArgs;
use arguments::{Action, View};
use describe::{Progress, StateMessage};
use flags::Reset;
use listing::Listing;
use reset::{Plan, TopicChoice};

use crate::connection::{block_on, now_ms};
use crate::java::exceptions;
use crate::java::order::{DEFAULT_CAPACITY, name_hash, sort_as_java_map};
use crate::scripts::is_called_as_script;
use crate::terminal::columns::paragraph;
use crate::terminal::failure::{Failure, say};
use crate::terminal::hints;
use crate::terminal::output::{Print, stdout};
use crate::terminal::progress::Work;
use crate::terminal::table::{Output, Report};

/// Runs the command. Under the name of Kafka's script, it prints errors on standard output and returns 0, unless the
/// output is JSON.
pub fn run(args: &ConsumerGroupsArgs) -> Result<(), Failure> {
    let mut out = stdout();
    let action = args.action(now_ms()).map_err(|failure| if args.short_form { failure.into_usage() } else { failure });
    let done = action.and_then(|action| match action {
        Action::ValidateRegex(regex) => Ok(writeln!(out, "{}", regex::verdict(&regex))?),
        action => block_on(act(args, action, &mut out)),
    });

    match done {
        Err(Failure::Failed(reason)) if !is_called_as_script() => {
            Err(Failure::Failed(exceptions::without_class(&reason)))
        }
        Err(Failure::Failed(reason)) if args.general.form.output == Output::Text => {
            Ok(out.write_text(format_args!("\nError: Executing consumer group command failed due to {reason}\n"))?)
        }
        done => done,
    }
}

async fn act(args: &ConsumerGroupsArgs, action: Action, out: &mut impl Write) -> Result<(), Failure> {
    let mut cluster = args.general.connect().await?;
    if args.short_form {
        short_form::check_groups(&mut cluster, args).await?;
    }

    let form = args.general.form;
    let output = form.output;
    match action {
        Action::List(listing) => list(&mut cluster, &listing, output, out).await,
        Action::Describe(view) => {
            let groups = groups(&mut cluster, args).await?;
            let options = DescribeOptions { view, verbose: args.verbose, output };
            let described = describe(&mut cluster, &groups, options, out).await;
            out.flush()?;
            collision::explain(&mut cluster, &groups, &args.general).await;
            described
        }
        Action::Delete if args.short_form => {
            let mut results = Vec::from_iter(groups(&mut cluster, args).await?.into_iter().map(|id| (id, None)));
            short_form::delete(&mut cluster, &mut results, &args.reset).await;
            short_form::print_groups(&results, form, &args.reset, out)
        }
        Action::Delete => {
            let groups = groups(&mut cluster, args).await?;
            delete(&mut cluster, groups, output, out).await
        }
        Action::Reset(reset) => {
            let reset = args.source.look_up(&mut cluster, reset).await?;
            let groups = groups(&mut cluster, args).await?;
            let mut report = Report::new(form, args.short_form);
            let plan = reset_groups(&mut cluster, &groups, &reset, &mut report).await?;
            // The lines start with the group, unless the command line names a single one.
            let export = reset.export.then_some(args.group.len() != 1);
            plan.print(output, export, Plan::lines)?;
            report.finish()?;
            if args.short_form { short_form::end_preview(form, &args.reset) } else { Ok(()) }
        }
        Action::DeleteOffsets(topics) if args.short_form => {
            short_form::delete_offsets(&mut cluster, flags::only_group(&args.group)?, topics, form, &args.reset, out)
                .await
        }
        Action::DeleteOffsets(topics) => {
            delete_offsets(&mut cluster, flags::only_group(&args.group)?, topics, output, out).await
        }
        Action::ValidateRegex(_) => Ok(()),
    }
}

/// Returns the selected groups, or all.
pub async fn groups(cluster: &mut Cluster, args: &ConsumerGroupsArgs) -> Result<BTreeSet<String>, Failure> {
    if !args.all_groups {
        return Ok(args.group.iter().cloned().collect());
    }
    let all = cluster.list_groups().await?.into_iter();
    Ok(all.filter(listing::is_of_consumers).map(|group| group.group_id).collect())
}

async fn list(cluster: &mut Cluster, listing: &Listing, output: Output, out: &mut impl Write) -> Result<(), Failure> {
    let mut groups = listing.select(cluster.list_groups().await?);
    sort_as_java_map(&mut groups, DEFAULT_CAPACITY, |group| name_hash(&group.group_id));
    if output == Output::Json {
        return Ok(writeln!(out, "{}", listing::json(&groups))?);
    }
    for line in listing.lines(&groups) {
        writeln!(out, "{line}")?;
    }
    Ok(())
}

/// The options of `--describe`.
#[derive(Clone, Copy)]
struct DescribeOptions {
    view: View,
    verbose: bool,
    output: Output,
}

async fn describe(
    cluster: &mut Cluster,
    ids: &BTreeSet<String>,
    options: DescribeOptions,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut groups = Vec::new();
    let mut work = Work::of("describing groups", ids.len());
    for id in ids {
        let group = work.step(cluster.describe_group(id)).await;
        match group {
            Ok(group) => groups.push(group),
            Err(error)
                if error.code() == Some(ErrorCode::GroupIdNotFound) && collision::is_reserved(cluster, id).await =>
            {
                say(format_args!("Group {} has neither members nor offsets yet.", text::escaped(id)));
            }
            Err(error) => return Err(undescribed(cluster, id, &error).await),
        }
    }

    let mut work = Work::of("reading offsets of groups", groups.len());
    if options.output == Output::Json {
        let mut all = Vec::new();
        for group in &groups {
            all.extend(work.step(json(cluster, group, options.view)).await?);
        }
        return Ok(writeln!(out, "{}", serde_json::Value::from(all))?);
    }

    for group in &groups {
        let lines = work.step(table(cluster, group, options)).await?;
        match describe::state_message(group) {
            Some(StateMessage::NotFound(words)) => writeln!(out, "\nError: {words}")?,
            Some(StateMessage::Warning(words)) => say(format_args!("\n{words}")),
            None => {}
        }
        if !lines.is_empty() {
            out.write_text(paragraph(&lines))?;
        }

        // Standard output stays equal to that of Kafka's tool.
        if options.view == View::State
            && let Some(rebalance) = &group.last_rebalance
        {
            out.flush()?;
            say(format_args!("\n{}", describe::rebalance_message(rebalance)));
        }
    }
    Ok(())
}

/// Explains why the cluster did not describe a group.
async fn undescribed(cluster: &mut Cluster, id: &str, error: &ClientError) -> Failure {
    let reason = exceptions::exception(error);
    if is_called_as_script() || error.code() != Some(ErrorCode::GroupIdNotFound) {
        return Failure::Failed(reason);
    }
    let all = cluster.list_groups().await.unwrap_or_default();
    let others = all.iter().map(|group| group.group_id.as_str()).filter(|other| *other != id);
    Failure::Failed(format!("{reason} {}", hints::for_missing(id, others, "groups list")))
}

/// Returns the lines about a group. They are empty if there is nothing to print.
async fn table(
    cluster: &mut Cluster,
    group: &DescribedGroup,
    DescribeOptions { view, verbose, .. }: DescribeOptions,
) -> Result<Vec<String>, Failure> {
    let is_missing = matches!(describe::state_message(group), Some(StateMessage::NotFound(_)));
    Ok(match view {
        View::Members => describe::members_table(group, verbose),
        _ if is_missing => Vec::new(),
        View::State => describe::state_table(group, verbose),
        View::Offsets | View::LagTimes => match rows(cluster, group, view).await? {
            rows if rows.is_empty() => Vec::new(),
            rows => describe::offsets_table(&group.group_id, &rows, verbose, view == View::LagTimes),
        },
    })
}

async fn json(cluster: &mut Cluster, group: &DescribedGroup, view: View) -> Result<Vec<serde_json::Value>, Failure> {
    Ok(match view {
        View::Members => describe::members_json(group),
        View::State => vec![describe::state_json(group)],
        View::Offsets | View::LagTimes => {
            let rows = rows(cluster, group, view).await?;
            rows.iter().map(|row| describe::offsets_json(&group.group_id, row)).collect()
        }
    })
}

/// Returns the progress of a group. The view determines whether the ages of the next records are included.
async fn rows(cluster: &mut Cluster, group: &DescribedGroup, view: View) -> Result<Vec<Progress>, Failure> {
    let mut rows = progress(cluster, group).await?;
    if view != View::LagTimes {
        return Ok(rows);
    }

    let lagging = rows.iter().filter(|row| row.lag() > Some(0));
    let next = lagging.filter_map(|row| Some((row.partition.clone(), row.committed?.offset)));
    let times = times(cluster, next.collect()).await?;
    let now_ms = now_ms();
    for row in &mut rows {
        row.age_ms = times.get(&row.partition).map(|time| now_ms.saturating_sub(*time).max(0));
    }
    Ok(rows)
}

/// Returns the timestamps of the first records from these offsets on, in milliseconds since 1970. Partitions without a
/// record or timestamp are omitted.
async fn times(cluster: &Cluster, next: Vec<(TopicPartition, i64)>) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let count = next.len();
    let starts = next.into_iter().map(|(tp, offset)| (tp.topic.to_string(), tp.partition, Start::At(offset)));
    let mut consumer = Consumer::assign(cluster.duplicate().await?, ConsumerOptions::default(), starts.collect());

    let mut times = BTreeMap::new();
    while times.len() < count {
        let before = consumer.offsets();
        let records = consumer.poll().await?;
        // A response can consist of batches whose records are erased.
        if records.is_empty() && consumer.offsets() == before {
            break;
        }
        for record in records {
            times.entry(TopicPartition::new(record.topic.clone(), record.partition)).or_insert(record.timestamp);
        }
    }

    times.retain(|_, time| *time >= 0);
    Ok(times)
}

/// Returns the progress of a group in its partitions.
pub async fn progress(cluster: &mut Cluster, group: &DescribedGroup) -> Result<Vec<Progress>, Failure> {
    let committed = cluster.group_offsets(&group.group_id).await?;
    let assigned = group.members.iter().flat_map(|member| &member.assigned);
    let partitions: BTreeSet<TopicPartition> = assigned.chain(committed.keys()).cloned().collect();
    let ends = ends(cluster, partitions.into_iter().collect(), OffsetSpec::Latest).await?;
    Ok(describe::progress(group, &committed, &ends))
}

/// Returns the offsets of the partitions for which a broker returns one.
async fn ends(
    cluster: &mut Cluster,
    partitions: Vec<TopicPartition>,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let wanted = partitions.into_iter().map(|partition| (partition, spec)).collect();
    let found = cluster.list_offsets(wanted, false).await?.into_iter();
    Ok(found.filter_map(|(partition, found)| Some((partition, found.ok()?.offset))).collect())
}

async fn delete(
    cluster: &mut Cluster,
    ids: BTreeSet<String>,
    output: Output,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut results = Vec::new();
    let mut work = Work::of("deleting groups", ids.len());
    for id in ids {
        let error = work.step(cluster.delete_group(&id)).await.err();
        results.push((id, error.map(|error| reason(&error, output))));
    }

    if output == Output::Json {
        return deletion_results::print_json(&deletion_results::group_table(&results), out);
    }
    sort_as_java_map(&mut results, DEFAULT_CAPACITY, |(id, _)| name_hash(id));
    Ok(out.write_lines(deletion_results::group_lines("consumer", &results))?)
}

/// Returns the error message for a table or for JSON.
pub fn reason(error: &ClientError, output: Output) -> String {
    if output == Output::Json { exceptions::sentence(error) } else { exceptions::exception(error) }
}

/// Determines the new offsets of the groups, and commits them with `--execute`.
async fn reset_groups(
    cluster: &mut Cluster,
    ids: &BTreeSet<String>,
    reset: &Reset,
    report: &mut Report,
) -> Result<Plan, Failure> {
    let mut plan = Plan::default();
    let mut work = Work::of("determining new offsets of groups", ids.len());
    for id in ids {
        let state = match work.step(cluster.describe_group(id)).await {
            Ok(group) => group.state,
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => "Dead".to_owned(),
            Err(error) => return Err(error.into()),
        };
        if !matches!(state.as_str(), "Empty" | "Dead") {
            report.error(reset::active_group_message(id, &state))?;
            plan.add(id, Vec::new());
            continue;
        }

        let committed = new_offsets::committed(cluster, id).await?;
        let target = (id.as_str(), GroupType::Consumer, ids.len() == 1);
        let new =
            new_offsets::plan(cluster, target, committed.keys().cloned().collect(), &committed, reset, report).await?;
        if reset.execute && report.is_short_form {
            admin::groups::reset::apply(cluster, id, GroupType::Consumer, &new.changes()).await?;
        } else if reset.execute {
            cluster.alter_group_offsets(id, &new.offsets()).await?;
        }
        plan.add(id, new.offsets());
    }
    Ok(plan)
}

/// Deletes the committed offsets of a consumer group or a streams group, and prints the results.
pub async fn delete_offsets(
    cluster: &mut Cluster,
    group: &str,
    topics: Vec<TopicChoice>,
    output: Output,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (summary, results) = request_offset_deletion(cluster, group, topics, output).await;
    if output == Output::Json {
        return deletion_results::print_json(&deletion_results::offset_table(&results), out);
    }
    writeln!(out, "{summary}")?;
    Ok(out.write_text(paragraph(&deletion_results::offset_lines(&results)))?)
}

/// Deletes committed offsets. Returns the summary of Kafka's tool, and the result for each partition.
async fn request_offset_deletion(
    cluster: &mut Cluster,
    group: &str,
    topics: Vec<TopicChoice>,
    output: Output,
) -> (String, Vec<deletion_results::OffsetResult>) {
    let mut partitions = Vec::new();
    let mut results: Vec<deletion_results::OffsetResult> = Vec::new();
    for choice in topics {
        match new_offsets::partitions(cluster, std::slice::from_ref(&choice)).await {
            Ok(found) => partitions.extend(found),
            Err(error) => results.push((choice.topic, None, Some(reason(&error, output)))),
        }
    }

    let deleted = cluster.delete_group_offsets(group, &partitions).await;
    for partition in partitions {
        let error = match &deleted {
            Err(error) => Some(error),
            Ok(results) => results.get(&partition).and_then(|result| result.as_ref().err()),
        };
        results.push((
            partition.topic.to_string(),
            Some(partition.partition),
            error.map(|error| reason(error, output)),
        ));
    }
    results.sort_unstable();
    results.dedup();

    let summary = match deleted {
        Err(error) => format!("\nError: {}", exceptions::sentence(&error)),
        Ok(results) if results.values().any(Result::is_err) => {
            "\nError: Encountered some partition-level error, see the follow-up details.".to_owned()
        }
        Ok(_) => format!("Request succeeded for deleting offsets from group {group}."),
    };
    (summary, results)
}
