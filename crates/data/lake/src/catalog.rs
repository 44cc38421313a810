//! A read-only Iceberg REST catalog. It commits a topic's new records before it answers a request for the table.

mod loading;
mod owners;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;

use crate::error::LakeError;
use crate::topics::Workers;

/// The only namespace.
pub const NAMESPACE: &str = "topics";
const CONNECTIONS_MAX: usize = 512;
/// The catalog closes a connection that sends no complete request for this long.
const IDLE_MAX: Duration = Duration::from_secs(120);

/// A transaction of DuckDB sees the newest snapshot if it began at most this long before the response.
const BACKDATE_MS: i64 = 60_000;

const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

/// An error response: its status, the name of Iceberg's exception, and a message.
struct Refusal(StatusCode, &'static str, String);

impl From<LakeError> for Refusal {
    fn from(error: LakeError) -> Refusal {
        Refusal(StatusCode::INTERNAL_SERVER_ERROR, "InternalServerError", error.to_string())
    }
}

/// Since when a connection has had no request. `None` during a request.
type IdleSince = Arc<Mutex<Option<Instant>>>;

/// Accepts connections. Never returns.
pub async fn serve(listener: TcpListener, workers: Arc<Workers>) {
    let mut connections = Vec::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process has no free file descriptor.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        if make_room(&mut connections) {
            let idle_since = Arc::new(Mutex::new(Some(Instant::now())));
            let task = tokio::spawn(serve_connection(stream, idle_since.clone(), workers.clone()));
            connections.push((idle_since, task.abort_handle()));
        }
    }
}

/// At the limit, closes the connection that has been idle longest. Returns false if all connections have a request.
fn make_room(connections: &mut Vec<(IdleSince, AbortHandle)>) -> bool {
    connections.retain(|(_, task)| !task.is_finished());
    if connections.len() >= CONNECTIONS_MAX {
        let idle = connections.iter().enumerate().filter_map(|(index, (since, _))| Some(((*since.lock())?, index)));
        let Some((_, oldest)) = idle.min() else { return false };
        connections.swap_remove(oldest).1.abort();
    }
    true
}

