//! Passwords, tokens and keys in memory.

use std::fmt;

use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// Bytes that must not appear in a log. They print as `[hidden]`, and dropping them overwrites their memory.
///
/// `==` does not compile, because its duration would reveal the position of the first difference (CVE-2021-38153):
///
/// ```compile_fail,E0369
/// let secret = protocol::Secret::from("password");
/// assert!(secret == secret);
/// ```
#[derive(Clone, Default)]
pub struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    /// Returns the bytes. Do not log them.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Compares in a time that depends only on the lengths.
    pub fn matches(&self, other: &[u8]) -> bool {
        self.0.ct_eq(other).into()
    }
}

impl From<Vec<u8>> for Secret {
    fn from(bytes: Vec<u8>) -> Secret {
        Secret(Zeroizing::new(bytes))
    }
}

impl From<&[u8]> for Secret {
    fn from(bytes: &[u8]) -> Secret {
        bytes.to_vec().into()
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Secret {
        text.into_bytes().into()
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Secret {
        text.as_bytes().into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("[hidden]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_matches_only_its_own_bytes_and_never_prints_them() {
        let secret = Secret::from("password");
        assert!(secret.matches(b"password"));
        assert!(!secret.matches(b"passwore") && !secret.matches(b"passwor") && !secret.matches(b""));
        assert_eq!(format!("{secret:?}"), "[hidden]");
    }

    #[test]
    fn generated_messages_do_not_print_their_secrets() {
        let login = crate::messages::SaslAuthenticateRequest { auth_bytes: "\0ann\0password".into() };
        assert_eq!(format!("{login:?}"), "SaslAuthenticateRequest { auth_bytes: [hidden] }");
        let setting = crate::messages::ConfigRecord { value: Some("password".into()), ..Default::default() };
        assert!(!format!("{setting:?}").contains("password"));
    }
}
