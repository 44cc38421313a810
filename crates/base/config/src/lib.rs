//! Kafka's settings: one table with the key, type, default and limits of each setting, and the code that reads it.
//!
//! [`Properties`] is a parsed file, [`BrokerConfig`] the configuration of a node, and [`TopicConfig`] the configuration
//! of a topic. [`describe_topic`] and [`describe_broker`] return the rows of DescribeConfigs responses.
//!
//! [`file`](mod@file) opens the other files that users name, and [`table`] splits those with rows.
//!
//! Code reads a setting by its constant in [`keys`]. A name that comes from a file or a request stays a string:
//! [`setting`], [`Layers::lookup`] and [`Properties::get`] take such names, and return an `Option`.

mod backoff;
mod broker;
mod client_metrics;
mod describe;
mod duration;
mod dynamic;
mod encoding;
mod error;
pub mod file;
mod group;
mod http;
pub mod keys;
mod layers;
mod listener;
mod logger;
mod origin;
mod pattern;
mod properties;
mod providers;
mod reference;
mod setting;
pub mod table;
mod table_columns;
mod throttled_replicas;
mod topic;
mod value;

pub use backoff::backoff_steps_ms;
pub use broker::{
    Authorization, BrokerConfig, ConsumerGroups, GroupNames, Groups, LISTENER_PREFIX, Limits, Logs, Monitoring,
    Network, Node, OffsetsTopic, ReplicaSelector, Replication, Roles, ShareGroups, ShareTopic, StreamsGroups, Tier,
    Topics, TransactionTopic, Transactions, Voter, check_client_auth, intended_key, is_of_broker, is_of_listener,
    is_protection, lacks_protection, requires_certificate, verifies_clients,
};
pub use client_metrics::{Fault, validate_client_metrics};
pub use describe::{
    ConfigRow, Source, Synonym, describe_broker, describe_client_metrics, describe_cluster_defaults, describe_group,
    describe_loggers, describe_topic, is_sensitive,
};
pub use duration::iso_duration_ms;
pub use dynamic::{Level, validate_dynamic};
pub use encoding::as_utf8;
pub use error::{ConfigError, Notice};
pub use group::{Assignor, MigrationPolicy, group_bounds, validate_group_configs};
pub use http::{CATALOG_URL, CONSOLE_REGISTRY_PREFIX, is_http_setting};
pub use keys::Key;
pub use layers::{Layers, Overrides};
pub use listener::{HostPort, Listener, SecurityProtocol, is_loopback, parse_host_port};
pub use logger::{LOGGERS, LogLevel, LogLevels, ROOT_LOGGER, is_logger};
pub use origin::Origin;
pub use pattern::{Pattern, bounded_regex};
pub use properties::{Properties, PropertiesError};
pub use providers::{Sources, resolve_references};
pub use reference::reference_page;
pub use setting::{
    Bounds, Importance, Kind, Preset, Scope, Setting, Support, Update, closest, nearest, setting, settings,
};
pub use table_columns::{Declaration, Primitive};
pub use throttled_replicas::ThrottledReplicas;
pub use topic::{
    CleanupPolicy, CompressionType, SubjectStrategy, TimestampType, TopicConfig, TopicTier, inherited, is_view,
    next_expired_ms, own_retention_ms, validate_topic_config, validate_topic_configs, validate_upsert_table,
};
pub use value::{Value, parse as parse_value};
