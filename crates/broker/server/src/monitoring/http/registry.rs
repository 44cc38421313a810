//! The HTTP listener of the schema registry. It checks the sender and the media types, and passes each request on as
//! CallRegistry.

use std::io::ErrorKind;
use std::sync::Arc;

use ::registry::Response;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::IntoResponse;
use bytes::Bytes;
use config::keys::broker::{YEOUL_REGISTRY_ANONYMOUS_ENABLE, YEOUL_REGISTRY_LISTENER, YEOUL_REGISTRY_SSL_ENABLE};
use config::{BrokerConfig, ConfigError};
use futures::StreamExt;
use host::Host;
use protocol::messages::CallRegistryRequest;
use quota::StateLimit;

use super::exposure::{Guard, Refusal, with_host_check};
use super::limits::{in_chunks, limited};
use super::serve::{HttpListener, holding};
use crate::monitoring::inspection::{HttpPeer, Inspector, LoginMode, NoLogin, Viewer, tls_listener};
use crate::monitoring::status::BrokerStatus;
use crate::node::StartError;
use crate::node::listeners::BindError;
use crate::security::certificates::Certificates;
use crate::security::client_state::holder;
use crate::security::shares::{Lease, Shares};

const CONNECTIONS_MAX: usize = 512;
/// For the bodies of all requests and responses. A single principal has room for the longest list, which has 64 MiB.
const BODIES: StateLimit = StateLimit { bytes_max: 160 << 20, holder_percent: 50 };
/// The client id of the listener's requests, for quotas and the audit trail.
const CLIENT_ID: &str = "yeoul-registry";
const JSON_TYPES: [&str; 3] = [Response::CONTENT_TYPE, "application/vnd.schemaregistry+json", "application/json"];

struct RegistrySite {
    inspector: Inspector,
    guard: Guard,
    allows_anonymous: bool,
    shares: Shares,
}

/// Starts the listener of a broker with `yeoul.registry.listener`. A port in use causes only a warning.
pub(crate) async fn start(
    host: &Host,
    config: &BrokerConfig,
    status: &Arc<BrokerStatus>,
    certificates: &Certificates,
) -> Result<Option<HttpListener>, StartError> {
    // A simulation has no TCP, so its clients send CallRegistry.
    let listens = config.node.roles.broker && !config.node.roles.witness && !host::threads::is_simulated();
    if !listens {
        return Ok(None);
    }
    let Some((name, port)) = &config.monitoring.registry_listener else { return Ok(None) };

    let config = &as_http_listener(config);
    let tls = tls_listener(config)
        .map_err(|_| no_certificate())?
        .and_then(|listener| certificates.of_listener(&listener.name));

    let bound = net::listen(name, *port, net::SocketOptions::HTTP).await;
    let (address, listener) = match bound.and_then(|it| Ok((it.local_addr()?, it))) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            tracing::warn!(
                "the schema registry has no HTTP listener, because another program uses port {port}. Set {YEOUL_REGISTRY_LISTENER} \
                 to HOST:PORT with a free port, or to an empty value if that program is your registry"
            );
            return Ok(None);
        }
        bound => bound.map_err(|error| BindError::registry(name, *port, error))?,
    };

    let inspector = Inspector::new(host, config, status, address)?;
    let site = Arc::new(RegistrySite {
        guard: Guard::new(config, status, inspector.clone())?,
        allows_anonymous: *inspector.login_mode() == LoginMode::Anonymous
            || config.get(YEOUL_REGISTRY_ANONYMOUS_ENABLE),
        shares: Shares::new(BODIES, CONNECTIONS_MAX),
        inspector,
    });

    let routes = Router::new().fallback(respond).with_state(Arc::clone(&site));
    if site.inspector.is_loopback() {
        return Ok(Some(HttpListener::start(listener, address, with_host_check(routes, name), tls, CONNECTIONS_MAX)));
    }
    if let Some(warning) = site.exposure(tls.is_some()) {
        tracing::warn!("{warning}");
    }
    Ok(Some(HttpListener::start(listener, address, routes, tls, CONNECTIONS_MAX)))
}

