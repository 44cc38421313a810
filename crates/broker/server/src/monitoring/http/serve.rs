//! The broker's HTTP listeners: their limits, their TLS, and what a request knows of its sender.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use net::Stream;
use net::http::{Busy, Connection, Lifetime, Limits, accept_all};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::exposure::ClientCertificate;
use crate::monitoring::inspection::{AcceptedLogin, HttpPeer};
use crate::network::ListenerTls;

/// The timeout for the TLS handshake, for the header of a request, and for an idle connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

fn limits(connections_max: usize) -> Limits {
    Limits {
        connections_max,
        header_timeout: HEADER_TIMEOUT,
        header_bytes_max: 16 * 1024,
        headers_max: 64,
        stall_timeout_ms: Some(30_000),
        lifetime: Some(Lifetime { duration: Duration::from_secs(60), last_response_timeout: Duration::from_secs(120) }),
    }
}

/// A running HTTP listener. Dropping it stops the server.
pub(crate) struct HttpListener {
    address: SocketAddr,
    task: JoinHandle<()>,
}

/// The state that all connections share.
struct Site {
    routes: TowerToHyperService<Router>,
    tls: Option<Arc<ListenerTls>>,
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
        let site = Arc::new(Site { routes: TowerToHyperService::new(router), tls });
        let serve = move |stream: Stream, connection: Connection| Arc::clone(&site).serve(stream, connection);
        HttpListener { address, task: tokio::spawn(accept_all(listener, limits(connections_max), serve)) }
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

impl Site {
    async fn serve(self: Arc<Self>, stream: Stream, connection: Connection) {
        let Some((stream, certificate)) = self.open(stream).await else { return };
        let peer = HttpPeer { address: connection.address, uses_tls: self.tls.is_some() };
        let login = AcceptedLogin::default();

        let served = connection.clone().serve(stream, move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer);
            request.extensions_mut().insert(login.clone());
            request.extensions_mut().insert(certificate.clone());
            Arc::clone(&self).respond(request, connection.begin_request())
        });
        if let Err(error) = served.await {
            tracing::debug!(%error, "an HTTP connection ended");
        }
    }

    /// Returns `None` if the TLS handshake fails.
    async fn open(&self, stream: Stream) -> Option<(Stream, ClientCertificate)> {
        let Some(tls) = &self.tls else { return Some((stream, ClientCertificate(None))) };
        let accepted = timeout(HEADER_TIMEOUT, tls.accept_http(stream)).await.ok()??;
        Some((accepted.stream, ClientCertificate(accepted.principal)))
    }

    async fn respond(self: Arc<Self>, request: Request<Incoming>, busy: Busy) -> Response {
        let Ok(response) = self.routes.call(request).await;
        holding(response, busy)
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
