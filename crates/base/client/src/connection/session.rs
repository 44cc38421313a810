//! The SASL session of a connection: the login (KIP-152), and re-authentication before the session expires (KIP-368).
//!
//! The task that writes the requests also logs in. So no other request interrupts an exchange, and a canceled call
//! cannot abandon it. The connection stays open, which matters for heartbeats: the controller takes a closed connection
//! as a sign of death.

use std::time::Duration;

use bytes::Bytes;
use net::WriteHalf;
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol::{ErrorCode, Request};
use tokio::time::{Instant, sleep_until, timeout};

use super::{Shared, read_answer, write_parts};
use crate::security::Login;
use crate::{ClientError, SecurityError};

/// The part of a session's lifetime after which the next request waits for a new login.
const RENEWAL_PERCENT: u32 = 85;
/// Apache Kafka rejects a re-authentication that follows the previous one sooner.
const LOGIN_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Longer sessions count as this long, so that no instant overflows.
const LIFETIME_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The times of a connection's last login.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    /// None if the session never expires.
    renewal: Option<Instant>,
    next_login_min: Instant,
}

impl Session {
    /// The state before the first login.
    pub(super) fn expired() -> Session {
        let now = Instant::now();
        Session { renewal: Some(now), next_login_min: now }
    }

    /// `sent` is the time of the client's last message, so the server's session began later.
    /// A lifetime of 0 means no expiry.
    fn new(sent: Instant, now: Instant, lifetime_ms: i64) -> Session {
        let lifetime = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let renewal = lifetime.map(|lifetime| sent + lifetime.min(LIFETIME_MAX) * RENEWAL_PERCENT / 100);
        Session { renewal, next_login_min: now + LOGIN_INTERVAL_MIN }
    }

    /// Logs in if the session is about to expire.
    pub(super) async fn renew(&mut self, shared: &Shared, stream: &mut WriteHalf) -> Result<(), ClientError> {
        let Some(login) = shared.options.security.login() else { return Ok(()) };
        let is_due = self.renewal.is_some_and(|renewal| renewal <= Instant::now());
        if !is_due {
            return Ok(());
        }

        if Instant::now() < self.next_login_min {
            sleep_until(self.next_login_min).await;
        }
        // The box keeps the task of a connection small.
        *self = Box::pin(Authenticator { shared, stream, login }.log_in()).await?;
        Ok(())
    }
}

struct Authenticator<'a> {
    shared: &'a Shared,
    stream: &'a mut WriteHalf,
    login: &'a Login,
}

impl Authenticator<'_> {
    async fn log_in(mut self) -> Result<Session, ClientError> {
        let login = self.login;
        let (mut exchange, mut message) = login.start().await?;
        self.shake_hands().await?;

        loop {
            let sent = Instant::now();
            let response =
                self.call(&SaslAuthenticateRequest { auth_bytes: Bytes::copy_from_slice(message.expose()) }).await?;
            let code = ErrorCode::from(response.error_code);
            if code.is_error() {
                let why = response.error_message.as_deref().unwrap_or(code.message()).trim_end_matches('.');
                return Err(self.failure(format!("{why}. {}", login.remedy())));
            }

            match exchange.step(&response.auth_bytes).map_err(|error| self.failure(error.to_string()))? {
                Some(next) => message = next,
                None => return Ok(Session::new(sent, Instant::now(), response.session_lifetime_ms)),
            }
        }
    }

    async fn shake_hands(&mut self) -> Result<(), ClientError> {
        let response = self.call(&SaslHandshakeRequest { mechanism: self.login.mechanism().to_owned() }).await?;
        let why = match ErrorCode::from(response.error_code) {
            ErrorCode::None => return Ok(()),
            ErrorCode::UnsupportedSaslMechanism => format!(
                "the listener does not enable this mechanism. Set {} to {}",
                self.login.mechanism_key(),
                response.mechanisms.join(" or ")
            ),
            ErrorCode::IllegalSaslState => {
                let protocol = if self.shared.options.security.has_tls() { "SSL" } else { "PLAINTEXT" };
                format!("the listener does not use SASL. Set security.protocol={protocol}")
            }
            code => code.message().to_owned(),
        };
        Err(self.failure(why))
    }

    async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, ClientError> {
        let shared = self.shared;
        let after = self.shared.options.request_timeout;
        let id = shared.next_id();
        let version = shared.version::<R>(R::MAX_VERSION)?;
        let parts = shared.frame(request, version, id)?;
        let answer = shared.expect_answer(id)?;

        let exchange = async {
            write_parts(self.stream, parts.iter()).await.map_err(|_| shared.lost())?;
            answer.await.map_err(|_| shared.lost())
        };
        let frame =
            timeout(after, exchange).await.map_err(|_| ClientError::TimedOut { api: R::API_KEY.name(), after })?;
        read_answer::<R>(frame?, version)
    }

    fn failure(&self, why: String) -> ClientError {
        let address = self.shared.address.clone();
        let mechanism = self.login.mechanism().to_owned();
        SecurityError::Login { address, mechanism, why: why.replace(char::is_control, " ") }.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_renewed_before_its_end_unless_it_has_none() {
        let now = Instant::now();
        let renewal = |lifetime_ms| Session::new(now, now, lifetime_ms).renewal.map(|renewal| renewal - now);
        assert_eq!(renewal(10_000), Some(Duration::from_millis(8500)));
        assert_eq!([renewal(0), renewal(-1)], [None, None]);
        assert!(renewal(i64::MAX).is_some());
    }
}
