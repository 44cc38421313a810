//! The file systems of the machine.

use std::fs;
use std::io::{self, IoSlice};
use std::mem;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

use rustix::fs::{OFlags, statvfs};
use rustix::io::{Errno, pwritev};

use crate::aligned::{AlignedBuffer, BLOCK_BYTES};
use crate::descriptors::{self, Descriptor, change_name, with_descriptor};
use crate::disk::{DirEntry, Disk, File, FileLock, OpenMode, Space};
use crate::os::{self, CacheHint};
use crate::residency;

/// The kernel accepts at most this many buffers in one call (`IOV_MAX`).
const BUFFERS_MAX: usize = 1024;
/// The kernel shortens a prefetch to a limit of the disk, which is usually at least this size.
const PREFETCH_BYTES_MIN: usize = 128 * 1024;

/// The file systems of the machine.
#[derive(Clone, Copy, Debug)]
pub struct RealDisk {
    is_durable: bool,
}

impl RealDisk {
    /// Keeps all promises of [`Disk`].
    pub const DURABLE: RealDisk = RealDisk { is_durable: true };
    /// Never flushes, and reserves no space. Use it only for files that end with this process.
    pub const TEMPORARY: RealDisk = RealDisk { is_durable: false };
}

/// An open file.
struct RealFile {
    descriptor: Arc<Descriptor>,
    is_durable: bool,
    direct: bool,
    /// Flush after every write, because the file system does not support synchronous direct I/O.
    sync_each: bool,
    /// The same file opened with direct I/O, after the first use.
    past_the_cache: OnceLock<Option<Arc<RealFile>>>,
}

impl RealFile {
    /// The flags are those of direct I/O, or empty.
    fn new(file: fs::File, path: &Path, mode: OpenMode, flags: OFlags) -> RealFile {
        if mode == OpenMode::DirectSync && file.metadata().is_ok_and(|metadata| metadata.len() == 0) {
            os::disable_copy_on_write(&file);
        }

        let descriptor = Descriptor::new(file, path, mode, flags);
        let direct = !flags.is_empty();
        let sync_each = mode == OpenMode::DirectSync && !direct;
        RealFile { descriptor, is_durable: true, direct, sync_each, past_the_cache: OnceLock::new() }
    }

    fn file_to_change(&self) -> io::Result<Arc<fs::File>> {
        if self.is_durable { self.descriptor.file_to_change() } else { self.descriptor.file() }
    }

    fn advise(&self, hint: CacheHint) {
        if let Ok(file) = self.descriptor.file() {
            os::advise(&file, hint);
        }
    }

    /// Reserves disk space. Returns whether the file system supports that.
    fn reserve(&self, at: u64, len: u64, keeps_size: bool) -> io::Result<bool> {
        if !self.is_durable {
            return Ok(false);
        }

        let file = self.file_to_change()?;
        let len_before = file.metadata()?.len();
        match os::reserve(&file, at, len, keeps_size) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
            Err(error) => {
                // After an error, ext4 keeps the blocks that it has already reserved.
                // Truncating the file to its size before releases them.
                file.set_len(len_before)?;
                Err(error.into())
            }
            Ok(()) => Ok(true),
        }
    }

    /// Opens the file again through its descriptor, because it may have been renamed or removed.
    fn reopen_direct(&self) -> Option<Arc<RealFile>> {
        let flags = os::DIRECT?;
        let cached = self.descriptor.file().ok()?;
        let path = os::proc_path(&format!("self/fd/{}", cached.as_raw_fd())).ok()?;
        let file = open_with(&path, OpenMode::Read, flags).ok()?;
        Some(Arc::new(RealFile::new(file, &self.descriptor.path(), OpenMode::Read, flags)))
    }

    fn open(path: &Path, mode: OpenMode) -> io::Result<RealFile> {
        let direct_flags = match mode {
            OpenMode::Read | OpenMode::Existing | OpenMode::ReadWrite => None,
            OpenMode::Direct => os::DIRECT,
            OpenMode::DirectSync => os::DIRECT_SYNC,
        };

        if let Some(flags) = direct_flags {
            match open_with(path, mode, flags) {
                // tmpfs and some other file systems do not support direct I/O.
                Err(error) if error.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => {}
                file => return Ok(RealFile::new(file?, path, mode, flags)),
            }
        }
        Ok(RealFile::new(open_with(path, mode, OFlags::empty())?, path, mode, OFlags::empty()))
    }
}

fn open_with(path: &Path, mode: OpenMode, flags: OFlags) -> io::Result<fs::File> {
    with_descriptor(|| descriptors::options(mode, flags).open(path))
}

