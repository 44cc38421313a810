//! Rebuilds a damaged superblock, which contains the start of the live frames, from the frames in the ring.

use std::io;

use host::BLOCK_BYTES;

use super::blocks::Blocks;
use super::file::{RING_START, Superblock};
use super::frame::FrameHeader;

/// An intact frame in the ring.
#[derive(Clone, Copy, Debug)]
pub(super) struct FoundFrame {
    position: u64,
    header: FrameHeader,
}

impl FoundFrame {
    fn covers(&self, position: u64) -> bool {
        (self.position..self.position + self.header.frame_bytes() as u64).contains(&position)
    }
}

/// Returns all intact frames of the ring.
pub(super) fn find_frames(blocks: &mut Blocks<'_>) -> io::Result<Vec<FoundFrame>> {
    let mut frames = Vec::new();
    let mut position = RING_START;
    while position < blocks.end() {
        let found = blocks.whole_frame(position)?;
        frames.extend(found.map(|header| FoundFrame { position, header }));
        position += found.map_or(BLOCK_BYTES as u64, |header| header.frame_bytes() as u64);
    }
    Ok(frames)
}

/// Returns the newest intact superblock if it is still valid, or a new one for these frames. Returns `None` if the
/// journal was never written.
///
/// The new superblock can include frames that were already released. That is harmless, because recovery skips records
/// that the segments contain.
pub(super) fn restore(mut frames: Vec<FoundFrame>, newest: Option<Superblock>) -> Option<Superblock> {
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

    // The live frames are the last run of consecutive sequence numbers.
    let follows = |pair: &[FoundFrame]| pair[0].header.sequence + 1 == pair[1].header.sequence;
    let first = frames.windows(2).rposition(|pair| !follows(pair)).map_or(0, |at| at + 1);
    let FoundFrame { position, header } = frames[first];
    Some(Superblock {
        journal_id,
        // The next superblock then replaces the damaged one.
        number: newest.map_or(1, |superblock| superblock.number),
        tail_position: position,
        tail_sequence: header.sequence,
        tail_lsn: header.first_lsn,
        session: header.session,
    })
}

/// Returns whether a later frame has overwritten the start of the live frames.
/// In that case, the newest superblock is lost.
fn is_overwritten(frames: &[FoundFrame], superblock: &Superblock) -> bool {
    let is_there = frames.iter().any(|frame| frame.header.sequence == superblock.tail_sequence);
    let is_covered = frames
        .iter()
        .any(|frame| frame.header.sequence > superblock.tail_sequence && frame.covers(superblock.tail_position));
    !is_there && is_covered
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(journal_id: u64, sequence: u64, position: u64) -> FoundFrame {
        let header = FrameHeader {
            journal_id,
            sequence,
            first_lsn: journal_id * 100 + sequence,
            last_lsn: journal_id * 100 + sequence,
            payload_bytes: 10,
            continues: false,
            session: 1,
        };
        FoundFrame { position: position * BLOCK_BYTES as u64, header }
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

    fn start(frames: &[FoundFrame], newest: Option<Superblock>) -> Option<(u64, u64)> {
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
    fn frames_from_before_a_journal_failure_are_ignored() {
        let ring = [frame(2, 1, 2), frame(1, 8, 3), frame(1, 9, 4)];
        assert_eq!(start(&ring, Some(superblock(1, 8, 3))), Some((2, 1)));
        assert_eq!(start(&ring[1..], Some(superblock(2, 1, 2))), Some((2, 1)));
    }
}
