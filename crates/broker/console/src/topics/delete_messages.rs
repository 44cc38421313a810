//! Deletes the oldest messages of a topic, after a preview (DeleteRecords, KIP-107).

use std::collections::BTreeMap;

use futures::future::join_all;
use metadata::Topic;
use protocol::ErrorCode;
use protocol::messages::DeleteRecordsRequest;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::header::{check_partition, find, find_previewed, parse_offset, parse_partition, parse_time};
use super::leaders::{CHANGE_TIMEOUT_MS, Extents, Failure, Failures, by_leader, error_of, reasons, unavailable};
use super::loss::{Loss, cancel, preview};
use super::messages::is_internal;
use super::setting::overrides;
use crate::prelude::*;

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/delete-messages";
    routes.page(path, show);
    routes.form(path, submit);
    let doc = Doc("previewMessageDeletion", "Returns the offsets and the effects of deleting the oldest messages.");
    routes.json(Method::GET, path, doc, plan);
    routes.json(Method::POST, path, Doc("deleteMessages", "Deletes the messages before the given offsets."), delete);
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DeletionEnd")]
enum Before {
    /// All messages that exist now.
    #[default]
    Now,
    /// The messages before `time`.
    Time,
    /// The messages before `offset`. It needs `partition`.
    Offset,
}

#[derive(Clone, Default, Deserialize, JsonSchema)]
struct Query {
    /// The default is `offset` or `time` if that parameter is present, and `now` otherwise.
    before: Option<Before>,
    /// A time in RFC 3339.
    time: Option<String>,
    offset: Option<String>,
    /// The default is all partitions.
    partition: Option<String>,
}

