//! Erases one message, after a preview that shows it.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::erasure::{Kind, Readers, Selection, Transport};
use metadata::Topic;
use protocol::messages::{EraseRecordsRequest, EraseRecordsResponse, ErasureEntry};
use protocol::records::Record;
use protocol::{ErrorCode, Request, Uuid};

use super::create::until_published;
use super::erase_copies;
use super::header::{check_partition, find};
use super::leaders::{check, send};
use super::loss::preview;
use super::messages::{Encoding, FoundMessage, Transaction, is_internal, read_one, table_of_one};
use crate::context::Permission;
use crate::erasures::copies;
use crate::prelude::*;
use crate::schemas::has_registry;

/// The limit for the key, the value and the headers in a preview.
const SHOWN_BYTES_MAX: usize = 8 << 10;
/// A silent coordinator only leaves the list of groups incomplete.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/erase";
    routes.page(path, show);
    routes.form(path, submit);
    routes.json(Method::GET, path, Doc("previewErasure", "Returns the effects of erasing a message."), plan);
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
    /// Whether copies can also remain in topics that the viewer may not describe.
    hides_copy_topics: bool,
    /// If false, these lists can lack names.
    has_all_groups: bool,
    /// Whether the erasure raises `yeoul.erasure.version`, which keeps Apache Kafka nodes out of the cluster.
    raises_feature: bool,
    /// The same change as a command line.
    command: String,
    #[serde(skip)]
    message: FoundMessage,
    #[serde(skip)]
    request: EraseRecordsRequest,
    #[serde(skip)]
    copy_requests: Vec<EraseRecordsRequest>,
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

impl Transport for Context {
    async fn send<R: Request>(&mut self, node_id: Option<i32>, request: &R) -> Option<R::Response> {
        let node_id = node_id.unwrap_or(self.inspector().node_id());
        self.inspector().send_within(self.viewer(), node_id, request, COORDINATOR_TIMEOUT).await.ok()
    }
}

async fn plan(mut cx: Context, Query { partition, offset }: Query) -> Result<ErasurePlan> {
    let topic = find(&cx)?;
    check_partition(&cx, &topic, partition)?;
    let (mut selection, raises_feature) = open(&cx, &topic).await?;

    let read = |encoding| read_one(&cx, topic.clone(), partition, offset, SHOWN_BYTES_MAX, encoding);
    let message = read(Encoding::Stored).await?;
    let command = Command::on_topic(&cx, "erase", cx.name()).option("--partition", partition);
    let command = command.option("--offset", offset).flag("--execute").to_string();
    select(&cx, &mut selection, &message)?;
    // The selection needs the stored bytes. The preview shows the decoded message.
    let message = if has_registry(&cx) { read(Encoding::Decoded).await.unwrap_or(message) } else { message };

    let topics = Vec::from_iter(selection.with_copy_topics().cloned());
    let readers = Readers::gather(&mut cx, &topics).await;
    let copies = erase_copies::select(&cx, &topic, &mut selection, &readers).await?;
    let counts = copies.iter().map(|it| (it.topic.clone(), it.named().count()));
    let copy_requests = copies.iter().rev().flat_map(|it| it.requests("", &readers, || new_id(&cx))).collect();
    let request = selection.requests("", &readers, || new_id(&cx)).pop().expect("the selection has a record");
    Ok(ErasurePlan {
        fingerprint: fingerprint(selection.topic_id, &request.entries[0]),
        with_older_values: !request.entries[0].key_hash.is_zero(),
        passed_groups: request.passed_groups.clone(),
        groups_before_tombstone: readers.behind_tombstones(&selection),
        erased_copies: counts.filter(|(_, count)| *count > 0).collect(),
        dead_letter_topics: request.dead_letter_topics.clone(),
        hides_copy_topics: selection.hides_copy_topics,
        has_all_groups: request.has_all_groups,
        raises_feature,
        command,
        message,
        request,
        copy_requests,
    })
}

/// Asks whether the controller would accept an erasure, so that no preview promises the impossible.
/// Returns an empty selection, and whether the erasure raises the feature.
pub(super) async fn open(cx: &Context, topic: &Topic) -> Result<(Selection, bool)> {
    for (operation, kind, name) in permissions(&topic.name) {
        cx.require(operation, kind, name)?;
    }
    if is_internal(&topic.name) {
        let text = t!(cx, "You cannot delete messages of an internal topic.");
        return Err(Error::kafka(ErrorCode::InvalidTopicException, text));
    }

    let erasure_id = new_id(cx);
    let topic_id = topic.id;
    let topic_name = topic.name.to_string();
    let probe = EraseRecordsRequest { erasure_id, topic_id, topic_name, validate_only: true, ..Default::default() };
    let facts = ask(cx, &probe).await?;
    let raises_feature = facts.raised_feature;
    Ok((Selection::described(&topic.name, topic_id, facts, columns::unwrapped_key), raises_feature))
}

