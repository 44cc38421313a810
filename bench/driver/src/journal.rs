//! The file of the minimal server. Like Yeoul's journal, it takes direct and synchronous writes to blocks that already
//! exist.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};

const BLOCK_BYTES: usize = 4096;
const FILE_BYTES: usize = 16 << 20;

/// A ring of blocks. Nothing reads them.
pub struct Journal {
    file: File,
    position: usize,
    buffer: Vec<u8>,
}

impl Journal {
    /// Creates a new file and writes all its blocks, so that a later write changes no metadata.
    pub fn create(path: &str) -> io::Result<Self> {
        let mut file = File::create_new(path)?;
        file.write_all(&vec![1; FILE_BYTES])?;
        file.sync_all()?;
        let file = File::options().write(true).custom_flags(libc::O_DIRECT | libc::O_DSYNC).open(path)?;
        let mut journal = Self { file, position: 0, buffer: Vec::new() };
        // A direct write also removes the pages from the page cache. That must not happen during a measurement.
        journal.append(&vec![1; FILE_BYTES])?;
        Ok(journal)
    }

    /// Returns when the bytes are on the disk.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len().next_multiple_of(BLOCK_BYTES);
        let position = if self.position + length > FILE_BYTES { 0 } else { self.position };
        self.position = position + length;
        self.buffer.resize(length + BLOCK_BYTES, 0);
        let aligned = self.buffer.as_ptr().align_offset(BLOCK_BYTES);
        let blocks = &mut self.buffer[aligned..aligned + length];
        blocks[..bytes.len()].copy_from_slice(bytes);
        self.file.write_all_at(blocks, position as u64)
    }
}
