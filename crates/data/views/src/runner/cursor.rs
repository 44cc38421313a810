//! The position in one partition of an input, and whether a step may end there (pure).

use std::collections::BTreeSet;

use client::reading::{Batch, ReadError};
use client::{FetchedBatch, FetchedBatches, InvalidBatch, Outcome};
use protocol::messages::fetch_response::PartitionData;
use serde::{Deserialize, Serialize};

use super::stop::{Result, Stop};

/// Transactions of several producers can overlap for ever. After this time, a step may end among them.
const OVERLAP_MS_MAX: i64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the batch before it, or -1.
    pub epoch: i32,
}

pub struct Cursor {
    pub position: Position,
    /// The last stable offset of the newest response.
    stable_end: i64,
    /// The first step waits for this offset.
    goal: i64,
    /// The producers with a committed transaction that has begun before the position, and ends behind it.
    unfinished: BTreeSet<i64>,
    /// Since when each response has ended at the last stable offset, and inside a transaction.
    overlapping_since_ms: Option<i64>,
    is_whole: bool,
}

impl Cursor {
    pub fn new(position: Position, goal: i64) -> Cursor {
        let unfinished = BTreeSet::new();
        Cursor { position, stable_end: goal, goal, unfinished, overlapping_since_ms: None, is_whole: true }
    }

    pub fn has_reached_goal(&self) -> bool {
        self.position.offset >= self.goal
    }

    pub fn can_end_step(&self) -> bool {
        self.has_reached_goal() && self.is_whole
    }

    /// Whether the leader has further records.
    pub fn is_behind(&self) -> bool {
        self.position.offset < self.stable_end
    }

    /// Advances with a response that has no error code, and returns its batches.
    pub fn accept(&mut self, leader: i32, data: PartitionData, now_ms: i64) -> Result<Vec<Batch>> {
        let partition = data.partition_index;
        if data.diverging_epoch.end_offset >= 0 {
            return Err(Stop::Changed(format!("partition {partition} of an input was truncated")));
        }
        self.stable_end = data.last_stable_offset;

        let mut batches = Vec::new();
        for fetched in FetchedBatches::new(data.records.into_bytes(), data.aborted_transactions) {
            let offset = self.position.offset;
            let damaged = |InvalidBatch { error, .. }| ReadError::Damaged { partition, offset, error };
            let FetchedBatch { header, bytes, outcome } = fetched.map_err(damaged)?;
            if header.next_offset() <= offset {
                continue;
            }

            let batch = Batch { partition, leader, offsets: offset..header.next_offset(), header, bytes, outcome };
            if batch.has_gap() {
                if self.has_reached_goal() {
                    return Err(Stop::Changed(format!("records have left partition {partition} of an input")));
                }
                // The record that has replaced the missing one can be behind the goal.
                self.goal = self.goal.max(self.stable_end);
            }
            if header.is_control() {
                self.unfinished.remove(&header.producer_id);
            } else if header.is_transactional() && outcome == Outcome::Committed {
                self.unfinished.insert(header.producer_id);
            }
            self.position = Position { offset: batch.offsets.end, epoch: header.partition_leader_epoch };
            batches.push(batch);
        }

        if self.unfinished.is_empty() {
            self.overlapping_since_ms = None;
            self.is_whole = true;
        } else if self.is_behind() {
            self.is_whole = false;
        } else if !batches.is_empty() {
            self.is_whole = now_ms - *self.overlapping_since_ms.get_or_insert(now_ms) >= OVERLAP_MS_MAX;
        }
        Ok(batches)
    }
}

#[cfg(test)]
mod tests {
    use protocol::Records;
    use protocol::compression::Compression;
    use protocol::records::{BatchBuilder, end_txn_marker};

    use super::*;

    fn record(offset: i64, producer_id: i64) -> Vec<u8> {
        let builder = BatchBuilder::new(offset, Compression::None).producer(producer_id, 0, 0).transactional();
        builder.append(1, None, Some(b"v"), &[]).build().to_vec()
    }

    fn commit(offset: i64, producer_id: i64) -> Vec<u8> {
        let mut marker = end_txn_marker(1, producer_id, 0, true, 0).to_vec();
        marker[..8].copy_from_slice(&offset.to_be_bytes());
        marker
    }

    /// Returns whether a step can end after these batches.
    fn accept(cursor: &mut Cursor, batches: &[Vec<u8>], last_stable_offset: i64, now_ms: i64) -> Result<bool> {
        let records = Records::Bytes(batches.concat().into());
        cursor.accept(1, PartitionData { records, last_stable_offset, ..Default::default() }, now_ms)?;
        Ok(cursor.can_end_step())
    }

    fn cursor(goal: i64) -> Cursor {
        Cursor::new(Position { offset: 0, epoch: -1 }, goal)
    }

    #[test]
    fn a_step_ends_inside_a_transaction_only_if_transactions_keep_overlapping() {
        let cursor = &mut cursor(0);
        assert!(!accept(cursor, &[record(0, 7)], 3, 0).unwrap());
        assert!(accept(cursor, &[record(1, 7), commit(2, 7)], 3, 5000).unwrap());

        // The open transaction of producer 8 begins at offset 4.
        assert!(!accept(cursor, &[record(3, 7)], 4, 5000).unwrap());
        assert!(!accept(cursor, &[], 4, 9000).unwrap());
        assert!(accept(cursor, &[record(4, 8), commit(5, 7)], 6, 9000).unwrap());
    }

    #[test]
    fn a_gap_moves_the_goal_of_the_first_step_and_ends_a_later_step() {
        let cursor = &mut cursor(3);
        assert!(!accept(cursor, &[record(1, 7), commit(2, 7)], 5, 0).unwrap());
        assert!(accept(cursor, &[record(3, 7), commit(4, 7)], 5, 0).unwrap());
        assert!(matches!(accept(cursor, &[record(6, 7)], 8, 0), Err(Stop::Changed(_))));
    }
}
