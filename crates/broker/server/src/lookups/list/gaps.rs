//! Tells what has removed the records that a reading does not find (pure).

use std::fmt;

use client::reading::Batch;
use config::Overrides;
use config::keys::topic::YEOUL_COMPACTION_LAG_LOWEST_MS;

use super::number;

/// Each replica compacts by its own clock, which can be ahead of the reader's.
const CLOCK_SKEW_MS_MAX: i64 = 24 * 3_600_000;

/// The cause of missing records. A higher one can have removed more of a key's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// An erasure, because compaction cannot have reached the records.
    Erasure,
    /// Compaction. An erasure among such old records leaves the same gap.
    Compaction,
    /// Retention or DeleteRecords.
    Deletion,
}

impl Gap {
    /// Returns its word in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Gap::Erasure => "erasure",
            Gap::Compaction => "compaction",
            Gap::Deletion => "deletion",
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Gap::Erasure => "an erasure has removed records",
            Gap::Compaction => "compaction has removed records",
            Gap::Deletion => "the start of the log was deleted",
        })
    }
}

/// Returns the time after which compaction has removed no record, and none in favor of such a record.
pub(super) fn compacted_until_ms(settings: &Overrides, now_ms: i64) -> i64 {
    match number(settings, YEOUL_COMPACTION_LAG_LOWEST_MS.name) {
        Some(lag_ms @ 1..) => (now_ms + CLOCK_SKEW_MS_MAX).saturating_sub(lag_ms),
        _ => i64::MAX,
    }
}

/// Returns the cause of a gap in a batch, or right before it.
pub(super) fn gap_of(batch: &Batch, compacted_until_ms: i64) -> Option<Gap> {
    // An erasure keeps each batch header.
    let lacks_batches = batch.header.base_offset > batch.offsets.start;
    if !batch.has_gap() {
        None
    } else if lacks_batches || batch.header.max_timestamp <= compacted_until_ms {
        Some(Gap::Compaction)
    } else {
        Some(Gap::Erasure)
    }
}
