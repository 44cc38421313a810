//! Previews and executes the deletion of a group.

use std::collections::BTreeSet;

use admin::groups::{Failure, Refusal, deletion};
use admin::{Count, fingerprint};
use diagnostics::GroupType;

use super::{cluster, errors};
use crate::prelude::*;

/// The number of topics that the preview names.
const TOPICS_MAX: usize = 10;

/// The options of a deletion.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteGroupQuery {
    /// Whether the request only checks the deletion and returns its effects.
    #[serde(default)]
    dry_run: bool,
    /// The `offsets_digest` of a preview. The deletion then fails if a committed offset has changed since.
    offsets_digest: Option<String>,
}

/// The form below a preview.
#[derive(Deserialize)]
pub(super) struct Confirmation {
    offsets_digest: String,
}

/// The effects of the deletion of a group.
#[derive(Serialize, JsonSchema)]
pub(super) struct GroupDeletion {
    /// Whether the group was deleted; false for a preview or a dry run.
    applied: bool,
    group_type: GroupType,
    /// The number of members. Only a group without members can be deleted.
    members: usize,
    /// The topics with committed offsets.
    topics: BTreeSet<String>,
    /// The number of committed offsets.
    partitions: usize,
    /// Identifies the committed offsets. Pass it to the deletion to detect later commits.
    offsets_digest: String,
    /// The number of unread messages.
    messages_behind: Option<u64>,
    /// If it is false, that number is an upper limit.
    is_exact: bool,
    /// Whether the deletion can also remove offsets in topics that the viewer may not describe.
    hides_topics: bool,
    /// The time of the last commit, from the newest sample.
    committed_ms: Option<i64>,
    /// The command that makes the same change.
    command: String,
}

pub(super) async fn preview(cx: Context, _: NoInput) -> Result<GroupDeletion> {
    let plan = deletion::plan(&mut cluster(&cx)?, cx.name()).await;
    effects(&cx, plan.map_err(|failure| errors::of_change(&cx, failure))?, false).await
}

async fn effects(cx: &Context, plan: deletion::Plan, applied: bool) -> Result<GroupDeletion> {
    let group = plan.group;
    Ok(GroupDeletion {
        applied,
        group_type: group.group_type,
        members: group.members,
        partitions: group.offsets.len(),
        offsets_digest: fingerprint(&group.offsets),
        topics: plan.topics,
        messages_behind: plan.unread.map(|count| count.messages),
        is_exact: plan.unread.is_some_and(|count| count.is_exact),
        hides_topics: plan.hides_topics,
        committed_ms: cx.sample().await?.group(cx.name()).and_then(|group| group.committed_ms()),
        command: Command::on_group(cx, &format!("{} delete", group.group_type.tool())).flag("--execute").to_string(),
    })
}

pub(super) async fn execute(cx: Context, query: DeleteGroupQuery) -> Result<GroupDeletion> {
    cx.require(Operation::Delete, ResourceType::Group, cx.name())?;
    let failed = |failure| errors::of_change(&cx, failure);
    // The context keeps this sample, so the result cannot fail after the deletion.
    cx.sample().await?;

    let cluster = &mut cluster(&cx)?;
    let plan = deletion::plan(cluster, cx.name()).await.map_err(failed)?;
    plan.group.check_empty().map_err(failed)?;
    if query.offsets_digest.is_some_and(|previewed| previewed != fingerprint(&plan.group.offsets)) {
        return Err(failed(Failure::Refused(Refusal::Outdated)));
    }
    if !query.dry_run {
        deletion::apply(cluster, cx.name(), &plan).await.map_err(failed)?;
    }
    effects(&cx, plan, !query.dry_run).await
}

pub(super) async fn confirm(cx: Context, form: Confirmation) -> Result<Response> {
    execute(cx.clone(), DeleteGroupQuery { dry_run: false, offsets_digest: Some(form.offsets_digest) }).await?;
    let text = t!(cx, "The group was deleted. [Show all groups](url)", url = urls::groups());
    Ok(page(&cx, name(cx.name()), html! { p.note role="status" { (text) } }).respond(&cx))
}

fn page(cx: &Context, group: Html, content: Html) -> Page {
    let body = html! { h1 { (t!(cx, "Delete group {group}", group = group)) } (content) };
    Page::new(Section::Groups, t!(cx, "Delete group {group}", group = name(cx.name())), body)
}

