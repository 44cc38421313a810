//! TLS for the connections of a listener.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use config::ConfigError;
use config::keys::broker::*;
use net::Stream;
use protocol::{Principal, Secret};
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::pki_types::UnixTime;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{HandshakeKind, ServerConfig, ServerConnection};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::certificate::Certificate;
use crate::failure::Failure;
use crate::handshakes::Handshakes;
use crate::identity::{Identity, Summary};
use crate::mapping::Mapping;
use crate::name;
use crate::settings::{Settings, unusable};
use crate::stream::TlsStream;
use crate::trust::{ClientVerifier, Trust};

/// The first byte of a ClientHello. A Kafka request starts with it only if it has more than 350 MiB.
const HANDSHAKE_RECORD: u8 = 0x16;
/// A TLS record with an empty ClientHello. Each TLS server answers it with an alert, so a client can find out whether a
/// port uses TLS.
pub const EMPTY_HELLO: [u8; 9] = [HANDSHAKE_RECORD, 3, 1, 0, 4, 1, 0, 0, 0];
/// A TLS record with the fatal alert `decode_error`.
const DECODE_ERROR: [u8; 7] = [0x15, 3, 3, 0, 2, 2, 50];
/// How long a rejected connection stays open. Closing a socket with unread bytes resets it, and the client can then
/// miss the alert.
const LINGER: Duration = Duration::from_millis(100);

/// Secures the connections of one listener. A renewal creates a new acceptor.
pub struct Acceptor {
    config: Arc<ServerConfig>,
    mapping: Mapping,
    certificate: Summary,
    secret: Secret,
}

/// A connection after its handshake.
#[derive(Debug)]
pub struct AcceptedConnection {
    /// Flush it after each message.
    pub stream: Stream,
    /// The user name from the client certificate. None without a certificate.
    pub principal: Option<Principal>,
    /// Whether the client resumed an earlier session.
    pub is_resumed: bool,
}

