//! The page with the form for a query, and its result.

use super::{Answer, Download, Format, Input, ResultColumn, Shown, Table, command, duckdb, export, preview};
use crate::prelude::*;
use crate::routes::malformed;
use crate::safety::may_be_foreign;
use crate::schemas::undecoded_note;
use crate::topics::{MESSAGE_BYTES_MAX, is_internal};

const EXAMPLE: &str = "SELECT _key, count(*) FROM orders GROUP BY ALL";
/// The empty page links to this many topics.
const SUGGESTED_MAX: usize = 30;
/// A proxy such as nginx accepts 8 kB. A Korean character needs 9 bytes in an address.
const ADDRESS_BYTES_MAX: usize = 4000;
const NUMBER_TYPES: [&str; 5] = ["INT", "INTEGER", "FLOAT", "DOUBLE", "DECIMAL"];

#[derive(Deserialize)]
pub(super) struct Form {
    #[serde(default)]
    q: String,
    /// If it is false, the page only fills the form.
    run: Option<bool>,
    newest: Option<bool>,
    /// The format of a download.
    #[serde(rename = "as")]
    format: Option<Format>,
    /// A list of [`Shown`], as JSON.
    #[serde(default)]
    shown: String,
}

/// Answers the page's forms. They use POST, because a query can be too long for an address.
pub(super) async fn submit(cx: Context, input: Form) -> Result<Response> {
    let Form { q: text, newest, format, .. } = &input;
    if format.is_some() {
        let shown: Vec<Shown> = serde_json::from_str(&input.shown).map_err(|error| malformed(&cx, &error))?;
        let file = export(cx.clone(), Download { q: text.clone(), newest: *newest, format: *format }, &shown).await;
        return Ok(
            file.unwrap_or_else(|error| page(&cx, form(&cx, text, Some(&error))).status(error.status).respond(&cx))
        );
    }

    let url = urls::sql().with("q", text);
    let url = if *newest == Some(true) { url.with("newest", true) } else { url };
    if url.query().len() <= ADDRESS_BYTES_MAX { Ok(redirect(url)) } else { show(cx, input).await }
}

fn page(cx: &Context, body: Html) -> Page {
    Page::new(Section::Sql, t!(cx, "SQL"), html! { h1 { (t!(cx, "SQL")) } (body) })
}

pub(super) async fn show(cx: Context, Form { q: text, run, newest, .. }: Form) -> Result<Response> {
    if let Err(error) = duckdb(&cx) {
        return Ok(page(&cx, html! { div { (ui::error_text(&cx, &error)) } }).respond(&cx));
    }

    let must_run = !text.is_empty() && run != Some(false) && !may_be_foreign(&cx.head().headers);
    let outcome = if must_run { Some(preview(cx.clone(), Input { q: text.clone(), newest }).await) } else { None };
    let error = outcome.as_ref().and_then(|outcome| outcome.as_ref().err());

    let body = html! {
        (form(&cx, &text, error))
        @match &outcome {
            Some(Ok(answer)) => {
                (result(&cx, &text, newest, answer))
                @for table in &answer.tables { (columns(&cx, table)) }
            }
            Some(Err(_)) => {}
            None if !text.is_empty() => p { (t!(cx, "This query comes from a link. Read it, and then select Run query.")) }
            None => (introduction(&cx)),
        }
    };
    Ok(page(&cx, body).status(error.map_or(StatusCode::OK, |error| error.status)).respond(&cx))
}

fn introduction(cx: &Context) -> Html {
    let topics = cx.loaded_sample().into_iter().flat_map(|sample| sample.topics.iter()).map(|topic| &*topic.name);
    let readable = topics.filter(|topic| !is_internal(topic) && cx.allows(Operation::Read, ResourceType::Topic, topic));
    html! {
        section {
            p { (t!(cx, "Each topic is a table in DuckDB's SQL. `SHOW TABLES` lists the topics, and `DESCRIBE orders` lists the columns of a topic.")) }
            p { (t!(cx, "A compacted topic has its current values, like `current.TOPIC`. `history.TOPIC` has all messages.")) }
            p.chips { @for topic in readable.take(SUGGESTED_MAX) { a href=(urls::query_of(topic)) { (name(topic)) } " " } }
        }
    }
}

fn form(cx: &Context, text: &str, error: Option<&Error>) -> Html {
    let is_invalid = error.is_some_and(|error| error.field == Some("q")).then_some("true");
    let is_too_large = error.is_some_and(|error| error.field == Some("newest"));
    // A parser of HTML drops the first line break of a `<textarea>`.
    let fields = html! {
        label.wide {
            (t!(cx, "Query")) " "
            textarea name="q" rows="6" spellcheck="false" placeholder=(EXAMPLE) aria-invalid=[is_invalid] { "\n" (text) }
        }
        (ui::form_error(error))
        button.main { (t!(cx, "Run query")) }
        @if is_too_large { " " button name="newest" value="true" { (t!(cx, "Query the newest part")) } }
    };
    ui::post_form(cx, &urls::sql(), "fields tall", fields)
}

