//! The client half of a login: PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628).

mod oauth;
mod scram;

use protocol::Secret;
use thiserror::Error;

pub use oauth::{AccessToken, ClientCredentials, Extensions};
pub use scram::ScramPassword;

/// The reason why the client ends a login.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ExchangeError {
    /// A message of the server does not follow the mechanism.
    #[error("the server sent an invalid message")]
    InvalidMessage,
    /// The server requests a number of hash iterations that is insecure or takes too long.
    #[error("the server requests {0} hash iterations, but this client accepts only {min} to {max}", min = scram::ITERATIONS.start(), max = scram::ITERATIONS.end())]
    Iterations(u32),
    /// The server does not know the credential, although it accepted the login.
    #[error("the signature of the server is wrong, so the server does not know the password")]
    ServerSignature,
    /// The server rejected the token, but did not end the login with an error.
    #[error("the server rejected the token")]
    TokenRejected,
}

/// A login in progress. Each constructor also returns the first message of the client.
#[derive(Debug)]
pub struct Exchange<'a>(State<'a>);

#[derive(Debug)]
enum State<'a> {
    Plain,
    ScramFirst(scram::First<'a>),
    ScramFinal(scram::Final),
    TokenSent,
    TokenRejected,
}

impl<'a> Exchange<'a> {
    /// Starts a login with PLAIN.
    pub fn plain(user: &str, password: &Secret) -> (Exchange<'a>, Secret) {
        (Exchange(State::Plain), [b"\0", user.as_bytes(), b"\0", password.expose()].concat().into())
    }

    /// Starts a login with SCRAM. `random` must be unpredictable.
    pub fn scram(password: &'a ScramPassword, random: [u8; 24]) -> (Exchange<'a>, Secret) {
        let (first, message) = scram::First::new(password, data_encoding::BASE64URL_NOPAD.encode(&random));
        (Exchange(State::ScramFirst(first)), message)
    }

    /// Starts a login with OAUTHBEARER.
    pub fn oauth_bearer(token: &AccessToken, extensions: &Extensions) -> (Exchange<'a>, Secret) {
        (Exchange(State::TokenSent), oauth::first_message(token, extensions))
    }

    /// Reads a message of the server. Returns the next message of the client, or `None` if the login is complete.
    ///
    /// # Errors
    /// If the server breaks the mechanism, does not prove that it knows the password, or rejects the token. The login
    /// has failed then, even if the server has accepted it: close the connection.
    pub fn step(&mut self, challenge: &[u8]) -> Result<Option<Secret>, ExchangeError> {
        match &self.0 {
            State::Plain | State::TokenSent if challenge.is_empty() => Ok(None),
            State::Plain => Err(ExchangeError::InvalidMessage),
            State::ScramFirst(first) => {
                let (last, message) = first.prove(challenge)?;
                self.0 = State::ScramFinal(last);
                Ok(Some(message))
            }
            State::ScramFinal(last) => last.verify(challenge).map(|()| None),
            // The challenge is a status. The server repeats it as an error after this acknowledgement.
            State::TokenSent => {
                self.0 = State::TokenRejected;
                Ok(Some(oauth::SEPARATOR.into()))
            }
            State::TokenRejected => Err(ExchangeError::TokenRejected),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_sends_no_authorization_id_and_expects_no_challenge() {
        let (mut exchange, message) = Exchange::plain("ann", &"secret".into());
        assert_eq!(message.expose(), b"\0ann\0secret");
        assert_eq!(exchange.step(b"more").err(), Some(ExchangeError::InvalidMessage));
        assert!(matches!(exchange.step(b""), Ok(None)));
    }

    #[test]
    fn a_rejected_token_is_acknowledged_and_never_completes_the_login() {
        let token = AccessToken::parse(b"a.b.c").unwrap();
        let (mut exchange, _) = Exchange::oauth_bearer(&token, &Extensions::default());
        assert_eq!(exchange.step(br#"{"status":"invalid_token"}"#).unwrap().unwrap().expose(), b"\x01");
        assert_eq!(exchange.step(b"").err(), Some(ExchangeError::TokenRejected));
    }
}