impl File for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.descriptor.file()?.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file_to_change()?.set_len(len)
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let file = self.descriptor.file()?;
        loop {
            match file.read_at(buf, at) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return read,
            }
        }
    }

    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> Option<bool> {
        let Some(file) = self.descriptor.file_if_open() else { return Some(false) };
        os::read_cached_at(&file, buf, at)
    }

    fn prefetch(&self, range: Range<u64>) -> bool {
        let before = thread_read_bytes();
        for start in range.clone().step_by(PREFETCH_BYTES_MIN) {
            self.advise(CacheHint::Load(start..range.end));
        }
        before.is_none() || thread_read_bytes() != before
    }

    fn stream(&self, range: Range<u64>) -> u64 {
        let Ok(file) = self.descriptor.file() else { return 0 };
        let before = thread_read_bytes();
        os::stream(&file, range);
        thread_read_bytes().zip(before).map_or(0, |(after, before)| after - before)
    }

    fn disable_read_ahead(&self) {
        self.advise(CacheHint::NoReadAhead);
    }

    fn read_uncached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        match self.direct() {
            Some(direct) => read_blocks(&*direct, buf, at),
            None => self.read_at(buf, at),
        }
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.file_to_change()?.write_all_at(buf, at)?;
        if self.sync_each { self.sync_data() } else { Ok(()) }
    }

    fn write_buffers_at(&self, buffers: &[&[u8]], mut at: u64) -> io::Result<()> {
        let mut slices: Vec<IoSlice<'_>> = buffers.iter().map(|buffer| IoSlice::new(buffer)).collect();
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, 0);

        let file = self.file_to_change()?;
        while !rest.is_empty() {
            match pwritev(&*file, &rest[..rest.len().min(BUFFERS_MAX)], at) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    at += written as u64;
                    IoSlice::advance_slices(&mut rest, written);
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if self.sync_each { self.sync_data() } else { Ok(()) }
    }

    fn evict_pages(&self, range: Range<u64>) {
        self.advise(CacheHint::Evict(range));
    }

    fn extend(&self, len: u64) -> io::Result<()> {
        let before = self.len()?;
        if len <= before {
            return Ok(());
        }
        let is_supported = self.reserve(before, len - before, false)?;
        if is_supported { Ok(()) } else { self.set_len(len) }
    }

    fn modified_ms(&self) -> io::Result<i64> {
        let modified = self.descriptor.file()?.metadata()?.modified()?;
        let since = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.is_durable { self.descriptor.sync_data() } else { Ok(()) }
    }

    fn allocate(&self, at: u64, len: u64) -> io::Result<()> {
        self.reserve(at, len, true).map(drop)
    }

    fn is_direct(&self) -> bool {
        self.direct
    }

    fn direct(&self) -> Option<Arc<dyn File>> {
        let file = self.past_the_cache.get_or_init(|| self.reopen_direct()).clone()?;
        Some(file)
    }
}

/// Returns the bytes that this thread has requested from disks, if the kernel counts them.
fn thread_read_bytes() -> Option<u64> {
    let counters = os::read_proc("thread-self/io")?;
    counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok())
}

/// Reads the blocks that contain these bytes.
fn read_blocks(direct: &dyn File, buf: &mut [u8], at: u64) -> io::Result<usize> {
    let before = (at % BLOCK_BYTES as u64) as usize;
    if [before, buf.as_ptr().addr(), buf.len()].iter().all(|it| it.is_multiple_of(BLOCK_BYTES)) {
        return direct.read_at(buf, at);
    }

    let mut blocks = AlignedBuffer::zeroed(before + buf.len());
    let read = direct.read_at(blocks.as_mut_slice(), at - before as u64)?;
    let there = read.saturating_sub(before).min(buf.len());
    buf[..there].copy_from_slice(&blocks.as_slice()[before..before + there]);
    Ok(there)
}

/// Closing the file descriptor releases the lock.
struct RealLock {
    _file: fs::File,
}

