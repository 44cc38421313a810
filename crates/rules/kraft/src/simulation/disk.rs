//! A toy disk. A crash loses the changes that were not flushed, or only the last ones of them.

use std::collections::VecDeque;

use crate::messages::Batch;
use crate::random::Random;
use crate::{ElectionState, EpochStart, OffsetAndEpoch, StoredState, VoterSet};

/// A batch with a value that no other append has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StoredBatch {
    pub header: Batch,
    pub value: u64,
}

/// A snapshot. The digest stands for the records that it contains.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Snapshot {
    pub id: OffsetAndEpoch,
    pub voters: Option<VoterSet>,
    pub digest: u64,
}

/// The digest of a log with one more value.
pub fn digest(previous: u64, value: u64) -> u64 {
    (previous.rotate_left(7) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The log at some time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogImage {
    pub batches: Vec<StoredBatch>,
    /// Ascending. The first one ends at the start of the log.
    pub snapshots: Vec<Snapshot>,
    pub start: i64,
    /// The digest of all records before the start.
    pub start_digest: u64,
    /// The voters from formatting.
    pub formatted: Option<VoterSet>,
}

#[derive(Clone, Debug)]
enum Change {
    Append(StoredBatch),
    Truncate(i64),
    Install(Snapshot),
    RaiseStart(OffsetAndEpoch),
}

impl LogImage {
    pub fn end(&self) -> i64 {
        self.batches.last().map_or(self.start, |batch| batch.header.end_offset)
    }

    /// The end of the log, and the epoch of the last record.
    pub fn last(&self) -> OffsetAndEpoch {
        let in_snapshot = self.snapshots.last().map_or(0, |snapshot| snapshot.id.epoch);
        let epoch = self.batches.last().map_or(in_snapshot, |batch| batch.header.epoch);
        OffsetAndEpoch { epoch, offset: self.end() }
    }

    /// The digest of all records below an offset.
    pub fn digest_at(&self, end_offset: i64) -> u64 {
        let batches = self.batches.iter().take_while(|batch| batch.header.end_offset <= end_offset);
        batches.fold(self.start_digest, |before, batch| digest(before, batch.value))
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Append(batch) => {
                assert_eq!(batch.header.base_offset, self.end(), "a batch does not continue the log");
                self.batches.push(batch);
            }
            Change::Truncate(offset) => self.batches.retain(|batch| batch.header.base_offset < offset),
            Change::Install(snapshot) => {
                self.batches.clear();
                self.start = snapshot.id.offset;
                self.start_digest = snapshot.digest;
                self.snapshots = vec![snapshot];
            }
            Change::RaiseStart(id) => {
                self.start_digest = self.digest_at(id.offset);
                self.start = id.offset;
                self.batches.retain(|batch| batch.header.base_offset >= id.offset);
                self.snapshots.retain(|snapshot| snapshot.id >= id);
            }
        }
    }

    fn load(&self, election: Option<ElectionState>) -> StoredState {
        let mut epochs: Vec<EpochStart> = Vec::new();
        let formatted = self.formatted.iter().map(|voters| (-1, voters.clone()));
        let snapshot = self.snapshots.first().filter(|snapshot| snapshot.id.offset == self.start);
        let snapshotted = snapshot.map(|snapshot| snapshot.voters.clone().map(|voters| (self.start - 1, voters)));
        let mut voters: Vec<_> = snapshotted.map_or(formatted.collect(), |voters| voters.into_iter().collect());
        for StoredBatch { header, .. } in &self.batches {
            if epochs.last().is_none_or(|last| last.epoch < header.epoch) {
                epochs.push(EpochStart { epoch: header.epoch, start_offset: header.base_offset });
            }
            voters.extend(header.voters.clone().map(|voters| (header.end_offset - 1, voters)));
        }
        let snapshots = self.snapshots.iter().map(|snapshot| snapshot.id).collect();
        StoredState {
            election,
            start_offset: self.start,
            end_offset: self.end(),
            stored_high_watermark: 0,
            epochs,
            snapshots,
            voters,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The log as the process sees it.
    pub log: LogImage,
    durable: LogImage,
    unflushed: VecDeque<Change>,
    /// Number of changes that are on disk.
    flushed: usize,
    state: Option<ElectionState>,
    writing: Option<ElectionState>,
    /// The high watermark that survives a crash.
    pub high_watermark: i64,
}

impl Disk {
    pub fn new(formatted: Option<VoterSet>) -> Disk {
        let log = LogImage { formatted, ..LogImage::default() };
        Disk { durable: log.clone(), log, ..Disk::default() }
    }

    fn change(&mut self, change: Change) {
        self.log.apply(change.clone());
        self.unflushed.push_back(change);
    }

    pub fn append(&mut self, batch: StoredBatch) {
        self.change(Change::Append(batch));
    }

    pub fn truncate(&mut self, offset: i64) {
        self.change(Change::Truncate(offset));
    }

    pub fn install(&mut self, snapshot: Snapshot) {
        self.change(Change::Install(snapshot));
        self.flush(self.changes());
    }

    pub fn raise_start(&mut self, id: OffsetAndEpoch) {
        self.change(Change::RaiseStart(id));
    }

    /// Writes a snapshot of committed records, which are on disk.
    pub fn add_snapshot(&mut self, snapshot: Snapshot) {
        self.durable.snapshots.push(snapshot.clone());
        self.log.snapshots.push(snapshot);
    }

    /// Number of changes of the log.
    pub fn changes(&self) -> usize {
        self.flushed + self.unflushed.len()
    }

    pub fn is_flushed(&self) -> bool {
        self.unflushed.is_empty()
    }

    /// The first changes are on disk.
    pub fn flush(&mut self, changes: usize) {
        let new = changes.saturating_sub(self.flushed);
        for change in self.unflushed.drain(..new) {
            self.durable.apply(change);
        }
        self.flushed += new;
    }

    pub fn write_state(&mut self, state: ElectionState) {
        self.writing = Some(state);
    }

    pub fn finish_state(&mut self) {
        self.state = self.writing.take();
    }

    /// Loses everything but the voters from formatting, as if the operator had formatted a new disk in the same way.
    pub fn wipe(&mut self) {
        *self = Disk::new(self.log.formatted.clone());
    }

    /// Loses a random number of the last changes, and `quorum-state` if it was being written.
    pub fn crash(&mut self, random: &mut Random) {
        self.flush(self.flushed + random.below(self.unflushed.len() as u64 + 1) as usize);
        self.unflushed.clear();
        self.log = self.durable.clone();
        if self.writing.is_some() && random.below(2) == 0 {
            // The marker of a recovering voter is removed last.
            let keeps_marker = self.state.is_none_or(|state| state.is_recovering) && random.below(2) == 0;
            self.state =
                self.writing.map(|state| ElectionState { is_recovering: state.is_recovering || keeps_marker, ..state });
        }
        self.writing = None;
    }

    pub fn load(&self) -> StoredState {
        StoredState { stored_high_watermark: self.high_watermark, ..self.log.load(self.state) }
    }
}
