//! The position in one partition of an input, and the transactions that have begun before it (pure).
//!
//! Transactions of several producers can overlap for ever, so no offset need lie between them. The cursor therefore
//! holds the batches of each transaction back until its marker, and a step can end anywhere.

use std::collections::BTreeMap;

use client::reading::{Batch, ReadError};
use client::{FetchedBatch, FetchedBatches, InvalidBatch};
use protocol::messages::fetch_response::PartitionData;
use serde::{Deserialize, Serialize};

use super::stop::{Result, Stop};

/// Its JSON is an array, because a state has one for each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "(i64, i32, i64)")]
pub struct Position {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the batch before it, or -1.
    pub epoch: i32,
    /// How many offsets earlier the oldest transaction begins whose marker is still ahead.
    #[serde(default)]
    pub held: i64,
}

impl Position {
    pub fn at(offset: i64) -> Position {
        Position { offset, epoch: -1, held: 0 }
    }

    /// Returns where a reader must begin to get all later changes.
    pub fn rewound(self) -> Position {
        if self.held == 0 { self } else { Position::at(self.offset - self.held) }
    }
}

impl From<Position> for (i64, i32, i64) {
    fn from(position: Position) -> (i64, i32, i64) {
        (position.offset, position.epoch, position.held)
    }
}

/// A batch that takes effect.
pub struct Change {
    pub batch: Batch,
    /// The offset behind the batch, or behind the marker of its transaction.
    pub end: i64,
    /// Whether batches with lower offsets can follow.
    pub overtakes: bool,
}

impl Change {
    /// Whether a cursor at this position has yet to return it.
    pub fn follows(&self, position: Position) -> bool {
        self.end > position.offset && self.batch.offsets.end > position.rewound().offset
    }
}

pub struct Cursor {
    pub position: Position,
    /// The last stable offset of the newest response.
    stable_end: i64,
    /// The first step waits for this offset.
    goal: i64,
    /// By producer, the batches of a committed transaction whose marker is behind the position.
    held: BTreeMap<i64, Vec<Batch>>,
}

impl Cursor {
    pub fn new(position: Position, goal: i64) -> Cursor {
        Cursor { position, stable_end: goal, goal, held: BTreeMap::new() }
    }

    pub fn has_reached_goal(&self) -> bool {
        self.position.offset >= self.goal
    }

    /// Whether the leader has further records.
    pub fn is_behind(&self) -> bool {
        self.position.offset < self.stable_end
    }

    /// Advances with a response that has no error code, and returns its changes.
    pub fn accept(&mut self, leader: i32, data: PartitionData) -> Result<Vec<Change>> {
        let partition = data.partition_index;
        if data.diverging_epoch.end_offset >= 0 {
            return Err(Stop::Changed(format!("partition {partition} of an input was truncated")));
        }
        self.stable_end = data.last_stable_offset;

        let mut changes = Vec::new();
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

            let end = batch.offsets.end;
            self.position = Position { offset: end, epoch: header.partition_leader_epoch, held: 0 };
            if header.is_transactional() && batch.is_visible() {
                self.held.entry(header.producer_id).or_default().push(batch);
                continue;
            }
            let transaction = if header.is_control() { self.held.remove(&header.producer_id) } else { None };
            for batch in transaction.into_iter().flatten().chain([batch]) {
                changes.push(Change { batch, end, overtakes: !self.held.is_empty() });
            }
        }

        let first_held = self.held.values().map(|batches| batches[0].offsets.start).min();
        self.position.held = first_held.map_or(0, |first| self.position.offset - first);
        Ok(changes)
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

    /// Returns the offsets of the visible changes.
    fn accept(cursor: &mut Cursor, batches: &[Vec<u8>], last_stable_offset: i64) -> Result<Vec<i64>> {
        let records = Records::Bytes(batches.concat().into());
        let changes = cursor.accept(1, PartitionData { records, last_stable_offset, ..Default::default() })?;
        Ok(changes.iter().filter(|it| it.batch.is_visible()).map(|it| it.batch.header.base_offset).collect())
    }

    #[test]
    fn the_batches_of_overlapping_transactions_wait_for_their_own_markers() {
        let cursor = &mut Cursor::new(Position::at(0), 0);
        assert_eq!(accept(cursor, &[record(0, 7), record(1, 8), record(2, 7), commit(3, 7)], 4).unwrap(), [0, 2]);
        assert_eq!(cursor.position.rewound(), Position::at(1));

        assert_eq!(accept(cursor, &[record(4, 8), commit(5, 8)], 6).unwrap(), [1, 4]);
        assert_eq!(cursor.position.rewound().offset, 6);
    }

    #[test]
    fn a_gap_moves_the_goal_of_the_first_step_and_ends_a_later_step() {
        let cursor = &mut Cursor::new(Position::at(0), 3);
        accept(cursor, &[record(1, 7), commit(2, 7)], 5).unwrap();
        assert!(!cursor.has_reached_goal());
        accept(cursor, &[record(3, 7), commit(4, 7)], 5).unwrap();
        assert!(cursor.has_reached_goal());
        assert!(matches!(accept(cursor, &[record(6, 7)], 8), Err(Stop::Changed(_))));
    }

    #[test]
    fn a_position_is_written_as_an_array_and_also_read_from_an_object() {
        let position = Position { offset: 5, epoch: 1, held: 0 };
        assert_eq!(serde_json::to_string(&position).unwrap(), "[5,1,0]");
        for text in ["[5,1,0]", r#"{"offset":5,"epoch":1}"#] {
            assert_eq!(serde_json::from_str::<Position>(text).unwrap(), position);
        }
    }
}
