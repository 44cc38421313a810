//! Finds positions for frames in the ring. Pure.
//!
//! A recovery without superblocks starts from the oldest frame that no frame has seen finished: the [`Anchor`]. So the
//! frames from there on keep their bytes, even if they are released. The ring is *sealed* if its last frame began
//! alone, and so is the anchor itself. If no entry follows a burst of writes, an empty frame does this: a *seal*.

use std::collections::VecDeque;
use std::ops::Range;

use host::BLOCK_BYTES;

use super::Lsn;
use super::file::{GROWTH_BYTES_MAX, RING_START, Superblock};
use super::frame::{FrameHeader, PlacedFrame};

/// A frame in the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameMark {
    pub(super) position: u64,
    pub(super) bytes: u64,
    pub(super) sequence: u64,
    /// Number of its last entry, even if that entry continues in the next frame.
    pub(super) last_lsn: u64,
    /// Number of the broker run that wrote the frame.
    pub(super) session: u64,
}

impl From<PlacedFrame> for FrameMark {
    fn from(frame: PlacedFrame) -> FrameMark {
        let FrameHeader { sequence, last_lsn, session, .. } = frame.header;
        FrameMark { position: frame.position, bytes: frame.header.frame_bytes() as u64, sequence, last_lsn, session }
    }
}

/// The oldest frame that was unfinished when the last finished frame began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Anchor {
    pub(super) sequence: u64,
    pub(super) position: u64,
}

impl From<PlacedFrame> for Anchor {
    fn from(frame: PlacedFrame) -> Anchor {
        Anchor { sequence: frame.header.sequence, position: frame.position }
    }
}

/// The free part of the ring. All positions are file positions.
#[derive(Clone, Copy, Debug)]
struct FreeSpace {
    /// End of the ring.
    end: u64,
    /// End of the last frame.
    head: u64,
    /// Position of the first live frame, if there are live frames.
    tail: Option<u64>,
}

impl FreeSpace {
    /// Returns the position for a frame of `bytes`: after the last frame, or at the start of the ring.
    fn position_for(&self, bytes: u64) -> Option<u64> {
        let fits = |at: u64, end: u64| (at + bytes <= end).then_some(at);
        match self.tail {
            None => fits(self.head, self.end).or_else(|| fits(RING_START, self.end)),
            Some(tail) if tail < self.head => fits(self.head, self.end).or_else(|| fits(RING_START, tail)),
            // The live frames wrap around, so only the space between the head and the tail is free.
            Some(tail) => fits(self.head, tail),
        }
    }

    /// Allocates a frame. Returns whether there was enough space.
    fn take(&mut self, bytes: u64) -> bool {
        let Some(position) = self.position_for(bytes) else { return false };
        self.head = position + bytes;
        self.tail = self.tail.or(Some(position));
        true
    }
}

/// The frames and the free space of the ring. All positions are file positions.
#[derive(Debug)]
pub(super) struct Ring {
    end: u64,
    /// End of the last frame.
    head: u64,
    next_sequence: u64,
    /// Frames with entries that the segments do not contain yet, in order. The last ones can be unfinished.
    live: VecDeque<FrameMark>,
    used_bytes: u64,
    /// `None` until a frame is finished.
    pub(super) anchor: Option<Anchor>,
}

impl Ring {
    /// Creates a ring of `bytes` without frames.
    pub(super) fn empty(bytes: u64, head: u64, next_sequence: u64) -> Ring {
        Ring { end: RING_START + bytes, head, next_sequence, live: VecDeque::new(), used_bytes: 0, anchor: None }
    }

    /// Creates a ring with live frames.
    pub(super) fn with(bytes: u64, superblock: &Superblock, marks: Vec<FrameMark>) -> Ring {
        let mut ring = Ring::empty(bytes, superblock.tail_position, superblock.tail_sequence);
        for mark in marks {
            ring.push(mark);
        }
        ring
    }

    /// Returns the size of the ring.
    pub(super) fn capacity(&self) -> u64 {
        self.end - RING_START
    }

