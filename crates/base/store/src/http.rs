//! The HTTP client for `object_store`. It uses the program's own TLS, which saves the crate `reqwest` and its dependencies.

use std::collections::HashMap;
use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use http_body_util::BodyExt;
use hyper::Uri;
use hyper::body::Body;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use net::{Sockets, TcpSockets};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A request may take this long, and a second more for each 256 KiB of its body. Each part of a response may also take this long.
const TIMEOUT: Duration = Duration::from_secs(30);
/// S3 closes connections that are idle for about 20 s.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// A larger response gets its memory only as its bytes arrive.
const RESERVED_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug)]
pub struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let allows_http = allows_http.is_some_and(|value| value == "1" || value.eq_ignore_ascii_case("true"));
        Ok(HttpClient::new(Client { allows_http, tls: OnceLock::new(), idle: Mutex::default() }))
    }
}

type Sender = SendRequest<HttpRequestBody>;

#[derive(Debug)]
struct Client {
    allows_http: bool,
    tls: OnceLock<Result<tls::Connector, String>>,
    /// The open connections to each server, with the time of their last use.
    idle: Mutex<HashMap<Server, Vec<(Instant, Sender)>>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Server {
    host: String,
    port: u16,
    uses_tls: bool,
}

#[async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let server = self.server(request.uri())?;
        let mut sender = match self.reuse(&server) {
            Some(sender) => sender,
            None => within(CONNECT_TIMEOUT, HttpErrorKind::Connect, self.connect(&server)).await?,
        };
        let limit = TIMEOUT + Duration::from_secs((request.body().content_length() >> 18) as u64);
        let response = within(limit, HttpErrorKind::Request, sender.send_request(in_origin_form(request))).await?;
        let (head, mut body) = response.into_parts();
        let mut content = Vec::with_capacity(body.size_hint().lower().min(RESERVED_BYTES_MAX) as usize);
        while let Some(frame) =
            within(TIMEOUT, HttpErrorKind::Interrupted, async { body.frame().await.transpose() }).await?
        {
            content.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        if sender.ready().await.is_ok() {
            self.idle.lock().entry(server).or_default().push((Instant::now(), sender));
        }
        Ok(HttpResponse::from_parts(head, content.into()))
    }
}

impl Client {
    fn server(&self, uri: &Uri) -> Result<Server, HttpError> {
        let uses_tls = uri.scheme_str() == Some("https");
        if !uses_tls && !self.allows_http {
            let why = "the endpoint does not use HTTPS. To allow that, set AWS_ALLOW_HTTP=true, or the same for AZURE or GOOGLE";
            return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(why)));
        }
        let port = uri.port_u16().unwrap_or(if uses_tls { 443 } else { 80 });
        Ok(Server { host: uri.host().unwrap_or_default().to_owned(), port, uses_tls })
    }

    fn reuse(&self, server: &Server) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let connections = idle.get_mut(server)?;
        connections.retain(|(used, sender)| used.elapsed() < IDLE_MAX && sender.is_ready());
        connections.pop().map(|(_, sender)| sender)
    }

    async fn connect(&self, server: &Server) -> io::Result<Sender> {
        let mut stream = TcpSockets.connect(&format!("{}:{}", server.host, server.port)).await?;
        if server.uses_tls {
            let tls = self.tls.get_or_init(|| tls::Connector::new(|_| None).map_err(|error| error.to_string()));
            stream = tls.as_ref().map_err(|why| io::Error::other(why.clone()))?.connect(&server.host, stream).await?;
        }
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(sender)
    }
}

/// Moves the server's name from the request line to the header `Host`.
fn in_origin_form(mut request: HttpRequest) -> HttpRequest {
    if let Some(host) = request.uri().authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok()) {
        request.headers_mut().entry(HOST).or_insert(host);
    }
    if matches!(request.method().as_str(), "PUT" | "POST") {
        let length = request.body().content_length();
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    }
    *request.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
    request
}

async fn within<T, E>(
    limit: Duration,
    kind: HttpErrorKind,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, HttpError>
where
    E: std::error::Error + Send + Sync + 'static,
{
    let result = timeout(limit, step).await.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
    result.map_err(|error| HttpError::new(kind, error))
}
