//! Kafka's protocol: API keys, error codes, the codec generated from `schemas/`, and record batches.
//!
//! This crate does no I/O and does not use the clock. [`Reader`] checks every length before it allocates memory.
//! [`Writer`] does not copy records.

#![warn(clippy::missing_errors_doc)]

mod api_error;
mod api_key;
mod arrival;
pub mod compression;
pub mod coordinator_record;
mod erasure;
mod error;
mod error_code;
mod header;
pub mod ledger;
mod message;
pub mod messages;
pub mod metadata_record;
mod partition;
mod principal;
mod reader;
mod record_set;
pub mod records;
pub mod scram;
mod secret;
mod user_groups;
mod uuid;
pub mod view;
mod writer;

pub use api_error::ApiError;
pub use api_key::{ApiKey, Listener, VersionRange};
pub use arrival::Arrival;
pub use error::{DecodeError, EncodeError};
pub use error_code::ErrorCode;
pub use header::{
    decode_request_header, decode_response_header, encode_request_header, encode_response_header,
    request_header_version, response_header_version,
};
pub use message::{Message, Record, Request, Struct};
pub use partition::{PartitionId, TopicPartition};
pub use principal::Principal;
pub use reader::{Element, Reader, Weights};
pub use record_set::Records;
pub use secret::Secret;
pub use user_groups::UserGroups;
pub use uuid::{ParseUuidError, Uuid};
pub use writer::{Part, Put, Writer};
