//! The broker: network, API handlers, metadata publisher, coordinators, metrics, startup and shutdown.
//!
//! The folders are layers. A numbered folder uses only lower numbers, and never `Broker`: its functions receive the
//! `Node` and the parts that they need. The last three folders use `Broker`, which has a field for each folder with
//! state. They too use only the rows before their own. `tests/all/layers.rs` checks these rules.
//!
//! | layer | folder | contents |
//! |---|---|---|
//! | 1 | `node` | identity, settings and metadata; requests to the active controller and to other brokers |
//! | 2 | [`network`] | connections of clients: admission, framing, memory, and the order of requests and responses |
//! | 3 | `meters` | counters and slow requests |
//! | 4 | [`security`] | TLS, logins, permissions, quotas and the audit trail |
//! | 5 | `log_dirs` | log directories, acknowledgements, retention, and the producers in the logs |
//! | 6 | `membership` | registration, heartbeats, fencing and controlled shutdown |
//! | 7 | `partitions` | leaders and followers, moves between directories, and fetch sessions |
//! | 8 | [`coordinators`] | groups, transactions and share groups |
//! | 9 | `schemas` | the schema registry: follows and writes the topic `_schemas` |
//! | 10 | `lookups` | the current value of a key: the indexes of the replicas, the rounds that ask the leaders, and puts |
//! | 11 | `points` | the rounds that describe the cluster at one moment, for a restore |
//! | | [`monitoring`] | metrics, the HTTP endpoints, and the console's access to the broker |
//! | | `api` | the table of supported APIs, and their handlers by area |
//! | | `lifecycle` | startup and shutdown ([`Server`]), and the publisher that applies committed metadata |
//!
//! To follow a request, read `network::connection`, then `api`, then a handler such as `api::records::produce`.

#![warn(clippy::missing_errors_doc)]

pub mod coordinators;
pub mod monitoring;
pub mod network;
pub mod security;

mod api;
mod broker;
mod lifecycle;
mod log_dirs;
mod lookups;
mod membership;
mod meters;
mod node;
mod partitions;
mod points;
mod schemas;

use broker::Broker;
pub use controller::is_sasl_setting;
pub use lifecycle::replacement::{Replacement, check_empty_node};
pub use lifecycle::{Server, ServerOptions};
pub use lookup::has_puts;
pub use lookup::put::{InvalidField, NEVER, PUT_BYTES_MAX};
pub use lookups::puts::json::{Put, RefusedPut, WrittenPut, add_idempotency_key, parse_put};
pub use lookups::puts::validate_put;
pub use lookups::{
    AwaitedSchema, Change, Doubt, EncodedKey, Gap, History, KeyDecoder, KeyText, LOOKUP_KEYS_MAX, LazyRows,
    ListedTopic, Listing, OwnRegistry, Selection, ValueList, Watch, WatchEvent, Watcher, expiry_settings,
    is_large_record,
};
pub use node::listeners::BindError;
pub use node::loggers::Loggers;
pub use node::{ChangeError, StartError};
pub use security::logins::listeners_lacking_groups;
pub use security::preflight::{Secrets, check_stored_protections, security_errors};
