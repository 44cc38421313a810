//! What the machine knows of the log: its offsets, epochs and snapshots. The records are elsewhere.

use protocol::records::OFFSET_MAX;

use crate::OffsetAndEpoch;
use crate::messages::Batch;

/// Where an epoch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct EpochStart {
    /// Leader epoch.
    pub epoch: i32,
    /// Offset of its first record.
    pub start_offset: i64,
}

/// The leader's view of a follower's position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Position {
    /// The follower's log is a prefix of the leader's.
    Valid,
    /// The follower must truncate its log to the end of this epoch.
    Diverging(OffsetAndEpoch),
    /// The leader no longer has the next record. The follower must fetch this snapshot.
    Snapshot(OffsetAndEpoch),
}

/// The shape of the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Log {
    start: i64,
    end: i64,
    /// The end offset of the records on disk.
    flushed: i64,
    /// Ascending. The first one starts at the start of the log.
    epochs: Vec<EpochStart>,
    /// Ascending. The first one ends at the start of the log, if this is not 0.
    snapshots: Vec<OffsetAndEpoch>,
}

impl Log {
    pub(crate) fn new(start: i64, end: i64, epochs: Vec<EpochStart>, snapshots: Vec<OffsetAndEpoch>) -> Log {
        // The snapshot from formatting ends at 0. Leaders never send it.
        let snapshots: Vec<_> = snapshots.into_iter().filter(|id| id.offset > 0).collect();
        assert!(start == 0 || !snapshots.is_empty(), "the log starts at {start} without a snapshot");
        let latest = snapshots.last().map_or(0, |id| id.offset);
        assert!(latest <= end, "the log ends at {end}, before its newest snapshot, which ends at {latest}");

        Log { start, end, flushed: end, epochs, snapshots }
    }

    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    /// Whether there is no record, not even in a snapshot.
    pub(crate) fn is_empty(&self) -> bool {
        self.end == 0
    }

    pub(crate) fn flushed(&self) -> i64 {
        self.flushed
    }

    pub(crate) fn is_flushed(&self) -> bool {
        self.flushed == self.end
    }

    /// The end offset and the epoch of the last record, which may be in a snapshot.
    pub(crate) fn last(&self) -> OffsetAndEpoch {
        let in_snapshot = || self.snapshots.last().map_or(0, |id| id.epoch);
        OffsetAndEpoch { epoch: self.epochs.last().map_or_else(in_snapshot, |last| last.epoch), offset: self.end }
    }

    pub(crate) fn latest_snapshot(&self) -> Option<OffsetAndEpoch> {
        self.snapshots.last().copied()
    }

    pub(crate) fn has_snapshot(&self, id: OffsetAndEpoch) -> bool {
        self.snapshots.contains(&id)
    }

    /// The epoch of the last record before an offset.
    pub(crate) fn epoch_before(&self, offset: i64) -> i32 {
        let found = self.epochs.iter().rev().find(|epoch| epoch.start_offset < offset);
        let in_snapshot = || self.snapshots.first().map_or(0, |id| id.epoch);
        found.map_or_else(in_snapshot, |epoch| epoch.epoch)
    }

    /// The newest epoch up to the given one, and its end offset.
    pub(crate) fn end_of_epoch(&self, epoch: i32) -> OffsetAndEpoch {
        let Some(next) = self.epochs.iter().position(|start| start.epoch > epoch) else { return self.last() };
        let offset = self.epochs[next].start_offset;

        let known = next.checked_sub(1).map(|index| self.epochs[index].epoch);
        // An epoch before the log's first one ends with the snapshot at the start of the log.
        let in_snapshot = || self.snapshots.first().filter(|id| id.offset == offset).map_or(epoch, |id| id.epoch);
        OffsetAndEpoch { epoch: known.unwrap_or_else(in_snapshot), offset }
    }

