//! Reads the evidence from which [`KeySample`] chooses the partition of a key.

use std::sync::Arc;

use bytes::Bytes;
use client::{KeySample, Placement};
use columns::key::{Selector, escape};
use metadata::Topic;
use metadata::growth::Growth;
use protocol::messages::GetValueRequest;

use super::LIMIT_MAX;
use super::filter::Filter;
use super::found::{Extraction, Found, Transaction};
use super::reading::{self, Position, Selection};
use super::scan::Direction;
use crate::prelude::*;
use crate::topics::header::is_compacted;

/// Longer keys are no evidence.
const KEY_BYTES_MAX: usize = 4 << 10;

/// Finds the partition of an encoded key. `origin` is the partition of a known message with this key, of any age.
/// Also returns whether a lookup has found the key with other bytes, such as another schema id.
pub(crate) async fn place(cx: &Context, topic: &Arc<Topic>, key: &Bytes, origin: Option<i32>) -> (Placement, bool) {
    let mut sample = KeySample::new(topic.partition_count().try_into().unwrap_or(i32::MAX));
    if let Some(partition) = origin
        && !has_moved_keys(cx, topic)
    {
        sample.add_own(partition, i64::MIN, false);
    }
    if !cx.allows(Operation::Read, ResourceType::Topic, &topic.name) || key.len() > KEY_BYTES_MAX {
        return (sample.place(key, false), false);
    }
    let request = GetValueRequest { topic: topic.name.to_string(), key: key.clone(), is_text: false, wait_ms: 0 };
    let answer = cx.inspector().get_value(cx.viewer(), request).await;
    let has_other_bytes = answer.record.as_ref().is_some_and(|record| record.key != *key);
    let is_absent = answer.error_code == 0 && answer.record.is_none() && !answer.pending;
    let placement = match answer.record.filter(|_| !has_moved_keys(cx, topic)) {
        Some(record) => Placement::Found { partition: record.partition, conflicts: answer.conflicts },
        None if topic.partition_count() == 1 => Placement::Inferred(0),
        None => by_messages(cx, topic, key, sample, is_absent).await,
    };
    (placement, has_other_bytes)
}

/// After a growth that keeps the order of keys, a message in a key's former partition would break that order.
fn has_moved_keys(cx: &Context, topic: &Topic) -> bool {
    Growth::of(&cx.inspector().image(), topic).is_some()
}

async fn by_messages(
    cx: &Context,
    topic: &Arc<Topic>,
    key: &[u8],
    mut sample: KeySample,
    is_absent: bool,
) -> Placement {
    let text = escape(key);
    let mut is_complete = add_newest(cx, topic, Filter::default(), &text, &mut sample).await || is_absent;
    // Compaction keeps an old value for ever, also in a partition that no producer chooses since the topic grew.
    let needs_search = !is_complete && is_compacted(cx, &topic.name);
    if needs_search {
        is_complete = add_newest(cx, topic, Filter::new(None, Some(&text)), &text, &mut sample).await;
    }
    match sample.place(key, is_complete) {
        Placement::Inferred(partition) if needs_search && !is_complete => Placement::Guessed(partition),
        placement => placement,
    }
}

/// Adds the newest messages that pass the filter. Returns whether the topic certainly has no others.
async fn add_newest(cx: &Context, topic: &Arc<Topic>, filter: Filter, key: &str, sample: &mut KeySample) -> bool {
    let selection = Selection {
        topic: Arc::clone(topic),
        partition: None,
        position: Position::End,
        direction: Direction::Backward,
        filter,
        extraction: Extraction { bytes_max: KEY_BYTES_MAX, coordinator: None, unwraps_keys: false },
        uses_schemas: false,
        limit: LIMIT_MAX,
    };
    let Ok((messages, summary)) = reading::read(cx, selection).await else { return false };
    let has_moved = has_moved_keys(cx, topic);
    let mut selector = Selector::new(key);
    for found in messages.iter().rev().filter(|found| found.transaction != Some(Transaction::Aborted)) {
        let Some(key) = found.key.as_ref().filter(|key| !key.is_cut) else { continue };
        if !has_moved && selector.matches(&key.bytes) {
            sample.add_own(found.partition, found.stored_timestamp, found.value.is_some());
        } else {
            sample.add_other(found.partition, &key.bytes);
        }
    }
    let is_readable = |found: &Found| found.unreadable.is_none();
    summary.next.is_none() && summary.unavailable.is_empty() && messages.iter().all(is_readable)
}
