//! The current values of all keys: the tab, and its operation in the API.

use bytes::Bytes;
use protocol::messages::{GetValueRequest, GetValueResponse, KeyForm};
use server::{Selection, ValueList};

use super::answer::message_of;
use super::found::{FoundMessage, is_expiry};
use super::listing::{LIST_BYTES_MAX, list, time_of, too_large};
use super::value::{check_parameters, check_separators, failure, frames_of, is_query_utf8};
use super::{CurrentValue, HTML_PAGE_BYTES, LIMIT, rows, watch};
use crate::openapi::{Content, Description};
use crate::prelude::*;
use crate::responses::json;
use crate::schemas::{Decoding, FieldJson, decode_for};
use crate::topics::header::{TopicTab, header, parse_time, still_page};
use crate::topics::leaders::error_of;
use crate::topics::put::has_puts;

const PATH: &str = "/topics/{name}/values";
/// A longer key would not fit into an address.
const LINKED_KEY_BYTES_MAX: usize = 1024;

const FAILURES: &[(u16, &str)] = &[
    (400, "A parameter has no value, or is not UTF-8. `at` is no time, or two parameters conflict."),
    (401, "The login is missing or wrong."),
    (403, "The user lacks the permission Read for the topic."),
    (404, "The topic does not exist. An empty list has status 200."),
    (409, "The topic lacks `yeoul.get.enable=true` for `key`, puts for `at`, or a single partition for `watch`."),
    (410, "A value at `at` is unknown, because compaction, an erasure or a deletion can have removed it."),
    (429, "The user already runs a search or a list, or the broker runs two."),
    (503, "The broker has no complete list within 10 seconds and 8 MiB, unlike `command`, or a view is too old."),
];

pub(super) fn routes(routes: &mut Routes) {
    routes.page(PATH, show);

    let doc = Doc("listValues", "Lists the current value of each key, or of the given keys.");
    let description = Description::new::<Query>(doc, StatusCode::OK, Content::json::<CurrentValues>());
    let route = routes.download(PATH, doc, "application/json", answer);
    route.description = Some(description.with_failures(FAILURES).with_events::<watch::WatchedValues>());
}

#[derive(Default, JsonSchema)]
struct Query {
    /// Lists only the keys that start with this text.
    prefix: Option<String>,
    /// Returns these keys instead, as they are at one moment of their partition. Repeat it for each key.
    #[serde(default)]
    key: Vec<String>,
    /// Returns the values at this time in RFC 3339. It needs a topic with puts, and scans it.
    at: Option<String>,
    /// Accepts the rows of a view that is older than its `yeoul.view.age.max.ms`.
    #[serde(default)]
    stale: bool,
    /// Sends server-sent events: `reset` with all values, `change`, and `failure` with an error. The stream ends after
    /// 55 seconds. The header `Last-Event-ID` continues it on any broker.
    #[serde(default)]
    watch: bool,
}

impl Query {
    /// The parser of other queries refuses a repeated parameter.
    fn read(cx: &Context) -> Result<Query> {
        let Form { prefix, at, stale, watch, .. } = cx.query()?;
        let pairs: Vec<(String, String)> = cx.query()?;
        let key = pairs.into_iter().filter(|(name, _)| name == "key").map(|(_, key)| key).collect();
        Ok(Query { prefix, key, at, stale, watch })
    }
}

/// The current values of a topic.
#[derive(Serialize, JsonSchema)]
struct CurrentValues {
    /// Each key that has a value, sorted by the bytes of the key's text. With `key`, an entry for each, in their order.
    values: Vec<CurrentValue>,
    /// Whether the list omits messages of an open transaction. Each value then has `pending` too.
    pending: bool,
    /// Whether a list with `at` can omit keys that an erasure has removed. Present only if true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    omits_erased: bool,
    /// Only in a view with complete rows: it has all messages that were acknowledged before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of_ms: Option<i64>,
}

