//! Warnings about listeners that other machines can use without authentication.

use config::keys::broker::{AUTHORIZER_CLASS_NAME, SSL_CLIENT_AUTH};
use config::{BrokerConfig, HostPort, Listener, SecurityProtocol};
use server::monitoring::http::configured_address;
use server::monitoring::inspection::{LoginMode, is_secured, listener_without_groups};

/// Logs one line for Kafka's listeners, one for the HTTP listener, one for the console, and one for its tokens.
pub fn warn(config: &BrokerConfig) {
    let warnings = [
        open_listeners(config),
        open_http_listener(config),
        console_problem(config).map(str::to_owned),
        refused_tokens(config),
    ];
    for warning in warnings.into_iter().flatten() {
        tracing::warn!("{warning}");
    }
}

fn open_listeners(config: &BrokerConfig) -> Option<String> {
    let open: Vec<&Listener> = config.network.reachable().filter(|listener| !authenticates(config, listener)).collect();
    let is_plaintext = open.iter().all(|listener| listener.protocol == SecurityProtocol::Plaintext);
    let lack = if is_plaintext { "no encryption, no authentication" } else { "no authentication" };
    let has_authorizer = !config.get(AUTHORIZER_CLASS_NAME).is_empty();
    let result = if has_authorizer { "has the permissions of User:ANONYMOUS" } else { "may read and change all data" };
    let addresses = open.iter().map(ToString::to_string).reduce(|all, next| format!("{all}, {next}"))?;
    let remedy = if super::container::is_inside() {
        "For TLS and logins, see docs/how-to/operate/running.md#add-tls-and-logins or docs/how-to/operate/kubernetes.md"
    } else {
        "Run `yeoul security init` to set up TLS and logins, or listen on 127.0.0.1"
    };
    Some(format!("{lack}: everyone who can connect to {addresses} {result}. {remedy}"))
}

fn authenticates(config: &BrokerConfig, listener: &Listener) -> bool {
    let file = &config.values().file;
    let own = file.get(&format!("listener.name.{}.{SSL_CLIENT_AUTH}", listener.name.to_lowercase()));
    match listener.protocol {
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => {
            own.or(file.text(SSL_CLIENT_AUTH)).is_some_and(|text| text.eq_ignore_ascii_case("required"))
        }
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
    }
}

fn open_http_listener(config: &BrokerConfig) -> Option<String> {
    let (host, port) =
        configured_address(config).filter(|(host, _)| !config::is_loopback(host) && !is_secured(config))?;
    Some(format!(
        "the HTTP listener has no authentication for metrics: everyone who can connect to {} can read them, with the names of topics, \
         groups and clients. Allow only trusted hosts in the firewall, or set yeoul.http.listener=127.0.0.1:{port}",
        HostPort(host, port)
    ))
}

/// Only a configured address causes a warning. The default is on the loopback interface, where the console itself
/// explains a problem.
fn console_problem(config: &BrokerConfig) -> Option<&'static str> {
    if !config.monitoring.has_console || !config.node.roles.broker {
        return None;
    }

    let (host, _) = configured_address(config)?;
    let is_loopback = config::is_loopback(host);
    match LoginMode::of(config, is_loopback).ok()? {
        LoginMode::Unavailable(_) if !is_loopback => Some(
            "the console shows no data, because other machines can reach it and no listener has users with passwords. Enable SCRAM or \
             PLAIN on a listener, or set yeoul.console.enable=false",
        ),
        LoginMode::Password { .. } if !is_loopback && !config.monitoring.http_uses_tls => Some(
            "the console receives passwords from other machines without encryption. Set yeoul.http.ssl.enable=true, or use a proxy with TLS",
        ),
        LoginMode::Token if !is_loopback && !config.monitoring.http_uses_tls => Some(
            "the console receives tokens from other machines without encryption. Set yeoul.http.ssl.enable=true, or use a proxy with TLS",
        ),
        _ => None,
    }
}

fn refused_tokens(config: &BrokerConfig) -> Option<String> {
    let name = &listener_without_groups(config)?.name;
    Some(format!(
        "the console, the metrics and the schema registry accept no OAuth tokens, because the listener {name} would \
         ignore their groups. Set yeoul.sasl.oauthbearer.groups.claim for all listeners"
    ))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn config(pairs: &[&str]) -> BrokerConfig {
        let mut properties = BrokerConfig::standalone(Path::new("/data"));
        for pair in pairs.iter() {
            properties.set_pair(pair).unwrap();
        }
        BrokerConfig::of_stopped_node(&properties).unwrap().0
    }

    fn warning(protocol: &str, setting: &str) -> Option<String> {
        let map = format!("listener.security.protocol.map=OUT:{protocol},CONTROLLER:PLAINTEXT");
        open_listeners(&config(&[
            "listeners=OUT://:9092,CONTROLLER://127.0.0.1:9093",
            "inter.broker.listener.name=OUT",
            &map,
            setting,
        ]))
    }

    #[test]
    fn only_a_reachable_listener_without_authentication_causes_a_warning() {
        assert_eq!(open_listeners(&config(&[])), None);
        let plaintext = warning("PLAINTEXT", "ssl.client.auth=required").unwrap();
        assert!(plaintext.contains("OUT://:9092 may read") && plaintext.contains("yeoul security init"));
        assert!(warning("SSL", "ssl.client.auth=requested").unwrap().starts_with("no authentication"));
        assert_eq!(warning("SSL", "listener.name.out.ssl.client.auth=required"), None);
        assert_eq!(warning("SASL_SSL", "ssl.client.auth=none"), None);
    }

    #[test]
    fn an_http_listener_beyond_loopback_causes_a_warning() {
        assert!(open_http_listener(&config(&["yeoul.http.listener=:9095"])).is_some());
        assert_eq!(open_http_listener(&config(&["yeoul.http.listener=[::1]:9095"])), None);
        assert_eq!(open_http_listener(&config(&[])), None);
        let sasl = "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT";
        assert_eq!(open_http_listener(&config(&["yeoul.http.listener=:9095", sasl])), None);
    }

    #[test]
    fn a_console_beyond_loopback_needs_passwords_and_tls() {
        let exposed = "yeoul.http.listener=:9095";
        let plain = "sasl.enabled.mechanisms=PLAIN";
        let sasl = "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT";
        assert!(console_problem(&config(&[exposed])).unwrap().contains("shows no data"));
        assert_eq!(console_problem(&config(&[exposed, sasl, plain])), None);
        let without_tls = config(&[exposed, sasl, plain, "yeoul.http.ssl.enable=false"]);
        assert!(console_problem(&without_tls).unwrap().contains("without encryption"));
        assert_eq!(console_problem(&config(&[exposed, "yeoul.console.enable=false"])), None);
    }
}
