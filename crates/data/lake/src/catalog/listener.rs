//! The connections of the catalog and of the metrics, with their limits and their TLS.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::{ConfigError, Properties};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use net::Stream;
use net::http::{Connection, Limits, accept_all, read_body};
use parking_lot::Mutex;
use tls::{Acceptor, Handshakes, Settings};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::logins::Logins;
use super::tokens::Tokens;
use super::{Call, monitoring};
use crate::topics::Workers;

pub const JSON: &str = "application/json";
/// The catalog closes a connection that sends no complete request for this long.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// The limit for the head of a request, and for its body.
const PART_BYTES_MAX: usize = 64 << 10;
const LIMITS: Limits = Limits {
    connections_max: 512,
    header_timeout: IDLE_MAX,
    header_bytes_max: PART_BYTES_MAX,
    headers_max: 100,
    stall_timeout_ms: None,
    lifetime: None,
};
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

pub type Reply = Response<Full<Bytes>>;

/// What a port serves besides the metrics and the health checks.
#[derive(Clone)]
pub enum Service {
    OnlyMonitoring,
    /// Only for a loopback address.
    OpenCatalog,
    SecuredCatalog(Arc<Tls>, Arc<Logins>),
}

pub struct Tls {
    acceptor: Mutex<Arc<Acceptor>>,
    handshakes: Handshakes,
    /// By default, their key derives from the key of the certificate.
    pub tokens: Arc<Mutex<Tokens>>,
}

impl Tls {
    /// Reads the `ssl.*` settings. A task reads their files again, for renewed certificates.
    pub fn start(properties: Properties) -> Result<Arc<Tls>, Box<dyn Error>> {
        let acceptor = Acceptor::load(&read_files(&properties)?)?;
        let tokens = Arc::new(Mutex::new(Tokens::new(&properties, acceptor.secret())?));
        let tls = Arc::new(Tls { acceptor: Mutex::new(Arc::new(acceptor)), handshakes: Handshakes::start()?, tokens });

        let renewed = tls.clone();
        tokio::spawn(async move {
            loop {
                sleep(RENEWAL_INTERVAL).await;
                if let Err(error) = tokio::task::block_in_place(|| renewed.renew(&properties)) {
                    warn!("the catalog keeps its previous certificate: {error}");
                }
            }
        });
        Ok(tls)
    }

    fn renew(&self, properties: &Properties) -> Result<(), ConfigError> {
        let settings = read_files(properties)?;
        let new = Acceptor::load(&settings)?;

        let mut current = self.acceptor.lock();
        current.check_replacement(&new, &settings)?;
        self.tokens.lock().follow(new.secret());
        *current = Arc::new(new);
        Ok(())
    }
}

fn read_files(properties: &Properties) -> Result<Settings, ConfigError> {
    Settings::read(|key| properties.get(key).map(str::to_owned))
}

pub async fn bind(address: SocketAddr, flag: &str) -> Result<TcpListener, String> {
    let explain = |error: std::io::Error| format!("cannot listen on {address}: {error}. Set another port with {flag}");
    net::listen(&address.ip().to_string(), address.port(), net::SocketOptions::HTTP).await.map_err(explain)
}

/// Accepts connections. Never returns.
pub async fn serve(listener: TcpListener, service: Service, workers: Arc<Workers>) {
    let site = Arc::new(Site { service, workers });
    let serve = move |stream: Stream, connection: Connection| Arc::clone(&site).serve(stream, connection);
    accept_all(listener, LIMITS, serve).await;
}

/// The state that all connections share.
struct Site {
    service: Service,
    workers: Arc<Workers>,
}

impl Site {
    async fn serve(self: Arc<Self>, mut stream: Stream, connection: Connection) {
        if let Service::SecuredCatalog(tls, _) = &self.service {
            let acceptor = tls.acceptor.lock().clone();
            let Ok(Ok(Some(accepted))) = timeout(IDLE_MAX, acceptor.accept(stream, &tls.handshakes)).await else {
                return;
            };
            stream = accepted.stream;
        }

        let served = connection
            .clone()
            .serve(stream, move |request: Request<Incoming>| Arc::clone(&self).respond(request, connection.clone()));
        let _ = served.await;
    }

    async fn respond(self: Arc<Self>, request: Request<Incoming>, connection: Connection) -> Reply {
        let (head, body) = request.into_parts();
        // The connection still counts as idle, so slow bodies keep nobody out.
        let Ok(body) = read_body(body, PART_BYTES_MAX, IDLE_MAX).await else {
            return reply(StatusCode::PAYLOAD_TOO_LARGE, "text/plain", "The body is too large or too slow");
        };
        let call = Call { head, body, address: connection.address.ip() };

        let _busy = connection.begin_request();
        match (monitoring::answer(call.head.uri.path(), &self.workers), &self.service) {
            (Some(answer), _) => answer,
            (None, Service::OnlyMonitoring) => reply(StatusCode::NOT_FOUND, "text/plain", "See /metrics"),
            (None, Service::OpenCatalog) => super::answer(&call, None, &self.workers).await,
            (None, Service::SecuredCatalog(_, logins)) => super::answer(&call, Some(logins), &self.workers).await,
        }
    }
}

pub fn reply(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_lake_listens_on_the_same_interfaces_as_a_broker() {
        let lake = bind("0.0.0.0:0".parse().unwrap(), "--listen").await.unwrap();
        let broker = net::listen("0.0.0.0", 0, net::SocketOptions::default()).await.unwrap();
        assert_eq!(lake.local_addr().unwrap().ip(), broker.local_addr().unwrap().ip());
    }
}
