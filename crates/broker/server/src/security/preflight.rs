//! The checks of TLS, SASL and ACLs that a node makes at its start, without starting it.

use config::{BrokerConfig, ConfigError, Overrides, SecurityProtocol};
use host::Disk;
use metadata::{ConfigResource, Image};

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

/// Fails if the node would ignore a protection in its own copy of the metadata. Changes no file.
///
/// # Errors
/// If it lacks an authorizer for the ACLs, or its dynamic settings ask for certificates that it would not check.
pub fn check_stored_protections(config: &BrokerConfig, disk: &dyn Disk) -> Result<(), ConfigError> {
    check_protections(config, &quorum::preview_security(disk, &config.node.metadata_log_dir))
}

/// Fails if the node would ignore a protection in the metadata.
pub(crate) fn check_protections(config: &BrokerConfig, image: &Image) -> Result<(), ConfigError> {
    if image.security.acls().next().is_some() {
        config.check_accepts_acls()?;
    }

    let of = |resource| -> Overrides {
        image.configs.of(&resource).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let dynamic = config.with_dynamic(&of(ConfigResource::all_brokers()), &of(ConfigResource::broker(config.node.id)));
    let Some(error) = dynamic.client_auth_errors().into_iter().next() else { return Ok(()) };
    Err(ConfigError { message: format!("with the dynamic settings of this node, {}", error.message), ..error })
}
