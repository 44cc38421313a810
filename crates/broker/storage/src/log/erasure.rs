//! Hides erased records from readers, keeps new copies out of the log, and rewrites the segments that have them.

use std::sync::Arc;

use bytes::Bytes;
use protocol::records::{BatchError, BatchHeader, Batches, ErasedRecords};
use thiserror::Error;

use super::read::{Load, RUN_BYTES};
use super::{DECOMPRESSED_BYTES_MAX, Log, ReadLimit, ReadRequest, SliceData};
use crate::cleaner::{CleanError, Output};
use crate::context::ErasedTopic;
use crate::error::StorageError;
use crate::files::{names, remove_if_there};
use crate::log_dir::LogDir;
use crate::segment::{Segment, check_within};

/// The reason why a log can still have erased records. Readers do not get them.
#[derive(Debug, Error)]
pub enum ErasureError {
    /// A later attempt will succeed by itself.
    #[error("the log is busy with compaction, a repair, a truncation or a move. The erasure follows")]
    Busy,
    /// The segment has a corrupt range, or is a suspect now.
    #[error("a segment is damaged. The erasure follows its repair, which `yeoul scrub --status` shows")]
    Damaged,
    /// The new segment does not fit.
    #[error("the disk is too full. Free twice the size of a segment")]
    DiskFull,
    /// Any other error of the disk.
    #[error(transparent)]
    Storage(StorageError),
}

impl From<StorageError> for ErasureError {
    fn from(error: StorageError) -> ErasureError {
        match error {
            error if error.is_disk_full() => ErasureError::DiskFull,
            StorageError::Segment(error) if error.is_damage() => ErasureError::Damaged,
            error => ErasureError::Storage(error),
        }
    }
}

impl Log {
    /// Returns the erased records of the topic, if this partition has some. Each erasure replaces the `Arc`, which outdates earlier reads.
    pub fn erased(&self) -> Option<Arc<ErasedTopic>> {
        let topics = self.context.erased.load();
        topics.get(&self.id.topic_id).filter(|topic| topic.partitions.contains_key(&self.id.partition)).cloned()
    }

    /// Returns the erased records while reads must hide them.
    pub(super) fn hidden(&self) -> Option<Arc<ErasedTopic>> {
        self.erased().filter(|topic| topic.may_be_stored())
    }

    /// Like [`read_below`](Log::read_below), without erased records. Ends before a batch that it cannot filter.
    pub(super) fn read_visible(&self, request: &ReadRequest, limit: i64) -> Result<SliceData, StorageError> {
        let Some(hidden) = self.hidden() else { return self.read_intact(request, limit) };
        let request = ReadRequest { max_bytes: request.max_bytes.min(RUN_BYTES), ..*request };
        let Some(run) = self.load(self.read_intact(&request, limit)?)? else { return Ok(SliceData::Empty) };
        let mut batches = remaining(&run, |batch| self.erase_stored(&hidden.partitions[&self.id.partition], batch));
        let first = batches.next().transpose().map_err(|fault| self.damage_at(request.offset, fault))?;
        Ok(SliceData::Memory(first.into_iter().chain(batches.map_while(Result::ok)).collect()))
    }

    fn erase_stored(&self, erased: &ErasedRecords, batch: &[u8]) -> Result<Option<Bytes>, BatchError> {
        erased.erase_with_epoch(batch, *DECOMPRESSED_BYTES_MAX, |header| self.true_epoch(header))
    }

    /// Filters batches from the tier or another replica, or for them. Can drop an incomplete one at the end. A caller that stores them
    /// holds `writer` or is `rewriting`, so that `erase` finds what it has stored before an erasure.
    ///
    /// # Errors
    /// A header is damaged, or a batch that can have an erased record is unreadable.
    pub fn without_erased(&self, records: Bytes) -> Result<Bytes, BatchError> {
        let Some(topic) = self.erased() else { return Ok(records) };
        let erase = |batch: &[u8]| topic.partitions[&self.id.partition].erase(batch, *DECOMPRESSED_BYTES_MAX);
        let batches: Vec<_> = remaining(&records, erase).collect::<Result<_, _>>()?;
        let is_unchanged = batches.iter().all(|batch| records.as_ptr_range().contains(&batch.as_ptr()));
        Ok(if is_unchanged { records } else { batches.concat().into() })
    }

