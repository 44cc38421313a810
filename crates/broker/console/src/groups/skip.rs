//! Previews and executes the skip of a single message, while the group runs.
//!
//! Like `yeoul groups skip`, it saves a copy first. Only if that is impossible, it offers a skip without a copy.

use admin::groups::skip::{self, Extent, Failure, Plan, Refusal, SaveTopic, Skip};
use admin::groups::with_metadata;
use diagnostics::advice::skipped_topic;
use protocol::TopicPartition;

use super::reset_page::metadata_warning;
use super::{cluster, errors};
use crate::prelude::*;
use crate::topics::message_card;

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

/// Plans the skip of exactly this message.
async fn plan(cx: &Context, message: &Message, save_to: Option<String>) -> Result<Plan> {
    cx.require(Operation::Describe, ResourceType::Topic, &message.topic)?;
    if let Some(topic) = &save_to {
        cx.require(Operation::Write, ResourceType::Topic, topic)?;
    }

    let skip = Skip {
        group: cx.name().to_owned(),
        partitions: vec![message.topic_partition()],
        extent: Extent::ToOffset(message.offset.saturating_add(1)),
        save_to,
        save_partitions: None,
        force: false,
    };
    let plan = skip::plan(&mut cluster(cx)?, &skip, cx.now_ms).await.map_err(|failure| failed(cx, failure))?;
    match plan.ranges.first() {
        Some(range) if range.committed != Some(message.offset) || range.start != message.offset => Err(outdated(cx)),
        Some(range) if range.records.messages == 0 => {
            Err(Error::conflict(t!(cx, "This offset has no committed message, so the console saves no copy.")))
        }
        Some(_) => Ok(plan),
        None => Err(outdated(cx)),
    }
}

fn outdated(cx: &Context) -> Error {
    let url = urls::group(cx.name());
    Error::conflict(t!(cx, "The group's committed offset is not at this message. [Open the group](url)", url = url))
}

fn failed(cx: &Context, failure: Failure) -> Error {
    let refusal = match failure {
        Failure::Request(error) => return errors::of_request(cx, &error),
        Failure::Refused(refusal) => refusal,
    };
    Error::conflict(match &refusal {
        Refusal::Unsaved(_, error) => return cx.failed(error),
        Refusal::UnknownOffsets(admin::Failure::Request(error)) | Refusal::Unconfirmed(error) => {
            return cx.failed(error);
        }
        Refusal::ForeignTopic(_) | Refusal::UnknownOffsets(_) | Refusal::Outdated => {
            return outdated(cx);
        }
        Refusal::NoConsumers => t!(cx, "The members are no plain consumers. Stop them, and reset the offsets."),
        Refusal::BeyondEnd { .. } => t!(cx, "The message does not exist yet, or an open transaction precedes it."),
        Refusal::Exposed(partitions) => t!(
            cx,
            "The group has no offset in partition {partition} of {topic}, and could miss its messages after the rebalance. Wait for a commit, or use the command on [the group's page](url).",
            partition = partitions[0].partition,
            topic = name(&partitions[0].topic),
            url = urls::group(cx.name())
        ),
        Refusal::ReadsCopy(topic) => t!(
            cx,
            "The group reads {topic}, so it would get the copy too. Use the command with another topic.",
            topic = name(topic)
        ),
        Refusal::Hazard(topic, _) | Refusal::Expired(topic) => t!(
            cx,
            "Compaction or retention in {topic} could delete the copy. Change [its settings](url).",
            topic = name(topic),
            url = urls::topic(topic).join("settings")
        ),
        Refusal::Claimed => t!(cx, "Another skip of this group is in progress."),
        Refusal::Waiting(_) => {
            t!(cx, "An earlier skip waits until its member releases the partition. If the member hangs, restart it.")
        }
        _ => name(&refusal.to_string()),
    })
}

fn copy_effect(cx: &Context, target: &str, copy: &Result<Plan>) -> Html {
    html! {
        @match copy {
            Ok(plan) => {
                li {
                    (t!(cx, "First, topic {topic} gets a copy with the same key, value, headers and timestamp.", topic = name(target)))
                    @if plan.save_topic.as_ref().is_some_and(SaveTopic::is_missing) { " " (t!(cx, "The console creates this topic, without a retention limit.")) }
                }
            }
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
    let target = skipped_topic(&message.topic);
    let hides_topics = plan(&cx, &message, None).await?.hides_topics;
    let copy = plan(&cx, &message, Some(target.clone())).await;
    let with_metadata = with_metadata(&mut cx.cluster(), cx.name(), vec![message.topic_partition()]).await;
    let has_metadata = with_metadata.map_err(|error| cx.failed(&error))?.is_some();
    let card = message_card(&cx, &message.topic, message.partition, message.offset).await;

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
        @if copy.is_ok() {
            button.main { (t!(cx, "Skip 1 message with a copy")) }
        } @else {
            button.delete name="without_copy" value="yes" { (t!(cx, "Skip 1 message without a copy")) }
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
                @if hides_topics {
                    li.warning { (t!(cx, "This preview covers only the topics that you may describe. In other topics, a member without a committed offset can miss messages.")) }
                }
            }
            (ui::obstacle(&cx, &needed).unwrap_or_else(|| ui::post_form(&cx, &url.clone().join("skip"), "row", fields)))
            // The command always saves a copy.
            @if copy.is_ok() { (ui::terminal(&cx, command.to_string())) }
        }
    };
    Ok(page(&cx, content))
}

pub(super) async fn confirm(cx: Context, message: Message) -> Result<Response> {
    cx.require(Operation::Read, ResourceType::Group, cx.name())?;
    cx.require(Operation::Read, ResourceType::Topic, &message.topic)?;
    let after = |text: Html, error: Error| Error { message: html! { (text) " " (error.message) }, ..error };
    let unchanged = |error| after(t!(cx, "Nothing was skipped."), error);

    let target = skipped_topic(&message.topic);
    let plan = plan(&cx, &message, message.without_copy.is_none().then(|| target.clone())).await.map_err(unchanged)?;
    let outcome = skip::apply(&mut cx.cluster(), &plan, drop).await.map_err(|failure| match failure {
        Failure::Refused(Refusal::Unconfirmed(_)) => after(
            t!(cx, "The coordinator did not confirm the skip, but the group can have moved."),
            failed(&cx, failure),
        ),
        _ => unchanged(failed(&cx, failure)),
    })?;

    let text = html! {
        @if let Some(copy) = outcome.last_copy {
            (t!(cx, "The console has saved [a copy](url).", url = urls::topic(&target).with("partition", copy.partition).with("offset", copy.offset))) " "
        }
        @if outcome.committed.get(&message.topic_partition()) > Some(&message.offset) {
            (t!(cx, "Meanwhile, the group has processed [the message](url) itself.", url = message.url()))
        } @else if outcome.waiting.is_empty() {
            (t!(cx, "The group has skipped [the message](url).", url = message.url()))
        } @else {
            (t!(cx, "The group skips [the message](url) as soon as its member releases the partition. Check the offset on [the group's page](page).", url = message.url(), page = urls::group(cx.name())))
        }
    };
    Ok(page(&cx, html! { p.note role="status" { (text) } }))
}

fn page(cx: &Context, content: Html) -> Response {
    let title = |group: Html| t!(cx, "Skip a message of {group}", group = group);
    let body = html! { h1 { (title(ui::group_link(cx.name()))) } (content) };
    Page::new(Section::Groups, title(name(cx.name())), body).respond(cx)
}
