//! Erases one message, after a preview that shows it.

use std::collections::BTreeMap;

use admin::erasure::{self, Client, Failure, Plan, Wish};
use protocol::ErrorCode;
use protocol::messages::EraseRecordsRequest;
use tokio::time::Instant;

use super::create::until_published;
use super::header::{check_partition, find};
use super::messages::ExpiryWrites;
use super::messages::{DURATION_MAX, Encoding, FoundMessage, admit_search, is_internal, read_one, table_of_one};
use crate::context::Permission;
use crate::erasures::{copies, flags};
use crate::operation;
use crate::prelude::*;

/// The limit for the key, the value and the headers in a preview.
const SHOWN_BYTES_MAX: usize = 8 << 10;

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/erase";
    routes.page(path, show);
    routes.form(path, submit);
    routes.json(Method::GET, path, Doc("previewErasure", "Returns the effects of erasing a message."), preview);
    routes.create(path, Doc("eraseMessage", "Starts the erasure of a previewed message."), erase);
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
struct Query {
    partition: i32,
    offset: i64,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ErasureRequest")]
struct Input {
    partition: i32,
    offset: i64,
    /// From the preview. The request fails with status 409 if it would erase anything else.
    fingerprint: String,
    /// Appears in the receipt and in the audit trail, so it must not contain the erased data.
    #[serde(default)]
    reason: String,
}

/// The effects of erasing a message.
#[derive(Serialize, JsonSchema)]
struct ErasurePlan {
    /// Distinguishes the message from others that had or will have its offset.
    fingerprint: String,
    /// Whether all earlier messages of its key vanish too, because the topic is compacted.
    with_older_values: bool,
    /// The groups that have passed the message.
    passed_groups: Vec<String>,
    /// If the message is a tombstone: the groups that will never learn that its key was deleted.
    groups_before_tombstone: Vec<String>,
    /// The number of its skipped copies and dead letters that vanish too, by topic.
    erased_copies: BTreeMap<String, usize>,
    /// The topics in which copies can remain. The erasure then ends as `incomplete`.
    dead_letter_topics: Vec<String>,
    /// The views that depend on the topic. `*` stands for one that the viewer may not describe.
    views: Vec<String>,
    /// The totals that may be impossible to compute again, and the views on them. The erasure then does not cover them.
    uncovered_views: Vec<String>,
    /// Whether copies can also remain in topics that the viewer may not describe.
    hides_copy_topics: bool,
    /// If false, these lists can lack names.
    has_all_groups: bool,
    /// In a topic with puts: the message's waiting expiry, which then never runs.
    cancelled_expiry: Option<ExpiryWrites>,
    /// The offset of the key's next message, if its `_change` reveals the erased number.
    change_offsets: Vec<i64>,
    /// The offsets of the other keys' messages whose expiry names this key.
    expiry_offsets: Vec<i64>,
    /// Whether the message remembers the id of a put, so that a repetition of that put is written again.
    forgets_put_id: bool,
    /// If false, the search for these four has failed.
    has_all_traces: bool,
    /// Whether the erasure raises `yeoul.erasure.version`, which keeps Apache Kafka nodes out of the cluster.
    raises_feature: bool,
    /// The same change as a command line.
    command: String,
    #[serde(skip)]
    message: FoundMessage,
    #[serde(skip)]
    plan: Plan,
}

/// An accepted erasure.
#[derive(Serialize, JsonSchema)]
struct StartedErasure {
    /// The receipt is at `/erasures/{id}`.
    id: String,
}

/// Returns the permissions that EraseRecords needs.
fn permissions(topic: &str) -> [Permission<'_>; 2] {
    [Operation::Read, Operation::Delete].map(|operation| (operation, ResourceType::Topic, topic))
}

async fn preview(cx: Context, query: Query) -> Result<ErasurePlan> {
    plan(&cx, query, String::new()).await
}

async fn plan(cx: &Context, Query { partition, offset }: Query, reason: String) -> Result<ErasurePlan> {
    let topic = find(cx)?;
    check_partition(cx, &topic, partition)?;
    for (operation, kind, name) in permissions(&topic.name) {
        cx.require(operation, kind, name)?;
    }
    if is_internal(&topic.name) {
        let text = t!(cx, "You cannot delete messages of an internal topic.");
        return Err(Error::kafka(ErrorCode::InvalidTopicException, text));
    }

    // With its timestamp, the plan selects the shown message or fails.
    let message = read_one(cx, topic.clone(), partition, offset, SHOWN_BYTES_MAX, Encoding::Decoded).await?;
    let wanted = [(partition, [(offset, Some(message.stored_timestamp))].into())].into();
    let offsets = [(topic.name.to_string(), wanted)].into();
    let _turn = admit_search(cx).await?;
    let deadline = Some(Instant::now() + DURATION_MAX);
    let flags = flags(cx);
    let planned = operation::run(cx, async move |cluster| {
        let wish = Wish { offsets, reason, deadline, ..Wish::default() };
        erasure::plan(&mut Client::new(cluster, flags).await?, &wish).await
    });
    let plan = planned.await?.map_err(|failure| refusal(cx, failure))?;

    let own = &plan.selections[0];
    let Some(record) = own.named().next() else { return Err(changed(cx)) };
    let mut erased_copies = BTreeMap::new();
    for copies in plan.selections[1..].iter().filter(|it| it.named().next().is_some()) {
        erased_copies.insert(copies.topic.clone(), copies.named().count());
    }
    let expiry = own.ledger.expiries.first();
    let command = Command::on_topic(cx, "erase", cx.name()).option("--partition", partition);
    Ok(ErasurePlan {
        fingerprint: format!("{}.{}.{}", topic.id, record.entry.timestamp, plan.fingerprint()),
        with_older_values: !record.entry.key_hash.is_zero(),
        passed_groups: plan.readers.past(&own.topic, &own.records),
        groups_before_tombstone: plan.readers.behind_tombstones(own),
        erased_copies,
        dead_letter_topics: own.remaining_copies(&plan.readers),
        views: own.views.iter().map(|view| view.name.clone()).collect(),
        uncovered_views: own.uncovered_views.clone(),
        hides_copy_topics: own.hides_copy_topics,
        has_all_groups: plan.readers.is_complete,
        cancelled_expiry: expiry.cloned().map(ExpiryWrites::from),
        change_offsets: own.ledger.changes.clone(),
        expiry_offsets: own.ledger.mentions.clone(),
        forgets_put_id: !own.ledger.ids.is_empty(),
        has_all_traces: own.ledger.failure.is_none(),
        raises_feature: plan.raises_feature,
        command: command.option("--offset", offset).flag("--execute").to_string(),
        message,
        plan,
    })
}

fn refusal(cx: &Context, failure: Failure) -> Error {
    match failure {
        Failure::Refused(reason) => {
            Error::conflict(t!(cx, "Nothing was erased: {reason}.", reason = reason.trim_end_matches('.')))
        }
        Failure::Request(error) => cx.failed(&error),
    }
}

fn changed(cx: &Context) -> Error {
    Error::conflict(t!(
        cx,
        "Nothing was erased. The message or its topic changed after the preview. Open a new preview."
    ))
}

async fn erase(cx: Context, Input { partition, offset, fingerprint, reason, .. }: Input) -> Result<StartedErasure> {
    if reason.len() > EraseRecordsRequest::REASON_BYTES_MAX {
        return Err(Error::invalid(t!(cx, "Enter a reason of at most 1,000 bytes.")).field("reason"));
    }
    let query = Query { partition, offset };
    let view = match plan(&cx, query, reason).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => return earlier(&cx, query, &fingerprint).ok_or(error),
        view => view?,
    };
    if view.fingerprint != fingerprint {
        return Err(changed(&cx));
    }

