//! The operations of a network: binding listeners and opening connections.

use std::fmt::Debug;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use futures::future::BoxFuture;
use rustix::net::sockopt::set_ipv6_v6only;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;

use crate::Stream;
use crate::names::look_up;

/// The socket options of a listener.
#[derive(Clone, Copy, Debug, Default)]
pub struct SocketOptions {
    /// `socket.send.buffer.bytes`. None for the kernel's default.
    pub send_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`. None for the kernel's default.
    pub receive_bytes: Option<usize>,
    /// `socket.listen.backlog.size`.
    pub backlog: u32,
}

impl SocketOptions {
    /// The options of each HTTP listener.
    pub const HTTP: SocketOptions = SocketOptions { send_bytes: None, receive_bytes: None, backlog: 1024 };
}

/// A network as one host sees it.
pub trait Sockets: Debug + Send + Sync {
    /// Binds a listener. An empty host selects all interfaces, and port 0 selects a free port.
    fn bind<'a>(&'a self, host: &'a str, port: u16, options: SocketOptions) -> BoxFuture<'a, io::Result<Acceptor>>;

    /// Connects to `host:port`.
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Stream>>;

    /// Returns the addresses of `host:port`.
    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;
}

/// The TCP stack of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpSockets;

impl Sockets for TcpSockets {
    fn bind<'a>(&'a self, host: &'a str, port: u16, options: SocketOptions) -> BoxFuture<'a, io::Result<Acceptor>> {
        Box::pin(async move { listen(host, port, options).await.map(Acceptor::Tcp) })
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let tcp = TcpStream::connect(look_up(address).await?.as_slice()).await?;
            // Requests are written as a whole, so Nagle's algorithm would only delay them.
            tcp.set_nodelay(true)?;
            Ok(Stream::Tcp(tcp))
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(look_up(address))
    }
}

/// Binds a TCP listener. As in Java, an empty host and `0.0.0.0` select all interfaces, with IPv4 and IPv6.
///
/// # Errors
/// If the host has no address on this machine, or the port is not available.
pub async fn listen(host: &str, port: u16, options: SocketOptions) -> io::Result<TcpListener> {
    host::os::refuse_shared_port(host, port)?;
    if matches!(host, "" | "0.0.0.0") {
        // A kernel can lack IPv6.
        return match TcpSocket::new_v6() {
            Ok(socket) if set_ipv6_v6only(&socket, false).is_ok() => {
                bind(socket, (Ipv6Addr::UNSPECIFIED, port).into(), options)
            }
            _ => bind(TcpSocket::new_v4()?, (Ipv4Addr::UNSPECIFIED, port).into(), options),
        };
    }

    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for address in tokio::net::lookup_host((host, port)).await? {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        match socket.and_then(|socket| bind(socket, address, options)) {
            // `localhost` can name ::1 on a machine without IPv6.
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => failure = error,
            result => return result,
        }
    }
    Err(failure)
}

fn bind(socket: TcpSocket, wanted: SocketAddr, options: SocketOptions) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    let size = |bytes: usize| u32::try_from(bytes).unwrap_or(u32::MAX);
    if let Some(bytes) = options.send_bytes {
        socket.set_send_buffer_size(size(bytes))?;
    }
    if let Some(bytes) = options.receive_bytes {
        socket.set_recv_buffer_size(size(bytes))?;
    }

    socket.bind(wanted)?;
    socket.listen(options.backlog)
}

/// Accepts the connections of a listener.
#[derive(Debug)]
pub enum Acceptor {
    /// A bound TCP socket.
    Tcp(TcpListener),
    /// Simulated streams, each with its peer address.
    Simulated {
        /// The address that the listener reports.
        address: SocketAddr,
        /// New streams.
        streams: mpsc::Receiver<(Stream, SocketAddr)>,
    },
}

impl Acceptor {
    /// Waits for the next stream. None if no more will arrive.
    pub async fn accept(&mut self) -> Option<io::Result<(Stream, SocketAddr)>> {
        match self {
            Acceptor::Tcp(listener) => Some(listener.accept().await.and_then(|(tcp, peer)| {
                host::check_spare_descriptors(&tcp)?;
                // Responses are written as a whole, so Nagle's algorithm would only delay them.
                let _ = tcp.set_nodelay(true);
                // Keepalive detects clients that disappeared without closing the connection.
                let _ = rustix::net::sockopt::set_socket_keepalive(&tcp, true);
                // A socket for both families reports an IPv4 client as `::ffff:a.b.c.d`.
                Ok((Stream::Tcp(tcp), SocketAddr::new(peer.ip().to_canonical(), peer.port())))
            })),
            Acceptor::Simulated { streams, .. } => streams.recv().await.map(Ok),
        }
    }

    /// Returns the bound address. Port 0 is replaced by the real port.
    ///
    /// # Errors
    /// The error of `getsockname`. A simulated listener cannot fail.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match self {
            Acceptor::Tcp(listener) => listener.local_addr(),
            Acceptor::Simulated { address, .. } => Ok(*address),
        }
    }
}
