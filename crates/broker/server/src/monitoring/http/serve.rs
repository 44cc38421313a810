//! An HTTP server with limits on its resources.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use host::threads::Mutex;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use net::Stream;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};

use super::connections::{Busy, Connections, Stage};
use super::exposure::ClientCertificate;
use crate::monitoring::inspection::{AcceptedLogin, HttpPeer};
use crate::network::ListenerTls;
use crate::node::Retry;

/// The timeout for the TLS handshake, for the header of a request, and for an idle connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time, a connection closes as soon as its response is complete.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for that last response.
const LAST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The kernel closes a connection whose client accepts no bytes for this time, in milliseconds.
const STALL_TIMEOUT_MS: u32 = 30_000;
/// The largest header of a request, in bytes.
const HEADER_BYTES_MAX: usize = 16 * 1024;
const HEADERS_MAX: usize = 64;
/// The pause after a failed accept. Usually the process has no free file descriptors, and some are released soon.
const ACCEPT_RETRY: Retry = Retry::after(Duration::from_millis(50));
/// The interval at which a new connection checks for room.
const ROOM_PAUSE: Duration = Duration::from_millis(5);

/// A running HTTP listener. Dropping it stops the server.
pub(crate) struct HttpListener {
    address: SocketAddr,
    task: JoinHandle<()>,
}

/// The state that all connections share.
struct Site {
    routes: TowerToHyperService<Router>,
    tls: Option<Arc<ListenerTls>>,
    /// Whether a new connection waits for room. Connections then close after their response.
    is_crowded: AtomicBool,
}

impl HttpListener {
    /// Starts serving on a bound listener.
    pub(crate) fn start(
        listener: TcpListener,
        address: SocketAddr,
        router: Router,
        tls: Option<Arc<ListenerTls>>,
        connections_max: usize,
    ) -> HttpListener {
        let site = Site { routes: TowerToHyperService::new(router), tls, is_crowded: AtomicBool::new(false) };
        HttpListener { address, task: tokio::spawn(accept_all(listener, Arc::new(site), connections_max)) }
    }

    /// Returns the bound address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for HttpListener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept_all(listener: TcpListener, site: Arc<Site>, connections_max: usize) {
    let mut served = JoinSet::new();
    let mut connections = Connections::default();
    loop {
        let Ok((stream, address)) = listener.accept().await else {
            ACCEPT_RETRY.wait().await;
            continue;
        };
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        while served.try_join_next().is_some() {}
        while !connections.make_room(connections_max) {
            site.is_crowded.store(true, Ordering::Relaxed);
            let _ = timeout(ROOM_PAUSE, served.join_next()).await;
        }
        site.is_crowded.store(false, Ordering::Relaxed);
        let stage = Arc::new(Mutex::new(Stage::New(Instant::now())));
        let end = served.spawn(serve(stream, address, Arc::clone(&site), Arc::clone(&stage)));
        connections.add(stage, end);
    }
}

async fn serve(socket: TcpStream, address: SocketAddr, site: Arc<Site>, stage: Arc<Mutex<Stage>>) {
    let Some((stream, certificate)) = site.open(socket).await else { return };
    let peer = HttpPeer { address, uses_tls: site.tls.is_some() };
    let login = AcceptedLogin::default();
    let service = service_fn(|mut request: Request<Incoming>| {
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(login.clone());
        request.extensions_mut().insert(certificate.clone());
        Arc::clone(&site).respond(request, Busy::begin(&stage))
    });
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .max_headers(HEADERS_MAX)
            .max_buf_size(HEADER_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service)
    );
    let mut ended = timeout(CONNECTION_TIMEOUT, connection.as_mut()).await;
    if ended.is_err() {
        connection.as_mut().graceful_shutdown();
        ended = timeout(LAST_RESPONSE_TIMEOUT, connection).await;
    }
    if let Ok(Err(error)) = ended {
        tracing::debug!(%error, "an HTTP connection ended");
    }
}

impl Site {
    /// Returns `None` if the TLS handshake fails.
    async fn open(&self, socket: TcpStream) -> Option<(Stream, ClientCertificate)> {
        // A streamed page has many small writes.
        let _ = socket.set_nodelay(true);
        host::os::close_when_stalled(&socket, STALL_TIMEOUT_MS);
        let Some(tls) = &self.tls else { return Some((Stream::Tcp(socket), ClientCertificate(None))) };
        let accepted = timeout(HEADER_TIMEOUT, tls.accept_http(Stream::Tcp(socket))).await.ok()??;
        Some((accepted.stream, ClientCertificate(accepted.principal)))
    }

    async fn respond(self: Arc<Self>, request: Request<Incoming>, busy: Busy) -> Result<Response, Infallible> {
        let mut response = self.routes.call(request).await?;
        if self.is_crowded.load(Ordering::Relaxed) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(holding(response, busy))
    }
}

/// Keeps a guard until the body of a response is complete or abandoned.
pub(super) fn holding(response: Response, guard: impl Send + 'static) -> Response {
    // Unlike the other adapters, `map_err` keeps the length of the body.
    response.map(|body| {
        Body::new(body.map_err(move |error| {
            let _held = &guard;
            error
        }))
    })
}
