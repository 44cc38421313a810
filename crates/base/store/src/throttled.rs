//! Writes and reads large files of a directory in small chunks, with pauses for a broker on the same disk.
//!
//! A disk completes a flush only after all earlier writes. A large file that is flushed at once therefore stalls the
//! broker's producers. All functions block their thread, which belongs to a single table, merge or upload.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use host::os::{self, CacheHint};
use rustix::fs::{OFlags, fcntl_setfl};

/// A fast disk flushes this size in about a millisecond.
const CHUNK_BYTES_MIN: usize = 256 << 10;
const CHUNK_BYTES_MAX: usize = 8 << 20;
/// A disk with a high latency gets chunks that reach 64 MB/s.
/// A rate above the disk's bandwidth would grow each chunk to the maximum.
const BYTES_PER_MICROSECOND: u128 = 64;
/// A file uses a third of the disk's time.
const PAUSE_FACTOR: u32 = 2;
/// A single stall of the disk must not delay a query three times as long.
const PAUSE_MAX: Duration = Duration::from_millis(100);
const DIRECT_CHUNK_BYTES: usize = 1 << 20;
const DIRECT_ALIGNMENT: usize = 4096;

/// The size of the next chunk of a file.
struct IoThrottle {
    chunk_bytes: usize,
    /// The durations of the last chunks. The shortest shows the disk's speed without stalls.
    recent: [Duration; 4],
}

impl IoThrottle {
    const START: IoThrottle = IoThrottle { chunk_bytes: CHUNK_BYTES_MIN, recent: [Duration::MAX; 4] };

    /// Records the duration of a chunk, and returns the pause before the next chunk.
    fn record(&mut self, took: Duration) -> Duration {
        self.recent.rotate_right(1);
        self.recent[0] = took;
        let fastest = self.recent.into_iter().fold(took, Duration::min);

        // A chunk at most doubles, because the first chunks may have been slow by chance.
        let limit = CHUNK_BYTES_MAX.min(2 * self.chunk_bytes);
        let wanted = usize::try_from(fastest.as_micros() * BYTES_PER_MICROSECOND).unwrap_or(limit);
        self.chunk_bytes = wanted.clamp(CHUNK_BYTES_MIN, limit);
        PAUSE_MAX.min(took * PAUSE_FACTOR)
    }

    fn pause_after(&mut self, transfer: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let began = Instant::now();
        transfer()?;
        std::thread::sleep(self.record(began.elapsed()));
        Ok(())
    }
}

/// A new file. It gets its name in [`ThrottledFile::finish`], and is deleted if it is dropped before.
pub struct ThrottledFile {
    file: File,
    path: PathBuf,
    /// The name until then. It has the form of `object_store`'s temporary files, which listings omit.
    unfinished: PathBuf,
    throttle: IoThrottle,
    unflushed_bytes: usize,
}

impl ThrottledFile {
    /// Also creates the file's folder.
    pub fn create(path: &Path) -> io::Result<ThrottledFile> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }

        let mut unfinished = path.to_owned();
        // A crash can leave an unfinished file for the same path.
        unfinished.as_mut_os_string().push(format!("#{}", UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos()));
        let file = File::create_new(&unfinished)?;
        Ok(ThrottledFile { file, path: path.to_owned(), unfinished, throttle: IoThrottle::START, unflushed_bytes: 0 })
    }

    /// Returns the name that the finished file has.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends bytes, and flushes each full chunk.
    pub fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while let Some((chunk, rest)) = bytes.split_at_checked(self.throttle.chunk_bytes - self.unflushed_bytes) {
            self.file.write_all(chunk)?;
            self.throttle.pause_after(|| self.file.sync_data())?;
            evict(&self.file);
            bytes = rest;
            self.unflushed_bytes = 0;
        }

        self.unflushed_bytes += bytes.len();
        self.file.write_all(bytes)
    }

    /// Makes the content and the name durable.
    pub fn finish(&self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.unfinished, &self.path)?;
        // The file's folder may be new, also if a killed process has created it.
        for folder in self.path.ancestors().skip(1).take(2) {
            File::open(folder)?.sync_all()?;
        }
        Ok(())
    }
}

impl Drop for ThrottledFile {
    fn drop(&mut self) {
        // If this fails for an unfinished file, the next writer of the folder deletes it.
        let _ = fs::remove_file(&self.unfinished);
    }
}

/// A [`ThrottledFile`] that bypasses the page cache.
/// Its chunks need no flushes of their own, which halves the CPU time of a large file.
pub(crate) struct DirectFile {
    throttled: ThrottledFile,
    /// Has the next chunk from `start` on, which is an aligned address.
    buffer: Vec<u8>,
    start: usize,
}