    /// Asks for a check of the segment with this offset, and returns the error for its reader.
    pub(super) fn damage_at(&self, offset: i64, fault: BatchError) -> StorageError {
        self.suspect(offset);
        match self.segment_holding(offset) {
            Some(segment) => {
                let located = segment.locate(offset, segment.size()).ok().flatten();
                segment.corrupt(located.map_or(0, |batch| batch.position), fault).into()
            }
            None => StorageError::Failing(fault.to_string().into()),
        }
    }

    /// Removes the records from the tail and from all files in the log's folder, also below the log start offset.
    pub(crate) fn erase(&self, dir: &LogDir, erased: &ErasedRecords) -> Result<(), ErasureError> {
        // An append that has not seen the erasure ends first.
        drop(self.writer.lock());
        let truncation_count = self.truncation_count();
        let done = self.try_rewriting(|| {
            let rewritten = self.erase_in_segments(dir, erased, truncation_count);
            if matches!(rewritten, Err(CleanError::Replace(_))) {
                return rewritten;
            }
            // A deletion or a truncation can have taken the records elsewhere, and explains other errors.
            self.check_current(truncation_count)?;
            rewritten.and(self.remove_leftovers().map_err(CleanError::from))
        });
        done?.ok_or(ErasureError::Busy)
    }

    /// A segment that must wait does not delay the later ones.
    fn erase_in_segments(&self, dir: &LogDir, erased: &ErasedRecords, truncation_count: u64) -> Result<(), CleanError> {
        let (mut offset, mut result) = (self.first_stored_offset(), Ok(()));
        while let Some(next) = erased.next_from(offset).filter(|next| *next < self.log_end_offset()) {
            self.check_current(truncation_count)?;
            offset = match self.search(erased, next) {
                Search::AbsentBelow(end) => end,
                Search::PossibleAt(found) => {
                    if found >= self.recovery_point() {
                        dir.checkpoint()?;
                    }
                    let segment = self.segment_holding(found).filter(|segment| found < self.end_of(segment));
                    let segment = segment.ok_or(CleanError::Canceled)?;
                    match self.rewrite_without(dir, &segment, erased, truncation_count) {
                        Err(error @ CleanError::Replace(_)) => return Err(error),
                        rewritten => result = result.and(rewritten),
                    }
                    self.end_of(&segment)
                }
            }
            .max(next + 1);
        }
        result
    }

    /// A follower can start within a batch. Until that batch is written, its first records lie below the empty first segment.
    fn first_stored_offset(&self) -> i64 {
        let unwritten = self.tail.read().since(self.offsets.destaged_end()).next().map(|batch| batch.base_offset);
        self.first_segment_offset().min(unwritten.unwrap_or(i64::MAX))
    }

    /// Reads the batch with this offset, and further ones if they are candidates too. Only a rewrite can judge unreadable batches.
    fn search(&self, erased: &ErasedRecords, offset: i64) -> Search {
        let max_bytes = if erased.overlaps(offset + 1..offset + 2) { RUN_BYTES } else { 1 };
        let request = ReadRequest { offset, max_bytes, min_one_batch: true, up_to: ReadLimit::LogEnd };
        let end_offset = self.log_end_offset();
        let read = || self.load_with(self.read_below(&request, end_offset)?, Load::Verified);
        let run = match self.segment_holding(offset) {
            Some(segment) if segment.has_damaged_bytes(offset) => return Search::PossibleAt(offset),
            Some(segment) if self.is_below_tail(offset) => segment.borrow_file(read),
            _ => read(),
        };
        match run {
            Ok(Some(run)) => self.search_run(erased, offset, &run),
            Ok(None) => Search::AbsentBelow(end_offset),
            Err(_) => Search::PossibleAt(offset),
        }
    }

    fn search_run(&self, erased: &ErasedRecords, offset: i64, verified: &[u8]) -> Search {
        let mut end_offset = offset;
        for (header, batch) in Batches::new(verified).flatten() {
            if !matches!(self.erase_stored(erased, batch), Ok(None)) {
                return Search::PossibleAt(header.last_offset());
            }
            end_offset = header.next_offset();
        }
        Search::AbsentBelow(end_offset)
    }

