//! Removes damaged records of the metadata log that a snapshot replaces. The log then looks as if they had expired.

use std::sync::Arc;

use super::{LogFiles, as_sealed};
use crate::error::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::{names, snapshot, store_whole};
use crate::segment::{CorruptRange, CorruptionScan, PartitionDir, Segment};

/// Lets the log start behind its last damaged batch, before it is opened. Changes nothing if that would lose a record.
pub(in crate::log) fn remove(files: &mut LogFiles, dir: &Arc<PartitionDir>) -> Result<(), StorageError> {
    let disk = dir.disk();
    let flushed_end = files.flushed_end();
    let newest = files.entries.iter().filter_map(|entry| names::snapshot_in(&entry.name)).max();
    let Some((snapshot_end, epoch)) = newest else { return Ok(()) };
    if flushed_end <= 0 {
        return Ok(());
    }

    let segments = as_sealed(dir, &files.segments());
    let corrupt_ranges = corrupt_ranges_in(&segments, &stored_epochs(dir))?;
    // The journal restores the records from the flushed end on.
    let Some((damaged, range)) = corrupt_ranges.iter().rfind(|(_, range)| range.offsets.start < flushed_end) else {
        return Ok(());
    };

    let start = range.offsets.end.min(flushed_end);
    let keeps_rest = start == range.offsets.end;
    let valid_end = corrupt_ranges.last().map_or(start, |(_, last)| last.offsets.start);
    let has_later_records = keeps_rest || files.replay.covers(start..valid_end);
    let snapshot_path = dir.path.join(names::of_snapshot(snapshot_end, epoch));
    if start > snapshot_end || !has_later_records || snapshot::load(disk, &snapshot_path).is_err() {
        return Ok(());
    }

    tracing::warn!(
        path = %damaged.path(names::LOG).display(), offset = range.offsets.start,
        "the metadata log is damaged. A snapshot replaces the damaged records, so nothing is lost. Check the disk"
    );

    // Store the records behind the damage first. In the other order, a crash would lose them with their segment.
    if segments.iter().all(|segment| segment.base_offset() != start) {
        let rest_bytes = if keeps_rest { damaged.size() - range.positions.end } else { 0 };
        let rest = damaged.read(range.positions.end, rest_bytes as usize)?;
        store_whole(disk, &dir.path.join(names::of_offset(start, names::LOG)), &rest)?;
    }
    for segment in segments.iter().filter(|segment| segment.base_offset() < start) {
        segment.remove_files();
    }

    let io_error = |source| StorageError::io(&dir.path, source);
    disk.sync_dir(&dir.path).map_err(io_error)?;
    files.entries = disk.list(&dir.path).map_err(io_error)?;
    Ok(())
}

/// Returns no epochs if their file is damaged.
fn stored_epochs(dir: &PartitionDir) -> LeaderEpochs {
    let disk = dir.disk();
    let path = dir.path.join(leader_epochs::NAME);
    let stored = leader_epochs::load(disk, &path).ok();
    stored.filter(|epochs| leader_epochs::match_checksum(disk, &path, epochs) != Some(false)).unwrap_or_default()
}

/// Returns the corrupt ranges in the order of the log. The last one has all offsets after the last valid batch.
fn corrupt_ranges_in<'a>(
    segments: &'a [Arc<Segment>],
    epochs: &LeaderEpochs,
) -> Result<Vec<(&'a Segment, CorruptRange)>, StorageError> {
    let mut corrupt_ranges = Vec::new();
    for segment in segments {
        let mut scan = CorruptionScan::new(segment.size(), segment.base_offset()..segment.next_offset(), 0)
            .with_epochs(epochs.clone());
        while scan.step(segment)? > 0 {}
        corrupt_ranges.extend(scan.finish(segment).corrupt_ranges.into_iter().map(|range| (&**segment, range)));
    }
    Ok(corrupt_ranges)
}
