//! Prints the offset index and the time index of a segment, and compares them with the segment.

use std::io::Write;
use std::path::Path;

use bytes::Bytes;
use protocol::records::records;

use super::batches::{Batch, batch_at};
use super::{at, name_of, offset_in, read, titled};
use crate::terminal::failure::Failure;

/// The limit on the decompressed size of a batch.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// The checks and the output that the flags request.
#[derive(Clone, Copy, Debug)]
pub struct IndexChecks {
    /// Only check whether the index is usable.
    pub sanity_only: bool,
    /// Only print errors.
    pub verify_only: bool,
    /// The maximum size of a batch.
    pub message_bytes_max: usize,
}

/// The last offset of a batch and the position of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OffsetEntry {
    offset: i64,
    position: i32,
}

/// The maximum timestamp up to an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TimeEntry {
    timestamp: i64,
    offset: i64,
}

/// The entries of an index, which can be invalid.
struct Index<T> {
    base_offset: i64,
    entries: Vec<T>,
    /// The number of bytes after the last complete entry.
    rest: usize,
}

impl Index<OffsetEntry> {
    fn of_offsets(base_offset: i64, bytes: &[u8]) -> Index<OffsetEntry> {
        let (entries, rest) = bytes.as_chunks::<8>();
        let entry = |[a, b, c, d, e, f, g, h]: &[u8; 8]| OffsetEntry {
            offset: base_offset.wrapping_add(i32::from_be_bytes([*a, *b, *c, *d]).into()),
            position: i32::from_be_bytes([*e, *f, *g, *h]),
        };
        Index { base_offset, entries: entries.iter().map(entry).collect(), rest: rest.len() }
    }

    /// Returns the position from which to search for the batch with this offset.
    fn position_of(&self, offset: i64) -> i32 {
        let end = self.entries.partition_point(|entry| entry.offset <= offset);
        end.checked_sub(1).and_then(|index| self.entries.get(index)).map_or(0, |entry| entry.position)
    }

    fn is_sane(&self) -> bool {
        self.rest == 0 && self.entries.last().is_none_or(|last| last.offset >= self.base_offset)
    }
}

impl Index<TimeEntry> {
    fn of_times(base_offset: i64, bytes: &[u8]) -> Index<TimeEntry> {
        let (entries, rest) = bytes.as_chunks::<12>();
        let entry = |[a, b, c, d, e, f, g, h, i, j, k, l]: &[u8; 12]| TimeEntry {
            timestamp: i64::from_be_bytes([*a, *b, *c, *d, *e, *f, *g, *h]),
            offset: base_offset.wrapping_add(i32::from_be_bytes([*i, *j, *k, *l]).into()),
        };
        Index { base_offset, entries: entries.iter().map(entry).collect(), rest: rest.len() }
    }

    fn is_sane(&self) -> bool {
        let ends = self.entries.first().zip(self.entries.last());
        let is_ordered = |(first, last): (&TimeEntry, &TimeEntry)| {
            first.timestamp <= last.timestamp && last.offset >= self.base_offset
        };
        self.rest == 0 && ends.is_none_or(is_ordered)
    }
}

/// Prints an index and returns a line for each error. Zeros after the last entry are preallocated space.
pub fn dump(file: &Path, is_of_times: bool, checks: IndexChecks, out: &mut impl Write) -> Result<Vec<String>, Failure> {
    let base_offset = offset_in(name_of(file)).map_err(|reason| at(file, &reason))?;
    let segment = read(&file.with_extension("log"))?;
    let bytes = read(file)?;

    if !is_of_times {
        let index = Index::of_offsets(base_offset, &bytes);
        if index.entries.is_empty() {
            writeln!(out, "{} is empty.", file.display())?;
            return Ok(Vec::new());
        }
        if checks.sanity_only {
            return report_sanity(file, index.is_sane(), out);
        }
        return print_offsets(file, &index, &segment, checks, out);
    }

    let offsets = Index::of_offsets(base_offset, &read(&file.with_extension("index"))?);
    let times = Index::of_times(base_offset, &bytes);
    if checks.sanity_only {
        return report_sanity(file, times.is_sane(), out);
    }
    print_times(file, &times, &offsets, &segment, checks, out)
}

fn report_sanity(file: &Path, is_sane: bool, out: &mut impl Write) -> Result<Vec<String>, Failure> {
    if !is_sane {
        return Err(at(file, &"the last entry is not the largest, or there are extra bytes after it"));
    }
    writeln!(out, "{} passed sanity check.", file.display())?;
    Ok(Vec::new())
}

fn print_offsets(
    file: &Path,
    index: &Index<OffsetEntry>,
    segment: &[u8],
    checks: IndexChecks,
    out: &mut impl Write,
) -> Result<Vec<String>, Failure> {
    let mut errors = Vec::new();
    for (number, OffsetEntry { offset, position }) in index.entries.iter().enumerate() {
        // The rest is preallocated space, whose zeros read as the base offset.
        if number > 0 && *offset == index.base_offset {
            break;
        }

        let found = last_offset_at(segment, *position, checks.message_bytes_max).map_err(|reason| at(file, &reason))?;
        if found != *offset {
            errors.push(format!("  Index offset: {offset}, log offset: {found}"));
        }
        if !checks.verify_only {
            writeln!(out, "offset: {offset} position: {position}")?;
        }
    }

    Ok(titled(errors, || format!("Mismatches in :{}", file.display())))
}

