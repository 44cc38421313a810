//! Kafka's `ssl.*` settings, and the files that they name.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::sync::Arc;

use aws_lc_rs::digest;
use config::keys::broker::*;
use config::keys::{OfBroker, ValueType};
use config::{ConfigError, Key};
use protocol::Secret;
use rustls::crypto::{CryptoProvider, aws_lc_rs as provider};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion, version};

/// A setting with a store or a password.
pub(crate) type StoreKey = Key<OfBroker, Option<String>>;

/// The settings that this crate reads. Clients use the same names as brokers.
const NAMES: [&str; 15] = [
    SSL_KEYSTORE_LOCATION.name,
    SSL_KEYSTORE_PASSWORD.name,
    SSL_KEYSTORE_KEY.name,
    SSL_KEY_PASSWORD.name,
    SSL_KEYSTORE_CERTIFICATE_CHAIN.name,
    SSL_TRUSTSTORE_LOCATION.name,
    SSL_TRUSTSTORE_PASSWORD.name,
    SSL_TRUSTSTORE_CERTIFICATES.name,
    SSL_CLIENT_AUTH.name,
    SSL_PRINCIPAL_MAPPING_RULES.name,
    SSL_ENDPOINT_IDENTIFICATION_ALGORITHM.name,
    SSL_ALLOW_DN_CHANGES.name,
    SSL_ALLOW_SAN_CHANGES.name,
    SSL_ENABLED_PROTOCOLS.name,
    SSL_CIPHER_SUITES.name,
];

static VERSIONS: [(&str, &SupportedProtocolVersion); 2] = [("TLSv1.3", &version::TLS13), ("TLSv1.2", &version::TLS12)];

/// The size limit of a store. The trusted certificates of an operating system need 250 KiB.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The `ssl.*` settings of a listener or a client, with the content of their files at one moment.
#[derive(Clone, Debug)]
pub struct Settings {
    values: BTreeMap<&'static str, Secret>,
    files: BTreeMap<&'static str, Secret>,
}

impl Settings {
    /// Reads the settings and their files. `lookup` gets a name without prefix, such as `ssl.keystore.location`, and
    /// returns None if the setting is not set.
    ///
    /// # Errors
    /// If the file of a key store or trust store is unreadable. Its content is not checked here.
    pub fn read(lookup: impl Fn(&str) -> Option<String>) -> Result<Settings, ConfigError> {
        let mut settings = Settings::without_files(lookup);
        for key in [SSL_KEYSTORE_LOCATION, SSL_TRUSTSTORE_LOCATION] {
            let Some(path) = settings.get(key) else { continue };
            let content = read_store(path).map_err(|error| {
                ConfigError::new(format!("cannot read {}: {error}", settings.source(key)))
                    .with_hint("check the path, and that the user of this process may read the file")
            })?;
            settings.files.insert(key.name, content);
        }
        Ok(settings)
    }

    /// Like [`Settings::read`], but reads no file. Only [`Acceptor::check`](crate::Acceptor::check) can use the result.
    pub fn without_files(lookup: impl Fn(&str) -> Option<String>) -> Settings {
        let values = NAMES.into_iter().filter_map(|name| Some((name, Secret::from(lookup(name)?)))).collect();
        Settings { values, files: BTreeMap::new() }
    }

    /// Whether a setting has an effect here, or names the type of a store, which its content also shows.
    pub fn knows(name: &str) -> bool {
        NAMES.contains(&name) || matches!(name, "ssl.keystore.type" | "ssl.truststore.type")
    }

    /// Returns the entries of `ssl.enabled.protocols` and `ssl.cipher.suites` that Yeoul does not offer.
    pub fn omitted_algorithms(&self) -> Vec<&str> {
        let suites: Vec<String> = provider::DEFAULT_CIPHER_SUITES.iter().map(java_name).collect();
        let is_offered =
            |name: &str| VERSIONS.iter().any(|(known, _)| *known == name) || suites.iter().any(|known| known == name);
        self.list(SSL_ENABLED_PROTOCOLS)
            .into_iter()
            .chain(self.list(SSL_CIPHER_SUITES))
            .filter(|name| !is_offered(name))
            .collect()
    }

    /// Returns a hash that changes with each setting and with the content of each file.
    pub fn fingerprint(&self) -> Vec<u8> {
        let mut hash = digest::Context::new(&digest::SHA256);
        for (name, value) in self.values.iter().chain(&self.files) {
            hash.update(name.as_bytes());
            hash.update(&value.expose().len().to_be_bytes());
            hash.update(value.expose());
        }
        hash.finish().as_ref().to_vec()
    }