    let flags = flags(&cx);
    let plan = view.plan;
    let applied = operation::run(&cx, async move |cluster| -> Result<_, Failure> {
        let mut erasures = Vec::new();
        erasure::apply(&mut Client::new(cluster, flags).await?, &plan, &mut erasures).await?;
        Ok(erasures)
    });
    let erasures = applied.await?.map_err(|failure| Error::unavailable(visible(&failure.to_string())))?;
    // The message itself comes after its copies.
    let id = erasures.iter().rfind(|it| it.topic == cx.name()).ok_or_else(|| changed(&cx))?.id;
    until_published(&cx, |image| image.erasures.get(id).is_some()).await;
    Ok(StartedErasure { id: id.to_string() })
}

/// Returns the erasure that has hidden the previewed message, so that a retry leads to its receipt.
fn earlier(cx: &Context, query: Query, previewed: &str) -> Option<StartedErasure> {
    let topic_id = find(cx).ok()?.id;
    for erasure in cx.inspector().image().erasures.iter().filter(|it| it.request.topic_id == topic_id) {
        let mut entries = erasure.request.entries.iter();
        let entry = entries.find(|it| (it.partition, it.offset) == (query.partition, query.offset));
        if entry.is_some_and(|it| previewed.starts_with(&format!("{topic_id}.{}.", it.timestamp))) {
            return Some(StartedErasure { id: erasure.request.erasure_id.to_string() });
        }
    }
    None
}

async fn submit(cx: Context, input: Input) -> Result<Response> {
    let query = Query { partition: input.partition, offset: input.offset };
    let reason = input.reason.clone();
    match erase(cx.clone(), input).await {
        Ok(started) => Ok(redirect(urls::erasures().join(&started.id))),
        Err(error) => render(&cx, query, &reason, Some(&error)).await.map_err(|_| error),
    }
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    render(&cx, query, "", None).await
}

