//! OAUTHBEARER (RFC 7628, KIP-255): the client's message with its token.

use super::{Failure, Login, shortened};

/// The server's message after an invalid token. The client acknowledges it with one byte, and then receives the error.
pub(super) const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
const SEPARATOR: char = '\x01';

/// The client's message. Extensions (KIP-342) have no effect, as with Kafka's own validator.
pub(super) struct Message<'a> {
    /// Empty if the client names none.
    authorization_id: &'a str,
    pub(super) token: &'a str,
}

impl Message<'_> {
    pub(super) fn parse(message: &[u8]) -> Option<Message<'_>> {
        let (authorization, pairs) = str::from_utf8(message).ok()?.strip_prefix("n,")?.split_once(',')?;
        let authorization_id = if authorization.is_empty() { "" } else { authorization.strip_prefix("a=")? };
        let mut pairs = pairs.strip_prefix(SEPARATOR)?.strip_suffix("\x01\x01")?.split(SEPARATOR);
        let (scheme, token) = pairs.find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        Some(Message { authorization_id, token: token.trim() })
    }

    /// Rejects a client that asks to act as another user than the token's subject.
    pub(super) fn check_authorization_id(&self, login: &Login) -> Result<(), Failure> {
        let subject = login.principal.name();
        if self.authorization_id.is_empty() || self.authorization_id == subject {
            return Ok(());
        }

        let message = format!(
            "Authentication failed: Client requested an authorization id ({}) that is different from the token's principal name ({})",
            shortened(self.authorization_id),
            shortened(subject)
        );
        Err(Failure::public(message).of_user(subject))
    }
}
