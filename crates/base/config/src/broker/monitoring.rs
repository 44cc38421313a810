//! Settings for metrics, the console and slow requests.

use std::time::Duration;

use crate::error::ConfigError;
use crate::keys::broker::*;
use crate::keys::{Key, OfBroker};
use crate::layers::Layers;
use crate::listener::parse_host_port;

/// HTTP listener, console and slow request log.
#[derive(Clone, Debug, PartialEq)]
pub struct Monitoring {
    /// `yeoul.http.listener`: the host, empty for all interfaces, and the port, 0 for a free one.
    pub http_listener: Option<(String, u16)>,
    /// `yeoul.http.ssl.enable`.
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
    /// `yeoul.cluster.name`.
    pub cluster_name: Option<String>,
    /// `yeoul.slow.request.ms`; `None` disables the log.
    pub slow_request: Option<Duration>,
}

impl Monitoring {
    pub(super) fn read(layers: &Layers) -> Result<Monitoring, ConfigError> {
        let address = |key, port| text(layers, key).map(|text| listener(key, text, port)).transpose();
        Ok(Monitoring {
            http_listener: address(YEOUL_HTTP_LISTENER, 9095)?,
            registry_listener: address(YEOUL_REGISTRY_LISTENER, 8081)?,
            http_uses_tls: layers.get(YEOUL_HTTP_SSL_ENABLE),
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
