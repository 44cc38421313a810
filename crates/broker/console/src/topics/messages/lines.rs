//! Writes the committed messages or the current values of a topic to files, as lines of JSON for DuckDB.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::sync::Arc;
use std::time::Instant;

use client::reading::{Batch, Lack, Reading, Snapshot};
use data_encoding::HEXLOWER;
use metadata::Topic;
use protocol::messages::ValueRecord;
use protocol::records::{RecordRefs, open_batch};
use sha2::{Digest, Sha256};
use sql::names::Scope;
use sql::rows::{Header, Record, Rows};
use sql::window::Window;

use super::found::offset_of;
use super::listing::{self, Budget};
use super::scan::DECOMPRESSED_BYTES_MAX;
use super::value::frames_of;
use crate::prelude::*;
use crate::queries::{DURATION_MAX, Run};
use crate::schemas::{BATCH_RECORDS, Decoding, Fields, Output};
use crate::topics::setting::overrides;
use crate::topics::source::{is_harmless, lacking, unread};
use crate::topics::table::peek;

/// The conversion to the final types may multiply the size of the lines by this factor.
const GROWTH_MAX: u64 = 3;
/// The current values of a query may use this part of the broker's memory.
const MEMORY_PARTS: u64 = 16;
/// The conversion of a message can need ten times its size.
pub(crate) const MESSAGE_BYTES_MAX: usize = 4 << 20;

/// How much of a topic a query reads.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Reach {
    /// All messages. Above a limit, the query fails.
    Whole,
    /// The newest messages within the limits.
    Newest,
}

/// The files of a topic.
pub(crate) struct Lines {
    pub rows: Rows,
    /// From the oldest messages to the newest.
    pub paths: Vec<String>,
    /// Whether the files start with the oldest message of the topic.
    pub is_complete: bool,
    /// Whether they omit messages of an open transaction.
    pub is_pending: bool,
    /// The number of messages above [`MESSAGE_BYTES_MAX`]. Their lines have no key, no value and no headers.
    pub oversized: usize,
    /// The number of messages that have no key, and so no current value.
    pub keyless: usize,
    /// See [`Decoding::undecoded`].
    pub undecoded: Option<String>,
    /// The end offset of each partition at the start of the read. It is empty for current values.
    pub ends: Vec<i64>,
    /// Identifies the messages that are the current values. It is empty for other reads.
    pub digest: String,
}

/// Reads as the viewer, up to `bytes_max` of JSON.
/// It fails if a partition is unavailable, because the query's result would be wrong.
/// With the [`ends`](Lines::ends) of an earlier read, it omits the newer messages.
pub(crate) async fn read_lines(
    cx: &Context,
    run: &Arc<Run>,
    topic: &Topic,
    scope: Scope,
    reach: Reach,
    bytes_max: u64,
    ends: Option<&[i64]>,
) -> Result<Lines> {
    let table = peek(cx, topic).await.ok().flatten();
    let rows = Rows::new(&overrides(&cx.inspector().image(), topic), table.as_ref(), scope);
    // DuckDB needs a file even for an empty table.
    let paths = vec![run.create_file(cx)?.0];
    let empty = Lines {
        rows,
        paths,
        is_complete: true,
        is_pending: false,
        oversized: 0,
        keyless: 0,
        undecoded: None,
        ends: Vec::new(),
        digest: String::new(),
    };

    let lines = match scope {
        Scope::Records => read_records(cx, run, topic, empty, reach, bytes_max, ends).await?,
        _ => read_current(cx, run, topic, empty, bytes_max).await?,
    };
    if lines.oversized > 0 && reach == Reach::Whole {
        let reason = t!(
            cx,
            "The query did not run, because topic {topic} has messages above {size}. Use the command `yeoul sql`.",
            topic = name(&topic.name),
            size = cx.bytes(MESSAGE_BYTES_MAX)
        );
        return Err(above_limit(cx, topic, scope, reason));
    }
    let converting = cx.clone();
    run.block(cx, move |run| finish(&converting, run, lines, GROWTH_MAX * bytes_max)).await
}

