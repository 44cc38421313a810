//! Produces a new message, or a message of the topic again.

mod draft;
mod encoding;
mod original;

use std::sync::Arc;

use admin::produce::{ProduceError, produce_once};
use bytes::Bytes;
use client::Placement;
use data_encoding::BASE64;
use metadata::Topic;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, Header};

use self::draft::{Draft, Fields};
use self::encoding::encoded;
use self::original::{Notation, Original};
use super::header::{check_partition, find, find_previewed, parse_partition};
use super::leaders::{Failures, by_leader, reasons, unavailable};
use super::messages::{
    Encoding, FoundMessage, KeyPlacement, computed_topic_hint, conflict_text, is_internal, place, read_one,
};
use crate::prelude::*;

/// The limit for the key, the value and the headers of a message that is produced again.
const COPY_BYTES_MAX: usize = 8 << 20;
/// A form has at most this many headers, because each needs far more memory than its text.
const HEADERS_MAX: usize = 10_000;

pub(super) fn routes(routes: &mut Routes) {
    routes.page("/topics/{name}/produce", show);
    routes.form("/topics/{name}/produce", submit);
    routes.create("/topics/{name}/messages", Doc("produceMessage", "Produces a message with acks=all."), create);
}

/// Text, or any bytes. In a key or a value with a schema, text is JSON that the console encodes. Other text becomes UTF-8.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
#[schemars(rename = "NewContent")]
enum Content {
    Text(String),
    Binary { base64: String },
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewHeader {
    key: String,
    value: Option<Content>,
}

/// The place of a message in the topic.
#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "MessagePlace")]
struct Place {
    partition: i32,
    offset: i64,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewMessage {
    key: Option<Content>,
    /// A message without a value is a tombstone. It needs a key.
    value: Option<Content>,
    #[serde(default)]
    headers: Vec<NewHeader>,
    /// The id of the key's schema, or `none`. The default is the topic's schema. Bytes that name a schema stay unchanged.
    key_schema: Option<String>,
    /// The same for the value.
    value_schema: Option<String>,
    /// Copies key, value and headers from this message. It needs the permission `Read`.
    copy_of: Option<Place>,
    /// The default is the partition of the copied message, else the partition of the key, else any partition.
    partition: Option<i32>,
    /// Only checks the permission and the schemas, and chooses the partition.
    #[serde(default)]
    dry_run: bool,
}

#[derive(Serialize, JsonSchema)]
struct ProducedMessage {
    topic: String,
    partition: i32,
    /// It is null after a dry run.
    offset: Option<i64>,
    /// Why the key can have messages in several partitions, or null. A dry run returns it too.
    warning: Option<String>,
    dry_run: bool,
}

fn check_topic(cx: &Context, topic: &Topic) -> Result<()> {
    cx.require(Operation::Write, ResourceType::Topic, &topic.name)?;
    if is_internal(&topic.name) {
        return Err(Error::kafka(
            ErrorCode::InvalidTopicException,
            t!(cx, "Only the brokers write to an internal topic."),
        ));
    }
    if cx.inspector().image().configs.is_view(&topic.name) {
        return Err(Error::conflict(t!(cx, "Only its runner writes to a view. To change a row, write to its inputs.")));
    }
    Ok(())
}

async fn create(cx: Context, new: NewMessage) -> Result<ProducedMessage> {
    let topic = find(&cx)?;
    check_topic(&cx, &topic)?;

    let requested = new.partition.or(new.copy_of.map(|place| place.partition));
    let dry_run = new.dry_run;
    let is_empty = new.key.is_none() && new.value.is_none();
    let [key_schema, value_schema] = [&new.key_schema, &new.value_schema].map(|it| it.clone().unwrap_or_default());
    let draft = match new.copy_of {
        Some(place) if is_empty && new.headers.is_empty() => original(&cx, &topic, place).await?,
        None if !is_empty => draft_of(&cx, new)?,
        _ => return Err(Error::invalid(t!(cx, "Send either `copy_of`, or a message with `key` or `value`."))),
    };

    let typed = draft.key_text();
    let draft = encoded(&cx, &topic, draft, [&key_schema, &value_schema]).await?;
    let Destination { partition, timestamp_ms, warning } =
        choose_destination(&cx, &topic, requested, None, &draft, typed).await?;

    let offset = if dry_run { None } else { Some(produce(&cx, &topic, partition, timestamp_ms, &draft).await?) };
    Ok(ProducedMessage {
        topic: topic.name.to_string(),
        partition,
        offset,
        warning: warning.as_ref().map(plain),
        dry_run,
    })
}

/// Produces the text of a form as a message without a key.
pub(crate) async fn produce_text(cx: &Context, topic: &Arc<Topic>, value: String) -> Result<()> {
    check_topic(cx, topic)?;
    let form = Form { fields: Fields { value, ..Fields::default() }, ..Form::default() };
    produce_form(cx, topic, &form, &Original::default()).await.map(drop)
}

fn draft_of(cx: &Context, new: NewMessage) -> Result<Draft> {
    let bytes = |content: Option<Content>, field| match content {
        None => Ok(None),
        Some(Content::Text(text)) => Ok(Some(Bytes::from(text))),
        Some(Content::Binary { base64 }) => match BASE64.decode(base64.as_bytes()) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(crate::routes::malformed(cx, &error).field(field)),
        },
    };
    let header = |header: NewHeader| Ok(Header { key: header.key.into(), value: bytes(header.value, "headers")? });
    let headers = new.headers.into_iter().map(header).collect::<Result<_>>()?;
    Ok(Draft { key: bytes(new.key, "key")?, value: bytes(new.value, "value")?, headers })
}

async fn original(cx: &Context, topic: &Arc<Topic>, Place { partition, offset }: Place) -> Result<Draft> {
    check_partition(cx, topic, partition)?;
    let found = read_one(cx, Arc::clone(topic), partition, offset, COPY_BYTES_MAX, Encoding::Stored).await?;
    whole_draft(cx, found)
}

fn whole_draft(cx: &Context, found: FoundMessage) -> Result<Draft> {
    if !found.is_whole() {
        let text = t!(
            cx,
            "The console produces a message again only if it has at most {size}.",
            size = cx.bytes(COPY_BYTES_MAX)
        );
        return Err(Error::kafka(ErrorCode::MessageTooLarge, text));
    }
    Ok(found.into())
}

struct Destination {
    partition: i32,
    timestamp_ms: i64,
    /// Says that the key can have messages elsewhere.
    warning: Option<Html>,
}

/// [`place`] explains the arguments.
async fn choose_destination(
    cx: &Context,
    topic: &Arc<Topic>,
    requested: Option<i32>,
    origin: Option<i32>,
    draft: &Draft,
    typed: Option<String>,
) -> Result<Destination> {
    let requested = requested.map(|partition| check_partition(cx, topic, partition)).transpose()?;
    let Some(key) = &draft.key else {
        let partition = requested.unwrap_or_else(|| any_led_partition(cx, topic));
        return Ok(Destination { partition, timestamp_ms: cx.now_ms, warning: None });
    };

    let KeyPlacement { placement, has_other_bytes, timestamp_ms } = place(cx, topic, key, typed, origin).await;
    let chosen = requested.unwrap_or(placement.partition());
    let warning = match placement {
        Placement::Found { partition, .. } if partition != chosen => {
            Some(t!(cx, "The newest message of this key is in partition {partition}.", partition = partition))
        }
        Placement::Found { conflicts, .. } if !conflicts.is_empty() => Some(conflict_text(cx, &conflicts)),
        Placement::Guessed(_) if requested.is_none() => Some(t!(
            cx,
            "The console cannot tell which partition your producers use for this key. If you know it, enter it."
        )),
        _ => None,
    };

    let effect = t!(
        cx,
        "This message goes to partition {partition}, and replaces no value in another partition.",
        partition = chosen
    );
    let warning = warning.map(|warning| html! { (warning) " " (effect) });
    if has_other_bytes {
        let text = t!(
            cx,
            "The topic has this key with other bytes, such as a schema id, so compaction keeps both messages. **Correct value** in the key search keeps the bytes."
        );
        let warning = html! { (text) @if let Some(warning) = warning { " " (warning) } };
        return Ok(Destination { partition: chosen, timestamp_ms, warning: Some(warning) });
    }
    Ok(Destination { partition: chosen, timestamp_ms, warning })
}

fn any_led_partition(cx: &Context, topic: &Topic) -> i32 {
    let cluster = cx.inspector().image().cluster;
    let led: Vec<i32> = topic
        .partitions()
        .filter(|(_, found)| found.leading_broker().is_some_and(|id| cluster.is_active(id)))
        .map(|(number, _)| number)
        .collect();
    let draw = cx.inspector().host().random.next_u64() as usize;
    led.get(draw % led.len().max(1)).copied().unwrap_or(0)
}

/// Returns the offset of the new message.
async fn produce(cx: &Context, topic: &Topic, index: i32, timestamp_ms: i64, draft: &Draft) -> Result<i64> {
    let mut failures = Failures::new();
    if by_leader(cx, topic, [(index, ())], &mut failures).is_empty() {
        let text = html! { b { (t!(cx, "The message was not produced.")) } (reasons(cx, &unavailable(&failures))) };
        return Err(Error::kafka(ErrorCode::LeaderNotAvailable, text));
    }

    let builder = BatchBuilder::new(0, Compression::None);
    let batch = builder.append(timestamp_ms, draft.key.as_deref(), draft.value.as_deref(), &draft.headers).build();
    let (outcome, error) = match produce_once(&mut cx.cluster(), &topic.name, index, batch).await {
        Ok(offset) => return Ok(offset),
        Err(ProduceError::NotWritten(error)) => (t!(cx, "The message was not produced."), error),
        Err(ProduceError::Unconfirmed(error)) => {
            (t!(cx, "The replicas did not confirm the message, but the topic can have it."), error)
        }
    };
    let error = cx.failed(&error);
    Err(Error { message: html! { b { (outcome) } " " (error.message) }, ..error })
}

#[derive(Deserialize)]
struct Query {
    partition: Option<i32>,
    offset: Option<i64>,
    /// The form has just produced the message at this place.
    produced: Option<String>,
    /// The user wants to replace the value.
    correct: Option<String>,
    notation: Option<Notation>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Form {
    #[serde(flatten)]
    fields: Fields,
    partition: String,
    key_schema: String,
    value_schema: String,
    topic_id: Option<String>,
    /// `partition-offset` of the message that the form started with.
    original: Option<String>,
    notation: Notation,
    /// The text of the warning that the user has accepted. Another warning stops the form again.
    accepted: Option<String>,
}

impl Form {
    fn original(&self) -> Option<Place> {
        let (partition, offset) = self.original.as_ref()?.split_once('-')?;
        Some(Place { partition: partition.parse().ok()?, offset: offset.parse().ok()? })
    }
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    let topic = find(&cx)?;
    let place = query.partition.zip(query.offset).map(|(partition, offset)| Place { partition, offset });
    let produced = if query.produced.is_some() { place } else { None };
    let notation = query.notation.unwrap_or(Notation::Json);
    let original = match place {
        // A user who may only write gets an empty form after each message.
        Some(place) if produced.is_some() => Original::read(&cx, &topic, place, notation).await.ok(),
        Some(place) => Some(Original::read(&cx, &topic, place, notation).await?),
        None => None,
    };

