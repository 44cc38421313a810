//! Finds the aborted transactions of a read, in memory and in the transaction indexes.
//!
//! A marker is the control record that commits or aborts a transaction. If an index has no valid checksum, a reader
//! scans the batches that it reads, and continues up to their markers. So it never waits for a rebuild of the index.

use crate::error::StorageError;
use crate::files::transaction_index::AbortedTransaction;
use crate::log::producer_state::stored_marker;
use crate::log::{Log, LogSlice, ReadError, ReadRequest, SliceData};
use crate::segment::{MarkerScan, SegmentError};

/// The aborted transactions of a range of offsets.
#[derive(Default)]
struct Aborted {
    /// Sorted by last offset.
    entries: Vec<AbortedTransaction>,
    /// The first offset whose outcome is unknown, because its transaction is open or its marker may be damaged.
    undecided: Option<i64>,
    /// The damaged batch at which the scan for markers has stopped.
    damage: Option<StorageError>,
}

/// Joins the entries from the disk and from memory. A transaction can be in both.
fn merged(mut entries: Vec<AbortedTransaction>, recent: Vec<AbortedTransaction>) -> Vec<AbortedTransaction> {
    entries.extend(recent);
    entries.sort_unstable_by_key(|entry| (entry.last_offset, entry.first_offset));
    entries.dedup_by_key(|entry| entry.last_offset);
    entries
}

impl Log {
    /// Returns the aborted transactions with records between two offsets, the second one exclusive, sorted by last
    /// offset. An entry can omit the part of its transaction below `from`.
    /// Can block on disk I/O if the first offset [is cold](Log::is_cold).
    ///
    /// # Errors
    /// The disk failed, or a damaged batch may be the marker of one of these records.
    pub fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, StorageError> {
        let found = self.aborted_between(from, to).inspect_err(|error| self.handle_disk_error(error))?;

        // Without damage, an undecided transaction is open, so it is not aborted. Only a read must end before it.
        match found.damage {
            Some(damage) => Err(damage),
            None => Ok(found.entries),
        }
    }

    fn aborted_between(&self, from: i64, to: i64) -> Result<Aborted, StorageError> {
        // Read the memory first. A transaction leaves it only when the segments have it. In the other order, it could
        // move between the two reads, and its records would pass for committed.
        let recent = self.state.aborted.overlapping(from, to);
        if !self.is_below_tail(from) {
            return Ok(Aborted { entries: recent, ..Aborted::default() });
        }

        let mut found = match self.segments.retry_if_replaced(|| self.segments.find_in_indexes(from, to))? {
            Some(entries) => Aborted { entries, ..Aborted::default() },
            None => self.segments.repeat_until_unchanged(|| self.find_in_markers(from, to))?,
        };
        found.entries = merged(found.entries, recent);
        Ok(found)
    }

    /// Returns all aborted transactions that overlap the offsets, or `None` until the indexes are verified. A scan
    /// would miss a transaction that is open there without a record.
    pub(crate) fn verified_aborted(&self, from: i64, to: i64) -> Result<Option<Vec<AbortedTransaction>>, StorageError> {
        let recent = self.state.aborted.overlapping(from, to);
        if !self.is_below_tail(from) {
            return Ok(Some(recent));
        }

        let indexed = self.segments.retry_if_replaced(|| self.segments.find_in_indexes(from, to))?;
        Ok(indexed.map(|indexed| merged(indexed, recent)))
    }

    /// Reads the batches from `from` on, until each transaction with records below `to` has ended.
    fn find_in_markers(&self, from: i64, to: i64) -> Result<Aborted, StorageError> {
        let mut scan = MarkerScan::default();
        let is_done = |scan: &MarkerScan| scan.decided_end() >= to;

        // Damage ends the scan, but the transactions that have ended before it are still known.
        let damage: Option<StorageError> = match self.scan_segments(&mut scan, from, &is_done) {
            Ok(()) => None,
            Err(damage @ SegmentError::Corrupt { .. }) => Some(damage.into()),
            Err(error) => return Err(error.into()),
        };
        if damage.is_none() && !is_done(&scan) {
            self.scan_newest(&mut scan, from)?;
        }

        scan.aborted.retain(|entry| entry.concerns(from, to));
        let undecided = if damage.is_some() || !is_done(&scan) { Some(scan.decided_end()) } else { None };
        Ok(Aborted { entries: scan.aborted, undecided, damage })
    }