async fn read_records(
    cx: &Context,
    run: &Arc<Run>,
    topic: &Topic,
    mut lines: Lines,
    reach: Reach,
    bytes_max: u64,
    ends: Option<&[i64]>,
) -> Result<Lines> {
    let outcome = incomplete(cx, &topic.name);
    let unread = |error| unread(cx, &outcome, error);
    let mut source = cx.clone();
    let mut snapshot = Snapshot::take(&mut source, &topic.name, None).await.map_err(unread)?;
    for (index, extent) in snapshot.extents.values_mut().enumerate() {
        if let Some(ends) = ends {
            extent.end = ends.get(index).map_or(extent.start, |end| extent.end.min(*end).max(extent.start));
            extent.stable_end = extent.stable_end.min(extent.end);
        }
        lines.ends.push(extent.end);
    }

    let (mut reading, mut window) = match reach {
        Reach::Whole => (Reading::across_compaction(&snapshot), Window::new(snapshot.offsets(), None)),
        Reach::Newest => (Reading::new(&snapshot), Window::new(snapshot.offsets(), Some(bytes_max))),
    };
    let mut decoding = Decoding::new(cx, &topic.name, Output::Row, DURATION_MAX);

    while let Some(offsets) = window.next_step() {
        reading.select(|all| window.part(all, offsets));
        let mut step = Step::new(cx, run, topic, &lines, decoding, bytes_max - window.bytes())?;
        while !step.is_too_large()
            && let Some(batches) = reading.next(&mut source).await.map_err(unread)?
        {
            step = step.on_thread(move |step| batches.iter().try_for_each(|batch| step.write_batch(batch))).await?;
        }

        if !step.is_too_large() {
            window.accept(offsets, step.file.bytes);
            decoding = step.add_to(&mut lines);
        } else if reach == Reach::Newest {
            window.reject(offsets);
            reading.select(|all| window.part(all, 0));
            fs::remove_file(step.path).map_err(|error| Run::file_error(cx, error))?;
            decoding = step.decoding;
        } else {
            return Err(too_large(cx, topic, Scope::Records, bytes_max));
        }
    }

    let answer = reading.finish(&mut source, lines).await.map_err(unread)?;
    let answer = answer.accept(|lack| is_harmless(lack) || (*lack == Lack::Limit && reach == Reach::Newest));
    let (lines, lacks) = answer.map_err(|lack| lacking(cx, &outcome, lack))?;
    Ok(Lines { is_complete: !lacks.contains(&Lack::Limit), is_pending: lacks.iter().any(is_harmless), ..lines })
}

async fn read_current(cx: &Context, run: &Arc<Run>, topic: &Topic, mut lines: Lines, bytes_max: u64) -> Result<Lines> {
    let kept_bytes = bytes_max.min(host::memory_bytes() / MEMORY_PARTS);
    let budget = Budget {
        permit: Arc::clone(run),
        deadline: Instant::now() + DURATION_MAX,
        bytes_max: kept_bytes as usize,
        too_large: too_large(cx, topic, Scope::Current, kept_bytes),
    };
    let keys = Decoding::new(cx, &topic.name, Output::Value, DURATION_MAX);
    let (list, _) = listing::read(cx, topic, Default::default(), keys, &budget).await?;

    lines.is_pending = list.pending;
    lines.keyless = list.keyless;
    let records = Vec::from_iter(list.rows.into_iter().filter_map(|(_, answer)| answer.record));
    let mut digest = Sha256::new();
    for ValueRecord { partition, offset, timestamp, .. } in &records {
        digest.update(format!("{partition} {offset} {timestamp},"));
    }
    lines.digest = HEXLOWER.encode(&digest.finalize());

    let decoding = Decoding::new(cx, &topic.name, Output::Row, DURATION_MAX);
    let write = move |step: &mut Step| records.chunks(BATCH_RECORDS).try_for_each(|some| step.write_values(some));
    let step = Step::new(cx, run, topic, &lines, decoding, bytes_max)?.on_thread(write).await?;
    if step.is_too_large() {
        return Err(too_large(cx, topic, Scope::Current, bytes_max));
    }
    step.add_to(&mut lines);
    Ok(lines)
}

fn too_large(cx: &Context, topic: &Topic, scope: Scope, bytes_max: u64) -> Error {
    let reason = t!(
        cx,
        "The query did not run, because topic {topic} exceeds {size}. The command `yeoul sql` reads all of it.",
        topic = name(&topic.name),
        size = cx.bytes(bytes_max)
    );
    above_limit(cx, topic, scope, reason)
}

