//! The checks of TLS and SASL that a node makes at its start, without starting it.

use config::{BrokerConfig, ConfigError, SecurityProtocol};

use crate::node::outgoing::Outgoing;
use crate::security::{certificates, logins};

/// Whether the passwords and files in the settings of a node are available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    /// The settings are complete, and this process can read the files that they name.
    Readable,
    /// The settings come from DescribeConfigs. Only the presence of passwords and paths counts.
    Hidden,
}

/// Returns the reasons why TLS or SASL would prevent the start of a node. Opens no connection and changes no file.
pub fn security_errors(config: &BrokerConfig, secrets: Secrets) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    for listener in config.network.listeners.iter().chain(&config.network.controller_listeners) {
        if matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl) {
            errors.extend(certificates::check(config.values(), listener, secrets).err());
        }
        if matches!(listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) {
            errors.extend(logins::errors(config.values(), &listener.name, secrets));
        }
    }

    let outgoing = match secrets {
        Secrets::Readable => Outgoing::new(config).map(drop),
        Secrets::Hidden => Outgoing::check_mechanisms(config),
    };
    errors.extend(outgoing.err().map(ConfigError::new));
    errors
}
