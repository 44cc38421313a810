//! The rules of the schema registry: subjects, versions, ids, and Confluent's API.
//!
//! 1. Every broker passes the records of [`TOPIC`] to [`State::apply`]. This never parses a schema.
//! 2. [`answer`] turns a [`Request`] into an [`Outcome`]. It asks a [`Parser`] about the contents of schemas.
//! 3. The writer saves the highest id, appends the records, applies them, and then sends the [`Response`].

mod api;
pub mod backup;
mod contract;
mod http;
mod parser;
mod records;
mod schema;
mod state;
pub mod subject;
pub mod wire;

pub use api::answer;
pub use async_trait::async_trait;
pub use http::{Caller, Outcome, Permission, Record, Request, Response};
pub use parser::{Flaw, Format, ParsedSchema, Parser, ParserError, Role, Source};
pub use state::State;
pub use subject::topic_of;

/// The compacted topic that stores the registry.
pub const TOPIC: &str = "_schemas";
/// The group in which Confluent's registry and Karapace elect their writer.
pub const GROUP: &str = "schema-registry";
/// Their protocol type in [`GROUP`].
pub const PROTOCOL_TYPE: &str = "sr";
/// The size limit for the text of one schema.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The size limit for the body of a request, and for the key and the value of a [`Record`] together.
pub const BODY_BYTES_MAX: usize = 4 << 20;
/// The size limit for all texts of a [`Source`] together.
pub const SOURCE_BYTES_MAX: usize = 16 << 20;
/// The limit for the nesting inside a schema, and for a chain of references.
pub const LEVELS_MAX: usize = 100;
/// The limit for the direct and indirect references of a schema.
pub const REFERENCES_MAX: usize = 1000;
