//! Rewrites the segments that have erased records. Reads hide these records already.
//! `docs/internals/decisions/erasure.md` has the reasons.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Uuid;
use protocol::records::{BatchHeader, Batches, ErasedRecords};
use thiserror::Error;

use crate::error::StorageError;
use crate::log::{Load, Log, RUN_BYTES, ReadLimit, ReadRequest, Replacement};
use crate::log_dir::LogDir;
use crate::rewrite::{Output, RewriteError, SegmentRewrite};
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

/// Removes records that are [set](LogDir::set_erased) from the folders of a topic's logs and future logs. Rewrites only
/// the segments that have one. Returns the partitions that can still have some. Blocks on disk I/O.
pub fn erase_in_logs(
    dir: &LogDir,
    topic: &str,
    topic_id: Uuid,
    erased: &BTreeMap<i32, ErasedRecords>,
) -> BTreeMap<i32, ErasureError> {
    let mut obstacles = BTreeMap::new();
    for log in dir.logs_and_futures() {
        let id = log.id();
        let is_of_topic = id.topic_id == topic_id || (id.topic_id.is_zero() && *id.topic == *topic);
        if !is_of_topic {
            continue;
        }
        let Some(erased) = erased.get(&id.partition) else { continue };

        let erasure = Erasure { dir, log: &log, erased };
        if let Err(error) = erasure.run() {
            obstacles.insert(id.partition, error);
        }
    }
    obstacles
}

/// The removal of erased records from one log.
struct Erasure<'a> {
    dir: &'a LogDir,
    log: &'a Log,
    erased: &'a ErasedRecords,
}

/// The result of one read in search of erased records.
enum Search {
    AbsentBelow(i64),
    PossibleAt(i64),
}

