//! The connections of a simulated network.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

use super::{Route, SimulatedHost};

/// The bytes of one direction that the receiver has not read yet. If there are more, the sender waits.
const UNREAD_BYTES_MAX: usize = 64 * 1024;

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    /// The written bytes and the times of their arrival.
    packets: VecDeque<(Duration, Bytes)>,
    unread_bytes: usize,
    /// When the receiver learns that no more bytes follow.
    ends_at: Option<Duration>,
    /// Whether the sender has closed both directions.
    is_closed: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    /// Returns when the receiver can read next: bytes, or the end.
    fn next_arrival(&self) -> Option<Duration> {
        self.packets.front().map(|(at, _)| *at).or(self.ends_at)
    }

    /// Adds bytes that arrive at a time, but not before earlier ones.
    fn push(&mut self, at: Duration, bytes: &[u8]) {
        let at = self.packets.back().map_or(at, |(last, _)| at.max(*last));
        self.packets.push_back((at, Bytes::copy_from_slice(bytes)));
        self.unread_bytes += bytes.len();
        wake(&mut self.reader);
    }

    fn end(&mut self, at: Duration, is_closed: bool) {
        self.ends_at.get_or_insert(at);
        self.is_closed |= is_closed;
        wake(&mut self.reader);
    }

    /// Moves bytes of the first packet to the buffer. There is none at the end of the stream.
    fn read(&mut self, buf: &mut ReadBuf<'_>) {
        let Some((_, packet)) = self.packets.front_mut() else { return };
        let taken = packet.len().min(buf.remaining());
        buf.put_slice(&packet[..taken]);
        packet.advance(taken);
        if packet.is_empty() {
            self.packets.pop_front();
        }
        self.unread_bytes -= taken;
        wake(&mut self.writer);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// A timer that exists only while something is under way.
#[derive(Default)]
pub(super) struct Timer(Option<Pin<Box<Sleep>>>);

impl Timer {
    /// Ready at a time on the clock of the current runtime.
    pub(super) fn poll_until(&mut self, at: Instant, cx: &mut Context<'_>) -> Poll<()> {
        let sleep = self.0.get_or_insert_with(|| Box::pin(sleep_until(at)));
        if sleep.deadline() != at {
            sleep.as_mut().reset(at);
        }
        sleep.as_mut().poll(cx)
    }
}

/// Closes one end of a connection from outside its process.
pub(super) struct Closer {
    incoming: Weak<Mutex<Pipe>>,
    outgoing: Weak<Mutex<Pipe>>,
}

impl Closer {
    pub(super) fn is_connected(&self) -> bool {
        self.outgoing.strong_count() > 0
    }

    pub(super) fn close(&self, at: Duration) {
        if let (Some(incoming), Some(outgoing)) = (self.incoming.upgrade(), self.outgoing.upgrade()) {
            outgoing.lock().end(at, true);
            wake(&mut incoming.lock().writer);
        }
    }
}

/// One end of a connection.
pub(super) struct Endpoint {
    host: SimulatedHost,
    /// From this host to its peer.
    route: Route,
    incoming: Arc<Mutex<Pipe>>,
    outgoing: Arc<Mutex<Pipe>>,
    read_timer: Timer,
    write_timer: Timer,
}

impl Endpoint {
    /// Creates a connection between two hosts.
    pub(super) fn pair(near: &SimulatedHost, far: &SimulatedHost) -> (Endpoint, Endpoint) {
        let there = Arc::default();
        let back = Arc::default();
        let end = |host: &SimulatedHost, peer: &SimulatedHost, incoming: &Arc<_>, outgoing: &Arc<_>| Endpoint {
            host: host.clone(),
            route: (host.address, peer.address),
            incoming: Arc::clone(incoming),
            outgoing: Arc::clone(outgoing),
            read_timer: Timer::default(),
            write_timer: Timer::default(),
        };
        (end(near, far, &back, &there), end(far, near, &there, &back))
    }

    pub(super) fn closer(&self) -> Closer {
        Closer { incoming: Arc::downgrade(&self.incoming), outgoing: Arc::downgrade(&self.outgoing) }
    }

    fn poll_arrival(&mut self, at: Duration, is_read: bool, cx: &mut Context<'_>) -> Poll<()> {
        let timer = if is_read { &mut self.read_timer } else { &mut self.write_timer };
        self.host.poll_arrival((self.route.1, self.route.0), at, timer, cx)
    }

    /// Ready when this host knows that the peer has closed the connection.
    fn poll_closed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let incoming = self.incoming.lock();
        let ends_at = if incoming.is_closed { incoming.ends_at } else { None };
        drop(incoming);

        let Some(at) = ends_at else { return Poll::Pending };
        self.poll_arrival(at, false, cx)
    }

    /// Tells the peer that no more bytes follow.
    fn end(&self, is_closed: bool) {
        let mut outgoing = self.outgoing.lock();
        if !outgoing.is_closed {
            outgoing.end(self.host.network.send(self.route, 0, self.host.now()), is_closed);
        }
    }
}

impl AsyncRead for Endpoint {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut incoming = self.incoming.lock();
        incoming.reader = Some(cx.waker().clone());
        let next = incoming.next_arrival();
        drop(incoming);

        let Some(at) = next else { return Poll::Pending };
        ready!(self.poll_arrival(at, true, cx));
        self.incoming.lock().read(buf);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Endpoint {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let mut outgoing = self.outgoing.lock();
        outgoing.writer = Some(cx.waker().clone());
        let written = buf.len().min(UNREAD_BYTES_MAX - outgoing.unread_bytes);
        drop(outgoing);

        if self.poll_closed(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if buf.is_empty() {
            return Poll::Ready(Ok(0));
        }
        if written == 0 {
            return Poll::Pending;
        }

        let at = self.host.network.send(self.route, written, self.host.now());
        self.outgoing.lock().push(at, &buf[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end(false);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.end(true);
        // The peer may wait until this host reads.
        wake(&mut self.incoming.lock().writer);
    }
}
