//! Deletion of logs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::LogDir;
use super::futures::copied_partition;
use crate::journal::{Entry, EntryKind, Lsn};
use crate::log::Log;
use crate::{StorageError, TopicPartition};

/// The longest directory name in bytes.
const NAME_BYTES_MAX: usize = 255;
/// Suffix of a directory that will be removed.
pub(super) const DELETED: &str = "-delete";
/// Suffix of a stray partition directory. The broker never removes it.
pub(super) const STRAY: &str = "-stray";

impl LogDir {
    /// Deletes a log, and returns whether it existed. A crash does not bring it back. Its directory is renamed, and removed after
    /// `file.delete.delay.ms`. Blocks on disk I/O.
    pub fn delete_log(&self, partition: &TopicPartition) -> Result<bool, StorageError> {
        Ok(self.delete_logs(std::slice::from_ref(partition))? == 1)
    }

    /// Deletes several logs with a single flush, and returns how many existed.
    pub fn delete_logs(&self, partitions: &[TopicPartition]) -> Result<usize, StorageError> {
        self.delete_unopened(partitions)?;
        let deleted: Vec<Arc<Log>> = partitions.iter().filter_map(|partition| self.log(partition)).collect();
        self.try_to_log_deletions(&deleted)?;
        for log in &deleted {
            self.context.logs.write().remove(&log.id().topic_partition());
            let delay_ms = u64::try_from(log.config().file_delete_delay_ms).unwrap_or(0);
            log.delete(|| self.rename_and_remove(log.dir(), Duration::from_millis(delay_ms)))?;
        }
        if !deleted.is_empty() {
            // New logs of the same names must not start with the old offsets.
            self.context.store_recovery_points()?;
            self.context.lower_high_watermarks()?;
            self.context.remove_deleted_cleaned_offsets()?;
        }
        Ok(deleted.len())
    }

    /// Writes the deletions to the journal, unless the disk is full: deleting the logs frees space.
    pub(super) fn try_to_log_deletions(&self, deleted: &[Arc<Log>]) -> Result<(), StorageError> {
        match self.log_deletions(deleted) {
            // After a crash, `create_missing_logs` recognizes these logs.
            Err(error @ StorageError::Failing(_)) => {
                tracing::warn!(%error, "the disk is full: logs are deleted without a journal entry");
                Ok(())
            }
            logged => logged,
        }
    }

    /// Writes the deletions to the journal and waits for the flush.
    fn log_deletions(&self, deleted: &[Arc<Log>]) -> Result<(), StorageError> {
        let mut last = Lsn(0);
        deleted.iter().for_each(|log| log.begin_deletion());
        for log in deleted {
            last = last.max(self.context.journal.submit(deletion(log))?);
        }
        self.context.last_deletion.fetch_max(last.0, Ordering::AcqRel);
        self.context.journal.wait_durable(last)
    }

    /// Renames the directories of stray partitions, which the cluster metadata does not know, as Kafka does. Deletes no records. Blocks on
    /// disk I/O.
    pub fn rename_strays(&self, partitions: &[TopicPartition]) -> Result<(), StorageError> {
        if partitions.is_empty() {
            return Ok(());
        }
        // After the checkpoint, all records are in the segments, and the journal no longer holds any of these logs.
        self.checkpoint()?;
        for log in partitions.iter().filter_map(|partition| self.log(partition)) {
            log.close();
            self.context.logs.write().remove(&log.id().topic_partition());
            log.delete(|| self.rename_stray(log.dir()))?;
        }
        self.context.store_recovery_points()?;
        self.context.lower_high_watermarks()?;
        self.context.remove_deleted_cleaned_offsets()
    }

    /// Renames the directory of a stray partition.
    pub(super) fn rename_stray(&self, dir: &Path) -> Result<(), StorageError> {
        let stray = self.rename(dir, STRAY)?;
        self.context.work.name_added();
        tracing::warn!(
            dir = %stray.display(),
            "renamed a stray partition directory, whose topic id the cluster metadata does not know. If partition.metadata is \
             damaged: stop the broker, delete that file, and rename the directory back in place of the new one"
        );
        Ok(())
    }

    /// Renames a directory and schedules its removal.
    pub(super) fn rename_and_remove(&self, dir: &Path, delay: Duration) -> Result<(), StorageError> {
        let target = self.rename(dir, DELETED)?;
        self.context.work.name_added();
        self.context.remove_after(vec![target], delay);
        Ok(())
    }

    fn rename(&self, dir: &Path, suffix: &str) -> Result<PathBuf, StorageError> {
        let mut bits = [0; 16];
        self.context.host.random.fill(&mut bits);
        let target = unique_name(dir, &bits, suffix);
        let renamed = self.context.host.disk.rename(dir, &target);
        renamed.map_err(|source| StorageError::io(dir, source))?;
        Ok(target)
    }
}

pub(super) fn deletion(log: &Arc<Log>) -> Entry {
    entry(EntryKind::Delete, log)
}

/// Creates a journal entry that concerns a whole log.
pub(super) fn entry(kind: EntryKind, log: &Arc<Log>) -> Entry {
    Entry { kind, owner: log.clone(), offset: 0, end_offset: i64::MIN, leader_epoch: -1, records: Bytes::new() }
}

/// Returns `TOPIC-P.<32 hexadecimal digits>` and the suffix. Truncates the topic if the name is too long.
pub(super) fn unique_name(dir: &Path, bits: &[u8; 16], suffix: &str) -> PathBuf {
    let name = dir.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    // A copy that is deleted already has such a name.
    let name = copied_partition(&name).map_or_else(|| name.clone(), str::to_owned);
    let tail = format!(".{:032x}{suffix}", u128::from_be_bytes(*bits));
    let (topic, partition) = name.rsplit_once('-').unwrap_or((&name, "0"));
    // Topic names are ASCII.
    let room = NAME_BYTES_MAX - tail.len() - partition.len() - 1;
    dir.with_file_name(format!("{}-{partition}{tail}", &topic[..topic.len().min(room)]))
}

/// Returns whether the directory belongs to a deleted log.
pub(super) fn is_deleted(name: &str) -> bool {
    name.ends_with(DELETED)
}

/// Returns the partition name in the directory name of a deleted log.
pub(super) fn deleted_partition(name: &str) -> Option<&str> {
    Some(name.strip_suffix(DELETED)?.rsplit_once('.')?.0)
}

/// Returns whether the directory belongs to a stray partition.
pub(super) fn is_stray(name: &str) -> bool {
    name.ends_with(STRAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_name_of_a_deleted_log_is_not_too_long() {
        let name = |topic: &str| {
            let dir = Path::new("/data").join(format!("{topic}-11"));
            unique_name(&dir, &[0xab; 16], DELETED).file_name().unwrap().to_str().unwrap().to_owned()
        };
        assert_eq!(name("a-b"), "a-b-11.abababababababababababababababab-delete");
        assert!(is_deleted(&name("a-b")));
        let long = name(&"x".repeat(249));
        assert_eq!(long.len(), 255);
        assert!(long.contains("x-11."));
    }
}
