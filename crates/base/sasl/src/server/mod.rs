//! The server's side of logins: a [`Session`] for each connection, and a module for each mechanism.

mod bearer;
mod jwt;
mod plain;
mod scram;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::scram::ScramMechanism;
use protocol::{Principal, Secret, UserGroups};

pub use jwt::{JwtError, JwtRules, KeySet};
pub use scram::{ScramKeys, derived_salt};
pub use session::{Now, Session, Step};

/// Kafka's message for a client that asks to act as another user.
const OTHER_AUTHORIZATION_ID: &str =
    "Authentication failed: Client requested an authorization id that is different from username";
/// The limit for a name from an unauthenticated client in a log line or an error, in characters.
const SHOWN_CHARS_MAX: usize = 128;

/// A SASL mechanism that the server supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// A user and a password in clear text (RFC 4616).
    Plain,
    /// A proof of a password or of a delegation token (RFC 5802).
    Scram(ScramMechanism),
    /// A signed JSON Web Token (RFC 7628).
    OAuthBearer,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: [Mechanism; 4] = [
        Mechanism::Plain,
        Mechanism::Scram(ScramMechanism::Sha256),
        Mechanism::Scram(ScramMechanism::Sha512),
        Mechanism::OAuthBearer,
    ];

    /// Returns the name, as in `sasl.enabled.mechanisms`.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(mechanism) => mechanism.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// Returns the mechanism with exactly this name.
    pub fn from_name(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

/// The settings of a listener.
#[derive(Debug, Default)]
pub struct Rules {
    /// `sasl.enabled.mechanisms`.
    pub mechanisms: Vec<Mechanism>,
    /// `connections.max.reauth.ms` of each mechanism that has a limit.
    pub session_ms_max: BTreeMap<Mechanism, i64>,
    /// `sasl.server.max.receive.size`.
    pub request_bytes_max: usize,
    /// The passwords for PLAIN, by user.
    pub passwords: BTreeMap<String, Secret>,
    /// The rules for OAUTHBEARER.
    pub jwt: JwtRules,
}

/// The data for logins that changes while the server runs.
pub trait Credentials {
    /// Returns the SCRAM credential of a user.
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys>;

    /// Returns the owner, the expiry and the SCRAM credential of a delegation token, even of an expired token.
    fn delegation_token(&self, mechanism: ScramMechanism, id: &str) -> Option<(Login, ScramKeys)>;

    /// Returns why the server refuses a login although its credential is valid. The client may know the reason.
    fn refusal(&self, mechanism: Mechanism, login: &Login) -> Option<&'static str>;

    /// Returns the public keys of the OAuth provider.
    fn signing_keys(&self) -> Arc<KeySet>;

    /// Returns the key for [`derived_salt`]. It must be equal on all nodes, and unknown to outsiders.
    fn salt_key(&self) -> &[u8];

    /// Fills the buffer with random bytes that nobody can predict.
    fn fill_random(&self, buffer: &mut [u8]);
}

/// The result of a successful login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The user, the subject of a JSON Web Token, or the owner of a delegation token.
    pub principal: Principal,
    /// The groups in a JSON Web Token. None unless the listener reads them.
    pub groups: Option<Arc<UserGroups>>,
    /// The id of the delegation token. None for any other credential.
    pub token_id: Option<String>,
    /// The expiry of the credential, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

impl Login {
    fn of_user(name: &str) -> Login {
        Login { principal: Principal::user(name), groups: None, token_id: None, expires_ms: None }
    }
}

/// The reason why a login has failed. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The name that the client has claimed, shortened.
    pub user: Option<String>,
    /// The cause, only for the log: it can reveal whether a user exists.
    pub cause: String,
    /// The message for the client. None for Kafka's general message about invalid credentials.
    message: Option<String>,
}

impl Failure {
    fn new(cause: impl Into<String>) -> Failure {
        Failure { user: None, cause: cause.into(), message: None }
    }

    /// Creates a failure whose cause the client may know.
    fn public(message: impl Into<String>) -> Failure {
        let message = message.into();
        Failure::new(&message).with_message(message)
    }

    fn with_message(self, message: impl Into<String>) -> Failure {
        Failure { message: Some(message.into()), ..self }
    }

    fn of_user(self, name: &str) -> Failure {
        Failure { user: Some(shortened(name)), ..self }
    }
}

fn shortened(name: &str) -> String {
    name.chars().take(SHOWN_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests;
