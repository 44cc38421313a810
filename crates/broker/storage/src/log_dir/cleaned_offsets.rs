//! The `cleaner-offset-checkpoint` file of a log directory, in Kafka's format. It contains the end of the cleaned part of each log.

use host::HashMap;

use super::LogDir;
use super::context::Context;
use super::open::Offsets;
use crate::cleaner::CleanError;
use crate::error::StorageError;
use crate::files::{TopicIdPartition, TopicPartition, offset_checkpoint, remove_if_there};
use crate::log::Log;

/// The end of the cleaned part of each log, exclusive.
pub(super) type CleanedOffsets = HashMap<TopicIdPartition, i64>;

impl LogDir {
    /// Assigns the loaded offsets to the opened logs. Removes those of logs whose deletion a crash has interrupted.
    pub(super) fn note_cleaned_offsets(&self, stored: &Offsets) -> Result<(), StorageError> {
        let of_log = |(partition, offset): (&TopicPartition, &i64)| Some((self.log(partition)?.id().clone(), *offset));
        let mut offsets = self.context.cleaned_offsets.lock();
        *offsets = stored.iter().filter_map(of_log).collect();
        if offsets.len() == stored.len() {
            return Ok(());
        }
        match self.context.store_cleaned_offsets(&offsets) {
            // With the old file, a new log of the same name would count as cleaned. Without a file, all logs count as dirty.
            Err(error) if error.is_disk_full() => {
                let path = self.path().join(offset_checkpoint::CLEANER);
                Ok(remove_if_there(&*self.context.host.disk, &path).map(drop)?)
            }
            stored => stored,
        }
    }

    /// Returns the end of the cleaned part of a log, exclusive.
    pub(crate) fn cleaned_offset(&self, log: &Log) -> Option<i64> {
        self.context.cleaned_offset(log)
    }

    /// Stores the end of the cleaned part of a log, unless the log was truncated during the cleaning.
    pub(crate) fn set_cleaned_offset(&self, log: &Log, offset: i64, truncation_count: u64) -> Result<(), CleanError> {
        let mut offsets = self.context.cleaned_offsets.lock();
        log.check_not_truncated(truncation_count)?;
        offsets.insert(log.id().clone(), offset);
        Ok(self.context.store_without_deleted(&mut offsets)?)
    }
}

impl Context {
    /// Returns the end of the cleaned part of a log, exclusive.
    pub(crate) fn cleaned_offset(&self, log: &Log) -> Option<i64> {
        self.cleaned_offsets.lock().get(log.id()).copied()
    }

    /// Marks truncated or repaired offsets as dirty. Otherwise the cleaner could remove a tombstone, but keep older values of its key.
    pub(crate) fn lower_cleaned_offsets<'a>(
        &self,
        limits: impl IntoIterator<Item = (&'a TopicIdPartition, i64)>,
    ) -> Result<(), StorageError> {
        let mut offsets = self.cleaned_offsets.lock();
        let mut lowered = offsets.clone();
        for (id, limit) in limits {
            if let Some(offset) = lowered.get_mut(id) {
                *offset = limit.min(*offset);
            }
        }
        if lowered != *offsets {
            self.store_cleaned_offsets(&lowered)?;
            *offsets = lowered;
        }
        Ok(())
    }

    /// Removes the offsets of deleted logs. After a restart, a new log of the same name would count as cleaned.
    pub(super) fn remove_deleted_cleaned_offsets(&self) -> Result<(), StorageError> {
        let mut offsets = self.cleaned_offsets.lock();
        if offsets.keys().all(|id| self.has_log(id)) { Ok(()) } else { self.store_without_deleted(&mut offsets) }
    }

    /// Forgets the deleted logs only when the file is stored, so that a retry after a full disk still finds them.
    fn store_without_deleted(&self, offsets: &mut CleanedOffsets) -> Result<(), StorageError> {
        let mut kept = offsets.clone();
        kept.retain(|id, _| self.has_log(id));
        self.store_cleaned_offsets(&kept).map(|()| *offsets = kept)
    }

    fn has_log(&self, id: &TopicIdPartition) -> bool {
        self.logs.read().get(&id.topic_partition()).is_some_and(|log| log.id() == id)
    }

    fn store_cleaned_offsets(&self, offsets: &CleanedOffsets) -> Result<(), StorageError> {
        let mut entries: Vec<_> = offsets.iter().map(|(id, offset)| (&*id.topic, id.partition, *offset)).collect();
        entries.sort_unstable();
        self.store_offset_file(&self.dir.join(offset_checkpoint::CLEANER), &entries)
    }
}