    /// Scans the segments from `from` on, until the scan is done.
    fn scan_segments(
        &self,
        scan: &mut MarkerScan,
        from: i64,
        is_done: &dyn Fn(&MarkerScan) -> bool,
    ) -> Result<(), SegmentError> {
        for segment in &self.segments.since(from) {
            if is_done(scan) || segment.next_offset() <= from {
                continue;
            }

            segment.borrow_file(|| {
                let first = if segment.base_offset() < from { segment.locate(from, segment.size())? } else { None };
                segment.scan_markers(scan, first.map_or(0, |first| first.position), is_done)
            })?;
            if !is_done(scan) {
                self.segments.check_continues(segment)?;
            }
        }
        Ok(())
    }

    /// Continues a scan of the segments with the batches that they lacked, but not below `from`.
    fn scan_newest(&self, scan: &mut MarkerScan, from: i64) -> Result<(), StorageError> {
        self.for_each_batch(scan.end_offset().max(from), self.log_end_offset(), &mut |header, bytes| {
            scan.add(0, header, stored_marker(header, bytes));
        })
    }

    /// Like [`read`](Log::read), and also returns the aborted transactions of the batches, for
    /// `isolation.level=read_committed`. Ends before a transaction whose marker it does not find.
    ///
    /// # Errors
    /// Those of [`read`](Log::read). Also `Storage` if a transaction index is unreadable, or if no batch is left and
    /// the marker may be damaged.
    pub fn read_with_aborted(&self, request: ReadRequest) -> Result<(LogSlice, Vec<AbortedTransaction>), ReadError> {
        loop {
            let version = self.segments.version();
            let was_truncating = self.is_truncating();
            let slice = self.read(request)?;

            // A truncation removes aborted transactions before it lowers the last stable offset. Their records would
            // pass for committed meanwhile, so return nothing.
            let end = match slice.end_offset() {
                Some(end) if !was_truncating => end,
                _ => return Ok((LogSlice { data: SliceData::Empty, ..slice }, Vec::new())),
            };

            let found = self.aborted_between(request.offset, end);
            let decided = found.and_then(|aborted| self.decided_part(&request, slice, aborted));

            // If the batches have changed meanwhile, their aborted transactions can be gone, although the slice still
            // refers to their records. Then read again.
            let has_changed = self.segments.version().have_batches_changed_since(version) || self.is_truncating();
            if !has_changed && self.local_log_start_offset() <= request.offset {
                return self.checked_read(|| Ok(decided?));
            }
        }
    }

    /// Ends a read before the first transaction with an unknown outcome. Reports damage only if no batch is left, so
    /// that a consumer gets all records before it.
    fn decided_part(
        &self,
        request: &ReadRequest,
        slice: LogSlice,
        Aborted { entries, undecided, damage }: Aborted,
    ) -> Result<(LogSlice, Vec<AbortedTransaction>), StorageError> {
        let Some(undecided) = undecided else { return Ok((slice, entries)) };

        let data = if undecided > request.offset { self.read_visible(request, undecided)? } else { SliceData::Empty };
        match damage {
            Some(damage) if data.is_empty() => Err(damage),
            _ => Ok((LogSlice { data, ..slice }, entries)),
        }
    }

    /// Returns the end offset for consumers with `isolation.level=read_committed`.
    pub fn last_stable_offset(&self) -> i64 {
        self.state.offsets.last_stable()
    }

    /// Releases the transactions whose markers are below the high watermark.
    ///
    /// The thread that raises the high watermark also does this, but a moment later.
    /// Call it before acknowledging a marker.
    pub fn refresh_last_stable_offset(&self) {
        self.update_last_stable_offset(&mut self.writer.lock());
    }

    /// Returns whether all transactions that begin below an offset have ended below the high watermark.
    pub(crate) fn is_stable_below(&self, offset: i64) -> bool {
        // The last stable offset hides a transaction below the local start.
        offset <= self.last_stable_offset() && !self.state.offsets.has_unstable_below(offset)
    }
}
