//! The commands that replace the tools of Apache Kafka.
//! They accept the same flags, print the same text and return the same exit codes.
//!
//! [`Command`] parses and runs them. They use a cluster as any client does, or read its files. The public modules
//! contain what the own commands of the program `yeoul` share with them.
//!
//! The name of this library starts with `yeoul`, so the logger `yeoul` and the filter `yeoul=debug` apply to it.

pub mod connection;
pub mod java;
pub mod profile_settings;
pub mod reassignment;
pub mod schema_registry;
pub mod scripts;
pub mod terminal;

mod automatic_topics;
mod commands;
mod consumer_settings;
mod feature_levels;
mod field_type;
mod group_kind;
mod input_files;
mod json_fields;
#[cfg(test)]
mod line;
mod send_rate;
mod share_consumers;
mod topic_filter;

use admin::range_reader;
pub use commands::console_producer::SchemaChoice;
pub use commands::consumer_groups;
pub use commands::storage;
pub use commands::{Command, HELP, KAFKA_RELEASE, KAFKA_TOOLS, is_kafka_tool};
pub use consumer_settings::consumer_options;
pub use field_type::FieldType;
pub use input_files::EncodingFlag;