impl DirectFile {
    pub(crate) fn create(path: &Path) -> io::Result<DirectFile> {
        let mut buffer = Vec::<u8>::with_capacity(DIRECT_ALIGNMENT + DIRECT_CHUNK_BYTES);
        buffer.resize(buffer.as_ptr().align_offset(DIRECT_ALIGNMENT), 0);
        Ok(DirectFile { throttled: ThrottledFile::create(path)?, start: buffer.len(), buffer })
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while let Some(missing) = bytes.split_off(..self.start + DIRECT_CHUNK_BYTES - self.buffer.len()) {
            self.buffer.extend_from_slice(missing);
            self.write_chunk()?;
            self.buffer.truncate(self.start);
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        let throttled = &mut self.throttled;
        let chunk = &self.buffer[self.start..];
        let mut written = 0;
        if let Some(direct) = os::DIRECT
            && fcntl_setfl(&throttled.file, direct).is_ok()
        {
            // Some file systems reject only the write. The usual write below reports all other errors.
            let _ = throttled.throttle.pause_after(|| throttled.file.write(chunk).map(|bytes| written = bytes));
            fcntl_setfl(&throttled.file, OFlags::empty())?;
        }
        throttled.write(&chunk[written..])
    }

    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.throttled.write(&self.buffer[self.start..])?;
        self.throttled.finish()
    }
}

/// Returns the content of a file that does not change.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    // Readahead would send larger requests than the chunks. The read also works without this advice.
    os::advise(&file, CacheHint::NoReadAhead);
    let mut content = vec![0; usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?];

    let mut throttle = IoThrottle::START;
    let mut unread = &mut content[..];
    while let Some(chunk) = unread.split_off_mut(..throttle.chunk_bytes) {
        throttle.pause_after(|| file.read_exact(chunk))?;
    }
    file.read_exact(unread)?;
    evict(&file);
    Ok(content)
}

/// Leaves the page cache to the broker's logs. A failure costs only memory.
fn evict(file: &File) {
    os::advise(file, CacheHint::EvictAll);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the sizes in KiB that follow chunks of these durations in milliseconds.
    fn sizes_after<const N: usize>(durations: [u64; N]) -> [usize; N] {
        let mut throttle = IoThrottle::START;
        durations.map(|millis| {
            throttle.record(Duration::from_millis(millis));
            throttle.chunk_bytes >> 10
        })
    }

    #[test]
    fn only_a_disk_that_stays_slow_gets_large_chunks() {
        assert_eq!(sizes_after([1, 200, 1]), [256; 3]);
        assert_eq!(sizes_after([200, 1, 200]), [512, 256, 256]);
        assert_eq!(sizes_after([1, 10, 10, 10, 10, 10]), [256, 256, 256, 256, 512, 625]);
        assert_eq!(sizes_after([900; 6]), [512, 1024, 2048, 4096, 8192, 8192]);
    }

    #[test]
    fn a_disk_with_a_low_bandwidth_keeps_small_chunks() {
        let mut throttle = IoThrottle::START;
        for _ in 0..100 {
            // A latency of 1 ms, and 125 MB/s.
            throttle.record(Duration::from_micros(1000 + throttle.chunk_bytes as u64 / 125));
        }
        assert_eq!(throttle.chunk_bytes, CHUNK_BYTES_MIN);
    }

    #[test]
    fn a_pause_is_twice_as_long_as_its_chunk_up_to_a_limit() {
        let mut throttle = IoThrottle::START;
        let pauses = [1, 30, 5000].map(|millis| throttle.record(Duration::from_millis(millis)).as_millis());
        assert_eq!(pauses, [2, 60, 100]);
    }

    #[test]
    fn writes_of_any_size_keep_their_order_and_leave_less_than_a_chunk_unflushed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data/file");
        let mut content = Vec::new();
        let mut file = ThrottledFile::create(&path).unwrap();
        for size in [0, CHUNK_BYTES_MIN, 1, CHUNK_BYTES_MIN - 2, 7, 3 * CHUNK_BYTES_MIN] {
            let bytes = Vec::from_iter((content.len()..).take(size).map(|at| (at % 251) as u8));
            file.write(&bytes).unwrap();
            assert!(file.unflushed_bytes < file.throttle.chunk_bytes);
            content.extend(bytes);
        }
        assert!(file.throttle.recent[0] < Duration::MAX);
        file.finish().unwrap();
        assert!(fs::read(&path).unwrap() == content && read(&path).unwrap() == content);
    }
}