/// Offers the newest part of the messages. Current values have no such part.
fn above_limit(cx: &Context, topic: &Topic, scope: Scope, reason: Html) -> Error {
    if scope == Scope::Records {
        return Error::invalid(reason).field("newest");
    }
    let way_on = t!(cx, "This page can read the newest part of history.{topic}.", topic = name(&topic.name));
    Error::invalid(html! { (reason) " " (way_on) })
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

/// A file that is being written.
struct Step {
    cx: Context,
    run: Arc<Run>,
    topic: String,
    decoding: Decoding,
    path: String,
    file: LineFile,
}

/// The lines of a [`Step`].
struct LineFile {
    rows: Rows,
    writer: BufWriter<File>,
    oversized: usize,
    bytes: u64,
    bytes_max: u64,
}

impl Step {
    fn new(
        cx: &Context,
        run: &Arc<Run>,
        topic: &Topic,
        lines: &Lines,
        decoding: Decoding,
        bytes_max: u64,
    ) -> Result<Step> {
        let (path, file) = run.create_file(cx)?;
        let writer = BufWriter::with_capacity(64 << 10, file);
        let file = LineFile { rows: lines.rows.clone(), writer, oversized: 0, bytes: 0, bytes_max };
        Ok(Step { cx: cx.clone(), run: Arc::clone(run), topic: topic.name.to_string(), decoding, path, file })
    }

    fn is_too_large(&self) -> bool {
        self.file.bytes > self.file.bytes_max
    }

    /// Adds the file, which has older messages than the others.
    fn add_to(self, lines: &mut Lines) -> Decoding {
        lines.rows = self.file.rows;
        lines.oversized += self.file.oversized;
        lines.undecoded.clone_from(&self.decoding.undecoded);
        lines.paths.insert(0, self.path);
        self.decoding
    }

    /// Converts messages on a thread for blocking work.
    async fn on_thread(mut self, write: impl FnOnce(&mut Step) -> Result<()> + Send + 'static) -> Result<Step> {
        let cx = self.cx.clone();
        let run = Arc::clone(&self.run);
        let work = move |_: &Run| {
            write(&mut self)?;
            self.file.writer.flush().map_err(|error| Run::file_error(&self.cx, error))?;
            Ok(self)
        };
        let step = run.block(&cx, work).await?;

        if let Some(why) = step.decoding.failure() {
            return Err(Error::unavailable(t!(
                cx,
                "The query did not run, because messages of topic {topic} cannot be decoded: {reason}.",
                topic = name(&step.topic),
                reason = why
            )));
        }
        Ok(step)
    }

    fn write_batch(&mut self, batch: &Batch) -> Result<()> {
        self.run.check(&self.cx)?;
        if !batch.is_visible() || self.is_too_large() {
            return Ok(());
        }
        let unreadable = |error| unread(&self.cx, &incomplete(&self.cx, &self.topic), batch.damaged(error));
        let (header, payload) = open_batch(&batch.header, &batch.bytes, DECOMPRESSED_BYTES_MAX).map_err(unreadable)?;

        let mut records = RecordRefs::new(header.records_count, &payload).peekable();
        while records.peek().is_some() && !self.is_too_large() {
            let mut some = records.by_ref().take(BATCH_RECORDS).collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
            some.retain(|record| batch.offsets.contains(&offset_of(&header, record)));
            for (record, fields) in some.iter().zip(self.decoding.fields(&some)) {
                self.run.check(&self.cx)?;
                let record = Record {
                    partition: batch.partition,
                    offset: offset_of(&header, record),
                    timestamp: header.timestamp_of(record),
                    key: record.key,
                    value: record.value,
                    headers: record.headers().flatten(),
                };
                self.file.write(record, fields).map_err(|error| Run::file_error(&self.cx, error))?;
            }
        }
        Ok(())
    }

    fn write_values(&mut self, records: &[ValueRecord]) -> Result<()> {
        let frames = records.iter().flat_map(|record| frames_of(Some(record))).collect();
        for (record, fields) in records.iter().zip(self.decoding.fields_of(frames)) {
            self.run.check(&self.cx)?;
            let ValueRecord { partition, offset, timestamp, .. } = *record;
            let (key, value) = (Some(&record.key[..]), record.value.as_deref());
            let headers = record.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
            let record = Record { partition, offset, timestamp, key, value, headers };
            self.file.write(record, fields).map_err(|error| Run::file_error(&self.cx, error))?;
        }
        Ok(())
    }
}

impl LineFile {
    /// Writes nothing above the limit, because the file is then discarded.
    fn write<'a>(
        &mut self,
        record: Record<'a, impl Iterator<Item = Header<'a>> + Clone>,
        fields: Fields,
    ) -> io::Result<()> {
        if self.bytes > self.bytes_max {
            return Ok(());
        }
        let size = |bytes: Option<&[u8]>| 1 + bytes.map_or(0, <[u8]>::len);
        let header_bytes: usize = record.headers.clone().map(|(key, value)| size(Some(key)) + size(value)).sum();
        let fits = size(record.key) + size(record.value) + header_bytes <= MESSAGE_BYTES_MAX;
        self.oversized += usize::from(!fits);

        let [key, value] = fields.map(|field| if fits { field?.value.ok() } else { None });
        let key_text = key.and_then(|key| self.rows.typed_key(&key, &[]).ok());
        let object = value.and_then(|value| self.rows.typed_value(&value, &[]).ok());
        let Record { partition, offset, timestamp, .. } = record;
        let (key, value) = if fits { (record.key, record.value) } else { (None, None) };
        let headers = record.headers.take(if fits { usize::MAX } else { 0 });

        let mut line = Vec::new();
        self.rows.write_decoded(
            Record { partition, offset, timestamp, key, value, headers },
            key_text,
            object,
            &mut line,
        )?;
        self.bytes += line.len() as u64;
        self.writer.write_all(&line)
    }
}

fn incomplete(cx: &Context, topic: &str) -> Html {
    t!(cx, "The query did not run, because topic {topic} is incomplete.", topic = name(topic))
}
