//! The page with the messages of a topic.

use futures::stream;

use super::content::Format;
use super::export::{self, Place};
use super::found::FoundMessage;
use super::reading::{self, Event, Position, Selection, Summary};
use super::rows::Rows;
use super::scan::Direction;
use super::{HTML_PAGE_BYTES, Query, Start, current, download};
use crate::prelude::*;
use crate::schemas::undecoded_note;
use crate::topics::header::{Header, TopicTab, find, header, is_compacted, still_page};
use crate::topics::leaders::reasons;
use crate::topics::put::accepts_producers;

/// The parameters that only the page has.
#[derive(Deserialize)]
pub(super) struct Mode {
    follow: Option<String>,
    raw: Option<String>,
    download: Option<String>,
}

pub(super) async fn show(cx: Context, mode: Mode) -> Result<Response> {
    if mode.raw.is_some() {
        return download(cx.clone(), cx.query()?).await;
    }

    if cx.head().uri.query().is_none() && cx.inspector().image().configs.is_view(cx.name()) {
        return Ok(redirect(urls::topic(cx.name()).join("values")));
    }

    let header = header(&cx).await?;
    let query = cx.query::<Query>()?;
    let framed = |body| still_page(&cx, &header, TopicTab::Messages, body);
    if let Err(error) = cx.require(Operation::Read, ResourceType::Topic, &header.name) {
        return Ok(framed(html! { section { (ui::error_text(&cx, &error)) } }).live().respond(&cx));
    }

    let current = current::section(&cx, &query).await;
    let outcome = match (query.selection(&cx, find(&cx)?, HTML_PAGE_BYTES), mode.download) {
        (Err(error), _) => Err(error),
        (Ok(_), Some(wanted)) => export::download(&cx, &query, &wanted).await.map_err(|error| Error {
            message: html! { b { (t!(cx, "Nothing was downloaded.")) } " " (error.message) },
            ..error
        }),
        (Ok(selection), None) if selection.filter.is_search() => {
            search(&cx, &header, &query, selection, &current).await
        }
        (Ok(selection), None) => list(&cx, &header, &query, selection, mode.follow.is_some()).await,
    };
    let failed = |error: Error| framed(html! { (form(&cx, &query, Some(&error))) (current) }).status(error.status);
    Ok(outcome.unwrap_or_else(|error| failed(error).respond(&cx)))
}

fn form(cx: &Context, query: &Query, error: Option<&Error>) -> Html {
    let input =
        |label, field, value: &Option<String>| ui::input(label, field, value.as_deref().unwrap_or_default(), error);
    let time = t!(cx, "Time ({zone})", zone = cx.zone());
    let starts = [
        ("newest", t!(cx, "Newest message")),
        ("time", time.clone()),
        ("offset", t!(cx, "Offset")),
        ("oldest", t!(cx, "Oldest message")),
    ];
    let formats = [
        ("automatic", t!(cx, "Automatic")),
        ("text", t!(cx, "Text")),
        ("json", html! { "JSON" }),
        ("hex", t!(cx, "Hex")),
        ("number", t!(cx, "Number")),
    ];

    let format = query.format.unwrap_or_default();
    let has_options = query.key.is_some() || query.partition.is_some() || format != Format::Automatic;
    html! {
        form.fields action=(urls::topic(cx.name())) {
            (input(t!(cx, "Search text"), "q", &query.q).kind("search").class("grow"))
            (ui::select(t!(cx, "Start at"), "start", starts[query.start() as usize].0, starts))
            (input(time, "time", &query.time).kind("datetime-local").attribute("step", 1).class("at time"))
            (input(t!(cx, "Offset"), "offset", &query.offset).numeric().attribute("size", 10).class("at offset"))
            button { (t!(cx, "Show messages")) }
            details open[has_options || current::has_lookups(cx)] {
                summary { (t!(cx, "More options")) }
                div.fields {
                    (input(t!(cx, "Exact key"), "key", &query.key))
                    (input(t!(cx, "Partition"), "partition", &query.partition).numeric().attribute("size", 5)
                        .attribute("placeholder", plain(&t!(cx, "all"))))
                    (ui::select(t!(cx, "Show values as"), "as", formats[format as usize].0, formats))
                }
            }
        }
        (ui::form_error(error))
    }
}

