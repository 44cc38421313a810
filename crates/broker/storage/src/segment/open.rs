//! Opens existing segments.

use std::io;
use std::sync::Arc;

use host::OpenMode;
use protocol::records::BatchError;

use super::aborted::TransactionIndex;
use super::index::{Entry, SparseIndex, entry_count, entry_in_file};
use super::neighbors::check_count;
use super::ranges::Ranges;
use super::scan::Headers;
use super::{PartitionDir, Segment, SegmentError, State};
use crate::files::names;
use crate::files::offset_index::OffsetEntry;
use crate::files::time_index::TimeEntry;

impl Segment {
    /// Opens a segment for reading only. The caller knows its size from the file length, and its end from the base
    /// offset of the next segment. Reads nothing from disk.
    /// To truncate the segment, [recover](Segment::recover) it first.
    pub(crate) fn sealed(partition_dir: Arc<PartitionDir>, base_offset: i64, size: u64, next_offset: i64) -> Segment {
        let mut state = State::new(size, next_offset);
        state.offsets = SparseIndex::all_in_file();
        state.times = SparseIndex::all_in_file();
        state.transactions = TransactionIndex::default();
        Segment { writable: false, ..Segment::with(partition_dir, base_offset, 0, state) }
    }

    /// Opens a segment for appends after a clean shutdown.
    /// Uses valid index entries, and reads only the batch headers after the last one.
    ///
    /// # Errors
    /// `Corrupt` if a header is damaged beyond repair, or the file ends within a batch: the segment then needs
    /// [recovery](Segment::recover). `Io` or `Index` if the log file is missing, or a file is unreadable.
    pub fn open(
        partition_dir: Arc<PartitionDir>,
        base_offset: i64,
        created_ms: i64,
        index_interval_bytes: u32,
    ) -> Result<Segment, SegmentError> {
        Segment::open_ending_at(partition_dir, base_offset, None, created_ms, index_interval_bytes)
    }

    /// Does the same. `known_end` is the expected end offset, which reveals a flipped bit in the offset of the last
    /// batch.
    pub(crate) fn open_ending_at(
        partition_dir: Arc<PartitionDir>,
        base_offset: i64,
        known_end: Option<i64>,
        created_ms: i64,
        index_interval_bytes: u32,
    ) -> Result<Segment, SegmentError> {
        let segment = Segment::with(partition_dir, base_offset, created_ms, State::new(0, base_offset));
        let file = segment.log_file()?;
        let len = file.len().map_err(|source| segment.io_error(names::LOG, source))?;

        let offsets = segment.load_index(names::OFFSET_INDEX, |entry: &OffsetEntry| u64::from(entry.position) < len)?;
        let times = segment.load_index(names::TIME_INDEX, |entry: &TimeEntry| entry.timestamp >= 0)?;
        segment.set_indexes(offsets, times)?;
        segment.state.write().unchecked = Ranges::below(len);

        let read = segment.read_with_any_index(len, index_interval_bytes);
        let is_flipped = known_end.is_some_and(|end| end.abs_diff(segment.next_offset()).is_power_of_two());
        let is_damaged = match &read {
            Ok(()) => is_flipped,
            Err(error) => matches!(error, SegmentError::Corrupt { .. }),
        };
        if is_damaged && segment.repair(len, known_end)? {
            segment.empty_indexes()?;
            segment.read_all_headers(len, index_interval_bytes)?;
        } else {
            read?;
        }

        segment.open_transaction_index(i64::MAX)?;
        Ok(segment)
    }

    /// Reads the headers after the last index entry, or all headers if that fails.
    /// The indexes may be damaged although the log is not.
    fn read_with_any_index(&self, len: u64, index_interval_bytes: u32) -> Result<(), SegmentError> {
        let has_index = self.state.read().offsets.last().is_some();
        match self.read_all_headers(len, index_interval_bytes) {
            Err(SegmentError::Corrupt { .. }) if has_index => {
                self.empty_indexes()?;
                self.read_all_headers(len, index_interval_bytes)
            }
            read => read,
        }
    }

