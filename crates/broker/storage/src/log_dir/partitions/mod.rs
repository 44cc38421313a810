//! Operations on the logs of a directory: deletions, moves, truncations, retention, and their stored offsets.

mod cleaned_offsets;
pub(super) mod delete;
mod erasures;
pub(super) mod futures;
mod high_watermarks;
pub(super) mod history;
pub(super) mod rebuilds;
mod retention;
mod suspects;
pub(super) mod truncate;
