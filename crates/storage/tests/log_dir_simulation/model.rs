//! The batches that a log must contain, and those that it may contain.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use protocol::records::{BatchHeader, Record, records};

use crate::support::{aborted, header};

/// An appended batch.
pub struct Batch {
    /// The batch with its offset and its leader epoch.
    pub bytes: Bytes,
    pub header: BatchHeader,
    pub records: Vec<Record>,
    /// Whether the append succeeded. Empty while the producer waits.
    pub outcome: Arc<OnceLock<bool>>,
}

impl Batch {
    pub fn new(bytes: Bytes) -> Batch {
        Batch { header: header(&bytes), records: records_of(&bytes), bytes, outcome: Arc::default() }
    }

    pub fn is_acknowledged(&self) -> bool {
        self.outcome.get() == Some(&true)
    }
}

pub fn records_of(batch: &Bytes) -> Vec<Record> {
    records(batch, usize::MAX).and_then(Iterator::collect).expect("the batch is valid")
}

/// The history of a log, without the effects of compaction and retention.
#[derive(Default)]
pub struct Model {
    /// All batches that were not truncated. The log may lack those after the last acknowledged one.
    pub batches: Vec<Batch>,
    /// The batches below this offset survive a crash, even if the topic acknowledges records from memory.
    pub flushed_end: i64,
    /// The highest high watermark that the followers allowed. No truncation removes a record below it.
    pub committed_end: i64,
    /// The offset of a truncation that has begun.
    pub truncating_to: Option<i64>,
    /// The bounds of the log start offset: the completed deletions, and the requested ones.
    pub start_min: i64,
    pub start_max: i64,
    /// The base offsets of the batches with a flipped bit.
    pub damaged: Vec<i64>,
    pub has_damaged_epochs: bool,
}

impl Model {
    pub fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.header.next_offset())
    }

    pub fn acknowledged_end(&self) -> i64 {
        self.batches.iter().rfind(|batch| batch.is_acknowledged()).map_or(0, |batch| batch.header.next_offset())
    }

    /// Returns the first batch that starts at this offset or later.
    pub fn batch_from(&self, offset: i64) -> Option<&Batch> {
        self.batches.get(self.batches.partition_point(|batch| batch.header.base_offset < offset))
    }

    /// Removes the batches with records at this offset or later.
    pub fn truncate(&mut self, offset: i64) {
        self.batches.retain(|batch| batch.header.last_offset() < offset);
        self.flushed_end = self.flushed_end.min(self.end());
    }

    /// Returns whether each transactional batch with a marker was committed, by base offset.
    pub fn outcomes(&self) -> BTreeMap<i64, bool> {
        aborted::outcomes(self.batches.iter().map(|batch| &batch.bytes))
    }
}
