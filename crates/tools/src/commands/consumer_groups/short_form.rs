//! The steps in which a short form such as `yeoul groups delete billing` differs from Kafka's tool: a deletion is a
//! preview until `--execute`, and each error is a failure. The tools for share and streams groups use them too.

use std::collections::BTreeSet;
use std::io::Write;

use admin::groups::{self, deletion};
use client::Cluster;
use diagnostics::advice::Command;
use protocol::TopicPartition;
use serde_json::json;
use text::{escaped, shell_word};

use super::deletion_results::{self, GroupResult};
use super::flags::ResetFlags;
use super::reset::TopicChoice;
use super::{ConsumerGroupsArgs, new_offsets, request_offset_deletion};
use crate::group_kind::if_found;
use crate::java::exceptions::sentence;
use crate::terminal::failure::{Failure, say};
use crate::terminal::hints;
use crate::terminal::output::Print;
use crate::terminal::table::{Form, Output, Report, Table};
use crate::terminal::units::counted;

/// Fails if a named group has a type with its own tool, or if the action needs a group that does not exist.
pub async fn check_groups(cluster: &mut Cluster, args: &ConsumerGroupsArgs) -> Result<(), Failure> {
    let actions = [
        ("describe", args.describe),
        ("delete", args.delete),
        ("reset-offsets", args.reset_offsets),
        ("delete-offsets", args.delete_offsets),
    ];
    let Some((action, _)) = actions.into_iter().find(|(_, is_set)| *is_set) else { return Ok(()) };
    // Other resets create the group.
    let needs_offsets = args.all_topics && !args.source.is_set() && args.reset.positions.from_file.is_none();

    for id in &args.group {
        let group = if_found(cluster.describe_group(id).await)?;
        if group.as_ref().is_some_and(|it| it.state != "Dead") {
            continue;
        }

        let all = cluster.list_groups().await?;
        let name = shell_word(id);
        let kind = all.iter().find(|it| it.group_id == *id).map(|it| it.group_type.to_lowercase());
        if let Some(kind @ ("share" | "streams")) = kind.as_deref() {
            let command = Command::on_group(&format!("{kind}-groups {action}"), id, &[]);
            let flags = args.general.broker_flags();
            return Err(Failure::Failed(format!(
                "Group {name} is a {kind} group. Use this command, and add your options:\n  {command}{flags}"
            )));
        }

        // Older brokers describe a missing group as dead.
        let is_dead = args.describe && group.is_some();
        if needs_offsets || args.delete_offsets || is_dead {
            let hint = hints::for_missing(id, all.iter().map(|it| it.group_id.as_str()), "groups list");
            return Err(Failure::Failed(format!("Group {name} does not exist. {hint}")));
        }
    }
    Ok(())
}

/// Previews or executes the deletion of the groups without an error, and adds the new errors.
pub async fn delete(cluster: &mut Cluster, results: &mut [GroupResult], mode: &ResetFlags) {
    for (id, error) in results.iter_mut().filter(|(_, error)| error.is_none()) {
        *error = delete_group(cluster, id, mode).await.err().map(|failure| match failure {
            groups::Failure::Request(error) => sentence(&error),
            refused => refused.to_string(),
        });
    }
}

async fn delete_group(cluster: &mut Cluster, id: &str, mode: &ResetFlags) -> Result<(), groups::Failure> {
    let plan = deletion::plan(cluster, id).await?;
    plan.group.check_empty()?;

    let name = escaped(id);
    if !plan.topics.is_empty() {
        let offsets = counted(plan.group.offsets.len(), "offset");
        let topics = Vec::from_iter(plan.topics.iter().map(String::as_str)).join(", ");
        let unread = plan.unread.map_or("unknown".to_owned(), |count| count.to_string());
        say(format_args!("Group {name} has {offsets} in {topics}. Unread records: {unread}."));
    }
    if plan.hides_topics {
        say(format_args!("{} Group {name} also loses its offsets in other topics.", new_offsets::HIDDEN_TOPICS));
    }
    if mode.execute { deletion::apply(cluster, id, &plan).await } else { Ok(()) }
}

/// Previews or executes the deletion of committed offsets.
pub async fn delete_offsets(
    cluster: &mut Cluster,
    group: &str,
    topics: Vec<TopicChoice>,
    form: Form,
    mode: &ResetFlags,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let committed = new_offsets::committed(cluster, group).await?;
    let mut offsets = if mode.execute {
        // The errors for JSON have no class names.
        request_offset_deletion(cluster, group, topics, Output::Json).await.1
    } else {
        let partitions = new_offsets::partitions(cluster, &topics).await?;
        // The request fails for a streams group, whose members stay unknown.
        let members = cluster.describe_group(group).await.map(|it| it.members).unwrap_or_default();
        let read: BTreeSet<&str> = members.iter().flat_map(|it| &it.assigned).map(|it| &*it.topic).collect();
        let obstacle =
            |topic: &str| read.contains(topic).then(|| "A member reads the topic. Stop it first.".to_owned());
        partitions.into_iter().map(|it| (it.topic.to_string(), Some(it.partition), obstacle(&it.topic))).collect()
    };

    // The coordinator also reports a success for a partition without an offset.
    offsets.retain(|(topic, partition, error)| {
        let has_offset = |number| committed.contains_key(&TopicPartition::new(topic.as_str(), number));
        error.is_some() || partition.is_some_and(has_offset)
    });
    if offsets.is_empty() {
        return Err(Failure::Failed(format!("Group {} has no offset in these partitions.", shell_word(group))));
    }

    let table = deletion_results::offset_table(&offsets);
    let mut results = Vec::new();
    for (topic, partition, error) in offsets {
        let partition = partition.map(|number| format!(":{number}")).unwrap_or_default();
        results.push((format!("the offset of {topic}{partition}"), error));
    }
    print(&results, &table, form, mode, out)
}

/// Like [`print()`], for groups of any type.
pub fn print_groups(
    groups: &[GroupResult],
    form: Form,
    mode: &ResetFlags,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let mut table = Table::new(&["Group", "Error", "Executed"]);
    let mut results = Vec::new();
    for (id, error) in groups {
        table.add([json!(id), json!(error), json!(mode.execute && error.is_none())]);
        results.push((format!("group {}", escaped(id)), error.clone()));
    }
    print(&results, &table, form, mode, out)
}

/// Prints the names of the deleted things with their errors, or `table` as JSON. Fails if there is an error.
pub fn print(
    results: &[(String, Option<String>)],
    table: &Table,
    form: Form,
    mode: &ResetFlags,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let verb = if mode.execute { "Deleted" } else { "Would delete" };
    let mut report = Report::new(form, true);
    let mut lines = Vec::new();
    for (name, error) in results {
        match error {
            Some(error) => report.error(format_args!("Cannot delete {name}: {error}"))?,
            None => lines.push(format!("{verb} {name}.")),
        }
    }

    let printed = match form.output {
        Output::Text => out.write_lines(lines),
        Output::Json => out.write_text(table.show(Output::Json)),
    };
    // A closed pipe counts as a success, so it must not hide an error.
    report.finish()?;
    printed?;
    end_preview(form, mode)
}

/// Says "Add --execute" after a preview. That flag conflicts with `--dry-run`, and the output of `--export` is a file.
pub fn end_preview(form: Form, mode: &ResetFlags) -> Result<(), Failure> {
    if !mode.execute && !mode.dry_run && !mode.export {
        form.end_preview()?;
    }
    Ok(())
}
