//! The files of an Apache Iceberg table, format version 2 (pure). The specification
//! is <https://iceberg.apache.org/spec/>.

mod avro;
pub mod manifest;
pub mod metadata;
pub mod partition;
pub mod rest;
pub mod schema;
