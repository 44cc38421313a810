//! Finds the rows whose tombstones compaction removed before the lake read them.
//!
//! Compaction removes a record only if its key has a newer record. So if the topic lacks the record of a row, and the
//! row is still current after the lake has read to the end again, that newer record was a tombstone.
//!
//! This does not hold for a record that the broker has lost. Its row is the last copy, and stays until its key changes.

use super::keys::{Keys, Origin};
use crate::iceberg::metadata::{OffsetRanges, Progress};
use crate::reader::Offsets;

/// A comparison of a table's rows with the offsets that the topic still has.
pub struct Audit {
    /// The partition and the offset of each row in ascending order, whether the topic lacks that record so far, and its
    /// timestamp.
    rows: Vec<(i32, i64, bool, i64)>,
    /// The table's progress at the start. The audit covers its gaps.
    pub progress: Progress,
    /// The offsets at which the log can have another history than the table.
    unconfirmed: OffsetRanges,
    /// Whether the record of a row is outside of the log's offsets.
    pub has_unchecked_rows: bool,
    /// The end of each partition's last accepted loss.
    pub loss_ends: Offsets,
}

impl Audit {
    pub fn new(keys: &Keys, progress: &Progress) -> Audit {
        let mut rows = Vec::from_iter(keys.origins().map(|it| (it.partition, it.offset, true, it.timestamp)));
        rows.sort_unstable();
        rows.dedup_by_key(|it| (it.0, it.1));
        Audit {
            rows,
            progress: progress.clone(),
            unconfirmed: progress.unconfirmed.clone(),
            has_unchecked_rows: false,
            loss_ends: Offsets::new(),
        }
    }

    fn find(&self, partition: i32, offset: i64) -> Option<usize> {
        self.rows.binary_search_by_key(&(partition, offset), |it| (it.0, it.1)).ok()
    }

    /// Whether the log can have lost further records since the start.
    pub fn is_void(&self, now: &Progress) -> bool {
        self.progress.truncated_offsets != now.truncated_offsets || self.progress.unconfirmed != now.unconfirmed
    }

    /// The record of a row confirms the history before it.
    pub fn add_record(&mut self, partition: i32, offset: i64, timestamp: i64) {
        let Some(index) = self.find(partition, offset) else { return };
        self.rows[index].2 = false;
        for range in self.unconfirmed.get_mut(&partition).into_iter().flatten() {
            if range.contains(&offset) && self.rows[index].3 == timestamp {
                range.start = offset + 1;
            }
        }
    }

    /// Ends the reading of these ranges.
    pub fn finish(&mut self, starts: &Offsets, ends: &Offsets) {
        self.rows.retain(|(.., is_missing, _)| *is_missing);
        let missing = self.rows.len();
        self.rows
            .retain(|(at, offset, ..)| starts.get(at).zip(ends.get(at)).is_some_and(|(a, b)| (a..b).contains(&offset)));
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
