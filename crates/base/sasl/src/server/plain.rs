//! PLAIN (RFC 4616): one message with an authorization id, a user and a password.

use std::collections::BTreeMap;

use protocol::Secret;

use super::{Failure, Login, OTHER_AUTHORIZATION_ID};

/// Checks the client's message. The messages for the client are Kafka's.
pub(super) fn verify(message: &[u8], passwords: &BTreeMap<String, Secret>) -> Result<Login, Failure> {
    let parts: Vec<&[u8]> = message.splitn(4, |byte| *byte == 0).collect();
    let [authorization_id, name, password] = parts[..] else {
        return Err(Failure::public(format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", parts.len())));
    };

    let user = String::from_utf8_lossy(name);
    let invalid = |cause| Failure::new(cause).with_message("Authentication failed: Invalid username or password");
    let failure = match passwords.get(&*user) {
        _ if name.is_empty() => Failure::public("Authentication failed: username not specified"),
        _ if password.is_empty() => Failure::public("Authentication failed: password not specified"),
        None => invalid("the JAAS configuration has no such user"),
        Some(known) if !known.matches(password) => invalid("wrong password"),
        // CVE-2017-12610
        Some(_) if !authorization_id.is_empty() && authorization_id != name => Failure::public(OTHER_AUTHORIZATION_ID),
        Some(_) => return Ok(Login::of_user(&user)),
    };
    Err(failure.of_user(&user))
}
