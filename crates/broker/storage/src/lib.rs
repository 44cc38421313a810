//! Kafka's log directory and its journal.

pub mod files;
pub mod producers;
pub mod segment;

mod cleaner;
mod error;
mod flipped_bit;
mod ids;
mod journal;
mod log;
mod log_dir;
mod lost_records;
mod retention;
mod tail;
mod throttle;

pub use cleaner::{Cleaned, Cleaner, CleanerSettings, CompactionRules, UnreadableBatches};
pub use error::{AppendError, DeletionError, ReadError, StorageError};
pub use files::producer_snapshot::ProducerEntry;
pub use files::transaction_index::AbortedTransaction;
pub use ids::{TopicIdPartition, TopicPartition};
pub use journal::{Journal, Lsn};
pub use log::{
    AppendInfo, Appended, LeadershipError, Log, LogConfig, LogCounts, LogSlice, NextMessage, OffsetSpec, Position,
    ReadLimit, ReadRequest, SliceData, TailBytes, TimestampOffset, Watch,
};
pub use log_dir::{
    ColdReads, DestageMode, LOCK_FILE, LogDir, LogDirOptions, LogDirUsage, RecoveryReport, lock, overhead_bytes,
    recover,
};
pub use lost_records::{LostOffsets, LostRecords};
pub use producers::Origin;
pub use retention::{DeletionRefusal, RetentionRules};
pub use throttle::Throttle;