/// Returns the last offset of the batch at this position.
fn last_offset_at(segment: &[u8], position: i32, bytes_max: usize) -> Result<i64, String> {
    let begin = to_index(position)?;
    let end = begin.saturating_add(bytes_max).min(segment.len());
    let batch = batch_at(&segment[..end], begin)?;
    batch.map(|batch| batch.header.last_offset()).ok_or_else(|| format!("there is no batch at position {position}"))
}

fn to_index(position: i32) -> Result<usize, String> {
    usize::try_from(position).map_err(|_| format!("invalid position {position}"))
}

/// The errors of a time index by kind.
#[derive(Default)]
struct TimeErrors {
    missing: Vec<String>,
    wrong: Vec<String>,
    unordered: Vec<String>,
}

impl TimeErrors {
    /// Compares an entry with the batch that contains its offset and with the timestamp of the previous entry.
    fn add(&mut self, entry: TimeEntry, batch: Option<&Batch<'_>>, previous: i64) -> Result<(), Failure> {
        let TimeEntry { timestamp, offset } = entry;
        let Some(batch) = batch.filter(|batch| batch.header.last_offset() == offset) else {
            let found = batch.map_or(-1, |batch| batch.header.last_offset());
            self.missing.push(format!("Indexed offset: {offset}, found log offset: {found}"));
            return Ok(());
        };

        let latest = latest(batch)?;
        if latest != timestamp {
            self.wrong.push(format!("  Index timestamp: {timestamp}, log timestamp: {latest}"));
        } else if previous >= timestamp {
            self.unordered.push(format!("  Index timestamp: {timestamp}, Previously indexed timestamp: {previous}"));
        }
        Ok(())
    }

    fn lines(self, file: &Path) -> Vec<String> {
        let file = file.display();
        let mut errors = titled(self.wrong, || format!("Found timestamp mismatch in :{file}"));
        errors.extend(titled(self.unordered, || format!("Found out of order timestamp in :{file}")));
        errors.extend(titled(self.missing, || format!("The following indexed offsets are not found in :{file}")));
        errors
    }
}

fn print_times(
    file: &Path,
    times: &Index<TimeEntry>,
    offsets: &Index<OffsetEntry>,
    segment: &[u8],
    checks: IndexChecks,
    out: &mut impl Write,
) -> Result<Vec<String>, Failure> {
    let mut errors = TimeErrors::default();
    let mut previous = -1;
    for (number, entry) in times.entries.iter().enumerate() {
        // The rest is preallocated space, whose zeros read as the base offset.
        if number > 0 && entry.offset == times.base_offset {
            break;
        }

        let position = offsets.position_of(entry.offset);
        let batch = batch_with(segment, position, entry.offset).map_err(|reason| at(file, &reason))?;
        errors.add(*entry, batch.as_ref(), previous)?;
        previous = entry.timestamp;
        if !checks.verify_only {
            writeln!(out, "timestamp: {} offset: {}", entry.timestamp, entry.offset)?;
        }
    }

    Ok(errors.lines(file))
}

/// Returns the first batch from this position whose last offset is at least `offset`.
fn batch_with(segment: &[u8], position: i32, offset: i64) -> Result<Option<Batch<'_>>, String> {
    let mut position = to_index(position)?;
    while let Some(batch) = batch_at(segment, position)? {
        if batch.header.last_offset() >= offset {
            return Ok(Some(batch));
        }
        position += batch.bytes.len();
    }
    Ok(None)
}

/// Returns the maximum timestamp of the records in a batch.
fn latest(batch: &Batch<'_>) -> Result<i64, Failure> {
    let mut latest = -1;
    let bytes = Bytes::copy_from_slice(&batch.bytes);
    for record in records(&bytes, DECOMPRESSED_BYTES_MAX).map_err(Failure::failed)? {
        latest = latest.max(record.map_err(Failure::failed)?.timestamp);
    }
    Ok(latest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_index_is_parsed_too() {
        let bytes = [0, 0, 0, 5, 0, 0, 1, 0, 255, 255, 255, 255, 0, 0, 0, 9, 1];
        let index = Index::of_offsets(100, &bytes);
        let entry = |offset, position| OffsetEntry { offset, position };
        assert_eq!((index.entries.as_slice(), index.rest), (&[entry(105, 256), entry(99, 9)][..], 1));
        assert!(!index.is_sane());
        assert!(Index::of_offsets(100, &bytes[..8]).is_sane());
        assert!(Index::of_offsets(100, &[]).is_sane());
    }

    #[test]
    fn the_search_for_a_batch_starts_at_the_previous_entry() {
        let index = Index::of_offsets(100, &[0, 0, 0, 5, 0, 0, 1, 0, 0, 0, 0, 9, 0, 0, 2, 0]);
        let positions = [104, 105, 108, 109, 999].map(|offset| index.position_of(offset));
        assert_eq!(positions, [0, 256, 256, 512, 512]);
    }

    #[test]
    fn the_times_of_a_usable_index_are_ordered() {
        let entry = |timestamp: i64, offset: i32| [&timestamp.to_be_bytes()[..], &offset.to_be_bytes()].concat();
        let is_sane = |entries: &[Vec<u8>]| Index::of_times(0, &entries.concat()).is_sane();
        assert!(is_sane(&[]) && is_sane(&[entry(5, 1), entry(9, 2)]));
        assert!(!is_sane(&[entry(5, 1), entry(4, 2)]));
        assert!(!is_sane(&[entry(5, 1), entry(9, -2)]));
        assert!(!is_sane(&[entry(5, 1), vec![0]]));
    }
}