async fn render(cx: &Context, query: Query, reason: &str, error: Option<&Error>) -> Result<Response> {
    let topic = find(cx)?;
    let content = match ui::obstacle(cx, &permissions(&topic.name)) {
        Some(obstacle) => obstacle,
        None => {
            html! { (ui::form_error(error)) (confirmation(cx, query, &preview(cx.clone(), query).await?, reason, error)) }
        }
    };
    let title = t!(cx, "Erase a message of {topic}", topic = ui::topic_link(&topic.name));
    let status = error.map_or(StatusCode::OK, |error| error.status);
    Ok(Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) }).status(status).respond(cx))
}

fn confirmation(
    cx: &Context,
    Query { partition, offset }: Query,
    plan: &ErasurePlan,
    reason: &str,
    error: Option<&Error>,
) -> Html {
    let topic = urls::topic(cx.name());
    let count = 1 + plan.erased_copies.values().sum::<usize>();
    let button = if plan.with_older_values {
        tn!(cx, count, "Erase {n} message with its earlier values", "Erase {n} messages with their earlier values")
    } else {
        tn!(cx, count, "Erase {n} message", "Erase {n} messages")
    };
    let fields = html! {
        input type="hidden" name="partition" value=(partition);
        input type="hidden" name="offset" value=(offset);
        input type="hidden" name="fingerprint" value=(plan.fingerprint);
        (ui::input(t!(cx, "Reason for the receipt, without personal data"), "reason", reason, error).class("wide"))
        div.row {
            button.delete { (button) } " "
            a href=(topic.clone().with("partition", partition).with("offset", offset)) { (t!(cx, "Cancel")) }
        }
    };
    html! {
        section { (table_of_one(cx, &plan.message)) }
        section {
            h2 { (t!(cx, "Preview")) }
            ul.effects { (effects(cx, plan)) }
            (ui::terminal(cx, &plan.command))
            (ui::post_form(cx, &topic.join("erase"), "fields tall", fields))
        }
    }
}

fn effects(cx: &Context, plan: &ErasurePlan) -> Html {
    let listed = |offsets: &[i64]| erasure::names(offsets.iter().map(i64::to_string));
    html! {
        li { b { (t!(cx, "Erases this message from all brokers and from the topic's table.")) } " " (t!(cx, "You cannot undo this.")) }
        @if plan.with_older_values {
            li.critical { (t!(cx, "**Also erases all earlier messages with this key in the partition**, because the topic is compacted.")) }
        }
        @if let Some(expiry) = &plan.cancelled_expiry {
            li.critical.wrap {
                (t!(cx, "**Cancels its expiry** of {time}. These writes never happen:", time = cx.iso(expiry.deadline_ms)))
                @for write in &expiry.writes { " " code { (name(write)) } }
            }
        }
        @if let Some(offset) = listed(&plan.change_offsets) {
            li.warning { (t!(cx, "The `_change` of the key's next message stays, and reveals the erased number: offset {offset}.", offset = offset)) }
        }
        @if let Some(offsets) = listed(&plan.expiry_offsets) {
            li.warning { (t!(cx, "The expiries of other keys name this key, and stay: offsets {offsets}.", offsets = offsets)) }
        }
        @if plan.forgets_put_id {
            li.critical { (t!(cx, "The topic forgets the id of a put, so **a repetition of that put is written again**.")) }
        }
        @if !plan.has_all_traces {
            li.warning { (t!(cx, "If the topic has puts, the erasure can cancel an expiry and leave traces. The command searches for them without a time limit.")) }
        }
        @for group in &plan.groups_before_tombstone {
            li.critical { (t!(cx, "Group {group} has not read this tombstone. It will never learn that the key was deleted.", group = name(group))) }
        }
        @for (topic, count) in &plan.erased_copies {
            li { (t!(cx, "Also erases its copies in {topic}: {count}.", topic = name(topic), count = cx.count(*count))) }
        }
        @if let Some(views) = erasure::names(plan.views.clone()) {
            li { (t!(cx, "Waits until these views are computed again: {views}.", views = views)) }
        }
        @if let Some(views) = erasure::names(plan.uncovered_views.clone()) {
            li.warning { (t!(cx, "If totals have counted messages that their input has lost, the erasure does not cover these views: {views}.", views = views)) }
        }
        (copies(cx, &plan.passed_groups, &plan.dead_letter_topics))
        @if plan.hides_copy_topics { li.warning { (t!(cx, "Copies can remain in a topic that you may not see.")) } }
        @if !plan.has_all_groups { li { (t!(cx, "Further groups may have read the message.")) } }
        @if plan.raises_feature {
            li { (t!(cx, "Raises the feature `yeoul.erasure.version`. Apache Kafka nodes cannot join until you disable it.")) }
        }
    }
}
