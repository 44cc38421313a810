//! The columns of a topic with JSON values, for the lake, `yeoul sql` and the console (pure).
//!
//! A column holds every value of its field, unless the user has declared its type.
//! `docs/internals/decisions/lake.md#column-types` explains the rules.
//!
//! 1. A [`Reader`] parses each value, and unwraps the envelope of Kafka Connect. A value with a schema becomes a
//!    [`Payload`]. The [`Resolution`] adds the fields that only other versions of the schema have.
//! 2. It adds the value to the topic's [`Profile`]: the kinds of values, digits and names of each field.
//! 3. The profile and the declarations determine the [`Layout`]: the name and the [`Type`] of each column.
//! 4. A [`Scalar`] converts a JSON value to a [`Cell`] of its column, and back.

mod connect;
mod debezium;
pub mod json;
pub mod key;
mod layout;
mod names;
mod number;
pub mod outline;
mod payload;
mod profile;
mod puts;
mod reader;
mod resolution;
mod scalar;
#[cfg(test)]
mod tests;
mod writers;

pub use config::{Declaration, Primitive};
pub use connect::{ConnectType, Logical};
pub use debezium::Effect;
pub use layout::{Column, Layout, Type};
pub use names::{HIDDEN_PREFIX, PARTITION_ALIAS, SCHEMA_GUID, SCHEMA_ID, SCHEMA_NAME, is_reserved};
pub use number::Number;
pub use payload::{Payload, PreparedName};
pub use profile::{Change, OMITTED_FIELDS, Profile};
pub use puts::{PUT_COLUMNS, PutColumn, is_reserved_record};
pub use reader::{ParsedValue, Reader, TypedSchema, unwrapped_key};
pub use resolution::{Completion, Resolution};
pub use scalar::{Cell, DAY_NS, Form, MILLIS, MILLISECOND_NS, Scalar, parse_time, type_name};
pub use writers::Writers;

/// The metadata of the offsets that the lake commits. The brokers read it to let compaction wait for a table.
pub mod commit_mark {
    /// An append table of a topic with `yeoul.table.enable=true`.
    pub const APPEND: &str = "yeoul-table:append";
    /// An append table of a topic that matches `--topics`, which needs no such setting.
    pub const APPEND_BY_PATTERN: &str = "yeoul-table:append-by-pattern";
    /// An upsert table.
    pub const UPSERT: &str = "yeoul-table:upsert";
}

/// The properties of a table that the lake writes and SQL reads.
pub mod property {
    /// The cluster whose topic the table contains.
    pub const CLUSTER_ID: &str = "yeoul.cluster-id";
    /// The table has all records that were acknowledged before this time (RFC 3339).
    pub const COMPLETE_AS_OF: &str = "yeoul.complete-as-of";
    /// Why the table lacks records that were acknowledged before the request.
    pub const INCOMPLETE_REASON: &str = "yeoul.incomplete-reason";
    /// Present while the table is paused, because its rows belong to a deleted topic with the same name.
    pub const EARLIER_TOPIC: &str = "yeoul.earlier-topic";
    /// `upsert` if the table has the newest row of each key.
    pub const MODE: &str = "yeoul.mode";
    /// A JSON array with a sentence for each reason why the table can differ from the current state of its topic.
    pub const WARNINGS: &str = "yeoul.warnings";
    /// The start of each sentence in [`WARNINGS`] that names a column. The name follows.
    /// These words are part of the stored format: a reader that must hide column names recognizes the sentence by them.
    pub const COLUMN_WARNING_PREFIX: &str = "the column `";
    /// A line for each reason why rows can differ from what a consumer with a schema reads.
    pub const SCHEMA_WARNINGS: &str = "yeoul.schema-warnings";
    /// The number of offsets that the topic had and the table lacked.
    pub const MISSING_OFFSETS: &str = "yeoul.missing-offsets";
    /// The [`Profile`](crate::Profile) as JSON.
    pub const PROFILE: &str = "yeoul.profile";
    /// The value of `yeoul.table.columns` that the table follows.
    pub const DECLARATIONS: &str = "yeoul.declarations";
    /// A JSON object with the number of values that did not fit each column.
    pub const MISFITS: &str = "yeoul.misfits";
    /// The number of records that are in the error table instead.
    pub const ERROR_ROWS: &str = "yeoul.error-rows";
    /// The number of rows that have only `_value`, in a table that also has columns for fields.
    pub const RAW_ROWS: &str = "yeoul.raw-rows";
    /// A JSON object with the `cause` and the `files-left` of each column that is hidden while it widens.
    pub const WIDENING: &str = "yeoul.widening";
}
