//! TLS and SASL for the connections that this node opens to other nodes.
//!
//! A node uses the protocol and the settings of the listener to which it connects: the first controller listener, or
//! the inter-broker listener. So all nodes need the same settings for these listeners, apart from their certificates.

use client::{LoginKeys, Security};
use config::keys::broker::{
    SASL_JAAS_CONFIG, SASL_MECHANISM_CONTROLLER_PROTOCOL, SASL_MECHANISM_INTER_BROKER_PROTOCOL,
};
use config::keys::{Key, OfBroker};
use config::{BrokerConfig, Layers, SecurityProtocol};
use protocol::scram::ScramMechanism;
use sasl::server::Mechanism;
use tls::Connector;

/// The kind of listener to which a connection leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Controller,
    InterBroker,
}

/// The protection of both routes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outgoing {
    controller: Security,
    inter_broker: Security,
    /// The certificates of both routes, by listener name.
    connectors: Vec<(String, Connector)>,
}

impl Outgoing {
    /// Reads certificates and credentials. The error names the setting.
    pub(crate) fn new(config: &BrokerConfig) -> Result<Outgoing, String> {
        let to_controllers = Target::of(config, Route::Controller);
        let to_brokers = Target::of(config, Route::InterBroker);
        to_controllers.check_no_scram(config)?;
        let controller = to_controllers.security(config)?;
        let inter_broker = if config.node.roles.broker { to_brokers.security(config)? } else { Security::default() };
        let named = [(to_controllers.name, &controller), (to_brokers.name, &inter_broker)];
        let connectors =
            named.iter().filter_map(|(name, security)| Some((name.to_string(), security.tls()?.clone()))).collect();
        Ok(Outgoing { controller, inter_broker, connectors })
    }

    /// Makes the checks of [`Outgoing::new`] that need neither files nor passwords.
    pub(crate) fn check_mechanisms(config: &BrokerConfig) -> Result<(), String> {
        let to_controllers = Target::of(config, Route::Controller);
        to_controllers.check_no_scram(config)?;

        // A single node opens no connections.
        if is_alone(config) {
            return Ok(());
        }

        to_controllers.check_mechanism()?;
        if config.node.roles.broker {
            Target::of(config, Route::InterBroker).check_mechanism()?;
        }
        Ok(())
    }

    /// Returns the certificates with which this node connects to a listener of other nodes.
    /// A replacement reaches all new connections.
    pub(crate) fn connector(&self, listener: &str) -> Option<&Connector> {
        self.connectors.iter().find(|(name, _)| name == listener).map(|(_, connector)| connector)
    }

    pub(crate) fn security(&self, route: Route) -> Security {
        match route {
            Route::Controller => self.controller.clone(),
            Route::InterBroker => self.inter_broker.clone(),
        }
    }
}

/// The listener at the end of a route.
struct Target<'a> {
    layers: &'a Layers,
    name: &'a str,
    protocol: SecurityProtocol,
    mechanism_key: Key<OfBroker, String>,
}

impl<'a> Target<'a> {
    fn of(config: &'a BrokerConfig, route: Route) -> Target<'a> {
        let network = &config.network;
        let (name, protocol, mechanism_key) = match route {
            Route::Controller => (
                network.controller_listener_names.first().map_or("", String::as_str),
                network.controller_protocol,
                SASL_MECHANISM_CONTROLLER_PROTOCOL,
            ),
            Route::InterBroker => {
                (&*network.inter_broker_listener, network.inter_broker_protocol, SASL_MECHANISM_INTER_BROKER_PROTOCOL)
            }
        };
        Target { layers: config.values(), name, protocol, mechanism_key }
    }

    fn mechanism(&self) -> &'a str {
        self.layers.text(self.mechanism_key).unwrap_or_default()
    }

