//! Deletes the oldest messages of a topic, after a preview (DeleteRecords, KIP-107).

use std::collections::BTreeMap;

use admin::topics::delete_records::{self, Plan};

use super::header::{check_partition, find, find_previewed, parse_offset, parse_partition, parse_time};
use super::loss::{Confirmation, amount, confirm, effects, failed, preview};
use crate::prelude::*;

pub(super) fn routes(routes: &mut Routes) {
    let path = "/topics/{name}/delete-messages";
    routes.page(path, show);
    routes.form(path, submit);
    let doc = Doc("previewMessageDeletion", "Returns the offsets and the effects of deleting the oldest messages.");
    routes.json(Method::GET, path, doc, plan_query);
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
    #[serde(flatten)]
    plan: Plan,
    /// The same change as a command line. It is null if there is nothing to delete.
    command: Option<String>,
    dry_run: bool,
}

async fn plan(cx: &Context, before: delete_records::Before) -> Result<MessageDeletion> {
    cx.require(Operation::Delete, ResourceType::Topic, cx.name())?;
    let plan = delete_records::plan(&mut cx.cluster(), cx.name(), before).await.map_err(|it| not_deleted(cx, it))?;
    Ok(MessageDeletion { command: command(cx, &plan.topic, &plan.offsets), plan, dry_run: true })
}

fn not_deleted(cx: &Context, failure: admin::topics::Failure) -> Error {
    failed(cx, t!(cx, "No messages were deleted."), failure)
}

async fn plan_query(cx: Context, query: Query) -> Result<MessageDeletion> {
    let topic = find(&cx)?;
    let only = parse_partition(&cx, &topic, query.partition.as_deref())?;
    let before = match query.before() {
        Before::Now => delete_records::Before::Now(only),
        Before::Time => delete_records::Before::Time(parse_time(&cx, query.time.as_deref())?, only),
        Before::Offset => {
            let missing = || {
                Error::invalid(t!(cx, "An offset belongs to one partition. Enter the partition.")).field("partition")
            };
            let partition = only.or((topic.partition_count() == 1).then_some(0)).ok_or_else(missing)?;
            delete_records::Before::Offsets([(partition, parse_offset(&cx, query.offset.as_deref())?)].into())
        }
    };
    plan(&cx, before).await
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
    for partition in input.offsets.keys() {
        check_partition(&cx, &topic, *partition)?;
    }

    let deletion = plan(&cx, delete_records::Before::Offsets(input.offsets)).await?;
    if !input.dry_run {
        find_previewed(&cx, Some(&topic.id.to_string()))?;
        deletion.plan.check_whole().map_err(|failure| not_deleted(&cx, failure))?;
        apply(&cx, &deletion.plan).await?;
    }
    Ok(MessageDeletion { dry_run: input.dry_run, ..deletion })
}

async fn apply(cx: &Context, plan: &Plan) -> Result<()> {
    find_previewed(cx, Some(&plan.topic_id.to_string()))?;
    delete_records::apply(&mut cx.cluster(), plan).await.map_err(|failure| not_deleted(cx, failure))
}

async fn submit(cx: Context, form: Confirmation) -> Result<Response> {
    match apply(&cx, &form.plan(&cx)?).await {
        Ok(()) => Ok(redirect(urls::topic(cx.name()).join("partitions"))),
        Err(error) => render(&cx, cx.query()?, Some(error)).await,
    }
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    render(&cx, query, None).await
}

async fn render(cx: &Context, query: Query, mut error: Option<Error>) -> Result<Response> {
    let topic = find(cx)?;
    let content = match ui::obstacle(cx, &[(Operation::Delete, ResourceType::Topic, &topic.name)]) {
        Some(obstacle) => obstacle,
        None => {
            // The first page proposes nothing, so that one click cannot delete all messages.
            let is_first = cx.here().query().is_empty();
            let planned = if is_first {
                let checked = delete_records::check(&mut cx.cluster(), &topic.name).await;
                checked.map(|()| None).map_err(|failure| not_deleted(cx, failure))
            } else {
                plan_query(cx.clone(), query.clone()).await.map(Some)
            };
            match planned {
                Ok(deletion) => html! {
                    (choice(cx, &query, error.as_ref()))
                    @if let Some(deletion) = deletion { (confirmation(cx, &deletion)) }
                },
                Err(refusal) if is_first => ui::error_text(cx, &refusal),
                Err(later) => choice(cx, &query, Some(error.get_or_insert(later))),
            }
        }
    };

    let title = t!(cx, "Delete messages of {topic}", topic = ui::topic_link(&topic.name));
    let page = Page::new(Section::Topics, plain(&title), html! { h1 { (title) } (content) });
    Ok(page.status(error.map_or(StatusCode::OK, |error| error.status)).respond(cx))
}

fn choice(cx: &Context, query: &Query, error: Option<&Error>) -> Html {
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

fn confirmation(cx: &Context, deletion: &MessageDeletion) -> Html {
    let plan = &deletion.plan;
    let effects = html! {
        (effects(cx, &plan.loss))
        @if !plan.loss.unavailable.is_empty() { li { (t!(cx, "Those partitions keep their messages.")) } }
        @if !plan.offsets.is_empty() { li { (t!(cx, "You cannot undo this.")) } }
    };
    let button = html! { button.delete { (t!(cx, "Delete {messages}", messages = amount(cx, plan.loss.count))) } };
    html! {
        section data-preview {
            h2 { (t!(cx, "Preview")) }
            (preview(cx, effects, deletion.command.as_deref()))
            @if !plan.offsets.is_empty() { (confirm(cx, plan, button)) }
        }
    }
}
