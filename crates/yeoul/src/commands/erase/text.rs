//! The output of `yeoul erase` (pure). Keys, values, reasons and names come from other users, so they are escaped.

use admin::erasure::{Kind, Place, Readers, Receipt, Selected, Selection, State};
use client::erasure::utc;
use protocol::Uuid;
use protocol::messages::ErasureEntry;
use serde::{Serialize, Serializer};
use text::printable;
use yeoul_tools::terminal::columns::{aligned, or_missing};
use yeoul_tools::terminal::units::counted;

use super::Erasure;

pub const WARNING: &str = "Warning: ";
/// It has no command to copy, because disabling the feature drops all receipts.
pub const RAISED_FEATURE: &str = "This first erasure has raised the feature yeoul.erasure.version. \
    Apache Kafka nodes can join only after you disable it: see docs/how-to/operate/erasure.md.";
pub const HIDDEN_TOPICS: &str = "The cluster can have topics that you may not describe. Ask a user with Read and Delete on all topics. \
     The kept copies of deleted topics need Describe on the cluster.";
const ROWS_MAX: usize = 1000;
const NAMES_MAX: usize = 10;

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

pub fn as_string<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

/// Makes the preview show the text that has selected a binary key.
pub fn name_binary_keys(selection: &mut Selection, given: &str) {
    let keys = selection.records.iter_mut().filter_map(|it| it.excerpt.as_mut()?.key.as_mut());
    let is_binary = |it: char| it.is_control() || it == char::REPLACEMENT_CHARACTER;
    for key in keys.filter(|key| key.contains(is_binary)) {
        given.clone_into(key);
    }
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

/// Returns the refusal for a timestamp that differs from the log's record.
/// Most often the input is wrong, and the receipt would mislead.
pub fn other_record(selection: &Selection) -> Option<String> {
    let ErasureEntry { partition, offset, .. } = selection.records.iter().find(|it| it.kind == Kind::Replaced)?.entry;
    Some(format!(
        "Topic `{}`, partition {partition}: offset {offset} has a record with another timestamp, or is out of range. Check that the file has the \
         milliseconds. If the table's row is from before a truncation, or from a deleted topic, add --reused-offsets.",
        selection.topic
    ))
}

/// Returns the summary of `--all-topics`. The `omitted` topics have removed offsets, but get no erasure.
pub fn searched(selections: &[Selection], omitted: Vec<String>) -> Vec<String> {
    let counts = selections.iter().map(|it| (&it.topic, it.named().count())).filter(|(_, count)| *count > 0);
    let mut lines = vec![format!("Searched {}.", counted(selections.len(), "topic"))];
    lines
        .extend(counts.map(|(topic, count)| format!("Topic `{topic}` has {} with the key.", counted(count, "record"))));
    lines.extend(names(omitted).map(|topics| {
        format!("No readable record has the key in these topics, but their disks and backups can still have removed records. To cover them, use --topic: {topics}.")
    }));
    lines
}

pub fn kept_copy(topic: &str, flags: &str) -> String {
    format!(
        "The store keeps an earlier copy of topic `{topic}`. Restore it and search again, or run \
         `yeoul backup purge{flags} --topic {topic}`."
    )
}

pub fn table_without_topic(topic: &str, flags: &str) -> String {
    format!(
        "The lake can have a table of the deleted topic `{topic}`. Delete it with `yeoul lake drop {topic} --execute`. \
         Then tell the cluster: `yeoul erase{flags} --topic {topic} --drop-receipts --forget-tables --execute`."
    )
}

pub fn hidden_copies(topic: &str) -> String {
    format!(
        "A topic that you may not describe has skipped records or dead letters of `{topic}`. \
         Ask a user with Read and Delete on all topics to repeat the command."
    )
}

pub fn doubtful_copies(copies: &Selection, places: Vec<(i32, i64)>, flags: &str) -> Option<String> {
    let topic = &copies.topic;
    let &(partition, offset) = places.first()?;
    let places = names(places.iter().map(|(partition, offset)| format!("{topic}-{partition} offset {offset}")))?;
    Some(format!(
        "These records can be copies, or come from elsewhere, and stay: {places}. Check each, and erase the copies: \
         `yeoul erase{flags} --topic {topic} --partition {partition} --offset {offset}`."
    ))
}

pub fn copies_in_table(topic: &str) -> String {
    format!(
        "The table of `{topic}` can have copies that its log has deleted. Find them with SQL, and erase them there with --offsets."
    )
}

pub fn unknown_originals(topic: &str) -> String {
    format!(
        "A selected record is no longer readable, so nothing identifies its skipped copies in `{topic}`. \
         Use --key, or find them with `yeoul sql` and erase them there."
    )
}

pub fn incomplete(id: Uuid, copy_topics: &[String]) -> String {
    let topics = names(copy_topics.to_vec()).unwrap_or_else(|| "a topic that you may not describe".to_owned());
    format!("Erasure {id} has not covered the skipped records or dead letters in {topics}. Erase there too.")
}

/// No client can read the records above the high watermark, or those that only a lagging replica has.
pub fn out_of_sync(selection: &Selection) -> Option<String> {
    let topic = &selection.topic;
    let partitions = names(selection.under_replicated.iter().map(|partition| format!("{topic}-{partition}")))?;
    Some(format!(
        "A replica of {partitions} is out of sync, so some records can be unreadable. \
         Repeat the command when all replicas are in sync."
    ))
}

/// Returns what the user must know before the erasure.
pub fn notices(selection: &Selection, readers: &Readers) -> Vec<String> {
    let topic = &selection.topic;
    let place = |(partition, offset)| format!("{}-{partition} offset {offset}", selection.topic);
    let of_kind = |kind| {
        selection.records.iter().filter(move |it| it.kind == kind).map(|it| (it.entry.partition, it.entry.offset))
    };
    let has_unseen = of_kind(Kind::Unseen).next().is_some();

    let notices = [
        names(selection.missing.iter().copied().map(place)).map(|offsets| {
            format!(
                "{WARNING}no record is left at {offsets}: an erasure or compaction has removed it. After compaction, a follower \
                 or the table can still have it. To cover them, use --key, or --offsets with the column _timestamp."
            )
        }),
        names(of_kind(Kind::NotInLog).map(place)).map(|offsets| {
            format!(
                "{WARNING}the log has no record at {offsets}, so the command cannot check your timestamps. \
                 A copy with another timestamp stays. Check that the file has the milliseconds, and belongs to this topic."
            )
        }),
        names(of_kind(Kind::Replaced).map(place)).map(|offsets| {
            format!("{WARNING}the record at {offsets} has another timestamp, and stays, or the log ends before it. Only a row of the table with your timestamp is erased.")
        }),
        selection.named().any(|it| it.kind != Kind::Replaced && !it.entry.key_hash.is_zero()).then(|| {
            format!("Topic `{topic}` is compacted, so the older values of these keys are erased too. Newer values stay. No tombstone is written.")
        }),
        has_unseen.then(|| {
            format!("The erasure also covers the key in offsets that the leaders of `{topic}` have removed. Old segments, followers and the table can still have them.")
        }),
        (has_unseen && selection.named().next().is_none()).then(|| {
            format!("{WARNING}no record in the log of `{topic}` has this key, so the command cannot check its spelling.")
        }),
        names(readers.behind_tombstones(selection)).map(|groups| {
            format!("{WARNING}these groups have not read a selected tombstone, and will never see that its key was deleted: {groups}.")
        }),
        names(readers.past(topic, &selection.records)).map(|groups| format!("These groups have passed a record of `{topic}`, and can have copies: {groups}.")),
        names(selection.remaining_copies(readers)).map(|topics| {
            format!("{WARNING}skipped records or dead letters of `{topic}` can remain in {topics}.")
        }),
        (!readers.is_complete).then(|| format!("Some groups of `{topic}` can be unknown, because a permission or a coordinator is missing.")),
    ];
    notices.into_iter().flatten().collect()
}

/// Lists the first names. Returns `None` if there are none.
fn names(all: impl IntoIterator<Item = String>) -> Option<String> {
    let mut all = all.into_iter();
    let first = all.by_ref().take(NAMES_MAX).map(|name| printable(&name)).reduce(|list, name| list + ", " + &name)?;
    Some(match all.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    })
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
        let name = place.node_id.map_or(place.kind.to_owned(), |id| format!("{} {id}", place.kind));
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
