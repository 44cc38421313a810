//! The rows of the table of messages.

use std::ops::Range;

use protocol::ledger::{is_id_key, is_reserved_key};
use protocol::records::BatchError;
use protocol::view::is_progress_key;

use super::Query;
use super::content::{Format, indented};
use super::found::{Excerpt, FoundMessage, Transaction, is_expiry};
use super::reading::{Position, Selection};
use crate::prelude::*;
use crate::schemas::registry_hint;
use crate::topics::put::{accepts_producers, has_puts};
use crate::ui::Colored;

/// The characters of a value in its closed row, and of a key or a header.
const LINE_CHARACTERS_MAX: usize = 200;
/// The characters that precede a match in a closed row, if the match would be out of sight.
const LEAD_CHARACTERS: usize = 30;
/// A text has at most this many highlighted matches.
const MARKS_MAX: usize = 20;

/// The way in which a page shows its messages.
pub(super) struct Rows {
    topic: Url,
    format: Format,
    /// The text to highlight.
    text: Option<String>,
    /// Whether the page has one message, which is open.
    pub is_single: bool,
    /// Whether a row has the links that produce or erase its message.
    offers_changes: bool,
}

/// Returns a table with one open message of the topic in the address.
pub(crate) fn table_of_one(cx: &Context, found: &FoundMessage) -> Html {
    let topic = urls::topic(cx.name());
    let format = Format::Automatic;
    let rows = Rows { topic, format, text: None, is_single: true, offers_changes: false };
    html! { table #messages { (Rows::head(cx)) tbody { (rows.row(cx, found)) } } }
}

/// Returns a closed message without a table, which would stop the updates of the part around it.
pub(super) fn card(cx: &Context, topic: &str, found: &FoundMessage) -> Html {
    let topic = urls::topic(topic);
    let format = Format::Automatic;
    let rows = Rows { topic, format, text: None, is_single: false, offers_changes: false };
    html! { div.record { p.more { (rows.place(cx, found)) } (rows.details(cx, found)) } }
}

/// Returns the row of a key's value in the topic of the address. `url` is the page of the key.
pub(super) fn value_row(cx: &Context, found: &FoundMessage, url: Option<Url>) -> Html {
    let key = of_values(cx).short(cx, found.key.as_ref());
    html! { tr { td { @if let Some(url) = url { a href=(url) { (key) } } @else { (key) } } (value_cell(cx, found)) } }
}

pub(super) fn value_cell(cx: &Context, found: &FoundMessage) -> Html {
    html! { td.value { (of_values(cx).details(cx, found)) } }
}

fn of_values(cx: &Context) -> Rows {
    Rows {
        topic: urls::topic(cx.name()),
        format: Format::Automatic,
        text: None,
        is_single: false,
        offers_changes: false,
    }
}

impl Rows {
    pub fn new(query: &Query, selection: &Selection) -> Rows {
        Rows {
            topic: urls::topic(&selection.topic.name),
            format: query.format.unwrap_or_default(),
            text: query.q.clone(),
            is_single: matches!(selection.position, Position::Exactly(_)) && selection.partition.is_some(),
            offers_changes: !super::is_internal(&selection.topic.name),
        }
    }

    pub fn head(cx: &Context) -> Html {
        html! {
            thead { tr {
                th scope="col" { (t!(cx, "Time ({zone})", zone = cx.zone())) }
                th.n scope="col" { (t!(cx, "Partition")) }
                th.n scope="col" { (t!(cx, "Offset")) }
                th scope="col" { (t!(cx, "Key")) }
                th scope="col" { (t!(cx, "Value")) }
            } }
        }
    }

    pub fn row(&self, cx: &Context, found: &FoundMessage) -> Html {
        html! {
            tr id={ "message-" (found.partition) "-" (found.offset) } {
                @if let Some(ms) = found.timestamp() { td { (cx.time(ms, Precision::Millisecond)) } } @else { td.quiet { (t!(cx, "no timestamp")) } }
                td.n { (found.partition) }
                td.n { (cx.count(found.offset)) }
                @if let Some(text) = unreadable_text(cx, found) {
                    td.quiet { (cx.unknown()) }
                    td.value.warning { (text) }
                } @else {
                    td { (self.short(cx, found.key.as_ref())) }
                    td.value { (self.details(cx, found)) }
                }
            }
        }
    }

    /// Returns a key, or a part of a header, on one line.
    fn short(&self, cx: &Context, excerpt: Option<&Excerpt>) -> Html {
        let format = if self.format == Format::Text { Format::Text } else { Format::Automatic };
        match excerpt {
            None => html! { span.quiet { (t!(cx, "none")) } },
            Some(excerpt) if excerpt.size == 0 && excerpt.bytes.is_empty() => {
                html! { span.quiet { (t!(cx, "empty")) } }
            }
            Some(excerpt) if is_reserved_key(&excerpt.bytes) => self.line(&columns::key::escape(&excerpt.bytes)),
            Some(excerpt) => self.line(&excerpt.shown(format).0),
        }
    }

    fn line(&self, text: &str) -> Html {
        let part = line_of(text, self.text.as_deref());
        let shown = self.marked(&text.replace(['\n', '\r', '\t'], " "), part.clone());
        html! { code { @if part.start > 0 { "…" } (shown) @if part.end < text.len() { "…" } } }
    }

    /// Shows a part of a text, with the colors of JSON and the matches of the search.
    fn marked(&self, text: &str, part: Range<usize>) -> Html {
        let colored = if self.format == Format::Text { Colored::plain(text) } else { Colored::json(text) };
        let Some(wanted) = self.text.as_deref() else { return colored.part(part) };
        let gaps = text[part.clone()].splitn(MARKS_MAX + 1, wanted).scan(part.start, |start, gap| {
            let range = *start..*start + gap.len();
            *start = range.end + wanted.len();
            Some(range)
        });
        html! { @for (index, gap) in gaps.enumerate() { @if index > 0 { mark { (visible(wanted)) } } (colored.part(gap)) } }
    }

    fn details(&self, cx: &Context, found: &FoundMessage) -> Html {
        let is_json = matches!(self.format, Format::Automatic | Format::Json);
        let value = found.value.as_ref().filter(|value| !value.bytes.is_empty());
        let framed = if is_json { value.and_then(Excerpt::framed_json) } else { None };
        let (schema, json) = framed.unzip();
        let shown = json.map(|json| (json, false)).or_else(|| value.map(|value| value.shown(self.format)));
        html! {
            details open[self.is_single] {
                summary {
                    @match found.transaction {
                        Some(Transaction::Aborted) => { span.warning { (t!(cx, "aborted")) } " " }
                        Some(Transaction::Pending) => { span.warning { (t!(cx, "pending")) } " " }
                        Some(Transaction::Unknown) => { span.warning { (t!(cx, "outcome unknown")) } " " }
                        _ => {}
                    }
                    @if lacks_schema(&found.key) { span.warning { (t!(cx, "key lacks the schema")) } " " }
                    @if lacks_schema(&found.value) { span.warning { (t!(cx, "lacks the schema")) } " " }
                    @if let Some(id) = schema { span.quiet { (t!(cx, "schema {id}", id = id.to_string())) } " " }
                    @match &shown {
                        Some((text, is_hex)) => { @if *is_hex { span.quiet { (t!(cx, "hex")) } " " } (self.line(text)) }
                        None if found.value.is_some() => span.quiet { (t!(cx, "empty")) },
                        None => span.quiet { (tombstone_text(cx, found)) },
                    }
                }
                @if let Some((text, _)) = &shown {
                    @let text = is_json.then(|| indented(text)).flatten().unwrap_or_else(|| text.replace("\r\n", "\n"));
                    pre { code { (self.marked(&text, 0..text.len())) } }
                }
                p.more { @for (index, fact) in self.facts(cx, found).iter().enumerate() { @if index > 0 { ", " } (fact) } }
                (notes(cx, found))
                p { (self.links(cx, found)) }
            }
        }
    }

    fn place(&self, cx: &Context, found: &FoundMessage) -> Html {
        t!(
            cx,
            "Partition {partition}, offset {offset}, key {key}",
            partition = found.partition,
            offset = cx.count(found.offset),
            key = self.short(cx, found.key.as_ref())
        )
    }

    fn facts(&self, cx: &Context, found: &FoundMessage) -> Vec<Html> {
        let mut facts = vec![self.place(cx, found)];
        facts.extend(found.value.as_ref().map(|value| tn!(cx, value.size, "{n} byte", "{n} bytes")));
        let [key, value] = [&found.key, &found.value].map(|field| Some(field.as_ref()?.decoded_with()?.to_string()));
        facts.extend(key.map(|id| t!(cx, "key with [schema {id}](url)", id = id, url = urls::schema(&id))));
        facts.extend(value.map(|id| t!(cx, "value with [schema {id}](url)", id = id, url = urls::schema(&id))));
        facts.extend(found.compression.map(|compression| html! { (compression.name()) }));
        if found.transaction == Some(Transaction::Committed) {
            facts.push(t!(cx, "committed transaction"));
        }

        let header = |(key, value): &(Excerpt, Option<Excerpt>)| {
            t!(cx, "header {key}: {value}", key = self.short(cx, Some(key)), value = self.short(cx, value.as_ref()))
        };
        let has_note = expiry_note(cx, found).is_some();
        facts.extend(found.headers.iter().filter(|it| !(has_note && is_expiry(it))).map(header));
        let omitted = found.header_count - found.headers.len();
        if omitted > 0 {
            facts.push(tn!(cx, omitted, "{n} more header", "{n} more headers"));
        }
        facts
    }

    fn links(&self, cx: &Context, found: &FoundMessage) -> Html {
        let at = |url: Url| url.with("partition", found.partition).with("offset", found.offset);
        let url = at(self.topic.clone());
        let may = |operation| {
            self.offers_changes && !cx.is_readonly() && cx.allows(operation, ResourceType::Topic, cx.name())
        };
        html! {
            a href=(url) { (t!(cx, "Link to message")) }
            @if may(Operation::Write) && accepts_producers(cx, cx.name()) { " " a href=(super::current::produce_url(cx, found, self.format)) { (t!(cx, "Produce again")) } }
            @if found.value.is_some() { " " a href=(url.clone().with("raw", "value")) { (t!(cx, "Download value")) } }
            @if found.key.as_ref().is_some_and(|key| key.size > LINE_CHARACTERS_MAX || key.schema.is_some() || key.readable().is_none()) {
                " " a href=(url.with("raw", "key")) { (t!(cx, "Download key")) }
            }
            @if may(Operation::Delete) { " " a href=(at(self.topic.clone().join("erase"))) { (t!(cx, "Erase message")) } }
        }
    }
}

fn tombstone_text(cx: &Context, found: &FoundMessage) -> Html {
    match &found.key {
        Some(key) if is_id_key(&key.bytes) => t!(cx, "remembers the id of a put, and deletes nothing"),
        Some(key) if is_progress_key(&key.bytes) => t!(cx, "notes the progress of the view, and deletes nothing"),
        _ => t!(cx, "tombstone (no value)"),
    }
}

fn expiry_note(cx: &Context, found: &FoundMessage) -> Option<Html> {
    let expiry = found.expiry().filter(|_| has_puts(cx, cx.name()))?;
    let time = cx.iso(expiry.deadline_ms);
    Some(html! {
        (t!(cx, "The expiry at {time} writes this, unless the key changes before:", time = time))
        @for write in &expiry.writes { " " code { (name(write)) } }
    })
}

fn lacks_schema(field: &Option<Excerpt>) -> bool {
    field.as_ref().is_some_and(|field| field.lacks_schema)
}

pub(super) fn notes(cx: &Context, found: &FoundMessage) -> Html {
    let [key, value] = [&found.key, &found.value].map(|field| field.as_ref()?.decoding_error.as_ref());
    html! {
        @if let Some(note) = expiry_note(cx, found) { p.more { (note) } }
        @if lacks_schema(&found.key) || lacks_schema(&found.value) {
            p.more { (t!(cx, "The topic has a schema, but this message was written without it. Consumers that use the schema fail on this message.")) }
        }
        @if key.or(value).is_some() {
            p.more {
                @if let Some(why) = key { (t!(cx, "The key seems to have a schema id, but is not decoded: {reason}.", reason = why)) " " }
                @if let Some(why) = value { (t!(cx, "The value seems to have a schema id, but is not decoded: {reason}.", reason = why)) " " }
                (registry_hint(cx))
            }
        }
        @if let Some(value) = found.value.as_ref().filter(|value| value.is_cut) {
            p.more { (t!(cx, "This page shows the first {size} of the value. The download has all bytes.", size = cx.bytes(value.bytes.len()))) }
        }
        @match found.transaction {
            Some(Transaction::Aborted) => p.more { (t!(cx, "The transaction was aborted. Consumers with `isolation.level=read_committed` skip this message.")) },
            Some(Transaction::Pending) => p.more { (t!(cx, "This transaction or an earlier transaction is open. Consumers with `isolation.level=read_committed` wait for its end.")) },
            Some(Transaction::Unknown) => p.more { (t!(cx, "A damaged batch precedes this message, so the outcome of its transaction is unknown.")) },
            _ => {}
        }
    }
}

/// Explains an entry that stands for an unreadable batch.
pub(super) fn unreadable_text(cx: &Context, found: &FoundMessage) -> Option<Html> {
    let (last, error) = found.unreadable.as_ref()?;
    let first = cx.count(found.offset);
    let last = cx.count(*last);
    Some(match error {
        BatchError::TooLarge { max_bytes } => t!(
            cx,
            "The batch with offsets {first} to {last} has more than {size} after decompression. Read it with `yeoul console-consumer`.",
            first = first,
            last = last,
            size = cx.bytes(*max_bytes)
        ),
        error => t!(
            cx,
            "The batch with offsets {first} to {last} is damaged: {reason}.",
            first = first,
            last = last,
            reason = error.to_string()
        ),
    })
}

/// Returns the part of a text that its closed row shows.
fn line_of(text: &str, wanted: Option<&str>) -> Range<usize> {
    let before = &text[..wanted.and_then(|wanted| text.find(wanted)).unwrap_or(0)];
    let is_far = before.chars().nth(2 * LEAD_CHARACTERS).is_some();
    let start = if is_far { before.char_indices().nth_back(LEAD_CHARACTERS - 1).map_or(0, |(at, _)| at) } else { 0 };
    let end = text[start..].char_indices().nth(LINE_CHARACTERS_MAX).map_or(text.len(), |(at, _)| start + at);
    start..end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_row_shows_a_match_that_is_far_from_the_start() {
        let text = format!("{}needle{}", "울".repeat(300), "산".repeat(300));
        let expected = format!("{}needle{}", "울".repeat(30), "산".repeat(164));
        assert_eq!(&text[line_of(&text, Some("needle"))], expected);
        assert_eq!(line_of("a needle", Some("needle")), 0..8);
    }
}