    fn uses_sasl(&self) -> bool {
        matches!(self.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }

    fn check_mechanism(&self) -> Result<(), String> {
        let key = self.mechanism_key;
        let mechanism = self.mechanism();
        if !self.uses_sasl() || Mechanism::from_name(mechanism).is_some() {
            return Ok(());
        }
        let supported = Mechanism::ALL.map(Mechanism::name).join(", ");
        Err(format!("{key} is {mechanism}, which Yeoul does not support. Use one of {supported}"))
    }

    /// Brokers can use SCRAM, and so can the only controller, because it needs no login to read the metadata log.
    fn check_no_scram(&self, config: &BrokerConfig) -> Result<(), String> {
        let elects = config.node.roles.controller && !is_alone(config);
        if !elects || !self.uses_sasl() {
            return Ok(());
        }

        match ScramMechanism::from_name(self.mechanism()) {
            None => Ok(()),
            Some(scram) => Err(format!(
                "{} is {}, but controllers cannot log in at each other with SCRAM: the credentials are in the metadata log, which \
                 they can read only after they have logged in. Use PLAIN, or SSL with client certificates",
                self.mechanism_key,
                scram.name()
            )),
        }
    }

    /// A single node opens no connections, so it starts without credentials.
    /// It reports them as missing if another node joins.
    fn security(&self, config: &BrokerConfig) -> Result<Security, String> {
        if self.protocol == SecurityProtocol::Plaintext {
            return Ok(Security::default().with_warnings(self.hint()));
        }
        let security = match self.read() {
            Ok(security) => security,
            Err(reason) if is_alone(config) => Security::unusable(&reason),
            Err(reason) => {
                return Err(format!("this node cannot connect to the listener {} of other nodes: {reason}", self.name));
            }
        };
        Ok(security.with_warnings(self.hint()))
    }

    fn read(&self) -> Result<Security, String> {
        let listener = format!("listener.name.{}.", self.name.to_lowercase());
        let mechanism = format!("{listener}{}.", self.mechanism().to_lowercase());
        let file = &self.layers.file;
        let setting = |key: &str| {
            // The error messages contain the JAAS key with its prefix.
            let key = key.strip_prefix(&mechanism).unwrap_or(key);
            [&*mechanism, &listener, ""].into_iter().find_map(|prefix| file.get(&format!("{prefix}{key}")))
        };
        let keys = LoginKeys { mechanism: self.mechanism_key.name, jaas: &format!("{mechanism}{SASL_JAAS_CONFIG}") };
        Security::new(self.protocol, keys, &setting, || {
            Ok(client::jaas_file()?.of_listener(self.name).unwrap_or_default().to_vec())
        })
    }

    fn hint(&self) -> String {
        format!("compare listener.security.protocol.map and the settings of the listener {} on both nodes", self.name)
    }
}

/// Whether the settings name no controller but this node.
fn is_alone(config: &BrokerConfig) -> bool {
    config.node.roles.controller && config.node.voters.len().max(config.node.bootstrap_servers.len()) <= 1
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const PEERS: (&str, &str) = ("controller.quorum.voters", "1@a:9093,2@b:9093,3@c:9093");
    const SASL_BROKERS: (&str, &str) =
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT");

    fn outgoing(settings: &[(&str, &str)]) -> Result<Outgoing, String> {
        let mut properties = BrokerConfig::standalone(Path::new("/data"));
        for (key, value) in settings.iter() {
            properties.set(*key, *value);
        }
        Outgoing::new(&BrokerConfig::of_stopped_node(&properties).unwrap().0)
    }

    #[test]
    fn scram_between_controllers_is_an_error_with_the_reason() {
        let map = ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT");
        let scram = ("sasl.mechanism.controller.protocol", "SCRAM-SHA-512");
        assert!(outgoing(&[map, scram, PEERS]).unwrap_err().contains("the credentials are in the metadata log"));
        assert!(outgoing(&[scram, PEERS]).is_ok() && outgoing(&[map, scram]).is_ok());
    }

    #[test]
    fn only_a_node_with_peers_needs_credentials_to_start() {
        let scram = ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256");
        assert!(!outgoing(&[SASL_BROKERS, scram]).unwrap().inter_broker.is_plaintext());
        let key = "listener.name.plaintext.scram-sha-256.sasl.jaas.config";
        assert!(outgoing(&[SASL_BROKERS, scram, PEERS]).unwrap_err().contains(key));
        let complete = outgoing(&[SASL_BROKERS, scram, PEERS, (key, "M required username=a password=b;")]).unwrap();
        assert!(complete.controller.is_plaintext() && !complete.inter_broker.is_plaintext());
    }
}
