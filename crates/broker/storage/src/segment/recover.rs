//! Recovers segments after a crash, and truncates them.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use host::OpenMode;
use protocol::records::{BatchError, BatchHeader, verify};

use super::index::{Entry, SparseIndex};
use super::neighbors::{Neighbors, check_count, check_within};
use super::ranges::Ranges;
use super::scan::{Headers, VerifiedBatches};
use super::{LocatedBatch, PartitionDir, Segment, SegmentError, State};
use crate::files::offset_index::{self, OffsetEntry};
use crate::files::time_index::{self, TimeEntry};
use crate::files::{evict_pages_from, load_whole, names};

/// If this many zeros follow the last batch, recovery takes the rest of the file for reserved space, and does not
/// search it.
const RESERVED_BYTES_MIN: usize = 64 * 1024;

/// How much of a segment can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OnDisk<'a> {
    /// Recovery verifies the batches from this offset on, and reads only the headers of earlier ones.
    pub trusted_below: i64,
    /// Batches below this offset were flushed. If one of them is damaged, later batches can still be valid.
    pub flushed_below: i64,
    /// The journal's copies of batches that compaction cannot have changed, in order.
    pub journalled: &'a [(BatchHeader, Bytes)],
    /// An offset that cannot be within a gap: the base offset of the next segment, or the end of a flushed batch.
    pub known_end: Option<i64>,
    /// The base offset of the next segment.
    pub next_base: Option<i64>,
    /// Compaction can have left gaps below this offset.
    pub complete_below: i64,
    /// The leader epoch of the last batch before the segment.
    pub previous_epoch: Option<i32>,
}

impl From<i64> for OnDisk<'_> {
    fn from(recovery_point: i64) -> Self {
        OnDisk {
            trusted_below: recovery_point,
            flushed_below: recovery_point,
            journalled: &[],
            known_end: None,
            next_base: None,
            complete_below: recovery_point,
            previous_epoch: None,
        }
    }
}

/// The result of a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentRecovery {
    /// Number of verified batches.
    pub batches: u64,
    /// Size of the verified batches in bytes.
    pub verified_bytes: u64,
    /// Number of damaged batches that were kept because they had been flushed.
    pub damaged_batches: u64,
    /// Number of truncated bytes. Does not include space that was reserved for later batches.
    pub truncated_bytes: u64,
    /// Number of truncated bytes that are in a [`.saved`](names::SAVED) file.
    pub saved_bytes: u64,
    /// The error in the first truncated batch.
    pub fault: Option<BatchError>,
}

