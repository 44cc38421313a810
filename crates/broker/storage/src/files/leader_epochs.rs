//! `leader-epoch-checkpoint`: the start offset of each leader epoch of a partition (KIP-101, KIP-279).

use std::fmt::Write;
use std::ops::Range;
use std::path::Path;

use host::{Disk, OpenMode};
use protocol::records::{BatchHeader, NO_LEADER_EPOCH};

use super::{FileError, Malformed, line_file, whole};

/// Name of the file.
pub const NAME: &str = "leader-epoch-checkpoint";
/// A file with this extension has the CRC-32C of a list with several epochs, and then its complement.
/// Apache Kafka ignores it.
const CHECKSUM_EXTENSION: &str = "crc";

/// The start of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    /// Leader epoch.
    pub epoch: i32,
    /// Offset of the first record in the epoch.
    pub start_offset: i64,
}

/// The leader epochs of a partition. Both epochs and start offsets are in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochs {
    // Most partitions have one or two epochs.
    starts: Vec<EpochStart>,
    /// The epoch and the offset of the record before the log start offset.
    pub(crate) last_deleted: Option<EpochStart>,
}

impl LeaderEpochs {
    /// Creates the list from entries in any order. Removes entries that contradict later epochs.
    pub fn from_entries(mut entries: Vec<EpochStart>) -> LeaderEpochs {
        entries.sort_by_key(|entry| entry.epoch);
        let mut epochs = LeaderEpochs::default();
        for entry in entries {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        epochs.starts.shrink_to_fit();
        epochs
    }

    /// Returns all epochs in ascending order.
    pub fn entries(&self) -> &[EpochStart] {
        &self.starts
    }

    /// Returns the newest epoch.
    pub fn latest(&self) -> Option<EpochStart> {
        self.starts.last().copied()
    }

    /// Returns a list that begins at the last deleted record.
    /// A start moves it to the log start offset again, also in Apache Kafka.
    pub(crate) fn with_last_deleted(&self) -> LeaderEpochs {
        LeaderEpochs::from_entries(self.last_deleted.iter().chain(&self.starts).copied().collect())
    }

    /// Returns the oldest and the newest epoch.
    pub(crate) fn ends(&self) -> Option<(EpochStart, EpochStart)> {
        Some((*self.starts.first()?, *self.starts.last()?))
    }

    /// Records the epoch of a batch at an offset. Returns whether this changed the list.
    pub fn assign(&mut self, epoch: i32, start_offset: i64) -> bool {
        if epoch < 0 || start_offset < 0 {
            return false;
        }

        let before = self.starts.len();
        let is_known = |last: &EpochStart| last.epoch == epoch && last.start_offset <= start_offset;
        let contradicts = |last: &EpochStart| last.epoch >= epoch || last.start_offset >= start_offset;
        while self.starts.last().is_some_and(|last| !is_known(last) && contradicts(last)) {
            self.starts.pop();
        }
        if self.starts.last().is_some_and(is_known) {
            return self.starts.len() != before;
        }

        self.starts.push(EpochStart { epoch, start_offset });
        let newest = &self.starts[self.starts.len().saturating_sub(2)..];
        assert!(are_ascending(newest), "a new leader epoch does not follow the last one: {newest:?}");
        true
    }

    /// Returns the epoch of the record at an offset.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let after = self.starts.partition_point(|entry| entry.start_offset <= offset);
        after.checked_sub(1).map(|at| self.starts[at].epoch)
    }

    /// Returns the epochs of the records at these offsets.
    pub(crate) fn within(&self, offsets: &Range<i64>) -> LeaderEpochs {
        let first = self.starts.partition_point(|entry| entry.start_offset <= offsets.start).saturating_sub(1);
        let starts = self.starts[first..].iter().take_while(|entry| entry.start_offset < offsets.end);
        LeaderEpochs { starts: starts.copied().collect(), last_deleted: None }
    }

