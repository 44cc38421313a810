//! The integration tests of `coordinator`. They are one program, because Cargo compiles and links each program
//! separately.
#![allow(clippy::unwrap_used, reason = "a test may stop here")]

mod groups;
mod kafka_recordings;
mod random_requests;
mod stalled_reads;
mod support;
mod transactional_offsets;
mod transactions;