async fn list(
    cx: &Context,
    header: &Header,
    query: &Query,
    selection: Selection,
    wants_to_follow: bool,
) -> Result<Response> {
    let is_newest = selection.position == Position::End && selection.direction == Direction::Backward;
    let follows = wants_to_follow && is_newest;
    let (mut found, summary) = reading::read(cx, selection.clone()).await?;
    // The way back keeps the order of the list.
    if (selection.direction == Direction::Backward) != (query.start() == Start::Newest) {
        found.reverse();
    }

    let rows = Rows::new(query, &selection);
    let count = match found.len() {
        count if is_newest && summary.next.is_some() => tn!(cx, count, "Newest message", "Newest {n} messages"),
        count => tn!(cx, count, "{n} message", "{n} messages"),
    };
    let newest = ["start", "time", "offset", "before", "after", "follow"].into_iter().fold(cx.here(), Url::without);
    let body = html! {
        (form(cx, query, None))
        section #list data-live[follows || found.is_empty()] {
            p.row {
                span #count { (count) } " "
                @if follows { a href=(newest) { (t!(cx, "Stop following")) } }
                @else { a href=(newest.with("follow", "yes")) { (t!(cx, "Follow new messages")) } }
                @if !found.is_empty() { " " (download_link(cx, &selection, &Vec::from_iter(found.iter().map(place)))) }
            }
            (undecoded_note(cx, &header.name, if rows.is_single { None } else { summary.undecoded.as_deref() }))
            @if follows || !found.is_empty() {
                table #messages { (Rows::head(cx)) tbody { @for message in &found { (rows.row(cx, message)) } } }
            }
            div #rest { (list_end(cx, header, &selection, &found, &summary)) }
        }
    };

    let page = still_page(cx, header, TopicTab::Messages, body);
    let is_missing = rows.is_single && found.is_empty() && summary.unavailable.is_empty() && !summary.timed_out;
    let page = if is_missing { page.status(StatusCode::NOT_FOUND) } else { page };
    let page = if follows {
        page.live_every(1)
    } else if is_newest {
        page.live()
    } else {
        page
    };
    Ok(page.respond(cx))
}

fn place(found: &FoundMessage) -> Place {
    (found.partition, found.offset)
}

/// Returns the address of this list or search, at its start.
fn first_page(cx: &Context) -> Url {
    cx.here().without("follow").without("before").without("after")
}

fn download_link(cx: &Context, selection: &Selection, places: &[Place]) -> Html {
    let url = first_page(cx).with("download", export::encode(selection.topic.id, places));
    html! { a href=(url) { (t!(cx, "Download as JSON")) } }
}

pub(super) fn missing_text(cx: &Context, partition: i32, offset: i64) -> Html {
    t!(
        cx,
        "Partition {partition} has no message at offset {offset}. The message was deleted or erased, does not exist yet, or is a transaction marker.",
        partition = partition,
        offset = cx.count(offset)
    )
}

fn list_end(cx: &Context, header: &Header, selection: &Selection, found: &[FoundMessage], summary: &Summary) -> Html {
    let is_empty = found.is_empty() && summary.unavailable.is_empty() && summary.next.is_none();
    let may_produce = !header.internal
        && accepts_producers(cx, &header.name)
        && ui::obstacle(cx, &[(Operation::Write, ResourceType::Topic, &header.name)]).is_none();
    html! {
        (unavailable_note(cx, summary))
        @match (&selection.position, selection.partition) {
            (Position::Exactly(offset), Some(partition)) => {
                @if is_empty { p { (missing_text(cx, partition, *offset)) } }
                p.pages { a href=(cx.here().with("start", "offset")) { (t!(cx, "Show the messages from this offset")) } }
            }
            (Position::End, None) if is_empty => p {
                (t!(cx, "Topic {topic} has no messages.", topic = name(&header.name)))
                @if may_produce { " " a href=(urls::topic(&header.name).join("produce")) { (t!(cx, "Produce message")) } }
            },
            (Position::End, Some(partition)) if is_empty => p { (t!(cx, "Partition {partition} has no messages.", partition = partition)) },
            _ if is_empty => p { (t!(cx, "There are no messages from this point on.")) },
            _ => {}
        }
        @if summary.timed_out { p { (t!(cx, "Reading stopped after 10 seconds, so this page is incomplete.")) } }
        (page_links(cx, selection, summary, [t!(cx, "Older messages"), t!(cx, "Newer messages")]))
    }
}

fn unavailable_note(cx: &Context, summary: &Summary) -> Html {
    html! {
        @if !summary.unavailable.is_empty() {
            p.note.warning { b { (t!(cx, "Messages are missing on this page.")) } (reasons(cx, &summary.unavailable)) }
        }
    }
}

fn page_links(cx: &Context, selection: &Selection, summary: &Summary, [older, newer]: [Html; 2]) -> Html {
    let (before, after) = match selection.direction {
        Direction::Backward => (&summary.next, &summary.previous),
        Direction::Forward => (&summary.previous, &summary.next),
    };
    html! {
        @if before.is_some() || after.is_some() {
            p.row {
                @if let Some(cursor) = before { a href=(first_page(cx).with("before", cursor)) { (older) } " " }
                @if let Some(cursor) = after { a href=(first_page(cx).with("after", cursor)) { (newer) } }
            }
        }
    }
}