    /// Returns whether a batch has another epoch than the listed one.
    /// Old formats have none, and the list forgets deleted records.
    pub(crate) fn contradict(&self, batch: &BatchHeader) -> bool {
        let stored = batch.partition_leader_epoch;
        stored != NO_LEADER_EPOCH && self.epoch_at(batch.last_offset()).is_some_and(|listed| listed != stored)
    }

    /// Returns the list with the epochs of `batches`, which end at `end_offset`. `None` if it would not ascend.
    pub(crate) fn with_batches(&self, batches: &[EpochStart], end_offset: i64, log_end: i64) -> Option<LeaderEpochs> {
        let start_offset = batches.first()?.start_offset;
        let mut starts = Vec::from_iter(self.starts.iter().copied().filter(|it| it.start_offset < start_offset));
        starts.extend(batches);
        if end_offset < log_end
            && let Some(epoch) = self.epoch_at(end_offset)
        {
            starts.push(EpochStart { epoch, start_offset: end_offset });
        }
        starts.extend(self.starts.iter().filter(|it| it.start_offset >= end_offset));
        starts.dedup_by_key(|it| it.epoch);
        are_ascending(&starts).then_some(LeaderEpochs { starts, last_deleted: self.last_deleted })
    }

    /// Returns the largest epoch that is not above `epoch`, and its end offset, exclusive (OffsetForLeaderEpoch).
    /// Returns `None` if `epoch` is newer than all known epochs.
    pub(crate) fn end_offset_for(&self, epoch: i32, log_end_offset: i64) -> Option<(i32, i64)> {
        if epoch < 0 {
            return None;
        }
        if self.latest().is_some_and(|last| last.epoch == epoch) {
            return Some((epoch, log_end_offset));
        }

        let above = self.starts.partition_point(|entry| entry.epoch <= epoch);
        let end_offset = self.starts.get(above)?.start_offset;
        // An epoch before the first known one ended where that one starts.
        let floor = above.checked_sub(1).map_or(epoch, |at| self.starts[at].epoch);
        Some((floor, end_offset))
    }

    /// Returns the end of the records that a copy has in common with this log, exclusive. Both end offsets are
    /// exclusive. Records with the same offset and leader epoch are equal.
    pub(crate) fn common_end(&self, log_end_offset: i64, copy: &LeaderEpochs, copy_end_offset: i64) -> i64 {
        let end_of = |epochs: &LeaderEpochs, at: usize, end: i64| {
            epochs.starts.get(at + 1).map_or(end, |next| next.start_offset)
        };
        for (at, known) in copy.starts.iter().enumerate().rev() {
            if let Ok(here) = self.starts.binary_search_by_key(&known.epoch, |entry| entry.epoch) {
                return end_of(self, here, log_end_offset).min(end_of(copy, at, copy_end_offset));
            }
        }
        // Records of old formats have no epochs.
        copy.starts.first().map_or(copy_end_offset, |first| first.start_offset).min(log_end_offset)
    }

    /// Lowers the start of the oldest epoch to the log start offset, if that epoch begins with the first batch of the
    /// log.
    pub(crate) fn extend_first(&mut self, first_batch_offset: i64, log_start_offset: i64) {
        if let Some(first) = self.starts.first_mut().filter(|first| first.start_offset == first_batch_offset) {
            first.start_offset = first_batch_offset.min(log_start_offset);
        }
    }

    /// Removes epochs that start at or above the new end of the log. Returns whether there were any.
    pub(crate) fn truncate_from_end(&mut self, end_offset: i64) -> bool {
        let before = self.starts.len();
        self.starts.retain(|entry| entry.start_offset < end_offset);
        before != self.starts.len()
    }

    /// Moves the start of the oldest epoch to the new log start offset, and removes older epochs.
    /// Returns whether this changed the list.
    pub(crate) fn truncate_from_start(&mut self, start_offset: i64) -> bool {
        let last = start_offset - 1;
        self.last_deleted = self.epoch_at(last).map(|epoch| EpochStart { epoch, start_offset: last });

        let removed = self.starts.partition_point(|entry| entry.start_offset <= start_offset);
        let Some(last_removed) = removed.checked_sub(1) else { return false };
        if last_removed == 0 && self.starts[0].start_offset == start_offset {
            return false;
        }

        self.starts.drain(..last_removed);
        self.starts[0].start_offset = start_offset;
        assert!(are_ascending(&self.starts), "the log start offset {start_offset} has passed a remaining leader epoch");
        true
    }
}

