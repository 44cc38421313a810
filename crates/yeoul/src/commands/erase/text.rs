//! The output of `yeoul erase` (pure). Keys, values, reasons and names come from other users, so they are escaped.

use admin::erasure::{Erasure, Kind, Place, Receipt, Selected, Selection, State, WARNING, names};
use client::erasure::utc;
use protocol::Uuid;
use protocol::messages::ErasureEntry;
use serde::Serialize;
use text::printable;
use yeoul_tools::terminal::columns::{aligned, or_missing};
use yeoul_tools::terminal::units::counted;

/// It has no command to copy, because disabling the feature drops all receipts.
pub const RAISED_FEATURE: &str = "This first erasure has raised the feature yeoul.erasure.version. \
    Apache Kafka nodes can join only after you disable it: see docs/how-to/operate/erasure.md.";
const ROWS_MAX: usize = 1000;

/// A selected record.
#[derive(Serialize)]
pub struct Row<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    kind: &'static str,
    key: Option<&'a str>,
    value: Option<&'a str>,
}

/// Returns the number of selected records, and the first of them.
pub fn selected(selections: &[Selection], with_contents: bool) -> (usize, Vec<Row<'_>>) {
    let all = || selections.iter().flat_map(|it| it.named().map(move |record| row(&it.topic, record, with_contents)));
    (all().count(), all().take(ROWS_MAX).collect())
}

fn row<'a>(topic: &'a str, record: &'a Selected, with_contents: bool) -> Row<'a> {
    let kind = match record.kind {
        Kind::Committed => "record",
        Kind::Tombstone => "tombstone",
        Kind::Aborted => "aborted",
        Kind::Open => "open transaction",
        Kind::NotInLog | Kind::Replaced | Kind::Unseen => "not in the log",
    };

    let ErasureEntry { partition, offset, timestamp, .. } = record.entry;
    let excerpt = if with_contents { record.excerpt.as_ref() } else { None };
    let (key, value) = excerpt.map(|it| (it.key.as_deref(), it.value.as_deref())).unwrap_or_default();
    Row { topic, partition, offset, timestamp, kind, key, value }
}

pub fn preview(records: usize, rows: &[Row], notices: &[String]) -> String {
    let cells = |row: &Row| {
        let key = or_missing(row.key.map(printable));
        let value = or_missing(row.value.map(printable));
        let time = or_missing(utc(row.timestamp));
        let partition = row.partition.to_string();
        let offset = row.offset.to_string();
        vec![row.topic.to_owned(), partition, offset, time, row.kind.to_owned(), key, value]
    };

    let mut titles = vec!["TOPIC", "PARTITION", "OFFSET", "TIMESTAMP", "KIND"];
    if rows.iter().any(|row| row.key.or(row.value).is_some()) {
        titles.extend(["KEY", "VALUE"]);
    }
    let table = aligned(titles, rows.iter().map(cells));

    let summary = match records {
        0 => "Selected 0 records: no record in the log matches. If you expected one, check for a typo.".to_owned(),
        1..=ROWS_MAX => format!("{table}\nSelected {}.", counted(records, "record")),
        _ => format!("{table}\nSelected {records} records. These are the first {ROWS_MAX}."),
    };
    notices.iter().fold(summary, |text, notice| text + "\n" + &text::escaped(notice))
}

/// Returns a warning for each expiry that the erasure cancels. Its writes have keys and values.
pub fn expiries(selection: &Selection, with_contents: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    for expiry in &selection.ledger.expiries {
        let place = format!("{}-0 offset {}", selection.topic, expiry.offset);
        let deadline = or_missing(utc(expiry.deadline_ms));
        let writes = if with_contents { expiry.writes.join("; ") } else { counted(expiry.writes.len(), "write") };
        warnings.push(format!("{WARNING}the erasure cancels the expiry of {place}, due {deadline}: {writes}."));
    }
    warnings
}

pub fn incomplete(id: Uuid, copy_topics: &[String]) -> String {
    let topics = names(copy_topics.to_vec()).unwrap_or_else(|| "a topic that you may not describe".to_owned());
    format!("Erasure {id} has not covered the skipped records or dead letters in {topics}. Erase there too.")
}

