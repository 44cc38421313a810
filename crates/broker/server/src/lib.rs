//! The broker: network, API handlers, metadata publisher, coordinators, metrics, startup and shutdown.
//!
//! | topic | module |
//! |---|---|
//! | framing, and the order of requests and responses | [`network`] |
//! | the supported APIs and their handlers | `api` |
//! | the permissions of clients | `access`, `api::guards` |
//! | SASL logins and their credentials | `logins`, `api::sasl` |
//! | applying committed metadata to logs, settings and coordinators | `publisher` |
//! | requests to the active controller and to other brokers | `controller_channel`, `broker_channel`, `outgoing` |
//! | leaders and followers of partitions | `replication` |
//! | running the coordinators | [`coordinators`], [`groups`], `transactions` |
//! | delivering records to share groups | `share::deliveries`, `share::driver`, `api::share_fetch` |
//! | client quotas | `quotas`, `api::throttling` |
//! | the memory of groups, producers, sessions and tokens | `client_state`, `coordinators::memory`, `producer_memory` |
//! | the audit trail | [`audit`], `api::auditing` |
//! | metrics, traces and the HTTP endpoints | `meters`, `metrics`, `traces`, [`http`] |
//! | the console's access to the broker, and the list of changes | [`inspection`], `api::inspect`, `changes` |
//! | registration, heartbeats, fencing and controlled shutdown | `membership` |
//! | startup and shutdown of a broker | [`Server`] |

pub mod audit;
pub mod coordinators;
pub mod groups;
pub mod http;
pub mod inspection;
pub mod network;

mod access;
mod acknowledgements;
mod api;
mod assignments;
mod broker;
mod broker_channel;
mod caches;
mod certificates;
mod changes;
mod client_metrics;
mod client_state;
mod connection_limits;
mod connection_pool;
mod controller_channel;
mod delegation_tokens;
mod directories;
mod fetch_session_expiry;
mod fetch_sessions;
mod group_replicas;
mod inbox;
mod internal_topics;
mod journal_watch;
mod listeners;
mod log_settings;
mod loggers;
mod logins;
mod long_work;
mod membership;
mod memory;
mod meters;
mod metrics;
mod moves;
mod outgoing;
mod partitions;
mod preflight;
mod producer_expiry;
mod producer_ids;
mod producer_memory;
mod publisher;
mod quotas;
mod rejected_batches;
mod replacement;
mod replica_log;
mod replication;
mod retention;
mod sampling;
mod server;
mod share;
mod slow;
mod small_parts;
mod status;
mod traces;
mod transactions;
mod verification;

pub use broker::{Broker, ChangeError};
pub use controller::is_sasl_setting;
pub use listeners::BindError;
pub use loggers::Loggers;
pub use preflight::{Secrets, security_errors};
pub use replacement::Replacement;
pub use server::{Server, ServerOptions, StartError};
