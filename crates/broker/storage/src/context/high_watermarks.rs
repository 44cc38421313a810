//! `replication-offset-checkpoint`: the high watermarks with which replicas start.
//!
//! A stored high watermark may be too low. It must never be too high, or consumers could read records that a single
//! replica has.

use std::sync::Arc;

use protocol::TopicPartition;

use super::offset_files::Offsets;
use super::{Context, Member};
use crate::error::StorageError;
use crate::files::offset_checkpoint;

impl<L: Member> Context<L> {
    /// Returns 0 if the file does not contain the partition.
    pub(crate) fn stored_high_watermark(&self, partition: &TopicPartition) -> i64 {
        self.stored_high_watermarks.load().get(partition).copied().unwrap_or(0)
    }

    /// Keeps the content of the file in memory.
    pub(crate) fn note_high_watermarks(&self, mut stored: Offsets) {
        stored.retain(|_, offset| *offset > 0);
        stored.shrink_to_fit();
        self.stored_high_watermarks.store(Arc::new(stored));
    }

    fn high_watermarks(&self) -> Offsets {
        let all = self.all_logs().into_iter().map(|log| (log.id().topic_partition(), log.known_high_watermark()));
        all.filter(|(_, offset)| *offset > 0).collect()
    }

    pub(crate) fn store_high_watermarks(&self) -> Result<(), StorageError> {
        self.store_high_watermarks_if(|_, _| true)
    }

    /// `is_outdated` compares the stored offsets with the current offsets.
    pub(crate) fn store_high_watermarks_if(
        &self,
        is_outdated: fn(&Offsets, &Offsets) -> bool,
    ) -> Result<(), StorageError> {
        let _guard = self.storing_high_watermarks.lock();
        let current = self.high_watermarks();
        if !is_outdated(&self.stored_high_watermarks.load(), &current) {
            return Ok(());
        }

        let offset_of = |log: &L| current.get(&log.id().topic_partition()).copied().unwrap_or(0);
        self.store_offsets(offset_checkpoint::HIGH_WATERMARK, offset_of)?;
        self.note_high_watermarks(current);
        Ok(())
    }

    /// Corrects the file after logs were truncated or deleted, before new records receive the same offsets.
    pub(crate) fn lower_high_watermarks(&self) -> Result<(), StorageError> {
        if !self.has_stored_high_watermarks() {
            return Ok(());
        }
        self.store_high_watermarks_if(|stored, current| {
            stored.iter().any(|(partition, offset)| current.get(partition) < Some(offset))
        })
    }

    fn has_stored_high_watermarks(&self) -> bool {
        // Another thread may be writing the first offsets.
        let _guard = self.storing_high_watermarks.lock();
        !self.stored_high_watermarks.load().is_empty()
    }
}