async fn answer(cx: Context, _: NoInput) -> Result<Response> {
    let query = Query::read(&cx)?;
    let field = if query.key.is_empty() { "prefix" } else { "key" };
    check_separators(&cx, field)?;
    check_parameters(&cx, &["prefix", "key", "at", "stale", "watch"])?;
    if !is_query_utf8(&cx) {
        return Err(Error::invalid(t!(cx, "The query is not UTF-8.")).field(field));
    }
    if query.prefix.is_some() && !query.key.is_empty() {
        return Err(Error::invalid(t!(cx, "Send either `key` or `prefix`.")).field(field));
    }

    let at_ms = query.at.map(|text| parse_time(&cx, Some(&text)).map_err(|error| error.field("at"))).transpose()?;
    let keys = Vec::from_iter(query.key.into_iter().map(Bytes::from));
    let prefix = query.prefix.unwrap_or_default();
    let selection = Selection { prefix, keys, at_ms, accepts_stale: query.stale, only_expiring: false };
    match &selection.keys[..] {
        _ if query.watch => watch::answer(&cx, selection).await,
        [key, further @ ..] if at_ms.is_none() => look_up(&cx, key, further, query.stale).await,
        _ => list(&cx, selection, as_json).await,
    }
}

async fn look_up(cx: &Context, key: &Bytes, further: &[Bytes], accepts_stale: bool) -> Result<Response> {
    let further_keys = further.iter().map(|key| KeyForm { is_exact: false, text: key.clone() }).collect();
    let topic = cx.name().to_owned();
    let request =
        GetValueRequest { topic, key: key.clone(), is_text: true, further_keys, accepts_stale, ..Default::default() };
    let response = cx.inspector().get_value(cx.viewer(), request).await;
    if let Some(code) = error_of(response.error_code) {
        return Err(failure(cx, cx.name(), code, response.error_message.as_deref()));
    }

    let rows = Vec::from_iter(client::split_answers(response).into_iter().map(|answer| (Bytes::new(), answer)));
    let listed = ValueList { pending: rows.iter().any(|(_, answer)| answer.pending), rows, ..ValueList::default() };
    let viewing = cx.clone();
    let presented = decode_for(cx, cx.name(), move |decoding| as_json(&viewing, decoding, listed)).await;
    presented.map_err(|why| Error::unavailable(t!(cx, "Cannot decode the message: {reason}.", reason = why)))?
}

fn as_json(cx: &Context, decoding: &mut Decoding, listed: ValueList) -> Result<Response> {
    let of_lookup = listed.rows.first().map(|(_, answer)| answer.as_of_ms).filter(|ms| *ms >= 0);
    let as_of_ms = listed.progress.and_then(|progress| progress.as_of_ms).or(of_lookup);

    let values = values_of(cx, decoding, listed.rows, CurrentValue::new)?;
    Ok(json(
        StatusCode::OK,
        &CurrentValues { values, pending: listed.pending, omits_erased: listed.omits_erased, as_of_ms },
    ))
}

/// Decodes the rows, within the limit of a list. Blocks.
pub(super) fn values_of(
    cx: &Context,
    decoding: &mut Decoding,
    rows: Vec<(Bytes, GetValueResponse)>,
    present: fn(GetValueResponse, [FieldJson; 2]) -> CurrentValue,
) -> Result<Vec<CurrentValue>> {
    let mut values = Vec::new();
    let mut bytes = 0;
    for (_, answer) in rows {
        let fields = decoding.json(&frames_of(answer.record.as_ref()));
        let value = present(answer, fields);

        // A decoded value can be many times as large as its record.
        bytes += serde_json::to_vec(&value).map_or(0, |text| text.len());
        if bytes > LIST_BYTES_MAX {
            return Err(too_large(cx));
        }
        values.push(value);
    }
    Ok(values)
}

#[derive(Deserialize)]
struct Form {
    prefix: Option<String>,
    at: Option<String>,
    #[serde(default)]
    stale: bool,
    #[serde(default)]
    watch: bool,
    /// The number of the first row.
    from: Option<usize>,
}

