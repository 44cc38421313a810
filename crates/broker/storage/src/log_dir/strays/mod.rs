//! Records outside the open logs: how a directory sets them aside, erases them, and gives them up.

mod former_logs;
pub(super) mod quarantine;
mod salvage;
pub(super) mod saved;
