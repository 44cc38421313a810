//! Reads the journal after a crash.
//!
//! The journal writes one frame at a time, so only the last frame can be torn. If an intact frame of the same journal
//! was written after an unreadable one, the unreadable frame was damaged later.
//! A frame with a single flipped bit is repaired in both cases.

use std::io;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use host::{BLOCK_BYTES, Disk, OpenMode};

use super::blocks::Blocks;
use super::entry::{self, DamagedEntry, ReadEntry};
use super::file::{FORMAT_VERSION, RING_START, Superblock, Superblocks, UNRELEASED_VERSION};
use super::frame::{self, FRAME_BYTES_MAX, FrameHeader, HEADER_BYTES};
use super::lost_superblock;
use super::ring::FrameMark;

/// The contents of a journal.
#[derive(Debug, Default)]
pub(crate) struct RecoveredJournal {
    /// The entries, in order.
    pub(crate) entries: Vec<ReadEntry>,
    /// The entries between them that cannot be read.
    pub(crate) gaps: Vec<Gap>,
    /// The frames that contain the entries.
    pub(super) marks: Vec<FrameMark>,
    /// Size of the ring.
    pub(super) ring_bytes: u64,
    /// A number greater than that of every session that wrote frames.
    pub(super) next_session: u64,
}

impl RecoveredJournal {
    /// Returns the size of the frames in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.marks.iter().map(|mark| mark.bytes).sum()
    }
}

/// Entries that were on disk and cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    /// Number of readable entries before the gap.
    pub(crate) before: usize,
    /// Number of unreadable entries.
    pub(crate) entries: u64,
    /// Unreadable entries whose log and offsets are known.
    pub(crate) damaged: Vec<DamagedEntry>,
}

/// The reason why a journal cannot be read.
pub(super) enum Unreadable {
    Io(io::Error),
    /// It has this format version, which only newer programs can read.
    Newer(u8),
    /// A build from before the first release wrote it.
    Unreleased,
}

impl From<io::Error> for Unreadable {
    fn from(error: io::Error) -> Unreadable {
        Unreadable::Io(error)
    }
}

/// Reads the journal at `path`. Returns `None` if it was never formatted. Changes nothing on disk.
pub(super) fn recover(disk: &dyn Disk, path: &Path) -> Result<Option<(Superblock, RecoveredJournal)>, Unreadable> {
    let file = disk.open(path, OpenMode::DirectSync)?;
    // Some file systems have no direct I/O.
    crate::files::evict_pages_from(&*file, 0);
    let end = file.len()? / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
    let mut blocks = Blocks::new(&*file, end);

    let Superblocks { newest, is_doubtful, version, .. } = Superblocks::load(&*file)?;
    if version == UNRELEASED_VERSION {
        return Err(Unreadable::Unreleased);
    }
    if version > FORMAT_VERSION {
        return Err(Unreadable::Newer(version));
    }

    // If an outdated superblock points at the end of the ring, later frames overwrite its first frame at the start.
    let newest = match newest {
        Some(found) if is_doubtful && found.tail_position >= end => {
            Some(Superblock { tail_position: RING_START, ..found })
        }
        other => other,
    };
    let start = if is_doubtful {
        let frames = lost_superblock::find_frames(&mut blocks)?;
        lost_superblock::restore(frames, newest)
    } else {
        newest
    };
    let Some(superblock) = start else { return Ok(None) };

    let mut reader = RingReader::new(blocks, superblock);
    // Without a valid superblock, the first frame can start in the middle of an entry that was already released.
    reader.may_start_within_entry = start != newest;
    let (superblock, mut recovered) = reader.run()?;
    recovered.ring_bytes = end.saturating_sub(RING_START);
    Ok(Some((superblock, recovered)))
}

/// A frame that was read.
struct Frame {
    position: u64,
    header: FrameHeader,
    payload: Bytes,
}

/// Reads the frames in order.
struct RingReader<'a> {
    blocks: Blocks<'a>,
    /// The start of the live frames.
    start: Superblock,
    journal_id: u64,
    position: u64,
    sequence: u64,
    lsn: u64,
    session: u64,
    /// The previous parts of an entry that continues in the next frame.
    parts: BytesMut,
    part_marks: Vec<FrameMark>,
    /// Set while the next frames continue an entry with a missing part.
    skips_entry: bool,
    may_start_within_entry: bool,
    recovered: RecoveredJournal,
}

