//! Rebuilds the transaction index of a segment from its batches.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Log;
use crate::StorageError;
use crate::files::names;
use crate::segment::{MarkerScan, Segment, SegmentError, Trust};

/// Writes to the active segment wait while a rebuild reads its last bytes.
const LOCKED_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Receives the number of bytes that a rebuild has read, and can wait for a rate limit.
type Pace<'a> = &'a dyn Fn(usize);

impl Log {
    /// Lets the thread of the log directory rebuild an index without a proof.
    pub(super) fn queue_rebuild(&self, segment: &Arc<Segment>) {
        if segment.change_trust(&[Trust::Unproven], Trust::Queued) {
            self.context.rebuilds.add(self.id.topic_partition(), segment);
        }
    }

    /// Withdraws the proofs of all segments, because the batches contradict one of them.
    pub(crate) fn distrust_indexes(&self) -> Result<(), StorageError> {
        let segments = self.segments.read().clone();
        Ok(segments.iter().try_for_each(|segment| segment.distrust_index())?)
    }

    /// Allows further rebuilds, because the segment with the damaged batch may be gone.
    pub(super) fn retry_rebuilds(&self) {
        for segment in self.segments.read().iter() {
            segment.change_trust(&[Trust::Unprovable], Trust::Unproven);
        }
    }

    /// Rebuilds the index of a segment unless it has a proof. Does nothing if the segment is deleted or truncated meanwhile. Logs an error if
    /// a damaged batch prevents the rebuild. Blocks on disk I/O.
    pub(crate) fn prove_index(&self, segment: &Arc<Segment>, pace: Pace<'_>) -> Result<(), StorageError> {
        let truncation_count = self.destage.lock().truncation_count;
        let rebuilt = segment.needs_rebuild().and_then(|is_needed| match is_needed {
            true => segment.borrow_file(|| self.rebuild_index(segment, truncation_count, pace)),
            false => Ok(()),
        });
        segment.change_trust(&[Trust::Queued], Trust::Unproven);
        let Err(error @ SegmentError::Corrupt { .. }) = rebuilt else { return Ok(rebuilt?) };
        if self.destage.lock().truncation_count != truncation_count {
            return Ok(());
        }
        segment.change_trust(&[Trust::Unproven], Trust::Unprovable);
        tracing::error!(
            log = %self.id, %error,
            "the broker cannot rebuild a transaction index, because a damaged batch may be a marker. read_committed consumers fail at the \
             transactions that are open there, until retention or kafka-delete-records removes the batch"
        );
        Ok(())
    }

    /// Reads no earlier segment unless this one has an abort marker. After a move from Apache Kafka, that would be the whole log.
    fn rebuild_index(&self, segment: &Arc<Segment>, truncation_count: u64, pace: Pace<'_>) -> Result<(), SegmentError> {
        let is_first = self.segments.read().first().is_some_and(|first| Arc::ptr_eq(first, segment));
        if is_first || segment.open_at_start().is_some() || !self.rebuild_from(None, segment, truncation_count, pace)? {
            self.rebuild_from(Some(self.scan_up_to(segment, pace)?), segment, truncation_count, pace)?;
        }
        Ok(())
    }

    /// Continues a scan that has reached the segment, or scans the segment alone. Returns false if that is not enough.
    fn rebuild_from(
        &self,
        earlier: Option<MarkerScan>,
        segment: &Arc<Segment>,
        truncation_count: u64,
        pace: Pace<'_>,
    ) -> Result<bool, SegmentError> {
        let (is_alone, mut scan, mut position) = (earlier.is_none(), earlier.unwrap_or_default(), 0);
        while segment.size().saturating_sub(position) > LOCKED_BYTES_MAX && !self.is_canceling_rebuilds() {
            position = self.scan_at_pace(segment, &mut scan, position, pace)?;
        }
        // Wait for the last bytes now, because writes must not wait for the rate limit.
        pace(segment.size().saturating_sub(position) as usize);
        // Appends to the segment, its truncation and its deletion need this lock.
        let state = self.destage.lock();
        let is_in_log = self.segments.read().iter().any(|known| Arc::ptr_eq(known, segment));
        if state.truncation_count != truncation_count || !is_in_log || self.is_canceling_rebuilds() {
            return Ok(true);
        }
        segment.scan_markers(&mut scan, position, &|_| false)?;
        if !is_alone {
            self.segment_after(segment).inspect(|next| next.set_open_at_start(scan.open()));
        } else if scan.may_have_aborts {
            return Ok(false);
        }
        let (aborted, path) = (scan.aborted.len(), segment.path(names::TRANSACTION_INDEX));
        match segment.replace_aborted(scan.aborted, scan.last_batch)? {
            0 => tracing::info!(path = %path.display(), aborted, "rebuilt a transaction index that had no proof"),
            missing => tracing::warn!(
                path = %path.display(), aborted, missing,
                "rebuilt a transaction index that lacked aborted transactions: the file was removed or damaged"
            ),
        }
        Ok(true)
    }

    /// Returns a scan that knows the open transactions at the start of a segment. Reads earlier segments only if stamped producer
    /// snapshots are missing.
    fn scan_up_to(&self, segment: &Segment, pace: Pace<'_>) -> Result<MarkerScan, SegmentError> {
        let mut segments = self.segments.read().clone();
        segments.retain(|earlier| earlier.base_offset() <= segment.base_offset());
        // No record precedes the first segment.
        let mut known = segments.iter().enumerate().skip(1).rev();
        let (first, mut open) = known.find_map(|(at, known)| Some((at, known.open_at_start()?))).unwrap_or_default();
        for pair in segments[first..].windows(2) {
            let mut scan = MarkerScan::after(&open);
            pair[0].borrow_file(|| self.scan_at_pace(&pair[0], &mut scan, 0, pace))?;
            if self.is_canceling_rebuilds() {
                break;
            }
            open = scan.open();
            pair[1].set_open_at_start(open.clone());
        }
        Ok(MarkerScan::after(&open))
    }

    /// Scans a segment from a position on, until its end or a cancellation. Returns the next position.
    fn scan_at_pace(
        &self,
        segment: &Segment,
        scan: &mut MarkerScan,
        position: u64,
        pace: Pace<'_>,
    ) -> Result<u64, SegmentError> {
        segment.scan_markers(scan, position, &|scan| {
            pace(scan.last_batch.map_or(0, |last| last.end_position - last.position) as usize);
            self.is_canceling_rebuilds()
        })
    }

    /// Once true, this stays true.
    fn is_canceling_rebuilds(&self) -> bool {
        self.is_closed() || self.is_deleted() || self.context.rebuilds.is_stopping.load(Ordering::Acquire)
    }
}