    /// Reads the headers up to the end of the file, which must end with a complete batch.
    fn read_all_headers(&self, len: u64, index_interval_bytes: u32) -> Result<(), SegmentError> {
        self.read_headers(len, index_interval_bytes)?;
        let size = self.size();
        if size < len {
            let remaining = (len - size) as usize;
            return Err(self.corrupt(size, BatchError::Short { needed: remaining + 1, remaining }));
        }
        Ok(())
    }

    /// Loads an index without reading all of it. Returns an empty one if the file is not as Kafka leaves it.
    fn load_index<E: Entry>(
        &self,
        suffix: &str,
        plausible: impl Fn(&E) -> bool,
    ) -> Result<SparseIndex<E>, SegmentError> {
        let file = match self.partition_dir.disk().open(&self.path(suffix), OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SparseIndex::default()),
            file => file.map_err(|source| self.io_error(suffix, source))?,
        };

        let load = || {
            let len = file.len()?;
            let entry_bytes = E::BYTES as u64;
            let count = u32::try_from(entry_count::<E>(&*file)?).unwrap_or(0);
            let last = if count == 0 { None } else { Some(entry_in_file(&*file, u64::from(count) - 1)?) };
            if len % entry_bytes != 0 || !last.as_ref().is_none_or(&plausible) {
                file.set_len(0)?;
                return Ok(SparseIndex::default());
            }

            if u64::from(count) * entry_bytes < len {
                file.set_len(u64::from(count) * entry_bytes)?;
            }
            Ok(SparseIndex::of_file(count, last))
        };
        load().map_err(|source| self.io_error(suffix, source))
    }

    /// Sets both indexes. If the time index is empty, also drops the offset index, because both are rebuilt together.
    pub(super) fn set_indexes(
        &self,
        offsets: SparseIndex<OffsetEntry>,
        times: SparseIndex<TimeEntry>,
    ) -> Result<(), SegmentError> {
        let usable = times.last().is_some();
        if !usable && offsets.last().is_some() {
            self.truncate_file(names::OFFSET_INDEX, 0)?;
        }

        let mut state = self.state.write();
        state.offsets = if usable { offsets } else { SparseIndex::default() };
        state.times = times;
        Ok(())
    }

    /// Reads the headers after the last index entry, and adds their batches.
    pub(super) fn read_headers(&self, end_position: u64, index_interval_bytes: u32) -> Result<(), SegmentError> {
        let start = self.start_at_last_entry(end_position)?;
        let mut headers = Headers::new(self, start, end_position)?;
        while let Some((position, header)) = headers.next()? {
            self.check_order(&header).and(check_count(&header)).map_err(|source| self.corrupt(position, source))?;
            // The batch of the last index entry is read first. It gets no second entry, because no bytes precede it.
            self.state.write().append(self.base_offset, &header, index_interval_bytes);
        }
        self.state.write().add_unverified_times(start..end_position);

        // A damaged first batch must not prevent reads of the others.
        let first = match Headers::new(self, 0, end_position)?.next() {
            Err(SegmentError::Corrupt { .. }) => None,
            first => first?,
        };
        self.state.write().first_timestamp = first.map(|(_, header)| header.max_timestamp);
        Ok(())
    }

    /// Resets size and largest timestamp to their values before the batch of the last offset index entry, and returns
    /// the position of the batch. Drops the indexes if they contradict the log.
    fn start_at_last_entry(&self, end_position: u64) -> Result<u64, SegmentError> {
        let (offset, time) = {
            let state = self.state.read();
            (state.offsets.last(), state.times.last())
        };

        let mut start = offset.map_or(0, |entry| u64::from(entry.position));
        let mut max = None;
        if let Some(time) = time
            && start > 0
        {
            max = match self.max_behind(&time, start, end_position) {
                // A damaged batch does not prove that the entry is wrong.
                Err(SegmentError::Corrupt { .. }) => Some(self.timestamp_of(&time)),
                max => max?,
            };
            if max.is_none() {
                self.empty_indexes()?;
                start = 0;
            }
        }

        let mut state = self.state.write();
        state.max_timestamp = max;
        state.bytes_since_index = 0;
        state.size = start;
        state.next_offset = self.base_offset;
        Ok(start)
    }
}
