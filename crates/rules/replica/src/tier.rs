//! Replication of a tiered partition (KIP-405). The log start offset of each replica is only its first local offset.
//!
//! The shell starts a log from the tier, and creates a new replica for it.
//! A log that ends below the tier can follow until then.

use std::cmp::Ordering;

use protocol::ErrorCode;

use crate::{EpochEnd, FetchPosition, LogOffsets};

/// The records in the tier, according to this broker's metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TierRange {
    /// The log start offset for clients and followers.
    pub start: i64,
    /// Exclusive.
    pub end: i64,
    /// The leader epoch of the last record, if it is known.
    pub last_epoch: Option<i32>,
}

impl TierRange {
    /// A witness cannot read the tier, and treats it as empty.
    /// Its followers must delete only the records below the start.
    #[must_use]
    pub fn for_witness(self) -> TierRange {
        TierRange { end: self.start, last_epoch: None, ..self }
    }
}

impl LogOffsets {
    /// Returns the log start offset that clients and followers see.
    pub fn visible_start(&self) -> i64 {
        self.tier.map_or(self.start, |tier| tier.start)
    }

    /// Whether the tier has the record before this offset.
    pub(crate) fn follows_tiered(&self, offset: i64) -> bool {
        self.tier.is_some_and(|tier| tier.start < offset && offset <= tier.end)
    }

    /// Returns where a log starts again in place of `offset`. Behind tiered records, it would lack their producers.
    pub(crate) fn full_truncation_offset(&self, offset: i64) -> i64 {
        if self.follows_tiered(offset) { self.visible_start() } else { offset }
    }

    /// Compares a follower whose last record the leader has only in the tier. The leader has forgotten the epochs of
    /// these records. Returns the end of the last common epoch if the follower must truncate. `None` leaves the
    /// decision to the local epochs.
    pub(crate) fn compare_with_tier(&self, position: &FetchPosition) -> Result<Option<EpochEnd>, ErrorCode> {
        let Some(tier) = self.tier.filter(|tier| tier.start < self.start) else { return Ok(None) };
        match (position.offset.cmp(&self.start), position.last_fetched_epoch.zip(tier.last_epoch)) {
            (Ordering::Greater, _) | (Ordering::Equal, None) => Ok(None),
            (Ordering::Equal, Some((last, epoch))) if tier.end <= self.start && epoch <= last => {
                Ok((tier.end == self.start && epoch < last).then_some(EpochEnd { epoch, end_offset: tier.end }))
            }
            _ => Err(ErrorCode::OffsetMovedToTieredStorage),
        }
    }
}
