//! The transaction indexes of the segments. The module `index_rebuild` restores those without a valid checksum.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::version::LogVersion;
use super::{LockedSegments, LogSegments};
use crate::error::StorageError;
use crate::files::producer_snapshot::ProducerEntry;
use crate::files::transaction_index::{AbortedTransaction, collect_aborted};
use crate::segment::{Segment, Trust};

/// While this exists, no thread extends, truncates or deletes the segment.
pub(crate) struct PinnedSegment<'a> {
    _locked: LockedSegments<'a>,
}

impl LogSegments {
    /// Returns `None` if one of the necessary indexes has no valid checksum, or is missing with its segment.
    pub(in crate::log) fn find_in_indexes(
        &self,
        from: i64,
        to: i64,
    ) -> Result<Option<Vec<AbortedTransaction>>, StorageError> {
        let begins_later = |producer: &ProducerEntry| producer.current_txn_first_offset >= to;
        let mut found = Vec::new();
        for segment in self.since(from) {
            let is_after_range = segment.base_offset() >= to
                && segment.open_at_start().is_some_and(|open| open.iter().all(begins_later));
            if is_after_range {
                break;
            }

            let Some(entries) = segment.aborted()? else {
                self.queue_rebuild(&segment);
                return Ok(None);
            };
            if collect_aborted(&entries, from, to, &mut found) {
                break;
            }
            // The missing records can include an abort marker.
            if self.check_continues(&segment).is_err() {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }

    /// Lets the thread of the log directory rebuild an index without a checksum.
    fn queue_rebuild(&self, segment: &Arc<Segment>) {
        if segment.change_trust(&[Trust::Unverified], Trust::Queued) {
            self.state.context.rebuilds.add(self.state.id.topic_partition(), Arc::downgrade(segment));
        }
    }

    /// Withdraws the index checksums of all segments, because the batches contradict one of them.
    pub(crate) fn distrust_indexes(&self) -> Result<(), StorageError> {
        for segment in self.all() {
            segment.distrust_index()?;
        }
        Ok(())
    }

    /// Allows further rebuilds, because the segment with the damaged batch may be gone.
    pub(super) fn retry_rebuilds(&self) {
        for segment in self.list.read().iter() {
            segment.change_trust(&[Trust::Unverifiable], Trust::Unverified);
        }
    }

    /// Keeps a segment unchanged for the end of its rebuild. Returns `None` if the rebuild is outdated or canceled.
    pub(crate) fn pin_for_rebuild(&self, segment: &Arc<Segment>, version: LogVersion) -> Option<PinnedSegment<'_>> {
        let locked = self.lock();
        let is_in_log = self.contains(segment);
        if self.version.load().were_segments_truncated_since(version) || !is_in_log || self.is_canceling_rebuilds() {
            return None;
        }
        Some(PinnedSegment { _locked: locked })
    }

    /// Can become false again, because a frozen log is closed until it thaws.
    pub(crate) fn is_canceling_rebuilds(&self) -> bool {
        !self.state.status.is_open() || self.state.context.rebuilds.is_stopping.load(Ordering::Acquire)
    }
}
