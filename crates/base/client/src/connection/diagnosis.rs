//! Finds the security protocol of a listener that closes connections without an error message.
//!
//! A probe sends no credentials and no data. Its result only chooses an error message, so the client never lowers its
//! protection.

use std::pin::Pin;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::SaslHandshakeRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::Connection;
use crate::{ClientOptions, Security, SecurityError};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The type of a TLS record with an alert, and the major version.
const ALERT: u16 = 0x1503;

/// A probe opens a connection, and opening a connection can start a probe. Such a recursion needs a box.
type Probe<'a> = Pin<Box<dyn Future<Output = Option<Vec<String>>> + Send + 'a>>;

/// Explains a TLS handshake without a response, if the listener responds without TLS.
pub(super) async fn lacks_tls(address: &str, options: &ClientOptions) -> Option<SecurityError> {
    let mechanisms = probe(address, options, Security::default()).await?;
    let protocol = if mechanisms.is_empty() { "PLAINTEXT" } else { "SASL_PLAINTEXT" };
    let why = format!("the listener does not use TLS. Connect to another port, or set security.protocol={protocol}");
    Some(SecurityError::Tls { address: address.to_owned(), why })
}

/// Explains a plaintext connection that closed before any response, if the listener uses TLS.
pub(super) async fn needs_tls(address: &str, options: &ClientOptions) -> Option<SecurityError> {
    let exchange = async {
        let mut stream = options.sockets.connect(address).await?;
        stream.write_all(&tls::EMPTY_HELLO).await?;
        stream.read_u16().await
    };
    let first = timeout(PROBE_TIMEOUT.min(options.request_timeout), exchange).await.ok()?.ok()?;
    (first == ALERT).then(|| SecurityError::TlsRequired(address.to_owned()))
}

/// Explains a connection that closed at its first request, if the listener requires a login.
pub(super) async fn needs_login(address: &str, options: &ClientOptions) -> Option<SecurityError> {
    let mechanisms = probe(address, options, options.security.clone()).await.filter(|all| !all.is_empty())?;
    let protocol = if options.security.has_tls() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
    Some(SecurityError::LoginRequired { address: address.to_owned(), protocol, mechanisms: mechanisms.join(" or ") })
}

/// Returns the SASL mechanisms of a listener, which are empty if it needs no login. `None` if it does not respond.
fn probe<'a>(address: &'a str, options: &ClientOptions, security: Security) -> Probe<'a> {
    let options = ClientOptions { security, explains_disconnects: false, ..options.clone() };
    let exchange = async move {
        let connection = Connection::open(address, options).await.ok()?;
        let response = connection.call(&SaslHandshakeRequest::default()).await.ok();
        let rejection = response.filter(|response| response.error_code == ErrorCode::UnsupportedSaslMechanism.code());
        Some(rejection.map(|response| response.mechanisms).unwrap_or_default())
    };
    Box::pin(async { timeout(PROBE_TIMEOUT, exchange).await.ok()? })
}
