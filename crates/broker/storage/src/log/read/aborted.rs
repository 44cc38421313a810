//! Aborted transactions. They stay in memory until their markers have left the tail and the transaction index is on disk.
//!
//! If an index has no valid checksum, a reader scans its own batches up to their markers. So it never waits for a rebuild.

use host::threads::RwLock;

use crate::error::StorageError;
use crate::files::producer_snapshot::ProducerEntry;
use crate::files::transaction_index::{AbortedTransaction, collect_aborted, count_below};
use crate::log::producer_state::stored_marker;
use crate::log::{Log, LogSlice, ReadError, ReadRequest, SliceData, Writer};
use crate::producers::Producers;
use crate::segment::{MarkerScan, Segment, SegmentError};

/// Aborted transactions whose markers are in the tail or above the recovery point, sorted by last offset. Has its own lock, so that
/// readers do not wait for appends.
#[derive(Default)]
pub(in crate::log) struct RecentlyAborted {
    entries: RwLock<Vec<AbortedTransaction>>,
}

impl RecentlyAborted {
    pub(in crate::log) fn add(&self, aborted: Option<AbortedTransaction>) {
        if let Some(aborted) = aborted {
            self.entries.write().push(aborted);
        }
    }

    /// Removes transactions that end at or after `offset`, because the log is truncated there.
    pub(in crate::log) fn truncate(&self, offset: i64) {
        self.entries.write().retain(|entry| entry.last_offset < offset);
    }

    /// Removes transactions that end below `offset`.
    fn forget_below(&self, offset: i64) {
        let mut entries = self.entries.write();
        entries.retain(|entry| entry.last_offset >= offset);
        entries.shrink_to_fit();
    }

    /// Returns the transactions that end between two offsets, the second one exclusive.
    fn between(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let entries = self.entries.read();
        let later = &entries[count_below(&entries, from)..];
        later[..count_below(later, to)].to_vec()
    }

    /// Returns the transactions with records between two offsets, the second one exclusive.
    fn overlapping(&self, from: i64, to: i64) -> Vec<AbortedTransaction> {
        let (entries, mut found) = (self.entries.read(), Vec::new());
        collect_aborted(&entries[count_below(&entries, from)..], from, to, &mut found);
        found
    }
}

/// The aborted transactions of a range of offsets.
#[derive(Default)]
struct Aborted {
    /// Sorted by last offset.
    entries: Vec<AbortedTransaction>,
    /// The first offset whose outcome is unknown, because its transaction is open or its marker may be damaged.
    undecided: Option<i64>,
    damage: Option<StorageError>,
}

fn merged(mut entries: Vec<AbortedTransaction>, recent: Vec<AbortedTransaction>) -> Vec<AbortedTransaction> {
    entries.extend(recent);
    entries.sort_unstable_by_key(|entry| (entry.last_offset, entry.first_offset));
    entries.dedup_by_key(|entry| entry.last_offset);
    entries
}

impl Log {
    /// Replaces the producer state.
    pub(in crate::log) fn set_producers(&self, writer: &mut Writer, producers: Producers) {
        writer.producers = producers;
        self.update_last_stable_offset(writer);
    }

    /// Adds the transactions that end between two offsets to the segment that has just received these batches. Also keeps them in memory,
    /// because a failed flush truncates the segments.
    pub(in crate::log) fn hand_over_aborted(&self, segment: &Segment, from: i64, to: i64) {
        self.aborted.between(from, to).into_iter().for_each(|aborted| segment.append_aborted(aborted));
    }

    /// Removes the transactions whose segments and indexes are flushed. Keeps those of the tail, whose readers must not wait for the disk.
    pub(in crate::log) fn forget_aborted_below(&self, recovery_point: i64) {
        let tail_start = self.tail.read().start_offset();
        self.aborted.forget_below(recovery_point.min(tail_start));
    }

    /// Returns the aborted transactions with records between two offsets, the second one exclusive, sorted by last offset. An entry can
    /// omit the part of its transaction below `from`. Can block on disk I/O if the first offset [is cold](Log::is_cold).
    ///
    /// # Errors
    /// The disk failed, or a damaged batch may be the marker of one of these records.
    pub fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, StorageError> {
        let found = self.aborted_between(from, to);
        // Without damage, an undecided transaction is open, so it is not aborted. Only a read must end before it.
        let Aborted { entries, damage, .. } = found.inspect_err(|error| self.handle_disk_error(error))?;
        damage.map_or(Ok(entries), Err)
    }

    fn aborted_between(&self, from: i64, to: i64) -> Result<Aborted, StorageError> {
        // Read the memory first: transactions removed after this point are already in the segments.
        let recent = self.aborted.overlapping(from, to);
        if !self.is_below_tail(from) {
            return Ok(Aborted { entries: recent, ..Aborted::default() });
        }
        let mut found = match self.in_segments(|| self.find_in_indexes(from, to))? {
            Some(entries) => Aborted { entries, ..Aborted::default() },
            None => self.in_unchanged_segments(|| self.find_in_markers(from, to))?,
        };
        found.entries = merged(found.entries, recent);
        Ok(found)
    }

