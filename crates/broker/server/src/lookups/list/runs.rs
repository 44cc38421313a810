//! Sorts more records than the memory holds: sorted runs in a temporary file, and their merge.
//!
//! An entry has the size of the normal key (u32), the size of the record (u32), the partition (i32) and the offset
//! (i64). The key and the encoded record follow.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use protocol::messages::ValueRecord;
use protocol::{Reader, Struct, Writer};

const HEADER_BYTES: usize = 20;
/// A merge has one such buffer for each run.
const READ_BYTES: usize = 32 << 10;
const WRITE_BYTES: usize = 256 << 10;
/// A file drops its replaced records when it has grown by this factor since the last time.
const GROWTH_MAX: u64 = 4;
/// A file that is smaller than this many full runs keeps them.
const SMALL_FILE_RUNS: u64 = 32;

/// The normal form of a key, and a record.
pub(super) type KeyedRecord = (Vec<u8>, Box<ValueRecord>);

/// Creates an empty file that no other user can read, and that ends with its handle.
pub type CreateFile = fn() -> io::Result<File>;

/// The last record of each key in each partition, sorted by key and partition.
pub(super) enum Sorted {
    Memory(std::vec::IntoIter<KeyedRecord>),
    File(Merge),
}

impl Sorted {
    pub(super) fn of(mut records: Vec<KeyedRecord>) -> Sorted {
        records.sort_unstable_by(|(key, record), (other_key, other)| {
            let place = |record: &ValueRecord| (record.partition, Reverse(record.offset));
            key.cmp(other_key).then_with(|| place(record).cmp(&place(other)))
        });
        records.dedup_by(|(key, record), (other_key, other)| key == other_key && record.partition == other.partition);
        Sorted::Memory(records.into_iter())
    }

    pub(super) fn next(&mut self) -> io::Result<Option<KeyedRecord>> {
        match self {
            Sorted::Memory(records) => Ok(records.next()),
            Sorted::File(merge) => merge.next(),
        }
    }

    /// Also counts the replaced records in a file.
    pub(super) fn records_left(&self) -> u64 {
        match self {
            Sorted::Memory(records) => records.len() as u64,
            Sorted::File(merge) => merge.records_left,
        }
    }
}

pub(super) struct Runs {
    /// The memory of the records that make a run.
    pub(super) run_bytes: usize,
    create_file: CreateFile,
    file: Arc<File>,
    file_bytes: u64,
    /// The size of the file after it has dropped its replaced records.
    merged_bytes: u64,
    /// The positions of the runs in the file.
    ranges: Vec<Range<u64>>,
    record_count: u64,
}

impl Runs {
    pub(super) fn new(create_file: CreateFile, run_bytes: usize) -> io::Result<Runs> {
        let file = Arc::new(create_file()?);
        Ok(Runs { run_bytes, create_file, file, file_bytes: 0, merged_bytes: 0, ranges: Vec::new(), record_count: 0 })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.ranges.clear();
        self.record_count = 0;
    }

    /// The file grows with the number of keys, and not with the length of their history.
    pub(super) fn add(&mut self, records: Vec<KeyedRecord>) -> io::Result<()> {
        self.append(records)?;
        if self.file_bytes <= (GROWTH_MAX * self.merged_bytes).max(SMALL_FILE_RUNS * self.run_bytes as u64) {
            return Ok(());
        }

        let mut merged = Runs::new(self.create_file, self.run_bytes)?;
        merged.append_sorted(self.merge()?)?;
        *self = Runs { merged_bytes: merged.file_bytes, ..merged };
        Ok(())
    }

    /// Encodes before it sorts, because the records are scattered in memory, and would miss the CPU's cache.
    fn append(&mut self, records: Vec<KeyedRecord>) -> io::Result<()> {
        let mut entries = Vec::new();
        let mut places = Vec::with_capacity(records.len());
        for (key, record) in records {
            let start = entries.len();
            write_entry(&mut entries, &key, &record)?;
            let key = start + HEADER_BYTES..start + HEADER_BYTES + key.len();
            places.push(Place { entry: start..entries.len(), key, partition: record.partition, offset: record.offset });
        }
        places.sort_unstable_by_key(|place| (&entries[place.key.clone()], place.partition, Reverse(place.offset)));

        let mut out = BufWriter::with_capacity(WRITE_BYTES, &*self.file);
        for place in &places {
            out.write_all(&entries[place.entry.clone()])?;
        }
        out.into_inner()?;
        self.end_run(places.len() as u64)
    }