    /// Returns a value without the white space around it, as Kafka reads it. None if it is empty.
    pub(crate) fn get<T>(&self, key: Key<OfBroker, T>) -> Option<&str> {
        let text = str::from_utf8(self.values.get(key.name)?.expose()).ok()?.trim();
        (!text.is_empty()).then_some(text)
    }

    /// Whether a setting is set to the empty text.
    pub(crate) fn is_empty(&self, key: Key<OfBroker, String>) -> bool {
        self.values.contains_key(key.name) && self.get(key).is_none()
    }

    pub(crate) fn is_true(&self, key: Key<OfBroker, bool>) -> bool {
        self.get(key).and_then(bool::from_text) == Some(true)
    }

    /// Returns the content of the file that a setting names.
    pub(crate) fn file(&self, key: StoreKey) -> Option<&[u8]> {
        self.files.get(key.name).map(Secret::expose)
    }

    /// Describes a setting for an error message, with the path if it names a file.
    pub(crate) fn source(&self, key: StoreKey) -> String {
        let names_file = [SSL_KEYSTORE_LOCATION.name, SSL_TRUSTSTORE_LOCATION.name].contains(&key.name);
        match self.get(key) {
            Some(path) if names_file => format!("the file {path} of `{key}`"),
            _ => format!("`{key}`"),
        }
    }

    fn list(&self, key: Key<OfBroker, Vec<String>>) -> Vec<&str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|word| !word.is_empty()).collect()
    }

    /// Returns the enabled cipher suites and versions. Lists from Kafka may contain others, which are left out.
    pub(crate) fn algorithms(&self) -> Result<Algorithms, ConfigError> {
        let mut versions = self.versions()?;
        let cipher_suites = self.cipher_suites(&versions)?;
        versions.retain(|version| cipher_suites.iter().any(|suite| suite.version() == *version));
        Ok(Algorithms {
            provider: Arc::new(CryptoProvider { cipher_suites, ..provider::default_provider() }),
            versions,
        })
    }

    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, ConfigError> {
        let wanted = self.list(SSL_ENABLED_PROTOCOLS);
        let enabled = VERSIONS.into_iter().filter(|(name, _)| wanted.is_empty() || wanted.contains(name));
        let enabled: Vec<_> = enabled.map(|(_, version)| version).collect();
        if enabled.is_empty() {
            let message = format!("`{SSL_ENABLED_PROTOCOLS}` contains no supported version: {}", wanted.join(","));
            return Err(ConfigError::new(message).with_hint("use TLSv1.3, TLSv1.2, or both"));
        }
        Ok(enabled)
    }

    fn cipher_suites(&self, versions: &[&SupportedProtocolVersion]) -> Result<Vec<SupportedCipherSuite>, ConfigError> {
        let mut known = provider::DEFAULT_CIPHER_SUITES.to_vec();
        known.retain(|suite| versions.contains(&suite.version()));
        // AES-128 needs the least CPU.
        known.sort_by_key(|suite| !java_name(suite).contains("AES_128"));

        let wanted = self.list(SSL_CIPHER_SUITES);
        if wanted.is_empty() {
            return Ok(known);
        }

        let find = |name: &&str| known.iter().copied().find(|suite| java_name(suite) == *name);
        let enabled: Vec<_> = wanted.iter().filter_map(find).collect();
        if enabled.is_empty() {
            let names: Vec<String> = known.iter().map(java_name).collect();
            let message = format!(
                "`{SSL_CIPHER_SUITES}` contains no supported suite for the versions in `{SSL_ENABLED_PROTOCOLS}`"
            );
            return Err(ConfigError::new(message).with_hint(format!("remove it, or choose from {}", names.join(", "))));
        }
        Ok(enabled)
    }
}

/// The enabled cipher suites, in the order of preference, and the versions that they belong to.
pub(crate) struct Algorithms {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

/// Returns the error for settings that rustls rejects.
pub(crate) fn unusable(error: rustls::Error) -> ConfigError {
    ConfigError::new(format!("cannot use the `ssl.*` settings: {error}"))
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// Reads a file, or the key and the chain in a directory where Kubernetes has mounted a TLS secret.
fn read_store(path: &str) -> io::Result<Secret> {
    let key = format!("{path}/tls.key");
    if fs::metadata(&key).is_err() {
        return read_file(path);
    }

    let key = read_file(&key)?;
    let chain = read_file(&format!("{path}/tls.crt"))?;
    Ok([key.expose(), b"\n", chain.expose()].concat().into())
}

/// Reads only regular files: AlterConfigs can name any path, and a pipe or a device would never end.
fn read_file(path: &str) -> io::Result<Secret> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is not a regular file of at most 16 MiB"));
    }

    let mut content = Vec::with_capacity(metadata.len() as usize + 1);
    fs::File::open(path)?.take(metadata.len()).read_to_end(&mut content)?;
    Ok(content.into())
}
