//! The identity of a client, as ACLs, quotas and forwarded requests name it.

use std::fmt;

/// The type of all principals that a login creates.
const USER: &str = "User";
/// The user of a connection without authentication.
const ANONYMOUS: &str = "ANONYMOUS";

/// An identity such as `User:alice`. Other types than `User` arrive only in requests that Apache Kafka forwards.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    /// `TYPE:NAME`, because ACLs compare this text.
    text: Box<str>,
    name_start: usize,
}

impl Principal {
    /// Creates `KIND:NAME`.
    pub fn new(kind: &str, name: &str) -> Principal {
        Principal { text: format!("{kind}:{name}").into(), name_start: kind.len() + 1 }
    }

    /// Creates `User:NAME`.
    pub fn user(name: &str) -> Principal {
        Principal::new(USER, name)
    }

    /// Returns `User:ANONYMOUS`.
    pub fn anonymous() -> Principal {
        Principal::user(ANONYMOUS)
    }

    /// Splits the text at its first colon. None if it has no colon.
    pub fn parse(text: &str) -> Option<Principal> {
        text.split_once(':').map(|(kind, name)| Principal::new(kind, name))
    }

    /// Returns the part before the colon.
    pub fn kind(&self) -> &str {
        &self.text[..self.name_start - 1]
    }

    /// Returns the part after the colon.
    pub fn name(&self) -> &str {
        &self.text[self.name_start..]
    }

    /// Returns `TYPE:NAME`.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the type is `User`.
    pub fn is_user(&self) -> bool {
        self.kind() == USER
    }

    /// Whether this is `User:ANONYMOUS`.
    pub fn is_anonymous(&self) -> bool {
        self.is_user() && self.name() == ANONYMOUS
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_colon_separates_type_and_name() {
        let principal = Principal::parse("User:spiffe://example/app").unwrap();
        assert_eq!((principal.kind(), principal.name()), ("User", "spiffe://example/app"));
        assert_eq!(Principal::parse("alice"), None);
    }
}