    fn append_sorted(&mut self, mut records: Sorted) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(WRITE_BYTES, &*self.file);
        let mut record_count = 0;
        while let Some((key, record)) = records.next()? {
            write_entry(&mut out, &key, &record)?;
            record_count += 1;
        }
        out.into_inner()?;
        self.end_run(record_count)
    }

    fn end_run(&mut self, record_count: u64) -> io::Result<()> {
        let end = self.file.stream_position()?;
        self.ranges.push(self.file_bytes..end);
        self.file_bytes = end;
        self.record_count += record_count;
        Ok(())
    }

    pub(super) fn merge(&self) -> io::Result<Sorted> {
        let mut runs = Vec::new();
        let mut heads = BinaryHeap::new();
        for range in &self.ranges {
            let unread = Unread { file: Arc::clone(&self.file), range: range.clone() };
            let mut run = BufReader::with_capacity(READ_BYTES, unread);
            heads.extend(Head::read(&mut run, runs.len())?.map(Reverse));
            runs.push(run);
        }
        Ok(Sorted::File(Merge { runs, heads, records_left: self.record_count }))
    }
}

/// Where a buffer has an entry and its key, and where the topic has its record.
struct Place {
    entry: Range<usize>,
    key: Range<usize>,
    partition: i32,
    offset: i64,
}

fn write_entry(out: &mut impl Write, key: &[u8], record: &ValueRecord) -> io::Result<()> {
    let mut writer = Writer::new();
    record.write(&mut writer, 0).map_err(io::Error::other)?;
    let encoded = writer.into_bytes();

    for size in [key.len(), encoded.len()] {
        out.write_all(&u32::try_from(size).map_err(io::Error::other)?.to_be_bytes())?;
    }
    out.write_all(&record.partition.to_be_bytes())?;
    out.write_all(&record.offset.to_be_bytes())?;
    out.write_all(key)?;
    out.write_all(&encoded)
}

/// The rest of a run.
struct Unread {
    file: Arc<File>,
    range: Range<u64>,
}

impl Read for Unread {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = (self.range.end - self.range.start).min(buffer.len() as u64) as usize;
        self.file.read_exact_at(&mut buffer[..count], self.range.start)?;
        self.range.start += count as u64;
        Ok(count)
    }
}

/// The next entry of a run. Its record stays in the file, because each run can have a large one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    key: Vec<u8>,
    partition: i32,
    offset: Reverse<i64>,
    run: usize,
    record_bytes: usize,
}

impl Head {
    fn read(entries: &mut impl BufRead, run: usize) -> io::Result<Option<Head>> {
        if entries.fill_buf()?.is_empty() {
            return Ok(None);
        }

        let mut header = [0; HEADER_BYTES];
        entries.read_exact(&mut header)?;
        let mut fields = &header[..];
        let mut key = vec![0; fields.get_u32() as usize];
        let record_bytes = fields.get_u32() as usize;
        let partition = fields.get_i32();
        let offset = Reverse(fields.get_i64());
        entries.read_exact(&mut key)?;
        Ok(Some(Head { key, partition, offset, run, record_bytes }))
    }
}

pub(super) struct Merge {
    runs: Vec<BufReader<Unread>>,
    heads: BinaryHeap<Reverse<Head>>,
    records_left: u64,
}

impl Merge {
    fn next(&mut self) -> io::Result<Option<KeyedRecord>> {
        let Some((last, encoded)) = self.pop()? else { return Ok(None) };

        // The records that it has replaced follow it.
        while self.heads.peek().is_some_and(|Reverse(it)| it.partition == last.partition && it.key == last.key) {
            self.pop()?;
        }

        let record = ValueRecord::read(&mut Reader::new(encoded), 0).map_err(io::Error::other)?;
        Ok(Some((last.key, Box::new(record))))
    }

    /// Returns the lowest entry of all runs, with its encoded record.
    fn pop(&mut self) -> io::Result<Option<(Head, Bytes)>> {
        let Some(mut lowest) = self.heads.peek_mut() else { return Ok(None) };
        let Reverse(Head { run, record_bytes, .. }) = *lowest;
        let mut encoded = vec![0; record_bytes];
        self.runs[run].read_exact(&mut encoded)?;
        self.records_left -= 1;

        let Reverse(head) = match Head::read(&mut self.runs[run], run)? {
            Some(next) => std::mem::replace(&mut *lowest, Reverse(next)),
            None => PeekMut::pop(lowest),
        };
        Ok(Some((head, encoded.into())))
    }
}

/// Adds the remedy to an error of the file.
pub(super) fn explain(error: io::Error) -> String {
    format!("its temporary file has failed: {error}. Set TMPDIR to a directory with free space")
}