async fn serve_connection(stream: TcpStream, idle_since: IdleSince, workers: Arc<Workers>) -> hyper::Result<()> {
    let _ = stream.set_nodelay(true);
    let idle_since = &*idle_since;
    let workers = &*workers;
    let service = service_fn(|request: Request<_>| async move {
        let (request, _) = request.into_parts();
        *idle_since.lock() = None;
        let answer = route(&request, workers).await;
        *idle_since.lock() = Some(Instant::now());
        Ok::<_, Infallible>(response(&request, answer))
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX).max_buf_size(64 << 10);
    builder.serve_connection(TokioIo::new(stream), service).await
}

fn response(request: &Parts, answer: Result<Value, Refusal>) -> Response<Full<Bytes>> {
    let (status, body) = match answer {
        Ok(_) if request.method != "GET" => (StatusCode::NO_CONTENT, String::new()),
        Ok(body) => (StatusCode::OK, body.to_string()),
        Err(Refusal(status, kind, message)) => {
            (status, json!({"error": {"message": message, "type": kind, "code": status.as_u16()}}).to_string())
        }
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn header<'a>(request: &'a Parts, name: &str) -> &'a str {
    request.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A web page can reach a loopback port through a host name of its own (DNS rebinding). Its requests carry that name.
fn check_host(request: &Parts) -> Result<(), Refusal> {
    let host = header(request, HOST.as_str()).parse::<Authority>();
    match host.is_ok_and(|host| config::is_loopback(host.host().trim_matches(['[', ']']))) {
        true => Ok(()),
        false => {
            Err(forbidden("The catalog has no authentication, so it accepts only localhost and loopback addresses"))
        }
    }
}

/// A web page cannot read the response, but its request would cause a commit.
fn check_origin(request: &Parts) -> Result<(), Refusal> {
    match request.headers.contains_key("origin") || !matches!(header(request, "sec-fetch-site"), "" | "none") {
        true => Err(forbidden("The catalog has no authentication, so it refuses requests from web pages")),
        false => Ok(()),
    }
}

fn forbidden(message: &str) -> Refusal {
    Refusal(StatusCode::FORBIDDEN, "ForbiddenException", message.to_owned())
}

fn not_found(kind: &'static str, message: String) -> Refusal {
    Refusal(StatusCode::NOT_FOUND, kind, message)
}

async fn route(request: &Parts, workers: &Workers) -> Result<Value, Refusal> {
    if let Some(freshness) = owners::answer(request.uri.path(), workers).await {
        return Ok(json!(freshness));
    }
    check_host(request)?;
    check_origin(request)?;
    let path: Vec<&str> = request.uri.path().split('/').filter(|part| !part.is_empty()).collect();
    let has_parent =
        request.uri.query().unwrap_or_default().split('&').any(|pair| pair.starts_with("parent=") && pair != "parent=");
    match (request.method.as_str(), &path[..]) {
        // Older engines report their scans without asking whether the catalog wants that.
        ("POST", ["v1", "namespaces", _, "tables", _, "metrics"]) => Ok(Value::Null),
        (method, _) if method != "GET" && method != "HEAD" => {
            Err(forbidden("The tables are read-only. Write to the topic instead"))
        }
        (_, ["v1", "config"]) => Ok(json!({"defaults": {}, "overrides": {}, "endpoints": ENDPOINTS})),
        (_, ["v1", "namespaces"]) if has_parent => Ok(json!({"namespaces": []})),
        (_, ["v1", "namespaces"]) => Ok(json!({"namespaces": [[NAMESPACE]]})),
        (_, ["v1", "namespaces", NAMESPACE]) => Ok(json!({"namespace": [NAMESPACE], "properties": {}})),
        (_, ["v1", "namespaces", NAMESPACE, "tables"]) => {
            let identifier = |name| json!({"namespace": [NAMESPACE], "name": name});
            Ok(json!({"identifiers": Vec::from_iter(loading::list(workers).await?.into_iter().map(identifier))}))
        }
        (_, ["v1", "namespaces", NAMESPACE, "tables", name]) => load(request, name, workers).await,
        (_, ["v1", "namespaces", _, "tables", _]) => Err(not_found("NoSuchTableException", only_namespace())),
        (_, ["v1", "namespaces", ..]) => Err(not_found("NoSuchNamespaceException", only_namespace())),
        _ => Err(not_found("NotFoundException", "This is an Iceberg REST catalog. See /v1/config".to_owned())),
    }
}

fn only_namespace() -> String {
    format!(
        "All tables are in the namespace `{NAMESPACE}`. Quote a table name with dots: {NAMESPACE}.\"a.b\" in SQL, \
         or (\"{NAMESPACE}\", \"a.b\") in PyIceberg"
    )
}

async fn load(request: &Parts, name: &str, workers: &Workers) -> Result<Value, Refusal> {
    let peeks = request.uri.query() == Some("commit=false");
    let table = if peeks { loading::peek(name, workers).await? } else { loading::load(name, workers).await? };
    let Some(mut table) = table else {
        let hint = "Give a topic a table with `yeoul configs --bootstrap-server BROKER --alter --topic NAME --add-config yeoul.table.enable=true`";
        return Err(not_found("NoSuchTableException", format!("Table does not exist: {NAMESPACE}.{name}. {hint}")));
    };
    // Spark refuses to read a column with the name of a metadata column of Iceberg's Java library.
    // Files name columns by id.
    if header(request, "x-client-version").starts_with("Apache Iceberg") {
        table.rename_partition_column();
    }
    // DuckDB ignores snapshots that are newer than its transaction, which began before this request caused a commit.
    if header(request, "user-agent").to_ascii_lowercase().contains("duckdb") {
        table.backdate(chrono::Utc::now().timestamp_millis() - BACKDATE_MS);
    }
    table.add_file_scheme();
    Ok(json!({"metadata-location": table.path(), "metadata": table.metadata.to_json(), "config": {}}))
}
