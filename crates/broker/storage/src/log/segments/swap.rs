//! Replaces segments with a rewritten one. After a crash at any time, the log is complete. As in Kafka, the suffixes of
//! the files show how far the replacement got.
//!
//! | step | files | after a crash |
//! | --- | --- | --- |
//! | 1 | the new files are `.cleaned` | a start removes them |
//! | 2 | they are renamed to `.swap`, the log file last | a start removes them if one is still `.cleaned`, or continues with step 3 |
//! | 3 | the old files are renamed to `.deleted` | a start removes them, and continues with step 4 |
//! | 4 | the new files lose their suffix, the log file first | a start completes this step |
//!
//! The directory is flushed after each step except the first.
//!
//! A full disk can interrupt steps 2 to 4 while the log stays online. A start would complete them over any newer
//! records. So the segments remember the swap, and complete it before a truncation, a deletion, a rewrite or a move.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{DirEntry, Disk};
use protocol::records::{BatchError, BatchHeader};

use crate::error::StorageError;
use crate::files::names::{self, SEGMENT_FILES};
use crate::segment::{FileState, LocatedBatch, PartitionDir, Segment, SegmentError};

/// Replaces `originals` with a segment whose files are complete and flushed. After an error, another call continues.
pub(super) fn replace_files(
    partition_dir: &PartitionDir,
    originals: &[Arc<Segment>],
    cleaned: &Segment,
) -> Result<(), StorageError> {
    let dir = &partition_dir.path;
    let sync = || partition_dir.disk().sync_dir(dir).map_err(|source| StorageError::io(dir, source));

    // Step 2. An earlier call can have done it already.
    if cleaned.file_state() == FileState::Cleaned {
        cleaned.rename_files(FileState::Swap)?;
    }
    sync()?;

    // Step 3. Until step 2 is durable, a start can remove the new files, and then needs the originals.
    for original in originals.iter() {
        original.rename_files(FileState::Deleted)?;
    }
    sync()?;

    // Step 4.
    cleaned.rename_files(FileState::InLog)?;
    sync()
}

/// Completes or reverts an interrupted replacement after a crash. Returns whether there was one.
pub(crate) fn finish_replacement(disk: &Arc<dyn Disk>, dir: &Path, entries: &[DirEntry]) -> Result<bool, StorageError> {
    let found = Leftovers::among(entries);
    if found.is_none() {
        return Ok(false);
    }

    // This only renames and removes files, so it needs no fingerprint.
    let partition_dir = PartitionDir::without_topic(disk.clone(), dir.to_owned());
    finish_replacements(&partition_dir, found, entries)?;
    Ok(true)
}

/// File names that had a suffix, without it.
#[derive(Default)]
struct Leftovers {
    cleaned: Vec<String>,
    swap: Vec<String>,
    deleted: Vec<String>,
}

impl Leftovers {
    fn among(entries: &[DirEntry]) -> Leftovers {
        let mut found = Leftovers::default();
        for DirEntry { name, .. } in entries {
            let lists = [
                (names::CLEANED, &mut found.cleaned),
                (names::SWAP, &mut found.swap),
                (names::DELETED, &mut found.deleted),
            ];
            for (suffix, list) in lists {
                list.extend(name.strip_suffix(suffix).map(str::to_owned));
            }
        }
        found
    }

    fn is_none(&self) -> bool {
        self.cleaned.is_empty() && self.swap.is_empty() && self.deleted.is_empty()
    }
}

fn finish_replacements(
    partition_dir: &Arc<PartitionDir>,
    found: Leftovers,
    entries: &[DirEntry],
) -> Result<(), StorageError> {
    // The log file is renamed last. So `.swap` files are incomplete while a file of the segment is still `.cleaned`.
    let first_incomplete = found.cleaned.iter().filter_map(|name| offset_of(name)).min().unwrap_or(i64::MAX);
    let is_complete = |name: &String| offset_of(name).is_some_and(|offset| offset < first_incomplete);
    let (swap, incomplete): (Vec<String>, Vec<String>) = found.swap.into_iter().partition(is_complete);
    remove(partition_dir, incomplete.iter().map(|name| format!("{name}{}", names::SWAP)))?;
    remove(partition_dir, found.cleaned.iter().map(|name| format!("{name}{}", names::CLEANED)))?;

    for base_offset in swap.iter().filter_map(|name| names::offset_in(name, names::LOG)) {
        let end_offset = end_of_swap(partition_dir, base_offset, entries)?;
        remove(partition_dir, replaced(base_offset, end_offset, entries))?;
    }
    // Keep this order: if a swap is damaged, its originals can have the only intact records.
    remove(partition_dir, found.deleted.iter().map(|name| format!("{name}{}", names::DELETED)))?;

    let (logs, others): (Vec<&String>, Vec<&String>) = swap.iter().partition(|name| name.ends_with(names::LOG));
    let dir = &partition_dir.path;
    let io_error = |source| StorageError::io(dir, source);
    for name in logs.into_iter().chain(others) {
        let swap_path = dir.join(format!("{name}{}", names::SWAP));
        partition_dir.disk().rename(&swap_path, &dir.join(name)).map_err(io_error)?;
    }
    partition_dir.disk().sync_dir(dir).map_err(io_error)
}