impl Erasure<'_> {
    /// Removes the records from the tail and from all files in the log's folder, also below the log start offset.
    fn run(&self) -> Result<(), ErasureError> {
        // An append that has not seen the erasure ends first.
        self.log.wait_for_appends();

        let version = self.log.segments().version();
        let done = SegmentRewrite::run_or_postpone(self.dir, self.log, version, |rewrite| {
            let rewritten = self.erase_in_segments(rewrite);
            if matches!(rewritten, Err(RewriteError::Interrupted(_))) {
                return rewritten;
            }

            // A deletion or a truncation can have taken the records elsewhere, and explains other errors.
            rewrite.check_current()?;
            let removed = self.log.segments().remove_leftovers();
            rewritten?;
            Ok(removed?)
        });
        done?.ok_or(ErasureError::Busy)
    }

    /// A segment that must wait does not delay the later ones.
    fn erase_in_segments(&self, rewrite: &SegmentRewrite<'_>) -> Result<(), RewriteError> {
        let segments = self.log.segments();
        let mut offset = segments.first_stored_offset();
        let mut result = Ok(());
        while let Some(next) = self.erased.next_from(offset).filter(|next| *next < self.log.log_end_offset()) {
            rewrite.check_current()?;
            let searched_end = match self.search(next) {
                Search::AbsentBelow(end) => end,
                Search::PossibleAt(found) => {
                    if found >= self.log.recovery_point() {
                        self.dir.checkpoint()?;
                    }
                    let segment = segments.holding(found).filter(|segment| found < segments.end_of(segment));
                    let segment = segment.ok_or(RewriteError::Canceled)?;
                    match self.rewrite_segment(rewrite, &segment) {
                        Err(error @ RewriteError::Interrupted(_)) => return Err(error),
                        rewritten => result = result.and(rewritten),
                    }
                    segments.end_of(&segment)
                }
            };
            offset = searched_end.max(next + 1);
        }
        result
    }

    /// Reads the batch with this offset, and further ones if they are candidates too.
    /// Only a rewrite can judge unreadable batches.
    fn search(&self, offset: i64) -> Search {
        let max_bytes = if self.erased.overlaps(offset + 1..offset + 2) { RUN_BYTES } else { 1 };
        let request = ReadRequest { offset, max_bytes, min_one_batch: true, up_to: ReadLimit::LogEnd };
        let end_offset = self.log.log_end_offset();
        let read = || self.log.load_with(self.log.read_below(&request, end_offset)?, Load::Verified);

        let run = match self.log.segments().holding(offset) {
            Some(segment) if segment.has_damaged_bytes(offset) => return Search::PossibleAt(offset),
            Some(segment) if self.log.is_below_tail(offset) => segment.borrow_file(read),
            _ => read(),
        };

        match run {
            Ok(Some(run)) => self.search_run(offset, &run),
            Ok(None) => Search::AbsentBelow(end_offset),
            Err(_) => Search::PossibleAt(offset),
        }
    }

    fn search_run(&self, offset: i64, verified: &[u8]) -> Search {
        let mut end_offset = offset;
        for (header, batch) in Batches::new(verified).flatten() {
            if !matches!(self.log.erase_stored(self.erased, batch), Ok(None)) {
                return Search::PossibleAt(header.last_offset());
            }
            end_offset = header.next_offset();
        }
        Search::AbsentBelow(end_offset)
    }

    fn rewrite_segment(&self, rewrite: &SegmentRewrite<'_>, original: &Arc<Segment>) -> Result<(), RewriteError> {
        self.check_not_corrupt(original)?;
        rewrite.make_replaceable(original)?;
        let aborted = original.aborted()?;
        self.dir.check_room_for_copy(self.log.dir(), original.size())?;

        let (new, ()) = rewrite.write(original.base_offset(), |output| {
            let copied = self.copy_remaining(rewrite, original, output);
            if aborted.is_none() {
                output.segment().doubt_index();
            }
            for entry in aborted.unwrap_or_default() {
                output.push_aborted(entry);
            }
            copied?;
            // A scan can have found damage meanwhile.
            self.check_not_corrupt(original)
        })?;

        rewrite.commit(&new, &Replacement::Erased { original })?;
        // The size takes a lock. Inside the macro, the log level would change the order of simulated threads.
        let bytes = new.size();
        let segment = new.base_offset();
        tracing::info!(log = %self.log.id(), segment, bytes, "rewrote a segment without its erased records");
        // Each further segment needs the space of this one.
        Ok(self.log.segments().remove_leftovers()?)
    }

    /// A new segment would turn a corrupt range into a gap, which no repair fills.
    fn check_not_corrupt(&self, segment: &Arc<Segment>) -> Result<(), RewriteError> {
        self.log.segments().check_continues(segment)?;
        match self.log.segments().corrupt_ranges_of(segment).first() {
            Some(range) => Err(segment.refusal(range).into()),
            None => Ok(()),
        }
    }

    fn copy_remaining(
        &self,
        rewrite: &SegmentRewrite<'_>,
        original: &Segment,
        output: &mut Output,
    ) -> Result<(), RewriteError> {
        let on_progress = |_| if self.log.is_closed() { Err(RewriteError::Canceled) } else { Ok(()) };
        let mut offsets = original.base_offset()..self.log.segments().end_of(original);
        rewrite.for_each_intact_batch(original, &original.findings().unwrap_or_default(), |header, batch| {
            // The checksum does not cover the offsets.
            let filtered = check_within(header, offsets.clone()).and_then(|()| {
                let rest = self.log.erase_stored(self.erased, batch)?;
                Ok((BatchHeader::parse(rest.as_deref().unwrap_or(batch))?, rest))
            });
            let (header, rest) =
                filtered.map_err(|fault| self.log.segments().damage_at(offsets.start.min(offsets.end - 1), fault))?;
            offsets.start = header.next_offset();
            output.push(&header, rest.as_deref().unwrap_or(batch), &on_progress)
        })?;
        output.finish()
    }
}
