//! Finds the rows whose tombstones compaction removed before the lake read them.
//!
//! Compaction removes a record only if its key has a newer record. So if the topic lacks the record of a row, and the
//! row is still current after the lake has read to the end again, that newer record was a tombstone.
//!
//! This does not hold for a record that the broker has lost. Its row is the last copy, and stays until its key changes.
//!
//! The broker can also lose a tombstone that the table has applied. So an audit *replays* a truncated topic.

use super::keys::{Keys, Origin};
use crate::iceberg::metadata::{OffsetRanges, Progress};
use crate::reader::Offsets;

/// The record that a row comes from.
struct AuditedRow {
    partition: i32,
    offset: i64,
    timestamp: i64,
    /// Whether the topic lacks the record so far.
    is_missing: bool,
}

/// A comparison of a table's rows with the offsets that the topic still has.
pub struct Audit {
    /// In ascending order of partition and offset.
    rows: Vec<AuditedRow>,
    /// The table's progress at the start. The audit covers its gaps.
    pub progress: Progress,
    /// The offsets at which the log can have another history than the table.
    unconfirmed: OffsetRanges,
    /// Whether the record of a row is outside of the log's offsets.
    pub has_unchecked_rows: bool,
    /// The end of each partition's last accepted loss.
    pub loss_ends: Offsets,
    /// Whether the table must get the records again, for the keys that it lacks.
    pub is_replay: bool,
}

impl Audit {
    pub fn new(keys: &Keys, progress: &Progress, is_replay: bool) -> Audit {
        let missing =
            |Origin { partition, offset, timestamp }| AuditedRow { partition, offset, timestamp, is_missing: true };
        let mut rows = Vec::from_iter(keys.origins().map(missing));
        rows.sort_unstable_by_key(|row| (row.partition, row.offset, row.timestamp));
        rows.dedup_by_key(|row| (row.partition, row.offset));
        Audit {
            rows,
            progress: progress.clone(),
            unconfirmed: progress.unconfirmed.clone(),
            has_unchecked_rows: false,
            loss_ends: Offsets::new(),
            is_replay,
        }
    }

    fn find(&self, partition: i32, offset: i64) -> Option<usize> {
        self.rows.binary_search_by_key(&(partition, offset), |row| (row.partition, row.offset)).ok()
    }

    /// Whether the log can have lost further records since the start.
    pub fn is_void(&self, now: &Progress) -> bool {
        self.progress.truncated_offsets != now.truncated_offsets || self.progress.unconfirmed != now.unconfirmed
    }

    /// The record of a row confirms the history before it.
    pub fn add_record(&mut self, partition: i32, offset: i64, timestamp: i64) {
        let Some(index) = self.find(partition, offset) else { return };
        self.rows[index].is_missing = false;
        for range in self.unconfirmed.get_mut(&partition).into_iter().flatten() {
            if range.contains(&offset) && self.rows[index].timestamp == timestamp {
                range.start = offset + 1;
            }
        }
    }

    /// Ends the reading of these ranges.
    pub fn finish(&mut self, starts: &Offsets, ends: &Offsets) {
        self.rows.retain(|row| row.is_missing);
        let missing = self.rows.len();

        self.rows.retain(|row| {
            let range = starts.get(&row.partition).zip(ends.get(&row.partition));
            range.is_some_and(|(start, end)| (*start..*end).contains(&row.offset))
        });
        self.has_unchecked_rows = self.rows.len() < missing;
    }

    /// Whether an accepted or unnoticed loss can include the record of a row, or the record that has replaced it.
    pub fn can_be_lost(&self, row: Origin) -> bool {
        row.is_in(&self.unconfirmed) || self.loss_ends.get(&row.partition).is_some_and(|end| row.offset < *end)
    }

    /// Whether the topic lacks the record of a row. Call it after [`Audit::finish`].
    pub fn lacks(&self, row: Origin) -> bool {
        self.find(row.partition, row.offset).is_some()
    }
}
