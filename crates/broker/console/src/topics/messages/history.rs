//! The changes of one key, in pages: the page, and its operation in the API.

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::reading::Snapshot;
use metadata::Topic;
use server::{Change, Gap, History};
use tokio::time::timeout;

use super::answer::{HistoryRow, message_of};
use super::cursor::Cursor;
use super::listing::{LIST_BYTES_MAX, describe, key_texts, on_thread, time_of, too_large, too_slow};
use super::reading::{DECODING_DURATION_MAX, DURATION_MAX, admit_search};
use super::value::{check_parameters, frames_of, key_of};
use super::value_list::{shortened, time_input};
use super::{LIMIT, LIMIT_MAX, rows};
use crate::openapi::{Content, Description};
use crate::prelude::*;
use crate::responses::json;
use crate::schemas::{Decoding, Output};
use crate::topics::header::{TopicTab, find, header, still_page};
use crate::topics::source::{is_harmless, lacking, unread};

const PATH: &str = "/topics/{name}/value/history";
/// A page reads no further after this time, so that it can end within the time of a search.
const READ_DURATION_MAX: Duration = Duration::from_secs(8);
/// A page ends with the row that reaches this size of keys and values.
const PAGE_BYTES: usize = 1 << 20;

const FAILURES: &[(u16, &str)] = &[
    (400, "There is no key, or both forms, or an unknown parameter, or an invalid `since` or `after`."),
    (401, "The login is missing or wrong."),
    (403, "The user lacks the permission Read for the topic."),
    (404, "The topic does not exist. A key without messages has status 200."),
    (429, "The user already runs a search or a list, or the broker runs two."),
    (503, "The broker cannot read the topic. The message has the reason."),
];

pub(super) fn routes(routes: &mut Routes) {
    routes.page(PATH, show);

    let doc = Doc("getValueHistory", "Lists the messages of a key, the oldest first. It scans the topic.");
    let description = Description::new::<Query>(doc, StatusCode::OK, Content::json::<HistoryPage>());
    let route = routes.download(PATH, doc, "application/json", answer);
    route.description = Some(description.with_failures(FAILURES));
}

#[derive(Deserialize, JsonSchema)]
struct Query {
    /// The key as Yeoul displays it. Send either this or `key_hex`.
    key: Option<String>,
    /// The bytes of the key, as hexadecimal digits.
    key_hex: Option<String>,
    /// Omits the messages before this time in RFC 3339.
    since: Option<String>,
    /// The cursor `next` of the previous page.
    after: Option<String>,
    /// The highest number of changes: 50 by default, and at most 500.
    limit: Option<usize>,
}

/// A part of the history of a key.
#[derive(Serialize, JsonSchema)]
struct HistoryPage {
    /// In the order of their offsets within each partition. A page can have none, and still have `next`.
    changes: Vec<HistoryRow>,
    /// What can have removed changes from this page: `compaction`, `erasure` or `deletion`. Null if none is missing.
    missing: Option<&'static str>,
    /// Whether the page omits messages of an open transaction.
    pending: bool,
    /// The value of `after` for the next page. Null on the last page.
    next: Option<String>,
}

struct Found {
    rows: Vec<Change>,
    missing: Option<Gap>,
    pending: bool,
    next: Option<String>,
}

/// Reads a page, and passes it to `present` on a thread for blocking work.
async fn page<T: Send + 'static>(
    cx: &Context,
    query: &Query,
    present: impl FnOnce(&Context, &mut Decoding, Found) -> Result<T> + Send + 'static,
) -> Result<T> {
    cx.require(Operation::Read, ResourceType::Topic, cx.name())?;
    let topic = find(cx)?;
    let bytes = key_of(cx, query.key.as_deref(), query.key_hex.as_deref())?;
    let key = query.key.clone().unwrap_or_else(|| columns::key::escape(&bytes));
    let since_ms = time_of(cx, "since", query.since.as_deref())?;

    let mut history = History::new(&key, since_ms, &describe(cx, &topic).settings, cx.inspector().now_ms());
    if let Some(text) = &query.after {
        let Some(Cursor::Offsets(positions)) = Cursor::decode(text, topic.id) else {
            return Err(Error::invalid(t!(cx, "`after` is damaged, or belongs to a deleted topic.")).field("after"));
        };
        history.positions = positions;
    }

    let permit = Arc::new(admit_search(cx).await?);
    let limit = query.limit.unwrap_or(LIMIT).clamp(1, LIMIT_MAX);
    let viewing = cx.clone();
    let work = async {
        let (found, mut decoding) = read(cx, &topic, history, limit, &permit).await?;
        on_thread(cx, &permit, move || present(&viewing, &mut decoding, found)).await?
    };
    timeout(DURATION_MAX, work).await.unwrap_or_else(|_| Err(too_slow(cx)))
}