impl Segment {
    /// Opens a segment after a crash. Verifies all batches that are not trusted, and rebuilds their index entries.
    /// Truncates the file before the first invalid batch that may not have been flushed, and saves the valid batches
    /// after it. Keeps damaged batches that were flushed, and the batches after them. Calls `verified` with each of the
    /// remaining batches, in order.
    ///
    /// # Errors
    /// `NoSpaceToSave` if the disk is too full for the bytes that recovery must save: the log file keeps them. `Io` or
    /// `Index` if a file cannot be read or written. Another call repeats the recovery.
    pub fn recover<'a>(
        partition_dir: Arc<PartitionDir>,
        base_offset: i64,
        created_ms: i64,
        on_disk: impl Into<OnDisk<'a>>,
        index_interval_bytes: u32,
        verified: &mut dyn FnMut(&BatchHeader, &[u8]),
    ) -> Result<(Segment, SegmentRecovery), SegmentError> {
        let on_disk @ OnDisk { trusted_below, .. } = on_disk.into();
        let segment = Segment::with(partition_dir, base_offset, created_ms, State::new(0, base_offset));
        let len = segment.file_len()?;

        let trusted = segment.trust_below(trusted_below, len, index_interval_bytes);
        let trusted = trusted.and_then(|()| segment.check_trusted_end(trusted_below, len));
        if trusted.is_err() {
            // Trust nothing. If the disk has failed, this returns the error.
            segment.trust_below(base_offset, len, index_interval_bytes)?;
        }

        // The trusted batches are flushed, so they keep their pages.
        if segment.size() < len {
            evict_pages_from(&*segment.log_file()?, segment.size());
        }
        segment.state.write().unchecked = Ranges::below(segment.size());

        let on_disk = OnDisk { previous_epoch: trusted.ok().flatten().or(on_disk.previous_epoch), ..on_disk };
        let recovery = segment.verify_rest(len, on_disk, index_interval_bytes, verified)?;
        if recovery.damaged_batches > 0 {
            segment.state.write().unchecked = Ranges::below(segment.size());
        }

        // The caller finds the aborted transactions in the verified batches, but a damaged one may be a marker.
        segment.open_transaction_index(if recovery.damaged_batches == 0 { trusted_below } else { i64::MAX })?;
        Ok((segment, recovery))
    }

    fn file_len(&self) -> Result<u64, SegmentError> {
        // A power failure can have removed the file name.
        let opened = self.partition_dir.disk().open(&self.path(names::LOG), OpenMode::ReadWrite);
        opened.and_then(|file| file.len()).map_err(|source| self.io_error(names::LOG, source))
    }

    /// Keeps index entries and headers below an offset, and drops the rest.
    fn trust_below(&self, offset: i64, len: u64, index_interval_bytes: u32) -> Result<(), SegmentError> {
        self.truncate_indexes(offset, len)?;
        let end = if offset <= self.base_offset { 0 } else { self.scan_below(offset, len)? };
        self.read_headers(end, index_interval_bytes)
    }

    /// Fails if the trusted batches end at the wrong offset or position, so that recovery would misplace all later
    /// batches. Returns the leader epoch of the last trusted batch, if bytes follow it.
    fn check_trusted_end(&self, trusted_below: i64, len: u64) -> Result<Option<i32>, SegmentError> {
        let (size, end_offset) = self.extent();
        let next_offset = || Ok::<_, SegmentError>(Headers::new(self, size, len)?.peek()?.map(|next| next.base_offset));
        if size > 0 && end_offset < trusted_below && next_offset()? != Some(end_offset) {
            return Err(self.corrupt(size, BatchError::Misplaced));
        }
        if size == 0 || size == len {
            return Ok(None);
        }
        if self.has_second_end(len)? {
            return Err(self.corrupt(size, BatchError::Misplaced));
        }

        // A damaged index entry can point at bytes that only look like headers.
        let is_last = |batch: &LocatedBatch| batch.position + batch.header.size_in_bytes() as u64 == size;
        let last = self
            .locate(end_offset - 1, size)?
            .filter(is_last)
            .ok_or_else(|| self.corrupt(size, BatchError::Misplaced))?;
        let verified = verify(&self.read(last.position, last.header.size_in_bytes())?);
        let header = verified.map_err(|source| self.corrupt(last.position, source))?;
        Ok(Some(header.partition_leader_epoch))
    }

    /// Returns whether a later batch has the same end offset as the trusted ones.
    /// With a flipped offset, an earlier batch can end there.
    fn has_second_end(&self, len: u64) -> Result<bool, SegmentError> {
        let (size, end_offset) = self.extent();
        let mut headers = Headers::new(self, size, len)?;
        while headers.peek()?.is_some_and(|next| next.next_offset() < end_offset) {
            if headers.next()?.is_none() {
                break;
            }
        }
        Ok(headers.peek()?.is_some_and(|next| next.next_offset() == end_offset))
    }

    /// Returns the end position of the batches below an offset. Reads their headers from the last index entry on.
    fn scan_below(&self, offset: i64, len: u64) -> Result<u64, SegmentError> {
        let start = self.state.read().offsets.last().map_or(0, |entry| u64::from(entry.position));
        let mut headers = Headers::new(self, start, len)?;
        let mut reached = self.base_offset;
        // Do not read later headers, because they can be torn.
        while reached < offset {
            match headers.next()? {
                Some((position, header)) if header.last_offset() >= offset => return Ok(position),
                Some((_, header)) => reached = header.next_offset(),
                None => break,
            }
        }
        Ok(headers.position())
    }

    /// Verifies the batches after the trusted ones, and truncates the file after the last one that it keeps.
    fn verify_rest(
        &self,
        len: u64,
        on_disk @ OnDisk { flushed_below, journalled, next_base, complete_below, .. }: OnDisk<'_>,
        index_interval_bytes: u32,
        sink: &mut dyn FnMut(&BatchHeader, &[u8]),
    ) -> Result<SegmentRecovery, SegmentError> {
        let mut batches = VerifiedBatches::new(self, self.size(), len)?;
        let mut recovery = self.add_verified(&mut batches, on_disk, index_interval_bytes, sink)?;

        let end = self.size();
        if end >= len {
            return Ok(recovery);
        }

        // Zeros in place of flushed batches are damage.
        let is_reserved = self.next_offset() >= flushed_below && self.has_zeros_at(end, len)?;
        recovery.truncated_bytes = if is_reserved { 0 } else { len - end };

        // Without a recovery point, the zeros can also be damage in flushed batches.
        let may_be_damage = !is_reserved || self.next_offset() < complete_below;
        if may_be_damage || batches.bytes(RESERVED_BYTES_MIN)?.iter().any(|byte| *byte != 0) {
            recovery.saved_bytes = self.save_rest(end, len, journalled)?;
        }
        let checkpointed_end = flushed_below.min(complete_below).min(next_base.unwrap_or(i64::MAX));
        if recovery.saved_bytes == 0 && self.next_offset() < checkpointed_end {
            // These bytes were flushed records. Their file shows the loss to this start and to later ones.
            recovery.saved_bytes = self.save(end..len)?;
        }

        // Truncate last: if the copy fails or a crash interrupts it, the log file still has these bytes.
        self.truncate_log(end)?;
        Ok(recovery)
    }

    /// Repairs batches in a completely flushed file, whose records may be known to end at an offset.
    /// Returns whether the file has changed. Fails at a batch with a damaged offset.
    pub(super) fn repair(&self, len: u64, known_end: Option<i64>) -> Result<bool, SegmentError> {
        let mut batches = VerifiedBatches::new(self, 0, len)?;
        // The state of this segment stays unchanged.
        let scratch = Segment::with(self.partition_dir.clone(), self.base_offset, 0, State::new(0, self.base_offset));
        let on_disk = OnDisk { known_end, ..OnDisk::from(i64::MAX) };
        let recovery = scratch.add_verified(&mut batches, on_disk, u32::MAX, &mut |_, _| {})?;
        if recovery.fault == Some(BatchError::Misplaced) {
            return Err(self.corrupt(scratch.size(), BatchError::Misplaced));
        }
        Ok(batches.has_repaired())
    }

    /// Repairs and adds batches, up to the first one that the segment cannot keep.
    fn add_verified(
        &self,
        batches: &mut VerifiedBatches<'_>,
        OnDisk { flushed_below, journalled, known_end, next_base, complete_below, previous_epoch, .. }: OnDisk<'_>,
        index_interval_bytes: u32,
        sink: &mut dyn FnMut(&BatchHeader, &[u8]),
    ) -> Result<SegmentRecovery, SegmentError> {
        let start = self.size();
        let mut recovery = SegmentRecovery::default();
        // Without a recovery point, each segment except the last counts as flushed.
        let flushed_below = flushed_below.max(next_base.filter(|base| *base <= complete_below).unwrap_or(0));
        let previous_end = self.next_offset();
        let mut neighbors =
            Neighbors { previous_end, previous_epoch, next: None, known_end, next_base, complete_below };
        let mut follows_placed = true;

        loop {
            let copy = journalled.binary_search_by_key(&self.next_offset(), |(header, _)| header.base_offset);
            let copy = copy.ok().map(|index| &journalled[index].1);
            let equals_copy = match copy {
                Some(copy) => batches.repair_header(copy)?,
                None => false,
            };
            let contradiction = if equals_copy { None } else { batches.contradiction(neighbors)? };
            let is_placed = contradiction.is_none();

            // The end of the log does not depend on a flushed batch of an older segment.
            let is_old = next_base.is_some() && self.next_offset() < complete_below;
            if !is_placed && !is_old {
                recovery.fault = contradiction;
                break;
            }

            let Some(batch) = batches.next()? else { break };
            let is_damaged = batch.is_err() || !is_placed;
            let kept = match batch {
                Err(fault) => {
                    // A batch that was not flushed can be a torn write.
                    let is_flushed = self.next_offset() < flushed_below;
                    let is_restored = match copy {
                        Some(copy) if is_flushed => batches.restore(copy)?,
                        Some(copy) => batches.repair_from(copy)?,
                        None => false,
                    };
                    if is_restored || batches.repair(flushed_below)? {
                        continue;
                    }
                    let skipped = if is_flushed { batches.skip_damaged(flushed_below)? } else { None };
                    skipped.filter(|(header, _)| check_count(header).is_ok()).ok_or(fault)
                }
                // The file stays unchanged, and reads fail at this batch.
                // Its lowest possible offset keeps the indexes in order.
                Ok((header, bytes)) if !is_placed => {
                    Ok((BatchHeader { base_offset: self.next_offset(), ..header }, bytes))
                }
                whole => whole,
            };
            let (header, bytes) = match kept.and_then(|batch| self.check_order(&batch.0).map(|()| batch)) {
                Ok(batch) => batch,
                Err(fault) => {
                    recovery.fault = Some(fault);
                    break;
                }
            };

            sink(&header, bytes);
            // Either of two overlapping batches can be the damaged one. Without index entries, readers compare both.
            let is_certain = is_placed && follows_placed;
            let position = self.append(&header, if is_certain { index_interval_bytes } else { u32::MAX });
            follows_placed = is_placed;
            if is_damaged {
                self.state.write().add_unverified_times(position..position + header.size_in_bytes() as u64);
            }

            neighbors.pass(&header);
            recovery.batches += 1;
            if is_damaged {
                recovery.damaged_batches += 1;
            }
        }
        recovery.verified_bytes = self.size() - start;
        Ok(recovery)
    }

    /// Checks that offsets ascend and that the indexes can store them.
    pub(super) fn check_order(&self, batch: &BatchHeader) -> Result<(), BatchError> {
        check_within(batch, self.next_offset()..self.base_offset.saturating_add(1 << 31))
    }

    /// Removes all batches from the one that contains `offset` on, and returns their size. All batches must be in the
    /// file, and no other thread may append.
    ///
    /// # Errors
    /// `Corrupt` if a header near the offset is damaged, and `Io` or `Index` if a file cannot be read or written. The
    /// indexes can then be truncated although the log file still has the batches.
    pub fn truncate(&self, offset: i64, index_interval_bytes: u32) -> Result<u64, SegmentError> {
        let _guard = self.flushing.lock();
        let extent @ (before, _) = self.extent();
        let Some(located) = self.locate(offset, before)? else { return Ok(0) };
        self.verify_if_split(located, offset)?;

        self.flush_guarded(false)?;
        self.truncate_aborted(located.header.base_offset)?;

        // This reads the remaining headers again. If it stops early, the segment must not end there.
        if let Err(error) = self.end_before(located, before, index_interval_bytes) {
            let mut state = self.state.write();
            (state.size, state.next_offset) = extent;
            return Err(error);
        }

        self.truncate_log(located.position)?;
        self.finish_index_truncation()?;
        Ok(before - located.position)
    }

    /// Drops the index entries and headers from a batch on. Fails unless the remaining headers lead to that batch,
    /// because the next append would overwrite the bytes in between.
    fn end_before(&self, batch: LocatedBatch, len: u64, index_interval_bytes: u32) -> Result<(), SegmentError> {
        self.trust_below(batch.header.base_offset, len, index_interval_bytes)?;
        let size = self.size();
        if size == batch.position { Ok(()) } else { Err(self.corrupt(size, BatchError::Misplaced)) }
    }

    /// Flushes the truncated indexes. Otherwise, removed entries could return after a power failure, and a later
    /// recovery would trust them.
    pub(crate) fn finish_index_truncation(&self) -> Result<(), SegmentError> {
        self.resume.forget();
        for suffix in [names::OFFSET_INDEX, names::TIME_INDEX] {
            match self.open_file(suffix, OpenMode::Existing).and_then(|file| file.sync_data()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                synced => synced.map_err(|source| self.io_error(suffix, source))?,
            }
        }
        Ok(())
    }

    fn truncate_log(&self, len: u64) -> Result<(), SegmentError> {
        let file = self.log_file()?;
        self.resume.forget();
        self.state.write().findings = None;
        let truncated = file.set_len(len).and_then(|()| file.sync_data());
        truncated.map_err(|source| self.io_error(names::LOG, source))
    }

    /// Removes offset and time index entries at or above an offset, and those beyond the end of the log. Also removes
    /// entries that do not ascend.
    fn truncate_indexes(&self, offset: i64, len: u64) -> Result<(), SegmentError> {
        let end = u32::try_from(offset.saturating_sub(self.base_offset).max(0)).unwrap_or(u32::MAX);
        let within = |entry: &OffsetEntry| entry.relative_offset < end && u64::from(entry.position) < len;
        let offsets = self.truncate_index(names::OFFSET_INDEX, offset_index::decode_prefix, within)?;

        // The time index must not extend beyond the offset index.
        // Reading the later headers restores the missing entries.
        let indexed = offsets.last().map_or(0, |entry| entry.relative_offset + 1);
        let times = self.truncate_index(names::TIME_INDEX, time_index::decode_prefix, |entry: &TimeEntry| {
            entry.relative_offset < indexed.min(end)
        })?;

        self.set_indexes(offsets, times)?;
        let is_confirmed = self.last_offset_holds(len)? && self.last_time_holds(len)?;
        if !is_confirmed {
            self.empty_indexes()?;
        }
        Ok(())
    }

    /// Returns whether the log confirms the last offset index entry.
    /// Recovery would skip the batches before an entry whose offset is too low.
    fn last_offset_holds(&self, len: u64) -> Result<bool, SegmentError> {
        let Some(last) = self.state.read().offsets.last() else { return Ok(true) };
        let indexed = Headers::new(self, u64::from(last.position), len)?.peek()?;
        Ok(indexed.is_some_and(|header| (self.base_offset..=self.offset_of(&last)).contains(&header.last_offset())))
    }

    /// Returns whether the log confirms the last time index entry.
    /// After a power failure, a torn entry can look valid by chance.
    fn last_time_holds(&self, len: u64) -> Result<bool, SegmentError> {
        let Some(last) = self.state.read().times.last() else { return Ok(true) };
        let located = self.locate(self.base_offset + i64::from(last.relative_offset), len)?;
        Ok(located.is_some_and(|batch| batch.header.max_timestamp == last.timestamp))
    }

    /// Truncates both sparse indexes, or creates them. Apache Kafka logs an error for each missing index.
    pub(crate) fn empty_indexes(&self) -> Result<(), SegmentError> {
        self.truncate_file(names::OFFSET_INDEX, 0)?;
        self.truncate_file(names::TIME_INDEX, 0)?;
        self.set_indexes(SparseIndex::default(), SparseIndex::default())
    }

    fn truncate_index<E: Entry>(
        &self,
        suffix: &str,
        decode: impl Fn(&[u8]) -> Vec<E>,
        keep: impl Fn(&E) -> bool,
    ) -> Result<SparseIndex<E>, SegmentError> {
        let path = self.path(suffix);
        let Some(bytes) = load_whole(self.partition_dir.disk(), &path)? else {
            return Ok(SparseIndex::default());
        };

        let mut entries = decode(&bytes);
        entries.truncate(entries.partition_point(keep));
        let len = (entries.len() * E::BYTES) as u64;
        if len < bytes.len() as u64 {
            self.truncate_file(suffix, len)?;
        }
        Ok(SparseIndex::of_file(entries.len() as u32, entries.last().copied()))
    }

    pub(super) fn truncate_file(&self, suffix: &str, len: u64) -> Result<(), SegmentError> {
        let opened = self.partition_dir.disk().open(&self.path(suffix), OpenMode::ReadWrite);
        let truncated = opened.and_then(|file| file.set_len(len));
        truncated.map_err(|source| self.io_error(suffix, source))
    }
}
