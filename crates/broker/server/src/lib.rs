//! The broker: network, API handlers, metadata publisher, coordinators, metrics, startup and shutdown.

pub mod coordinators;
pub mod monitoring;
pub mod network;
pub mod security;

mod api;
mod broker;
mod lifecycle;
mod log_dirs;
mod membership;
mod meters;
mod node;
mod partitions;

pub use broker::Broker;
pub use controller::is_sasl_setting;
pub use lifecycle::replacement::Replacement;
pub use lifecycle::{Server, ServerOptions};
pub use node::listeners::BindError;
pub use node::loggers::Loggers;
pub use node::{ChangeError, StartError};
pub use security::preflight::{Secrets, security_errors};
