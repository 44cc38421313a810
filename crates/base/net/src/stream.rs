//! The byte streams of connections: TCP, TLS, or a simulated stream.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// A stream other than TCP.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

/// The stream of a connection.
pub enum Stream {
    /// A TCP stream. A separate variant avoids virtual calls.
    Tcp(TcpStream),
    /// A simulated stream.
    Simulated(Box<dyn Duplex>),
    /// TLS on another stream. It can hold written bytes back until it is flushed.
    Tls(Box<dyn Duplex>),
}

/// The receiving direction of a stream.
pub enum ReadHalf {
    /// Of a TCP stream.
    Tcp(OwnedReadHalf),
    /// Of a simulated stream.
    Simulated(tokio::io::ReadHalf<Box<dyn Duplex>>),
    /// Of a TLS stream.
    Tls(tokio::io::ReadHalf<Box<dyn Duplex>>),
}

/// The sending direction of a stream. Dropping it closes this direction of a TCP stream.
pub enum WriteHalf {
    /// Of a TCP stream.
    Tcp(OwnedWriteHalf),
    /// Of a simulated stream.
    Simulated(tokio::io::WriteHalf<Box<dyn Duplex>>),
    /// Of a TLS stream.
    Tls(tokio::io::WriteHalf<Box<dyn Duplex>>),
}

/// Calls a method of the stream in any variant.
macro_rules! forward {
    ($half:expr, $method:ident($($argument:expr),*)) => {
        match $half.get_mut() {
            Self::Tcp(tcp) => Pin::new(tcp).$method($($argument),*),
            Self::Simulated(duplex) | Self::Tls(duplex) => Pin::new(duplex).$method($($argument),*),
        }
    };
}

macro_rules! forward_reads {
    ($half:ident) => {
        impl AsyncRead for $half {
            fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
                forward!(self, poll_read(cx, buf))
            }
        }
    };
}

macro_rules! forward_writes {
    ($half:ident) => {
        impl AsyncWrite for $half {
            fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
                forward!(self, poll_write(cx, buf))
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                forward!(self, poll_write_vectored(cx, slices))
            }

            fn is_write_vectored(&self) -> bool {
                match self {
                    Self::Tcp(tcp) => tcp.is_write_vectored(),
                    Self::Simulated(duplex) | Self::Tls(duplex) => duplex.is_write_vectored(),
                }
            }

            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                forward!(self, poll_flush(cx))
            }

            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                forward!(self, poll_shutdown(cx))
            }
        }
    };
}

forward_reads!(Stream);
forward_reads!(ReadHalf);
forward_writes!(Stream);
forward_writes!(WriteHalf);

impl Stream {
    /// Splits the stream, so that two tasks can use it. The halves of a TCP stream share no lock.
    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            Stream::Tcp(tcp) => {
                let (read, write) = tcp.into_split();
                (ReadHalf::Tcp(read), WriteHalf::Tcp(write))
            }
            Stream::Simulated(duplex) => {
                let (read, write) = tokio::io::split(duplex);
                (ReadHalf::Simulated(read), WriteHalf::Simulated(write))
            }
            Stream::Tls(duplex) => {
                let (read, write) = tokio::io::split(duplex);
                (ReadHalf::Tls(read), WriteHalf::Tls(write))
            }
        }
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stream::Tcp(tcp) => tcp.fmt(formatter),
            Stream::Simulated(_) => formatter.write_str("Simulated"),
            Stream::Tls(_) => formatter.write_str("Tls"),
        }
    }
}
