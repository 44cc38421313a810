//! `yeoul share-groups`: lists, describes, resets and deletes share groups (KIP-932). Replaces `kafka-share-groups`.

mod arguments;
mod tables;

use std::collections::{BTreeMap, BTreeSet};

use client::{ClientError, Cluster, DescribedGroup, SharePartitionOffset};
use diagnostics::GroupType;
use protocol::{ErrorCode, TopicPartition};
use serde_json::{Value, json};

pub use arguments::ShareGroupsArgs;
use arguments::{Action, View};

use super::consumer_groups::flags::{Reset, only_group};
use super::consumer_groups::reset::{self, Plan};
use super::consumer_groups::{collision, deletion_results, describe, new_offsets, short_form};
use crate::connection::{block_on, now_ms};
use crate::group_kind::{self, GroupKind, failure, if_found, print};
use crate::java::exceptions;
use crate::java::exceptions::{exception, sentence};
use crate::scripts::is_called_as_script;
use crate::terminal::columns::paragraph;
use crate::terminal::failure::{Failure, say, say_error};
use crate::terminal::output::{Print, stdout};
use crate::terminal::progress::Work;
use crate::terminal::table::{Output, Report, Table};

/// Runs the command. Under the name of Kafka's script, it prints most errors on standard output and returns 0, unless
/// the output is JSON.
pub fn run(args: &ShareGroupsArgs) -> Result<(), Failure> {
    match args.action(now_ms()).and_then(|action| block_on(act(args, action))) {
        Err(Failure::Failed(reason)) if !is_called_as_script() => {
            Err(Failure::Failed(exceptions::without_class(&reason)))
        }
        Err(Failure::Failed(reason)) if args.general.form.output == Output::Text => {
            Ok(stdout().write_text(format_args!("\nError: Executing share group command failed due to {reason}\n"))?)
        }
        done => done,
    }
}

async fn act(args: &ShareGroupsArgs, action: Action) -> Result<(), Failure> {
    let cluster = &mut args.general.connect().await?;
    let output = args.general.form.output;
    match action {
        Action::List => GroupKind::Share.list(cluster, args.state.as_deref(), output).await,
        Action::Describe(view) => describe(cluster, args, view).await,
        Action::Delete if args.short_form => {
            let ids = GroupKind::Share.select(cluster, &args.group).await?;
            // The errors for JSON have no class names.
            let mut results = GroupKind::Share.check_deletion(cluster, ids, Output::Json).await?;
            short_form::delete(cluster, &mut results, &args.reset).await;
            short_form::print_groups(&results, args.general.form, &args.reset, &mut stdout())
        }
        Action::Delete => {
            let ids = GroupKind::Share.select(cluster, &args.group).await?;
            let mut results = GroupKind::Share.check_deletion(cluster, ids, output).await?;
            group_kind::delete(cluster, &mut results, output).await;
            GroupKind::Share.print_deletion(&results, output)
        }
        Action::Reset(options) => {
            let options = args.source.look_up(cluster, options).await?;
            reset(cluster, args, &options).await?;
            if args.short_form {
                return short_form::end_preview(args.general.form, &args.reset);
            }
            if args.source.is_set() && !options.execute {
                say(format_args!("This is a preview. Add --execute to set these offsets."));
            }
            Ok(())
        }
        Action::DeleteOffsets => delete_offsets(cluster, args).await,
    }
}

async fn describe(cluster: &mut Cluster, args: &ShareGroupsArgs, view: View) -> Result<(), Failure> {
    let ids: BTreeSet<String> = GroupKind::Share.select(cluster, &args.group).await?.into_iter().collect();
    let mut work = Work::of("describing groups", 2 * ids.len());
    let mut groups = Vec::new();
    for id in &ids {
        let mut group = work.step(cluster.describe_share_group(id)).await.map_err(failure)?;
        group.members.sort_by(|a, b| a.member_id.cmp(&b.member_id));
        groups.push(group);
    }

    let mut rows = Vec::new();
    for group in groups {
        match args.general.form.output {
            Output::Json => rows.extend(work.step(json(cluster, group, view)).await?),
            Output::Text => work.step(print_table(cluster, &group, view, args.verbose)).await?,
        }
    }

    collision::explain(cluster, &ids, &args.general).await;
    if args.general.form.output == Output::Json { print([Value::from(rows)]) } else { Ok(()) }
}

async fn print_table(cluster: &mut Cluster, group: &DescribedGroup, view: View, verbose: bool) -> Result<(), Failure> {
    let id = &group.group_id;
    let lines = match view {
        View::Offsets => tables::offsets(id, &offsets(cluster, id).await?, verbose),
        View::Members => tables::members(group, verbose),
        View::State => tables::state(group, verbose),
    };

    crate::terminal::progress::hide();
    if view != View::Offsets && group.state == "Empty" {
        say(format_args!("\nShare group '{id}' has no active members."));
    }
    if !lines.is_empty() {
        stdout().write_text(paragraph(&lines))?;
    }
    if view == View::State { group_kind::print_last_rebalance(cluster, id).await } else { Ok(()) }
}

async fn json(cluster: &mut Cluster, mut group: DescribedGroup, view: View) -> Result<Vec<Value>, Failure> {
    Ok(match view {
        View::Offsets => tables::offsets_json(&group.group_id, &offsets(cluster, &group.group_id).await?),
        View::Members => tables::members_json(&group),
        View::State => {
            group.last_rebalance = cluster.last_rebalance(&group.group_id).await?;
            vec![describe::state_json(&group)]
        }
    })
}