    fn rewrite_without(
        &self,
        dir: &LogDir,
        original: &Arc<Segment>,
        erased: &ErasedRecords,
        truncation_count: u64,
    ) -> Result<(), CleanError> {
        self.check_not_corrupt(original)?;
        self.close_segment(dir, original)?;
        let aborted = original.aborted()?;
        let mut output = self.begin_rewrite(dir, original.base_offset(), original.size())?;
        let written = self.copy_without(original, erased, &mut output);
        let new = output.into_segment();
        match aborted {
            Some(entries) => entries.into_iter().for_each(|entry| new.append_aborted(entry)),
            None => new.doubt_index(),
        }
        let installed = written.and_then(|()| self.check_not_corrupt(original)).and_then(|()| {
            let mut state = self.destage.lock();
            self.check_current(truncation_count)?;
            let place = self.position_of(std::slice::from_ref(original)).ok_or(CleanError::Canceled)?;
            let sealed = Segment::sealed(self.partition_dir.clone(), new.base_offset(), new.size(), self.end_of(&new));
            self.swap_in(&mut state, place, &new, sealed)
        });
        match &installed {
            Ok(()) => {
                // The size takes a lock. Inside the macro, the log level would change the order of simulated threads.
                let bytes = new.size();
                tracing::info!(log = %self.id, segment = new.base_offset(), bytes, "rewrote a segment without its erased records");
            }
            Err(CleanError::Replace(_)) => {}
            Err(_) => new.remove_files(),
        }
        // Each further segment needs the space of this one.
        installed.and_then(|()| Ok(self.remove_leftovers()?))
    }

    /// A new segment would turn a corrupt range into a gap, which no repair fills.
    fn check_not_corrupt(&self, segment: &Arc<Segment>) -> Result<(), CleanError> {
        self.check_continues(segment)?;
        self.corrupt_ranges_of(segment).first().map_or(Ok(()), |range| Err(segment.refusal(range).into()))
    }

    fn copy_without(&self, original: &Segment, erased: &ErasedRecords, output: &mut Output) -> Result<(), CleanError> {
        let on_progress = |_| if self.is_closed() { Err(CleanError::Canceled) } else { Ok(()) };
        let mut offsets = original.base_offset()..self.end_of(original);
        self.for_each_intact_batch(original, &original.findings().unwrap_or_default(), |header, batch| {
            // The checksum does not cover the offsets.
            let filtered = check_within(header, offsets.clone()).and_then(|()| {
                let rest = self.erase_stored(erased, batch)?;
                Ok((BatchHeader::parse(rest.as_deref().unwrap_or(batch))?, rest))
            });
            let (header, rest) = filtered.map_err(|fault| self.damage_at(offsets.start.min(offsets.end - 1), fault))?;
            offsets.start = header.next_offset();
            output.push(&header, rest.as_deref().unwrap_or(batch), &on_progress)
        })?;
        output.finish()
    }

    /// Removes former segments without their usual delay. A reader keeps its open file.
    fn remove_leftovers(&self) -> Result<(), StorageError> {
        let disk = &*self.partition_dir.disk;
        let entries = disk.list(self.dir()).map_err(|source| StorageError::io(self.dir(), source))?;
        let ending = |suffix: &'static str| entries.iter().filter(move |entry| entry.name.ends_with(suffix));
        for entry in ending(names::DELETED).chain(ending(names::CLEANED)) {
            remove_if_there(disk, &self.dir().join(&entry.name))?;
        }
        self.sync_partition_dir()
    }
}

/// The result of one read in search of erased records.
enum Search {
    AbsentBelow(i64),
    PossibleAt(i64),
}

/// Returns each whole batch without its erased records. An unchanged batch is a slice of `records`.
fn remaining(
    records: &Bytes,
    erase: impl Fn(&[u8]) -> Result<Option<Bytes>, BatchError>,
) -> impl Iterator<Item = Result<Bytes, BatchError>> {
    Batches::new(records).take_while(|batch| !matches!(batch, Err(BatchError::Short { .. }))).map(move |batch| {
        let (_, bytes) = batch?;
        Ok(erase(bytes)?.unwrap_or_else(|| records.slice_ref(bytes)))
    })
}
