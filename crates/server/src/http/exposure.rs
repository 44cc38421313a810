//! Protects the names in `/metrics` and `/cache` on a listener that the operator has not asked for.

use std::net::IpAddr;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};

use crate::inspection::{LoginMode, NoLogin};

/// Restricts all routes but the health checks, for the default address.
pub(super) fn guarded(routes: Router, mode: &LoginMode) -> Router {
    let has_logins = matches!(mode, LoginMode::Password { .. } | LoginMode::Unavailable(NoLogin::NoPasswords));
    routes.route_layer(from_fn_with_state(has_logins, guard))
}

async fn guard(State(has_logins): State<bool>, request: Request, next: Next) -> Response {
    let host = request.headers().get(header::HOST).map(|host| host.to_str().unwrap_or_default());
    let reason = if request.uri().path().starts_with("/health/") {
        return next.run(request).await;
    } else if has_logins {
        "This broker authenticates its clients, and this path would show their topics and groups without a login."
    } else if host.is_some_and(|host| !is_trusted_host(host, "")) {
        "The default address answers only to localhost and to IP addresses."
    } else {
        return next.run(request).await;
    };
    (StatusCode::FORBIDDEN, format!("{reason} To permit the request, set yeoul.http.listener=127.0.0.1:9095.\n"))
        .into_response()
}

/// Whether no foreign DNS server can point this `Host` at the broker. The port does not matter, because tunnels change it.
pub fn is_trusted_host(host: &str, listener_host: &str) -> bool {
    let without_port = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let name = without_port.map_or(host, |(name, _)| name).to_ascii_lowercase();
    let name = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(&name);
    name.parse::<IpAddr>().is_ok()
        || name == "localhost"
        || name.ends_with(".localhost")
        || (!name.is_empty() && name.eq_ignore_ascii_case(listener_host))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;

    use super::*;

    #[tokio::test]
    async fn the_default_address_shows_names_only_to_local_programs_of_a_broker_without_logins() {
        let password = LoginMode::Password { listener: "USERS".to_owned() };
        let cases = [
            (LoginMode::Anonymous, "localhost:9095", "/metrics", 200),
            (LoginMode::Anonymous, "rebound.example:9095", "/metrics", 403),
            (LoginMode::Unavailable(NoLogin::NoPasswords), "localhost", "/metrics", 403),
            (password.clone(), "localhost", "/metrics", 403),
            (password, "proxy.example", "/health/live", 200),
        ];
        for (mode, host, path, status) in cases {
            let routes = TowerToHyperService::new(guarded(Router::new().route(path, get(async || ())), &mode));
            let request = Request::get(path).header(header::HOST, host).body(Body::empty()).unwrap();
            assert_eq!(routes.call(request).await.unwrap().status(), status, "{mode:?} {host} {path}");
        }
    }

    #[test]
    fn only_addresses_and_local_names_are_trusted_hosts() {
        for host in ["127.0.0.1:9095", "LOCALHOST:1", "localhost", "[::1]:8080", "[::1]", "a.localhost", "box:80"] {
            assert!(is_trusted_host(host, "box"), "{host}");
        }
        for host in ["example.com:9095", "localhost.example.com", "127.0.0.1.example.com", "evillocalhost", "", ":1"] {
            assert!(!is_trusted_host(host, ""), "{host}");
        }
    }
}