/// Returns the progress in each partition. Like Kafka's tool, it omits the partitions with an error, and logs a
/// warning.
async fn offsets(cluster: &mut Cluster, id: &str) -> Result<BTreeMap<TopicPartition, SharePartitionOffset>, Failure> {
    let found = cluster.share_group_offsets(id).await.map_err(|error| Failure::Failed(sentence(&error)))?;
    let known = |(partition, offset): (TopicPartition, Result<_, ClientError>)| {
        let offset = offset.inspect_err(|error| tracing::warn!("cannot read the offset of {partition}: {error}"));
        Some((partition, offset.ok()?))
    };
    Ok(found.into_iter().filter_map(known).collect())
}

async fn reset(cluster: &mut Cluster, args: &ShareGroupsArgs, options: &Reset) -> Result<(), Failure> {
    let id = only_group(&args.group)?;
    let form = args.general.form;
    check_is_empty(cluster, id).await?;

    let mut report = Report::new(form, args.short_form);
    let current = offsets(cluster, id).await?;
    let all = current.keys().cloned().collect();
    let starts = current.into_iter().filter_map(|(partition, it)| Some((partition, it.start_offset?))).collect();
    let new = new_offsets::plan(cluster, (id, GroupType::Share, true), all, &starts, options, &mut report).await?;

    let mut plan = Plan::default();
    if !new.partitions.is_empty() {
        if options.execute && args.short_form {
            admin::groups::reset::apply(cluster, id, GroupType::Share, &new.changes()).await?;
        } else if options.execute {
            alter(cluster, id, &new.offsets()).await?;
        }
        plan.add(id, new.offsets());
    }

    plan.print(form.output, options.export.then_some(false), Plan::lines)?;
    report.finish()
}

/// Fails with exit code 1 if the group has members. A group that does not exist can be reset, which creates it.
async fn check_is_empty(cluster: &mut Cluster, id: &str) -> Result<(), Failure> {
    match if_found(cluster.describe_share_group(id).await) {
        Ok(Some(group)) if !matches!(group.state.as_str(), "Empty" | "Dead") => {
            say_error(format_args!("Share group '{id}' is not empty."));
        }
        Err(error) => say_error(format_args!("{}", sentence(&error))),
        Ok(_) => return Ok(()),
    }
    Err(Failure::Reported)
}

async fn alter(cluster: &mut Cluster, id: &str, offsets: &[(TopicPartition, i64)]) -> Result<(), Failure> {
    let (mut failed, error): (Vec<TopicPartition>, _) = match cluster.alter_share_group_offsets(id, offsets).await {
        Err(error) => (offsets.iter().map(|(partition, _)| partition.clone()).collect(), Some(error)),
        Ok(results) => {
            let failed = results.iter().filter(|(_, result)| result.is_err()).map(|(partition, _)| partition.clone());
            (failed.collect(), results.into_values().find_map(Result::err))
        }
    };
    let Some(error) = error else { return Ok(()) };

    reset::sort_by_partition(&mut failed, |partition| partition);
    let names: Vec<String> = failed.iter().map(ToString::to_string).collect();
    let reason = sentence(&error);
    let names = names.join(", ");
    Err(Failure::Failed(format!("{reason} Failed altering group offsets for the following partitions: [{names}]")))
}

async fn delete_offsets(cluster: &mut Cluster, args: &ShareGroupsArgs) -> Result<(), Failure> {
    let id = only_group(&args.group)?;
    let topics: Vec<String> = args.topic.iter().cloned().collect::<BTreeSet<_>>().into_iter().collect();
    let is_preview = args.short_form && !args.reset.execute;
    // The coordinator deletes offsets only in a group that it could delete.
    let obstacle = if is_preview {
        let mut checked = GroupKind::Share.check_deletion(cluster, vec![id.to_owned()], Output::Json).await?;
        checked.pop().and_then(|(_, error)| error)
    } else {
        None
    };

    let deleted = if is_preview { None } else { Some(cluster.delete_share_group_offsets(id, &topics).await) };
    let missing = ClientError::refused(ErrorCode::UnknownServerError);
    let error = |topic: &String| match deleted.as_ref()? {
        Err(error) => Some(error),
        Ok(results) => results.get(topic).map_or(Some(&missing), |result| result.as_ref().err()),
    };
    let reason = |topic: &String| error(topic).map(sentence).or_else(|| obstacle.clone());
    let results: Vec<_> = topics.iter().map(|topic| (topic.as_str(), reason(topic))).collect();

    let mut table = Table::new(&["Topic", "Error"]);
    for (topic, error) in results.iter() {
        table.add([json!(topic), json!(error)]);
    }
    if args.short_form {
        let named = results.iter().map(|(topic, error)| (format!("the offsets of {topic}"), error.clone()));
        return short_form::print(&Vec::from_iter(named), &table, args.general.form, &args.reset, &mut stdout());
    }
    if args.general.form.output == Output::Json {
        return deletion_results::print_json(&table, &mut stdout());
    }
    if let Some(headline) = topics.iter().find_map(error).and_then(deletion_headline) {
        print([headline])?;
    }
    Ok(stdout().write_text(paragraph(&tables::deleted_topics(&results)))?)
}

/// Returns the line above the table of a failed deletion. An error of a single topic has none.
fn deletion_headline(error: &ClientError) -> Option<String> {
    use ErrorCode::{
        GroupAuthorizationFailed, GroupIdNotFound, InvalidGroupId, NonEmptyGroup, TopicAuthorizationFailed,
        UnknownTopicOrPartition,
    };
    match error.code() {
        Some(TopicAuthorizationFailed | UnknownTopicOrPartition) => None,
        Some(InvalidGroupId | GroupIdNotFound | GroupAuthorizationFailed | NonEmptyGroup) => {
            Some(format!("\nError: {}", sentence(error)))
        }
        _ => Some(format!("\nError: Encounter some unknown error: {}", exception(error))),
    }
}