impl<'a> RingReader<'a> {
    fn new(blocks: Blocks<'a>, superblock: Superblock) -> RingReader<'a> {
        RingReader {
            blocks,
            start: superblock,
            journal_id: superblock.journal_id,
            position: superblock.tail_position,
            sequence: superblock.tail_sequence,
            lsn: superblock.tail_lsn,
            session: superblock.session,
            parts: BytesMut::new(),
            part_marks: Vec::new(),
            skips_entry: false,
            may_start_within_entry: false,
            recovered: RecoveredJournal { next_session: superblock.session + 1, ..RecoveredJournal::default() },
        }
    }

    fn run(mut self) -> io::Result<(Superblock, RecoveredJournal)> {
        loop {
            if let Some(frame) = self.next_frame()? {
                self.take(frame);
            } else if let Some(frame) = self.later_frame()? {
                self.note_gap(&frame)?;
                self.take(frame);
            } else {
                return Ok((self.start, self.recovered));
            }
        }
    }

    /// Reads the next frame: after the last one, or at the start of the ring.
    fn next_frame(&mut self) -> io::Result<Option<Frame>> {
        for position in [self.position, RING_START] {
            let found = self.blocks.whole_frame(position)?.filter(|header| self.is_next(header));
            if let Some(header) = found {
                return self.read(position, header).map(Some);
            }
        }

        // Try a repair only if neither position has the intact frame.
        for position in [self.position, RING_START] {
            if let Some(frame) = self.repaired(position)? {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    fn is_next(&self, header: &FrameHeader) -> bool {
        header.journal_id == self.journal_id
            && header.sequence == self.sequence
            && header.first_lsn == self.lsn
            && header.last_lsn >= header.first_lsn
            && header.session >= self.session
    }

    /// Reads an intact frame.
    fn read(&mut self, position: u64, header: FrameHeader) -> io::Result<Frame> {
        let bytes = self.blocks.bytes(position, header.frame_bytes())?;
        let payload = Bytes::copy_from_slice(header.payload(bytes).unwrap_or_default());
        Ok(Frame { position, header, payload })
    }

    /// Reads the next frame at a position if it can be repaired, because only one bit is flipped.
    fn repaired(&mut self, position: u64) -> io::Result<Option<Frame>> {
        let expected = FrameHeader {
            journal_id: self.journal_id,
            sequence: self.sequence,
            first_lsn: self.lsn,
            last_lsn: self.lsn,
            payload_bytes: 0,
            continues: false,
            session: self.session,
        };
        if !expected.resembles(self.blocks.bytes(position, BLOCK_BYTES)?) {
            return Ok(None);
        }

        let mut bytes = self.blocks.bytes(position, FRAME_BYTES_MAX)?.to_vec();
        if !frame::repair(&mut bytes) {
            return Ok(None);
        }
        let Some(header) = FrameHeader::parse(&bytes).filter(|header| self.is_next(header)) else {
            return Ok(None);
        };

        let payload = Bytes::copy_from_slice(header.payload(&bytes).unwrap_or_default());
        if !header.continues && !self.is_entries(&header, &payload) {
            return Ok(None);
        }

        tracing::warn!(position, "repaired a flipped bit in the journal: check the disk and the memory");
        Ok(Some(Frame { position, header, payload }))
    }

    /// Returns whether the payload completes the current entries. A torn frame can match the checksum by chance after a
    /// repair, but its batches are not valid then.
    fn is_entries(&self, header: &FrameHeader, payload: &[u8]) -> bool {
        let decoded = entry::decode([&self.parts[..], payload].concat().into());
        decoded.is_exact && decoded.unusable.is_empty() && decoded.count() <= entry_count(header)
    }

    /// Finds the first frame that was written after the missing one.
    fn later_frame(&mut self) -> io::Result<Option<Frame>> {
        for start in [self.position, RING_START] {
            let mut position = start;
            while position < self.blocks.end() {
                let found = self.blocks.whole_frame(position)?;
                if let Some(header) = found.filter(|header| header.journal_id == self.journal_id) {
                    if header.sequence > self.sequence && header.session >= self.session {
                        return self.read(position, header).map(Some);
                    }
                    // This frame is older than the missing one, so the rest of the ring is older too.
                    break;
                }
                position += found.map_or(BLOCK_BYTES as u64, |header| header.frame_bytes() as u64);
            }
        }
        Ok(None)
    }

    /// Records the entries lost before a later frame, and continues with that frame.
    fn note_gap(&mut self, later: &Frame) -> io::Result<()> {
        let damaged = self.damaged_before(later)?;
        let missing = later.header.first_lsn.saturating_sub(self.lsn);
        // If no entry is missing in between, the frame continues the entry with the missing part.
        self.skips_entry = missing == 0;
        self.recovered.gaps.push(Gap { before: self.recovered.entries.len(), entries: missing.max(1), damaged });

        self.parts.clear();
        self.recovered.marks.append(&mut self.part_marks);
        self.sequence = later.header.sequence;
        self.lsn = later.header.first_lsn;
        Ok(())
    }

    /// Returns the logs and offsets of the lost entries before a later frame, where they can still be read.
    fn damaged_before(&mut self, later: &Frame) -> io::Result<Vec<DamagedEntry>> {
        let mut damaged = entry::damaged_entries(&self.parts);
        // The first missing frame continues an entry that is already included.
        let mut continues_entry = !self.parts.is_empty();
        let missing = self.sequence..later.header.sequence;
        let regions = if later.position >= self.position {
            [self.position..later.position, 0..0]
        } else {
            [self.position..self.blocks.end(), RING_START..later.position]
        };

        for region in regions {
            let mut position = region.start;
            while position < region.end {
                let len = (region.end - position).min(FRAME_BYTES_MAX as u64) as usize;
                let bytes = self.blocks.bytes(position, len)?;
                let header = FrameHeader::parse(bytes);
                let is_missing = header.is_some_and(|header| missing.contains(&header.sequence));

                // A frame without a readable header is recognized by its position as the first missing one.
                if is_missing || (header.is_none() && position == region.start) {
                    if !continues_entry {
                        damaged.extend(entry::damaged_entries(payload_in(bytes, header)));
                    }
                    continues_entry = false;
                }

                position += match header {
                    Some(header) if is_missing => header.frame_bytes() as u64,
                    _ => BLOCK_BYTES as u64,
                };
            }
        }
        Ok(damaged)
    }

    fn take(&mut self, frame: Frame) {
        let Frame { position, header, payload } = frame;
        let bytes = header.frame_bytes() as u64;
        let FrameHeader { sequence, last_lsn, session, .. } = header;
        self.part_marks.push(FrameMark { position, bytes, sequence, last_lsn, session });

        self.position = position + bytes;
        self.sequence += 1;
        self.session = session;
        self.recovered.next_session = session + 1;

        if header.continues {
            self.parts.extend_from_slice(&payload);
            return;
        }

        let entries = if self.parts.is_empty() {
            payload
        } else {
            self.parts.extend_from_slice(&payload);
            std::mem::take(&mut self.parts).freeze()
        };
        if !std::mem::take(&mut self.skips_entry) {
            self.take_entries(entries, &header);
        }

        self.recovered.marks.append(&mut self.part_marks);
        self.lsn = last_lsn + 1;
    }

    fn take_entries(&mut self, bytes: Bytes, header: &FrameHeader) {
        let count = entry_count(header);
        let mut decoded = entry::decode(bytes);
        let may_be_part = std::mem::take(&mut self.may_start_within_entry);

        if !decoded.is_exact || decoded.count() > count {
            if may_be_part {
                self.start_after(header.last_lsn);
            } else {
                let before = self.recovered.entries.len();
                self.recovered.gaps.push(Gap { before, entries: count, damaged: Vec::new() });
            }
            return;
        }

        self.recovered.entries.append(&mut decoded.entries);
        if !decoded.unusable.is_empty() {
            let before = self.recovered.entries.len();
            let entries = decoded.unusable.len() as u64;
            self.recovered.gaps.push(Gap { before, entries, damaged: decoded.unusable });
        }
    }

    /// Drops all frames so far, because they contain only the end of an entry that was already released.
    fn start_after(&mut self, last_lsn: u64) {
        self.recovered.marks.clear();
        self.part_marks.clear();
        self.start = Superblock {
            tail_position: self.position,
            tail_sequence: self.sequence,
            tail_lsn: last_lsn + 1,
            session: self.session,
            ..self.start
        };
    }
}

/// Returns the payload of a damaged frame, or all remaining bytes if its length is unknown.
fn payload_in(bytes: &[u8], header: Option<FrameHeader>) -> &[u8] {
    let payload = bytes.get(HEADER_BYTES..).unwrap_or_default();
    let len = header.map_or(payload.len(), |header| header.payload_bytes as usize);
    &payload[..len.min(payload.len())]
}

/// Returns the largest number of entries that can end with a frame. Some numbers are missing if the disk was full.
fn entry_count(header: &FrameHeader) -> u64 {
    header.last_lsn.saturating_sub(header.first_lsn) + 1
}
