//! Settings that restrict what clients may do, and that Yeoul does not enforce yet. A broker that ignored them would be more open than its
//! file says, so it does not start.

use super::network::{controller_names, protocols};
use crate::error::ConfigError;
use crate::layers::Layers;
use crate::listener::{SecurityProtocol, parse_listeners};

/// Settings that must be empty or have their default, and what Yeoul does not do.
const RULES: &[(&str, &str)] = &[
    ("alter.config.policy.class.name", "does not check changes of settings against a policy"),
    ("client.quota.callback.class", "does not call classes for quotas"),
    ("create.topic.policy.class.name", "does not check new topics against a policy"),
    ("principal.builder.class", "does not identify clients"),
    ("remote.log.storage.system.enable", "does not copy records to remote storage"),
    ("ssl.client.auth", "does not check certificates of clients"),
];

/// One error for each setting, so that all of them can be changed at once. The last one says how to start without these rules.
pub(super) fn check(layers: &Layers) -> Vec<ConfigError> {
    let rules = RULES.iter().filter(|(name, _)| is_set(layers, name));
    let rules = rules.map(|(name, lacking)| ConfigError::new(format!("`{name}` is set, but Yeoul {lacking} yet")));
    let mut errors: Vec<ConfigError> = listeners(layers).into_iter().chain(rules).collect();
    if let Some(last) = errors.pop() {
        errors.push(last.with_hint(
            "every client that can reach Yeoul may read and change everything. If that is acceptable, remove these settings and use \
             PLAINTEXT listeners",
        ));
    }
    errors
}

/// Whether a setting, or the same setting of one listener, asks for more than its default.
fn is_set(layers: &Layers, name: &str) -> bool {
    let usual = crate::setting(crate::Scope::Broker, name).and_then(|row| row.default.value()).unwrap_or_default();
    let asks =
        |value: &str| !value.is_empty() && !value.eq_ignore_ascii_case(usual) && format!("class {value}") != usual;
    let of_listener = |key: &str| {
        let rest = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
        rest.is_some_and(|(_, rest)| rest == name)
    };
    layers.file.iter().any(|(key, value)| (key == name || of_listener(key)) && asks(value.trim()))
}

/// Listeners that encrypt or authenticate.
fn listeners(layers: &Layers) -> Vec<ConfigError> {
    let protocols = protocols(layers, &controller_names(layers)).unwrap_or_default();
    // Listeners that cannot be parsed have an error of their own.
    let listeners = parse_listeners(&layers.list("listeners"), &protocols, true).unwrap_or_default();
    let protected = listeners
        .iter()
        .filter(|listener| matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl));
    let refused = |listener: &crate::Listener| {
        let (name, protocol) = (&listener.name, listener.protocol.name());
        ConfigError::new(format!("`listeners` has `{name}` with {protocol}, but Yeoul does not support TLS yet"))
    };
    protected.map(refused).collect()
}
