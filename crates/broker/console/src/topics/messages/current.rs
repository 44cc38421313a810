//! The current value of a key, which the key search shows above the key's history.

use config::keys::topic::{YEOUL_COMPACTION_LAG_LOWEST_MS, YEOUL_GET_ENABLE};
use protocol::messages::GetValueRequest;

use super::answer::message_of;
use super::content::{Format, indented};
use super::found::{Excerpt, FoundMessage};
use super::value::look_up;
use super::{HTML_PAGE_BYTES, Query, is_internal, rows};
use crate::prelude::*;
use crate::topics::header::is_compacted;
use crate::topics::put::{accepts_producers, has_puts};
use crate::ui::Colored;

struct Current {
    /// The newest message of the key. It can be a tombstone.
    message: Option<FoundMessage>,
    pending: bool,
    conflicts: Vec<i32>,
}

/// Whether the topic in the address answers lookups.
pub(super) fn has_lookups(cx: &Context) -> bool {
    cx.inspector().image().configs.of_topic(cx.name()).get(YEOUL_GET_ENABLE) == Some(true)
}

/// Whether a topic has never allowed compaction.
pub(crate) fn keeps_history(cx: &Context, topic: &str) -> bool {
    cx.inspector().image().configs.of_topic(topic).get(YEOUL_COMPACTION_LAG_LOWEST_MS) == Some(i64::MAX)
}

/// Returns nothing unless the query has a key.
pub(super) async fn section(cx: &Context, query: &Query) -> Html {
    let Some(key) = query.key.clone() else { return html! {} };
    if !has_lookups(cx) {
        return hint(cx);
    }

    let changes = urls::topic(cx.name()).join("value").join("history").with("key", &key);
    let request = GetValueRequest { topic: cx.name().to_owned(), key: key.into(), is_text: true, ..Default::default() };
    let lookup = look_up(cx, request, |response, fields| Current {
        message: response.record.map(|record| message_of(&record, fields)),
        pending: response.pending,
        conflicts: response.conflicts,
    });
    let outcome = lookup.await;

    html! {
        section #current {
            h2 { (t!(cx, "Current value")) }
            @match &outcome {
                Ok(current) => (answer(cx, current, query.format.unwrap_or_default())),
                Err(error) => p.note.warning { b { (t!(cx, "The current value is unknown.")) } " " (error.message) },
            }
            @if has_puts(cx, cx.name()) { p { a href=(changes) { (t!(cx, "Changes of this key")) } } }
        }
    }
}

fn hint(cx: &Context) -> Html {
    let topic = cx.name();
    let url = urls::topic(topic).join("settings").join("yeoul.get.enable").with("value", true);
    html! {
        @if !is_internal(topic) && cx.allows(Operation::DescribeConfigs, ResourceType::Topic, topic) && is_compacted(cx, topic) {
            p.note { (t!(cx, "This topic is compacted. To see the current value of a key here, [enable `yeoul.get.enable`](url).", url = url)) }
        }
    }
}

fn answer(cx: &Context, current: &Current, format: Format) -> Html {
    html! {
        @if let Some(found) = &current.message {
            (message(cx, found, format))
            @if !current.conflicts.is_empty() {
                p.note.warning { (conflict_text(cx, &current.conflicts)) }
            }
        } @else { p { (t!(cx, "This key has no value.")) } }
        @if current.pending {
            p.note.warning { (t!(cx, "A transaction has written this key, and its outcome is not known yet. This is the last committed state.")) }
        }
    }
}

pub(crate) fn conflict_text(cx: &Context, partitions: &[i32]) -> Html {
    let list = Vec::from_iter(partitions.iter().map(i32::to_string)).join(", ");
    t!(cx, "This key also has messages in other partitions: {partitions}.", partitions = list)
}

fn message(cx: &Context, found: &FoundMessage, format: Format) -> Html {
    let found = FoundMessage { value: found.value.as_ref().map(|value| value.cut(HTML_PAGE_BYTES)), ..found.clone() };
    let at = |url: Url| url.with("partition", found.partition).with("offset", found.offset);
    let accepts_producers = accepts_producers(cx, cx.name());
    let form = produce_url(cx, &found, format).with("correct", "yes");
    let correction = html! { a.button href=(form) { (t!(cx, "Correct value")) } };
    html! {
        @if let Some(value) = &found.value { (shown(cx, value, format)) }
        @else { p { (t!(cx, "This key has no value. A tombstone has deleted it.")) } }
        (rows::notes(cx, &found))
        p.row {
            @if let Some(ms) = found.timestamp() { span { (cx.time(ms, Precision::Millisecond)) } " " }
            a href=(at(urls::topic(cx.name()))) {
                (t!(cx, "Partition {partition}, offset {offset}", partition = found.partition, offset = cx.count(found.offset)))
            }
            @if accepts_producers { " " (ui::change(cx, &[(Operation::Write, ResourceType::Topic, cx.name())], correction)) }
        }
        @if accepts_producers { p { (computed_topic_hint(cx)) } }
    }
}

/// Returns the address of a form that starts with a message, and shows its value as this page does.
pub(super) fn produce_url(cx: &Context, found: &FoundMessage, format: Format) -> Url {
    let url = urls::topic(cx.name()).join("produce").with("partition", found.partition).with("offset", found.offset);
    let is_decoded = found.value.as_ref().is_some_and(|value| value.decoded_with().is_some());
    if format == Format::Number && !is_decoded { url.with("notation", "number") } else { url }
}

/// The console cannot tell whether an application computes a topic from its own state.
pub(crate) fn computed_topic_hint(cx: &Context) -> Html {
    html! { small { (t!(cx, "If an application computes this topic, its next result replaces your correction. Produce a correcting event to its input topic instead.")) } }
}

fn shown(cx: &Context, value: &Excerpt, format: Format) -> Html {
    // The digits of a decoded text would not be those of the message.
    let is_stored = value.decoded_with().is_none() && value.bytes.len() == value.size;
    let (text, is_hex) = value.shown(if is_stored { format } else { Format::Automatic });
    let text = indented(&text).unwrap_or(text);
    html! {
        pre.code {
            @if text.is_empty() { span.quiet { (t!(cx, "empty")) } } @else if is_hex { span.quiet { (t!(cx, "hex")) } " " }
            code { (Colored::json(&text).part(0..text.len())) }
        }
    }
}
