//! The journal's file: two superblocks, then the ring.
//!
//! A superblock contains the start of the live frames. The two superblocks are written in turns, so one of them is
//! always intact. Each is a block that starts with these little-endian fields: magic (7 bytes), format version (an
//! ASCII digit), journal id (u64), superblock number (u64), position of the first live frame (u64), its sequence number
//! (u64), number of its first entry (u64), session (u64), CRC-32C of all these fields (u32).
//!
//! Increase the version when an older program would misread the journal. Keep the positions of the magic, the version
//! and the checksum, so that older programs still recognize the version. Both superblocks have the version before the
//! first entry is written, so one damaged superblock cannot hide it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use host::{AlignedBuffer, BLOCK_BYTES, Disk, File, OpenMode, Random};

use super::Lsn;
use crate::files::flipped_bit::{FlippedBit, flipped_bit};

/// Position of the ring in the file, in bytes.
pub(super) const RING_START: u64 = 2 * BLOCK_BYTES as u64;
/// The ring grows by at most this many bytes at a time.
pub(crate) const GROWTH_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The format version that this program writes.
pub(crate) const FORMAT_VERSION: u8 = 3;
/// Only builds from before the first release wrote this format version.
pub(super) const UNRELEASED_VERSION: u8 = 1;

const MAGIC: [u8; 7] = *b"YEOULJS";
const CRC_AT: usize = 56;
/// Zeroes per write.
pub(super) const ZERO_BYTES: usize = 1024 * 1024;

/// The file, opened once for each of the two threads that can write it at the same time.
///
/// Some file systems use the page cache despite direct I/O. Linux reports its errors once for each open file, so with a
/// shared one, a write could take away the error of another.
pub(super) struct OpenFiles {
    /// For the thread that holds the writer's lock.
    pub(super) frames: Arc<dyn File>,
    /// For the superblocks and the growth.
    pub(super) checkpoints: Arc<dyn File>,
}

impl OpenFiles {
    pub(super) fn open(disk: &dyn Disk, path: &Path) -> io::Result<OpenFiles> {
        let frames = disk.open(path, OpenMode::DirectSync)?;
        let checkpoints = disk.open(path, OpenMode::DirectSync)?;
        Ok(OpenFiles { frames, checkpoints })
    }
}

/// The start of the live frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Superblock {
    /// Repeated in each frame, so that frames of an earlier journal are not mistaken for live ones.
    pub(super) journal_id: u64,
    /// The superblock with the higher number is valid.
    pub(super) number: u64,
    /// Position of the first live frame in the file.
    pub(super) tail_position: u64,
    /// Sequence number of that frame, which may not exist yet.
    pub(super) tail_sequence: u64,
    /// Number of its first entry.
    pub(super) tail_lsn: u64,
    /// Number of the broker run that wrote the frame before it, or has wiped it.
    /// Session numbers never decrease from frame to frame.
    pub(super) session: u64,
}

impl Superblock {
    fn first(journal_id: u64) -> Superblock {
        let tail_position = RING_START;
        Superblock { journal_id, number: 1, tail_position, tail_sequence: 1, tail_lsn: 1, session: 1 }
    }

    /// Returns the superblock for emptying the ring. The new journal id makes all older frames invalid.
    pub(super) fn successor(&self, journal_id: u64, submitted: Lsn) -> Superblock {
        let number = self.number + 1;
        Superblock { number, tail_lsn: submitted.0 + 1, ..Superblock::first(journal_id) }
    }

    fn to_bytes(self) -> [u8; CRC_AT] {
        let mut bytes = [0; CRC_AT];
        bytes[..7].copy_from_slice(&MAGIC);
        bytes[7] = b'0' + FORMAT_VERSION;
        let fields =
            [self.journal_id, self.number, self.tail_position, self.tail_sequence, self.tail_lsn, self.session];
        for (at, field) in (8..).step_by(8).zip(fields) {
            bytes[at..at + 8].copy_from_slice(&field.to_le_bytes());
        }
        bytes
    }

    /// Parses a superblock and its format version. Repairs a single flipped bit.
    fn parse(block: &[u8]) -> Option<(u8, Superblock)> {
        let mut head: [u8; CRC_AT] = *block.first_chunk()?;
        let stored = u32::from_le_bytes(*block[CRC_AT..].first_chunk()?);
        let computed = crc32c::crc32c(&head);
        if stored != computed
            && let FlippedBit::InMessage { index, mask } = flipped_bit(CRC_AT, stored, computed)?
        {
            head[index] ^= mask;
        }

        let version = head.strip_prefix(&MAGIC)?.first()?.checked_sub(b'0')?;
        let field = |number: usize| head[number * 8..].first_chunk().map(|field| u64::from_le_bytes(*field));
        let superblock = Superblock {
            journal_id: field(1)?,
            number: field(2)?,
            tail_position: field(3)?,
            tail_sequence: field(4)?,
            tail_lsn: field(5)?,
            session: field(6)?,
        };
        Some((version, superblock))
    }

