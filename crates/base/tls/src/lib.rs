//! TLS: key stores, the settings of listeners and clients, and the names in certificates.
//!
//! [`Settings`] holds Kafka's `ssl.*` settings and the files that they name. A [`Connector`] secures the connections of
//! a client, and an [`Acceptor`] those of a listener.
//! Both turn a [`net::Stream`] into another one, which its user must flush after writing.

#![warn(clippy::missing_errors_doc)]

mod acceptor;
mod authority;
mod certificate;
mod connector;
mod failure;
mod handshakes;
pub mod http;
mod identity;
mod jks;
mod mapping;
mod name;
mod settings;
mod store;
mod stream;
mod trust;

pub use acceptor::{AcceptedConnection, Acceptor, EMPTY_HELLO};
pub use authority::{Authority, Curve, IssuedCertificate, Purpose};
pub use connector::Connector;
pub use failure::Failure;
pub use handshakes::Handshakes;
pub use identity::Summary;
pub use settings::Settings;

#[cfg(test)]
mod tests;
