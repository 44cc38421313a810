//! The current values of all keys: the tab, and its operation in the API.

use server::ValueList;

use super::answer::message_of;
use super::found::FoundMessage;
use super::listing::{LIST_BYTES_MAX, list, too_large};
use super::value::{check_separators, frames_of, is_query_utf8};
use super::{CurrentValue, HTML_PAGE_BYTES, LIMIT, rows};
use crate::openapi::{Content, Description};
use crate::prelude::*;
use crate::responses::json;
use crate::schemas::Decoding;
use crate::topics::header::{TopicTab, header, still_page};

const PATH: &str = "/topics/{name}/values";

const FAILURES: &[(u16, &str)] = &[
    (400, "A parameter has no value, or is not UTF-8."),
    (401, "The login is missing or wrong."),
    (403, "The user lacks the permission Read for the topic."),
    (404, "The topic does not exist. An empty list has status 200."),
    (429, "The user already runs a search or a list, or the broker runs two."),
    (503, "The broker has no complete list within 10 seconds and 8 MiB. `command` has no such limits."),
];

pub(super) fn routes(routes: &mut Routes) {
    routes.page(PATH, show);

    let doc = Doc("listValues", "Lists the current value of each key. It reads the whole topic.");
    let description = Description::new::<Query>(doc, StatusCode::OK, Content::json::<CurrentValues>());
    let route = routes.download(PATH, doc, "application/json", answer);
    route.description = Some(description.with_failures(FAILURES));
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// Lists only the keys that start with this text.
    prefix: Option<String>,
}

/// The current values of a topic.
#[derive(Serialize, JsonSchema)]
struct CurrentValues {
    /// Each key that has a value, sorted by the bytes of the key's text.
    values: Vec<CurrentValue>,
    /// Whether the list omits messages of an open transaction. Each value then has `pending` too.
    pending: bool,
}

async fn answer(cx: Context, query: Query) -> Result<Response> {
    check_separators(&cx, "prefix")?;
    if !is_query_utf8(&cx) {
        return Err(Error::invalid(t!(cx, "The query is not UTF-8.")).field("prefix"));
    }

    let prefix = query.prefix.unwrap_or_default();
    list(&cx, &prefix, as_json).await
}

fn as_json(cx: &Context, decoding: &mut Decoding, listed: ValueList) -> Result<Response> {
    let mut values = Vec::new();
    let mut bytes = 0;
    for (_, answer) in listed.rows {
        let fields = decoding.json(&frames_of(answer.record.as_ref()));
        let value = CurrentValue::new(answer, fields);

        // A decoded value can be many times as large as its record.
        bytes += serde_json::to_vec(&value).map_or(0, |text| text.len());
        if bytes > LIST_BYTES_MAX {
            return Err(too_large(cx));
        }
        values.push(value);
    }
    Ok(json(StatusCode::OK, &CurrentValues { values, pending: listed.pending }))
}

#[derive(Deserialize)]
struct Form {
    #[serde(default)]
    prefix: String,
    /// The number of the first row.
    from: Option<usize>,
}

async fn show(cx: Context, Form { prefix, from }: Form) -> Result<Response> {
    let header = header(&cx).await?;
    let framed = |body| still_page(&cx, &header, TopicTab::Values, body);
    if let Err(error) = cx.require(Operation::Read, ResourceType::Topic, &header.name) {
        return Ok(framed(html! { section { (ui::error_text(&cx, &error)) } }).respond(&cx));
    }

    let outcome = list(&cx, &prefix, move |cx, decoding, listed| Ok(as_table(cx, decoding, &listed, from))).await;
    let status = outcome.as_ref().map_or_else(|error| error.status, |_| StatusCode::OK);

    let body = html! {
        form.fields action=(urls::topic(&header.name).join("values")) {
            (ui::input(t!(cx, "Key starts with"), "prefix", &prefix, None))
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

fn as_table(cx: &Context, decoding: &mut Decoding, listed: &ValueList, from: Option<usize>) -> Markup {
    let paging = Paging::new(listed.rows.len(), from, Some(LIMIT));
    let on_page = listed.rows.iter().take(paging.to).skip(paging.from - 1);

    let mut lines = Vec::new();
    for record in on_page.filter_map(|(_, answer)| answer.record.as_ref()) {
        let found = message_of(record, decoding.json(&frames_of(Some(record))));
        lines.push(rows::value_row(cx, &shortened(found)));
    }

    let columns = [Column::text(t!(cx, "Key")), Column::text(t!(cx, "Value"))];
    html! {
        @if listed.pending {
            p.note { (t!(cx, "The messages of an open transaction do not count yet.")) }
        }
        @if listed.rows.is_empty() {
            p { (t!(cx, "No key has a value.")) }
        } @else {
            (ui::table("values", &columns, None, html! { @for line in &lines { (line) } }))
            (ui::pages(cx, &paging))
        }
    }
}

/// Cuts a message to the size of a row. The row links to the whole message.
fn shortened(found: FoundMessage) -> FoundMessage {
    let bytes_max = HTML_PAGE_BYTES / LIMIT;
    let key = found.key.as_ref().map(|key| key.cut(bytes_max));
    let value = found.value.as_ref().map(|value| value.cut(bytes_max));
    FoundMessage { key, value, headers: Vec::new(), ..found }
}
