//! Writes producer snapshots of a log, and restores the producer state from them.

mod history;
mod late_retry;
mod verification;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use protocol::records::{BatchHeader, Batches, EndTxn, read_end_txn, verify};

use super::segments::DestageState;
use super::{Log, Writer};
use crate::cleaner::is_placeholder;
use crate::error::StorageError;
use crate::files::producer_snapshot::{self, ProducerEntry};
use crate::files::{names, store_whole};
use crate::producers::{Producers, sequences_below};
use crate::segment::{MISPLACED, PartitionDir, Segment, SegmentError, check_count};

/// The producer state at an offset that is not in a segment yet.
pub(super) struct PendingSnapshot {
    pub(super) offset: i64,
    /// Whether a segment starts at this offset. If so, the snapshot is kept with the segment.
    pub(super) at_roll: bool,
    entries: Vec<ProducerEntry>,
}

impl PendingSnapshot {
    pub(super) fn at_roll(offset: i64, producers: &Producers) -> PendingSnapshot {
        PendingSnapshot { at_roll: true, ..PendingSnapshot::at_checkpoint(offset, producers) }
    }

    fn at_checkpoint(offset: i64, producers: &Producers) -> PendingSnapshot {
        PendingSnapshot { offset, at_roll: false, entries: producers.to_full_snapshot() }
    }

    pub(super) fn encode(&self, partition_dir: &PartitionDir) -> Vec<u8> {
        producer_snapshot::encode(self.entries.clone(), partition_dir.snapshot_fingerprint())
    }

    /// Writes the snapshot without a flush. If it is lost, the next start only has to read more batches.
    fn store(&self, partition_dir: &PartitionDir) -> Result<(), StorageError> {
        let path = snapshot_path(partition_dir, self.offset);
        let write = || {
            let file = partition_dir.disk.open(&path, host::OpenMode::ReadWrite)?;
            // After a truncation, ext4 writes the file to the disk at once. Most snapshots are removed before the kernel would write them.
            if !file.is_empty()? {
                file.set_len(0)?;
            }
            file.write_all_at(&self.encode(partition_dir), 0)
        };
        write().map_err(|source| StorageError::io(&path, source))
    }
}

impl Writer {
    /// Creates a snapshot at the log end offset. It is written when all earlier records are in segments.
    fn take_snapshot(&mut self, end_offset: i64) {
        if self.snapshots.last().is_none_or(|last| last.offset < end_offset) {
            self.snapshots.push(PendingSnapshot::at_checkpoint(end_offset, &self.producers));
        }
    }
}

impl Log {
    /// Writes the pending snapshots up to the end of the segments, and creates a new one at the log end offset. Removes older snapshots
    /// that do not belong to a segment.
    pub(super) fn checkpoint_producers(&self) -> Result<(), StorageError> {
        let destaged_end = self.offsets.destaged_end();
        let (due, truncation_count): (Vec<PendingSnapshot>, u64) = {
            let mut writer = self.writer.lock();
            // After a failed truncation, the producer state still contains the truncated records.
            if !self.is_truncating() {
                writer.take_snapshot(self.log_end_offset());
            }
            let count = writer.snapshots.partition_point(|snapshot| snapshot.offset <= destaged_end);
            let later = writer.snapshots.split_off(count);
            (std::mem::replace(&mut writer.snapshots, later), self.truncation_count())
        };
        // While this lock is held, no truncation can remove snapshots.
        let mut state = self.destage.lock();
        if self.truncation_count() != truncation_count {
            return Ok(());
        }
        // A snapshot above a running truncation would displace the one that the truncation needs.
        let kept_end = self.offsets.truncating_to().unwrap_or(i64::MAX);
        for snapshot in due.into_iter().filter(|snapshot| snapshot.at_roll || snapshot.offset <= kept_end) {
            self.store_snapshot(&snapshot)?;
            if !snapshot.at_roll {
                self.keep_snapshot(&mut state, snapshot.offset);
            }
        }
        Ok(())
    }

    /// No batches restore the snapshot at the log's start, so a crash must not tear that one.
    fn store_snapshot(&self, snapshot: &PendingSnapshot) -> Result<(), StorageError> {
        let (dir, offset) = (&self.partition_dir, snapshot.offset);
        let is_first = self.segments.read().first().is_some_and(|first| first.base_offset() == offset);
        match is_first {
            true if dir.load_snapshot(offset).is_some() => Ok(()),
            true if offset > 0 => Ok(store_whole(&*dir.disk, &snapshot_path(dir, offset), &snapshot.encode(dir))?),
            _ => snapshot.store(dir),
        }
    }

