//! A read-only Iceberg REST catalog. It commits a topic's new records before it answers a request for the table.
//! If the table is still incomplete, it answers with status 503.

pub mod listener;
mod loading;
pub mod logins;
mod monitoring;
pub mod owners;
pub mod tokens;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{HOST, HeaderValue, RETRY_AFTER};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use sasl::http::Proof;
use serde_json::{Value, json};

use crate::error::LakeError;
use crate::topics::{Workers, is_topic_name};
use listener::{JSON, Reply, reply};
use loading::Need;
use logins::{Caller, Logins};

/// The namespace of the complete tables.
pub const NAMESPACE: &str = "topics";
/// The namespace with the last commit of the same tables.
const SNAPSHOTS: &str = "snapshots";
const NO_LOGIN: &str = "The catalog needs the login of a Kafka user. Set credential=NAME:PASSWORD, or send a token";
const INVALID_TOKEN: &str = "The token has expired, or has another key. Connect again with the password. \
    DuckDB renews its token only with the option oauth2_server_uri 'https://HOST:PORT/v1/oauth/tokens'. \
    Lake processes with different certificates need the same token.secret in --listener-config";
/// Iceberg's Java library can renew a token with this grant (RFC 8693). It also sends that token in the header.
const TOKEN_EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";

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

impl From<std::io::Error> for Refusal {
    fn from(error: std::io::Error) -> Refusal {
        LakeError::from(error).into()
    }
}

/// A request with its whole body, and the address of its sender.
struct Call {
    head: Parts,
    body: Bytes,
    address: IpAddr,
}

async fn answer(call: &Call, logins: Option<&Arc<Logins>>, workers: &Workers) -> Reply {
    let request = &call.head;
    if let Some(freshness) = owners::answer(request.uri.path(), header(request, "authorization"), workers).await {
        return response(request, Ok(json!(freshness)));
    }
    if let Some(logins) = logins
        && request.method == "POST"
        && request.uri.path().ends_with("/v1/oauth/tokens")
    {
        return grant_token(call, logins).await;
    }

    let answer = async { route(request, &mut admit(call, logins).await?, workers).await };
    response(request, answer.await)
}

fn response(request: &Parts, answer: Result<Value, Refusal>) -> Reply {
    let (status, body) = match answer {
        Ok(_) if request.method != "GET" => (StatusCode::NO_CONTENT, String::new()),
        Ok(body) => (StatusCode::OK, body.to_string()),
        Err(Refusal(status, kind, message)) => {
            (status, json!({"error": {"message": message, "type": kind, "code": status.as_u16()}}).to_string())
        }
    };

    let mut response = reply(status, JSON, body);
    // With this header, Iceberg's Java library repeats the request.
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

async fn admit(call: &Call, logins: Option<&Arc<Logins>>) -> Result<Caller, Refusal> {
    let Some(logins) = logins else {
        check_host(&call.head)?;
        check_origin(&call.head)?;
        return Ok(Caller(None));
    };

    let proof = Proof::from_header(header(&call.head, "authorization")).ok_or_else(|| unauthorized(NO_LOGIN))?;
    let opened = logins.tokens.lock().open(proof, chrono::Utc::now().timestamp());
    let (proof, _) = opened.ok_or_else(|| unauthorized(INVALID_TOKEN))?;
    logins.log_in(proof, call.address).await
}

/// OAuth's client credentials (RFC 6749, section 4.4) are the name and the password of a Kafka user.
/// A broker checks them again when the token is used, so a new password revokes the token.
async fn grant_token(call: &Call, logins: &Arc<Logins>) -> Reply {
    let refuse = |status, error: &str, why: &str| {
        reply(status, JSON, json!({"error": error, "error_description": why}).to_string())
    };
    let mut form: BTreeMap<String, String> = serde_urlencoded::from_bytes(&call.body).unwrap_or_default();
    if form.get("grant_type").is_none_or(|grant| grant != "client_credentials" && grant != TOKEN_EXCHANGE) {
        return refuse(StatusCode::BAD_REQUEST, "unsupported_grant_type", "Use client_credentials");
    }

    let proof = match (form.remove("client_id"), form.remove("client_secret")) {
        (Some(name), Some(password)) if !name.contains(':') => Some(Proof::Password(name, password.into())),
        _ => Proof::from_header(header(&call.head, "authorization")),
    };
    let Some(proof) = proof else { return refuse(StatusCode::UNAUTHORIZED, "invalid_client", NO_LOGIN) };

    let now = chrono::Utc::now().timestamp();
    let opened = logins.tokens.lock().open(proof, now);
    let Some((proof, logged_in_at)) = opened else {
        return refuse(StatusCode::UNAUTHORIZED, "invalid_client", INVALID_TOKEN);
    };
    if let Err(Refusal(status, _, why)) = logins.log_in(proof.clone(), call.address).await {
        return refuse(status, "invalid_client", &why);
    }

    let Some((token, seconds)) = logins.tokens.lock().issue(&proof, logged_in_at, now) else {
        return refuse(StatusCode::INTERNAL_SERVER_ERROR, "server_error", "The lake cannot encrypt the token");
    };
    let kind = "urn:ietf:params:oauth:token-type:access_token";
    let body = json!({"access_token": token, "token_type": "bearer", "issued_token_type": kind, "expires_in": seconds});
    reply(StatusCode::OK, JSON, body.to_string())
}

fn header<'a>(request: &'a Parts, name: &str) -> &'a str {
    request.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A web page can reach a loopback port through a host name of its own (DNS rebinding). Its requests carry that name.
