//! The integration tests of `storage`. They are one program, because Cargo compiles and links each program separately.

mod compaction;
mod compaction_support;
mod damage;
mod erasure;
mod journal;
mod log;
mod log_dir;
mod log_dir_simulation;
mod segment;
mod support;
mod transactions;
