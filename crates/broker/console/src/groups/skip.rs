//! Previews and executes the skip of a single message, while the group runs.
//!
//! Unlike `yeoul consumer-groups --skip`, this saves no copy: see `docs/internals/decisions/console.md`.

use protocol::TopicPartition;

use super::group::find;
use super::requests::{self, EARLIEST, LATEST, Offsets};
use super::reset_page::metadata_warning;
use crate::prelude::*;

/// The next message of the group. It has an offset, so that a second request skips nothing more.
#[derive(Deserialize)]
pub(super) struct Message {
    topic: String,
    partition: i32,
    offset: i64,
}

impl Message {
    fn url(&self) -> Url {
        urls::topic(&self.topic).with("partition", self.partition).with("offset", self.offset)
    }
}

/// Returns the new offsets.
///
/// A skip causes a rebalance, in which a member can forget its position in each partition without a commit. Only in an
/// empty partition is that position known, so the skip commits it too.
async fn plan(cx: &Context, message: &Message) -> Result<Offsets> {
    let (_, group) = find(cx).await?;
    let committed = requests::committed(cx).await?;
    let skipped = TopicPartition::new(message.topic.as_str(), message.partition);
    let url = urls::group(cx.name());
    let outdated = || {
        Error::conflict(t!(
            cx,
            "Nothing was skipped, because the group's committed offset is not at this message. [Open the group](url)",
            url = url
        ))
    };
    if committed.get(&skipped) != Some(&message.offset) {
        return Err(outdated());
    }

    let assigned = group.partitions().filter(|(_, read)| read.member.is_some());
    let read = assigned.map(|(topic, read)| TopicPartition::new(&*topic.topic, read.partition));
    let uncommitted: Vec<TopicPartition> = read.filter(|partition| !committed.contains_key(partition)).collect();
    let asked: Vec<TopicPartition> = uncommitted.iter().chain([&skipped]).cloned().collect();

    let starts = requests::offsets_at(cx, &asked, EARLIEST).await?;
    let mut ends = requests::offsets_at(cx, &asked, LATEST).await?;
    let log = starts.get(&skipped).zip(ends.remove(&skipped));
    if !log.is_some_and(|(start, end)| (*start..end).contains(&message.offset)) {
        return Err(outdated());
    }

    if let Some(TopicPartition { topic, partition }) = uncommitted.iter().find(|it| starts.get(*it) != ends.get(*it)) {
        return Err(Error::conflict(t!(
            cx,
            "Nothing was skipped. The group has no offset in partition {partition} of {topic}, and could miss its messages after the rebalance. Wait for a commit, or use the command on [the group's page](url).",
            partition = partition,
            topic = name(topic),
            url = url
        )));
    }

    Ok(ends.into_iter().chain([(skipped, message.offset + 1)]).collect())
}

pub(super) async fn preview(cx: Context, message: Message) -> Result<Response> {
    plan(&cx, &message).await?;
    let has_metadata =
        requests::has_metadata(&cx, &[TopicPartition::new(message.topic.as_str(), message.partition)]).await?;

    let url = urls::group(cx.name());
    let needed =
        [(Operation::Read, ResourceType::Group, cx.name()), (Operation::Read, ResourceType::Topic, &*message.topic)];
    let fields = html! {
        input type="hidden" name="topic" value=(message.topic);
        input type="hidden" name="partition" value=(message.partition);
        input type="hidden" name="offset" value=(message.offset);
        button.delete { (t!(cx, "Skip 1 message")) }
        a href=(url) { (t!(cx, "Cancel")) }
    };

    let effect = t!(
        cx,
        "The group will not process [the message at offset {offset}](url) in partition {partition} of {topic}.",
        offset = cx.count(message.offset),
        url = message.url(),
        partition = message.partition,
        topic = name(&message.topic)
    );
    let content = html! {
        section {
            ul.effects {
                li.critical { (effect) }
                @if has_metadata { (metadata_warning(&cx)) }
                li { (t!(cx, "The message stays in its topic until retention or compaction deletes it. To save a copy, use the command on [the group's page](url).", url = url)) }
                li { (t!(cx, "The members keep running, and the group rebalances. Stop each consumer that assigns its own partitions, because its next commit undoes the skip.")) }
                @if cx.inspector().permissions(cx.viewer()).is_restricted() {
                    li.warning { (t!(cx, "This preview covers only the topics that you may describe. In other topics, a member without a committed offset can miss messages.")) }
                }
            }
            (ui::obstacle(&cx, &needed).unwrap_or_else(|| ui::post_form(&cx, &url.clone().join("skip"), "row", fields)))
        }
    };
    Ok(page(&cx, content))
}

pub(super) async fn confirm(cx: Context, message: Message) -> Result<Response> {
    cx.require(Operation::Read, ResourceType::Group, cx.name())?;
    let offsets = plan(&cx, &message).await?;
    for partition in offsets.keys() {
        cx.require(Operation::Read, ResourceType::Topic, &partition.topic)?;
    }

    let text = if requests::skip(&cx, &offsets).await? {
        t!(cx, "The group has skipped [the message](url).", url = message.url())
    } else {
        t!(
            cx,
            "The group skips [the message](url) as soon as its member releases the partition. Check the offset on [the group's page](page).",
            url = message.url(),
            page = urls::group(cx.name())
        )
    };
    Ok(page(&cx, html! { p.note role="status" { (text) } }))
}

fn page(cx: &Context, content: Markup) -> Response {
    let title = |group: Markup| t!(cx, "Skip a message of {group}", group = group);
    let body = html! { h1 { (title(ui::group_link(cx.name()))) } (content) };
    Page::new(Section::Groups, title(name(cx.name())), body).respond(cx)
}
