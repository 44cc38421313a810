//! The send queue of a connection.

use std::collections::VecDeque;
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use net::Stream;
use tokio::io::AsyncWrite;
use tokio::time::Instant;

use super::cold::{ColdRead, STEP_BYTES};
use super::response::{FileSlice, Piece, Response};
use super::warm;

/// The most pieces that one system call sends: `IOV_MAX` of Linux. A fetch of small batches has thousands of pieces.
const SLICES_MAX: usize = 1024;
/// File pieces that are read at once for a connection: the next one is read while the current one is sent.
const READS_MAX: usize = 2;
/// How many queue items are searched for the next file piece.
const LOOK_AHEAD: usize = 12;
/// The size of a read from the page cache for a stream without `sendfile`. The bytes stay in the CPU cache until TLS encrypts them.
const COPY_BYTES: usize = 112 * 1024;

/// Blocking file work that runs on another thread.
type FileWork = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// An item of the send queue.
enum Item {
    Bytes(Bytes),
    File(FileSlice),
    /// A piece from the start of a file slice that is being read.
    Reading(ColdRead),
}

impl Item {
    fn len(&self) -> usize {
        match self {
            Item::Bytes(bytes) => bytes.len(),
            Item::File(slice) => slice.len,
            Item::Reading(read) => read.len(),
        }
    }
}

impl From<Piece> for Item {
    fn from(piece: Piece) -> Item {
        match piece {
            Piece::Bytes(bytes) => Item::Bytes(bytes),
            Piece::File(slice) => Item::File(slice),
        }
    }
}

/// The responses to send, in order. Uses no memory while empty.
#[derive(Default)]
pub struct Outbox {
    items: VecDeque<Item>,
    bytes: usize,
    /// The total number of bytes ever added.
    added: u64,
    /// Set while the first slice is loaded into the page cache.
    work: Option<FileWork>,
    /// Bytes at the start of the first slice that are in the page cache.
    warm_bytes: usize,
    /// Whether the stream may still hold bytes back, as TLS does while the socket is full.
    needs_flush: bool,
}

impl Outbox {
    /// Returns the number of unsent bytes.
    pub fn len(&self) -> usize {
        self.bytes
    }

    /// Returns the total number of bytes ever added.
    pub fn added(&self) -> u64 {
        self.added
    }

    /// Returns the total number of bytes sent.
    pub fn sent(&self) -> u64 {
        self.added - self.bytes as u64
    }

    /// Whether the next bytes must still be read from disk. The client is then not the cause of the delay.
    pub fn awaits_disk(&self) -> bool {
        self.work.is_some() || matches!(self.items.front(), Some(Item::Reading(_)))
    }

