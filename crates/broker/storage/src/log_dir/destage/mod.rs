//! The destage thread: it copies batches to the segments, runs the checkpoints, and frees space.

pub(super) mod checkpoint;
pub(super) mod destager;
pub(super) mod full_disk;
mod wipes;
