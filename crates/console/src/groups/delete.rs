//! Previews and executes the deletion of a group.

use std::collections::BTreeSet;

use super::{requests, reset};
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
}

/// The effects of the deletion of a group. Topics that the viewer may not describe are missing.
#[derive(Serialize, JsonSchema)]
pub(super) struct GroupDeletion {
    /// Whether the group was deleted; false for a preview or a dry run.
    applied: bool,
    /// The number of members. Only a group without members can be deleted.
    members: usize,
    /// The topics with committed offsets.
    topics: BTreeSet<String>,
    /// The number of committed offsets.
    partitions: usize,
    /// The number of unread messages, from the newest sample.
    messages_behind: Option<u64>,
    /// The time of the last commit, from the newest sample.
    committed_ms: Option<i64>,
    /// The command that makes the same change.
    command: String,
}

pub(super) async fn preview(cx: Context, _: NoInput) -> Result<GroupDeletion> {
    effects(&cx).await
}

async fn effects(cx: &Context) -> Result<GroupDeletion> {
    let (members, committed) = reset::describe(cx).await?;
    let sample = cx.sample().await?;
    let group = sample.group(cx.name());
    Ok(GroupDeletion {
        applied: false,
        members,
        partitions: committed.len(),
        topics: committed.into_keys().map(|(topic, _)| topic).collect(),
        messages_behind: group.and_then(|group| group.progress.messages_behind),
        committed_ms: group.and_then(|group| group.committed_ms()),
        command: Command::new(cx, "consumer-groups").flag("--delete").option("--group", cx.name()).to_string(),
    })
}

pub(super) async fn execute(cx: Context, query: DeleteGroupQuery) -> Result<GroupDeletion> {
    cx.require(Operation::Delete, ResourceType::Group, cx.name())?;
    let effects = effects(&cx).await?;
    if effects.members > 0 {
        return Err(requests::has_members(&cx));
    }
    if !query.dry_run {
        requests::delete(&cx).await?;
    }
    Ok(GroupDeletion { applied: !query.dry_run, ..effects })
}

pub(super) async fn confirm(cx: Context, _: NoInput) -> Result<Response> {
    cx.require(Operation::Delete, ResourceType::Group, cx.name())?;
    requests::delete(&cx).await?;
    let text = t!(cx, "The group was deleted. [Show all groups](url)", url = urls::groups());
    Ok(page(&cx, name(cx.name()), html! { p.note role="status" { (text) } }).respond(&cx))
}

fn page(cx: &Context, group: Markup, content: Markup) -> Page {
    let body = html! { h1 { (t!(cx, "Delete group {group}", group = group)) } (content) };
    Page::new(Section::Groups, t!(cx, "Delete group {group}", group = name(cx.name())), body)
}

pub(super) fn render(cx: &Context, view: &GroupDeletion) -> Page {
    let content = html! {
        section {
            ul.effects { (effect_items(cx, view)) }
            p { (t!(cx, "Same change from a terminal:")) }
            (ui::code(cx, &view.command))
            @if view.members == 0 { (confirmation(cx)) } @else {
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

fn effect_items(cx: &Context, view: &GroupDeletion) -> Markup {
    let topics = html! {
        @for (index, topic) in view.topics.iter().take(TOPICS_MAX).enumerate() { @if index > 0 { ", " } (ui::topic_link(topic)) }
        @if view.topics.len() > TOPICS_MAX { ", …" }
    };
    html! {
        li.critical { (t!(cx, "**Deletes the group with all its committed offsets.** You cannot undo this.")) }
        @if view.partitions > 0 {
            li { (tn!(cx, view.partitions, "The group has an offset in {n} partition of {topics}.", "The group has offsets in {n} partitions of {topics}.", topics = topics)) }
        }
        @if let Some(count @ 1..) = view.messages_behind {
            li { (tn!(cx, count, "The group has not read {n} message.", "The group has not read {n} messages.")) }
        }
        @if let Some(ms) = view.committed_ms { li { (t!(cx, "Last commit: {time}.", time = cx.time(ms, Precision::Minute))) } }
        li { (t!(cx, "The topics keep their messages. A consumer that uses this group again starts where its `auto.offset.reset` says.")) }
    }
}

fn confirmation(cx: &Context) -> Markup {
    ui::obstacle(cx, &[(Operation::Delete, ResourceType::Group, cx.name())]).unwrap_or_else(|| {
        let url = urls::group(cx.name());
        let fields = html! { button.delete { (t!(cx, "Delete group")) } a href=(url) { (t!(cx, "Cancel")) } };
        ui::post_form(cx, &url.join("delete"), "row", fields)
    })
}