impl FileLock for RealLock {}

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mode = match mode {
            OpenMode::Direct | OpenMode::DirectSync if !self.is_durable => OpenMode::ReadWrite,
            mode => mode,
        };
        Ok(Arc::new(RealFile { is_durable: self.is_durable, ..RealFile::open(path, mode)? }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        change_name(path, None, || fs::remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        with_descriptor(|| change_name(path, None, || fs::remove_dir_all(path)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        change_name(from, Some(to), || fs::rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let entries = with_descriptor(|| fs::read_dir(path))?;
        entries.filter_map(|entry| entry.and_then(|entry| describe(&entry)).transpose()).collect()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        if self.is_durable { with_descriptor(|| fs::File::open(path))?.sync_all() } else { Ok(()) }
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let found = statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Space { total_bytes: bytes(found.f_blocks), usable_bytes: bytes(found.f_bavail) })
    }

    fn resident_bytes(&self, paths: &[PathBuf]) -> Vec<Option<u64>> {
        residency::resident_bytes(paths)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        let file = open_with(path, OpenMode::ReadWrite, OFlags::empty())?;
        if let Err(error) = os::lock_exclusively(&file) {
            // If this process already has a POSIX lock on the file, closing any descriptor of the file would release
            // it.
            mem::forget(file);
            return Err(error);
        }
        Ok(Box::new(RealLock { _file: file }))
    }
}

/// Returns `None` if the name is not UTF-8, or if another thread has removed or renamed the file since the listing.
fn describe(entry: &fs::DirEntry) -> io::Result<Option<DirEntry>> {
    let Ok(name) = entry.file_name().into_string() else { return Ok(None) };
    match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => Ok(Some(DirEntry { name, is_dir: true, len: 0 })),
        Ok(metadata) => Ok(Some(DirEntry { name, is_dir: false, len: metadata.len() })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_skips_a_file_that_disappears() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a"), "").unwrap();
        let entry = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap();
        fs::remove_file(entry.path()).unwrap();
        assert!(describe(&entry).unwrap().is_none());
    }

    #[test]
    fn data_written_with_direct_io_is_read_back() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let path = dir.path().join("file");
        let mut buffer = AlignedBuffer::zeroed(8192);
        buffer.as_mut_slice().fill(7);
        for mode in [OpenMode::Direct, OpenMode::DirectSync] {
            let file = RealDisk::DURABLE.open(&path, mode).unwrap();
            file.allocate(0, 1 << 20).unwrap();
            file.write_all_at(buffer.as_slice(), 4096).unwrap();
            assert_eq!(file.len().unwrap(), 12288);
        }
        let mut read = [0; 10];
        let file = RealDisk::DURABLE.open(&path, OpenMode::Read).unwrap();
        assert_eq!(file.read_at(&mut read, 8191).unwrap(), 10);
        assert_eq!(read, [7; 10]);
        assert_eq!(file.read_at(&mut read, 12288).unwrap(), 0);
    }

    #[test]
    fn many_buffers_are_written_one_after_the_other() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let file = RealDisk::DURABLE.open(&dir.path().join("file"), OpenMode::ReadWrite).unwrap();
        let buffers: Vec<Vec<u8>> = (0..2 * BUFFERS_MAX).map(|at| vec![at as u8; at % 7]).collect();
        let slices: Vec<&[u8]> = buffers.iter().map(Vec::as_slice).collect();
        file.extend(1 << 20).unwrap();
        file.write_buffers_at(&slices, 3).unwrap();
        file.sync_data().unwrap();
        let mut read = vec![0; buffers.concat().len()];
        file.read_exact_at(&mut read, 3).unwrap();
        assert_eq!((file.len().unwrap(), read), (1 << 20, buffers.concat()));
    }

    #[test]
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    fn a_removed_file_is_read_with_direct_io() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let path = dir.path().join("file");
        let file = RealDisk::DURABLE.open(&path, OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[7; 5000], 0).unwrap();
        RealDisk::DURABLE.remove_file(&path).unwrap();
        let direct = file.direct().unwrap();
        assert!(direct.is_direct());
        let mut buffer = AlignedBuffer::zeroed(8192);
        assert_eq!(direct.read_at(buffer.as_mut_slice(), 0).unwrap(), 5000);
        assert_eq!(buffer.as_slice()[..5000], [7; 5000]);
    }

    #[test]
    fn a_few_bytes_are_read_at_any_position() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let path = dir.path().join("file");
        let content: Vec<u8> = (0..10_000_u32).map(|at| at as u8).collect();
        let file = RealDisk::DURABLE.open(&path, OpenMode::ReadWrite).unwrap();
        file.write_all_at(&content, 0).unwrap();
        file.sync_data().unwrap();
        for (at, len) in [(0, 1), (4_090, 20), (9_990, 10), (9_990, 20), (10_000, 5)] {
            let mut buf = vec![0; len];
            let read = file.read_uncached_at(&mut buf, at as u64).unwrap();
            assert_eq!(&buf[..read], &content[at..content.len().min(at + len)]);
        }
    }

    #[test]
    fn a_file_is_locked_until_the_lock_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(".lock");
        let lock = RealDisk::DURABLE.lock(&path).unwrap();
        let second = RealDisk::DURABLE.lock(&path).err().unwrap();
        assert_eq!(second.kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        assert!(RealDisk::DURABLE.lock(&path).is_ok());
    }

    #[test]
    fn a_file_system_reports_its_space() {
        let dir = tempfile::tempdir().unwrap();
        let Space { total_bytes, usable_bytes } = RealDisk::DURABLE.space(dir.path()).unwrap();
        assert!(usable_bytes > 0 && usable_bytes <= total_bytes);
        assert!(RealDisk::DURABLE.space(&dir.path().join("missing")).is_err());
    }

    #[test]
    fn a_directory_lists_files_with_their_sizes() {
        let dir = tempfile::tempdir().unwrap();
        RealDisk::DURABLE.create_dir_all(&dir.path().join("a/b")).unwrap();
        RealDisk::DURABLE.open(&dir.path().join("c"), OpenMode::ReadWrite).unwrap().write_all_at(b"12345", 0).unwrap();
        let mut entries = RealDisk::DURABLE.list(dir.path()).unwrap();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        assert_eq!(
            entries,
            [DirEntry { name: "a".into(), is_dir: true, len: 0 }, DirEntry { name: "c".into(), is_dir: false, len: 5 }]
        );
    }
}
