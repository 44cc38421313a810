//! Requests to a log and their results.

use std::sync::Arc;

use bytes::Bytes;
use host::File;
use protocol::records::BatchHeader;

use super::PendingAppend;
use crate::context::ReadCheck;
use crate::producers::Origin;
use crate::segment::Pages;

/// Parameters of an append.
#[derive(Clone, Copy, Debug)]
pub struct AppendInfo {
    /// Leader epoch in which the records are appended. It must be the current one.
    pub leader_epoch: i32,
    /// Current time in milliseconds since 1970.
    pub now_ms: i64,
    /// Origin of the records.
    pub origin: Origin,
}

/// The result of an append. The records are in memory.
#[derive(Clone, Debug)]
pub struct AppendResult {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// Time of the append in milliseconds, or -1 if the records keep the client's timestamps.
    pub log_append_time_ms: i64,
    /// The first offset of this log, without the tier.
    pub local_log_start_offset: i64,
    /// Wait for this before you acknowledge the records.
    pub pending: PendingAppend,
    /// The size of the new batches in the log, after the topic's `compression.type`.
    pub stored_bytes: usize,
    /// Whether the batch had already been appended.
    pub duplicate: bool,
}

/// The end of the records that a reader can see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadLimit {
    /// The log end offset, for coordinators and the quorum.
    LogEnd,
    /// The end of the records that this replica has stored or [made fetchable](super::Log::set_unflushed_fetchable),
    /// for followers.
    Follower,
    /// The high watermark.
    HighWatermark,
    /// The last stable offset: the high watermark, or the start of the first open transaction.
    LastStable,
}

/// Parameters of a read.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// First offset. The whole batch that contains it is returned.
    pub offset: i64,
    /// Largest size of the result.
    pub max_bytes: usize,
    /// Whether to return one batch even if it is larger than `max_bytes`.
    pub min_one_batch: bool,
    /// Where to stop.
    pub up_to: ReadLimit,
}

/// The result of a read, and the offsets of the log at that time. All end offsets are exclusive.
pub struct LogSlice {
    /// High watermark.
    pub high_watermark: i64,
    /// Last stable offset.
    pub last_stable_offset: i64,
    /// The local log start offset. For a tiered partition, the broker replaces it with the tier's start.
    pub log_start_offset: i64,
    /// Log end offset.
    pub log_end_offset: i64,
    /// The offset that the [`ReadLimit`] allowed.
    pub readable_end: i64,
    /// Whole batches.
    pub data: SliceData,
}

impl LogSlice {
    /// Returns the offset after the last batch, if there is one.
    pub fn end_offset(&self) -> Option<i64> {
        match &self.data {
            SliceData::Empty => None,
            SliceData::Memory(batches) => {
                let last = batches.last().and_then(|batch| BatchHeader::parse(batch).ok());
                Some(last.map_or(self.readable_end, |header| header.next_offset()))
            }
            SliceData::File { end_offset, .. } => Some(*end_offset),
        }
    }
}

/// Whole batches, in memory or in a file.
pub enum SliceData {
    /// No batches.
    Empty,
    /// Batches in memory.
    Memory(Vec<Bytes>),
    /// A range of a segment file.
    File {
        /// The file.
        file: Arc<dyn File>,
        /// Start of the range.
        position: u64,
        /// Size in bytes.
        len: usize,
        /// The offset at which the first batch starts. Can be smaller if compaction removed batches.
        base_offset: i64,
        /// The offset after the last record. Can be larger if compaction removed records.
        end_offset: i64,
        /// `false` if each batch has records.
        may_have_empty_batches: bool,
        /// For reads that must not slow down producers.
        pages: Pages,
        /// All bytes of the range must pass this check before a reader gets the last one.
        check: Box<ReadCheck>,
    },
}

impl SliceData {
    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        match self {
            SliceData::Empty => 0,
            SliceData::Memory(batches) => batches.iter().map(Bytes::len).sum(),
            SliceData::File { len, .. } => *len,
        }
    }

    /// Returns whether there are no batches.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The kind of offset that a ListOffsets request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The first record whose timestamp is at least this one, in milliseconds.
    Timestamp(i64),
    /// The end of the records that the reader can see; -1 in the protocol.
    Latest,
    /// The log start offset; -2 in the protocol.
    Earliest,
    /// The record with the largest timestamp; -3 in the protocol.
    MaxTimestamp,
    /// The start of the records on this broker; -4 in the protocol.
    EarliestLocal,
    /// The last offset in tiered storage, which a log does not know; -5 in the protocol.
    LatestTiered,
    /// The offset after those in tiered storage, which a log does not know; -6 in the protocol.
    EarliestPendingUpload,
}

/// An offset with its timestamp and leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// Timestamp in milliseconds, or -1.
    pub timestamp: i64,
    /// The offset.
    pub offset: i64,
    /// Leader epoch of the record, or -1.
    pub leader_epoch: i32,
}
