//! What the user must know about a plan, in English (pure). Names come from other users, so they are escaped.

use protocol::messages::{ErasureEntry, ErasurePlace};
use text::printable;

use super::{Kind, Readers, Selection};
use crate::units::counted;

/// The start of a notice that concerns a loss, or a record that stays.
pub const WARNING: &str = "Warning: ";
pub const HIDDEN_TOPICS: &str = "The cluster can have topics that you may not describe. Ask a user with Read and Delete on all topics. \
     The kept copies of deleted topics need Describe on the cluster.";
const NAMES_MAX: usize = 10;

/// Makes the preview show the text that has selected a binary key.
pub fn name_binary_keys(selection: &mut Selection, given: &str) {
    let keys = selection.records.iter_mut().filter_map(|it| it.excerpt.as_mut()?.key.as_mut());
    let is_binary = |it: char| it.is_control() || it == char::REPLACEMENT_CHARACTER;
    for key in keys.filter(|key| key.contains(is_binary)) {
        given.clone_into(key);
    }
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
pub fn of_selection(selection: &Selection, readers: &Readers) -> Vec<String> {
    let topic = &selection.topic;
    let place = |(partition, offset)| format!("{}-{partition} offset {offset}", selection.topic);
    let of_kind = |kind| {
        selection.records.iter().filter(move |it| it.kind == kind).map(|it| (it.entry.partition, it.entry.offset))
    };
    let views = |state| selection.views.iter().filter(move |it| it.state == state).map(|it| it.name.clone());
    let ledger = &selection.ledger;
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
        names(ledger.changes.iter().map(|offset| place((0, *offset)))).map(|offsets| {
            format!("{WARNING}the `_change` of the key's next record stays, and reveals an erased number: {offsets}.")
        }),
        names(ledger.mentions.iter().map(|offset| place((0, *offset)))).map(|offsets| {
            format!("{WARNING}the expiry of another key names an erased key, and stays: {offsets}.")
        }),
        names(ledger.ids.iter().map(|offset| place((0, *offset)))).map(|offsets| {
            format!("{WARNING}the topic forgets the id of a put, so a repetition of that put is written again: {offsets}.")
        }),
        ledger.failure.as_ref().map(|why| {
            format!("{WARNING}the erasure can cancel further expiries of `{topic}`, and leave further traces of its puts: {why}.")
        }),
        names(readers.behind_tombstones(selection)).map(|groups| {
            format!("{WARNING}these groups have not read a selected tombstone, and will never see that its key was deleted: {groups}.")
        }),
        names(readers.past(topic, &selection.records)).map(|groups| format!("These groups have passed a record of `{topic}`, and can have copies: {groups}.")),
        names(selection.remaining_copies(readers)).map(|topics| {
            format!("{WARNING}skipped records or dead letters of `{topic}` can remain in {topics}.")
        }),
        names(views(ErasurePlace::PENDING)).map(|views| format!("The erasure in `{topic}` waits until these views are computed again: {views}.")),
        names(views(ErasurePlace::NOT_CHECKED)).map(|views| {
            format!("{WARNING}these views can have data of `{topic}` through a copy or a deleted view, and are not covered: {views}.")
        }),
        names(selection.uncovered_views.clone()).map(|views| {
            format!(
                "{WARNING}if totals have counted records that their input has lost, they cannot be computed again. Then these \
                 views of `{topic}` are not covered: {views}. Only --key erases in totals, and only the row with that key."
            )
        }),
        (!readers.is_complete).then(|| format!("Some groups of `{topic}` can be unknown, because a permission or a coordinator is missing.")),
    ];
    notices.into_iter().flatten().collect()
}

/// Lists the first names. Returns `None` if there are none.
pub fn names(all: impl IntoIterator<Item = String>) -> Option<String> {
    let mut all = all.into_iter();
    let first = all.by_ref().take(NAMES_MAX).map(|name| printable(&name)).reduce(|list, name| list + ", " + &name)?;
    Some(match all.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    })
}
