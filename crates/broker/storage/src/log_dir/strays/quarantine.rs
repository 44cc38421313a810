//! Quarantines the committed records that a follower must truncate, because they can be the last copy.
//!
//! They go to [`.saved`](names::SAVED) files in a stray directory. The file `yeoul.cut` distinguishes it from other
//! strays, which stay for ever. It contains the partition number, and the last time at which the replica was not in
//! sync, in milliseconds since 1970. The word `replaced` follows if the replica has copied the records again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::Disk;
use host::threads::Mutex;
use protocol::Uuid;

use crate::error::StorageError;
use crate::files::{TopicIdPartition, load_whole, names, partition_metadata, store_whole};
use crate::log::Log;
use crate::log_dir::LogDir;
use crate::segment::Segment;

const REPLACED: &str = " replaced";
/// The saved records stay for this time after their replica is in sync again.
const KEEP_MS: i64 = 7 * 24 * HOUR_MS;
const HOUR_MS: i64 = 3_600_000;

/// All quarantined records of a log directory.
pub(crate) struct Quarantine {
    disk: Arc<dyn Disk>,
    records: Mutex<Vec<QuarantinedRecords>>,
}

/// A stray directory with quarantined records.
#[derive(Clone)]
struct QuarantinedRecords {
    dir: PathBuf,
    topic_id: Uuid,
    partition: i32,
    /// Up to an hour before the replica was last seen outside the ISR.
    lagged_ms: i64,
    /// Whether the leader had all these records.
    is_replaced: bool,
}

impl LogDir {
    /// Saves the batches of a follower from `offset` on, before it truncates them. Whole segments need no space,
    /// because they only get a second name. Returns the stray directory, or `None` if there are no such batches.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// A refusal or a disk error, also if a copy would take more than half of the free space. Nothing is saved then.
    pub fn save_before_truncation(&self, log: &Log, offset: i64) -> Result<Option<PathBuf>, StorageError> {
        self.save_from(log, offset, false)
    }

    /// Like [`save_before_truncation`](LogDir::save_before_truncation) for a whole log that the leader also has. Skips
    /// the parts that it cannot read, or for which it has no space.
    ///
    /// # Errors
    /// A refusal or a disk error.
    pub fn save_before_new_copy(&self, log: &Log) -> Result<Option<PathBuf>, StorageError> {
        self.save_from(log, log.local_log_start_offset(), true)
    }

    fn save_from(&self, log: &Log, offset: i64, is_replaced: bool) -> Result<Option<PathBuf>, StorageError> {
        if offset.max(log.local_log_start_offset()) >= log.log_end_offset() {
            return Ok(None);
        }

        if log.recovery_point() < log.acknowledged_end() {
            self.checkpoint()?;
        }

        let TopicIdPartition { topic_id, partition, .. } = log.id().clone();
        let lagged_ms = self.context.host.clock.now_ms();
        let mut records = QuarantinedRecords { dir: PathBuf::new(), topic_id, partition, lagged_ms, is_replaced };
        records.dir = self.create_stray(log, |dir| {
            let segments = log.segments().since(offset);
            for (index, segment) in segments.iter().enumerate() {
                // The truncation changes the file that contains its offset, and the last file has spare space at its
                // end.
                let is_final = (is_replaced || segment.base_offset() > offset) && index + 1 < segments.len();
                let target = dir.join(names::of_offset(segment.base_offset().max(offset), names::SAVED));
                if is_final && self.context.host.disk.hard_link(&segment.path(names::LOG), &target).is_ok() {
                    continue;
                }

                match self.copy_from(segment, offset, &target) {
                    Err(error) if is_replaced => tracing::warn!(%error, "the saved log lacks a part of a segment"),
                    copied => copied?,
                }
            }
            self.quarantine.store_note(dir, &records)
        })?;

        self.quarantine.records.lock().push(records.clone());
        Ok(Some(records.dir))
    }

