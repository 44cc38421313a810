//! Decodes records of internal topics in the format of Kafka's tools. Pure.

#![warn(clippy::missing_errors_doc)]

mod coordinator;
mod json;
mod metadata;
mod remote_log;
mod schema;

pub use coordinator::{Coordinator, CoordinatorRecord, Members, Unreadable};
pub use metadata::{control, metadata_record};
pub use remote_log::remote_log_record;