impl Query {
    fn before(&self) -> Before {
        let implied = self.offset.as_ref().map(|_| Before::Offset).or(self.time.as_ref().map(|_| Before::Time));
        self.before.or(implied).unwrap_or_default()
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MessageDeletionRequest")]
struct Input {
    /// The first offset to keep, by partition.
    offsets: BTreeMap<i32, i64>,
    /// The id from a preview. The request fails with status 409 if the topic has another id.
    topic_id: Option<String>,
    /// Only returns the effects.
    #[serde(default)]
    dry_run: bool,
}

/// The effects of deleting messages.
#[derive(Serialize, JsonSchema)]
struct MessageDeletion {
    topic: String,
    topic_id: String,
    /// The first offset to keep, for each partition that loses messages.
    offsets: BTreeMap<i32, i64>,
    loss: Loss,
    /// The same change as a command line. It is null if there is nothing to delete.
    command: Option<String>,
    dry_run: bool,
}

/// Checks the conditions under which the leaders accept DeleteRecords, so that no preview promises the impossible.
fn check_topic(cx: &Context, topic: &Topic) -> Result<()> {
    cx.require(Operation::Delete, ResourceType::Topic, &topic.name)?;
    if cx.inspector().protects_messages(&topic.name) {
        return Err(super::kept::protection_error(cx, &topic.name));
    }

    if is_internal(&topic.name) {
        return Err(Error::kafka(
            ErrorCode::InvalidTopicException,
            t!(cx, "You cannot delete messages of an internal topic."),
        ));
    }
    if cx.inspector().joins_partitions(&topic.name) {
        let text = t!(
            cx,
            "This topic has lookups, and a deletion could uncover the older value of a key in another partition. Produce a tombstone for a key, or lower `retention.ms`."
        );
        return Err(Error::kafka(ErrorCode::PolicyViolation, text));
    }

    let policy = config::TopicConfig::resolve(&cx.inspector().config(), &overrides(&cx.inspector().image(), topic))
        .cleanup_policy;
    if policy.compact && !policy.delete {
        let text = t!(
            cx,
            "This topic is only compacted. Add `delete` to its `cleanup.policy` first, or produce a tombstone for a key."
        );
        return Err(Error::kafka(ErrorCode::PolicyViolation, text));
    }
    Ok(())
}

async fn plan(cx: Context, query: Query) -> Result<MessageDeletion> {
    let topic = find(&cx)?;
    check_topic(&cx, &topic)?;

    let only = parse_partition(&cx, &topic, query.partition.as_deref())?;
    let mut extents = Extents::list(&cx, &topic, only).await;
    let offsets = match query.before() {
        Before::Now => extents.offsets.iter().map(|(partition, extent)| (*partition, extent.end)).collect(),
        Before::Time => {
            let time = parse_time(&cx, query.time.as_deref())?;
            extents.at_times(&cx, &topic, |_| time).await
        }
        Before::Offset => {
            let missing = || {
                Error::invalid(t!(cx, "An offset belongs to one partition. Enter the partition.")).field("partition")
            };
            let partition = only.or((topic.partition_count() == 1).then_some(0)).ok_or_else(missing)?;
            [(partition, parse_offset(&cx, query.offset.as_deref())?)].into()
        }
    };

    effects(&cx, &topic, &extents, offsets).await
}

async fn effects(
    cx: &Context,
    topic: &Topic,
    extents: &Extents,
    mut offsets: BTreeMap<i32, i64>,
) -> Result<MessageDeletion> {
    for (partition, offset) in &offsets {
        if let Some(extent) = extents.offsets.get(partition).filter(|extent| !(0..=extent.end).contains(offset)) {
            let text = t!(
                cx,
                "Enter an offset from 0 to {end} for partition {partition}.",
                partition = partition,
                end = cx.count(extent.end)
            );
            return Err(Error::invalid(text).field("offset"));
        }
    }

    offsets.retain(|partition, offset| extents.offsets.get(partition).is_some_and(|extent| *offset > extent.start));
    Ok(MessageDeletion {
        topic: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        loss: Loss::new(&*cx.sample().await?, topic, extents, &offsets),
        command: command(cx, &topic.name, &offsets),
        offsets,
        dry_run: true,
    })
}

fn command(cx: &Context, topic: &str, offsets: &BTreeMap<i32, i64>) -> Option<String> {
    let command = Command::new(cx, "delete-records");
    let (partition, offset) = offsets.first_key_value()?;
    if offsets.len() == 1 {
        return Some(
            command
                .option("--topic", topic)
                .option("--partition", partition)
                .option("--before-offset", offset)
                .to_string(),
        );
    }

    // The name of a topic has no character that JSON or a shell would read as special.
    let entry = |(partition, offset)| format!(r#"{{"topic":"{topic}","partition":{partition},"offset":{offset}}}"#);
    let entries = offsets.iter().map(entry).collect::<Vec<_>>().join(",");
    Some(format!(
        r#"echo '{{"version":1,"partitions":[{entries}]}}' | {}"#,
        command.option("--offset-json-file", "/dev/stdin")
    ))
}

async fn delete(cx: Context, input: Input) -> Result<MessageDeletion> {
    let topic = find_previewed(&cx, input.topic_id.as_deref())?;
    check_topic(&cx, &topic)?;
    for partition in input.offsets.keys() {
        check_partition(&cx, &topic, *partition).map(drop)?;
    }

    let mut extents = Extents::list(&cx, &topic, None).await;
    extents.offsets.retain(|partition, _| input.offsets.contains_key(partition));
    extents.failures.retain(|partition, _| input.offsets.contains_key(partition));
    let effects = effects(&cx, &topic, &extents, input.offsets).await?;
    if input.dry_run {
        return Ok(effects);
    }

    if !extents.failures.is_empty() {
        let reasons = reasons(&cx, &effects.loss.unavailable);
        return Err(Error::unavailable(html! { b { (t!(cx, "No messages were deleted.")) } (reasons) }));
    }

    // The request names the topic, and finding the effects takes time.
    find_previewed(&cx, Some(&effects.topic_id))?;
    let failures = delete_records(&cx, &topic, &effects.offsets).await;
    if !failures.is_empty() {
        let reasons = reasons(&cx, &unavailable(&failures));
        return Err(Error::unavailable(
            html! { b { (t!(cx, "Some partitions did not confirm the deletion.")) } (reasons) },
        ));
    }
    Ok(MessageDeletion { dry_run: false, ..effects })
}

async fn delete_records(cx: &Context, topic: &Topic, offsets: &BTreeMap<i32, i64>) -> Failures {
    let mut failures = Failures::new();
    let ask = |(leader, offsets): (i32, Vec<(i32, i64)>)| async move {
        let partitions =
            offsets.iter().map(|&(partition_index, offset)| DeleteRecordsPartition { partition_index, offset });
        let topics = vec![DeleteRecordsTopic { name: topic.name.to_string(), partitions: partitions.collect() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS };
        (Some(leader), offsets, cx.inspector().send(cx.viewer(), leader, &request).await)
    };

    let leaders = by_leader(cx, topic, offsets.clone(), &mut failures);
    for (broker, offsets, response) in join_all(leaders.into_iter().map(ask)).await {
        failures.extend(offsets.iter().map(|(partition, _)| (*partition, Failure { broker, error: None })));
        for result in response.into_iter().flat_map(|response| response.topics).flat_map(|topic| topic.partitions) {
            match error_of(result.error_code) {
                None => failures.remove(&result.partition_index),
                error => failures.insert(result.partition_index, Failure { broker, error }),
            };
        }
    }
    failures
}

#[derive(Deserialize)]
struct Form {
    topic_id: String,
    /// The offsets of the preview, as JSON. Messages that arrive after the preview therefore stay.
    offsets: String,
}

async fn submit(cx: Context, form: Form) -> Result<Response> {
    let offsets = serde_json::from_str(&form.offsets).map_err(|error| crate::routes::malformed(&cx, &error))?;
    let deletion = delete(cx.clone(), Input { offsets, topic_id: Some(form.topic_id), dry_run: false }).await?;
    Ok(redirect(urls::topic(&deletion.topic).join("partitions")))
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    let topic = find(&cx)?;
    let (content, status) = match ui::obstacle(&cx, &[(Operation::Delete, ResourceType::Topic, &topic.name)]) {
        Some(obstacle) => (obstacle, StatusCode::OK),
        // The first page proposes nothing, so that one click cannot delete all messages.
        None if cx.here().query().is_empty() && check_topic(&cx, &topic).is_ok() => {
            (choice(&cx, &query, None), StatusCode::OK)
        }
        None => match plan(cx.clone(), query.clone()).await {
            Ok(deletion) => (html! { (choice(&cx, &query, None)) (confirmation(&cx, &deletion)) }, StatusCode::OK),
            Err(error) if error.field.is_some() => (choice(&cx, &query, Some(&error)), error.status),
            Err(error) if error.kafka_error.is_some() => (ui::error_text(&cx, &error), StatusCode::OK),
            Err(error) => return Err(error),
        },
    };
    let title = t!(cx, "Delete messages of {topic}", topic = ui::topic_link(&topic.name));
    Ok(Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) }).status(status).respond(&cx))
}

fn choice(cx: &Context, query: &Query, error: Option<&Error>) -> Markup {
    let time = t!(cx, "Time ({zone})", zone = cx.zone());
    let options = [("now", t!(cx, "Now")), ("time", time.clone()), ("offset", t!(cx, "Offset"))];
    let selected = options[query.before() as usize].0;
    let input =
        |label, field, value: &Option<String>| ui::input(label, field, value.as_deref().unwrap_or_default(), error);
    html! {
        form.fields action=(urls::topic(cx.name()).join("delete-messages")) {
            (ui::select(t!(cx, "Delete messages before"), "before", selected, options))
            (input(time, "time", &query.time).kind("datetime-local").attribute("step", 1).class("at time"))
            (input(t!(cx, "Offset"), "offset", &query.offset).attribute("inputmode", "numeric").attribute("size", 10).class("at offset"))
            (input(t!(cx, "Partition"), "partition", &query.partition).attribute("inputmode", "numeric").attribute("size", 5)
                .attribute("placeholder", plain(&t!(cx, "all"))))
            button { (t!(cx, "Preview")) }
        }
        (ui::form_error(error))
    }
}

fn confirmation(cx: &Context, deletion: &MessageDeletion) -> Markup {
    let fields = html! {
        input type="hidden" name="topic_id" value=(deletion.topic_id);
        input type="hidden" name="offsets" value=(serde_json::to_string(&deletion.offsets).unwrap_or_default());
        button.delete { (tn!(cx, deletion.loss.messages, "Delete {n} message", "Delete {n} messages")) }
        (cancel(cx, &deletion.topic))
    };
    html! {
        section data-preview {
            h2 { (t!(cx, "Preview")) }
            (preview(cx, deletion.loss.effects(cx), deletion.command.as_deref()))
            @if !deletion.offsets.is_empty() { (ui::post_form(cx, &urls::topic(&deletion.topic).join("delete-messages"), "row", fields)) }
        }
    }
}
