//! Share delivery (KIP-932): the rules by which a partition's leader locks records for the members of a share group.
//! Pure.
//!
//! | topic | type |
//! |---|---|
//! | the records of one partition for one group | [`SharePartition`] |
//! | the partitions that a member reads from this broker | [`Sessions`] |
//! | the acknowledgements in a request | [`Acknowledgements`] |
//! | the settings of a group | [`Settings`] |
//!
//! All times are uptimes in milliseconds.

#![warn(clippy::missing_errors_doc)]

mod acknowledgements;
mod partition;
mod sessions;
mod settings;

pub use acknowledgements::{AcknowledgeType, AcknowledgementBatch, Acknowledgements};
pub use partition::{
    AcquireMode, AcquiredRange, Acquisition, Cause, DeadRecords, Demand, Failures, Key, LogBatch, LogKeys,
    SharePartition, StateBatch, StateWrite,
};
pub use sessions::{Departure, FINAL_EPOCH, INITIAL_EPOCH, Member, Outcome, Sessions};
pub use settings::{OffsetReset, Settings};
