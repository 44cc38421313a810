//! The parts of a log that are in memory.

mod backlog;
mod config;
mod offsets;
mod status;
mod tail;

pub(super) use backlog::Backlog;
pub use config::{DECOMPRESSED_BYTES_MAX, LogConfig};
pub(super) use offsets::LogOffsets;
pub(super) use status::Status;
pub(super) use tail::{Tail, TailBatch};
