//! Reads the valid batches of a file that belongs to no log, without their erased records.
//! The file can have damage anywhere.

use std::io;
use std::path::Path;
use std::sync::Arc;

use host::{Disk, File, OpenMode};
use protocol::records::{BatchError, BatchHeader, ErasedRecords, HEADER_BYTES, verify};

use crate::log::DECOMPRESSED_BYTES_MAX;

/// Bytes per read and per write.
const CHUNK_BYTES: usize = 1024 * 1024;
/// The checksum of a batch covers its bytes from this position on.
const CHECKED_FROM: u64 = 21;
/// Position of the key's length in a message of format 0, and of format 1.
const KEY_AT: [u64; 2] = [18, 26];
/// Record values can imitate headers. The search gives up when damaged batches have cost this many passes over the
/// file.
const PASSES_MAX: u64 = 64;

/// A single pass over a file. Needs memory for the largest valid batch.
///
/// The scan of a segment would drop valid batches here: after damage, it finds only those of format 2 with offsets of
/// that segment.
pub(super) struct Salvage<'a> {
    file: Arc<dyn File>,
    len: u64,
    erased: &'a ErasedRecords,
    position: u64,
    window: Vec<u8>,
    window_start: u64,
    has_erased: bool,
    /// Does not count the zeroes between batches, because a segment can end with reserved space.
    undecodable_bytes: u64,
    wasted_bytes: u64,
}

impl<'a> Salvage<'a> {
    pub(crate) fn open(disk: &dyn Disk, path: &Path, erased: &'a ErasedRecords) -> io::Result<Salvage<'a>> {
        let file = disk.open(path, OpenMode::Read)?;
        let len = file.len()?;
        Ok(Salvage {
            file,
            len,
            erased,
            position: 0,
            window: Vec::new(),
            window_start: 0,
            has_erased: false,
            undecodable_bytes: 0,
            wasted_bytes: 0,
        })
    }

    /// Returns whether the file has an erased record or undecodable bytes.
    pub(super) fn changes_file(mut self) -> io::Result<bool> {
        while self.position < self.len {
            self.advance(|_| ())?;
            if self.has_erased || self.undecodable_bytes > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes the remaining records to an empty file. Returns the number of undecodable bytes.
    pub(crate) fn copy_to(mut self, copy: &dyn File) -> io::Result<u64> {
        let mut kept = Vec::new();
        let mut written = 0;
        while self.position < self.len {
            self.advance(|batch| kept.extend_from_slice(batch))?;
            if kept.len() >= CHUNK_BYTES || self.position == self.len {
                copy.write_all_at(&kept, written)?;
                written += kept.len() as u64;
                kept.clear();
            }
        }
        Ok(self.undecodable_bytes)
    }

    /// Passes the next batch to `keep`, or skips one byte if no valid batch starts here.
    fn advance(&mut self, keep: impl FnOnce(&[u8])) -> io::Result<()> {
        let Some(size) = self.valid_size()? else {
            if self.bytes(self.position, 1)? != [0] {
                self.undecodable_bytes += 1;
            }
            self.position += 1;
            return Ok(());
        };

        let erased = self.erased;
        let batch = self.bytes(self.position, size)?;
        match erased.erase(batch, *DECOMPRESSED_BYTES_MAX) {
            Ok(rest) => {
                keep(rest.as_deref().unwrap_or(batch));
                self.has_erased |= rest.is_some();
            }
            // The batch is valid, so its other records must stay.
            Err(error @ BatchError::TooLarge { .. }) => return Err(io::Error::new(io::ErrorKind::OutOfMemory, error)),
            Err(_) => self.undecodable_bytes += size as u64,
        }
        self.position += size as u64;
        Ok(())
    }

    /// Returns the size of the next batch if it is valid.
    fn valid_size(&mut self) -> io::Result<Option<usize>> {
        let Ok(header) = BatchHeader::parse(self.bytes(self.position, HEADER_BYTES)?) else { return Ok(None) };
        let size = header.size_in_bytes();
        let end = self.position + size as u64;
        if end > self.len {
            return Ok(None);
        }
        if header.is_legacy() && !self.has_message_until(end, header.magic)? {
            return Ok(None);
        }

        let is_valid = if header.is_legacy() {
            verify(self.bytes(self.position, size)?).is_ok()
        } else {
            self.checksum_until(end)? == header.crc
        };

        if !is_valid {
            self.wasted_bytes += size as u64;
        }
        if self.wasted_bytes > PASSES_MAX * self.len {
            return Err(io::Error::other("a file has too many damaged batches"));
        }
        Ok(is_valid.then_some(size))
    }

    /// Reads the batch in chunks, so that a damaged length costs no memory.
    fn checksum_until(&mut self, end: u64) -> io::Result<u32> {
        let mut crc = 0;
        for at in (self.position + CHECKED_FROM..end).step_by(CHUNK_BYTES) {
            let chunk = self.bytes(at, CHUNK_BYTES.min((end - at) as usize))?;
            crc = crc32c::crc32c_append(crc, chunk);
        }
        Ok(crc)
    }

    /// Returns whether key and value fill a message of format 0 or 1.
    /// Many other bytes look like the header of such a message.
    fn has_message_until(&self, end: u64, magic: i8) -> io::Result<bool> {
        let skip_field = |at: u64| {
            let mut length = [0; 4];
            let read = if at + 4 <= end { self.file.read_exact_at(&mut length, at) } else { Ok(()) };
            read.map(|()| at + 4 + i32::from_be_bytes(length).max(0) as u64)
        };

        let key_at = self.position + KEY_AT[usize::from(magic == 1)];
        let value_at = skip_field(key_at)?;
        Ok(skip_field(value_at)? == end)
    }

    /// Returns `len` bytes at a position, or fewer at the end.
    fn bytes(&mut self, at: u64, len: usize) -> io::Result<&[u8]> {
        let left = usize::try_from(self.len - at).unwrap_or(usize::MAX);
        let len = len.min(left);
        if at < self.window_start || at + len as u64 > self.window_start + self.window.len() as u64 {
            self.window.resize(len.max(CHUNK_BYTES).min(left), 0);
            self.file.read_exact_at(&mut self.window, at)?;
            self.window_start = at;
        }
        Ok(&self.window[(at - self.window_start) as usize..][..len])
    }
}
