//! SASL logins, for servers and clients: PLAIN, SCRAM, OAUTHBEARER and JAAS lines (pure).

#![warn(clippy::missing_errors_doc)]

pub mod client;
pub mod http;
pub mod server;

mod delegation;
mod jaas;

pub use delegation::{token_hmac, token_password};
pub use jaas::{JaasError, JaasFile, LoginModule};
