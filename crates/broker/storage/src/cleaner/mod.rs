//! Log compaction (`cleanup.policy=compact`): keeps only the last record of each key.
//!
//! The cleaner reads a log twice. First it reads the dirty part, and stores the offset of the last record of each key. Then it reads the
//! log up to the end of that part, and writes new segments without outdated records. Offsets do not change.
//!
//! Appends and readers never wait for compaction. It only changes inactive segments below the recovery point, which the journal and the
//! tail no longer need. Replaced files are removed after a delay, so that readers can finish.

mod choice;
mod clean;
mod error;
mod filter;
mod grouping;
mod input;
mod offset_map;
mod output;
mod replace;
mod settings;
mod threads;
mod transactions;

pub use choice::CompactionRules;
pub(crate) use choice::{InactiveSegment, LogFacts};
pub use clean::{Cleaned, UnreadableBatches};
pub(crate) use error::CleanError;
pub(crate) use filter::is_placeholder;
pub(crate) use output::Output;
pub(crate) use replace::{deleted_files, finish_replacement, replace_files};
pub use settings::CleanerSettings;
pub use threads::Cleaner;