    /// Writes the superblock to the start of a block.
    fn fill(&self, block: &mut [u8]) {
        let head = self.to_bytes();
        block[..CRC_AT].copy_from_slice(&head);
        block[CRC_AT..CRC_AT + 4].copy_from_slice(&crc32c::crc32c(&head).to_le_bytes());
    }

    /// Replaces the older of the two superblocks. The new one is on disk when this returns.
    pub(super) fn store(&self, file: &dyn File) -> io::Result<()> {
        let mut block = AlignedBuffer::zeroed(BLOCK_BYTES);
        self.fill(block.as_mut_slice());
        file.write_all_at(block.as_slice(), self.number % 2 * BLOCK_BYTES as u64)
    }
}

/// The superblocks of a journal that was found after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Superblocks {
    /// The newer of the intact superblocks.
    pub(super) newest: Option<Superblock>,
    /// Whether a newer superblock may be lost, because a block is damaged or a write was torn.
    pub(super) is_doubtful: bool,
    /// The highest format version of an intact superblock. 0 if there is none.
    pub(super) version: u8,
    /// Whether both superblocks are intact and have the current format version.
    pub(super) are_current: bool,
}

impl Superblocks {
    pub(super) fn load(file: &dyn File) -> io::Result<Superblocks> {
        let mut blocks = AlignedBuffer::zeroed(RING_START as usize);
        let read = read_up_to(file, blocks.as_mut_slice(), 0)?;
        let found = [0, 1].map(|index| {
            let from = (index * BLOCK_BYTES).min(read);
            Superblock::parse(&blocks.as_slice()[from..read])
        });

        let intact = || found.iter().flatten();
        let newest = intact().map(|(_, superblock)| *superblock).max_by_key(|superblock| superblock.number);
        Ok(Superblocks {
            newest,
            is_doubtful: intact().count() < 2,
            version: intact().map(|(version, _)| *version).max().unwrap_or(0),
            are_current: intact().filter(|(version, _)| *version == FORMAT_VERSION).count() == 2,
        })
    }
}

/// Reads until the buffer is full or the file ends, and returns the number of bytes.
/// The buffer can be aligned for direct I/O.
pub(super) fn read_up_to(file: &dyn File, buf: &mut [u8], at: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buf.len() {
        let read = file.read_at(&mut buf[filled..], at + filled as u64)?;
        filled += read;
        // Only the end of the file can be a partial block.
        if read == 0 || !read.is_multiple_of(BLOCK_BYTES) {
            break;
        }
    }
    Ok(filled)
}

/// Creates or overwrites the file, with an empty ring of `ring_bytes`. The caller must flush the folder.
pub(super) fn format(
    disk: &dyn Disk,
    path: &Path,
    random: &dyn Random,
    ring_bytes: u64,
) -> io::Result<(OpenFiles, Superblock)> {
    let files = OpenFiles::open(disk, path)?;
    let file = &*files.checkpoints;
    file.set_len(0)?;
    zero(file, 0, ring_bytes, &mut unpaced)?;

    // The superblocks come last. A crash before them leaves a file that counts as never formatted.
    let superblock = Superblock::first(random.next_u64());
    let mut blocks = AlignedBuffer::zeroed(2 * BLOCK_BYTES);
    let (older, newer) = blocks.as_mut_slice().split_at_mut(BLOCK_BYTES);
    Superblock { number: 0, ..superblock }.fill(older);
    superblock.fill(newer);
    file.write_all_at(blocks.as_slice(), 0)?;
    Ok((files, superblock))
}

/// Precedes each write of zeroes. It gets the size of the previous one, can pause, and can limit the size of the next.
pub(crate) type Pace<'a> = &'a mut dyn FnMut(usize) -> Option<usize>;

/// The [`Pace`] of large writes without pauses.
pub(super) fn unpaced(_: usize) -> Option<usize> {
    None
}

/// Fills the ring with zeroes between two sizes, which allocates its blocks and makes later writes fast. On failure,
/// the file keeps its old length.
pub(super) fn zero(file: &dyn File, from: u64, to: u64, pace: Pace<'_>) -> io::Result<()> {
    let start = if from == 0 { 0 } else { RING_START + from };
    let end = RING_START + to;
    let zeroed = file.allocate(start, end - start).and_then(|()| write_paced_zeroes(file, start, end, pace));
    if zeroed.is_err() {
        file.set_len(start)?;
    }
    zeroed
}

/// Overwrites the whole blocks between two file positions.
pub(super) fn write_zeroes(file: &dyn File, start: u64, end: u64) -> io::Result<()> {
    write_paced_zeroes(file, start, end, &mut unpaced)
}

fn write_paced_zeroes(file: &dyn File, start: u64, end: u64, pace: Pace<'_>) -> io::Result<()> {
    let zeroes = AlignedBuffer::zeroed(ZERO_BYTES.min((end - start) as usize));
    let mut at = start;
    let mut len = 0;
    while at < end {
        let len_max = pace(len).map_or(ZERO_BYTES, |bytes| bytes.min(ZERO_BYTES).next_multiple_of(BLOCK_BYTES));
        len = (end - at).min(len_max as u64) as usize;
        file.write_all_at(&zeroes.as_slice()[..len], at)?;
        at += len as u64;
    }
    Ok(())
}
