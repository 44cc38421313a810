//! TLS for outgoing connections.

use std::sync::Arc;
use std::{fmt, io};

use config::ConfigError;
use config::keys::broker::SSL_ENDPOINT_IDENTIFICATION_ALGORITHM;
use net::Stream;
use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection};

use crate::failure::Failure;
use crate::identity::{Identity, Summary};
use crate::settings::{Settings, unusable};
use crate::stream::TlsStream;
use crate::trust::{ServerVerifier, Trust};

/// Secures outgoing connections. All clones share their certificates, so [`replace`](Connector::replace) reaches each
/// of them.
#[derive(Clone)]
pub struct Connector(Arc<Mutex<Arc<Loaded>>>);

struct Loaded {
    config: Arc<ClientConfig>,
    verifier: Arc<ServerVerifier>,
    identity: Option<Identity>,
}

impl Connector {
    /// Reads the `ssl.*` settings and their files. See [`Settings::read`] for `lookup`.
    ///
    /// # Errors
    /// Those of [`Settings::read`] and [`Connector::load`].
    pub fn new(lookup: impl Fn(&str) -> Option<String>) -> Result<Connector, ConfigError> {
        Connector::load(&Settings::read(lookup)?)
    }

    /// Decodes the stores. Without a trust store, the connector trusts the authorities of the operating system.
    ///
    /// # Errors
    /// If the protocols or cipher suites are invalid, or a store cannot be decoded, for example with a wrong password.
    pub fn load(settings: &Settings) -> Result<Connector, ConfigError> {
        let algorithms = settings.algorithms()?;
        let trust = Trust::load(settings, &algorithms.provider)?;
        let verifier =
            Arc::new(ServerVerifier { trust, checks_host: !settings.is_empty(SSL_ENDPOINT_IDENTIFICATION_ALGORITHM) });

        let builder = ClientConfig::builder_with_provider(algorithms.provider);
        let builder = builder.with_protocol_versions(&algorithms.versions).map_err(unusable)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(verifier.clone());

        let identity = Identity::load(settings)?;
        let mut config = match &identity {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.key.clone()))),
            None => builder.with_no_client_auth(),
        };
        // Connections live long, and a resumed session would skip the check of the certificate.
        config.resumption = Resumption::disabled();
        Ok(Connector(Arc::new(Mutex::new(Arc::new(Loaded { config: Arc::new(config), verifier, identity })))))
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.0.lock())
    }

    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig::clone(&self.loaded().config)
    }

    /// Performs the handshake with `host`: a name or an IP address, without port. It has no time limit.
    ///
    /// Flush the returned stream after each message.
    ///
    /// # Errors
    /// If `host` is invalid, one side rejects the other, or the connection is lost. [`Failure::of`] tells the first two
    /// from the last. With TLS 1.3, the server's rejection of this client's certificate arrives only with the first
    /// read.
    pub async fn connect(&self, host: &str, stream: Stream) -> io::Result<Stream> {
        let name = ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']').to_owned());
        let name = name.map_err(|_| Failure::new(format!("`{host}` is not a valid host name for TLS")))?;
        let session = ClientConnection::new(Arc::clone(&self.loaded().config), name).map_err(Failure::from)?;
        let mut stream = TlsStream::new(stream, session, Vec::new());
        stream.handshake().await?;
        Ok(Stream::Tls(stream))
    }

    /// Returns the certificate that the connector presents, if it has one.
    pub fn certificate(&self) -> Option<Summary> {
        self.loaded().identity.as_ref().map(|identity| identity.summary.clone())
    }

    /// Checks that a node with the settings of `new` can still connect to its peers, which usually have the same trust
    /// store.
    ///
    /// # Errors
    /// If `new` has lost the key store, does not trust its own certificate any more, or fails the checks of
    /// [`Acceptor::check_replacement`](crate::Acceptor::check_replacement). Keep the current connector then.
    pub fn check_replacement(&self, new: &Connector, settings: &Settings) -> Result<(), ConfigError> {
        let old = self.loaded();
        let new = new.loaded();
        match (&old.identity, &new.identity) {
            (Some(old), Some(new)) => new.summary.check_replaces(&old.summary, settings, UnixTime::now().as_secs())?,
            (Some(_), None) => return Err(ConfigError::new("the key store cannot be removed while the node runs")),
            (None, _) => {}
        }

        match (old.verify_itself(), new.verify_itself()) {
            (Ok(()), Err(failure)) => Err(ConfigError::new(format!("other nodes would reject this node: {failure}"))),
            _ => Ok(()),
        }
    }

    /// Makes this connector and its clones use the settings of `new`. Open connections are not affected.
    pub fn replace(&self, new: &Connector) {
        let loaded = new.loaded();
        *self.0.lock() = loaded;
    }
}

impl Loaded {
    fn verify_itself(&self) -> Result<(), Failure> {
        let Some((leaf, rest)) = self.identity.as_ref().and_then(|own| own.key.cert.split_first()) else {
            return Ok(());
        };
        Ok(self.verifier.trust.verify_server(leaf, rest, UnixTime::now())?)
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Connector").field("certificate", &self.certificate()).finish()
    }
}