pub fn erasure(Erasure { id, topic, state, records, is_earlier, .. }: &Erasure, flags: &str) -> String {
    let records = if *records == 0 { "a key in the removed offsets".to_owned() } else { counted(*records, "record") };
    let line = if *is_earlier {
        format!(
            "The earlier erasure {id} is {state}, for {records} of `{topic}`. It can concern other records than yours."
        )
    } else {
        format!("Erasure {id} is accepted, for {records} of `{topic}`.")
    };
    format!("{line} Its receipt:\n  yeoul erase{flags} --status {id}")
}

/// The command that deletes a table. A lake or a controller of any version writes the obstacle, but each advice to
/// delete a table must name this command, whatever its other words are.
const DROP_COMMAND: &str = "yeoul lake drop";

/// Returns the state of an erasure, and a line for each place that has not erased.
/// Only an overdue one gets advice that deletes a table.
pub fn progress(receipt: &Receipt, is_overdue: bool) -> String {
    let line = |place: &Place| {
        let id = place.node_id.map(|id| id.to_string()).or_else(|| place.view.as_deref().map(printable));
        let name = id.map_or(place.kind.to_owned(), |id| format!("{} {id}", place.kind));
        let obstacle = place.obstacle.clone().unwrap_or(place.state.to_string()).replace(char::is_control, " ");
        let sentences = obstacle.split_inclusive(". ").take_while(|it| is_overdue || !it.contains(DROP_COMMAND));
        format!("\n  {name}: {}", String::from_iter(sentences).trim_end())
    };

    let copies = names(receipt.dead_letter_topics.clone()).map(|topics| format!(" Copies can remain in {topics}."));
    let open: Vec<String> = receipt.places.iter().filter(|place| place.state != State::Erased).map(line).collect();
    let done = receipt.places.len() - open.len();
    let all = counted(receipt.places.len(), "place");
    format!(
        "Erasure {} is {}: erased in {done} of {all}.{}{}",
        receipt.id,
        receipt.state,
        copies.unwrap_or_default(),
        open.concat()
    )
}

pub fn list(receipts: &[Receipt]) -> String {
    let cells = |it: &Receipt| {
        let time = or_missing(utc(it.requested_ms));
        let reason = or_missing((!it.reason.is_empty()).then(|| printable(&it.reason)));
        // A complete erasure can have places that are not checked.
        let erased = it.places.iter().filter(|place| place.state == State::Erased).count();
        let state = it.state.to_string();
        let places = format!("{erased}/{}", it.places.len());
        let records = it.records.to_string();
        let user = printable(&it.principal);
        vec![it.id.clone(), it.topic.clone(), state, places, records, time, user, reason]
    };

    let table = aligned(
        ["ID", "TOPIC", "STATE", "PLACES", "RECORDS", "REQUESTED", "USER", "REASON"],
        receipts.iter().map(cells),
    );
    if receipts.is_empty() {
        return "There are no erasures that you may see.".to_owned();
    }

    let copies = receipts.iter().filter_map(|it| {
        Some(format!("\nErasure {} does not cover the copies in {}.", it.id, names(it.dead_letter_topics.clone())?))
    });
    table.trim_end().to_owned() + &String::from_iter(copies)
}

#[cfg(test)]
mod tests {
    use admin::erasure::Excerpt;
    use protocol::messages::{DescribedErasure, ErasurePlace};

    use super::*;

    #[test]
    fn only_an_overdue_erasure_gets_the_advice_to_drop_its_table() {
        let obstacle = "The lake has not confirmed yet. If it is gone, run `yeoul lake drop --execute`.".to_owned();
        let places = vec![ErasurePlace { node_id: ErasurePlace::TABLE, obstacle, ..Default::default() }];
        let receipt = Receipt::new(&DescribedErasure { places, ..Default::default() }, "");
        assert!(progress(&receipt, false).ends_with("table: The lake has not confirmed yet."));
        assert!(progress(&receipt, true).contains("lake drop"));
    }

    #[test]
    fn only_a_preview_shows_contents_and_it_escapes_them() {
        let mut selections = [Selection::new("t", Uuid::ZERO, false, false, |_| None)];
        let excerpt = Some(Box::new(Excerpt { key: Some("\u{202e}".into()), value: Some("secret\x1b[2J\r".into()) }));
        selections[0].records.push(Selected { entry: ErasureEntry::default(), kind: Kind::Committed, excerpt });
        let text = |with_contents| preview(1, &selected(&selections, with_contents).1, &[]);
        assert!(text(true).contains("secret") && !text(true).contains(['\x1b', '\r', '\u{202e}']));
        assert!(!text(false).contains("secret"));
    }
}
