//! Chooses the address of the HTTP listener, binds it, and connects metrics, health and the console.

use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::Router;
use config::keys::broker::YEOUL_HTTP_LISTENER;
use config::{BrokerConfig, HostPort, is_loopback};
use host::Host;
use tokio::net::TcpListener;

use super::exposure::{Guard, with_host_check};
use super::limits::{connections_max, with_console};
use super::routes::router;
use super::serve::HttpListener;
use crate::monitoring::inspection::{Inspector, tls_listener};
use crate::monitoring::status::BrokerStatus;
use crate::node::StartError;
use crate::node::listeners::BindError;
use crate::security::certificates::Certificates;

/// The port of the HTTP listener without `yeoul.http.listener`.
pub const DEFAULT_PORT: u16 = 9095;
const DEFAULT_HOST: &str = "127.0.0.1";
/// The ports that the nodes of a cluster on one machine commonly share among them.
const COMMON_PORTS: RangeInclusive<u16> = 9090..=9099;

/// Builds the routes of the console.
pub type Console = fn(Inspector) -> Router;

/// Starts the HTTP listener, if it is enabled. Without `console`, only an explicit setting enables it.
pub(crate) async fn start(
    host: &Host,
    config: &BrokerConfig,
    status: &Arc<BrokerStatus>,
    certificates: &Certificates,
    console: Option<Console>,
) -> Result<Option<HttpListener>, StartError> {
    let Some((name, port)) = address(config, console.is_some()) else { return Ok(None) };
    let tls = tls_listener(config)?.and_then(|listener| certificates.of_listener(&listener.name));
    let Some(listener) = bind(config, name, port).await? else { return Ok(None) };
    let address = listener.local_addr().map_err(|source| BindError::http(name, port, source))?;

    let inspector = Inspector::new(host, config, status, address)?;
    let mut routes = router(Arc::clone(status), Guard::new(config, status, inspector.clone())?);
    let connections_max = connections_max(host::raise_open_files());
    if config.monitoring.has_console
        && let Some(console) = console
    {
        routes = with_console(routes, console(inspector.clone()), connections_max);
    }
    if inspector.is_loopback() {
        routes = with_host_check(routes, name);
    }
    Ok(Some(HttpListener::start(listener, address, routes, tls, connections_max)))
}

/// Returns the host and the port in `yeoul.http.listener`. `None` if the setting is empty or missing.
pub fn configured_address(config: &BrokerConfig) -> Option<(&str, u16)> {
    if !config.values().is_set(YEOUL_HTTP_LISTENER) {
        return None;
    }
    config.monitoring.http_listener.as_ref().map(|(host, port)| (host.as_str(), *port))
}

/// Returns the address of the HTTP listener for a browser, such as `http://127.0.0.1:9095`.
pub fn url(config: &BrokerConfig, host: &str, port: u16) -> String {
    format!("{}://{}", if config.monitoring.http_uses_tls { "https" } else { "http" }, HostPort(host, port))
}

fn address(config: &BrokerConfig, has_default: bool) -> Option<(&str, u16)> {
    if config.values().is_set(YEOUL_HTTP_LISTENER) {
        return configured_address(config);
    }
    if has_default && may_need_default_port(config) {
        let hint = format!("set {YEOUL_HTTP_LISTENER} to a free port, for example 127.0.0.1:8095");
        tracing::info!(hint, "no console and no metrics, because a node of this cluster may need port {DEFAULT_PORT}");
        return None;
    }
    has_default.then_some((DEFAULT_HOST, DEFAULT_PORT))
}

/// Whether a Kafka listener on this machine may use the default port.
/// The settings do not name the client ports of other nodes.
fn may_need_default_port(config: &BrokerConfig) -> bool {
    let network = &config.network;
    let node = &config.node;
    let listeners = network.listeners.iter().chain(&network.controller_listeners);
    let own_ports: Vec<u16> = listeners.map(|listener| listener.port).collect();
    let voters = node.voters.iter().map(|voter| (&voter.host, voter.port));
    let controllers = voters.chain(node.bootstrap_servers.iter().map(|(host, port)| (host, *port)));
    let is_here = |host: &String| is_loopback(host) || network.advertised.iter().any(|own| own.host == *host);
    let neighbours = controllers.filter(|(host, port)| is_here(host) && !own_ports.contains(port));
    let neighbours: Vec<u16> = neighbours.map(|(_, port)| port).collect();
    own_ports.contains(&DEFAULT_PORT)
        || (!neighbours.is_empty() && neighbours.iter().chain(&own_ports).any(|port| COMMON_PORTS.contains(port)))
}

/// A port in use must not stop a broker. Other errors stop it if the settings name the address.
async fn bind(config: &BrokerConfig, host: &str, port: u16) -> Result<Option<TcpListener>, BindError> {
    match net::listen(host, port, net::SocketOptions::HTTP).await {
        Ok(listener) => Ok(Some(listener)),
        Err(error) if error.kind() == ErrorKind::AddrInUse || !config.values().is_set(YEOUL_HTTP_LISTENER) => {
            tracing::warn!(
                "the broker runs without console, metrics and health checks, because it cannot listen on port {port}: {error}. Set \
                 {YEOUL_HTTP_LISTENER} to a free port, or to an empty value"
            );
            Ok(None)
        }
        Err(error) => Err(BindError::http(host, port, error)),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn port(first_port: u16, pair: &str, has_default: bool) -> Option<u16> {
        let mut properties = BrokerConfig::standalone_on(first_port, Path::new("/data"));
        properties.set_pair(pair).unwrap();
        address(&BrokerConfig::of_stopped_node(&properties).unwrap().0, has_default).map(|(_, port)| port)
    }

    #[test]
    fn only_a_node_with_a_console_has_a_default_port() {
        assert_eq!([true, false].map(|has_default| port(9092, "node.id=1", has_default)), [Some(9095), None]);
        assert_eq!(port(9092, "yeoul.http.listener=:80", false), Some(80));
        assert_eq!(port(9092, "yeoul.http.listener=", true), None);
    }

    #[test]
    fn the_default_leaves_the_port_to_kafka_listeners() {
        let with_voters = |first_port, voters| port(first_port, &format!("controller.quorum.voters={voters}"), true);
        assert_eq!(with_voters(9094, "1@127.0.0.1:9095"), None);
        assert_eq!(with_voters(9092, "1@localhost:9093,2@localhost:9095"), None);
        assert_eq!(with_voters(9092, "1@localhost:9093,2@localhost:19093"), None);
        assert_eq!(with_voters(9092, "1@a:9093,2@b:9095"), Some(9095));
        assert_eq!(with_voters(19092, "1@localhost:19093,2@localhost:29093"), Some(9095));
    }
}
