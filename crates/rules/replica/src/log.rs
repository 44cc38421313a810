//! What a replica knows about its own log.

use crate::{FirstBatch, TierRange};

/// The offsets of the replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogOffsets {
    /// The log start offset.
    pub start: i64,
    /// The log end offset, exclusive. It includes records that are only in memory: on a leader, those that its
    /// followers can read.
    pub end: i64,
    /// The end of the records on disk, exclusive. With `yeoul.acks.flush=false`, the same as `end`.
    pub flushed: i64,
    /// The newest leader epoch in the log. `None` if the log has no epoch.
    pub latest_epoch: Option<i32>,
    /// The leader epoch of the last deleted record, if the log has no other epoch. `None` after it has started again.
    pub deleted_epoch: Option<i32>,
    /// The start of the oldest leader epoch in the log of a witness. `None` on a broker.
    pub first_batch: Option<FirstBatch>,
    /// `None` without a tier. The log of a leader continues the tier. A witness knows
    /// [only its start](TierRange::for_witness).
    pub tier: Option<TierRange>,
}

impl LogOffsets {
    pub(crate) fn is_empty(&self) -> bool {
        self.start == self.end
    }
}

/// The time and the log when an input arrives. The shell reads both while no other input can change the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Now {
    /// Uptime in milliseconds.
    pub uptime_ms: i64,
    /// The offsets of the log.
    pub log: LogOffsets,
}

/// The end of a leader epoch in a log: the answer to OffsetForLeaderEpoch (KIP-101, KIP-279).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochEnd {
    /// The largest epoch in the log that is not above the requested one.
    /// The requested epoch if the log knows only newer ones.
    pub epoch: i32,
    /// The offset after the last record of this epoch.
    pub end_offset: i64,
}