    /// Keeps the last two snapshots that do not belong to a segment. A start needs the older one until the recovery point of the newer one
    /// is on disk.
    fn keep_snapshot(&self, state: &mut DestageState, offset: i64) {
        let [oldest, newest] = state.kept_snapshots;
        if newest != Some(offset) {
            state.kept_snapshots = [newest, Some(offset)];
            oldest.into_iter().for_each(|oldest| self.remove_snapshot(oldest));
        }
    }

    pub(super) fn remove_snapshot(&self, offset: i64) {
        let is_segment = self.segments.read().iter().any(|segment| segment.base_offset() == offset);
        if !is_segment {
            // An extra snapshot is harmless.
            let _ = self.partition_dir.disk.remove_file(&snapshot_path(&self.partition_dir, offset));
        }
    }

    /// Removes the snapshots above the new end of the log, because they contain truncated records. Returns whether there were any.
    pub(super) fn truncate_snapshots(&self, state: &mut DestageState, end_offset: i64) -> Result<bool, StorageError> {
        let offsets = self.snapshots_in_dir()?;
        remove_snapshots_above(&self.partition_dir, &offsets, end_offset);
        state.kept_snapshots = state.kept_snapshots.map(|kept| kept.filter(|offset| *offset <= end_offset));
        Ok(offsets.last().is_some_and(|last| *last > end_offset))
    }

    /// Removes the snapshots below an offset that have open transactions, before compaction removes their markers. If a start had to use such
    /// a snapshot, the transaction would never end.
    pub(crate) fn remove_snapshots_with_transactions(&self, end_offset: i64) -> Result<(), StorageError> {
        let disk = &*self.partition_dir.disk;
        for offset in self.snapshots_in_dir()?.into_iter().filter(|offset| *offset < end_offset) {
            let path = snapshot_path(&self.partition_dir, offset);
            let entries = producer_snapshot::load(disk, &path).ok().flatten().unwrap_or_default();
            if entries.iter().any(|entry| entry.current_txn_first_offset >= 0) {
                let _ = disk.remove_file(&path);
            }
        }
        let segments = self.segments.read();
        segments.iter().filter(|it| it.base_offset() < end_offset).for_each(|segment| segment.forget_open_at_start());
        Ok(())
    }

    fn snapshots_in_dir(&self) -> Result<Vec<i64>, StorageError> {
        let entries = self.partition_dir.disk.list(&self.partition_dir.path);
        let entries = entries.map_err(|source| StorageError::io(&self.partition_dir.path, source))?;
        Ok(snapshot_offsets(entries.iter().map(|entry| entry.name.as_str())))
    }

    /// Writes and flushes the snapshot at the log end offset, which a start after a clean shutdown needs.
    pub(super) fn store_last_snapshot(&self) -> Result<(), StorageError> {
        let snapshot = {
            let writer = self.writer.lock();
            PendingSnapshot::at_checkpoint(self.log_end_offset(), &writer.producers)
        };
        let end_offset = snapshot.offset;
        if end_offset == 0 {
            return Ok(());
        }
        let bytes = snapshot.encode(&self.partition_dir);
        store_whole(&*self.partition_dir.disk, &snapshot_path(&self.partition_dir, end_offset), &bytes)?;
        let before = std::mem::replace(&mut self.destage.lock().kept_snapshots, [None, Some(end_offset)]);
        before
            .into_iter()
            .flatten()
            .filter(|offset| *offset != end_offset)
            .for_each(|offset| self.remove_snapshot(offset));
        Ok(())
    }

    /// Restores the producer state at an offset from the last snapshot and the batches after it.
    pub(super) fn rebuild_producers(&self, end_offset: i64) -> Result<Producers, StorageError> {
        let starts = || (self.first_segment_offset(), self.local_log_start_offset());
        loop {
            let before = starts();
            let producers = self.replay_producers(end_offset);
            // Otherwise retention has deleted segments meanwhile, and the replay can have skipped their batches.
            if before == starts() {
                return producers;
            }
        }
    }

    fn replay_producers(&self, end_offset: i64) -> Result<Producers, StorageError> {
        let first = self.first_segment_offset();
        let offsets = self.snapshots_in_dir()?;
        let is_compacted = self.was_compacted || self.config.load().compacted;
        let segments = self.segments.read().clone();
        let (start, mut producers) =
            newest_snapshot(&self.partition_dir, &offsets, first..=end_offset, &segments, is_compacted)
                .unwrap_or((first.min(self.local_log_start_offset()), Producers::default()));
        self.for_each_batch(start, end_offset, &mut |header, bytes| {
            producers.record(header, stored_marker(header, bytes));
        })?;
        producers.high_watermark_moved(end_offset.min(self.high_watermark()));
        producers.allow_searches();
        Ok(producers)
    }

