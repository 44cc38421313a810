//! The `cleaner-offset-checkpoint` file of a log directory, in Kafka's format.
//! It contains the end of the cleaned part of each log.

use host::HashMap;

use super::{Context, Member};
use crate::error::StorageError;
use crate::files::{TopicIdPartition, offset_checkpoint};

/// The end of the cleaned part of each log, exclusive.
pub(super) type CleanedOffsets = HashMap<TopicIdPartition, i64>;

impl<L: Member> Context<L> {
    /// Returns the end of the cleaned part of a log, exclusive.
    pub(crate) fn cleaned_offset(&self, log: &TopicIdPartition) -> Option<i64> {
        self.cleaned_offsets.lock().get(log).copied()
    }

    /// Marks truncated or repaired offsets as dirty.
    /// Otherwise the cleaner could remove a tombstone, but keep older values of its key.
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
    pub(crate) fn remove_deleted_cleaned_offsets(&self) -> Result<(), StorageError> {
        let mut offsets = self.cleaned_offsets.lock();
        if offsets.keys().all(|id| self.has_log(id)) { Ok(()) } else { self.store_without_deleted(&mut offsets) }
    }

    /// Forgets the deleted logs only when the file is stored, so that a retry after a full disk still finds them.
    pub(crate) fn store_without_deleted(&self, offsets: &mut CleanedOffsets) -> Result<(), StorageError> {
        let mut kept = offsets.clone();
        kept.retain(|id, _| self.has_log(id));
        self.store_cleaned_offsets(&kept)?;
        *offsets = kept;
        Ok(())
    }

    fn has_log(&self, id: &TopicIdPartition) -> bool {
        self.logs.read().get(&id.topic_partition()).is_some_and(|log| log.id() == id)
    }

    pub(crate) fn store_cleaned_offsets(&self, offsets: &CleanedOffsets) -> Result<(), StorageError> {
        let mut entries: Vec<_> = offsets.iter().map(|(id, offset)| (&*id.topic, id.partition, *offset)).collect();
        entries.sort_unstable();
        self.store_offset_file(&self.dir.join(offset_checkpoint::CLEANER), &entries)
    }
}
