//! Reads file data that was written with direct I/O: also with direct I/O, in large pieces. Reads of old data then evict nothing from the
//! page cache and copy the data only once. Memory for these reads is limited; when it is in use, the broker reads through the page cache
//! instead.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use host::threads::Mutex;
use host::{AlignedBuffer, BLOCK_BYTES, File};
use quorum::Blocking;
use storage::ColdReads;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::response::{FileSlice, ReadObserver};
use crate::node::memory::MemoryShares;

/// The size of one read.
pub(super) const STEP_BYTES: usize = 1024 * 1024;
/// Buffers that are kept for reuse.
const IDLE_BUFFERS_MAX: usize = 8;

/// Limits the pieces in memory, over all connections.
static PERMITS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| {
    let bytes = MemoryShares::of(host::memory_bytes()).cold_read_bytes;
    Arc::new(Semaphore::new(bytes / STEP_BYTES))
});
static IDLE_BUFFERS: Mutex<Vec<AlignedBuffer>> = Mutex::new(Vec::new());

/// A piece that is being read.
pub(super) struct ColdRead {
    len: usize,
    begun: Instant,
    observer: Option<Arc<dyn ReadObserver>>,
    read: Blocking<io::Result<Bytes>>,
}

impl ColdRead {
    /// Starts reading the first bytes of a slice, at most [`STEP_BYTES`]. None if no memory is available, or if the file must be read
    /// through the page cache.
    pub(super) fn start(slice: &FileSlice) -> Option<ColdRead> {
        let cold_reads = slice.cold_reads.clone()?;
        let permit = Arc::clone(&PERMITS).try_acquire_owned().ok()?;
        let file = slice.file.direct()?;
        let (position, len) = (slice.position, slice.len.min(STEP_BYTES));
        let read = quorum::spawn_blocking(move || Piece::read(&cold_reads, &*file, position, len, permit));
        Some(ColdRead { len, begun: Instant::now(), observer: slice.observer.clone(), read })
    }

    /// Returns the size of the piece in bytes.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Ready with all bytes. Fails if the file is too short.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let read = Pin::new(&mut self.read).poll(cx);
        match (&read, &self.observer) {
            (Poll::Ready(Ok(Ok(bytes))), Some(observer)) => observer.was_on_disk(bytes.len(), self.begun.elapsed()),
            (Poll::Ready(Ok(Err(error))), Some(observer)) => observer.was_unreadable(error),
            _ => {}
        }
        read.map(|done| done.unwrap_or_else(|error| Err(io::Error::other(error))))
    }
}

/// A part of a file in a reusable buffer.
struct Piece {
    buffer: Option<AlignedBuffer>,
    begin: usize,
    end: usize,
    _permit: OwnedSemaphorePermit,
}

impl Piece {
    fn read(
        cold_reads: &ColdReads,
        file: &dyn File,
        position: u64,
        len: usize,
        permit: OwnedSemaphorePermit,
    ) -> io::Result<Bytes> {
        let begin = (position % BLOCK_BYTES as u64) as usize;
        let end = begin + len;
        let mut piece = Piece { buffer: Some(take_buffer()), begin, end, _permit: permit };
        let wanted = end.next_multiple_of(BLOCK_BYTES);
        let buffer = piece.buffer.as_mut().map_or(&mut [][..], AlignedBuffer::as_mut_slice);
        let mut filled = 0;
        while filled < end {
            let at = position - begin as u64 + filled as u64;
            match cold_reads.read_at(file, &mut buffer[filled..wanted], at)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => filled += read,
            }
            // A partial block is read only at the end of the file.
            if filled < end && !filled.is_multiple_of(BLOCK_BYTES) {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(Bytes::from_owner(piece))
    }
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref().map_or(&[], |buffer| &buffer.as_slice()[self.begin..self.end])
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        let mut idle = IDLE_BUFFERS.lock();
        if idle.len() < IDLE_BUFFERS_MAX {
            idle.extend(self.buffer.take());
        }
    }
}

fn take_buffer() -> AlignedBuffer {
    let idle = IDLE_BUFFERS.lock().pop();
    // A piece can start inside a block, and then spans one more block.
    idle.unwrap_or_else(|| AlignedBuffer::zeroed(STEP_BYTES + BLOCK_BYTES))
}

#[cfg(test)]
mod tests {
    use host::{Disk, OpenMode, RealDisk, SystemClock};

    use super::*;

    fn sample() -> (tempfile::TempDir, Arc<dyn File>, Vec<u8>) {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let file = RealDisk.open(&dir.path().join("file"), OpenMode::ReadWrite).unwrap();
        let content: Vec<u8> = (0..STEP_BYTES + 70_001).map(|at| (at % 251) as u8).collect();
        file.write_all_at(&content, 0).unwrap();
        (dir, file, content)
    }

    async fn read(file: &Arc<dyn File>, position: u64, len: usize) -> io::Result<Bytes> {
        let cold_reads = Some(Arc::new(ColdReads::new(Arc::new(SystemClock::default()))));
        let slice = FileSlice { file: Arc::clone(file), position, len, cold_reads, observer: None };
        let mut read = ColdRead::start(&slice).unwrap();
        std::future::poll_fn(|cx| read.poll(cx)).await
    }

    #[tokio::test]
    async fn any_part_of_a_file_can_be_read() {
        let (_dir, file, content) = sample();
        for (position, len) in [(0, 1), (4095, 2), (4096, 4096), (5000, 70_000), (STEP_BYTES + 70_000, 1)] {
            assert_eq!(read(&file, position as u64, len).await.unwrap(), content[position..position + len]);
        }
        assert_eq!(read(&file, 3, STEP_BYTES + 100).await.unwrap(), content[3..3 + STEP_BYTES]);
    }

    #[tokio::test]
    async fn reading_past_the_end_of_the_file_is_an_error() {
        let (_dir, file, content) = sample();
        for position in [content.len() - 1, content.len(), content.len() + 100_000] {
            let error = read(&file, position as u64, 2).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        }
    }
}
