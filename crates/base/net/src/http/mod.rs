//! An HTTP/1 server with limits on its resources, for the broker and the lake.
//!
//! [`accept_all`] starts a task for each connection. The task performs its TLS handshake, if any, and then calls
//! [`Connection::serve`]. A handler reads its request with [`read_body`].

mod body;
mod connections;

use std::convert::Infallible;
use std::error::Error;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use host::threads::Mutex;
use hyper::body::{Body, Incoming};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

pub use self::body::{join_chunks, limited_chunks, read_body};
pub use self::connections::Busy;
use self::connections::{Connections, Stage};
use crate::Stream;

/// The pause after a failed accept. Usually the process has no free file descriptors, and some are released soon.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The interval at which a new connection checks for room.
const ROOM_PAUSE: Duration = Duration::from_millis(5);

/// The limits of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// At this number, a new connection replaces one without a current request, or waits if there is none.
    pub connections_max: usize,
    /// The timeout for the header of a request, and for an idle connection.
    pub header_timeout: Duration,
    /// The largest header of a request, in bytes. It must be at least 8,192.
    pub header_bytes_max: usize,
    /// The largest number of fields in a header.
    pub headers_max: usize,
    /// The kernel closes a connection whose client accepts no bytes for this time. `None` for the kernel's default.
    pub stall_timeout_ms: Option<u32>,
    /// `None` if a connection can stay open for as long as it sends requests.
    pub lifetime: Option<Lifetime>,
}

/// How long a connection can stay open.
#[derive(Clone, Copy, Debug)]
pub struct Lifetime {
    /// After this time, a connection closes as soon as its response is complete.
    pub duration: Duration,
    /// The time for that last response.
    pub last_response_timeout: Duration,
}

/// A connection's place in the table of its listener.
#[derive(Clone)]
pub struct Connection {
    /// The client's address. An IPv4 client has an IPv4 address, also on an IPv6 socket.
    pub address: SocketAddr,
    limits: Limits,
    stage: Arc<Mutex<Stage>>,
    /// Whether a new connection waits for room. Connections then close after their response.
    is_crowded: Arc<AtomicBool>,
}

/// Accepts connections, and runs `serve` in a task for each. Never returns. Dropping the future closes all connections.
pub async fn accept_all<F>(listener: TcpListener, limits: Limits, serve: impl Fn(Stream, Connection) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let is_crowded = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::<()>::new();
    let mut connections = Connections::default();
    loop {
        let Ok((socket, address)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Err(error) = host::check_spare_descriptors(&socket) {
            host::report_lack_of_descriptors(&error);
            continue;
        }

        while tasks.try_join_next().is_some() {}
        while !connections.make_room(limits.connections_max) {
            is_crowded.store(true, Ordering::Relaxed);
            let _ = timeout(ROOM_PAUSE, tasks.join_next()).await;
        }
        is_crowded.store(false, Ordering::Relaxed);

        // A streamed page has many small writes.
        let _ = socket.set_nodelay(true);
        if let Some(timeout_ms) = limits.stall_timeout_ms {
            host::os::close_when_stalled(&socket, timeout_ms);
        }

        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let stage = Arc::new(Mutex::new(Stage::New(Instant::now())));
        let connection = Connection { address, limits, stage: Arc::clone(&stage), is_crowded: Arc::clone(&is_crowded) };
        let end = tasks.spawn(serve(Stream::Tcp(socket), connection));
        connections.add(stage, end);
    }
}

impl Connection {
    /// Protects the connection from being replaced, until the result is dropped.
    pub fn begin_request(&self) -> Busy {
        Busy::begin(&self.stage)
    }

    /// Answers requests until the connection closes, or its lifetime ends.
    ///
    /// # Errors
    /// The connection fails, or a header is invalid, too large or too slow.
    pub fn serve<R, F, B>(self, stream: Stream, respond: R) -> impl Future<Output = hyper::Result<()>> + Send
    where
        R: Fn(Request<Incoming>) -> F + Send + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Error + Send + Sync + 'static,
    {
        let Connection { limits, is_crowded, .. } = self;
        let service =
            service_fn(move |request: Request<Incoming>| closing_if_crowded(respond(request), Arc::clone(&is_crowded)));
        let exchange = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.header_timeout)
            .max_headers(limits.headers_max)
            .max_buf_size(limits.header_bytes_max)
            .serve_connection(TokioIo::new(stream), service);

        async move {
            let mut exchange = pin!(exchange);
            let Some(lifetime) = limits.lifetime else { return exchange.await };
            if let Ok(ended) = timeout(lifetime.duration, exchange.as_mut()).await {
                return ended;
            }

            exchange.as_mut().graceful_shutdown();
            timeout(lifetime.last_response_timeout, exchange).await.unwrap_or(Ok(()))
        }
    }
}

async fn closing_if_crowded<B>(
    response: impl Future<Output = Response<B>>,
    is_crowded: Arc<AtomicBool>,
) -> Result<Response<B>, Infallible> {
    let mut response = response.await;
    if is_crowded.load(Ordering::Relaxed) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_new_connection_waits_while_all_others_are_busy() {
        let limits = Limits {
            connections_max: 1,
            header_timeout: Duration::from_secs(60),
            header_bytes_max: 8192,
            headers_max: 8,
            stall_timeout_ms: None,
            lifetime: None,
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, mut admitted) = mpsc::unbounded_channel();
        tokio::spawn(accept_all(listener, limits, move |_: Stream, connection: Connection| {
            assert!(sender.send((connection.begin_request(), connection)).is_ok());
            std::future::pending::<()>()
        }));

        let _first = TcpStream::connect(address).await.unwrap();
        let (busy, first) = admitted.recv().await.unwrap();
        let second = TcpStream::connect(address).await.unwrap();
        while !first.is_crowded.load(Ordering::Relaxed) {
            sleep(ROOM_PAUSE).await;
        }
        assert!(admitted.is_empty());

        drop(busy);
        let (_, connection) = admitted.recv().await.unwrap();
        assert_eq!(connection.address, second.local_addr().unwrap());
    }
}
