//! Log compaction (`cleanup.policy=compact`): keeps only the last record of each key.
//!
//! The cleaner reads a log twice. First it reads the dirty part, and stores the offset of the last record of each key.
//! Then it reads the log up to the end of that part, and writes new segments without outdated records.
//! Offsets do not change.
//!
//! Appends and readers never wait for compaction. It only changes inactive segments below the recovery point, which the
//! journal and the tail no longer need. Replaced files are removed after a delay, so that readers can finish.
//!
//! Each cleaning is one [`SegmentRewrite`](crate::rewrite::SegmentRewrite), with a commit for each group of segments.

mod choice;
mod clean;
mod facts;
mod filter;
mod grouping;
mod input;
mod live_keys;
mod offset_map;
mod settings;
mod threads;
mod transactions;

pub use clean::{CleaningReport, UnreadableBatches};
pub use live_keys::LiveKeys;
pub use settings::CleanerSettings;
pub use threads::{Cleaner, Tables};
