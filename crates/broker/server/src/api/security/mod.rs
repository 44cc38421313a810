//! Logins, credentials and ACLs.

pub(super) mod delegation_tokens;
pub(super) mod sasl;

mod acls;
mod scram_credentials;
