//! Rebuilds a damaged superblock, which contains the start of the live frames, from the frames in the ring.

use std::io;

use host::BLOCK_BYTES;

use super::blocks::Blocks;
use super::file::{RING_START, Superblock};
use super::frame::PlacedFrame;

/// Returns all intact frames of the ring.
pub(super) fn find_frames(blocks: &mut Blocks<'_>) -> io::Result<Vec<PlacedFrame>> {
    let mut frames = Vec::new();
    let mut position = RING_START;
    while position < blocks.end() {
        let found = blocks.whole_frame(position)?;
        frames.extend(found.map(|header| PlacedFrame { position, header }));
        position += found.map_or(BLOCK_BYTES as u64, |header| header.frame_bytes() as u64);
    }
    Ok(frames)
}

/// Returns the newest intact superblock if it is still valid, or a new one for these frames. Returns `None` if the
/// journal was never written.
///
/// The new superblock can include frames that were already released. That is harmless, because recovery skips records
/// that the segments contain.
pub(super) fn restore(mut frames: Vec<PlacedFrame>, newest: Option<Superblock>) -> Option<Superblock> {
    // Frames that end below the superblock were released or became invalid when the journal failed.
    let tail_lsn = newest.map_or(0, |superblock| superblock.tail_lsn);
    frames.retain(|frame| frame.header.last_lsn >= tail_lsn);
    let Some(last) = frames.iter().max_by_key(|frame| (frame.header.last_lsn, frame.header.sequence)) else {
        return newest;
    };

    let journal_id = last.header.journal_id;
    frames.retain(|frame| frame.header.journal_id == journal_id);
    frames.sort_by_key(|frame| frame.header.sequence);

    if let Some(newest) = newest
        && newest.journal_id == journal_id
        && !is_overwritten(&frames, &newest)
    {
        return Some(newest);
    }

    // The run of consecutive frames that reaches this number has all finished ones. Later runs lie behind a hole.
    let first_unfinished = frames.iter().map(|frame| frame.header.first_unfinished()).max()?;
    let reaching = &frames[..frames.partition_point(|frame| frame.header.sequence <= first_unfinished)];
    let follows = |pair: &[PlacedFrame]| pair[0].header.sequence + 1 == pair[1].header.sequence;
    let first = reaching.windows(2).rposition(|pair| !follows(pair)).map_or(0, |at| at + 1);
    let PlacedFrame { position, header } = frames[first];
    Some(Superblock {
        journal_id,
        // The next superblock then replaces the damaged one.
        number: newest.map_or(1, |superblock| superblock.number),
        tail_position: position,
        // If all frames lie behind a hole, the journal starts and ends with that hole.
        tail_sequence: header.sequence.min(first_unfinished),
        tail_lsn: header.first_lsn,
        session: header.session,
    })
}

/// Returns whether a later frame has overwritten the first missing frame after the superblock's start.
/// In that case, the newest superblock is lost. `frames` is in ascending order.
fn is_overwritten(frames: &[PlacedFrame], superblock: &Superblock) -> bool {
    let (mut missing, mut position) = (superblock.tail_sequence, superblock.tail_position);
    for frame in frames {
        if frame.header.sequence == missing {
            (missing, position) = (missing + 1, frame.end());
        }
    }
    frames.iter().any(|frame| frame.header.saw_finished(missing) && (frame.position..frame.end()).contains(&position))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::frame::FrameHeader;

    fn frame(journal_id: u64, sequence: u64, position: u64) -> PlacedFrame {
        let header = FrameHeader {
            journal_id,
            sequence,
            first_lsn: journal_id * 100 + sequence,
            last_lsn: journal_id * 100 + sequence,
            payload_bytes: 10,
            continues: false,
            session: 1,
            unfinished: 0,
        };
        PlacedFrame { position: position * BLOCK_BYTES as u64, header }
    }

    fn beside(unfinished: u32, frame: PlacedFrame) -> PlacedFrame {
        PlacedFrame { header: FrameHeader { unfinished, ..frame.header }, ..frame }
    }

    fn superblock(journal_id: u64, sequence: u64, position: u64) -> Superblock {
        Superblock {
            journal_id,
            number: 7,
            tail_position: position * BLOCK_BYTES as u64,
            tail_sequence: sequence,
            tail_lsn: journal_id * 100 + sequence,
            session: 1,
        }
    }

    fn start(frames: &[PlacedFrame], newest: Option<Superblock>) -> Option<(u64, u64)> {
        let start = restore(frames.to_vec(), newest)?;
        Some((start.journal_id, start.tail_sequence))
    }

    #[test]
    fn the_live_frames_are_found_with_any_or_no_superblock() {
        // Frames 6 and 7 have overwritten frames 1 and 2.
        let ring = [frame(1, 6, 2), frame(1, 7, 3), frame(1, 3, 4), frame(1, 4, 5), frame(1, 5, 6)];
        assert_eq!(start(&ring, None), Some((1, 3)));
        assert_eq!(start(&ring, Some(superblock(1, 4, 5))), Some((1, 4)));
        assert_eq!(start(&ring, Some(superblock(1, 1, 2))), Some((1, 3)), "the newer superblock is lost");
        assert_eq!(start(&ring, Some(superblock(1, 8, 4))), Some((1, 8)), "all frames are released");
        assert_eq!(start(&[], None), None);
    }

    #[test]
    fn a_damaged_first_frame_is_not_mistaken_for_an_overwritten_one() {
        let ring = [frame(1, 2, 3), frame(1, 3, 4)];
        assert_eq!(start(&ring, Some(superblock(1, 1, 2))), Some((1, 1)));
    }

    #[test]
    fn frames_behind_a_hole_do_not_hide_the_finished_ones() {
        let ring = [frame(1, 1, 2), frame(1, 2, 3), beside(1, frame(1, 4, 5)), beside(2, frame(1, 5, 6))];
        assert_eq!(start(&ring, None), Some((1, 1)));
        assert_eq!(start(&ring[2..], None), Some((1, 3)), "the journal has only a hole");
    }

    #[test]
    fn only_a_frame_that_saw_another_one_finished_can_have_overwritten_it() {
        // Frame 8 did not fit at the tail position, and frame 9 has reached that position from the start of the ring.
        let ring = [frame(1, 7, 2), beside(1, frame(1, 9, 3))];
        assert!(!is_overwritten(&ring, &superblock(1, 8, 3)));

        // Frame 7 has overwritten frame 2, but frame 6 has not reached frame 1.
        let ring = [frame(1, 1, 2), beside(1, frame(1, 7, 3)), frame(1, 3, 4), frame(1, 4, 5), frame(1, 5, 6)];
        assert_eq!(start(&ring, Some(superblock(1, 1, 2))), Some((1, 3)));
    }

    #[test]
    fn frames_from_before_a_journal_failure_are_ignored() {
        let ring = [frame(2, 1, 2), frame(1, 8, 3), frame(1, 9, 4)];
        assert_eq!(start(&ring, Some(superblock(1, 8, 3))), Some((2, 1)));
        assert_eq!(start(&ring[1..], Some(superblock(2, 1, 2))), Some((2, 1)));
    }
}
