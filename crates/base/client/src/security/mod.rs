//! TLS and SASL for the connections of a client.

mod login;
mod tokens;

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use config::SecurityProtocol;
use net::Stream;
use protocol::scram::ScramMechanism;
use sasl::http::Proof;
use sasl::{JaasFile, LoginModule};
use thiserror::Error;
use tls::Connector;
use tokio::time::Instant;

pub(crate) use login::Login;
pub use login::LoginKeys;

use crate::ClientError;
use crate::warnings::Warnings;

/// Returns the value of a setting.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<&'a str>;

/// Why TLS or a login failed. No message contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SecurityError {
    /// The client or the server rejected a certificate, or they have no protocol in common.
    #[error("TLS with `{address}` failed: {why}")]
    Tls {
        /// Host and port.
        address: String,
        /// The reason, with advice.
        why: String,
    },
    /// The listener at this address uses TLS, but the client does not.
    #[error(
        "the server at `{0}` responds with TLS. Set security.protocol=SSL or SASL_SSL in the client settings (--command-config FILE)"
    )]
    TlsRequired(String),
    /// The server rejected the login, or did not prove its identity.
    #[error("the {mechanism} login at `{address}` failed: {why}")]
    Login {
        /// Host and port.
        address: String,
        /// The SASL mechanism.
        mechanism: String,
        /// The reason, with advice.
        why: String,
    },
    /// The listener uses SASL, but the client does not.
    #[error(
        "the listener at `{address}` requires a login. Set security.protocol={protocol}, sasl.mechanism={mechanisms}, and \
         sasl.jaas.config in the client settings (--command-config FILE)"
    )]
    LoginRequired {
        /// Host and port.
        address: String,
        /// The security protocol of the listener.
        protocol: &'static str,
        /// The mechanisms of the listener.
        mechanisms: String,
    },
    /// The settings do not yield credentials.
    #[error("{0}")]
    Settings(String),
    /// The token endpoint cannot respond at the moment. This is the only error that the client retries.
    #[error("cannot get a token from `{url}`: {why}")]
    ProviderUnavailable {
        /// `sasl.oauthbearer.token.endpoint.url`.
        url: String,
        /// The reason.
        why: String,
    },
}

/// The protection of a client's connections. The default is PLAINTEXT.
/// Clones share certificates, credentials and tokens.
#[derive(Clone, Debug, Default)]
pub struct Security {
    tls: Option<Connector>,
    login: Option<Arc<Login>>,
    /// If set, each connection fails with this message.
    obstacle: Option<Arc<str>>,
    log: Option<Arc<FailureLog>>,
}

#[derive(Debug)]
struct FailureLog {
    hint: String,
    warnings: Mutex<Warnings>,
}

impl Security {
    /// Reads Kafka's `ssl.*` and `sasl.*` settings, as far as the protocol uses them, and the key stores that they
    /// name. `jaas_file` returns the login modules that apply if the JAAS setting is absent.
    ///
    /// # Errors
    /// A message that names the missing or invalid setting.
    pub fn new(
        protocol: SecurityProtocol,
        keys: LoginKeys<'_>,
        settings: Lookup<'_>,
        jaas_file: impl FnOnce() -> Result<Vec<LoginModule>, String>,
    ) -> Result<Security, String> {
        let mut security = Security::default();
        if matches!(protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) {
            let from_file = if settings(keys.jaas).is_none() { jaas_file()? } else { Vec::new() };
            security.login = Some(Arc::new(Login::new(keys, settings, &from_file)?));
        }
        if matches!(protocol, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl) {
            security.tls = Some(connector(settings)?);
        }
        Ok(security)
    }

    /// Returns a protection that logs in for the caller of an HTTP request. A password uses `scram`, or else PLAIN.
    pub fn of_caller(proof: Proof, scram: Option<ScramMechanism>, tls: Option<Connector>) -> Security {
        Security { tls, login: Some(Arc::new(Login::of_proof(proof, scram))), ..Security::default() }
    }

    /// Returns this client's login as a secret token for the lake's catalog. `None` without SASL.
    ///
    /// # Errors
    /// If the OAuth provider or the file gives no token.
    pub async fn bearer_token(&self) -> Result<Option<String>, ClientError> {
        let Some(login) = &self.login else { return Ok(None) };
        Ok(Some(login.proof().await?.token()))
    }

    /// Returns the name with which this client logs in. `None` without SCRAM.
    pub fn scram_user(&self) -> Option<&str> {
        self.login.as_ref()?.scram_user()
    }

    /// Returns a protection that opens no connection, and fails with this message.
    pub fn unusable(reason: &str) -> Security {
        Security { obstacle: Some(reason.into()), ..Security::default() }
    }

    /// Logs each [`SecurityError`] with this hint, at most once in ten minutes.
    /// Nodes need this, because they retry after any error.
    #[must_use]
    pub fn with_warnings(self, hint: String) -> Security {
        Security { log: Some(Arc::new(FailureLog { hint, warnings: Mutex::default() })), ..self }
    }

    /// Whether connections use neither TLS nor SASL.
    pub fn is_plaintext(&self) -> bool {
        self.tls.is_none() && self.login.is_none() && self.obstacle.is_none()
    }

    /// Returns the certificates, so that a node can renew them.
    pub fn tls(&self) -> Option<&Connector> {
        self.tls.as_ref()
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub(crate) fn login(&self) -> Option<&Login> {
        self.login.as_deref()
    }

    pub(crate) fn check_usable(&self) -> Result<(), SecurityError> {
        match self.obstacle.as_deref() {
            Some(reason) => Err(SecurityError::Settings(reason.to_owned())),
            None => Ok(()),
        }
    }

    pub(crate) fn report(&self, error: &ClientError) {
        let (Some(log), ClientError::Security(error)) = (&self.log, error) else { return };
        let message = error.to_string();
        if log.warnings.lock().unwrap_or_else(PoisonError::into_inner).insert_if_new(&message, Instant::now()) {
            tracing::warn!(hint = log.hint, "this node cannot connect to another node, and keeps trying: {message}");
        }
    }
}

/// Reads the JAAS file that `KAFKA_OPTS` names with `-Djava.security.auth.login.config`.
/// Empty if the variable names none.
///
/// # Errors
/// A message with the path, if the file is unreadable or invalid.
pub fn jaas_file() -> Result<JaasFile, String> {
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let Some(path) = JaasFile::path_in(&options) else { return Ok(JaasFile::default()) };
    let fail = |why: &dyn std::fmt::Display| format!("cannot read the JAAS file {path} that KAFKA_OPTS names: {why}");
    let text = config::file::read(path.as_ref(), Default::default()).map_err(|error| fail(&error))?;
    JaasFile::parse(&text, &options).map_err(|error| fail(&error))
}

fn connector(settings: Lookup<'_>) -> Result<Connector, String> {
    Connector::new(|key| settings(key).map(str::to_owned)).map_err(|error| error.to_string())
}

/// Performs the handshake, and checks that the certificate names the host of `host:port`.
pub(crate) async fn start_tls(tls: &Connector, address: &str, stream: Stream) -> io::Result<Stream> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    tls.connect(host, stream).await
}

/// Describes an error of TLS with advice. `None` if the connection was only lost.
pub(crate) fn tls_failure(error: &io::Error) -> Option<String> {
    tls::Failure::of(error).map(ToString::to_string)
}
