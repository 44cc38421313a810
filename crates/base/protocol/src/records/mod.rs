//! Record batches: reading, checking and editing in place, and building. Messages of formats 0 and 1, which old
//! segments may contain, are read as batches.
//!
//! A batch has a header of 61 bytes, followed by the records, which may be compressed together.
//! The layout, with big-endian numbers:
//!
//! | at | field | | at | field |
//! |---|---|---|---|---|
//! | 0 | base offset, i64 | | 23 | last offset delta, i32 |
//! | 8 | length of the rest, i32 | | 27 | base timestamp, i64 |
//! | 12 | partition leader epoch, i32 | | 35 | max timestamp, i64 |
//! | 16 | magic 2, i8 | | 43 | producer id, i64 |
//! | 17 | CRC-32C from 21 to the end, u32 | | 51 | producer epoch, i16 |
//! | 21 | attributes, i16 | | 53 | base sequence, i32 |
//! | | | | 57 | number of records, i32 |
//!
//! The checksum does not cover the base offset and the leader epoch, because the broker sets them (KIP-98).

mod batch;
mod builder;
mod compact;
mod control;
mod cursor;
mod edit;
mod erase;
mod error;
mod header;
mod legacy;
mod record;
mod schema_ids;
mod stream;
mod validate;

pub use batch::{Batches, Checksum, verify};
pub use builder::BatchBuilder;
pub use compact::{KeptRecords, empty_batch, may_lack_deletion, records_with_ranges};
pub use control::{ControlRecord, ControlType, EndTxn, control_batch, end_txn_marker, read_end_txn};
pub use edit::{set_base_offset_and_epoch, set_max_timestamp};
pub use erase::{ALL_KEYS, ErasedRecords, UNSEEN, key_hash};
pub use error::BatchError;
pub use header::{BATCH_OVERHEAD, BatchHeader, HEADER_BYTES, LENGTH_END, MAGIC, TimestampType};
pub use legacy::legacy_checksums;
pub use record::{Header, HeaderRefs, Record, RecordIter, RecordRef, RecordRefs, open_batch, records};
pub use schema_ids::{AcceptsId, SchemaCheck, SchemaFault};
pub use validate::{
    ClientRules, InvalidRecords, RecordError, RecordFault, RecordOutline, ValidBatch, validate_records,
    validate_with_schemas,
};

/// The largest offset that a replica accepts from its leader. Appends add to it, and must never overflow.
pub const OFFSET_MAX: i64 = i64::MAX / 2;
/// The timestamp of a record without one.
pub const NO_TIMESTAMP: i64 = -1;
/// The producer id of a batch whose producer is neither idempotent nor transactional.
pub const NO_PRODUCER_ID: i64 = -1;
/// The producer epoch for [`NO_PRODUCER_ID`].
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// The sequence number of a batch without one, from a plain producer or in a control batch.
pub const NO_SEQUENCE: i32 = -1;
/// The base sequence of the empty batches that fill an accepted loss.
/// The lake reads it, to tell lost records from deleted keys.
pub const LOST_SEQUENCE: i32 = i32::from_be_bytes(*b"LOST");
/// The leader epoch of a batch that no leader has appended yet.
pub const NO_LEADER_EPOCH: i32 = -1;