fn are_ascending(starts: &[EpochStart]) -> bool {
    starts.is_sorted_by(|earlier, later| earlier.epoch < later.epoch && earlier.start_offset < later.start_offset)
}

/// Encodes the file.
pub(crate) fn encode(epochs: &LeaderEpochs) -> String {
    line_file::encode(epochs.entries().iter(), |text, entry| {
        let _ = write!(text, "{} {}", entry.epoch, entry.start_offset);
    })
}

/// Decodes the file.
pub(crate) fn decode(text: &str) -> Result<LeaderEpochs, Malformed> {
    let entries = line_file::decode(text, |line| {
        let (epoch, start_offset) = line.split_once(char::is_whitespace)?;
        Some(EpochStart { epoch: epoch.parse().ok()?, start_offset: start_offset.trim().parse().ok()? })
    })?;
    if !are_ascending(&entries) {
        return Err(Malformed::because("the leader epochs or their offsets do not ascend"));
    }
    Ok(LeaderEpochs::from_entries(entries))
}

/// Reads the file. Returns no epochs if it does not exist.
pub(crate) fn load(disk: &dyn Disk, path: &Path) -> Result<LeaderEpochs, FileError> {
    Ok(whole::load_text(disk, path, decode)?.unwrap_or_default())
}

/// Replaces the file. It is on disk when this returns.
///
/// # Errors
/// Those of [`store_whole`](super::store_whole).
pub fn store(disk: &dyn Disk, path: &Path, epochs: &LeaderEpochs) -> Result<(), FileError> {
    // The old checksum would refute the new list after a crash. The next step flushes the directory.
    let _ = disk.remove_file(&path.with_extension(CHECKSUM_EXTENSION));
    whole::store_whole(disk, path, encode(epochs).as_bytes())?;

    if let Some(checksum) = checksum(epochs) {
        // It needs no flush. Without it, a start only compares more batches.
        let file = disk.open(&path.with_extension(CHECKSUM_EXTENSION), OpenMode::ReadWrite);
        let _ = file.and_then(|file| file.write_all_at(&encode_checksum(checksum), 0));
    }
    Ok(())
}

/// Returns whether the epochs from the file at `path` match their checksum, if they have one.
/// A torn checksum proves nothing.
pub(crate) fn match_checksum(disk: &dyn Disk, path: &Path, epochs: &LeaderEpochs) -> Option<bool> {
    let computed = checksum(epochs)?;
    let stored = whole::load_whole(disk, &path.with_extension(CHECKSUM_EXTENSION)).ok()??;
    let value = u32::from_be_bytes(*stored.first_chunk::<4>()?);
    if stored != encode_checksum(value) {
        return None;
    }
    Some(value == computed)
}

fn encode_checksum(checksum: u32) -> Vec<u8> {
    [checksum, !checksum].map(u32::to_be_bytes).concat()
}