    /// Returns the file position after the ring.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Returns the file position after the last frame.
    pub(super) fn head(&self) -> u64 {
        self.head
    }

    /// Returns whether no live frame overlaps these file positions.
    pub(super) fn is_free(&self, positions: &Range<u64>) -> bool {
        self.live.iter().all(|mark| mark.position >= positions.end || mark.position + mark.bytes <= positions.start)
    }

    /// Returns the size of the live frames in bytes.
    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// Returns the sequence number of the next frame.
    pub(super) fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    fn free_space(&self) -> FreeSpace {
        FreeSpace { end: self.end, head: self.head, tail: self.live.front().map(|mark| mark.position) }
    }

    /// Returns the position for a frame of `bytes`, if there is enough space: after the last frame, or at the start of
    /// the ring.
    pub(super) fn position_for(&self, bytes: u64) -> Option<u64> {
        self.free_space().position_for(bytes)
    }

    /// Returns whether all frames fit, even if no other frame is released in the meantime.
    pub(super) fn has_space_for(&self, mut frames: impl Iterator<Item = u64>) -> bool {
        let mut free_space = self.free_space();
        frames.all(|bytes| free_space.take(bytes))
    }

    /// Like [`has_space_for`](Ring::has_space_for), but the frames must also spare those from the anchor on.
    /// [`position_for`](Ring::position_for) then returns such positions.
    pub(super) fn has_space_before_anchor(&self, mut frames: impl Iterator<Item = u64>) -> bool {
        let Some(anchor) = self.anchor else { return false };
        let mut free_space = self.free_space();
        if self.live.front().is_none_or(|first| anchor.sequence < first.sequence) {
            free_space.tail = Some(anchor.position);
        }
        frames.all(|bytes| free_space.take(bytes))
    }

    /// Returns whether a frame that fits may begin alone. Each overlapping frame leaves space for a full one before the
    /// anchor, but frames grow with a small ring. Such a frame waits until no live frame depends on the anchor.
    pub(super) fn may_begin_alone(&self, bytes: u64) -> bool {
        self.is_sealed() || self.live.is_empty() || self.has_space_before_anchor(std::iter::once(bytes))
    }

    /// Returns whether the last frame is finished, and has seen all others finished.
    pub(super) fn is_sealed(&self) -> bool {
        self.anchor.map_or(self.live.is_empty(), |anchor| anchor.sequence + 1 == self.next_sequence)
    }

    /// Returns whether the ring is not sealed, and a seal need not wait for space.
    pub(super) fn can_take_seal(&self) -> bool {
        let bytes = BLOCK_BYTES as u64;
        !self.is_sealed() && self.position_for(bytes).is_some() && self.may_begin_alone(bytes)
    }

    /// Adds a frame at the position returned by `position_for`.
    pub(super) fn push(&mut self, mark: FrameMark) {
        self.head = mark.position + mark.bytes;
        self.next_sequence = mark.sequence + 1;
        self.used_bytes += mark.bytes;
        self.live.push_back(mark);
    }

    /// Returns the next larger size of the ring: one step more, or what the largest entries need.
    /// Returns `None` if the limit is reached.
    pub(super) fn larger_capacity(&self, needed_bytes: u64, bytes_max: u64) -> Option<u64> {
        let capacity = self.capacity();
        let step = (capacity * 2).min(capacity + GROWTH_BYTES_MAX);
        let larger = step.max(needed_bytes).min(bytes_max);
        (larger > capacity).then_some(larger)
    }

    /// Grows the ring. If the frames wrap around, they use the new space only after they reach the old end.
    pub(super) fn grow(&mut self, bytes: u64) {
        self.end = self.end.max(RING_START + bytes);
    }

    /// Returns the number of live frames without entries after `up_to`.
    fn released_by(&self, up_to: Lsn) -> usize {
        self.live.partition_point(|mark| mark.last_lsn <= up_to.0)
    }

