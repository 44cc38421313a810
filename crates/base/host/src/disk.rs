//! Disks and files.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// For reading. The file must exist.
    Read,
    /// For reading and writing. The file must exist.
    Existing,
    /// For reading and writing. Creates the file if it does not exist.
    ReadWrite,
    /// Like [`ReadWrite`](OpenMode::ReadWrite), with direct I/O, which bypasses the page cache. Falls back to normal
    /// I/O if the file system does not support it: see [`File::is_direct`].
    Direct,
    /// Like [`Direct`](OpenMode::Direct), and every write is on stable storage when it returns, even without direct
    /// I/O. A new file is overwritten in place, also on btrfs.
    DirectSync,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The name without the path.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// Size in bytes, 0 for a directory.
    pub len: u64,
}

/// The space of a file system in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Total size.
    pub total_bytes: u64,
    /// Space that this process can still use.
    pub usable_bytes: u64,
}

/// A disk with files and directories.
///
/// # Errors
/// Each method returns the error of its system call, and a simulated disk imitates them. A full disk
/// ([`io::ErrorKind::StorageFull`]) is temporary. A method with several steps, such as the removal of a tree, may have
/// done some of them. No method fails for lack of a file descriptor: a real disk closes idle files, or waits. If such a
/// file is removed, its next use fails with [`io::ErrorKind::NotFound`].
#[expect(clippy::missing_errors_doc, reason = "the trait documents the errors that all its methods share")]
pub trait Disk: Send + Sync {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Creates a directory and its parents if they do not exist.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Removes a file, without flushing the directory.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and everything in it.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Renames a file or a directory, and replaces an existing file with the new name. Does not flush the directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Gives a file a second name, which must not exist. Does not flush the directory.
    /// Some file systems do not support it.
    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Lists a directory in any order. Skips names that are not UTF-8.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Flushes a directory: names that were added, changed or removed.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Whether a file or directory exists.
    fn exists(&self, path: &Path) -> bool;
    /// Returns the space of the file system that contains this directory.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Returns how many bytes of each file are in the page cache. `None` if that is unknown.
    /// May take as long as starting a process.
    fn resident_bytes(&self, paths: &[PathBuf]) -> Vec<Option<u64>> {
        vec![None; paths.len()]
    }
    /// Locks a file against other processes until the lock is dropped. Creates the file if it does not exist.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] at once if it is locked already.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>>;
}

/// An open file. Positions are in bytes from its start.
///
/// # Errors
/// As for [`Disk`]. A method names only further errors, and the state after them.
#[expect(clippy::missing_errors_doc, reason = "the trait documents the errors that all its methods share")]
pub trait File: Send + Sync {
    /// Returns the size in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates the file, or extends it with zeroes.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reads from a position. Returns fewer bytes near the end of the file, and none at the end.
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize>;
    /// Fills the buffer from the page cache, and never waits for the disk. Returns whether all bytes were there, or
    /// `None` if the file system has no such reads. The kernel starts to load missing pages.
    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> Option<bool>;
    /// Starts to load a range into the page cache. Returns `false` if that has needed no disk read. Can block.
    fn prefetch(&self, range: Range<u64>) -> bool;
    /// Loads a range with the read-ahead of the kernel, which is faster than a prefetch, and then disables it. Returns
    /// the bytes that were requested from the disk, also behind the range, or 0 if that is unknown. Blocks.
    fn stream(&self, _range: Range<u64>) -> u64 {
        0
    }
    /// Returns whether a byte is in the page cache, and starts to load it otherwise. Can block.
    fn is_cached(&self, at: u64) -> bool {
        self.read_cached_at(&mut [0], at).unwrap_or_else(|| !self.prefetch(at..at + 1))
    }
    /// Lets each read of this open file load only its own pages.
    fn disable_read_ahead(&self) {}
    /// Like [`read_at`](File::read_at), but past the page cache if the file system supports direct I/O.
    fn read_uncached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.read_at(buf, at)
    }
    /// Fills the buffer from a position.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] if the file ends before the buffer is full.
    fn read_exact_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        fill(buf, at, |buf, at| self.read_at(buf, at))
    }
    /// Like [`read_exact_at`](File::read_exact_at), but past the page cache.
    fn read_exact_uncached_at(&self, buf: &mut [u8], at: u64) -> io::Result<()> {
        fill(buf, at, |buf, at| self.read_uncached_at(buf, at))
    }
    /// Writes the whole buffer at a position, and extends the file if necessary.
    ///
    /// # Errors
    /// Any part of the buffer may have been written then.
    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()>;
    /// Like [`write_all_at`](File::write_all_at), for several buffers one after the other.
    fn write_buffers_at(&self, buffers: &[&[u8]], at: u64) -> io::Result<()> {
        self.write_all_at(&buffers.concat(), at)
    }
    /// Asks the kernel to evict a range of the file from the page cache.
    /// The kernel keeps pages that are not on disk yet.
    fn evict_pages(&self, _range: Range<u64>) {}
    /// Extends the file with zeroes, and reserves disk space for them if the file system supports that. A flush of
    /// later writes below the new end does not have to store another size.
    fn extend(&self, len: u64) -> io::Result<()> {
        self.set_len(len)
    }
    /// Returns the time of the last change in milliseconds since 1970.
    fn modified_ms(&self) -> io::Result<i64>;
    /// Flushes the content, and the metadata that is necessary to read it, to stable storage.
    ///
    /// # Errors
    /// The writes since the last flush may be lost then, even if a later flush succeeds.
    fn sync_data(&self) -> io::Result<()>;
    /// Reserves disk space for a range of the file, without changing its size. May do nothing if the file system does
    /// not support it. After an error, no space after the end of the file stays reserved.
    /// The file must not be extended at the same time.
    fn allocate(&self, at: u64, len: u64) -> io::Result<()>;
    /// Whether the file uses direct I/O: addresses, positions and lengths must be multiples of
    /// [`BLOCK_BYTES`](crate::BLOCK_BYTES).
    fn is_direct(&self) -> bool {
        false
    }
    /// Returns the same file, opened for reading with [direct I/O](OpenMode::Direct). `None` if that is not supported.
    fn direct(&self) -> Option<Arc<dyn File>> {
        None
    }
}

/// A file lock, released when it is dropped.
pub trait FileLock: Send + Sync {}

fn fill(mut buf: &mut [u8], mut at: u64, read: impl Fn(&mut [u8], u64) -> io::Result<usize>) -> io::Result<()> {
    while !buf.is_empty() {
        match read(buf, at)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => {
                buf = &mut buf[read..];
                at += read as u64;
            }
        }
    }
    Ok(())
}
