//! Writes the checkpoint files that have an offset for each log of the directory.

use std::path::{Path, PathBuf};

use host::HashMap;
use protocol::{TopicPartition, Uuid};

use super::{Context, Member};
use crate::error::StorageError;
use crate::files::offset_checkpoint;

/// Offsets by partition.
pub(crate) type Offsets = HashMap<TopicPartition, i64>;

/// The entries of a file. Their order means nothing, but it stays the same until a log is created or deleted.
pub(super) type OffsetList = Vec<(TopicPartition, i64)>;

/// A log that could not be opened.
#[derive(Debug)]
pub(crate) struct UnopenedLog {
    pub(crate) dir: PathBuf,
    /// Topic id in `partition.metadata`.
    pub(crate) topic_id: Option<Uuid>,
    /// Offsets in the checkpoint files, which later checkpoints store again.
    pub(crate) recovery_point: Option<i64>,
    pub(crate) log_start: Option<i64>,
    pub(crate) error: StorageError,
}

impl UnopenedLog {
    fn offset_in(&self, checkpoint: &str) -> Option<i64> {
        match checkpoint {
            offset_checkpoint::RECOVERY_POINT => self.recovery_point,
            offset_checkpoint::LOG_START => self.log_start,
            _ => None,
        }
    }
}

impl<L: Member> Context<L> {
    /// Stores the recovery points and log start offsets of all logs. They are on disk when this returns.
    pub(crate) fn store_recovery_points(&self) -> Result<(), StorageError> {
        let mut stored_starts = self.checkpointing.lock();
        self.store_offsets(offset_checkpoint::RECOVERY_POINT, L::recovery_point)?;

        // Limit the start to the recovery point: the journal still holds a newer log start offset.
        let start = |log: &L| log.local_log_start_offset().min(log.recovery_point());
        let starts = self.list_offsets(offset_checkpoint::LOG_START, start);
        // Most checkpoints follow no deletion, and save these two flushes.
        if stored_starts.as_ref() != Some(&starts) {
            // After a failure, the file can have either list.
            *stored_starts = None;
            self.store_list(offset_checkpoint::LOG_START, &starts)?;
            *stored_starts = Some(starts);
        }
        Ok(())
    }

    pub(super) fn store_offsets(&self, name: &str, offset: impl Fn(&L) -> i64) -> Result<(), StorageError> {
        self.store_list(name, &self.list_offsets(name, offset))
    }

    fn list_offsets(&self, name: &str, offset: impl Fn(&L) -> i64) -> OffsetList {
        let mut offsets = self.unopened_offsets(name);
        offsets.extend(self.all_logs().iter().map(|log| (log.id().topic_partition(), offset(log))));
        offsets
    }

    fn store_list(&self, name: &str, offsets: &OffsetList) -> Result<(), StorageError> {
        let entries = offsets.iter().map(|(log, offset)| (&*log.topic, log.partition, *offset));
        let path = self.dir.join(name);
        if entries.len() == 0 && !self.host.disk.exists(&path) {
            return Ok(());
        }
        self.store_offset_file(&path, &entries.collect::<Vec<_>>())
    }

    /// Replaces a checkpoint file. Uses the reserve if the disk is full.
    pub(crate) fn store_offset_file(&self, path: &Path, entries: &[(&str, i32, i64)]) -> Result<(), StorageError> {
        let store = || offset_checkpoint::store(&*self.host.disk, path, entries.iter().copied());
        match store() {
            Err(error) if error.is_disk_full() && self.free_space_for_small_file() => Ok(store()?),
            stored => Ok(stored?),
        }
    }

    /// Returns the offsets that a checkpoint file contains for logs that could not be opened.
    fn unopened_offsets(&self, checkpoint: &str) -> OffsetList {
        let unopened = self.unopened.read();
        let offset =
            |(partition, log): (&TopicPartition, &UnopenedLog)| Some((partition.clone(), log.offset_in(checkpoint)?));
        unopened.iter().filter_map(offset).collect()
    }
}