    /// Returns the superblock that releases the frames up to `up_to`, or `None` if there are none.
    pub(super) fn superblock_after(&self, up_to: Lsn, current: &Superblock) -> Option<Superblock> {
        let count = self.released_by(up_to);
        let last = self.live.get(count.checked_sub(1)?)?;
        let next = self.live.get(count);
        Some(Superblock {
            journal_id: current.journal_id,
            number: current.number + 1,
            tail_position: next.map_or(last.position + last.bytes, |mark| mark.position),
            tail_sequence: last.sequence + 1,
            tail_lsn: last.last_lsn + 1,
            session: last.session,
        })
    }

    /// Releases the frames up to `up_to`.
    pub(super) fn release(&mut self, up_to: Lsn) {
        let count = self.released_by(up_to);
        self.used_bytes -= self.live.drain(..count).map(|mark| mark.bytes).sum::<u64>();
        if self.live.is_empty() {
            self.live.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod mixes;

#[cfg(test)]
mod tests {
    use super::*;

    fn push(ring: &mut Ring, bytes: u64) -> Option<u64> {
        let position = ring.position_for(bytes)?;
        let sequence = ring.next_sequence();
        ring.push(FrameMark { position, bytes, sequence, last_lsn: sequence, session: 1 });
        Some(position - RING_START)
    }

    #[test]
    fn frames_are_contiguous_and_wrap_around_only_into_free_space() {
        let mut ring = Ring::empty(100, RING_START, 1);
        assert_eq!([push(&mut ring, 40), push(&mut ring, 40), push(&mut ring, 40)], [Some(0), Some(40), None]);
        ring.release(Lsn(1));
        assert_eq!([push(&mut ring, 30), push(&mut ring, 20)], [Some(0), None]);
        assert_eq!([push(&mut ring, 10), push(&mut ring, 1)], [Some(30), None]);
        assert_eq!(ring.used_bytes(), 80);
        ring.release(Lsn(2));
        assert_eq!(push(&mut ring, 50), Some(40));
        ring.release(Lsn(5));
        assert_eq!((ring.used_bytes(), push(&mut ring, 95)), (0, Some(0)));
    }

    #[test]
    fn released_frames_keep_their_space_from_the_anchor_on() {
        let mut ring = Ring::empty(100, RING_START, 1);
        for _ in 0..4 {
            push(&mut ring, 25);
        }
        ring.anchor = Some(Anchor { sequence: 2, position: RING_START + 25 });
        ring.release(Lsn(3));
        assert!(ring.has_space_for([75].into_iter()) && !ring.is_sealed());
        assert_eq!([25, 26].map(|bytes| ring.may_begin_alone(bytes)), [true, false]);
        ring.release(Lsn(4));
        assert!(ring.may_begin_alone(26) && !ring.has_space_before_anchor([26].into_iter()));
    }

    #[test]
    fn a_wrapped_ring_uses_added_space_after_it_reaches_the_old_end() {
        let mut ring = Ring::empty(100, RING_START, 1);
        push(&mut ring, 60);
        push(&mut ring, 40);
        ring.release(Lsn(1));
        assert_eq!(push(&mut ring, 50), Some(0));
        ring.grow(200);
        assert_eq!(push(&mut ring, 50), None);
        ring.release(Lsn(2));
        assert_eq!([push(&mut ring, 140), push(&mut ring, 20)], [Some(50), None]);
    }

    #[test]
    fn the_superblock_contains_the_position_of_the_first_live_frame() {
        let mut ring = Ring::empty(100, RING_START, 1);
        let superblock = Superblock {
            journal_id: 1,
            number: 1,
            tail_position: RING_START,
            tail_sequence: 1,
            tail_lsn: 1,
            session: 1,
        };
        push(&mut ring, 10);
        push(&mut ring, 20);
        assert_eq!(ring.superblock_after(Lsn(0), &superblock), None);
        let after = ring.superblock_after(Lsn(1), &superblock).unwrap();
        assert_eq!((after.tail_position, after.tail_sequence, after.number), (RING_START + 10, 2, 2));
        let after = ring.superblock_after(Lsn(2), &superblock).unwrap();
        assert_eq!((after.tail_position, after.tail_sequence), (RING_START + 30, 3));
    }
}
