//! Writes the newest committed messages of a topic to files, as lines of JSON for DuckDB.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, BufWriter, Write};
use std::ops::Range;
use std::sync::Arc;

use client::FetchedBatches;
use metadata::Topic;
use protocol::records::{BatchError, BatchHeader, RecordRef, RecordRefs, open_batch};
use sql::rows::{Record, Rows};
use sql::window::{Window, length};

use super::found::offset_of;
use super::reading::{FETCH_TIMEOUT, RESPONSE_BYTES_MAX, request, sort_out};
use super::scan::{Answer, DECOMPRESSED_BYTES_MAX, Read};
use crate::prelude::*;
use crate::queries::{DURATION_MAX, Run};
use crate::schemas::{BATCH_RECORDS, Decoding, Output};
use crate::topics::leaders::{
    Extents, Failures, LATEST, READ_COMMITTED, by_leader, list_offsets, reasons, selected, unavailable,
};
use crate::topics::setting::overrides;
use crate::topics::table::peek;

/// The conversion to the final types may multiply the size of the lines by this factor.
const GROWTH_MAX: u64 = 3;
const PARTITION_BYTES_MAX: usize = 1 << 20;
/// The conversion of a message can need ten times its size.
pub(crate) const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// The offsets of each partition.
type Ranges = BTreeMap<i32, Range<i64>>;

/// The files of a topic.
pub(crate) struct Lines {
    pub rows: Rows,
    /// From the oldest messages to the newest.
    pub paths: Vec<String>,
    /// Whether the files start with the oldest message of the topic.
    pub is_complete: bool,
    /// The number of messages above [`MESSAGE_BYTES_MAX`]. Their lines have no key, no value and no headers.
    pub oversized: usize,
    /// See [`Decoding::undecoded`].
    pub undecoded: Option<String>,
}

/// Reads as the viewer, up to `bytes_max` of JSON.
/// It fails if a partition is unavailable, because the query's result would be wrong.
pub(crate) async fn read_lines(cx: &Context, run: &Arc<Run>, topic: &Topic, bytes_max: u64) -> Result<Lines> {
    let ranges = committed_ranges(cx, topic).await?;
    let mut window = Window::new(ranges.values().map(length).fold(0, u64::saturating_add), Some(bytes_max));
    let table = peek(cx, topic).await.ok().flatten();
    let mut rows = Rows::new(&overrides(&cx.inspector().image(), topic), table.as_ref());

    // DuckDB needs a file even for an empty table.
    let mut paths = vec![run.create_file(cx)?.0];
    let mut oversized = 0;
    let mut decoding = Decoding::new(cx, &topic.name, Output::Row, DURATION_MAX);

    while let Some(offsets) = window.next_step() {
        let parts = ranges.iter().map(|(partition, all)| (*partition, window.part(all, offsets)));
        let unread = parts.filter(|(_, part)| !part.is_empty()).collect();
        let (path, file) = run.create_file(cx)?;
        let cx = cx.clone();
        let run = Arc::clone(run);
        let file = BufWriter::with_capacity(64 << 10, file);
        let step = Step {
            cx,
            run,
            unread,
            rows: rows.clone(),
            decoding,
            file,
            oversized: 0,
            bytes: 0,
            bytes_max: window.bytes_free(),
        };

        let step = step.read(topic).await?;
        if step.is_too_large() {
            window.reject(offsets);
            fs::remove_file(path).map_err(|error| Run::file_error(&step.cx, error))?;
        } else {
            window.accept(offsets, step.bytes);
            rows = step.rows;
            oversized += step.oversized;
            paths.insert(0, path);
        }
        decoding = step.decoding;
    }

    let lines = Lines { rows, paths, is_complete: window.is_complete(), oversized, undecoded: decoding.undecoded };
    let converting = cx.clone();
    run.block(cx, move |run| finish(&converting, run, lines, GROWTH_MAX * bytes_max)).await
}

