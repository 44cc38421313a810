//! Questions about the list of segments. None of them waits for the file lock.

use std::sync::Arc;

use super::LogSegments;
use crate::segment::Segment;

/// An inactive segment, and the base offset of the next one.
pub(crate) type Inactive = (Arc<Segment>, i64);

impl LogSegments {
    /// Returns the number of segments.
    pub fn count(&self) -> usize {
        self.list.read().len()
    }

    /// Returns the base offsets and sizes of the segments, in order.
    pub fn sizes(&self) -> Vec<(i64, u64)> {
        self.list.read().iter().map(|segment| (segment.base_offset(), segment.size())).collect()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Segment>> {
        self.list.read().clone()
    }

    /// Returns the last segment. A new log has none until its first write.
    pub(in crate::log) fn active(&self) -> Option<Arc<Segment>> {
        self.list.read().last().cloned()
    }

    pub(in crate::log) fn base_offsets(&self) -> Vec<i64> {
        self.list.read().iter().map(|segment| segment.base_offset()).collect()
    }

    /// Returns all segments except the active one.
    pub(crate) fn inactive(&self) -> Vec<Inactive> {
        let segments = self.list.read();
        segments.windows(2).map(|pair| (pair[0].clone(), pair[1].base_offset())).collect()
    }

    /// It is below the log start offset until retention has removed the expired segments.
    pub(in crate::log) fn first_base_offset(&self) -> i64 {
        self.list.read().first().map_or(0, |segment| segment.base_offset())
    }

    /// A follower can start within a batch. Until that batch is written, its first records lie below the empty first
    /// segment.
    pub(crate) fn first_stored_offset(&self) -> i64 {
        let unwritten =
            self.state.tail.read().since(self.state.offsets.destaged_end()).next().map(|batch| batch.base_offset);
        self.first_base_offset().min(unwritten.unwrap_or(i64::MAX))
    }

    /// Returns the segment that contains an offset.
    pub(crate) fn holding(&self, offset: i64) -> Option<Arc<Segment>> {
        let segments = self.list.read();
        segments.get(index_holding(&segments, offset)).cloned()
    }

    /// Returns the segment that contains an offset, and the later ones.
    pub(crate) fn since(&self, offset: i64) -> Vec<Arc<Segment>> {
        let segments = self.list.read();
        segments[index_holding(&segments, offset)..].to_vec()
    }

    pub(crate) fn after(&self, segment: &Segment) -> Option<Arc<Segment>> {
        let segments = self.list.read();
        let after = segments.partition_point(|known| known.base_offset() <= segment.base_offset());
        segments.get(after).cloned()
    }

    /// Returns the offset at which the next segment starts, or else the end of the batches.
    pub(crate) fn end_of(&self, segment: &Segment) -> i64 {
        self.after(segment).map_or_else(|| segment.next_offset(), |next| next.base_offset())
    }

    /// Returns `false` after a rewrite, a truncation or retention has taken the segment out of the list.
    pub(super) fn contains(&self, segment: &Arc<Segment>) -> bool {
        self.list.read().iter().any(|known| Arc::ptr_eq(known, segment))
    }

    /// Returns the positions of these segments in the list, or `None` if the list has changed.
    pub(super) fn position_of(&self, originals: &[Arc<Segment>]) -> Option<std::ops::Range<usize>> {
        let segments = self.list.read();
        let first = originals.first()?;
        let first = segments.iter().position(|known| Arc::ptr_eq(known, first))?;
        let position = first..first + originals.len();
        let there = segments.get(position.clone())?;
        let is_unchanged = there.iter().zip(originals).all(|(known, original)| Arc::ptr_eq(known, original));
        is_unchanged.then_some(position)
    }

    /// Returns the size of the segments, and of the batches that still wait for them in the tail.
    pub(in crate::log) fn size_with_unwritten(&self) -> u64 {
        let (written, end_offset) = self.extent();
        let unwritten: usize = self.state.tail.read().since(end_offset).map(|batch| batch.bytes.len()).sum();
        written + unwritten as u64
    }

    /// Returns the size of the segments and their end offset. Both are read together, so that a batch moving to a
    /// segment is not counted twice.
    fn extent(&self) -> (u64, i64) {
        let segments = self.list.read();
        let mut bytes = 0;
        let mut end_offset = i64::MIN;
        for segment in segments.iter() {
            let (size, end) = segment.extent();
            bytes += size;
            end_offset = end;
        }
        (bytes, end_offset)
    }

    /// Returns the largest timestamp of the last segment that has one in memory.
    pub(in crate::log) fn newest_timestamp(&self) -> Option<i64> {
        self.list.read().iter().rev().find_map(|segment| segment.known_max_timestamp())
    }

    /// Reads the newest timestamp if the active segment is empty, as after an erasure or a repair. Blocks on disk I/O.
    pub(in crate::log) fn load_newest_timestamp(&self) {
        let last = self.list.read().iter().rfind(|segment| segment.size() > 0).cloned();
        if let Some(sealed) = last
            && !sealed.is_writable()
        {
            // After an error, the timestamp stays unknown.
            let _ = sealed.max_timestamp();
        }
    }

    /// Closes all files. The next use opens them again.
    pub(in crate::log) fn release_files(&self) {
        for segment in self.list.read().iter() {
            segment.release_file();
        }
    }
}

/// Returns whether each segment starts above the previous one.
pub(super) fn are_ascending(segments: &[Arc<Segment>]) -> bool {
    segments.is_sorted_by(|earlier, later| earlier.base_offset() < later.base_offset())
}

/// Returns the index of the segment that contains an offset.
/// Ignores the end offsets, which a truncation resets for a moment.
fn index_holding(segments: &[Arc<Segment>], offset: i64) -> usize {
    segments.partition_point(|segment| segment.base_offset() <= offset).saturating_sub(1)
}
