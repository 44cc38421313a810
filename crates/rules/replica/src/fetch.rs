//! Fetch requests of followers, reduced to one partition.

use protocol::ErrorCode;
use protocol::records::OFFSET_MAX;

use crate::EpochEnd;

/// From where a follower fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FetchPosition {
    /// The leader epoch that the follower knows. Followers always send it since Kafka 2.1.
    pub leader_epoch: i32,
    /// The fetch offset. The follower has all earlier records on disk.
    pub offset: i64,
    /// The newest leader epoch in the follower's log. `None` if it has no epoch.
    pub last_fetched_epoch: Option<i32>,
    /// The follower's log start offset.
    pub log_start: i64,
}

/// A fetch request that a follower sent to this leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FollowerFetch {
    /// The broker id of the follower.
    pub broker_id: i32,
    /// The broker epoch of the follower (KIP-903). -1 if the request has none.
    pub broker_epoch: i64,
    /// From where it fetches.
    pub position: FetchPosition,
}

/// The leader's answer to a fetch request of this follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FetchAnswer {
    /// The position is valid.
    Records {
        /// Whether the answer has no records.
        empty: bool,
        /// The leader's high watermark.
        high_watermark: i64,
        /// The leader's log start offset.
        log_start: i64,
    },
    /// The first batch begins before the fetch offset, and the follower's log contains batches.
    /// A log start offset can be within a batch.
    OverlappingRecords {
        /// The leader's log start offset.
        log_start: i64,
    },
    /// The follower has records that the leader does not have (KIP-595).
    DivergingEpoch {
        /// Where the last common epoch ends in the leader's log.
        leader: EpochEnd,
        /// Where this epoch ends in the follower's log. `None` if all epochs of the follower's log are older.
        local: Option<EpochEnd>,
    },
    /// `OFFSET_OUT_OF_RANGE`. The shell asks an Apache Kafka leader for the two offsets with ListOffsets.
    OutOfRange {
        /// The leader's log start offset.
        log_start: i64,
        /// The leader's log end offset.
        log_end: i64,
    },
    /// Another error, or no answer in time.
    Error(ErrorCode),
}

impl FetchAnswer {
    /// Whether a log can have these offsets. Kafka sends -1 for an unknown value, which must not delete the follower's
    /// log.
    pub(crate) fn is_possible(&self) -> bool {
        match *self {
            FetchAnswer::DivergingEpoch { leader, .. } => leader.epoch >= 0 && leader.end_offset >= 0,
            FetchAnswer::OutOfRange { log_start, log_end } => (0..=log_end.min(OFFSET_MAX)).contains(&log_start),
            FetchAnswer::Records { .. } | FetchAnswer::OverlappingRecords { .. } | FetchAnswer::Error(_) => true,
        }
    }
}