    let mut form = Form::default();
    if let Some((original, Place { partition, offset })) = original.as_ref().zip(place) {
        form.fields = original.shown.fields();
        form.notation = original.notation;
        form.original = Some(format!("{partition}-{offset}"));
        // The next message is a new one, which gets the topic's schema.
        if produced.is_none() || original.notation == Notation::Number {
            form.value_schema = original.value_schema.clone();
        }
        if original.shown.key.is_none() && produced.is_none() {
            form.partition = partition.to_string();
        }
        // Only "Produce again" repeats a tombstone.
        if produced.is_some() || query.correct.is_some() {
            form.fields.tombstone = None;
        }
    }

    let notice = html! {
        @if let Some(Place { partition, offset }) = produced {
            p.note role="status" { (t!(cx, "Produced to partition {partition}, offset {offset}. [Show message](url)", partition = partition,
                offset = cx.count(offset), url = urls::topic(&topic.name).with("partition", partition).with("offset", offset))) }
        }
    };
    Ok(render(&cx, &topic, notice, fields(&cx, &topic, &form, original.as_ref(), None)).respond(&cx))
}

async fn submit(cx: Context, mut form: Form) -> Result<Response> {
    let topic = find_previewed(&cx, form.topic_id.as_deref())?;
    check_topic(&cx, &topic)?;

    let started_with = match form.original() {
        Some(place) => Original::read(&cx, &topic, place, form.notation).await.map(Some),
        None => Ok(None),
    };
    let outcome = match &started_with {
        Ok(original) => produce_form(&cx, &topic, &form, &original.clone().unwrap_or_default()).await,
        Err(error) => Err(error.clone()),
    };

    // If the original is gone, the form keeps the user's text and becomes a form for a new message.
    if started_with.as_ref().is_err_and(|error| error.status == StatusCode::NOT_FOUND) {
        form.original = None;
        form.notation = Notation::Stored;
    }

    Ok(match outcome {
        Ok(Place { partition, offset }) => {
            let url = urls::topic(&topic.name).join("produce").with("partition", partition).with("offset", offset);
            let url = url.with("produced", "yes");
            redirect(if form.notation == Notation::Number { url.with("notation", "number") } else { url })
        }
        Err(error) => {
            let fields = fields(&cx, &topic, &form, started_with.ok().flatten().as_ref(), Some(&error));
            render(&cx, &topic, ui::form_error(Some(&error)), fields).status(error.status).respond(&cx)
        }
    })
}

async fn produce_form(cx: &Context, topic: &Arc<Topic>, form: &Form, started_with: &Original) -> Result<Place> {
    let invalid = |line| {
        let text = t!(
            cx,
            "Line {line} of the headers is invalid. Write at most 10,000 headers, each as `name: value`.",
            line = line
        );
        Error::invalid(text).field("headers")
    };
    if form.fields.headers.split(['\r', '\n']).filter(|line| !line.is_empty()).count() > HEADERS_MAX {
        return Err(invalid(HEADERS_MAX + 1));
    }

    let shown = &started_with.shown;
    if shown.discards_value(&form.fields) {
        let text = t!(cx, "A tombstone deletes the key, and has no value. Clear either the value or the checkbox.");
        return Err(Error::invalid(text).field("value"));
    }

    let mut draft = shown.clone().edited(&form.fields).map_err(invalid)?;
    draft.value = draft.value.map(|text| started_with.value_of(cx, text, &form.value_schema)).transpose()?;
    let changes_other_fields = started_with.changes_other_fields(cx, topic, &draft).await;
    let origin = if draft.key == shown.key { form.original().map(|place| place.partition) } else { None };
    let typed = draft.key_text();
    let draft = encoded(cx, topic, draft, [&form.key_schema, &form.value_schema]).await?;

    let requested = parse_partition(cx, topic, Some(&form.partition))?;
    let Destination { partition, timestamp_ms, warning } =
        choose_destination(cx, topic, requested, origin, &draft, typed).await?;
    let warning = (warning.is_some() || changes_other_fields).then(|| html! {
        b { (t!(cx, "The message was not produced.")) }
        @if let Some(warning) = warning { " " (warning) }
        @if changes_other_fields {
            " " (t!(cx, "The JSON of the original gives other bytes than the original has. So fields that you did not edit can change, for example to another type of their union."))
        }
    });
    if let Some(warning) = warning.filter(|warning| form.accepted != Some(plain(warning))) {
        return Err(Error::conflict(warning).field("accepted"));
    }

    Ok(Place { partition, offset: produce(cx, topic, partition, timestamp_ms, &draft).await? })
}

fn render(cx: &Context, topic: &Topic, notice: Html, fields: Html) -> Page {
    let title = t!(cx, "Produce message to {topic}", topic = ui::topic_link(&topic.name));
    let obstacle = ui::obstacle(cx, &[(Operation::Write, ResourceType::Topic, &topic.name)]);
    let obstacle = obstacle.or_else(|| check_topic(cx, topic).err().map(|error| ui::error_text(cx, &error)));
    let body = html! {
        h1 { (title) }
        @if let Some(obstacle) = obstacle { (obstacle) } @else {
            (notice)
            (ui::post_form(cx, &urls::topic(&topic.name).join("produce"), "fields tall appends", fields))
        }
    };
    Page::new(Section::Topics, plain(&title), body)
}

fn fields(cx: &Context, topic: &Topic, form: &Form, original: Option<&Original>, error: Option<&Error>) -> Html {
    let original = original.map(|original| &original.shown);
    let [hides_key, hides_value, hides_headers] =
        original.map_or([false; 3], |draft| draft.texts().map(|text| text.is_none()));
    let kept = |is_hidden: bool| {
        html! {
            @if is_hidden { small { (t!(cx, "The form cannot show these bytes of the original message. Leave the field empty to produce them unchanged.")) } }
        }
    };
    let schema = |label: Html, name: &str, choice: &str| {
        ui::input(label, name, choice, error).attribute("size", 10).attribute("placeholder", plain(&t!(cx, "by topic")))
    };
    let has_wrong_headers = error.is_some_and(|error| error.field == Some("headers"));

    // A parser of HTML drops the first line break of a `<textarea>`.
    html! {
        input type="hidden" name="topic_id" value=(topic.id.to_string());
        @if let Some(original) = &form.original { input type="hidden" name="original" value=(original); }
        (ui::input(t!(cx, "Key"), "key", &form.fields.key, error))
        (kept(hides_key))
        label.wide { (t!(cx, "Value")) " " textarea name="value" rows="7" spellcheck="false" { "\n" (form.fields.value) } }
        (kept(hides_value))
        @match form.notation {
            Notation::Stored => {},
            Notation::Json => { input type="hidden" name="notation" value="json"; },
            Notation::Number => {
                input type="hidden" name="notation" value="number";
                small { (t!(cx, "The console writes this value as a binary integer of the same size.")) }
            },
        }
        @if original.is_some_and(|draft| draft.key.is_some()) { (computed_topic_hint(cx)) }
        (schema(t!(cx, "Key schema"), "key_schema", &form.key_schema))
        (schema(t!(cx, "Value schema"), "value_schema", &form.value_schema))
        small { (t!(cx, "If the topic has a schema, write JSON. The console encodes it. To override the schema, enter an id or `none`.")) }
        label.wide {
            (t!(cx, "Headers, one per line")) " "
            textarea name="headers" rows="2" spellcheck="false" placeholder="trace-id: 5e2b6576" aria-invalid=[has_wrong_headers.then_some("true")] { "\n" (form.fields.headers) }
        }
        (kept(hides_headers))
        (ui::input(t!(cx, "Partition"), "partition", &form.partition, error).numeric().attribute("size", 7)
            .attribute("placeholder", plain(&t!(cx, "by key"))))
        label.check { input type="checkbox" name="tombstone" value="yes" checked[form.fields.tombstone.is_some()]; " " (t!(cx, "Produce a tombstone, without the value")) }
        @if let Some(warning) = error.filter(|error| error.field == Some("accepted")) {
            input type="hidden" name="accepted" value=(plain(&warning.message));
            button.main { (t!(cx, "Produce anyway")) }
        } @else {
            button.main { (t!(cx, "Produce message")) }
        }
    }
}