/// A single epoch needs no checksum, because each batch confirms it.
fn checksum(epochs: &LeaderEpochs) -> Option<u32> {
    (epochs.starts.len() > 1).then(|| crc32c::crc32c(encode(epochs).as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        let entry = |&(epoch, start_offset): &(i32, i64)| EpochStart { epoch, start_offset };
        LeaderEpochs { starts: entries.iter().map(entry).collect(), last_deleted: None }
    }

    #[test]
    fn the_epochs_of_another_replica_are_refused_unless_their_offsets_ascend() {
        let adopt = |batches: &[(i32, i64)]| epochs(&[(1, 0)]).with_batches(epochs(batches).entries(), 10, 10);
        assert_eq!(adopt(&[(2, 5), (3, 6)]), Some(epochs(&[(1, 0), (2, 5), (3, 6)])));
        assert_eq!(adopt(&[(2, 5), (3, 5)]), None);
    }

    #[test]
    fn the_file_has_kafkas_format() {
        let text = include_str!("../../tests/fixtures/stopped/plain-0/leader-epoch-checkpoint");
        let read = decode(text).unwrap();
        assert_eq!(read, epochs(&[(0, 0)]));
        assert_eq!(encode(&read), text);
        assert_eq!(encode(&LeaderEpochs::default()), "0\n0\n");
    }

    #[test]
    fn a_file_whose_entries_do_not_ascend_is_rejected() {
        assert!(decode("0\n2\n4 4\n2 18\n").is_err() && decode("0\n2\n0 18\n2 18\n").is_err());
    }

    #[test]
    fn an_epoch_is_recorded_once_and_replaces_contradicting_ones() {
        let mut recorded = LeaderEpochs::default();
        assert!(recorded.assign(1, 10));
        assert!(!recorded.assign(1, 12));
        assert!(recorded.assign(3, 20));
        assert!(recorded.assign(4, 20));
        assert_eq!(recorded, epochs(&[(1, 10), (4, 20)]));
        assert!(recorded.assign(2, 15));
        assert_eq!(recorded, epochs(&[(1, 10), (2, 15)]));
        assert!(!recorded.assign(-1, 30));
    }

    #[test]
    fn an_epoch_keeps_its_start_when_contradicting_later_ones_are_removed() {
        let mut recorded = epochs(&[(1, 0), (3, 5)]);
        assert!(recorded.assign(1, 5));
        assert_eq!(recorded, epochs(&[(1, 0)]));
    }

    #[test]
    fn a_copy_has_records_in_common_up_to_the_end_of_the_last_shared_epoch() {
        let log = epochs(&[(1, 0), (3, 10), (6, 20)]);
        for (copy, copy_end, expected) in [
            (epochs(&[(1, 0), (3, 10), (6, 20)]), 25, 25),
            (epochs(&[(1, 0), (3, 10), (6, 20)]), 40, 30),
            (epochs(&[(1, 0), (3, 10)]), 18, 18),
            (epochs(&[(1, 0), (3, 10), (4, 22)]), 30, 20),
            (epochs(&[(1, 0), (2, 8), (4, 22)]), 30, 8),
            (epochs(&[(2, 4)]), 30, 4),
            (epochs(&[]), 5, 5),
            (epochs(&[]), 50, 30),
        ] {
            assert_eq!(log.common_end(30, &copy, copy_end), expected, "{copy:?} to {copy_end}");
        }
        assert_eq!(epochs(&[]).common_end(0, &log, 30), 0);
    }

    #[test]
    fn an_epoch_ends_at_the_start_of_the_next() {
        let known = epochs(&[(2, 10), (4, 20), (7, 30)]);
        for (epoch, expected) in [
            (7, Some((7, 99))),
            (6, Some((4, 30))),
            (4, Some((4, 30))),
            (3, Some((2, 20))),
            (1, Some((1, 10))),
            (8, None),
            (-1, None),
        ] {
            assert_eq!(known.end_offset_for(epoch, 99), expected, "epoch {epoch}");
        }
        assert_eq!(LeaderEpochs::default().end_offset_for(0, 99), None);
    }

    #[test]
    fn truncation_removes_epochs_at_both_ends() {
        let mut known = epochs(&[(2, 10), (4, 20), (7, 30)]);
        assert!(!known.truncate_from_end(31));
        assert!(known.truncate_from_end(30));
        assert!(!known.truncate_from_start(9));
        assert!(!known.truncate_from_start(10));
        assert!(known.truncate_from_start(15));
        assert_eq!(known.starts, epochs(&[(2, 15), (4, 20)]).starts);
        assert!(known.truncate_from_start(20));
        assert_eq!(known.starts, epochs(&[(4, 20)]).starts);
        assert_eq!(known.with_last_deleted(), epochs(&[(2, 19), (4, 20)]));
        assert_eq!([19, 20, 500].map(|offset| known.epoch_at(offset)), [None, Some(4), Some(4)]);
    }
}
