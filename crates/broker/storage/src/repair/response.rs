//! The side of a repair that has the records.

use bytes::Bytes;

use crate::error::StorageError;
use crate::log::{Load, Log};

/// A replica's answer to a repair request for an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairResponse {
    /// Whole batches, from the first one that ends at or after the offset.
    Batches(Bytes),
    /// The replica has no records from the offset up to this one: they are deleted, or not copied yet.
    LacksBelow(i64),
    /// The replica has a corrupt range from the offset up to this one.
    DamagedBelow(i64),
}

impl RepairResponse {
    /// Returns about 1 MiB of verified batches for the repair of another replica. Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error, or damage whose extent is not known yet. The segment is then a
    /// [suspect](crate::Scan::next_suspect).
    pub fn read(log: &Log, offset: i64) -> Result<RepairResponse, StorageError> {
        if log.is_truncating() {
            return Err(StorageError::Truncating);
        }

        let end = log.acknowledged_end();
        let start = log.segments().missing_start().map_or(log.local_log_start_offset(), |range| range.offsets.end);
        if !(start..end).contains(&offset) {
            return Ok(RepairResponse::LacksBelow(if offset < start { start } else { i64::MAX }));
        }
        if let Some(range) = log.corrupt_ranges().iter().find(|range| range.contains(&offset)) {
            return Ok(RepairResponse::DamagedBelow(range.end));
        }

        let batches = match log.read_whole_run(offset, end, Load::VerifiedOnDisk)? {
            Some(run) if offset >= log.local_log_start_offset() => log.without_erased(run).ok(),
            _ => None,
        };
        batches.map(RepairResponse::Batches).ok_or(StorageError::Failing("the batch is damaged".into()))
    }
}
