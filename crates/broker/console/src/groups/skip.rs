//! Previews and executes the skip of a single message, while the group runs.
//!
//! Like `yeoul groups skip`, it saves a copy first. Only if that is impossible, it offers a skip without a copy.

use coordinator::{SKIP_CLAIM_OFFSET, SKIP_RELEASE_OFFSET};
use diagnostics::advice::skipped_topic;
use protocol::TopicPartition;

use super::group::find;
use super::requests::{self, EARLIEST, LATEST, Offsets};
use super::reset_page::metadata_warning;
use crate::prelude::*;
use crate::topics::{PlannedCopy, message_card};

/// The next message of the group. It has an offset, so that a second request skips nothing more.
#[derive(Deserialize)]
pub(super) struct Message {
    topic: String,
    partition: i32,
    offset: i64,
    /// The user has accepted that the message gets no copy.
    without_copy: Option<String>,
}

impl Message {
    fn url(&self) -> Url {
        urls::topic(&self.topic).with("partition", self.partition).with("offset", self.offset)
    }

    fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

/// Returns the new offsets.
///
/// A skip causes a rebalance, in which a member can forget its position in each partition without a commit. Only in an
/// empty partition is that position known, so the skip commits it too.
async fn plan(cx: &Context, message: &Message) -> Result<Offsets> {
    let (_, group) = find(cx).await?;
    let committed = requests::committed(cx).await?;
    let skipped = message.topic_partition();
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

/// Returns `None` if the offset has nothing to copy.
async fn plan_copy(cx: &Context, message: &Message) -> Result<Option<PlannedCopy>> {
    let (_, group) = find(cx).await?;
    let target = skipped_topic(&message.topic);
    if group.topic(&target).is_some() || requests::has_matching_regex(cx, &target).await? {
        return Err(Error::conflict(t!(
            cx,
            "The group reads {topic}, so it would get the copy too. Use the command with another topic.",
            topic = name(&target)
        )));
    }

    PlannedCopy::new(cx, &message.topic, message.partition, message.offset, &target).await
}

fn copy_effect(cx: &Context, target: &str, copy: &Result<Option<PlannedCopy>>) -> Markup {
    html! {
        @match copy {
            Ok(Some(copy)) => {
                li {
                    (t!(cx, "First, topic {topic} gets a copy with the same key, value, headers and timestamp.", topic = name(target)))
                    @if copy.creates_topic() { " " (t!(cx, "The console creates this topic, without a retention limit.")) }
                }
            }
            Ok(None) => { li.warning { (t!(cx, "This offset has no committed message, so the console saves no copy.")) } }
            Err(error) => {
                li.critical { b { (t!(cx, "The console cannot save a copy.")) } (ui::error_text(cx, error)) }
                @if error.status == StatusCode::FORBIDDEN {
                    li { (t!(cx, "A copy needs `Write` on topic {topic}. It also needs `Create` if that topic does not exist, and `DescribeConfigs` if it does.", topic = name(target))) }
                }
            }
        }
    }
}

pub(super) async fn preview(cx: Context, message: Message) -> Result<Response> {
    plan(&cx, &message).await?;
    let has_metadata = requests::has_metadata(&cx, &[message.topic_partition()]).await?;
    let card = message_card(&cx, &message.topic, message.partition, message.offset).await;
    let copy = plan_copy(&cx, &message).await;

    let target = skipped_topic(&message.topic);
    let command = Command::on_group(&cx, "groups skip");
    let command = command.option("--topic", format!("{}:{}", message.topic, message.partition));
    let command = command.option("--to-offset", message.offset + 1).option("--save-to", &target).flag("--execute");

    let url = urls::group(cx.name());
    let needed =
        [(Operation::Read, ResourceType::Group, cx.name()), (Operation::Read, ResourceType::Topic, &*message.topic)];
    let fields = html! {
        input type="hidden" name="topic" value=(message.topic);
        input type="hidden" name="partition" value=(message.partition);
        input type="hidden" name="offset" value=(message.offset);
        @if matches!(copy, Ok(Some(_))) {
            button.main { (t!(cx, "Skip with a copy")) }
        } @else {
            button.delete name="without_copy" value="yes" { (t!(cx, "Skip without a copy")) }
        }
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
            @if let Some(card) = &card { (card) }
            ul.effects {
                li { b { (effect) } }
                (copy_effect(&cx, &target, &copy))
                @if has_metadata { (metadata_warning(&cx)) }
                li { (t!(cx, "The message stays in its topic until retention or compaction deletes it.")) }
                li { (t!(cx, "The members keep running, and the group rebalances. Stop each consumer that assigns its own partitions, because its next commit undoes the skip.")) }
                @if cx.inspector().permissions(cx.viewer()).is_restricted() {
                    li.warning { (t!(cx, "This preview covers only the topics that you may describe. In other topics, a member without a committed offset can miss messages.")) }
                }
            }
            (ui::obstacle(&cx, &needed).unwrap_or_else(|| ui::post_form(&cx, &url.clone().join("skip"), "row", fields)))
            // The command always saves a copy.
            @if matches!(copy, Ok(Some(_))) { (ui::terminal(&cx, command.to_string())) }
        }
    };
    Ok(page(&cx, content))
}

pub(super) async fn confirm(cx: Context, message: Message) -> Result<Response> {
    let text = if message.without_copy.is_some() {
        move_group(&cx, &message).await?
    } else {
        skip_under_claim(&cx, &message).await?
    };
    Ok(page(&cx, html! { p.note role="status" { (text) } }))
}

/// The coordinator grants one claim at a time, so the consoles of all brokers save a message only once.
async fn skip_under_claim(cx: &Context, message: &Message) -> Result<Markup> {
    permitted_plan(cx, message).await?;

    // The claim moves nothing. It also shows whether the coordinator accepts a skip, and whether one still waits.
    let claim = Offsets::from([(message.topic_partition(), SKIP_CLAIM_OFFSET)]);
    let outcome = if requests::skip(cx, &claim).await? {
        save_and_move(cx, message).await
    } else {
        Err(Error::conflict(t!(
            cx,
            "An earlier skip waits until its member releases the partition. If the member hangs, restart it."
        )))
    };

    // After a failure, the claim expires.
    let release = Offsets::from([(message.topic_partition(), SKIP_RELEASE_OFFSET)]);
    let _ = requests::skip(cx, &release).await;
    outcome
}

/// Saves first. If the group moved first, a failed copy would leave a message that is neither read nor saved.
async fn save_and_move(cx: &Context, message: &Message) -> Result<Markup> {
    let url = save(cx, message).await?;
    let saved = html! { (t!(cx, "The console has saved [a copy](url).", url = url)) " " };

    let text = move_group(cx, message).await.map_err(|error| after(&saved, error))?;
    Ok(html! { (saved) (text) })
}

/// Puts a text before the message of an error.
fn after(text: &Markup, error: Error) -> Error {
    Error { message: html! { (text) (error.message) }, ..error }
}

async fn permitted_plan(cx: &Context, message: &Message) -> Result<Offsets> {
    cx.require(Operation::Read, ResourceType::Group, cx.name())?;
    let offsets = plan(cx, message).await?;
    for partition in offsets.keys() {
        cx.require(Operation::Read, ResourceType::Topic, &partition.topic)?;
    }
    Ok(offsets)
}

/// Returns the address of the copy.
async fn save(cx: &Context, message: &Message) -> Result<Url> {
    // The previous owner of the claim can have skipped this message.
    plan(cx, message).await?;

    let outcome = html! { (t!(cx, "Nothing was skipped.")) " " };
    let Some(copy) = plan_copy(cx, message).await.map_err(|error| after(&outcome, error))? else {
        let reason = t!(cx, "This offset has no committed message, so the console saves no copy.");
        return Err(after(&outcome, Error::conflict(reason)));
    };
    copy.save(cx).await.map_err(|error| after(&outcome, error))
}

/// Plans again, because the group can have moved during the copy. Returns the result in words.
async fn move_group(cx: &Context, message: &Message) -> Result<Markup> {
    let offsets = permitted_plan(cx, message).await?;
    let text = if requests::skip(cx, &offsets).await? {
        t!(cx, "The group has skipped [the message](url).", url = message.url())
    } else {
        t!(
            cx,
            "The group skips [the message](url) as soon as its member releases the partition. Check the offset on [the group's page](page).",
            url = message.url(),
            page = urls::group(cx.name())
        )
    };
    Ok(text)
}

fn page(cx: &Context, content: Markup) -> Response {
    let title = |group: Markup| t!(cx, "Skip a message of {group}", group = group);
    let body = html! { h1 { (title(ui::group_link(cx.name()))) } (content) };
    Page::new(Section::Groups, title(name(cx.name())), body).respond(cx)
}