impl Acceptor {
    /// Decodes the stores.
    ///
    /// # Errors
    /// Those of [`Acceptor::check`], or if a store cannot be decoded, for example with a wrong password.
    pub fn load(settings: &Settings) -> Result<Acceptor, ConfigError> {
        let identity = Identity::load(settings)?.ok_or_else(missing_key_store)?;
        let algorithms = settings.algorithms()?;

        let builder = ServerConfig::builder_with_provider(Arc::clone(&algorithms.provider));
        let builder = builder.with_protocol_versions(&algorithms.versions).map_err(unusable)?;
        let client_auth = client_auth(settings)?;
        let verifies_clients = client_auth != ClientAuth::None;
        let builder = if verifies_clients {
            let trust = Trust::load(settings, &algorithms.provider)?;
            let verifier = ClientVerifier::new(trust, algorithms.provider, client_auth == ClientAuth::Required);
            builder.with_client_cert_verifier(Arc::new(verifier))
        } else {
            builder.with_no_client_auth()
        };

        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity.key)));
        config.ignore_client_order = true;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        // A resumed session skips the check of the client certificate. Each acceptor has its own ticket key
        // (CVE-2025-23419 of nginx).
        config.send_tls13_tickets = usize::from(!verifies_clients);
        if !verifies_clients {
            config.ticketer = Ticketer::new().map_err(unusable)?;
        }

        Ok(Acceptor {
            config: Arc::new(config),
            mapping: mapping(settings)?,
            certificate: identity.summary,
            secret: identity.secret,
        })
    }

    /// Makes the checks of [`Acceptor::load`] that need neither files nor passwords.
    ///
    /// # Errors
    /// If there is no key store, or the protocols, cipher suites, `ssl.client.auth` or the rules for principals are
    /// invalid.
    pub fn check(settings: &Settings) -> Result<(), ConfigError> {
        if settings.get(SSL_KEYSTORE_LOCATION).is_none() && settings.get(SSL_KEYSTORE_KEY).is_none() {
            return Err(missing_key_store());
        }

        settings.algorithms()?;
        client_auth(settings)?;
        mapping(settings).map(drop)
    }

    /// Returns a secret that all holders of the private key share. It does not reveal that key.
    pub fn secret(&self) -> &Secret {
        &self.secret
    }

    /// Returns the certificate that the listener presents.
    pub fn certificate(&self) -> &Summary {
        &self.certificate
    }

    /// Checks that `new` can replace this acceptor without locking out a client.
    ///
    /// # Errors
    /// If a changed certificate is not valid now, or has another subject or lacks a host name although the settings
    /// forbid that. Keep the current acceptor then.
    pub fn check_replacement(&self, new: &Acceptor, settings: &Settings) -> Result<(), ConfigError> {
        new.certificate.check_replaces(&self.certificate, settings, UnixTime::now().as_secs())
    }

    /// Performs the handshake on the thread of `handshakes`. It has no time limit; dropping the future ends it.
    ///
    /// Returns None if the client closes the connection without a byte, as health checks do, or sends [`EMPTY_HELLO`].
    ///
    /// # Errors
    /// If the client does not speak TLS, one side rejects the other, or the connection is lost. [`Failure::of`] tells
    /// the first two from the last.
    pub async fn accept(
        self: Arc<Self>,
        mut stream: Stream,
        handshakes: &Handshakes,
    ) -> io::Result<Option<AcceptedConnection>> {
        // A silent connection gets neither a session nor a place among the handshakes.
        let mut start = [0; EMPTY_HELLO.len()];
        let Ok(len @ 1..) = stream.read(&mut start).await else { return Ok(None) };

        if start[..len] == EMPTY_HELLO {
            stream.write_all(&DECODE_ERROR).await?;
            return Ok(None);
        }
        if start[0] != HANDSHAKE_RECORD {
            let message = "the client does not use TLS, but this listener does. Set `security.protocol` to SSL or SASL_SSL in the client";
            return Err(Failure::new(message).into());
        }

        let accepted = handshakes.run(async move { self.handshake(stream, &start[..len]).await }).await??;
        Ok(Some(accepted))
    }

    async fn handshake(&self, socket: Stream, received: &[u8]) -> io::Result<AcceptedConnection> {
        let session = ServerConnection::new(Arc::clone(&self.config)).map_err(Failure::from)?;
        let mut stream = TlsStream::new(socket, session, received.to_vec());
        if let Err(error) = stream.handshake().await {
            let _ = tokio::time::timeout(LINGER, await_close(stream.into_socket())).await;
            return Err(error);
        }

        let leaf = stream.session.peer_certificates().and_then(<[_]>::first);
        let principal = leaf.map(|leaf| self.principal(leaf)).transpose()?;
        let is_resumed = stream.session.handshake_kind() == Some(HandshakeKind::Resumed);
        Ok(AcceptedConnection { stream: Stream::Tls(stream), principal, is_resumed })
    }

    fn principal(&self, leaf: &[u8]) -> Result<Principal, Failure> {
        let subject = Certificate::parse(leaf).and_then(|leaf| name::rfc2253(leaf.subject()));
        let subject = subject.ok_or_else(|| Failure::new("the client certificate has a malformed subject"))?;

        let unmatched = || {
            Failure::new(format!(
                "no rule in `{SSL_PRINCIPAL_MAPPING_RULES}` matches the client certificate {subject:?}"
            ))
        };
        self.mapping.apply(&subject).map(|name| Principal::user(&name)).ok_or_else(unmatched)
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Acceptor").field("certificate", &self.certificate).finish()
    }
}

fn missing_key_store() -> ConfigError {
    ConfigError::new(format!("TLS needs a key and a certificate, but `{SSL_KEYSTORE_LOCATION}` is not set")).with_hint(
        "set it to a PEM, PKCS#12 or JKS file, or create certificates and settings with `yeoul security init`",
    )
}

fn mapping(settings: &Settings) -> Result<Mapping, ConfigError> {
    Mapping::parse(settings.get(SSL_PRINCIPAL_MAPPING_RULES).unwrap_or("DEFAULT"))
}

/// The values of `ssl.client.auth`: whether a listener asks for a client certificate, and whether it insists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientAuth {
    None,
    Requested,
    Required,
}

fn client_auth(settings: &Settings) -> Result<ClientAuth, ConfigError> {
    match settings.get(SSL_CLIENT_AUTH).unwrap_or("none").to_ascii_lowercase().as_str() {
        "none" => Ok(ClientAuth::None),
        "requested" => Ok(ClientAuth::Requested),
        "required" => Ok(ClientAuth::Required),
        other => {
            Err(ConfigError::new(format!("`{SSL_CLIENT_AUTH}` is `{other}`"))
                .with_hint("use required, requested or none"))
        }
    }
}

/// Discards a limited number of bytes, until the client closes the connection.
async fn await_close(mut socket: Stream) -> io::Result<u64> {
    socket.shutdown().await?;
    tokio::io::copy(&mut socket.take(64 * 1024), &mut tokio::io::sink()).await
}
