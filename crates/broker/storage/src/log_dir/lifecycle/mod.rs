//! Opens a log directory, recovers it after a crash, and closes it.

pub(super) mod broker_epoch;
pub(super) mod close;
mod lost_records;
pub(super) mod open;
pub(super) mod report;
mod unopened;