async fn show(cx: Context, Form { prefix, at, from, .. }: Form) -> Result<Response> {
    let prefix = prefix.unwrap_or_default();
    let header = header(&cx).await?;
    let framed = |body| still_page(&cx, &header, TopicTab::Values, body);
    if let Err(error) = cx.require(Operation::Read, ResourceType::Topic, &header.name) {
        return Ok(framed(html! { section { (ui::error_text(&cx, &error)) } }).respond(&cx));
    }

    // The header warns of an old view.
    let accepts_stale = header.view.as_ref().is_some_and(|view| view.staleness.is_some());
    let is_filtered = !prefix.is_empty();
    let present =
        move |cx: &Context, decoding: &mut Decoding, listed| Ok(as_table(cx, decoding, &listed, is_filtered, from));
    let outcome = match time_of(&cx, "at", at.as_deref()) {
        Ok(at_ms) => {
            list(&cx, Selection { prefix: prefix.clone(), at_ms, accepts_stale, ..Selection::default() }, present).await
        }
        Err(error) => Err(error),
    };
    let status = outcome.as_ref().map_or_else(|error| error.status, |_| StatusCode::OK);

    let body = html! {
        form.fields action=(urls::topic(&header.name).join("values")) {
            (ui::input(t!(cx, "Key starts with"), "prefix", &prefix, None))
            @if has_puts(&cx, &header.name) {
                (time_input(t!(cx, "At time ({zone})", zone = cx.zone()), "at", at.as_deref()))
            }
            button { (t!(cx, "Show")) }
        }
        section {
            @match &outcome {
                Ok(table) => (table),
                Err(error) => (ui::error_text(&cx, error)),
            }
        }
    };
    Ok(framed(body).status(status).respond(&cx))
}

pub(super) fn time_input(label: Html, name: &str, value: Option<&str>) -> Html {
    html! { (ui::input(label, name, value.unwrap_or_default(), None).kind("datetime-local").attribute("step", 1)) }
}

fn as_table(cx: &Context, decoding: &mut Decoding, listed: &ValueList, is_filtered: bool, from: Option<usize>) -> Html {
    let paging = Paging::new(listed.rows.len(), from, Some(LIMIT));
    let on_page = listed.rows.iter().take(paging.to).skip(paging.from - 1);

    let mut lines = Vec::new();
    for (key, answer) in on_page {
        let Some(record) = &answer.record else { continue };
        let found = message_of(record, decoding.json(&frames_of(Some(record))));
        lines.push(rows::value_row(cx, &shortened(found), key_url(cx, key)));
    }

    let columns = [Column::text(t!(cx, "Key")), Column::text(t!(cx, "Value"))];
    html! {
        @if listed.pending {
            p.note { (t!(cx, "The messages of an open transaction do not count yet.")) }
        }
        @if listed.omits_erased {
            p.note.warning { (t!(cx, "Rows can be missing.")) " " (t!(cx, "The list omits erased keys.")) }
        }
        @if listed.rows.is_empty() && is_filtered {
            p { (t!(cx, "No key that starts with this text has a value.")) }
        } @else if listed.rows.is_empty() {
            p { (t!(cx, "No key has a value.")) }
        } @else {
            (ui::table("values", &columns, None, html! { @for line in &lines { (line) } }))
            (ui::pages(cx, &paging))
        }
    }
}

/// Returns the page with the value and the messages of a key. Its form cannot hold control characters.
fn key_url(cx: &Context, key: &[u8]) -> Option<Url> {
    if key.is_empty() || key.len() > LINKED_KEY_BYTES_MAX {
        return None;
    }
    let text = str::from_utf8(key).ok().filter(|text| !text.contains(char::is_control));
    Some(urls::topic(cx.name()).with("key", text.map_or_else(|| columns::key::escape(key), str::to_owned)))
}

/// Cuts a message to the size of a row. The row links to the whole message.
pub(super) fn shortened(found: FoundMessage) -> FoundMessage {
    let bytes_max = HTML_PAGE_BYTES / LIMIT;
    let key = found.key.as_ref().map(|key| key.cut(bytes_max));
    let value = found.value.as_ref().map(|value| value.cut(bytes_max));
    let headers = found.headers.into_iter().filter(is_expiry).collect();
    FoundMessage { key, value, headers, ..found }
}
