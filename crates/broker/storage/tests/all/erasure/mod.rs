//! The erasure of single records.

mod former_logs;
mod open_logs;
