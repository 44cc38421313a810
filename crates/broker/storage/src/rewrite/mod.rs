//! Replaces segments with a new one. Compaction, erasure and repair share these steps.
//!
//! 1. The caller reads the [`LogVersion`], and then decides what to rewrite.
//! 2. [`SegmentRewrite::run`] excludes other rewrites of the log. Appends, reads, retention and truncations continue.
//! 3. The originals must be inactive and below the stored recovery point, so that neither an append nor the journal
//!    needs them. The cleaner chooses only such segments. The others call [`SegmentRewrite::make_replaceable`].
//! 4. [`SegmentRewrite::write`] creates `.cleaned` files, and the caller fills them.
//!    This long step holds no lock of the log.
//! 5. [`SegmentRewrite::commit`] checks under the file lock that the version and the originals are still current. It
//!    then renames the files, and changes the list of segments.
//!
//! A crash leaves either the originals or the new segment: `log::segments::swap` has the order of the renames. A reader
//! of an original keeps its open file.
//!
//! # If the log changes meanwhile
//! - **A truncation** at any offset cancels the commit: while it runs, and afterwards through the version.
//! - **Retention** leaves the version unchanged. It cancels the commit if it has removed an original from the list.
//!
//! A canceled commit removes the `.cleaned` files, and the caller tries again later. Earlier commits stay, so a
//! follower checks [`Log::truncation_loses_keys`] before it truncates.

mod error;
mod output;

use std::sync::Arc;

use protocol::records::BatchHeader;

pub(crate) use error::RewriteError;
pub(crate) use output::{OnProgress, Output};

use crate::error::StorageError;
use crate::log::{Log, LogVersion, ReplaceError, Replacement};
use crate::log_dir::LogDir;
use crate::segment::{Findings, Segment};

/// The exclusive right to rewrite segments of a log. One rewrite can commit several segments.
pub(crate) struct SegmentRewrite<'a> {
    dir: &'a LogDir,
    log: &'a Log,
    /// The version on which the caller has based its decision.
    version: LogVersion,
}

impl<'a> SegmentRewrite<'a> {
    /// Runs `work` as the only rewrite of the log. Fails with `Canceled` if another one is running.
    pub(crate) fn run<T>(
        dir: &'a LogDir,
        log: &'a Log,
        version: LogVersion,
        work: impl FnOnce(&Self) -> Result<T, RewriteError>,
    ) -> Result<T, RewriteError> {
        let slot = log.segments().rewrite_slot();
        if !slot.try_take() {
            return Err(RewriteError::Canceled);
        }

        let completed = log.segments().complete_swap().map_err(RewriteError::Interrupted);
        let result = completed.and_then(|()| work(&SegmentRewrite { dir, log, version }));
        slot.release();
        result
    }

    /// Like [`run`](Self::run), for a thread that a shutdown does not join: the shutdown waits for `work` instead.
    /// Returns `None` if the log is busy or has changed, so that a later attempt can succeed.
    pub(crate) fn run_or_postpone<T>(
        dir: &'a LogDir,
        log: &'a Log,
        version: LogVersion,
        work: impl FnOnce(&Self) -> Result<T, RewriteError>,
    ) -> Result<Option<T>, StorageError> {
        let _shutdown = dir.delay_shutdown();
        match SegmentRewrite::run(dir, log, version, work) {
            Ok(result) => Ok(Some(result)),
            Err(RewriteError::Canceled) => Ok(None),
            Err(RewriteError::Interrupted(error)) => {
                log.handle_disk_error(&error);
                Err(error)
            }
            Err(RewriteError::Storage(error)) => Err(error),
            Err(error) => Err(StorageError::Failing(error.to_string().into())),
        }
    }

    /// Fails with `Canceled` if the log was truncated, closed or deleted, so that no commit could succeed.
    pub(crate) fn check_current(&self) -> Result<(), RewriteError> {
        if self.log.segments().is_current(self.version) { Ok(()) } else { Err(RewriteError::Canceled) }
    }

    /// Makes a segment inactive, and independent of the journal. While appends arrive, only a later call succeeds.
    pub(crate) fn make_replaceable(&self, segment: &Segment) -> Result<(), RewriteError> {
        let segments = self.log.segments();
        let is_replaceable =
            || segments.after(segment).is_some_and(|next| next.base_offset() <= self.log.recovery_point());

        if !is_replaceable() {
            self.dir.checkpoint()?;
        }
        if segments.after(segment).is_none() {
            self.log.roll()?;
        }

        if !is_replaceable() {
            return Err(RewriteError::Canceled);
        }
        Ok(self.log.persist_recovery_point()?)
    }

    /// Creates a segment with `.cleaned` files. `fill` must write its batches and [finish](Output::finish) it. If that
    /// fails, the files are removed. Otherwise, the caller must [`commit`](Self::commit) the segment or remove them.
    pub(crate) fn write<T>(
        &self,
        base_offset: i64,
        fill: impl FnOnce(&mut Output) -> Result<T, RewriteError>,
    ) -> Result<(Arc<Segment>, T), RewriteError> {
        let index_interval_bytes = self.log.config().index_interval_bytes;
        let mut output = Output::create(self.log.segments().partition_dir(), base_offset, index_interval_bytes)?;

        let filled = fill(&mut output);
        let new = output.into_segment();
        if filled.is_err() {
            new.remove_files();
        }
        Ok((Arc::new(new), filled?))
    }

    /// Puts a written segment into the log, or removes its files. Fails with `Canceled` if the log has changed.
    pub(crate) fn commit(&self, new: &Arc<Segment>, replacement: &Replacement<'_>) -> Result<(), RewriteError> {
        let replaced = self.log.segments().replace(self.version, new, replacement);
        match replaced {
            // After an interruption, the new files can be the only copy.
            Ok(()) | Err(ReplaceError::Interrupted(_)) => {}
            Err(ReplaceError::Outdated | ReplaceError::Storage(_)) => new.remove_files(),
        }
        Ok(replaced?)
    }

    /// Passes the batches between the corrupt ranges to `on_batch`.
    /// Further damage fails, and makes the segment a suspect.
    pub(crate) fn for_each_intact_batch(
        &self,
        segment: &Segment,
        found: &Findings,
        mut on_batch: impl FnMut(&BatchHeader, &[u8]) -> Result<(), RewriteError>,
    ) -> Result<(), RewriteError> {
        let starts = std::iter::once(0).chain(found.corrupt_ranges.iter().map(|range| range.positions.end));
        let ends = found.corrupt_ranges.iter().map(|range| range.positions.start).chain([segment.size()]);
        let passed = starts.zip(ends).try_for_each(|(start, end)| segment.for_each_verified(start..end, &mut on_batch));
        if let Err(RewriteError::Storage(StorageError::Segment(error))) = &passed {
            self.log.segments().suspect_after(error, segment);
        }
        passed
    }
}