async fn ask(cx: &Context, request: &EraseRecordsRequest) -> Result<EraseRecordsResponse> {
    let response = send(cx, request).await?;
    let outcome = t!(cx, "The controller did not confirm the request.");
    check(&outcome, response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

fn select(cx: &Context, selection: &mut Selection, message: &FoundMessage) -> Result<()> {
    if selection.is_compacted && message.key.as_ref().is_some_and(|key| key.is_cut) {
        return Err(Error::conflict(t!(cx, "The key is too long for the console. Use the command `yeoul erase`.")));
    }

    let kind = match message.transaction {
        Some(Transaction::Aborted) => Kind::Aborted,
        Some(Transaction::Pending | Transaction::Unknown) => Kind::Open,
        _ => Kind::Committed,
    };
    let [key, value] = [&message.key, &message.value].map(|field| field.as_ref().map(|it| it.bytes.clone()));
    let record =
        Record { offset: message.offset, timestamp: message.stored_timestamp, key, value, headers: Vec::new() };

    selection
        .check_decided(message.offset, kind)
        .and_then(|()| selection.add(message.partition, message.leader_epoch, &record, kind))
        .map_err(|refusal| Error::conflict(t!(cx, "Nothing was erased: {reason}.", reason = refusal.to_string())))
}

/// Changes if the topic is created again, an unclean election reuses the offset, or the topic becomes compacted.
fn fingerprint(topic_id: Uuid, entry: &ErasureEntry) -> String {
    let ErasureEntry { partition, offset, leader_epoch, timestamp, key_hash, .. } = entry;
    format!("{topic_id}.{partition}.{offset}.{leader_epoch}.{timestamp}.{}", u8::from(key_hash.is_zero()))
}

fn new_id(cx: &Context) -> Uuid {
    let mut bytes = [0; 16];
    cx.inspector().host().random.fill(&mut bytes);
    // The text of the id then starts with a letter, so a command line never reads it as a flag.
    bytes[0] &= 0x7f;
    Uuid::from_random(bytes)
}

async fn erase(cx: Context, Input { partition, offset, fingerprint, reason, .. }: Input) -> Result<StartedErasure> {
    let plan = match plan(cx.clone(), Query { partition, offset }).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => return earlier(&cx, offset, &fingerprint).ok_or(error),
        plan => plan?,
    };
    if plan.fingerprint != fingerprint {
        let text =
            t!(cx, "Nothing was erased. The message or its topic changed after the preview. Open a new preview.");
        return Err(Error::conflict(text));
    }

    // The copies come first, because only their original identifies them.
    for request in plan.copy_requests {
        ask(&cx, &EraseRecordsRequest { reason: reason.clone(), ..request }).await?;
    }
    let id = plan.request.erasure_id;
    ask(&cx, &EraseRecordsRequest { reason, ..plan.request }).await?;
    until_published(&cx, |image| image.erasures.get(id).is_some()).await;
    Ok(StartedErasure { id: id.to_string() })
}

/// Returns the erasure that has hidden the previewed message, so that a double click or a retry leads to its receipt.
fn earlier(cx: &Context, offset: i64, previewed: &str) -> Option<StartedErasure> {
    let image = cx.inspector().image();
    let topic_id = find(cx).ok()?.id;
    let is_previewed = |entry: &ErasureEntry| entry.offset == offset && fingerprint(topic_id, entry) == previewed;
    let mut requests = image.erasures.iter().map(|erasure| &erasure.request);
    let request = requests.find(|request| request.topic_id == topic_id && request.entries.iter().any(is_previewed))?;
    Some(StartedErasure { id: request.erasure_id.to_string() })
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
        None => html! { (ui::form_error(error)) (confirmation(cx, query, &plan(cx.clone(), query).await?, reason)) },
    };
    let title = t!(cx, "Erase a message of {topic}", topic = ui::topic_link(&topic.name));
    let status = error.map_or(StatusCode::OK, |error| error.status);
    Ok(Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) }).status(status).respond(cx))
}

fn confirmation(cx: &Context, Query { partition, offset }: Query, plan: &ErasurePlan, reason: &str) -> Markup {
    let topic = urls::topic(cx.name());
    let fields = html! {
        input type="hidden" name="partition" value=(partition);
        input type="hidden" name="offset" value=(offset);
        input type="hidden" name="fingerprint" value=(plan.fingerprint);
        (ui::input(t!(cx, "Reason for the receipt, without personal data"), "reason", reason, None).class("wide"))
        div.row {
            button.delete { (t!(cx, "Erase message")) } " "
            a href=(topic.clone().with("partition", partition).with("offset", offset)) { (t!(cx, "Cancel")) }
        }
    };
    html! {
        section { (table_of_one(cx, &plan.message)) }
        section {
            h2 { (t!(cx, "Preview")) }
            (preview(cx, effects(cx, plan), Some(&plan.command)))
            (ui::post_form(cx, &topic.join("erase"), "fields tall", fields))
        }
    }
}

fn effects(cx: &Context, plan: &ErasurePlan) -> Markup {
    html! {
        li { b { (t!(cx, "Erases this message from all brokers and from the topic's table.")) } " " (t!(cx, "You cannot undo this.")) }
        @if plan.with_older_values {
            li.critical { (t!(cx, "**Also erases all earlier messages with this key in the partition**, because the topic is compacted.")) }
        }
        @for group in &plan.groups_before_tombstone {
            li.critical { (t!(cx, "Group {group} has not read this tombstone. It will never learn that the key was deleted.", group = name(group))) }
        }
        @for (topic, count) in &plan.erased_copies {
            li { (t!(cx, "Also erases its copies in {topic}: {count}.", topic = name(topic), count = cx.count(*count))) }
        }
        (copies(cx, &plan.passed_groups, &plan.dead_letter_topics))
        @if plan.hides_copy_topics { li.warning { (t!(cx, "Copies can remain in a topic that you may not see.")) } }
        @if !plan.has_all_groups { li { (t!(cx, "Further groups may have read the message.")) } }
        @if plan.raises_feature {
            li { (t!(cx, "Raises the feature `yeoul.erasure.version`. Apache Kafka nodes cannot join until you disable it.")) }
        }
    }
}