    /// Whether everything was sent.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty() && !self.needs_flush
    }

    /// Adds a response.
    pub fn push(&mut self, response: Response) {
        let len = response.len();
        self.needs_flush = true;
        self.bytes += len;
        self.added += len as u64;
        self.items.extend(response.pieces.into_iter().filter(|piece| !piece.is_empty()).map(Item::from));
    }

    /// Sends as much as the stream accepts. Ready when everything is sent.
    pub fn poll_send(&mut self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let sent = match self.items.front_mut() {
                None => return Pin::new(stream).poll_flush(cx).map_ok(|()| self.rest()),
                Some(Item::Bytes(_)) => ready!(self.poll_send_bytes(stream, cx))?,
                Some(Item::Reading(read)) => {
                    let bytes = ready!(read.poll(cx))?;
                    self.items[0] = Item::Bytes(bytes);
                    // Start the next read, so that the disk works while this piece is sent.
                    self.read_cold();
                    0
                }
                Some(Item::File(slice)) => {
                    let slice = slice.clone();
                    ready!(self.poll_send_file(&slice, stream, cx))?
                }
            };
            self.advance(sent);
        }
    }

    /// Releases the memory of the queue, so that an idle connection holds none.
    fn rest(&mut self) {
        self.needs_flush = false;
        if self.items.capacity() > 0 {
            self.items = VecDeque::new();
        }
    }

    fn poll_send_bytes(&self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let in_memory = self.items.iter().map_while(|item| match item {
            Item::Bytes(bytes) => Some(IoSlice::new(bytes)),
            Item::File(_) | Item::Reading(_) => None,
        });
        let slices: Vec<_> = in_memory.take(SLICES_MAX).collect();
        let sent = ready!(Pin::new(stream).poll_write_vectored(cx, &slices))?;
        Poll::Ready(if sent == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(sent) })
    }

    /// Sends a file slice. Slices that were written with direct I/O are read with direct I/O if memory is available. Other slices are sent
    /// from the page cache, after a blocking thread has loaded them.
    fn poll_send_file(
        &mut self,
        slice: &FileSlice,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if let Some(work) = &mut self.work {
            let done = ready!(work.as_mut().poll(cx));
            self.work = None;
            done?;
            self.warm_bytes = slice.len.min(STEP_BYTES);
        }
        if self.warm_bytes == 0 {
            let len = slice.len.min(STEP_BYTES);
            if self.read_cold() {
                return Poll::Ready(Ok(0));
            }
            if !warm::is_resident(slice.file.as_ref(), slice.position, len) {
                self.work = Some(Box::pin(load_into_cache(slice.clone(), len)));
                return self.poll_send_file(slice, stream, cx);
            }
            slice.observer.iter().for_each(|observer| observer.was_in_page_cache(len));
            self.warm_bytes = len;
        }
        let len = self.warm_bytes.min(slice.len);
        match ready!(stream.poll_send_file(cx, slice.file.as_ref(), slice.position, len)) {
            Some(Ok(0)) => Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            Some(sent) => Poll::Ready(sent),
            None => Poll::Ready(self.read_front(slice, len.min(COPY_BYTES))),
        }
    }

    /// Replaces the start of the first slice by its bytes, for streams and files that do not support `sendfile`. Returns 0, because nothing
    /// was sent yet.
    fn read_front(&mut self, slice: &FileSlice, len: usize) -> io::Result<usize> {
        let mut bytes = vec![0; len];
        let unreadable = |error: &io::Error| slice.observer.iter().for_each(|observer| observer.was_unreadable(error));
        let read = slice.file.read_at(&mut bytes, slice.position).inspect_err(unreadable)?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        bytes.truncate(read);
        self.warm_bytes -= read;
        self.replace(0, read, Item::Bytes(bytes.into()));
        Ok(0)
    }

    /// Starts direct reads of the first slice and the next one, as far as memory is available. Returns false if not even the first one was
    /// started.
    fn read_cold(&mut self) -> bool {
        let reading = |item: &Item| matches!(item, Item::Reading(_));
        let mut under_way = self.items.iter().take(LOOK_AHEAD).filter(|item| reading(item)).count();
        while under_way < READS_MAX {
            let next = self.items.iter().take(LOOK_AHEAD).position(|item| matches!(item, Item::File(_)));
            let Some(index) = next else { break };
            let Some(Item::File(slice)) = self.items.get(index) else { break };
            let Some(read) = ColdRead::start(slice) else { break };
            self.replace(index, read.len(), Item::Reading(read));
            under_way += 1;
        }
        !matches!(self.items.front(), Some(Item::File(_)))
    }

    /// Replaces the first bytes of a slice by another item.
    fn replace(&mut self, index: usize, len: usize, item: Item) {
        let Some(Item::File(slice)) = self.items.get_mut(index) else { return };
        slice.position += len as u64;
        slice.len -= len;
        if slice.len == 0 {
            self.items[index] = item;
        } else {
            self.items.insert(index, item);
        }
    }

    fn advance(&mut self, mut sent: usize) {
        self.bytes -= sent;
        while sent > 0 {
            let Some(front) = self.items.front_mut() else { return };
            let taken = sent.min(front.len());
            match front {
                Item::Bytes(bytes) => bytes.advance(taken),
                Item::File(slice) => {
                    slice.position += taken as u64;
                    slice.len -= taken;
                    self.warm_bytes = self.warm_bytes.saturating_sub(taken);
                }
                Item::Reading(_) => return,
            }
            if front.len() == 0 {
                self.items.pop_front();
            }
            sent -= taken;
        }
    }
}

/// Loads bytes into the page cache and reports the read.
async fn load_into_cache(slice: FileSlice, len: usize) -> io::Result<()> {
    let (begun, observer) = (Instant::now(), slice.observer.clone());
    let brought = warm::load_into_cache(slice, len).await;
    brought.inspect_err(|error| observer.iter().for_each(|observer| observer.was_unreadable(error)))?;
    observer.iter().for_each(|observer| observer.was_on_disk(len, begun.elapsed()));
    Ok(())
}
