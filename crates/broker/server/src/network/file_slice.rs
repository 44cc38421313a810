//! Reads and verifies the batches of a response that are in a segment file.
//! `docs/internals/decisions/cold-reads.md` has the reasons.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use storage::{Pages, ReadCheck};
use tokio::time::Instant;

/// Whole batches in a segment file.
#[derive(Clone)]
pub struct FileSlice {
    pages: Pages,
    positions: Range<u64>,
    /// The first byte that has not been passed on.
    next: u64,
    /// Has seen exactly the bytes that were passed on.
    check: Box<ReadCheck>,
    observer: Option<Arc<dyn ReadObserver>>,
}

/// Receives reports about where the bytes of a file slice were read from.
pub trait ReadObserver: Send + Sync {
    /// Reports bytes that were in the page cache.
    fn was_in_page_cache(&self, bytes: usize);
    /// Reports bytes that were read from disk, and the time that the reader has waited for them.
    fn was_on_disk(&self, bytes: usize, waited: Duration);
    /// Reports a read error.
    fn was_unreadable(&self, error: &io::Error);
}

impl FileSlice {
    pub(crate) fn new(
        pages: Pages,
        positions: Range<u64>,
        check: Box<ReadCheck>,
        observer: Option<Arc<dyn ReadObserver>>,
    ) -> FileSlice {
        FileSlice { pages, next: positions.start, positions, check, observer }
    }

    /// Returns the number of remaining bytes.
    pub(super) fn len(&self) -> usize {
        (self.positions.end - self.next) as usize
    }

    /// Fills the buffer with the next bytes, if they are in the page cache.
    pub(super) fn try_read(&self, chunk: &mut [u8]) -> bool {
        self.pages.try_read(chunk, self.next)
    }

    /// Reads the next bytes on a blocking thread. Returns them with the time that it took.
    pub(super) async fn read(self, len: usize) -> io::Result<(Vec<u8>, Duration)> {
        let pages = self.pages.clone();
        let positions = self.next..self.next + len as u64;
        let begun = Instant::now();
        let read = tasks::spawn_blocking(move || pages.read(positions)).await.map_err(io::Error::other)?;
        let chunk = read.inspect_err(|error| {
            self.pages.doubt(self.positions.clone());
            if let Some(observer) = &self.observer {
                observer.was_unreadable(error);
            }
        })?;
        Ok((chunk, begun.elapsed()))
    }

    /// Verifies the next bytes, and then calls `take`, which returns how many of them it has taken.
    /// The others must be read again.
    pub(super) fn pass_on(
        &mut self,
        chunk: &[u8],
        waited: Duration,
        take: impl FnOnce() -> io::Result<usize>,
    ) -> io::Result<()> {
        let after_chunk = self.check_after(chunk)?;
        let taken = take()?;
        *self.check = if taken == chunk.len() { after_chunk } else { self.check_after(&chunk[..taken])? };

        let positions = self.next..self.next + taken as u64;
        if let Some(work) = self.pages.read_ahead(&positions, !waited.is_zero()) {
            drop(tasks::spawn_blocking(work));
        }
        let disk_bytes = self.pages.consume(&positions);
        self.next = positions.end;

        if let Some(observer) = &self.observer {
            observer.was_in_page_cache(taken - disk_bytes);
            if disk_bytes > 0 {
                observer.was_on_disk(disk_bytes, waited + self.pages.take_search_time());
            }
        }
        Ok(())
    }

    fn check_after(&self, chunk: &[u8]) -> io::Result<ReadCheck> {
        let mut check = ReadCheck::clone(&self.check);
        check.feed(chunk).inspect_err(|_| self.pages.doubt(self.positions.clone())).map_err(io::Error::other)?;
        Ok(check)
    }

    /// Returns all remaining bytes.
    pub(super) async fn load(&mut self) -> io::Result<Bytes> {
        let (bytes, waited) = self.clone().read(self.len()).await?;
        self.pass_on(&bytes, waited, || Ok(bytes.len()))?;
        Ok(bytes.into())
    }
}

impl fmt::Debug for FileSlice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileSlice({:?})", self.positions)
    }
}