/// Determines the columns, and replaces the files if DuckDB would misread them.
fn finish(cx: &Context, run: &Run, mut lines: Lines, mut bytes_left: u64) -> Result<Lines> {
    if !lines.rows.finish() {
        return Ok(lines);
    }

    let failed = |error| Run::file_error(cx, error);
    let too_large =
        || Error::invalid(t!(cx, "The columns of the messages need too much space. Use the command `yeoul sql`."));
    for path in &mut lines.paths {
        let mut input = BufReader::new(File::open(&path).map_err(failed)?);
        let (new_path, mut output) = run.create_file(cx)?;
        while let bytes @ 1.. = lines.rows.convert(&mut input, &mut output).map_err(failed)? {
            bytes_left = bytes_left.checked_sub(bytes as u64).ok_or_else(too_large)?;
            run.check(cx)?;
        }
        fs::remove_file(std::mem::replace(path, new_path)).map_err(failed)?;
    }
    Ok(lines)
}

/// Returns the offsets from the log start offset to the last stable offset.
async fn committed_ranges(cx: &Context, topic: &Topic) -> Result<Ranges> {
    let stable = list_offsets(cx, topic, selected(topic, None, LATEST), READ_COMMITTED);
    let (extents, stable) = futures::join!(Extents::list(cx, topic, None), stable);
    check(cx, topic, &stable.failures.into_iter().chain(extents.failures).collect())?;

    let range = |(partition, all): (i32, Range<i64>)| {
        Some((partition, all.start..(*stable.offsets.get(&partition)?)?.max(all.start)))
    };
    Ok(extents.offsets.into_iter().filter_map(range).collect())
}

fn check(cx: &Context, topic: &Topic, failures: &Failures) -> Result<()> {
    if failures.is_empty() {
        return Ok(());
    }
    let outcome = t!(cx, "The query did not run, because topic {topic} is incomplete.", topic = name(&topic.name));
    Err(Error::unavailable(html! { (outcome) (reasons(cx, &unavailable(failures))) }))
}

fn size(record: &RecordRef<'_>) -> usize {
    let size = |bytes: Option<&[u8]>| 1 + bytes.map_or(0, <[u8]>::len);
    let headers = record.headers().flatten().map(|(key, value)| size(Some(key)) + size(value));
    size(record.key) + size(record.value) + headers.sum::<usize>()
}

/// A step of a [`Window`] that is being read.
struct Step {
    cx: Context,
    run: Arc<Run>,
    /// The partitions that are not complete.
    unread: Ranges,
    rows: Rows,
    decoding: Decoding,
    file: BufWriter<File>,
    oversized: usize,
    bytes: u64,
    bytes_max: u64,
}

impl Step {
    fn is_too_large(&self) -> bool {
        self.bytes > self.bytes_max
    }

    /// Reads until the step is complete or too large. A thread for blocking work converts the messages.
    async fn read(mut self, topic: &Topic) -> Result<Step> {
        while !self.unread.is_empty() && !self.is_too_large() {
            self.run.check(&self.cx)?;
            let answers = self.fetch(topic).await?;

            let cx = self.cx.clone();
            let run = Arc::clone(&self.run);
            let accept = move |_: &Run| {
                for answer in answers {
                    self.accept(answer)?;
                }
                self.file.flush().map_err(|error| Run::file_error(&self.cx, error))?;
                Ok(self)
            };
            self = run.block(&cx, accept).await?;

            if let Some(why) = self.decoding.failure() {
                return Err(Error::unavailable(t!(
                    cx,
                    "The query did not run, because messages of topic {topic} cannot be decoded: {reason}.",
                    topic = name(&topic.name),
                    reason = why
                )));
            }
        }
        Ok(self)
    }