/// Returns settings with which the console's rules for logins and certificates apply to the registry.
pub(crate) fn as_http_listener(config: &BrokerConfig) -> BrokerConfig {
    let mut config = config.clone();
    config.monitoring.http_uses_tls = config.monitoring.registry_uses_tls;
    config
}

fn no_certificate() -> ConfigError {
    ConfigError::new(format!(
        "`{YEOUL_REGISTRY_SSL_ENABLE}` is true, but the broker finds no listener with a certificate"
    ))
    .with_hint("use SSL or SASL_SSL for a listener, or create certificates and settings with `yeoul security init`")
}

async fn respond(State(site): State<Arc<RegistrySite>>, request: Request) -> axum::response::Response {
    let (head, body) = request.into_parts();
    let challenge = site.inspector.challenge();
    let (viewer, mut lease) = match site.admit(&head).await {
        Ok(admitted) => admitted,
        Err(refusal) => return to_http(&head, refusal, challenge),
    };
    let (Ok(response) | Err(response)) = site.answer(&head, body, &viewer, &mut lease).await;
    // The client must learn of a completed change, unless it can repeat the request.
    if !lease.grow_to(response.body.len()) && head.method != Method::DELETE {
        return to_http(&head, share_is_full(), challenge);
    }
    holding(to_http(&head, response, challenge).map(in_chunks), lease)
}

fn to_http(head: &Parts, response: Response, challenge: &'static str) -> axum::response::Response {
    let status = StatusCode::from_u16(response.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let challenge = (status == StatusCode::UNAUTHORIZED).then_some([(header::WWW_AUTHENTICATE, challenge)]);
    let media_type = accepted_type(&head.headers).unwrap_or(Response::CONTENT_TYPE);
    let headers = [(header::CONTENT_TYPE, media_type), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
    let length = [(header::CONTENT_LENGTH, response.body.len())];
    (status, challenge, headers, length, response.body).into_response()
}

fn share_is_full() -> Response {
    Response::error(429, "This user has too many or too large requests in progress. Try again in a second")
}

async fn receive(body: Body, lease: &mut Lease) -> Result<Bytes, Response> {
    let refusal = |_| Response::error(413, "The body of the request exceeds 4 MiB, or takes more than 10 s");
    let mut received_bytes = 0;
    let leased = limited(body).into_data_stream().map(|chunk| {
        let chunk = chunk.map_err(refusal)?;
        received_bytes += chunk.len();
        if lease.grow_to(received_bytes) { Ok(chunk) } else { Err(share_is_full()) }
    });
    net::http::join_chunks(leased).await
}

impl RegistrySite {
    async fn admit(&self, head: &Parts) -> Result<(Viewer, Lease), Response> {
        check_origin(head)?;
        let viewer = self.viewer(head).await?;
        let lease = self.shares.admit(holder(&viewer.principal, viewer.address.ip(), CLIENT_ID));
        Ok((viewer, lease.ok_or_else(share_is_full)?))
    }

    async fn answer(&self, head: &Parts, body: Body, viewer: &Viewer, lease: &mut Lease) -> Result<Response, Response> {
        let body = receive(body, lease).await?;
        check_media_types(&head.headers, !body.is_empty())?;
        let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() }.to_owned();
        let path = head.uri.path().to_owned();
        let query = head.uri.query().unwrap_or_default().to_owned();
        Ok(self.inspector.call_registry(viewer, CLIENT_ID, CallRegistryRequest { method, path, query, body }).await)
    }

    async fn viewer(&self, head: &Parts) -> Result<Viewer, Response> {
        let address = head.extensions.get::<HttpPeer>().expect("the listener adds the peer to each request").address;
        let explain = |refusal: Refusal| {
            let (status, reason) = refusal.explained();
            Response::error(status.as_u16().into(), reason)
        };
        match self.guard.user(head, address).await {
            Ok(Some(user)) => Ok(user),
            Ok(None) | Err(Refusal::NoLogin { .. }) if self.allows_anonymous => {
                self.guard.anonymous(head, address).map_err(explain)
            }
            Ok(None) if self.inspector.accepts_tokens() => Err(Response::error(
                401,
                "Send an OAuth token in the header `Authorization: Bearer TOKEN`, or set bearer.auth.credentials.source in a serializer",
            )),
            Ok(None) => Err(Response::error(401, NO_USERS)),
            Err(Refusal::NoLogin { accepts_tokens: true }) => Err(Response::error(
                401,
                "Send an OAuth token in the header `Authorization: Bearer TOKEN`, or the name and password of a Kafka \
                 user with HTTP Basic. In a serializer, set bearer.auth.credentials.source or basic.auth.user.info",
            )),
            Err(Refusal::NoLogin { accepts_tokens: false }) => Err(Response::error(
                401,
                "Send the name and password of a Kafka user with HTTP Basic: `curl -u`, or basic.auth.user.info in a serializer",
            )),
            Err(refusal) => Err(explain(refusal)),
        }
    }

    /// Returns the warning for a listener that other machines can reach.
    fn exposure(&self, uses_tls: bool) -> Option<&'static str> {
        match self.inspector.login_mode() {
            _ if self.allows_anonymous => Some(
                "the schema registry needs no login: everyone who can connect to it has the permissions of User:ANONYMOUS",
            ),
            LoginMode::Password { .. } | LoginMode::Token | LoginMode::Unavailable(NoLogin::NoPasswords)
                if uses_tls =>
            {
                None
            }
            LoginMode::Password { .. } => Some(
                "the schema registry receives passwords from other machines without encryption. Set yeoul.registry.ssl.enable=true",
            ),
            LoginMode::Token => Some(
                "the schema registry receives tokens from other machines without encryption. Set yeoul.registry.ssl.enable=true",
            ),
            _ => Some(NO_USERS),
        }
    }
}

