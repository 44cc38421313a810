//! A log in memory with the leader epochs and the end on disk.

use replica::{EpochEnd, FirstBatch, LogOffsets};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Record {
    pub epoch: i32,
    pub value: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Log {
    start: i64,
    /// The records from the log start offset. The log of a witness begins with a gap.
    records: Vec<Option<Record>>,
    flushed: i64,
    /// Leader epochs with their start offsets, ascending.
    epochs: Vec<(i32, i64)>,
    pub high_watermark: i64,
    /// The log rejects changes of older leader epochs.
    pub leader_epoch: i32,
    last_deleted_epoch: Option<i32>,
}

impl Log {
    pub fn new() -> Log {
        Log {
            start: 0,
            records: Vec::new(),
            flushed: 0,
            epochs: Vec::new(),
            high_watermark: 0,
            leader_epoch: -1,
            last_deleted_epoch: None,
        }
    }

    pub fn end(&self) -> i64 {
        self.start + self.records.len() as i64
    }

    pub fn offsets(&self) -> LogOffsets {
        let latest_epoch = self.epochs.last().map(|(epoch, _)| *epoch);
        LogOffsets {
            start: self.start,
            end: self.end(),
            flushed: self.flushed,
            latest_epoch,
            deleted_epoch: self.last_deleted_epoch.filter(|_| latest_epoch.is_none()),
            first_batch: None,
            tier: None,
        }
    }

    pub fn first_batch(&self) -> Option<FirstBatch> {
        self.epochs.first().map(|&(epoch, offset)| FirstBatch { offset, epoch })
    }

    /// Returns the record at an offset. `None` if it is outside the log, or in a gap.
    pub fn get(&self, offset: i64) -> Option<Record> {
        self.records.get(usize::try_from(offset - self.start).ok()?).copied()?
    }

    /// Returns at most `max` records from offset `from` on, after a gap that begins at `fetch_offset`.
    pub fn read(&self, fetch_offset: i64, from: i64, max: i64) -> Vec<Option<Record>> {
        (fetch_offset..self.end().min(from + max)).map(|offset| self.get(offset).filter(|_| offset >= from)).collect()
    }

    /// Whether both logs end with the same records. They may start at different offsets.
    pub fn matches(&self, other: &Log) -> bool {
        self.end() == other.end()
            && self.records.iter().rev().zip(other.records.iter().rev()).all(|(own, other)| own == other)
    }

    pub fn append(&mut self, records: &[Option<Record>]) {
        for record in records {
            record.inspect(|record| self.begin_epoch(record.epoch));
            self.records.push(*record);
        }
    }

    /// Notes that the records from the end on belong to this leader epoch.
    pub fn begin_epoch(&mut self, epoch: i32) {
        if self.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            self.truncate_epochs(self.end());
            self.epochs.push((epoch, self.end()));
        }
    }

    pub fn end_offset_for(&self, epoch: i32) -> Option<EpochEnd> {
        if self.epochs.last().is_some_and(|(last, _)| *last == epoch) {
            return Some(EpochEnd { epoch, end_offset: self.end() });
        }
        let newer = self.epochs.partition_point(|(known, _)| *known <= epoch);
        let (_, end_offset) = *self.epochs.get(newer)?;
        let epoch = newer.checked_sub(1).map_or(epoch, |at| self.epochs[at].0);
        Some(EpochEnd { epoch, end_offset })
    }

    pub fn flush(&mut self) {
        self.flushed = self.end();
    }

    pub fn truncate(&mut self, offset: i64) {
        self.records.truncate((offset - self.start) as usize);
        self.truncate_epochs(offset);
        self.flushed = self.flushed.min(offset);
        self.high_watermark = self.high_watermark.min(offset);
    }

    fn truncate_epochs(&mut self, end_offset: i64) {
        self.epochs.retain(|(_, start)| *start < end_offset);
    }

    pub fn start_again_at(&mut self, offset: i64) {
        let leader_epoch = self.leader_epoch;
        *self = Log { start: offset, flushed: offset, high_watermark: offset, leader_epoch, ..Log::new() };
    }

    pub fn raise_start(&mut self, offset: i64) {
        if offset > self.start {
            self.last_deleted_epoch = self.get(offset - 1).map(|record| record.epoch);
        }
        self.records.drain(..(offset - self.start) as usize);
        self.start = offset;
        self.flushed = self.flushed.max(offset);
        self.high_watermark = self.high_watermark.max(offset);
        let older = self.epochs.partition_point(|(_, start)| *start <= offset).saturating_sub(1);
        self.epochs.drain(..older);
        if let Some((_, start)) = self.epochs.first_mut() {
            *start = offset.max(*start);
        }
    }

    /// Returns what is on disk after a power failure. The stored high watermark may be old.
    pub fn lose_power(&mut self, forget_high_watermark: bool) {
        self.truncate(self.flushed);
        self.leader_epoch = -1;
        if forget_high_watermark {
            self.high_watermark = self.start;
        }
    }
}
