//! A TLS session on a stream.
//!
//! rustls asks for 4 KiB at a time. This stream reads larger chunks from the socket, into a buffer that all connections
//! of a thread share.

use std::cell::RefCell;
use std::io::{self, BufRead, IoSlice, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use net::Stream;
use rustls::Connection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::failure::Failure;

/// The size of a full record, with header and tag.
const RECORD_BYTES: usize = 16 * 1024 + 32;
/// The most bytes of one read from the socket.
const READ_BYTES_MAX: usize = 256 * 1024;
/// The most bytes that are encrypted for one write. A connection holds them while its socket is full.
const WRITE_BYTES_MAX: usize = 128 * 1024;

thread_local! {
    static RECEIVED: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BYTES_MAX].into());
}

/// Encrypts a stream. Written bytes can stay in its buffer until the next write or flush.
pub(crate) struct TlsStream {
    socket: Stream,
    pub(crate) session: Connection,
    /// Bytes from the socket that the session has not seen yet, because the reader had no space for more.
    unprocessed: Vec<u8>,
}

impl TlsStream {
    /// `received` are bytes that were already read from the socket.
    pub(crate) fn new(socket: Stream, session: impl Into<Connection>, received: Vec<u8>) -> Box<TlsStream> {
        let mut session = session.into();
        session.set_buffer_limit(Some(WRITE_BYTES_MAX));
        Box::new(TlsStream { socket, session, unprocessed: received })
    }

    pub(crate) fn into_socket(self) -> Stream {
        self.socket
    }

    pub(crate) async fn handshake(&mut self) -> io::Result<()> {
        std::future::poll_fn(|cx| self.poll_handshake(cx)).await
    }

    fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            // Both sides can send at the same time, so a full socket must not stop the reads.
            let sent = self.poll_send(cx)?;
            if !self.session.is_handshaking() {
                return sent.map(Ok);
            }
            if !ready!(self.poll_receive(cx, &mut ReadBuf::new(&mut [])))? {
                let message = "the peer closed the connection during the TLS handshake. Check that both sides use TLS on this port";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, message)));
            }
        }
    }

    /// Passes received bytes to the session, and their plaintext to `plain`. Returns false at the end of the stream.
    fn poll_receive(&mut self, cx: &mut Context<'_>, plain: &mut ReadBuf<'_>) -> Poll<io::Result<bool>> {
        if !self.unprocessed.is_empty() {
            let received = std::mem::take(&mut self.unprocessed);
            return Poll::Ready(self.process(cx, &received, plain));
        }

        RECEIVED.with_borrow_mut(|buffer| {
            let mut received = ReadBuf::new(&mut buffer[..plain.remaining().clamp(RECORD_BYTES, READ_BYTES_MAX)]);
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut received))?;
            Poll::Ready(self.process(cx, received.filled(), plain))
        })
    }

    /// Decrypts until `plain` is full, and keeps the other bytes. Returns false at the end of the stream.
    fn process(&mut self, cx: &mut Context<'_>, mut received: &[u8], plain: &mut ReadBuf<'_>) -> io::Result<bool> {
        loop {
            // Frames have lengths, so a stream that ends without close_notify cannot truncate a message unnoticed.
            if received.is_empty() || self.session.read_tls(&mut received)? == 0 {
                return Ok(false);
            }
            if let Err(error) = self.session.process_new_packets() {
                // The alert tells the peer the reason.
                let _ = self.poll_send(cx);
                return Err(Failure::from(error).into());
            }

            self.take_plaintext(plain);
            if received.is_empty() || plain.remaining() == 0 {
                self.unprocessed = received.to_vec();
                return Ok(true);
            }
        }
    }

    /// Moves decrypted bytes to `plain`. Returns false if the peer has closed the session and everything was read.
    fn take_plaintext(&mut self, plain: &mut ReadBuf<'_>) -> bool {
        let mut reader = self.session.reader();
        while plain.remaining() > 0 {
            let Ok(chunk) = reader.fill_buf() else { break };
            if chunk.is_empty() {
                return false;
            }
            let len = chunk.len().min(plain.remaining());
            plain.put_slice(&chunk[..len]);
            reader.consume(len);
        }
        true
    }

    /// Ready when the socket has accepted all encrypted bytes.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.session.wants_write() {
            match self.session.write_tls(&mut SocketWriter { socket: &mut self.socket, cx }) {
                Ok(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Poll::Pending,
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, plain: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        let before = plain.filled().len();
        loop {
            let is_open = stream.take_plaintext(plain);
            let is_served = plain.filled().len() > before || plain.remaining() == 0;
            if !is_open || is_served {
                break;
            }
            if !ready!(stream.poll_receive(cx, plain))? {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let stream = self.get_mut();
        ready!(stream.poll_send(cx))?;

        // rustls visits all slices for each record, so it gets only those that fit.
        let starts = slices.iter().scan(0, |start, slice| Some(std::mem::replace(start, *start + slice.len())));
        let fitting = starts.take_while(|start| *start < WRITE_BYTES_MAX).count();
        let written = stream.session.writer().write_vectored(&slices[..fitting])?;

        // Bytes that the socket does not accept now stay in the session, until the next write or flush.
        let _pending = stream.poll_send(cx)?;
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        self.session.send_close_notify();
        // A peer that does not read must not delay the end.
        let _ = self.poll_send(cx);
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

/// Lets rustls write to an asynchronous socket. `WouldBlock` stands for `Pending`.
struct SocketWriter<'a, 'b> {
    socket: &'a mut Stream,
    cx: &'a mut Context<'b>,
}

impl Write for SocketWriter<'_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match Pin::new(&mut *self.socket).poll_write_vectored(self.cx, slices) {
            Poll::Ready(written) => written,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