async fn read<P: Send + Sync + 'static>(
    cx: &Context,
    topic: &Topic,
    mut history: History,
    limit: usize,
    permit: &Arc<P>,
) -> Result<(Found, Decoding)> {
    let outcome = t!(cx, "The history is unknown.");
    let unread = |error| unread(cx, &outcome, error);
    let failed = |why: &str| Error::unavailable(html! { (outcome) " " (t!(cx, "Cause: {reason}.", reason = why)) });
    let deadline = Instant::now() + READ_DURATION_MAX;
    let mut source = cx.clone();
    let mut decoding = Decoding::new(cx, &topic.name, Output::Value, DECODING_DURATION_MAX);
    let snapshot = Snapshot::take(&mut source, &topic.name, None).await.map_err(unread)?;
    let mut reading = history.begin(&mut source, &snapshot).await.map_err(unread)?;

    let mut rows = Vec::new();
    while fitting_count(&rows, limit) == rows.len() && Instant::now() < deadline {
        let Some(batches) = reading.next(&mut source).await.map_err(unread)? else { break };
        let add = move || {
            batches.iter().take_while(|_| Instant::now() < deadline).try_for_each(|batch| history.add(batch))?;
            let texts = key_texts(&mut decoding, history.encoded_records())?;
            Ok::<_, String>((history.take_rows(texts), history, decoding))
        };
        let new_rows;
        (new_rows, history, decoding) = on_thread(cx, permit, add).await?.map_err(|why| failed(&why))?;
        rows.extend(new_rows);
    }

    // The next page begins with the rows that do not fit.
    for row in rows.split_off(fitting_count(&rows, limit)).iter().rev() {
        history.positions.insert(row.record.partition, row.record.offset);
    }
    let mut next = None;
    if snapshot.extents.iter().any(|(partition, extent)| history.positions.get(partition) < Some(&extent.end)) {
        let cursor = Cursor::Offsets(history.positions).encode(topic.id);
        next = Some(cursor.ok_or_else(|| too_slow(cx))?);
    }

    let answer = reading.finish(&mut source, rows).await.map_err(unread)?;
    let accepted = answer.accept(|lack| is_harmless(lack) || *lack == client::reading::Lack::Limit);
    let (rows, lacks) = accepted.map_err(|lack| lacking(cx, &outcome, lack))?;
    Ok((Found { rows, missing: history.missing, pending: lacks.iter().any(is_harmless), next }, decoding))
}

/// Returns how many of the first rows belong on one page.
fn fitting_count(rows: &[Change], limit: usize) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    while count < rows.len().min(limit) && bytes < PAGE_BYTES {
        let record = &rows[count].record;
        bytes += record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
        count += 1;
    }
    count
}

async fn answer(cx: Context, query: Query) -> Result<Response> {
    check_parameters(&cx, &["key", "key_hex", "since", "after", "limit"])?;
    page(&cx, &query, |cx, decoding, Found { rows, missing, pending, next }| {
        let mut changes = Vec::new();
        let mut bytes = 0;
        for row in rows {
            let fields = decoding.json(&frames_of(Some(&row.record)));
            let change = HistoryRow::new(row, fields);

            // A decoded value can be many times as large as its record.
            bytes += serde_json::to_vec(&change).map_or(0, |text| text.len());
            if bytes > LIST_BYTES_MAX {
                return Err(too_large(cx));
            }
            changes.push(change);
        }
        Ok(json(StatusCode::OK, &HistoryPage { changes, missing: missing.map(Gap::name), pending, next }))
    })
    .await
}

async fn show(cx: Context, query: Query) -> Result<Response> {
    let header = header(&cx).await?;
    let outcome = page(&cx, &query, |cx, decoding, found| Ok(as_table(cx, decoding, &found))).await;
    let status = outcome.as_ref().map_or_else(|error| error.status, |_| StatusCode::OK);

    let body = html! {
        form.fields action=(urls::topic(&header.name).join("value").join("history")) {
            (ui::input(t!(cx, "Key"), "key", query.key.as_deref().unwrap_or_default(), None).required())
            (time_input(t!(cx, "Since ({zone})", zone = cx.zone()), "since", query.since.as_deref()))
            button { (t!(cx, "Show")) }
        }
        section {
            h2 { (t!(cx, "Changes of this key")) }
            @match &outcome {
                Ok(table) => (table),
                Err(error) => (ui::error_text(&cx, error)),
            }
        }
    };
    Ok(still_page(&cx, &header, TopicTab::Values, body).status(status).respond(&cx))
}

fn as_table(cx: &Context, decoding: &mut Decoding, found: &Found) -> Html {
    let mut lines = Vec::new();
    for row in &found.rows {
        let message = shortened(message_of(&row.record, decoding.json(&frames_of(Some(&row.record)))));
        lines.push(html! {
            tr {
                td { (cx.known(message.timestamp().map(|ms| cx.time(ms, Precision::Millisecond)))) }
                td.n { (row.change.as_deref().unwrap_or_default()) }
                (rows::value_cell(cx, &message))
                @for text in [&row.reason, &row.user, &row.put] { td { (visible(text.as_deref().unwrap_or_default())) } }
            }
        });
    }

    let time = t!(cx, "Time ({zone})", zone = cx.zone());
    let titles = [time, t!(cx, "Difference"), t!(cx, "Value"), t!(cx, "Reason"), t!(cx, "User"), t!(cx, "Put")];
    html! {
        @if let Some(gap) = found.missing { p.note.warning { (t!(cx, "Rows can be missing.")) " " (gap_text(cx, gap)) } }
        @if found.pending { p.note { (t!(cx, "The messages of an open transaction do not count yet.")) } }
        @if !lines.is_empty() {
            (ui::table("key-changes", &titles.map(Column::text), None, html! { @for line in &lines { (line) } }))
        } @else if found.next.is_none() {
            p { (t!(cx, "No message has this key in this part of the topic.")) }
        }
        @if let Some(next) = &found.next {
            p { a.button href=(cx.here().with("after", next)) { (t!(cx, "Later changes")) } }
        }
    }
}

pub(super) fn gap_text(cx: &Context, gap: Gap) -> Html {
    match gap {
        Gap::Erasure => t!(cx, "An erasure has removed messages of this topic."),
        Gap::Compaction => t!(cx, "Compaction has removed messages of this topic."),
        Gap::Deletion => t!(cx, "The oldest messages of this topic were deleted."),
    }
}