    fn copy_from(&self, segment: &Segment, offset: i64, target: &Path) -> Result<(), StorageError> {
        let size = segment.size();
        let start = match segment.locate(offset, size) {
            Ok(Some(batch)) => batch.position,
            Ok(None) => size,
            // A damaged header hides the position, so the copy starts at the beginning.
            Err(_) => 0,
        };

        self.check_room_for_copy(target, size - start)?;
        if start < size {
            segment.copy_to(target, start..size)?;
        }
        Ok(())
    }

    /// Removes quarantined records 7 days after their replica has returned to the ISR. `lags` says whether the replica
    /// with a topic id and a partition number is outside the ISR now. Can block on disk I/O.
    /// After an error, the next call tries again.
    pub fn expire_quarantined_records(&self, lags: impl Fn(Uuid, i32) -> bool) {
        let now_ms = self.context.host.clock.now_ms();
        self.quarantine.records.lock().retain_mut(|records| {
            let age_ms = now_ms - records.lagged_ms;
            if !lags(records.topic_id, records.partition) {
                let has_expired = age_ms >= KEEP_MS + HOUR_MS;
                let is_removed =
                    has_expired && self.quarantine.remove(records, "their replica has been in sync for 7 days");
                return !is_removed;
            }

            if age_ms >= HOUR_MS {
                records.lagged_ms = now_ms;
                let _ = self.quarantine.store_note(&records.dir, records);
            }
            true
        });
    }

    /// Returns the stray directories with records that a leader lacked, or nothing while another thread changes them.
    /// Never blocks.
    pub fn quarantine_dirs(&self) -> Vec<PathBuf> {
        let Some(all) = self.quarantine.records.try_lock() else { return Vec::new() };
        all.iter().filter(|records| !records.is_replaced).map(|records| records.dir.clone()).collect()
    }
}

impl Quarantine {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Quarantine {
        Quarantine { disk, records: Mutex::default() }
    }

    /// Adds a stray directory that a start has found. Returns `false` if it has no quarantined records.
    pub(crate) fn adopt(&self, dir: &Path) -> bool {
        let Some(records) = self.load_note(dir) else { return false };
        if !records.is_replaced {
            tracing::warn!(dir = %dir.display(), "this directory has committed records that a replica had to truncate");
        }
        self.records.lock().push(records);
        true
    }

    fn store_note(&self, dir: &Path, records: &QuarantinedRecords) -> Result<(), StorageError> {
        let text =
            format!("{} {}{}\n", records.partition, records.lagged_ms, if records.is_replaced { REPLACED } else { "" });
        Ok(store_whole(&*self.disk, &dir.join(names::QUARANTINE_NOTE), text.as_bytes())?)
    }

    /// Reads the note of a stray directory. `None` if the directory has no valid note, so that it stays.
    fn load_note(&self, dir: &Path) -> Option<QuarantinedRecords> {
        let text = String::from_utf8(load_whole(&*self.disk, &dir.join(names::QUARANTINE_NOTE)).ok()??).ok()?;
        let is_replaced = text.contains(REPLACED);
        let (partition, lagged_ms) = text.trim_end().trim_end_matches(REPLACED).split_once(' ')?;
        let topic_id = partition_metadata::load(&*self.disk, &dir.join(partition_metadata::NAME)).ok()??;
        let lagged_ms = lagged_ms.parse().ok().filter(|ms| *ms >= 0)?;
        Some(QuarantinedRecords {
            dir: dir.to_owned(),
            topic_id,
            partition: partition.parse().ok()?,
            lagged_ms,
            is_replaced,
        })
    }

    /// Removes the oldest quarantined records, because the disk is full. Returns whether there were any.
    pub(crate) fn give_up_oldest(&self) -> bool {
        let mut all = self.records.lock();
        let Some(oldest) = (0..all.len()).min_by_key(|index| all[*index].lagged_ms) else { return false };

        let records = all.remove(oldest);
        self.remove(&records, "the disk is full")
    }

    /// Returns whether the directory is gone. An operator may have moved it away.
    fn remove(&self, records: &QuarantinedRecords, reason: &str) -> bool {
        tracing::warn!(dir = %records.dir.display(), "the broker deletes the saved records of a truncation, because {reason}");
        self.disk.remove_dir_all(&records.dir).is_ok() || !self.disk.exists(&records.dir)
    }
}