    /// Compares the end of a follower's log with this log (KIP-595, KIP-630).
    pub(crate) fn position_of(&self, follower: OffsetAndEpoch) -> Position {
        let OffsetAndEpoch { epoch, offset } = follower;
        if let (Some(first), Some(latest)) = (self.snapshots.first(), self.snapshots.last()) {
            let is_at_start = self.start > 0 && offset == self.start;
            let is_before_log = offset < self.start || (is_at_start && epoch != first.epoch) || epoch < first.epoch;
            // An empty log is filled faster from a snapshot.
            if offset == 0 || is_before_log {
                return Position::Snapshot(*latest);
            }
        }

        let end = self.end_of_epoch(epoch);
        let is_prefix = offset == 0 || (end.epoch == epoch && end.offset >= offset);
        if is_prefix { Position::Valid } else { Position::Diverging(end) }
    }

    /// The offset to which a follower truncates its log when the leader's epoch ends earlier.
    pub(crate) fn truncation_offset(&self, diverging: OffsetAndEpoch) -> i64 {
        let end = self.end_of_epoch(diverging.epoch);
        if end.epoch == diverging.epoch { end.offset.min(diverging.offset) } else { end.offset }
    }

    /// Whether a fetched batch continues the log.
    pub(crate) fn is_continued_by(&self, batch: &Batch) -> bool {
        let has_valid_end = batch.end_offset > self.end && batch.end_offset <= OFFSET_MAX;
        batch.base_offset == self.end && has_valid_end && batch.epoch >= self.last().epoch
    }

    pub(crate) fn append(&mut self, end_offset: i64, epoch: i32) {
        let last = self.last();
        assert!(
            end_offset > self.end && epoch >= last.epoch,
            "records of epoch {epoch} up to {end_offset} after {last:?}"
        );

        if self.epochs.last().is_none_or(|last| last.epoch < epoch) {
            self.epochs.push(EpochStart { epoch, start_offset: self.end });
        }
        self.end = end_offset;
    }

    /// Records that the log is on disk up to an end that it had. Ignores records that were truncated since.
    pub(crate) fn flush(&mut self, flushed: OffsetAndEpoch) {
        let end = self.end_of_epoch(flushed.epoch);
        if end.epoch == flushed.epoch && end.offset >= flushed.offset {
            self.flushed = self.flushed.max(flushed.offset);
        }
    }

    pub(crate) fn truncate(&mut self, end_offset: i64) {
        assert!(end_offset <= self.end, "a truncation extends the log from {} to {end_offset}", self.end);
        self.epochs.retain(|epoch| epoch.start_offset < end_offset);
        self.end = end_offset;
        self.flushed = self.flushed.min(end_offset);
    }

    pub(crate) fn add_snapshot(&mut self, id: OffsetAndEpoch) {
        // An installed snapshot may have replaced the log since the shell began to write this one.
        if id.offset > self.start && self.snapshots.last().is_none_or(|last| *last < id) {
            self.snapshots.push(id);
        }
    }

    /// Raises the start of the log to the end of a snapshot.
    pub(crate) fn raise_start(&mut self, id: OffsetAndEpoch) {
        if id.offset <= self.start {
            return;
        }

        assert!(self.has_snapshot(id), "the log cannot start at {id:?} without this snapshot");
        self.snapshots.retain(|known| *known >= id);
        self.start = id.offset;

        // The epoch that contains the new start remains, and now begins there.
        let replaced = self.epochs.iter().filter(|epoch| epoch.start_offset <= id.offset).count().saturating_sub(1);
        self.epochs.drain(..replaced);
        if let Some(first) = self.epochs.first_mut() {
            first.start_offset = first.start_offset.max(id.offset);
        }
    }

    /// Replaces the whole log by a snapshot.
    pub(crate) fn restart(&mut self, id: OffsetAndEpoch) {
        *self = Log { start: id.offset, end: id.offset, flushed: id.offset, epochs: Vec::new(), snapshots: vec![id] };
    }
}
