//! Finds the copies that Yeoul has made of a message, so that its erasure covers them.

use std::collections::BTreeSet;
use std::sync::Arc;

use admin::erasure::{Originals, Readers, Scan, Selection, Wanted};
use client::reading::{Reading, Snapshot};
use metadata::Topic;
use tokio::time::{Instant, timeout_at};

use super::erase::open;
use super::messages::{DURATION_MAX, admit_search};
use super::source::is_harmless;
use crate::prelude::*;

/// Returns the selections of the copies, and marks the topics in which no other copy can remain as covered.
/// The preview and the receipt name the other topics.
pub(super) async fn select(
    cx: &Context,
    topic: &Topic,
    source: &mut Selection,
    readers: &Readers,
) -> Result<Vec<Selection>> {
    let mut names = source.remaining_copies(readers);
    if names.is_empty() {
        return Ok(Vec::new());
    }
    if source.gets_own_copies() {
        names.push(source.topic.clone());
    }
    let _turn = admit_search(cx).await?;
    let deadline = Instant::now() + DURATION_MAX;

    // The preview has cut the message.
    let entry = source.records[0].entry.clone();
    let (mut whole, _) = open(cx, topic).await?;
    let wanted = |_| Wanted::Offsets([(entry.offset, None)].into());
    let Ok(Some(())) = timeout_at(deadline, read(cx, topic, Some(entry.partition), &mut whole, wanted)).await else {
        return Ok(Vec::new());
    };
    let mut originals = Originals::new(&whole, false);

    let image = cx.inspector().image();
    let mut opened = Vec::new();
    let mut failed = BTreeSet::new();
    for topic in names.iter().filter_map(|name| image.topics.by_name(name)) {
        match open(cx, topic).await {
            Ok((selection, _)) => opened.push((topic, selection)),
            Err(_) => drop(failed.insert(topic.name.to_string())),
        }
    }
    opened.sort_by_key(|(_, selection)| selection.search_order());

    let topics = BTreeSet::from_iter(image.topics.iter().map(|topic| topic.name.to_string()));
    let mut found = Vec::new();
    for (topic, mut copies) in opened {
        let known = Arc::new(originals.clone());
        let wanted = |leader_epoch| Wanted::Copies { originals: Arc::clone(&known), leader_epoch };
        let is_read = timeout_at(deadline, read(cx, topic, None, &mut copies, wanted)).await == Ok(Some(()));
        let is_in_sync = topic.partitions().all(|(_, it)| it.isr.len() == it.replicas.len());
        let is_certain = originals.doubtful(&copies, &topics).is_empty();
        let covers_table = originals.narrow(&mut copies, &topics);
        if !(is_read && is_in_sync && is_certain && covers_table) {
            failed.insert(copies.topic.clone());
        }
        found.push(copies);
    }

    source.cover(&mut found, &failed, readers);
    Ok(found)
}

/// Scans one partition, or all. `wanted` gets the leader epoch. Returns `None` if the scan is incomplete.
async fn read(
    cx: &Context,
    topic: &Topic,
    only: Option<i32>,
    selection: &mut Selection,
    wanted: impl Fn(i32) -> Wanted,
) -> Option<()> {
    let mut source = cx.clone();
    let mut is_complete = true;
    for (partition, known) in topic.partitions() {
        if only.is_none_or(|only| only == partition) {
            is_complete &= scan(&mut source, partition, selection, wanted(known.leader_epoch)).await.is_some();
        }
    }
    is_complete.then_some(())
}

async fn scan(source: &mut Context, partition: i32, selection: &mut Selection, wanted: Wanted) -> Option<()> {
    let snapshot = Snapshot::take(source, &selection.topic, Some(partition)).await.ok()?;
    let mut scan = Scan::new(partition, snapshot.extents.get(&partition)?.offsets(), wanted).ok()?;

    let mut reading = Reading::new(&snapshot);
    scan.steer(&mut reading);
    while let Some(batches) = reading.next(source).await.ok()? {
        for batch in &batches {
            scan.add(batch, selection).ok()?;
        }
        scan.steer(&mut reading);
        tokio::task::yield_now().await;
    }

    let (scan, _) = reading.finish(source, scan).await.ok()?.accept(is_harmless).ok()?;
    scan.finish(selection);
    Some(())
}