    /// Calls `on_batch` with the batches between two offsets, from segments or memory. Fails at a damaged header, but not at damaged records.
    pub(super) fn for_each_batch(
        &self,
        from: i64,
        to: i64,
        on_batch: &mut dyn FnMut(&BatchHeader, &[u8]),
    ) -> Result<(), StorageError> {
        let mut next = from;
        while next < to {
            let Some(run) = self.read_run(next, to)? else { break };
            let first = next;
            for batch in Batches::new(&run) {
                let (header, bytes) = batch.map_err(|fault| self.damage_at(first, fault))?;
                check_count(&header).map_err(|fault| self.damage_at(first, fault))?;
                if header.last_offset() < next || header.base_offset >= to && !header.is_legacy() {
                    return Err(self.damage_at(first, MISPLACED));
                }
                on_batch(&header, bytes);
                next = header.next_offset();
            }
        }
        Ok(())
    }
}

/// Returns the marker in a batch from a segment. A damaged marker ends its transaction without an entry for the transaction index: only an
/// index with a valid checksum knows the outcome. If the transaction stayed open, a later abort would hide its records.
pub(super) fn stored_marker(header: &BatchHeader, bytes: &[u8]) -> Option<EndTxn> {
    let marker = header.is_control().then(|| verify(bytes).and_then(|_| read_end_txn(bytes)))?;
    marker.unwrap_or(Some(EndTxn { committed: true, coordinator_epoch: -1 }))
}

/// Returns the offsets of the snapshots among the files, in ascending order.
pub(super) fn snapshot_offsets<'a>(file_names: impl Iterator<Item = &'a str>) -> Vec<i64> {
    let mut offsets: Vec<i64> =
        file_names.filter_map(|name| names::offset_in(name, names::PRODUCER_SNAPSHOT)).collect();
    offsets.sort_unstable();
    offsets
}

/// Returns the newest intact snapshot within the offsets of the segments. An older one lacks the markers of deleted segments.
/// If all have outdated transactions, returns only the deleted batches.
pub(super) fn newest_snapshot(
    partition_dir: &PartitionDir,
    offsets: &[i64],
    within: RangeInclusive<i64>,
    segments: &[Arc<Segment>],
    is_compacted: bool,
) -> Option<(i64, Producers)> {
    let with_history = |offset: i64, entries: &[ProducerEntry]| {
        let mut producers = Producers::from_snapshot(entries);
        producers.add_history(&partition_dir.load_history(offset));
        (offset, producers)
    };
    let (start, mut deleted) = (*within.start(), Vec::new());
    for offset in offsets.iter().rev().filter(|offset| within.contains(offset)) {
        let Some(entries) = partition_dir.load_snapshot(*offset) else { continue };
        // Retention and the tier also remove the first batch of a transaction, and then only the snapshot knows its producer.
        if !is_compacted || is_current(&entries, *offset, segments) {
            return Some(with_history(*offset, &entries));
        }
        deleted = sequences_below(entries, start);
    }
    if start > 0 && producer_snapshot::load(&*partition_dir.disk, &snapshot_path(partition_dir, start)).is_err() {
        partition_dir.lose_history();
    }
    Some(with_history(start, &deleted)).filter(|(_, producers)| producers.entry_count() > 0)
}

/// Returns whether the log still has the markers of the transactions that are open at an offset, if they have ended. Apache Kafka can
/// compact a marker away, and keep the snapshot. But a marker outlives its batches, and no cleaner changes the last segment.
pub(super) fn is_current(entries: &[ProducerEntry], offset: i64, segments: &[Arc<Segment>]) -> bool {
    let mut open = entries.iter().map(|entry| entry.current_txn_first_offset).filter(|first| *first >= 0);
    segments.last().is_some_and(|last| last.base_offset() <= offset)
        || open.all(|first| matches!(batch_with(first, segments), Ok(Some(_))))
}

/// Finds the batch with an offset, unless compaction or retention has removed it.
fn batch_with(offset: i64, segments: &[Arc<Segment>]) -> Result<Option<BatchHeader>, SegmentError> {
    let Some(segment) = segments.iter().rfind(|segment| segment.base_offset() <= offset) else { return Ok(None) };
    let located = segment.borrow_file(|| segment.locate(offset, segment.size()))?;
    Ok(located.map(|it| it.header).filter(|batch| batch.base_offset <= offset && !is_placeholder(batch)))
}

/// Removes snapshots above an offset. After a crash, they may not match the remaining records.
pub(super) fn remove_snapshots_above(partition_dir: &PartitionDir, offsets: &[i64], above: i64) {
    for offset in offsets.iter().filter(|offset| **offset > above) {
        let _ = partition_dir.disk.remove_file(&snapshot_path(partition_dir, *offset));
    }
}

pub(super) fn snapshot_path(partition_dir: &PartitionDir, offset: i64) -> PathBuf {
    partition_dir.path.join(names::of_offset(offset, names::PRODUCER_SNAPSHOT))
}
