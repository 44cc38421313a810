//! Reads the journal after a crash.
//!
//! A crash can leave *holes*: unfinished frames that are missing or torn, although later ones are intact. If a later
//! frame saw the missing one finished, that one was damaged afterwards. Otherwise the journal ends there, and nothing
//! behind it was acknowledged. A frame with a single flipped bit is repaired in both cases.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use host::{BLOCK_BYTES, Disk, OpenMode};

use super::blocks::Blocks;
use super::entry::{self, DamagedEntry, ReadEntry};
use super::file::{FORMAT_VERSION, RING_START, Superblock, Superblocks, UNRELEASED_VERSION};
use super::frame::{self, FRAME_BYTES_MAX, FrameHeader, HEADER_BYTES, PlacedFrame};
use super::lost_superblock;
use super::ring::{Anchor, FrameMark};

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
    /// The anchor of the last frame, unless that frame is overwritten.
    pub(super) anchor: Option<Anchor>,
    /// Positions of the frames behind the last complete entry, intact or not. The newest is first.
    pub(super) leftovers: Vec<u64>,
    /// The highest entry number in the intact ones.
    pub(super) leftover_lsn: u64,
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
    /// The headers of this journal by position. Only those of the frames read so far are verified.
    headers: BTreeMap<u64, FrameHeader>,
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
            headers: BTreeMap::new(),
            recovered: RecoveredJournal { next_session: superblock.session + 1, ..RecoveredJournal::default() },
        }
    }

    fn run(mut self) -> io::Result<(Superblock, RecoveredJournal)> {
        self.take_consecutive()?;
        self.find_other_headers()?;
        while let Some(frame) = self.frame_after_damage()? {
            self.note_gap(&frame)?;
            self.take(frame);
            self.take_consecutive()?;
        }

        self.note_end()?;
        Ok((self.start, self.recovered))
    }

    fn take_consecutive(&mut self) -> io::Result<()> {
        while let Some(frame) = self.next_frame()? {
            self.take(frame);
        }
        Ok(())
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
            unfinished: 0,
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

    /// Searches the whole rest of the ring. An old frame does not end the search, because a hole can have one.
    fn find_other_headers(&mut self) -> io::Result<()> {
        let mut position = RING_START;
        while position < self.blocks.end() {
            if let Some(read) = self.headers.get(&position) {
                position += read.frame_bytes() as u64;
                continue;
            }

            let header = FrameHeader::parse(self.blocks.bytes(position, BLOCK_BYTES)?);
            if let Some(header) = header.filter(|header| header.journal_id == self.journal_id) {
                self.headers.insert(position, header);
            }
            position += BLOCK_BYTES as u64;
        }
        Ok(())
    }

    /// Returns the frames from a sequence number on, in order.
    fn frames_from(&self, sequence: u64) -> Vec<PlacedFrame> {
        let all = self.headers.iter().map(|(&position, &header)| PlacedFrame { position, header });
        let mut frames: Vec<_> = all.filter(|frame| frame.header.sequence >= sequence).collect();
        frames.sort_by_key(|frame| frame.header.sequence);
        frames
    }

    /// Returns the first intact frame after the missing one, if any intact frame saw the missing one finished.
    fn frame_after_damage(&mut self) -> io::Result<Option<Frame>> {
        let mut first = None;
        for later in self.frames_from(self.sequence + 1) {
            if later.header.session < self.session || self.blocks.whole_frame(later.position)?.is_none() {
                continue;
            }

            let first = *first.get_or_insert(later);
            if later.header.saw_finished(self.sequence) {
                return self.read(first.position, first.header).map(Some);
            }
        }
        Ok(None)
    }

    /// Ends the journal after its last complete entry, and notes the frames around that end.
    fn note_end(&mut self) -> io::Result<()> {
        // A gap can have kept the first parts of an entry that turns out to be incomplete.
        while self.recovered.marks.pop_if(|mark| self.headers[&mark.position].continues).is_some() {}
        let end = self.recovered.marks.last().map_or(self.start.tail_sequence, |mark| mark.sequence + 1);

        let mut intact_frames = 0;
        for PlacedFrame { position, .. } in self.frames_from(end).into_iter().rev() {
            self.recovered.leftovers.push(position);
            if let Some(header) = self.blocks.whole_frame(position)? {
                self.recovered.next_session = self.recovered.next_session.max(header.session + 1);
                self.recovered.leftover_lsn = self.recovered.leftover_lsn.max(header.last_lsn);
                intact_frames += 1;
            }
        }
        if intact_frames > 0 {
            tracing::info!(intact_frames, "the journal ends at an incomplete write: discarding the writes behind it");
        }

        let find = |sequence| self.headers.iter().find(|(_, header)| header.sequence == sequence);
        if let Some(last) = find(end - 1) {
            let sequence = last.1.first_unfinished();
            self.recovered.anchor = Some(Anchor { sequence, position: *find(sequence).unwrap_or(last).0 });
        }
        Ok(())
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
        let FrameHeader { last_lsn, session, .. } = header;
        let placed = PlacedFrame { position, header };
        self.part_marks.push(placed.into());
        self.headers.insert(position, header);

        self.position = placed.end();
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