/// Removes files and flushes the directory.
pub(super) fn remove(partition_dir: &PartitionDir, names: impl Iterator<Item = String>) -> Result<(), StorageError> {
    let mut names = names.peekable();
    if names.peek().is_none() {
        return Ok(());
    }

    let dir = &partition_dir.path;
    let io_error = |source| StorageError::io(dir, source);
    for name in names {
        partition_dir.disk().remove_file(&dir.join(name)).map_err(io_error)?;
    }
    partition_dir.disk().sync_dir(dir).map_err(io_error)
}

pub(super) fn offset_of(name: &str) -> Option<i64> {
    SEGMENT_FILES.iter().find_map(|suffix| names::offset_in(name, suffix))
}

/// Returns the offset after the last record of a segment with `.swap` files.
/// If that offset would remove later segments, the last batch must end the file and match its CRC. The CRC does not
/// cover the base offset, so the last of these segments must not contradict the batch either.
///
/// A damaged base offset still passes if it leads into a gap between two segments, or to a possible original.
fn end_of_swap(partition_dir: &Arc<PartitionDir>, base_offset: i64, entries: &[DirEntry]) -> Result<i64, StorageError> {
    let swap = Segment::open_swap(partition_dir.clone(), base_offset)?;
    let Some(LocatedBatch { position, header }) = swap.last_batch()? else { return Ok(base_offset) };
    let end_offset = header.next_offset();

    let mut segments = entries.iter().filter_map(|entry| Some((names::offset_in(&entry.name, names::LOG)?, entry.len)));
    let merged = segments.clone().filter(|(base, _)| (base_offset + 1..end_offset).contains(base));
    let Some((last_base, size)) = merged.max() else { return Ok(end_offset) };

    swap.verify_skipped(LocatedBatch { position, header })?;
    let last_merged = Segment::sealed(partition_dir.clone(), last_base, size, i64::MAX);
    let is_in_place = match last_merged.first_batch_reaching(header.last_offset()) {
        Ok(Some(original)) => can_result_from(&header, &original),
        // A crash can leave any subset of the originals. But a swap never replaces the active segment.
        Ok(None) | Err(SegmentError::Corrupt { .. }) => segments.any(|(base, _)| base >= end_offset),
        Err(error) => return Err(error.into()),
    };

    let ends_file = position + header.size_in_bytes() as u64 == swap.size();
    if is_in_place && ends_file { Ok(end_offset) } else { Err(swap.corrupt(position, BatchError::Misplaced).into()) }
}

/// Returns whether the cleaner of Yeoul or of Apache Kafka can have turned `original` into `cleaned`.
fn can_result_from(cleaned: &BatchHeader, original: &BatchHeader) -> bool {
    // Batches of old formats do not keep their bounds.
    if original.is_legacy() {
        return true;
    }
    let place = |header: &BatchHeader| (header.base_offset, header.last_offset(), header.partition_leader_epoch);
    let producer = |header: &BatchHeader| (header.producer_id, header.producer_epoch, header.base_sequence);
    let is_empty = cleaned.records_count == 0;
    let has_shrunk = cleaned.records_count < original.records_count;
    let has_new_horizon = cleaned.delete_horizon_ms() != original.delete_horizon_ms();
    let is_rewritten = (has_shrunk || has_new_horizon) && producer(cleaned) == producer(original);
    place(cleaned) == place(original) && (cleaned.crc == original.crc || is_empty || is_rewritten)
}

/// Returns the remaining files that the new segment replaces. Files after its last record can stay, because the log
/// contains newer records for their keys.
fn replaced(base_offset: i64, end_offset: i64, entries: &[DirEntry]) -> impl Iterator<Item = String> {
    let is_replaced = move |name: &str| {
        let snapshot = names::offset_in(name, names::PRODUCER_SNAPSHOT).filter(|offset| *offset > base_offset);
        let offset = offset_of(name).or(snapshot);
        offset.is_some_and(|offset| offset == base_offset || (base_offset..end_offset).contains(&offset))
    };
    entries.iter().filter(move |entry| is_replaced(&entry.name)).map(|entry| entry.name.clone())
}

/// Returns the files of replaced segments.
pub(super) fn deleted_files(originals: &[Arc<Segment>]) -> Vec<PathBuf> {
    originals.iter().flat_map(|original| SEGMENT_FILES.map(|suffix| original.path(suffix))).collect()
}
