//! What the broker can observe of a log directory: failures, stalls, usage, and new high watermarks.

mod health;
mod listener;
pub(super) mod usage;
mod watch;
