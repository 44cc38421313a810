//! A replicated log in memory. An election can remove each batch above the high watermark.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::records::{BatchHeader, EndTxn, Record, read_end_txn, records};
use storage::AbortedTransaction;
use storage::producers::{Admission, Origin, ProducerError, Producers};

#[derive(Clone)]
pub struct Batch {
    pub header: BatchHeader,
    pub marker: Option<EndTxn>,
    pub bytes: Bytes,
}

impl Batch {
    pub fn new(bytes: Bytes) -> Batch {
        Batch { header: BatchHeader::parse(&bytes).unwrap(), marker: read_end_txn(&bytes).unwrap(), bytes }
    }

    pub fn records(&self) -> impl Iterator<Item = Record> {
        records(&self.bytes, usize::MAX).unwrap().map(Result::unwrap)
    }
}

#[derive(Clone, Default)]
pub struct Log {
    pub batches: Vec<Batch>,
    pub producers: Producers,
    aborted: Vec<AbortedTransaction>,
    pub high_watermark: i64,
    pub leader_epoch: i32,
    /// Whether the next append of a coordinator fails.
    pub is_failing: bool,
}

impl Log {
    pub fn end_offset(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.header.next_offset())
    }

    pub fn last_stable_offset(&self) -> i64 {
        self.producers.first_unstable_offset().unwrap_or(i64::MAX).min(self.high_watermark)
    }

    pub fn below(&self, offset: i64) -> &[Batch] {
        &self.batches[..self.batches.partition_point(|batch| batch.header.base_offset < offset)]
    }

    pub fn append(&mut self, batch: Batch, origin: Origin) -> Result<(), ProducerError> {
        if self.producers.check(&batch.header, batch.marker, origin)? == Admission::New {
            self.push(batch);
        }
        Ok(())
    }

    /// Appends without checks, as a follower does.
    pub fn push(&mut self, mut batch: Batch) {
        batch.header.base_offset = self.end_offset();
        self.aborted.extend(self.producers.record(&batch.header, batch.marker));
        self.batches.push(batch);
    }

    pub fn commit_next_batch(&mut self) {
        if let Some(batch) = self.batches.get(self.below(self.high_watermark).len()) {
            self.high_watermark = batch.header.next_offset();
            self.producers.high_watermark_moved(self.high_watermark);
        }
    }

    /// Returns the log of the next leader, which has this many of the uncommitted batches.
    pub fn successor(&self, uncommitted_count: usize) -> Log {
        let mut log =
            Log { high_watermark: self.high_watermark, leader_epoch: self.leader_epoch + 1, ..Log::default() };
        let count = self.below(self.high_watermark).len() + uncommitted_count;
        for batch in self.batches.iter().take(count) {
            log.push(batch.clone());
        }
        log.producers.high_watermark_moved(log.high_watermark);
        log
    }

    fn is_aborted(&self, Batch { header, .. }: &Batch) -> bool {
        let mut of_producer = self.aborted.iter().filter(|aborted| aborted.producer_id == header.producer_id);
        of_producer.any(|aborted| (aborted.first_offset..aborted.last_offset).contains(&header.base_offset))
    }

    /// Returns the batches below an offset that a consumer with `read_committed` keeps.
    pub fn read_committed(&self, end_offset: i64) -> impl Iterator<Item = &Batch> {
        self.below(end_offset).iter().filter(|batch| batch.marker.is_none() && !self.is_aborted(batch))
    }

    /// Returns the batches without the aborted and the superseded ones below the last stable offset.
    pub fn compacted(&self) -> Vec<&Batch> {
        let mut keys = BTreeSet::new();
        let mut has_newest =
            |batch: &Batch| batch.records().filter(|record| keys.insert(record.key.clone())).count() > 0;
        let is_exempt = |batch: &Batch| batch.marker.is_some() || batch.header.base_offset >= self.last_stable_offset();
        let stays = |batch: &&Batch| is_exempt(batch) || (!self.is_aborted(batch) && has_newest(batch));
        let mut batches: Vec<_> = self.batches.iter().rev().filter(stays).collect();
        batches.reverse();
        batches
    }
}
