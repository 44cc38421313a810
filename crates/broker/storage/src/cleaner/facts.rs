//! Reads the facts from a log that the choice of the next cleaning needs.

use super::choice::{InactiveSegment, LogFacts};
use crate::error::StorageError;
use crate::log::{Inactive, Log};
use crate::segment::{Segment, SegmentError};

impl LogFacts {
    /// Returns the facts that determine whether to compact the log.
    /// Can block on disk I/O if the topic limits the compaction lag.
    pub(crate) fn of(log: &Log, cleaned_offset: Option<i64>) -> Result<LogFacts, StorageError> {
        let rules = log.config().compaction;
        // A log without a role can end with records that the next leader lacks.
        let settled_offset = log.last_stable_offset().min(log.known_high_watermark()).min(log.recovery_point());

        let fact = |(segment, end_offset): Inactive| -> Result<InactiveSegment, StorageError> {
            let largest = if rules.min_compaction_lag_ms > 0 { Some(segment.largest_timestamp()?) } else { None };
            let first = if rules.max_compaction_lag_ms < i64::MAX { first_readable(&segment)? } else { None };
            Ok(InactiveSegment {
                base_offset: segment.base_offset(),
                end_offset,
                size_bytes: segment.size(),
                largest_timestamp: largest,
                first_timestamp: first,
            })
        };

        Ok(LogFacts {
            rules,
            cleaned_offset,
            local_log_start_offset: log.local_log_start_offset(),
            log_end_offset: log.log_end_offset(),
            settled_offset,
            segments: log.segments().inactive().into_iter().map(fact).collect::<Result<_, _>>()?,
        })
    }
}

/// Returns the timestamp of the first batch, or `None` if the batch is damaged.
fn first_readable(segment: &Segment) -> Result<Option<i64>, SegmentError> {
    match segment.first_timestamp() {
        Err(SegmentError::Corrupt { .. }) => Ok(None),
        first => first,
    }
}
