//! Settings for metrics, the console and slow requests.

use std::time::Duration;

use super::{Network, requires_certificate};
use crate::error::ConfigError;
use crate::keys::broker::*;
use crate::keys::{Key, OfBroker, ValueType};
use crate::layers::Layers;
use crate::listener::{SecurityProtocol, is_loopback, parse_host_port};

/// HTTP listener, console and slow request log.
#[derive(Clone, Debug, PartialEq)]
pub struct Monitoring {
    /// `yeoul.http.listener`: the host, empty for all interfaces, and the port, 0 for a free one.
    pub http_listener: Option<(String, u16)>,
    /// `yeoul.http.ssl.enable`. Without it, whether other machines can send the logins of SASL_SSL.
    pub http_uses_tls: bool,
    /// `yeoul.console.enable`.
    pub has_console: bool,
    /// `yeoul.console.readonly`.
    pub is_console_readonly: bool,
    /// `yeoul.console.listener.name`, in upper case.
    pub console_listener: Option<String>,
    /// `yeoul.console.lake.url`.
    pub lake_url: Option<String>,
    /// `yeoul.registry.listener`, in the form of `http_listener`.
    pub registry_listener: Option<(String, u16)>,
    /// `yeoul.registry.ssl.enable`, with the same default as `http_uses_tls`.
    pub registry_uses_tls: bool,
    /// `yeoul.cluster.name`.
    pub cluster_name: Option<String>,
    /// `yeoul.slow.request.ms`; `None` disables the log.
    pub slow_request: Option<Duration>,
}

impl Monitoring {
    pub(super) fn read(layers: &Layers, network: &Network) -> Result<Monitoring, ConfigError> {
        let address = |key, port| text(layers, key).map(|text| listener(key, text, port)).transpose();
        let http_listener = address(YEOUL_HTTP_LISTENER, 9095)?;
        let registry_listener = address(YEOUL_REGISTRY_LISTENER, 8081)?;

        let uses_tls = |key, address: &Option<(String, u16)>| {
            let is_remote = address.as_ref().is_some_and(|(host, _)| !is_loopback(host));
            let explicit = layers.file.text(key).and_then(bool::from_text);
            explicit.unwrap_or(is_remote && has_encrypted_logins(layers, network))
        };
        Ok(Monitoring {
            http_uses_tls: uses_tls(YEOUL_HTTP_SSL_ENABLE, &http_listener),
            registry_uses_tls: uses_tls(YEOUL_REGISTRY_SSL_ENABLE, &registry_listener),
            http_listener,
            registry_listener,
            has_console: layers.get(YEOUL_CONSOLE_ENABLE),
            is_console_readonly: layers.get(YEOUL_CONSOLE_READONLY),
            console_listener: text(layers, YEOUL_CONSOLE_LISTENER_NAME).map(str::to_uppercase),
            lake_url: text(layers, YEOUL_CONSOLE_LAKE_URL).map(str::to_owned),
            cluster_name: text(layers, YEOUL_CLUSTER_NAME).map(str::to_owned),
            slow_request: slow_request(layers),
        })
    }

    pub(super) fn with_dynamic(&self, layers: &Layers) -> Monitoring {
        Monitoring { slow_request: slow_request(layers), ..self.clone() }
    }
}

/// Whether HTTP would receive the passwords or tokens of a SASL_SSL listener.
/// If that listener requires a certificate too, plain HTTP accepts none of its logins.
fn has_encrypted_logins(layers: &Layers, network: &Network) -> bool {
    let chosen = text(layers, YEOUL_CONSOLE_LISTENER_NAME);
    network.listeners.iter().any(|listener| {
        listener.protocol == SecurityProtocol::SaslSsl
            && chosen.is_none_or(|name| name.eq_ignore_ascii_case(&listener.name))
            && !requires_certificate(layers, listener)
    })
}

fn text(layers: &Layers, key: Key<OfBroker, String>) -> Option<&str> {
    layers.text(key).map(str::trim).filter(|text| !text.is_empty())
}

fn slow_request(layers: &Layers) -> Option<Duration> {
    u64::try_from(layers.get(YEOUL_SLOW_REQUEST_MS)).ok().map(Duration::from_millis)
}

fn listener(key: Key<OfBroker, String>, text: &str, usual_port: u16) -> Result<(String, u16), ConfigError> {
    parse_host_port(text).ok_or_else(|| {
        ConfigError::new(format!("`{key}` is `{text}`, which is not host:port"))
            .with_hint(format!("write `127.0.0.1:{usual_port}`, or `:{usual_port}` for all interfaces"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_needs_a_port() {
        let listener = |text| listener(YEOUL_HTTP_LISTENER, text, 9095);
        assert_eq!(listener(":9095"), Ok((String::new(), 9095)));
        assert!(listener("9095").is_err() && listener("127.0.0.1").is_err());
    }
}
