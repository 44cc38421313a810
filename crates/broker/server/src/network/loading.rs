//! Loads records into memory, for the console and for share groups. Like a socket, it reads old records without displacing the page cache.

use std::future::poll_fn;
use std::io;
use std::num::NonZero;

use bytes::Bytes;
use rustix::fs::{Advice, fadvise};

use super::cold::{ColdRead, STEP_BYTES};
use super::response::{FileSlice, Piece, Response};
use super::warm;

impl Response {
    /// Returns the frame without its length.
    pub(crate) async fn load(self) -> io::Result<Bytes> {
        let mut frame = Vec::with_capacity(self.len());
        for piece in self.pieces {
            match piece {
                Piece::Bytes(bytes) => frame.extend_from_slice(&bytes),
                Piece::File(slice) => append(&mut frame, slice).await?,
            }
        }
        let length_bytes = frame.len().min(size_of::<i32>());
        Ok(Bytes::from(frame).slice(length_bytes..))
    }
}

impl FileSlice {
    /// Returns the bytes. A slice of up to one megabyte is not copied.
    pub(crate) async fn load(self) -> io::Result<Bytes> {
        if self.len <= STEP_BYTES {
            return read(self).await;
        }
        let mut bytes = Vec::with_capacity(self.len);
        append(&mut bytes, self).await?;
        Ok(bytes.into())
    }
}

async fn append(frame: &mut Vec<u8>, mut rest: FileSlice) -> io::Result<()> {
    while rest.len > 0 {
        let bytes = read(FileSlice { len: rest.len.min(STEP_BYTES), ..rest.clone() }).await?;
        frame.extend_from_slice(&bytes);
        (rest.position, rest.len) = (rest.position + bytes.len() as u64, rest.len - bytes.len());
    }
    Ok(())
}

async fn read(slice: FileSlice) -> io::Result<Bytes> {
    match ColdRead::start(&slice) {
        Some(mut read) => poll_fn(|cx| read.poll(cx)).await,
        None => quorum::spawn_blocking(move || read_buffered(&slice)).await.map_err(io::Error::other)?,
    }
}

/// Removes the bytes from the page cache again, unless they were there before.
fn read_buffered(slice: &FileSlice) -> io::Result<Bytes> {
    let was_cached = warm::is_resident(&*slice.file, slice.position, slice.len);
    let mut bytes = vec![0; slice.len];
    slice.file.read_exact_at(&mut bytes, slice.position)?;
    if let Some(fd) = slice.file.as_fd().filter(|_| !was_cached) {
        let _ = fadvise(fd, slice.position, NonZero::new(slice.len as u64), Advice::DontNeed);
    }
    Ok(bytes.into())
}
