//! The send queue of a connection.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use net::Stream;
use tokio::io::AsyncWrite;

use super::response::{Response, ResponsePart};

/// The most parts that one system call sends: `IOV_MAX` of Linux. A fetch of small batches has thousands of parts.
const SLICES_MAX: usize = 1024;
/// The size of a read from a file. The bytes stay in the CPU cache for their check and for the socket.
const READ_BYTES: usize = 128 * 1024;
/// After this many reads, the other tasks of the worker run.
const READS_MAX: usize = 4;
/// A connection with a full socket keeps only this much of a read.
/// It reads the rest again when the socket has taken these bytes.
const KEPT_BYTES: usize = 2 * 1024;

thread_local! {
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A read on a blocking thread. It returns the bytes and its duration.
type BlockingRead = BoxFuture<'static, io::Result<(Vec<u8>, Duration)>>;

/// The responses to send, in order. Uses no memory while empty.
#[derive(Default)]
pub struct Outbox {
    items: VecDeque<ResponsePart>,
    bytes: usize,
    /// The total number of bytes ever added.
    added: u64,
    /// Set while the next bytes of the first slice come from the disk.
    read: Option<BlockingRead>,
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
        self.read.is_some()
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
        self.items.extend(response.parts.into_iter().filter(|part| !part.is_empty()));
    }

    /// Sends as much as the stream accepts. Ready when everything is sent.
    ///
    /// Fails before the last byte of a file slice with a damaged batch. The connection must then end, so that the
    /// client discards the frame.
    pub fn poll_send(&mut self, stream: &mut Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut reads = 0;
        loop {
            match self.items.front() {
                None => return Pin::new(stream).poll_flush(cx).map_ok(|()| self.rest()),
                Some(ResponsePart::Bytes(_)) => {
                    let sent = ready!(self.poll_send_bytes(stream, cx))?;
                    self.advance(sent);
                }
                // Unlike a plain wake, this also lets the worker poll its sockets.
                Some(ResponsePart::File(_)) if reads == READS_MAX => ready!(pin!(tokio::task::yield_now()).poll(cx)),
                Some(ResponsePart::File(_)) => {
                    let mut buffer = BUFFER.take();
                    let sent = self.poll_send_file(&mut buffer, stream, cx);
                    BUFFER.set(buffer);
                    ready!(sent)?;
                    reads += 1;
                }
            }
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
            ResponsePart::Bytes(bytes) => Some(IoSlice::new(bytes)),
            ResponsePart::File(_) => None,
        });
        let slices: Vec<_> = in_memory.take(SLICES_MAX).collect();
        let sent = ready!(Pin::new(stream).poll_write_vectored(cx, &slices))?;
        Poll::Ready(if sent == 0 { Err(io::ErrorKind::WriteZero.into()) } else { Ok(sent) })
    }

    /// Reads, verifies and sends the next bytes of the first item, which is a file slice.
    fn poll_send_file(
        &mut self,
        buffer: &mut Vec<u8>,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(ResponsePart::File(slice)) = self.items.front_mut() else {
            unreachable!("the caller has seen a file slice")
        };
        let len = slice.len().min(READ_BYTES);
        buffer.resize(buffer.len().max(len), 0);
        let mut waited = Duration::ZERO;
        if self.read.is_some() || !slice.try_read(&mut buffer[..len]) {
            let read = ready!(self.read.get_or_insert_with(|| Box::pin(slice.clone().read(len))).as_mut().poll(cx));
            self.read = None;
            (*buffer, waited) = read?;
        }

        let chunk = &buffer[..len];
        let mut kept = Bytes::new();
        slice.pass_on(chunk, waited, || {
            let sent = if let Poll::Ready(sent) = Pin::new(stream).poll_write(cx, chunk) { sent? } else { 0 };
            self.bytes -= sent;
            kept = Bytes::copy_from_slice(&chunk[sent..len.min(sent + KEPT_BYTES)]);
            Ok(sent + kept.len())
        })?;

        self.items.pop_front_if(|first| first.is_empty());
        if !kept.is_empty() {
            self.items.push_front(ResponsePart::Bytes(kept));
        }
        Poll::Ready(Ok(()))
    }

    fn advance(&mut self, mut sent: usize) {
        self.bytes -= sent;
        while sent > 0 {
            let Some(ResponsePart::Bytes(bytes)) = self.items.front_mut() else { return };
            let taken = sent.min(bytes.len());
            bytes.advance(taken);
            self.items.pop_front_if(|first| first.is_empty());
            sent -= taken;
        }
    }
}
