//! The requests, replies and messages of a share coordinator.

use protocol::{ApiError, ErrorCode, Uuid};

use super::{SharePartitionKey, StateBatch};

/// A request to a share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// An entry of one of the five APIs.
    Partition(SharePartitionKey, Operation),
    /// Removes the state of these topics for all groups, except in the topics that have a kept copy.
    TopicsDeleted(Vec<Uuid>),
    /// The kept copies of these deleted topics have the start offsets, so their state can go too.
    StartOffsetsStored(Vec<Uuid>),
}

/// An operation on the state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// InitializeShareGroupState: discards the state.
    Initialize {
        /// Writers with an older epoch are fenced from now on.
        state_epoch: i32,
        /// -1 lets the partition's leader apply `share.auto.offset.reset`.
        start_offset: i64,
    },
    /// ReadShareGroupState.
    Read {
        /// Leaders with an older epoch are fenced from now on.
        leader_epoch: i32,
        /// Whether the result has `initialized_ms` and `writer_epoch`. Only Yeoul's leaders request them.
        include_origin: bool,
    },
    /// WriteShareGroupState.
    Write(StateUpdate),
    /// DeleteShareGroupState.
    Delete,
    /// ReadShareGroupStateSummary.
    Summarize {
        /// Whether the result has `first_incomplete`. Only Yeoul's brokers request it.
        include_incomplete: bool,
    },
}

/// The changes that a partition's leader stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateUpdate {
    /// The epoch of the state that the leader has read.
    pub state_epoch: i32,
    /// The [`StoredState::initialized_ms`] that the leader has read. A state with another time rejects the update.
    pub initialized_ms: Option<i64>,
    /// The leader epoch of the partition.
    pub leader_epoch: i32,
    /// All earlier records are finished. The stored offset never decreases.
    pub start_offset: i64,
    /// The number of finished records from the start offset on (KIP-1226). -1 if it is unknown.
    pub delivery_complete_count: i32,
    /// The changed offsets, in any order.
    pub batches: Vec<StateBatch>,
}

/// The state with which a partition's leader starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredState {
    /// The epoch of the last initialization.
    pub state_epoch: i32,
    /// The time of the last initialization, in milliseconds since 1970. It identifies the state, because a group that
    /// is deleted and created again repeats its epochs. Apache Kafka does not store it.
    pub initialized_ms: Option<i64>,
    /// The leader epoch of the last write. `None` if Apache Kafka has sent or stored that write.
    pub writer_epoch: Option<i32>,
    /// All earlier records are finished. -1 if it is not set yet.
    pub start_offset: i64,
    /// Sorted, without overlaps. An offset without a batch is available.
    pub batches: Vec<StateBatch>,
}

impl StoredState {
    /// Whether the state describes records at or after `offset`.
    pub fn exceeds(&self, offset: i64) -> bool {
        self.start_offset > offset || self.batches.last().is_some_and(|batch| batch.last_offset >= offset)
    }
}

/// The progress of a share partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSummary {
    /// The epoch of the last initialization.
    pub state_epoch: i32,
    /// The epoch of the last leader that has read the state.
    pub leader_epoch: i32,
    /// All earlier records are finished. -1 if it is not set yet.
    pub start_offset: i64,
    /// The number of finished records from the start offset on. -1 if it is unknown.
    pub delivery_complete_count: i32,
    /// The offset of the oldest incomplete record, which can be in the future. Apache Kafka does not report it.
    ///
    /// The start offset can be lower, because a write contains the start offset from before its changes.
    pub first_incomplete: Option<i64>,
}

impl StateSummary {
    /// The summary of a share partition without a state.
    pub const UNINITIALIZED: StateSummary = StateSummary {
        state_epoch: 0,
        leader_epoch: 0,
        start_offset: -1,
        delivery_complete_count: -1,
        first_incomplete: None,
    };
}

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The change is committed.
    Done,
    /// The result of [`Operation::Read`].
    State(StoredState),
    /// The result of [`Operation::Summarize`].
    Summary(StateSummary),
}

/// A reply of a share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The coordinator has accepted or rejected the request.
    /// If an error has no message, the response contains the description of its code.
    Decided(Result<Outcome, ApiError>),
    /// The coordinator is absent or loading, or it could not commit its decision.
    Failed(ErrorCode),
}

/// Asks the broker to delete the records at the start of the log, because committed snapshots have replaced them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune {
    /// The offset of the first record to keep.
    pub log_start_offset: i64,
}