const NO_USERS: &str = "The schema registry needs a login, but no listener has users with passwords. Enable SCRAM or PLAIN on a \
                        listener, or set yeoul.registry.anonymous.enable=true";

/// A browser names the page in `Origin` with each request that can write.
/// The registry has no pages, but a proxy can add some.
fn check_origin(head: &Parts) -> Result<(), Response> {
    let is_foreign = match head.headers.get("sec-fetch-site") {
        Some(site) => site != "same-origin",
        None => head.headers.contains_key(header::ORIGIN),
    };
    if is_foreign && !head.method.is_safe() {
        return Err(Response::error(
            403,
            "A web page must not change schemas. Send the request without the header Origin",
        ));
    }
    Ok(())
}

/// No HTML form has one of these types.
fn check_media_types(headers: &HeaderMap, has_body: bool) -> Result<(), Response> {
    let is_known = |name: String| JSON_TYPES.contains(&&*name) || name == "application/octet-stream";
    if has_body && !media_types(headers, header::CONTENT_TYPE).all(is_known) {
        return Err(Response::error(415, "The body must be JSON. Add the header `Content-Type: application/json`"));
    }
    accepted_type(headers)
        .map(drop)
        .ok_or_else(|| Response::error(406, "The response is JSON. Send `Accept: application/json`"))
}

/// Returns the first type in `Accept` that the registry can send.
fn accepted_type(headers: &HeaderMap) -> Option<&'static str> {
    let any = media_types(headers, header::ACCEPT).next().is_none().then(|| "*/*".to_owned());
    media_types(headers, header::ACCEPT).chain(any).find_map(|name| match &*name {
        "*/*" | "application/*" => Some(Response::CONTENT_TYPE),
        name => JSON_TYPES.into_iter().find(|known| *known == name),
    })
}

/// Returns the types in a header, without their parameters.
fn media_types(headers: &HeaderMap, name: header::HeaderName) -> impl Iterator<Item = String> {
    let items = headers.get_all(name).into_iter().flat_map(|value| value.to_str().unwrap_or("?").split(','));
    items.filter_map(|item| Some(item.split(';').next()?.trim().to_ascii_lowercase())).filter(|name| !name.is_empty())
}
