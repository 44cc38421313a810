//! Checks for and loads file data in the page cache. Blocking threads load the data, never the threads of the tokio runtime.

use std::io;

use host::File;
use rustix::fs::Advice;
use rustix::io::{Errno, ReadWriteFlags};

use super::response::FileSlice;

const PAGE_BYTES: u64 = 4096;
/// The kernel reads ahead in pieces of about this size, so reading one byte of each piece loads everything.
const STRIDE_BYTES: u64 = 64 * 1024;

/// Whether the first and the last page of these bytes are in the page cache. Always true for simulated files.
pub(super) fn is_resident(file: &dyn File, position: u64, len: usize) -> bool {
    let Some(fd) = file.as_fd() else { return true };
    let last = position + (len as u64).max(1) - 1;
    let probe = |at: u64| {
        let mut byte = [0];
        let read = rustix::io::preadv2(fd, &mut [io::IoSliceMut::new(&mut byte)], at, ReadWriteFlags::NOWAIT);
        // If the file system does not support the check, assume that the data is cached.
        !matches!(read, Err(Errno::AGAIN))
    };
    probe(position) && (last / PAGE_BYTES == position / PAGE_BYTES || probe(last))
}

/// Loads bytes into the page cache, and requests read-ahead for the same number of bytes behind them.
pub(super) async fn load_into_cache(slice: FileSlice, len: usize) -> io::Result<()> {
    blocking(move || {
        if let Some(fd) = slice.file.as_fd() {
            let ahead = std::num::NonZero::new(slice.len.min(2 * len) as u64);
            // This is only a hint: the reads below wait for the data in any case.
            let _ = rustix::fs::fadvise(fd, slice.position, ahead, Advice::WillNeed);
            let end = slice.position + len as u64;
            for at in (slice.position..end).step_by(STRIDE_BYTES as usize).chain([end - 1]) {
                rustix::io::pread(fd, &mut [0_u8; 1], at)?;
            }
        }
        Ok(())
    })
    .await
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    quorum::spawn_blocking(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}
