//! Gaps in the offsets of a log (pure). Followers and copies receive gaps from logs that are compacted.
//!
//! Recovery must distinguish a gap from the lost end of a segment. So a batch in the tail includes the gap before it,
//! and a new segment starts where the previous segment ends.
//!
//! That is impossible if the gap is too wide for the indexes of a segment. Such a gap always crosses a multiple of
//! [`BOUNDARY_OFFSETS`]. The log flushes all earlier segments before it starts a segment beyond this boundary, and
//! recovery relies on that.

use protocol::records::BatchHeader;

use crate::log::state::TailBatch;

/// The distance between two boundaries. A batch has fewer offsets.
pub(crate) const BOUNDARY_OFFSETS: i64 = 1 << 30;

/// Returns whether there is a boundary between the base offsets of two segments.
pub(in crate::log) fn crosses_boundary(base_offset: i64, next_base_offset: i64) -> bool {
    base_offset / BOUNDARY_OFFSETS < next_base_offset / BOUNDARY_OFFSETS
}

impl TailBatch {
    /// Returns the base offset of a segment that starts with this batch.
    pub(in crate::log) fn segment_base_offset(&self) -> i64 {
        if i32::try_from(self.last_offset - self.base_offset).is_ok() {
            return self.base_offset;
        }
        BatchHeader::parse(&self.bytes).map_or(self.base_offset, |header| header.base_offset)
    }
}