    /// Returns all aborted transactions that overlap the offsets, or `None` until the indexes are verified. A scan would miss a transaction
    /// that is open there without a record.
    pub(in crate::log) fn verified_aborted(
        &self,
        from: i64,
        to: i64,
    ) -> Result<Option<Vec<AbortedTransaction>>, StorageError> {
        let recent = self.aborted.overlapping(from, to);
        if !self.is_below_tail(from) {
            return Ok(Some(recent));
        }
        Ok(self.in_segments(|| self.find_in_indexes(from, to))?.map(|indexed| merged(indexed, recent)))
    }

    /// Returns `None` if one of the necessary indexes has no valid checksum, or is missing with its segment.
    fn find_in_indexes(&self, from: i64, to: i64) -> Result<Option<Vec<AbortedTransaction>>, StorageError> {
        let begins_later = |producer: &ProducerEntry| producer.current_txn_first_offset >= to;
        let mut found = Vec::new();
        for segment in self.segments_from(from) {
            if segment.base_offset() >= to && segment.open_at_start().is_some_and(|open| open.iter().all(begins_later))
            {
                break;
            }
            let Some(entries) = segment.aborted()? else {
                self.queue_rebuild(&segment);
                return Ok(None);
            };
            if collect_aborted(&entries, from, to, &mut found) {
                break;
            }
            if self.check_continues(&segment).is_err() {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }

    /// Reads the batches from `from` on, until each transaction with records below `to` has ended.
    fn find_in_markers(&self, from: i64, to: i64) -> Result<Aborted, StorageError> {
        let mut scan = MarkerScan::default();
        let is_done = |scan: &MarkerScan| scan.decided_end() >= to;
        let scanned = self.segments_from(from).iter().try_for_each(|segment| {
            if is_done(&scan) || segment.next_offset() <= from {
                return Ok(());
            }
            segment.borrow_file(|| {
                let first = if segment.base_offset() < from { segment.locate(from, segment.size())? } else { None };
                segment.scan_markers(&mut scan, first.map_or(0, |first| first.position), &is_done)
            })?;
            if is_done(&scan) { Ok(()) } else { self.check_continues(segment) }
        });
        let damage = match scanned {
            Err(damage @ SegmentError::Corrupt { .. }) => Some(damage.into()),
            scanned => scanned.map(|()| None)?,
        };
        if damage.is_none() && !is_done(&scan) {
            self.scan_newest(&mut scan, from)?;
        }
        scan.aborted.retain(|entry| entry.concerns(from, to));
        let undecided = (damage.is_some() || !is_done(&scan)).then(|| scan.decided_end());
        Ok(Aborted { entries: scan.aborted, undecided, damage })
    }

    /// Continues a scan of the segments with the batches that they lacked, but not below `from`.
    fn scan_newest(&self, scan: &mut MarkerScan, from: i64) -> Result<(), StorageError> {
        self.for_each_batch(scan.end_offset().max(from), self.log_end_offset(), &mut |header, bytes| {
            scan.add(0, header, stored_marker(header, bytes));
        })
    }

    /// Like [`read`](Log::read), and also returns the aborted transactions of the batches, for `isolation.level=read_committed`. Ends before
    /// a transaction whose marker it does not find.
    ///
    /// # Errors
    /// Those of [`read`](Log::read). Also `Storage` if a transaction index is unreadable, or if no batch is left and the marker may be damaged.
    pub fn read_with_aborted(&self, request: ReadRequest) -> Result<(LogSlice, Vec<AbortedTransaction>), ReadError> {
        loop {
            let generation = self.generation();
            let slice = self.read(request)?;
            // A truncation removes aborted transactions before it lowers the last stable offset.
            let Some(end) = slice.end_offset().filter(|_| generation.is_some()) else {
                return Ok((LogSlice { data: SliceData::Empty, ..slice }, Vec::new()));
            };
            let decided = self.aborted_between(request.offset, end);
            let decided = decided.and_then(|aborted| self.decided_part(&request, slice, aborted));
            // Otherwise the entries may be gone, although the slice still refers to their records.
            if self.generation() == generation && self.local_log_start_offset() <= request.offset {
                return self.checked_read(|| Ok(decided?));
            }
        }
    }

    fn decided_part(
        &self,
        request: &ReadRequest,
        slice: LogSlice,
        Aborted { entries, undecided, damage }: Aborted,
    ) -> Result<(LogSlice, Vec<AbortedTransaction>), StorageError> {
        let Some(undecided) = undecided else { return Ok((slice, entries)) };
        let data = if undecided > request.offset { self.read_visible(request, undecided)? } else { SliceData::Empty };
        damage.filter(|_| data.is_empty()).map_or(Ok((LogSlice { data, ..slice }, entries)), Err)
    }

    /// Returns the numbers of truncations and of replaced segments, or `None` during a truncation.
    fn generation(&self) -> Option<(u64, u64)> {
        let counts = (self.truncation_count(), self.segments.replacements());
        (!self.is_truncating()).then_some(counts)
    }

    /// Returns the end offset for consumers with `isolation.level=read_committed`.
    pub fn last_stable_offset(&self) -> i64 {
        self.offsets.last_stable()
    }

    /// Releases the transactions whose markers are below the high watermark.
    ///
    /// The thread that raises the high watermark also does this, but a moment later. Call it before acknowledging a marker.
    pub fn refresh_last_stable_offset(&self) {
        self.update_last_stable_offset(&mut self.writer.lock());
    }
}