    /// Fetches from a single leader, which limits the memory.
    async fn fetch(&self, topic: &Topic) -> Result<Vec<Answer>> {
        let cx = &self.cx;
        let mut failures = Failures::new();
        let offsets = self.unread.iter().map(|(partition, unread)| (*partition, unread.start));

        let mut answers = Vec::new();
        if let Some((leader, offsets)) = by_leader(cx, topic, offsets, &mut failures).pop_first() {
            let read =
                |(partition, offset)| Read { partition, offset, bytes_max: PARTITION_BYTES_MAX, is_stable: true };
            let reads: Vec<Read> = offsets.into_iter().map(read).collect();
            let request = request(&topic.name, &reads, true, RESPONSE_BYTES_MAX);
            let response = cx.inspector().send_within(cx.viewer(), leader, &request, FETCH_TIMEOUT).await;
            answers = sort_out(cx, topic, leader, &reads, response.ok(), &mut failures);
        }

        check(cx, topic, &failures)?;
        Ok(answers)
    }

    fn accept(&mut self, Answer { read, records, aborted, is_first }: Answer) -> Result<()> {
        let Some(mut unread) = self.unread.remove(&read.partition) else { return Ok(()) };
        for batch in FetchedBatches::new(records.clone(), aborted) {
            if unread.is_empty() || self.is_too_large() {
                break;
            }
            let batch = batch.map_err(|invalid| {
                let offset = invalid.header.map_or(unread.start, |header| header.base_offset);
                self.unreadable(read.partition, offset, &invalid.error)
            })?;

            if batch.is_visible() {
                self.accept_batch(read.partition, &batch.header, &batch.bytes, &unread)?;
            }
            unread.start = unread.start.max(batch.header.next_offset());
        }

        // Compaction has removed all messages from here on.
        let is_removed = is_first && records.is_empty();
        if !unread.is_empty() && !is_removed {
            self.unread.insert(read.partition, unread);
        }
        Ok(())
    }

    fn accept_batch(&mut self, partition: i32, header: &BatchHeader, batch: &[u8], wanted: &Range<i64>) -> Result<()> {
        let opened = open_batch(header, batch, DECOMPRESSED_BYTES_MAX);
        let (header, payload) = opened.map_err(|error| self.unreadable(partition, header.base_offset, &error))?;

        let mut records = RecordRefs::new(header.records_count, &payload).peekable();
        while records.peek().is_some() && !self.is_too_large() {
            let some = records.by_ref().take(BATCH_RECORDS).collect::<Result<Vec<_>, _>>();
            let mut some = some.map_err(|error| self.unreadable(partition, header.base_offset, &error))?;
            some.retain(|record| wanted.contains(&offset_of(&header, record)));
            self.write(partition, &header, &some)?;
        }
        Ok(())
    }

    fn write(&mut self, partition: i32, header: &BatchHeader, records: &[RecordRef<'_>]) -> Result<()> {
        let mut line = Vec::new();
        for (record, fields) in records.iter().zip(self.decoding.fields(records)) {
            self.run.check(&self.cx)?;
            let offset = offset_of(header, record);
            let timestamp = header.timestamp_of(record);
            let fits = size(record) <= MESSAGE_BYTES_MAX;
            self.oversized += usize::from(!fits);

            let [key, value] = fields.map(|field| if fits { field?.value.ok() } else { None });
            let key_text = key.and_then(|key| self.rows.typed_key(&key, &[]).ok());
            let object = value.and_then(|value| self.rows.typed_value(&value, &[]).ok());
            let (key, value) = if fits { (record.key, record.value) } else { (None, None) };
            let headers = record.headers().flatten().take(if fits { usize::MAX } else { 0 });
            let record = Record { partition, offset, timestamp, key, value, headers };

            line.clear();
            let written = self.rows.write_decoded(record, key_text, object, &mut line);
            written.and_then(|()| self.file.write_all(&line)).map_err(|error| Run::file_error(&self.cx, error))?;
            self.bytes += line.len() as u64;
            if self.bytes > self.bytes_max {
                break;
            }
        }
        Ok(())
    }

    fn unreadable(&self, partition: i32, offset: i64, error: &BatchError) -> Error {
        Error::conflict(t!(
            self.cx,
            "The query did not run, because the batch at offset {offset} of partition {partition} is unreadable: {reason}.",
            offset = offset,
            partition = partition,
            reason = error.to_string()
        ))
    }
}
