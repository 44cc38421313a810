//! The change events of Debezium: `{"op": …, "after": …}`, or the flat rows that its transform `ExtractNewRecordState`
//! makes of them.

use std::ops::Range;

use crate::json::{Document, Kind, Token};

const NO_EVENT: &str =
    "the value is not a change event of Debezium with `op` and the object `after`. Check yeoul.table.envelope";
/// The row of a Connect envelope with a null payload. Older versions of Connect write tombstones in this way.
pub(crate) const NULL_PAYLOAD: &str = r#"{"payload":null}"#;

/// What a record does to a table with the newest row of each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Adds or replaces the key's row.
    Put,
    /// Deletes the key's row.
    Delete,
    /// Deletes all rows.
    Truncate,
}

/// Returns where a value of Debezium's `CloudEventsConverter` has the text of its event.
pub(crate) fn cloud_event_data(value: &Document) -> Option<Range<usize>> {
    value.member(0, "specversion")?;
    let data = value.token(value.member(0, "data")?);
    (data.kind == Kind::Object).then_some(data.start..data.end)
}

fn has_object(value: &Document, name: &str) -> bool {
    value.member(0, name).is_some_and(|index| value.token(index).kind == Kind::Object)
}

/// A flat row can have a column `op`. An event in an unknown wrapper, such as Apicurio's JSON, must not pass for a row.
fn is_flat(value: &Document) -> bool {
    let has = |name| value.member(0, name).is_some();
    let is_object = |name| has_object(value, name);
    let has_only_one_field = value.members(0).nth(1).is_none();
    // Connect's transform `Flatten` joins the names, but keeps the whole event.
    let has_source =
        || is_object("source") || has("source.connector") || (has("source_connector") && has("source_version"));
    let is_event = has("op") && (has("after") || has("before") || has_source() || has_only_one_field);
    let is_wrapped = || has("iodebeziumop") || is_object("payload") || value.source(0) == NULL_PAYLOAD;
    !is_event && !is_object("after") && !is_object("before") && !is_wrapped()
}

/// Whether the transform has made this row of a delete event. A further transform can cast its mark to a boolean.
pub(crate) fn is_marked_deleted(row: &Document) -> bool {
    row.member(0, "__deleted").is_some_and(|index| row.text(index) == "true")
}

/// Returns the row of an event, which is empty unless the effect is `Put`.
pub(crate) fn open<'a>(
    event: Document<'a>,
    tokens: &'a mut Vec<Token>,
) -> Result<(Document<'a>, Effect), &'static str> {
    if is_flat(&event) {
        return Ok((event, Effect::Put));
    }

    let effect = match event.member(0, "op").map(|index| event.text(index)).as_deref() {
        Some("c" | "u" | "r") => return Ok((after(event, tokens).ok_or(NO_EVENT)?, Effect::Put)),
        Some("d") => Effect::Delete,
        Some("t") => Effect::Truncate,
        // The data of a CloudEvent has no `op`.
        None if has_object(&event, "after") => return Ok((after(event, tokens).ok_or(NO_EVENT)?, Effect::Put)),
        None if has_object(&event, "before") => Effect::Delete,
        _ if event.source(0) == NULL_PAYLOAD => Effect::Delete,
        _ => return Err(NO_EVENT),
    };
    Ok((Document::parse(b"{}", tokens)?, effect))
}

/// Returns the object `after` as a document, with the types that the event's schema gave it. A flat row stays whole.
pub(crate) fn after<'a>(event: Document<'a>, tokens: &'a mut Vec<Token>) -> Option<Document<'a>> {
    if is_flat(&event) {
        return Some(event);
    }
    let index = event.member(0, "after").filter(|index| event.token(*index).kind == Kind::Object)?;
    let own = &event.tokens[index..event.token(index).next as usize];
    tokens.clear();
    tokens.extend(own.iter().map(|token| Token { next: token.next - index as u32, ..*token }));
    Some(Document { text: event.text, tokens })
}
