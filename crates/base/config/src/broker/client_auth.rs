//! The rules for client certificates. A listener does not start if it would accept more clients than the settings say.

use super::misspelling::{intended_key, is_of_listener};
use crate::error::ConfigError;
use crate::keys::broker::{SSL_CLIENT_AUTH, SSL_TRUSTSTORE_CERTIFICATES, SSL_TRUSTSTORE_LOCATION};
use crate::layers::Layers;
use crate::listener::{Listener, SecurityProtocol};

/// Whether a listener asks for client certificates, with `requested` or `required`.
pub fn verifies_clients(layers: &Layers, listener: &Listener) -> bool {
    !client_auth(layers, listener).eq_ignore_ascii_case("none")
}

/// Whether a listener rejects each client without a certificate.
pub fn requires_certificate(layers: &Layers, listener: &Listener) -> bool {
    is_required(client_auth(layers, listener))
}

/// Fails if a listener would ignore a required certificate, or accept those of every public authority.
pub fn check_client_auth(layers: &Layers, listener: &Listener) -> Result<(), ConfigError> {
    let name = &listener.name;
    let prefix = format!("listener.name.{}", name.to_lowercase());
    let own = layers.own_text_of_listener(name, SSL_CLIENT_AUTH);
    let has_tls = matches!(listener.protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl);

    if !has_tls && own.is_some_and(is_required) {
        let message = format!("`{prefix}.{SSL_CLIENT_AUTH}` requires certificates, but the listener {name} has no TLS");
        let hint = "use SSL or SASL_SSL for it in `listener.security.protocol.map`, or delete the setting";
        return Err(ConfigError::new(message).with_hint(hint));
    }

    if has_tls
        && own.is_none()
        && !requires_certificate(layers, listener)
        && let Some(key) = stray_requirement(layers)
    {
        let protocol = listener.protocol.name();
        let message = format!("`{key}` requires certificates, but does not apply to the {protocol} listener {name}");
        let hint = format!("set `{prefix}.{SSL_CLIENT_AUTH}` to `required`, or to `none` if its clients need none");
        return Err(ConfigError::new(message).with_hint(hint));
    }

    let has_store = [SSL_TRUSTSTORE_LOCATION, SSL_TRUSTSTORE_CERTIFICATES].into_iter().any(|key| {
        let text = layers.own_text_of_listener(name, key).or(layers.text(key));
        text.is_some_and(|text| !text.trim().is_empty())
    });
    if verifies_clients(layers, listener) && !has_store {
        let message = format!(
            "the listener {name} asks for client certificates, but has no trust store, so it would accept those of \
             every public authority"
        );
        let hint = format!("set `{prefix}.{SSL_TRUSTSTORE_LOCATION}` to a trust store with your own authority");
        return Err(ConfigError::new(message).with_hint(hint));
    }
    Ok(())
}

/// As in Kafka, `ssl.client.auth` without a prefix does not apply to SASL_SSL.
fn client_auth<'a>(layers: &'a Layers, listener: &Listener) -> &'a str {
    let own = layers.own_text_of_listener(&listener.name, SSL_CLIENT_AUTH);
    let text = match listener.protocol {
        SecurityProtocol::Ssl => own.or(layers.text(SSL_CLIENT_AUTH)),
        SecurityProtocol::SaslSsl => own,
        SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => None,
    };
    text.unwrap_or("none").trim()
}

/// Returns a key that requires certificates of no listener: it has no prefix, an unknown one, or a longer name.
fn stray_requirement(layers: &Layers) -> Option<&str> {
    if layers.text(SSL_CLIENT_AUTH).is_some_and(is_required) {
        return Some(SSL_CLIENT_AUTH.name);
    }

    let file = &layers.file;
    let required = file.iter().filter(|(key, value)| key.contains(SSL_CLIENT_AUTH.name) && is_required(value));
    // The key of a plug-in starts with its own word.
    let mut own = required.map(|(key, _)| key).filter(|key| key.starts_with("listener") || key.starts_with("ssl."));
    // A slip in the spelling has its own error.
    own.find(|key| *key != SSL_CLIENT_AUTH.name && !is_of_listener(file, key) && intended_key(file, key).is_none())
}

fn is_required(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("required")
}