/// Sends the rows as the search finds them. The page does not update itself, because each update would repeat the
/// search.
async fn search(
    cx: &Context,
    header: &Header,
    query: &Query,
    selection: Selection,
    current: &Html,
) -> Result<Response> {
    let events = reading::start(cx, selection.clone()).await?;
    let results = Results {
        cx: cx.clone(),
        query: query.clone(),
        rows: Rows::new(query, &selection),
        selection,
        places: Vec::new(),
    };
    let parts = stream::unfold(Some((events, results)), |state| async move {
        let (mut events, mut results) = state?;
        loop {
            match events.recv().await {
                Some(Event::Messages(found)) if found.is_empty() => {}
                Some(Event::Messages(found)) => return Some((results.rows(&found), Some((events, results)))),
                Some(Event::End(summary)) => return Some((results.end(Some(&summary)), None)),
                None => return Some((results.end(None), None)),
            }
        }
    });

    let body = html! {
        (form(cx, query, None))
        (current)
        (Html::from_already_escaped_const("<section>"))
        @if query.key.is_some() {
            h2 { (t!(cx, "History of the key")) }
            @if is_compacted(cx, &header.name) && !current::keeps_history(cx, &header.name) {
                p { small { (t!(cx, "Compaction removes older values of a key, so they can be missing here. The setting `min.compaction.lag.ms` keeps them longer.")) } }
            }
        }
        p.searching role="status" { (t!(cx, "Searching for at most 10 seconds.")) }
    };
    Ok(still_page(cx, header, TopicTab::Messages, body).stream(cx, parts))
}

/// The part of a search page that follows the form. Its fragments open and close the table.
struct Results {
    cx: Context,
    query: Query,
    selection: Selection,
    rows: Rows,
    places: Vec<Place>,
}

impl Results {
    fn rows(&mut self, found: &[FoundMessage]) -> Html {
        let is_first = self.places.is_empty();
        self.places.extend(found.iter().map(place));
        html! {
            @if is_first {
                (Html::from_already_escaped_const(r#"<table id="messages">"#))
                (Rows::head(&self.cx))
                (Html::from_already_escaped_const("<tbody>"))
            }
            @for message in found { (self.rows.row(&self.cx, message)) }
        }
    }

    fn end(&self, summary: Option<&Summary>) -> Html {
        html! {
            @if !self.places.is_empty() { (Html::from_already_escaped_const("</tbody></table>")) }
            div #rest { @if let Some(summary) = summary { (self.outcome(summary)) } @else { p { (reading::busy(&self.cx).message) } } }
            (Html::from_already_escaped_const("</section>"))
        }
    }

    fn outcome(&self, summary: &Summary) -> Html {
        let cx = &self.cx;
        let selection = &self.selection;
        let all = match self.query.start() {
            Start::Newest | Start::Oldest => t!(cx, "Download all matches"),
            Start::Time | Start::Offset => t!(cx, "Download all matches from the chosen start on"),
        };
        html! {
            (unavailable_note(cx, summary))
            (undecoded_note(cx, cx.name(), summary.undecoded.as_deref()))
            p { (self.statement(summary)) }
            (page_links(cx, selection, summary, [t!(cx, "Search older messages"), t!(cx, "Search newer messages")]))
            p.row {
                @if !self.places.is_empty() { (download_link(cx, selection, &self.places)) " " }
                @if summary.next.is_some() || summary.previous.is_some() { a href=(first_page(cx).with("download", export::ALL)) { (all) } }
            }
        }
    }

    fn statement(&self, summary: &Summary) -> Html {
        let cx = &self.cx;
        let selection = &self.selection;
        let searched = summary.searched;
        let found = self.places.len();
        let is_whole = selection.position == Position::End && summary.next.is_none() && summary.unavailable.is_empty();
        let reached = summary.reached_ms.map(|ms| cx.time(ms, Precision::Minute));

        match (reached, &self.query) {
            (Some(time), _) if selection.direction == Direction::Backward => {
                tn!(
                    cx,
                    searched,
                    "Searched {n} message, back to {time}. {found} found.",
                    "Searched {n} messages, back to {time}. {found} found.",
                    time = time,
                    found = found
                )
            }
            (Some(time), _) => {
                tn!(
                    cx,
                    searched,
                    "Searched {n} message, up to {time}. {found} found.",
                    "Searched {n} messages, up to {time}. {found} found.",
                    time = time,
                    found = found
                )
            }
            (None, Query { q: Some(text), .. })
                if is_whole && found == 0 && selection.partition.is_none() && self.query.key.is_none() =>
            {
                tn!(
                    cx,
                    searched,
                    "No message of {topic} contains “{text}”. Searched {n} message.",
                    "No message of {topic} contains “{text}”. Searched all {n} messages.",
                    topic = name(&selection.topic.name),
                    text = name(text)
                )
            }
            _ => tn!(
                cx,
                searched,
                "Searched {n} message. {found} found.",
                "Searched {n} messages. {found} found.",
                found = found
            ),
        }
    }
}
