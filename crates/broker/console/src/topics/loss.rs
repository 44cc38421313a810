//! Shows the plans of [`admin::topics`]: what they delete, and why they fail.

use admin::Count;
use admin::topics::{Doubt, Failure, Loss, Refusal};
use protocol::ErrorCode;
use serde::de::DeserializeOwned;

use super::leaders::{reasons, unanswered};
use crate::prelude::*;

/// Returns `898 messages` or `up to 898 messages`.
pub(super) fn amount(cx: &Context, count: Count) -> Html {
    tn!(cx, amount: count, "{n} message", "{n} messages")
}

/// Returns the items for a list of effects.
pub(super) fn effects(cx: &Context, loss: &Loss) -> Html {
    let Count { messages, is_exact } = loss.count;
    let (count, total) = (cx.count(messages), cx.count(loss.total_messages));
    let deleted = match (is_exact, loss.is_total_exact) {
        (true, true) => t!(cx, "Deletes {count} of {total} messages.", count = count, total = total),
        (false, true) => t!(cx, "Deletes up to {count} of {total} messages.", count = count, total = total),
        (_, false) => t!(cx, "Deletes {messages}.", messages = amount(cx, loss.count)),
    };

    html! {
        @for unread in &loss.groups {
            li.critical {
                b { (t!(cx, "Deletes {messages} that {group} has not read.", messages = amount(cx, unread.count), group = ui::group_link(&unread.group))) }
            }
        }
        @if loss.is_possible() && !loss.doubts.is_empty() {
            li.warning { b { (t!(cx, "Further groups can lose messages.")) } @for doubt in &loss.doubts { " " (doubt_text(cx, *doubt)) } }
        }
        @if messages > 0 {
            li {
                b { (deleted) }
                @if let Some((bytes, all)) = loss.bytes.zip(loss.total_bytes).filter(|(bytes, all)| bytes < all) {
                    " " (t!(cx, "That is about {size} of {total}.", size = cx.bytes(bytes), total = cx.bytes(all)))
                }
            }
        } @else if loss.unavailable.is_empty() {
            li { (t!(cx, "Deletes no messages now.")) }
        }
        @if !loss.unavailable.is_empty() {
            li.warning { b { (t!(cx, "These figures omit some partitions.")) } (reasons(cx, &loss.unavailable)) }
        }
    }
}

fn doubt_text(cx: &Context, doubt: Doubt) -> Html {
    match doubt {
        Doubt::Unlisted => {
            t!(cx, "You may not see all groups. That needs `Describe` on the cluster and on `__consumer_offsets`.")
        }
        Doubt::Denied => t!(cx, "You may not see all groups. That needs `Describe` on each group."),
        Doubt::Unanswered => t!(cx, "The broker of some groups does not answer."),
        Doubt::Rebalancing => t!(cx, "A group is rebalancing, so its topics are unknown."),
    }
}

/// Returns the list of effects with the equal command.
pub(super) fn preview(cx: &Context, effects: Html, command: Option<&str>) -> Html {
    html! {
        ul.effects { (effects) }
        @if let Some(command) = command { (ui::terminal(cx, command)) }
    }
}

/// Returns the form that confirms a plan. Its address keeps the user's choice for the page of an error.
pub(super) fn confirm(cx: &Context, plan: &impl Serialize, controls: Html) -> Html {
    let fields = html! {
        input type="hidden" name="plan" value=(serde_json::to_string(plan).unwrap_or_default());
        (controls) " " a href=(urls::topic(cx.name()).join("settings")) { (t!(cx, "Cancel")) }
    };
    ui::post_form(cx, &cx.here(), "fields", fields)
}

/// The fields of [`confirm`].
#[derive(Deserialize)]
pub(super) struct Confirmation {
    plan: String,
    /// The name of the topic, if the form asks for it.
    #[serde(default)]
    pub name: String,
}

impl Confirmation {
    pub fn plan<P: DeserializeOwned>(&self, cx: &Context) -> Result<P> {
        serde_json::from_str(&self.plan).map_err(|error| crate::routes::malformed(cx, &error))
    }
}

/// Translates a failure. The text of a rejected request starts with the `outcome`.
pub(super) fn failed(cx: &Context, outcome: Html, failure: Failure) -> Error {
    let refusal = match failure {
        Failure::Refused(refusal) => refusal,
        Failure::Request(error) => {
            let Some(code) = error.code().filter(|code| *code != ErrorCode::RequestTimedOut) else {
                return unanswered(cx, error);
            };
            let reason = error.to_string();
            return Error::kafka(
                code,
                html! { b { (outcome) } " " span lang="en" { (reason.trim_end_matches('.')) "." } },
            );
        }
    };

    let because = |reason: Html| html! { b { (outcome) } " " (reason) };
    let policy = |reason| Error::kafka(ErrorCode::PolicyViolation, reason);
    match refusal {
        Refusal::Recreated | Refusal::Changed => {
            Error::conflict(because(t!(cx, "The topic has changed after the preview. Check the new preview.")))
        }
        Refusal::FurtherLoss { group } => Error::conflict(because(t!(
            cx,
            "Group {group} would lose more messages than the preview showed. Check the new preview.",
            group = ui::group_link(&group)
        ))),
        Refusal::Protected => policy(t!(
            cx,
            "This topic is protected from deletion. To end that, set `yeoul.deletion.protection` to `false` in [its settings](url).",
            url = urls::topic(cx.name()).join("settings")
        )),
        Refusal::Internal => {
            Error::kafka(ErrorCode::InvalidTopicException, t!(cx, "You cannot delete messages of an internal topic."))
        }
        Refusal::JoinedPartitions => policy(t!(
            cx,
            "This topic has lookups, and a deletion could uncover the older value of a key in another partition. Produce a tombstone for a key, or lower `retention.ms`."
        )),
        Refusal::OnlyCompacted => policy(t!(
            cx,
            "This topic is only compacted. Add `delete` to its `cleanup.policy` first, or produce a tombstone for a key."
        )),
        Refusal::Policy => policy(because(t!(
            cx,
            "A topic refuses the deletion if it is protected, if it is only compacted, or if it has lookups and several partitions."
        ))),
        Refusal::OutOfRange { partition, end } => Error::invalid(t!(
            cx,
            "Enter an offset from 0 to {end} for partition {partition}.",
            partition = partition,
            end = cx.count(end)
        ))
        .field("offset"),
        Refusal::Unavailable(missing) => Error::unavailable(because(reasons(cx, &missing))),
        Refusal::Unconfirmed(missing) => Error::unavailable(
            html! { b { (t!(cx, "Some partitions did not confirm the deletion.")) } (reasons(cx, &missing)) },
        ),
        Refusal::StreamsInput { group, .. } => Error::conflict(t!(
            cx,
            "The Kafka Streams application {group} reads this topic, and its state does not move with the keys. Copy the messages to a new topic with more partitions.",
            group = ui::group_link(&group)
        )),
        Refusal::UnknownReaders(doubt) => Error::conflict(because(
            html! { (t!(cx, "A Kafka Streams application can read this topic, and its state does not move with the keys.")) " " (doubt_text(cx, doubt)) },
        )),
        // The pages check the partition first, and the others need a controller of Apache Kafka.
        Refusal::NoPartition { .. } | Refusal::NoKeyOrder | Refusal::KeyOrderLost { .. } => {
            Error::conflict(html! { span lang="en" { (refusal) } })
        }
    }
}
