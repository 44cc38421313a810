//! The private key and the certificate chain with which a node or a client proves its name.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{self, SHA256};
use config::ConfigError;
use config::keys::broker::*;
use pkcs8::der::DateTime;
use protocol::Secret;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SigningKey};

use crate::certificate::Certificate;
use crate::name;
use crate::settings::Settings;
use crate::store::{Store, StoreReader};

/// The facts about a certificate that logs, metrics and renewals need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The distinguished name, in the form of RFC 2253.
    pub subject: String,
    /// The host names and addresses among the subject alternative names.
    pub hosts: Vec<String>,
    /// The period in which it is valid, in seconds since 1970.
    pub validity: RangeInclusive<u64>,
}

impl Summary {
    /// Returns the end of the validity, such as `2027-12-25T18:00:00Z`.
    pub fn expiry(&self) -> String {
        date(*self.validity.end())
    }

    /// Checks that this certificate can replace `old` without locking out a client. `now` is in seconds since 1970.
    pub(crate) fn check_replaces(&self, old: &Summary, settings: &Settings, now: u64) -> Result<(), ConfigError> {
        let allow = |name| format!("to permit this, restart the node with `{name}=true`");
        if self != old && !self.validity.contains(&now) {
            let start = date(*self.validity.start());
            let end = self.expiry();
            return Err(ConfigError::new(format!("the new certificate is valid only from {start} to {end}")));
        }
        if !self.subject.eq_ignore_ascii_case(&old.subject) && !settings.is_true(SSL_ALLOW_DN_CHANGES) {
            let message = format!("the new certificate has the name `{}` instead of `{}`", self.subject, old.subject);
            return Err(ConfigError::new(message).with_hint(allow(SSL_ALLOW_DN_CHANGES)));
        }
        if let Some(host) = old.hosts.iter().find(|host| !self.hosts.contains(host))
            && !settings.is_true(SSL_ALLOW_SAN_CHANGES)
        {
            let message = format!("the new certificate lacks the subject alternative name `{host}`");
            return Err(ConfigError::new(message).with_hint(allow(SSL_ALLOW_SAN_CHANGES)));
        }
        Ok(())
    }
}

/// Formats seconds since 1970.
pub(crate) fn date(seconds: u64) -> String {
    DateTime::from_unix_duration(Duration::from_secs(seconds))
        .map_or_else(|_| seconds.to_string(), |date| date.to_string())
}

/// A key with its chain.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) key: Arc<CertifiedKey>,
    pub(crate) summary: Summary,
    /// The digest of the private key.
    pub(crate) secret: Secret,
}

impl Identity {
    /// Loads the key store. None if the settings have none.
    pub(crate) fn load(settings: &Settings) -> Result<Option<Identity>, ConfigError> {
        let read = |setting| StoreReader { settings, setting, wants_keys: true }.read();
        let file = read(SSL_KEYSTORE_LOCATION)?;
        let key = read(SSL_KEYSTORE_KEY)?;
        let chain = read(SSL_KEYSTORE_CERTIFICATE_CHAIN)?;

        let (name, store) = match (file, key, chain) {
            (None, None, None) => return Ok(None),
            (Some(store), None, None) => (SSL_KEYSTORE_LOCATION, store),
            (None, Some(key), Some(chain)) => {
                (SSL_KEYSTORE_KEY, Store { keys: key.keys, certificates: chain.certificates })
            }
            _ => {
                let error = ConfigError::new(format!(
                    "`{SSL_KEYSTORE_KEY}` and `{SSL_KEYSTORE_CERTIFICATE_CHAIN}` need each other, and exclude `{SSL_KEYSTORE_LOCATION}`"
                ));
                return Err(error.with_hint("set either both PEM texts or the file"));
            }
        };

        let error = |(problem, hint)| ConfigError::new(format!("{} {problem}", settings.source(name))).with_hint(hint);
        Identity::of(&store).map(Some).map_err(error)
    }

    /// Uses the first key that has a certificate. The error has a problem and a hint.
    fn of(store: &Store) -> Result<Identity, (&'static str, &'static str)> {
        let both = "a key store needs the key and its certificate chain, for example from `cat node.key node.crt`";
        if store.keys.is_empty() {
            return Err(("contains no private key", both));
        }

        let keys: Vec<_> =
            store.keys.iter().filter_map(|der| Some((any_supported_type(der).ok()?, der.secret_der()))).collect();
        if keys.is_empty() {
            let hint = "use ECDSA with P-256, P-384 or P-521, Ed25519, or RSA with at least 2048 bits: `keytool -genkeypair -keyalg EC`";
            return Err(("contains a key of an unsupported type or size, such as DSA", hint));
        }

        let identity = keys.into_iter().find_map(|(key, der)| Identity::with_chain(key, der, &store.certificates));
        identity.ok_or(("contains a key without a matching certificate", both))
    }

    /// Finds the certificate of a key, and then each issuer.
    /// PKCS#12 has no order, and often holds unrelated certificates.
    fn with_chain(key: Arc<dyn SigningKey>, key_der: &[u8], all: &[CertificateDer<'static>]) -> Option<Identity> {
        let public_key = key.public_key()?;
        let mut unused: Vec<_> = all.iter().filter_map(|der| Some((der, Certificate::parse(der)?))).collect();
        let leaf_index = unused.iter().position(|(_, certificate)| certificate.public_key() == public_key.as_ref())?;
        let (der, leaf) = unused.remove(leaf_index);
        let summary =
            Summary { subject: name::rfc2253(leaf.subject())?, hosts: leaf.hosts(), validity: leaf.validity() };

        let mut chain = vec![der.clone()];
        let mut issuers = vec![leaf.issuer().as_raw()];
        while let Some(index) = unused.iter().position(|(_, one)| issuers.contains(&one.subject().as_raw())) {
            let (der, certificate) = unused.remove(index);
            issuers.push(certificate.issuer().as_raw());
            if !chain.contains(der) {
                chain.push(der.clone());
            }
        }

        let secret = Secret::from(digest::digest(&SHA256, key_der).as_ref().to_vec());
        Some(Identity { key: Arc::new(CertifiedKey::new(chain, key)), summary, secret })
    }
}
