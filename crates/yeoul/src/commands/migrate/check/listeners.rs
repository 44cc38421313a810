//! The static settings of single listeners.

use std::fmt::Display;

use config::keys::{Key, OfBroker};
use config::{BrokerConfig, Layers, Listener, SecurityProtocol};

/// A listener with the settings of its node.
pub struct ListenerSettings<'a> {
    layers: &'a Layers,
    pub listener: &'a Listener,
}

impl ListenerSettings<'_> {
    /// Returns the listeners for clients, brokers and controllers.
    pub fn all(config: &BrokerConfig) -> impl Iterator<Item = ListenerSettings<'_>> {
        let listeners = config.network.listeners.iter().chain(&config.network.controller_listeners);
        listeners.map(|listener| ListenerSettings { layers: config.values(), listener })
    }

    pub fn uses_tls(&self) -> bool {
        matches!(self.listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    pub fn uses_sasl(&self) -> bool {
        matches!(self.listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }

    /// Adds the prefix of the listener.
    pub fn key(&self, name: impl Display) -> String {
        format!("listener.name.{}.{name}", self.listener.name.to_lowercase())
    }

    /// Returns the value with the prefix of the listener. The name can start with a SASL mechanism.
    pub fn own_text(&self, name: &str) -> Option<&str> {
        self.layers.file.get(&self.key(name))
    }

    /// Returns the effective value, or the empty text.
    pub fn text<T>(&self, key: Key<OfBroker, T>) -> &str {
        self.own_text(key.name).or_else(|| self.layers.text(key)).unwrap_or_default()
    }
}
