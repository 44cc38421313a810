//! Downloads the messages of a page, or all matches of a search, as JSON with whole values. A file has all of them, or
//! the download fails.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use protocol::Uuid;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::cursor::Cursor;
use super::found::{Extraction, FoundMessage};
use super::reading::{self, Position, Selection, busy};
use super::{LIMIT_MAX, Message, Query, damaged_link, read_at};
use crate::prelude::*;
use crate::topics::header::find;
use crate::topics::leaders::reasons;

/// Stands for all matches, in place of a list of messages.
pub(super) const ALL: &str = "all";
const FILE_BYTES_MAX: usize = 64_000_000;
const DURATION_MAX: Duration = Duration::from_secs(60);
/// The messages of one read share this size. A larger message gets a read of its own.
const READ_BYTES: usize = 16 << 20;
const READ_MESSAGES: usize = 100;
/// Each download holds its file in memory.
static DOWNLOADS: Semaphore = Semaphore::const_new(2);

/// The partition and the offset of a message.
pub(super) type Place = (i32, i64);

/// Returns a list of messages as text for an address.
pub(super) fn encode(topic: Uuid, places: &[Place]) -> String {
    let places = places.iter().map(|(partition, offset)| format!(".{partition}-{offset}"));
    topic.to_string() + &String::from_iter(places)
}

fn decode(text: &str, topic: Uuid) -> Option<Vec<Place>> {
    let place = |text: &str| {
        let (partition, offset) = text.split_once('-')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let places: Vec<Place> = text.strip_prefix(&format!("{topic}."))?.split('.').map(place).collect::<Option<_>>()?;
    (places.len() <= LIMIT_MAX).then_some(places)
}

/// `wanted` is [`ALL`], or a result of [`encode`].
pub(super) async fn download(cx: &Context, query: &Query, wanted: &str) -> Result<Response> {
    let _permit = DOWNLOADS.try_acquire().map_err(|_| busy(cx))?;
    let topic = find(cx)?;
    let places = if wanted == ALL { None } else { Some(decode(wanted, topic.id).ok_or_else(|| damaged_link(cx))?) };
    let limit = Some(places.as_ref().map_or(READ_MESSAGES, Vec::len));
    let selection = Query { limit, ..query.clone() }.selection(cx, topic, READ_BYTES)?;

    let mut file = File { cx, selection, messages: Vec::new(), undecoded: None };
    let outcome = match places {
        Some(places) => timeout(DURATION_MAX, file.add_places(&places)).await,
        None => timeout(DURATION_MAX, file.add_matches()).await,
    };
    outcome.unwrap_or_else(|_| Err(too_large(cx)))?;

    let (topic, undecoded) = (serde_json::json!(cx.name()), serde_json::json!(file.undecoded));
    let start = format!("{{\"topic\":{topic},\"undecoded\":{undecoded},\"messages\":[");
    let content = [start.as_bytes(), &file.messages, b"\n]}\n"].concat();
    Ok(attachment(&format!("{}.json", cx.name()), "application/json", content))
}

struct File<'a> {
    cx: &'a Context,
    selection: Selection,
    /// The elements of a JSON array.
    messages: Vec<u8>,
    /// See [`reading::Summary::undecoded`].
    undecoded: Option<String>,
}

impl File<'_> {
    async fn add_places(&mut self, places: &[Place]) -> Result<()> {
        let mut ranges = BTreeMap::<i32, Range<i64>>::new();
        for &(partition, offset) in places {
            let range = ranges.entry(partition).or_insert(offset..offset);
            *range = range.start.min(offset)..range.end.max(offset.saturating_add(1));
        }
        self.selection.position = Position::Within(ranges);
        let (found, summary) = reading::read(self.cx, self.selection.clone()).await?;
        self.undecoded = summary.undecoded;

        let mut found = BTreeMap::from_iter(found.into_iter().map(|found| ((found.partition, found.offset), found)));
        for place in places {
            self.add(*place, found.remove(place)).await?;
        }
        Ok(())
    }

    async fn add_matches(&mut self) -> Result<()> {
        let cx = self.cx;
        loop {
            let (found, summary) = reading::read(cx, self.selection.clone()).await?;
            if !summary.unavailable.is_empty() {
                return Err(Error::unavailable(reasons(cx, &summary.unavailable)));
            }
            self.undecoded = self.undecoded.take().or(summary.undecoded);
            for found in found {
                self.add((found.partition, found.offset), Some(found)).await?;
            }

            let Some(next) = summary.next else { return Ok(()) };
            let cursor = Cursor::decode(&next, self.selection.topic.id).ok_or_else(|| damaged_link(cx))?;
            self.selection.position = Position::Cursor(cursor);
        }
    }

    /// Reads the message again, unless it is whole. That fails with the reason if the topic no longer has it.
    async fn add(&mut self, (partition, offset): Place, found: Option<FoundMessage>) -> Result<()> {
        let Selection { topic, extraction, uses_schemas, .. } = &self.selection;
        let whole = Extraction { bytes_max: usize::MAX, ..*extraction };
        let found = match found {
            Some(found) if found.is_whole() => found,
            _ => read_at(self.cx, Arc::clone(topic), partition, offset, whole, *uses_schemas).await?,
        };

        self.messages.extend_from_slice(if self.messages.is_empty() { b"\n" } else { b",\n" });
        let written = serde_json::to_writer(&mut self.messages, &Message::from(found));
        written.map_err(|error| Error::unavailable(error.to_string()))?;
        if self.messages.len() > FILE_BYTES_MAX { Err(too_large(self.cx)) } else { Ok(()) }
    }
}

fn too_large(cx: &Context) -> Error {
    let size = cx.bytes(FILE_BYTES_MAX);
    Error::invalid(t!(
        cx,
        "The messages need more than {size} or a minute. Narrow the search, or use the command `yeoul sql`.",
        size = size
    ))
}