fn result(cx: &Context, text: &str, newest: Option<bool>, answer: &Answer) -> Html {
    let shown = answer.tables.iter().map(|table| &table.shown);
    let messages =
        tn!(cx, answer.tables.iter().map(|table| table.messages).sum::<usize>(), "{n} message", "{n} messages");
    let rows = tn!(cx, answer.rows.len(), "{n} row", "{n} rows");
    let seconds = format!("{:.1}", answer.duration_ms as f64 / 1000.0);
    let downloads = html! {
        span {
            (t!(cx, "{rows} from {messages} in {seconds} s.", rows = rows, messages = messages, seconds = seconds))
            @if answer.truncated { " " b { (t!(cx, "The result has more rows. The downloads contain them.")) } }
        }
        input type="hidden" name="q" value=(text);
        input type="hidden" name="shown" value=(serde_json::json!(Vec::from_iter(shown)).to_string());
        @if let Some(newest) = newest { input type="hidden" name="newest" value=(newest); }
        button.link name="as" value="csv" { (t!(cx, "Download as CSV")) }
        button.link name="as" value="xlsx" { (t!(cx, "Download for Excel")) }
        button.link name="as" value="parquet" { (t!(cx, "Download as Parquet")) }
    };

    html! {
        section {
            h2 #result { (t!(cx, "Result")) }
            @for table in answer.tables.iter().filter(|table| !table.complete) { (incomplete(cx, text, table)) }
            @for table in answer.tables.iter().filter(|table| table.oversized > 0) { (oversized(cx, table)) }
            @for table in answer.tables.iter().filter(|table| table.keyless > 0) { (keyless(cx, table)) }
            @if answer.tables.iter().any(|table| table.pending) {
                p.note { (t!(cx, "The messages of an open transaction do not count yet.")) }
            }
            @for table in &answer.tables {
                (undecoded_note(cx, &table.topic, table.undecoded.as_deref()))
                (table.gaps.render(cx, &table.topic))
                @for column in &table.compared_as_text {
                    div.note.warning {
                        p { (t!(cx, "Column {column} of {topic} has mixed values. They compare as text, so 9 is above 100. Declare a type in `yeoul.table.columns`.",
                            column = name(column), topic = name(&table.topic))) }
                    }
                }
            }
            (ui::post_form(cx, &urls::sql(), "row", downloads))
            div.result tabindex="0" role="group" aria-labelledby="result" { (table(answer)) }
        }
    }
}

fn incomplete(cx: &Context, text: &str, table: &Table) -> Html {
    let topic = name(&table.topic);
    let count = cx.count(table.messages);
    html! {
        div.note.warning {
            p { (t!(cx, "The query read only the newest {count} messages of topic {topic}. This command reads all messages:", count = count, topic = topic)) }
            (command(cx, text).render(cx))
        }
    }
}

fn oversized(cx: &Context, table: &Table) -> Html {
    let topic = name(&table.topic);
    let count = cx.count(table.oversized);
    let size = cx.bytes(MESSAGE_BYTES_MAX);
    html! {
        div.note.warning {
            p { (t!(cx, "Messages above {size} in topic {topic}: {count}. Their rows have no key, value or headers. Use the command `yeoul sql`.", size = size, topic = topic, count = count)) }
        }
    }
}

fn keyless(cx: &Context, table: &Table) -> Html {
    let text = tn!(
        cx,
        table.keyless,
        "{n} message has no key, so it has no current value. history.{topic} has it.",
        "{n} messages have no key, so they have no current value. history.{topic} has them.",
        topic = name(&table.topic)
    );
    html! { div.note.warning { p { (text) } } }
}

fn table(answer: &Answer) -> Html {
    let classes: Vec<_> = answer.columns.iter().map(|column| is_number(column).then_some("n")).collect();
    html! {
        table {
            thead { tr {
                @for (column, class) in answer.columns.iter().zip(&classes) {
                    th scope="col" class=[class] data-type=(name(&column.r#type)) { (name(&column.name)) }
                }
            } }
            tbody {
                @for row in &answer.rows { tr {
                    @for (cell, class) in row.iter().zip(&classes) {
                        td class=[class] { @if let Some(text) = cell { (visible(text)) } @else { small { "NULL" } } }
                    }
                } }
            }
        }
    }
}

fn is_number(column: &ResultColumn) -> bool {
    let base = column.r#type.split('(').next().unwrap_or_default();
    !column.r#type.ends_with(']') && NUMBER_TYPES.iter().any(|number| base.ends_with(number))
}

fn columns(cx: &Context, table: &Table) -> Html {
    html! {
        section {
            h2 { (t!(cx, "Columns of {topic}", topic = ui::topic_link(&table.topic))) }
            dl.columns { @for column in &table.columns { div { dt { code { (name(&column.name)) } } dd { (name(&column.r#type)) } } } }
        }
    }
}
