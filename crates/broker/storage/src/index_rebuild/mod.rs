//! Rebuilds transaction indexes from the batches.
//! `docs/internals/decisions/transactions.md#the-transaction-index-is-a-cache` has the reasons.

use std::cell::Cell;
use std::sync::Arc;

use crate::error::StorageError;
use crate::files::names;
use crate::log::{Log, LogVersion, PinnedSegment, is_snapshot_current};
use crate::segment::{MarkerScan, OpenTransactions, Segment, SegmentError, Trust};

/// Writes to the active segment wait while a rebuild reads its last bytes.
const LOCKED_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Rebuilds the transaction indexes of one log that have no valid checksum.
pub(crate) struct IndexRebuild<'a> {
    pub(crate) log: &'a Log,
    /// Receives the number of bytes read, and can wait for a rate limit. Returns whether the rebuild may continue.
    pub(crate) on_progress: &'a dyn Fn(usize) -> bool,
}

impl IndexRebuild<'_> {
    /// Rebuilds the index of a segment unless it has a valid checksum, or a damaged batch prevents that. Returns
    /// `false` after a cancellation: by `on_progress`, a truncation or a deletion. Blocks on disk I/O.
    pub(crate) fn verify(&self, segment: &Segment) -> Result<bool, StorageError> {
        let base_offset = segment.base_offset();
        let mut is_canceled = false;
        let damaged = self.meets_damage(|| {
            is_canceled = segment.needs_rebuild()? && !self.rebuild_indexes(base_offset)?;
            Ok(())
        });

        let trust = if matches!(damaged, Ok(true)) { Trust::Unverifiable } else { Trust::Unverified };
        segment.change_trust(&[Trust::Queued, Trust::Unverified], trust);
        damaged.map(|_| !is_canceled)
    }

    /// Runs a scan. Returns whether a damaged batch has stopped it, and then logs an error.
    fn meets_damage(&self, scan: impl FnOnce() -> Result<(), StorageError>) -> Result<bool, StorageError> {
        let version = self.log.segments().settled_version();
        let error = match scan() {
            Err(StorageError::Segment(error)) if matches!(*error, SegmentError::Corrupt { .. }) => error,
            scanned => return scanned.map(|()| false),
        };
        if self.log.segments().settled_version().were_segments_truncated_since(version) {
            return Ok(false);
        }

        self.log.segments().suspect_file_of(&error);
        tracing::error!(
            log = %self.log.id(), %error,
            "the broker cannot rebuild a transaction index, because a damaged batch may be a marker. read_committed consumers fail at the \
             transactions that are open there, until the batch is repaired. Run `yeoul scrub --bootstrap-server BROKER`"
        );
        Ok(true)
    }

    /// Scans the segment with a base offset, and earlier ones if their open transactions are unknown. Rebuilds each
    /// index that has no checksum. Returns `false` after a cancellation.
    fn rebuild_indexes(&self, base_offset: i64) -> Result<bool, SegmentError> {
        let version = self.log.segments().settled_version();
        let Some((mut segment, open)) = self.scan_start(base_offset) else { return Ok(false) };
        let mut scan = MarkerScan::after(&open);

        loop {
            self.log.segments().check_continues(&segment)?;
            let scanned = segment.borrow_file(|| self.scan_to_end(&segment, &mut scan, version));
            let Some(_pinned) = scanned? else { return Ok(false) };
            if segment.aborted()?.is_none() {
                replace_index(&segment, &scan)?;
            }
            scan.forget_ended();

            let next = self.log.segments().after(&segment);
            if let Some(next) = &next {
                next.set_open_at_start(scan.open());
            }
            match next.filter(|next| next.base_offset() <= base_offset) {
                Some(next) => segment = next,
                None => return Ok(true),
            }
        }
    }

    /// Returns the last segment up to an offset whose open transactions are known.
    fn scan_start(&self, offset: i64) -> Option<(Arc<Segment>, OpenTransactions)> {
        let segments = self.log.segments().all();
        let (first, later) = segments.split_first()?;
        let mut candidates = later.iter().rev().filter(|segment| segment.base_offset() <= offset);
        let known = candidates.find_map(|segment| {
            let open =
                segment.open_at_start().filter(|open| is_snapshot_current(open, segment.base_offset(), &segments))?;
            Some((segment.clone(), open))
        });
        if known.is_some() {
            return known;
        }

        // A repair can restore the records before the first segment. Compaction can have removed their markers.
        let open = match first.open_at_start() {
            Some(open) if !self.log.segments().may_be_compacted() => open,
            _ => OpenTransactions::default(),
        };
        Some((first.clone(), open))
    }

    /// Adds all batches of a segment to a scan. Keeps the segment unchanged from then on.
    /// Returns `None` after a cancellation.
    fn scan_to_end(
        &self,
        segment: &Arc<Segment>,
        scan: &mut MarkerScan,
        version: LogVersion,
    ) -> Result<Option<PinnedSegment<'_>>, SegmentError> {
        let mut position = 0;
        let is_canceled = Cell::new(false);
        let cancels_after = |bytes: u64| {
            if is_canceled.get() {
                return true;
            }
            let may_continue = !self.log.segments().is_canceling_rebuilds() && (self.on_progress)(bytes as usize);
            is_canceled.set(!may_continue);
            is_canceled.get()
        };

        while segment.size().saturating_sub(position) > LOCKED_BYTES_MAX && !is_canceled.get() {
            position = segment.scan_markers(scan, position, &|scan| {
                cancels_after(scan.last_batch.map_or(0, |last| last.end_position - last.position))
            })?;
        }

        // Wait for the last bytes now, because writes must not wait for the rate limit.
        if cancels_after(segment.size().saturating_sub(position)) {
            return Ok(None);
        }
        let Some(pinned) = self.log.segments().pin_for_rebuild(segment, version) else { return Ok(None) };
        segment.scan_markers(scan, position, &|_| false)?;
        Ok(Some(pinned))
    }
}

/// Replaces the index of a segment with the entries of a scan that has reached its end.
fn replace_index(segment: &Segment, scan: &MarkerScan) -> Result<(), SegmentError> {
    let entries = scan.aborted.clone();
    let aborted = entries.len();
    let path = segment.path(names::TRANSACTION_INDEX);
    let last_batch = match scan.last_batch {
        Some(last) if segment.size() > 0 => Some(last),
        _ => None,
    };

    match segment.replace_aborted(entries, last_batch)? {
        0 => tracing::info!(path = %path.display(), aborted, "rebuilt a transaction index that had no valid checksum"),
        missing => tracing::warn!(
            path = %path.display(), aborted, missing,
            "rebuilt a transaction index that lacked aborted transactions: the file was removed or damaged"
        ),
    }
    Ok(())
}