fn check_host(request: &Parts) -> Result<(), Refusal> {
    let host = header(request, HOST.as_str()).parse::<Authority>();
    let is_loopback = host.is_ok_and(|host| config::is_loopback(host.host().trim_matches(['[', ']'])));
    if !is_loopback {
        return Err(forbidden(
            "The catalog has no authentication, so it accepts only localhost and loopback addresses",
        ));
    }
    Ok(())
}

/// A web page cannot read the response, but its request would cause a commit.
fn check_origin(request: &Parts) -> Result<(), Refusal> {
    let is_from_page =
        request.headers.contains_key("origin") || !matches!(header(request, "sec-fetch-site"), "" | "none");
    if is_from_page {
        return Err(forbidden("The catalog has no authentication, so it refuses requests from web pages"));
    }
    Ok(())
}

fn unauthorized(message: &str) -> Refusal {
    Refusal(StatusCode::UNAUTHORIZED, "NotAuthorizedException", message.to_owned())
}

fn forbidden(message: &str) -> Refusal {
    Refusal(StatusCode::FORBIDDEN, "ForbiddenException", message.to_owned())
}

fn not_found(kind: &'static str, message: String) -> Refusal {
    Refusal(StatusCode::NOT_FOUND, kind, message)
}

async fn route(request: &Parts, caller: &mut Caller, workers: &Workers) -> Result<Value, Refusal> {
    let path: Vec<&str> = request.uri.path().split('/').filter(|part| !part.is_empty()).collect();
    let has_parent =
        request.uri.query().unwrap_or_default().split('&').any(|pair| pair.starts_with("parent=") && pair != "parent=");
    match (request.method.as_str(), &path[..]) {
        // Older engines report their scans without asking whether the catalog wants that.
        ("POST", ["v1", "namespaces", _, "tables", _, "metrics"]) => Ok(Value::Null),
        (method, _) if method != "GET" && method != "HEAD" => {
            Err(forbidden("The tables are read-only. Write to the topic instead"))
        }
        // With this default, Iceberg's Java library renews its token with the password, which has no time limit.
        (_, ["v1", "config"]) => {
            Ok(json!({"defaults": {"token-exchange-enabled": "false"}, "overrides": {}, "endpoints": ENDPOINTS}))
        }
        (_, ["v1", "namespaces"]) if has_parent => Ok(json!({"namespaces": []})),
        (_, ["v1", "namespaces"]) => Ok(json!({"namespaces": [[NAMESPACE], [SNAPSHOTS]]})),
        (_, ["v1", "namespaces", namespace @ (NAMESPACE | SNAPSHOTS)]) => {
            Ok(json!({"namespace": [namespace], "properties": {}}))
        }
        (_, ["v1", "namespaces", namespace @ (NAMESPACE | SNAPSHOTS), "tables"]) => {
            if *namespace == NAMESPACE {
                workers.discover().await;
            }
            let identifier = |name| json!({"namespace": [namespace], "name": name});
            let names = loading::list(caller, workers).await?;
            Ok(json!({"identifiers": Vec::from_iter(names.into_iter().map(identifier))}))
        }
        (_, ["v1", "namespaces", namespace @ (NAMESPACE | SNAPSHOTS), "tables", name]) => {
            load(request, namespace, name, caller, workers).await
        }
        (_, ["v1", "namespaces", _, "tables", _]) => Err(not_found("NoSuchTableException", only_namespace())),
        (_, ["v1", "namespaces", ..]) => Err(not_found("NoSuchNamespaceException", only_namespace())),
        _ => Err(not_found("NotFoundException", "This is an Iceberg REST catalog. See /v1/config".to_owned())),
    }
}

fn only_namespace() -> String {
    format!(
        "All tables are in the namespaces `{NAMESPACE}` and `{SNAPSHOTS}`. Quote a table name with dots: {NAMESPACE}.\"a.b\" in SQL, \
         or (\"{NAMESPACE}\", \"a.b\") in PyIceberg"
    )
}

async fn load(
    request: &Parts,
    namespace: &str,
    name: &str,
    caller: &mut Caller,
    workers: &Workers,
) -> Result<Value, Refusal> {
    let peeks = request.uri.query() == Some("commit=false");
    let mut need = if peeks || namespace == SNAPSHOTS { Need::LastCommit } else { Need::Complete(Instant::now()) };
    // An incomplete table exists too.
    if request.method == "HEAD" && loading::load(name, Need::LastCommit, caller, workers).await?.is_some() {
        need = Need::LastCommit;
    }

    // The console and `yeoul sql` peek for the columns of a topic, which an abandoned table does not know.
    let is_abandoned = !workers.is_filled(name) && workers.discovered.lock().is_some();
    let table = if peeks && is_abandoned { None } else { loading::load(name, need, caller, workers).await? };

    let Some(mut table) = table else {
        // The refusal is the same whether or not the table exists.
        let topic = name.strip_suffix(loading::ERRORS_SUFFIX).unwrap_or(name);
        if is_topic_name(topic) && !caller.may_read(topic).await? {
            let grant = format!("yeoul acls --add --allow-principal User:NAME --operation Read --topic {topic}");
            return Err(forbidden(&format!("You need Read on the topic. An administrator can run `{grant}`")));
        }
        let hint = "Give a topic a table with `yeoul topics alter NAME --bootstrap-server BROKER --config yeoul.table.enable=true`";
        return Err(not_found("NoSuchTableException", format!("Table does not exist: {namespace}.{name}. {hint}")));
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
    Ok(json!({"metadata-location": table.file, "metadata": table.metadata.to_json(), "config": {}}))
}