pub(super) fn render(cx: &Context, view: &GroupDeletion) -> Page {
    let content = html! {
        section {
            ul.effects { (effect_items(cx, view)) }
            (ui::terminal(cx, &view.command))
            @if view.members == 0 { (confirmation(cx, view)) } @else {
                p.note { (tn!(
                    cx,
                    view.members,
                    "The group has {n} member. Stop it first. Kafka deletes only groups without members.",
                    "The group has {n} members. Stop them first. Kafka deletes only groups without members."
                )) }
            }
        }
    };
    page(cx, ui::group_link(cx.name()), content)
}

fn effect_items(cx: &Context, view: &GroupDeletion) -> Html {
    let topics = html! {
        @for (index, topic) in view.topics.iter().take(TOPICS_MAX).enumerate() { @if index > 0 { ", " } (ui::topic_link(topic)) }
        @if view.topics.len() > TOPICS_MAX { ", …" }
    };
    html! {
        @if view.group_type == GroupType::Share {
            li.critical { (t!(cx, "**Deletes the group with its start offsets and acknowledgements.** You cannot undo this.")) }
        } @else {
            li.critical { (t!(cx, "**Deletes the group with all its committed offsets.** You cannot undo this.")) }
        }
        @if view.partitions > 0 {
            li { (tn!(cx, view.partitions, "The group has an offset in {n} partition of {topics}.", "The group has offsets in {n} partitions of {topics}.", topics = topics)) }
        }
        @if view.hides_topics {
            li.warning { (t!(cx, "This preview covers only the topics that you may describe. The group also loses its offsets in other topics.")) }
        }
        @if let Some(messages @ 1..) = view.messages_behind {
            li { (tn!(cx, amount: Count { messages, is_exact: view.is_exact }, "The group has not read {n} message.", "The group has not read {n} messages.")) }
        } @else if view.messages_behind.is_none() && view.partitions > 0 {
            li { (t!(cx, "The number of unread messages is unknown.")) }
        }
        @if let Some(ms) = view.committed_ms { li { (t!(cx, "Last commit: {time}.", time = cx.time(ms, Precision::Minute))) } }
        @if view.group_type == GroupType::Share {
            li { (t!(cx, "The topics keep their messages. If the group is used again, it starts where `share.auto.offset.reset` says.")) }
        } @else {
            li { (t!(cx, "The topics keep their messages. A consumer that uses this group again starts where its `auto.offset.reset` says.")) }
        }
        @if view.group_type == GroupType::Streams {
            li { (t!(cx, "The internal topics of the application remain. To delete them too, add `--delete-all-internal-topics` to the command.")) }
        }
    }
}

fn confirmation(cx: &Context, view: &GroupDeletion) -> Html {
    ui::obstacle(cx, &[(Operation::Delete, ResourceType::Group, cx.name())]).unwrap_or_else(|| {
        let url = urls::group(cx.name());
        let fields = html! {
            input type="hidden" name="offsets_digest" value=(view.offsets_digest);
            button.delete {
                @if view.partitions == 0 || view.hides_topics { (t!(cx, "Delete group")) }
                @else { (tn!(cx, view.partitions, "Delete group and {n} offset", "Delete group and {n} offsets")) }
            }
            a href=(url) { (t!(cx, "Cancel")) }
        };
        ui::post_form(cx, &url.join("delete"), "row", fields)
    })
}

#[cfg(test)]
mod tests {
    use admin::groups::Offsets;
    use protocol::TopicPartition;

    use super::*;

    #[test]
    fn each_change_of_the_offsets_changes_the_digest() {
        let of = |offsets: &[(&str, i32, i64)]| {
            fingerprint(
                &offsets
                    .iter()
                    .map(|&(topic, partition, offset)| (TopicPartition::new(topic, partition), offset))
                    .collect::<Offsets>(),
            )
        };
        let previewed = of(&[("a", 1, 11)]);
        assert_eq!(previewed, of(&[("a", 1, 11)]));
        for changed in [&[("a", 1, 12)][..], &[("a", 11, 1)], &[("b", 1, 11)], &[("a", 1, 11), ("a", 2, 0)], &[]] {
            assert_ne!(previewed, of(changed));
        }
    }
}
