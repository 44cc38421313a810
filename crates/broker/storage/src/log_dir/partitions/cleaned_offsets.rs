//! The cleaner's access to the ends of the cleaned parts of the logs.

use protocol::TopicPartition;

use crate::context::Offsets;
use crate::error::StorageError;
use crate::files::{offset_checkpoint, remove_if_there};
use crate::log::{Log, LogVersion};
use crate::log_dir::LogDir;

impl LogDir {
    /// Assigns the loaded offsets to the opened logs. Removes those of logs whose deletion a crash has interrupted.
    pub(crate) fn note_cleaned_offsets(&self, stored: &Offsets) -> Result<(), StorageError> {
        let of_log = |(partition, offset): (&TopicPartition, &i64)| Some((self.log(partition)?.id().clone(), *offset));
        let mut offsets = self.context.cleaned_offsets.lock();
        *offsets = stored.iter().filter_map(of_log).collect();
        if offsets.len() == stored.len() {
            return Ok(());
        }

        match self.context.store_cleaned_offsets(&offsets) {
            // With the old file, a new log of the same name would count as cleaned.
            // Without a file, all logs count as dirty.
            Err(error) if error.is_disk_full() => {
                let path = self.path().join(offset_checkpoint::CLEANER);
                remove_if_there(&*self.context.host.disk, &path)?;
                Ok(())
            }
            stored => stored,
        }
    }

    /// Returns the end of the cleaned part of a log, exclusive.
    pub(crate) fn cleaned_offset(&self, log: &Log) -> Option<i64> {
        self.context.cleaned_offset(log.id())
    }

    /// Stores the end of the cleaned part of a log. Returns `false` instead if it was truncated since `version`.
    pub(crate) fn set_cleaned_offset(&self, log: &Log, offset: i64, version: LogVersion) -> Result<bool, StorageError> {
        let mut offsets = self.context.cleaned_offsets.lock();
        if log.segments().is_truncated_since(version) {
            return Ok(false);
        }

        offsets.insert(log.id().clone(), offset);
        self.context.store_without_deleted(&mut offsets)?;
        Ok(true)
    }
}
