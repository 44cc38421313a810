//! Deletion of logs.
//!
//! A deletion is unfinished while the journal or a checkpoint file describes the log as if it existed. A full disk can
//! keep it in that state. The directory then creates no log, because a start would mix the new log with the old one.
//!
//! If the journal cannot store a deletion, the log's directory becomes its *note*: the broker renames it after the
//! topic id, and keeps it without its files. That rarely needs disk space.
//! A start ignores the journal entries of a log that has a note.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol::TopicPartition;

use super::futures::copied_partition;
use crate::error::StorageError;
use crate::files::{TopicIdPartition, names};
use crate::journal::{EntryKind, Lsn};
use crate::log::Log;
use crate::log_dir::LogDir;
use crate::log_dir::lifecycle::open::Logs;

/// The longest directory name in bytes.
const NAME_BYTES_MAX: usize = 255;

/// The remaining work of deletions.
#[derive(Default)]
pub(crate) struct UnfinishedDeletions {
    /// The checkpoint files can still describe a deleted log. Without this, no other work remains.
    has_outdated_checkpoints: bool,
    /// The logs whose deletion is not in the journal.
    pub(crate) unjournaled: Vec<Arc<Log>>,
    pub(crate) notes: Vec<PathBuf>,
    /// The directories that could not be renamed. A longer name can need disk space.
    unrenamed: Vec<PathBuf>,
}

impl UnfinishedDeletions {
    /// Notes that a log is gone. The caller adds the work that remains besides the checkpoint files.
    pub(crate) fn begin(&mut self) -> &mut UnfinishedDeletions {
        self.has_outdated_checkpoints = true;
        self
    }
}

impl LogDir {
    /// Deletes a log, and returns whether it existed. A crash does not bring it back. Its directory is renamed, and
    /// removed after `file.delete.delay.ms`. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`delete_logs`](LogDir::delete_logs).
    pub fn delete_log(&self, partition: &TopicPartition) -> Result<bool, StorageError> {
        Ok(self.delete_logs(std::slice::from_ref(partition))? == 1)
    }

    /// Deletes several logs with a single flush, and returns how many existed.
    ///
    /// # Errors
    /// - `Offline` or `Closed` if the journal has stopped. Logs that remain in the directory reject appends.
    /// - A disk error if a directory cannot be renamed, or a checkpoint file cannot be written. The next deletion,
    ///   creation or retention continues the work. A full disk causes an error only if it prevents a rename.
    pub fn delete_logs(&self, partitions: &[TopicPartition]) -> Result<usize, StorageError> {
        self.remove_unopened(partitions, |dir| self.rename_and_remove(dir, Duration::ZERO))?;
        let deleted: Vec<Arc<Log>> = partitions.iter().filter_map(|partition| self.log(partition)).collect();
        let delay = |log: &Log| Duration::from_millis(u64::try_from(log.config().file_delete_delay_ms).unwrap_or(0));
        self.delete_from(&self.context.logs, &deleted, delay)?;
        Ok(deleted.len())
    }

    /// Deletes some of the logs or of the copies. Their files stay for the `delay`, unless the disk is full.
    pub(super) fn delete_from(
        &self,
        logs: &Logs,
        deleted: &[Arc<Log>],
        delay: fn(&Log) -> Duration,
    ) -> Result<(), StorageError> {
        if deleted.is_empty() {
            return Ok(());
        }

        let mut deletions = self.deletions.lock();
        let is_journaled = match self.log_deletions(deleted) {
            Ok(()) => true,
            Err(StorageError::Failing(_)) => false,
            Err(error) => return Err(error),
        };

        let unfinished = deletions.begin();
        let mut outcome = Ok(());
        for log in deleted {
            if !is_journaled {
                unfinished.unjournaled.push(log.clone());
            }
            let renamed = log.delete(|| {
                if is_journaled {
                    self.rename_and_remove(log.dir(), delay(log))
                } else {
                    self.rename_to_note(log, unfinished)
                }
            });
            // Checkpoints must store the recovery point as long as a crash can bring the log back.
            logs.write().remove(&log.id().topic_partition());
            if renamed.is_err() {
                unfinished.unrenamed.push(log.dir().to_owned());
            }
            outcome = outcome.and(renamed);
        }
        outcome?;

        self.try_to_finish_deletions(&mut deletions)
    }

    fn rename_to_note(&self, log: &Arc<Log>, unfinished: &mut UnfinishedDeletions) -> Result<(), StorageError> {
        let disk = &*self.context.host.disk;
        let note = self.note_of(log.id());
        tracing::warn!(log = %log.id(), "the disk is full: the broker deletes a log without a journal entry");
        disk.rename(log.dir(), &note).map_err(|source| StorageError::io(log.dir(), source))?;
        unfinished.notes.push(note.clone());
        self.empty_note(&note)
    }

    /// Returns the path that the note of a log's deletion has.
    pub(crate) fn note_of(&self, id: &TopicIdPartition) -> PathBuf {
        unique_name(&self.context.dir.join(id.dir_name()), &id.topic_id.0, names::PENDING_DELETION_DIR)
    }

    /// Flushes the name of a note, and then frees the space of its files.
    pub(crate) fn empty_note(&self, note: &Path) -> Result<(), StorageError> {
        let disk = &*self.context.host.disk;
        let files = disk.sync_dir(&self.context.dir).and_then(|()| disk.list(note));
        let files = files.map_err(|source| StorageError::io(note, source))?;
        self.context.remove_after(files.iter().map(|file| note.join(&file.name)).collect(), Duration::ZERO);
        Ok(())
    }

    /// Stores the unfinished deletions in the journal and in the checkpoint files, and removes their notes.
    /// Fails on a full disk.
    pub(crate) fn finish_deletions(&self, unfinished: &mut UnfinishedDeletions) -> Result<(), StorageError> {
        if !unfinished.has_outdated_checkpoints {
            return Ok(());
        }

        self.check_online()?;
        self.log_deletions(&unfinished.unjournaled)?;
        unfinished.unjournaled.clear();

        for dir in unfinished.unrenamed.iter().filter(|dir| self.context.host.disk.exists(dir)) {
            self.rename_and_remove(dir, Duration::ZERO)?;
        }

        self.context.store_recovery_points()?;
        self.context.lower_high_watermarks()?;
        self.context.remove_deleted_cleaned_offsets()?;
        // The notes go last. Until the journal has the deletions, only they keep a start from replaying these logs.
        self.remove_notes(&unfinished.notes)?;
        *unfinished = UnfinishedDeletions::default();
        Ok(())
    }

    /// Does the same, but leaves the work for later if the disk is full.
    pub(crate) fn try_to_finish_deletions(&self, unfinished: &mut UnfinishedDeletions) -> Result<(), StorageError> {
        match self.finish_deletions(unfinished) {
            Err(error) if error.is_disk_full() || matches!(error, StorageError::Failing(_)) => Ok(()),
            finished => finished,
        }
    }

    /// Removes notes for good. After a power failure, they would hide the journal entries of new logs.
    pub(crate) fn remove_notes(&self, notes: &[PathBuf]) -> Result<(), StorageError> {
        let disk = &*self.context.host.disk;
        for note in notes.iter().filter(|note| disk.exists(note)) {
            disk.remove_dir_all(note).map_err(|source| StorageError::io(note, source))?;
        }
        if !notes.is_empty() {
            disk.sync_dir(&self.context.dir).map_err(|source| StorageError::io(&self.context.dir, source))?;
        }
        Ok(())
    }

    /// Writes the deletions to the journal and waits for the flush.
    fn log_deletions(&self, deleted: &[Arc<Log>]) -> Result<(), StorageError> {
        if deleted.is_empty() {
            return Ok(());
        }

        for log in deleted {
            log.begin_deletion();
        }

        let mut last = Lsn(0);
        for log in deleted {
            last = last.max(self.context.journal.submit(log.entry(EntryKind::Delete, 0))?);
        }
        self.context.last_deletion.fetch_max(last.0, Ordering::AcqRel);
        self.context.journal.wait_durable(last)
    }

    /// Renames the directories of stray partitions, which the cluster metadata does not know, as Kafka does. Deletes no
    /// records. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`checkpoint`](LogDir::checkpoint), before any log changes. If a rename fails, its log
    /// rejects reads and appends. It stays listed until another call succeeds, so that no new log takes its directory.
    pub fn rename_strays(&self, partitions: &[TopicPartition]) -> Result<(), StorageError> {
        if partitions.is_empty() {
            return Ok(());
        }

        // After the checkpoint, all records are in the segments, and the journal no longer holds any of these logs.
        self.checkpoint()?;
        let mut deletions = self.deletions.lock();
        // If a later rename fails, the checkpoint files must still lose the offsets of the renamed logs.
        let unfinished = deletions.begin();

        for log in partitions.iter().filter_map(|partition| self.log(partition)) {
            log.close();
            log.delete(|| self.rename_stray(log.dir()))?;
            self.context.logs.write().remove(&log.id().topic_partition());
        }

        self.remove_unopened(partitions, |dir| self.rename_stray(dir))?;
        self.finish_deletions(unfinished)
    }

    /// Renames the directory of a stray partition.
    pub(super) fn rename_stray(&self, dir: &Path) -> Result<(), StorageError> {
        let stray = self.rename(dir, names::STRAY_DIR)?;
        self.context.work.name_added();
        tracing::warn!(
            dir = %stray.display(),
            "renamed a stray partition directory, which is unreadable or has an unknown topic id. If partition.metadata is \
             damaged and no other replica has the records: stop the broker, delete that file, and rename the directory back in place \
             of the new one"
        );
        Ok(())
    }

    /// Renames the directory of the metadata log, so that the node copies the log again.
    pub(crate) fn set_metadata_log_aside(&self, dir: &Path) -> Result<(), StorageError> {
        let stray = self.rename(dir, names::STRAY_DIR)?;
        self.context.work.name_added();
        tracing::warn!(dir = %stray.display(), "set the metadata log aside. Delete this directory when the node works again");
        Ok(())
    }

    /// Renames a directory and schedules its removal.
    pub(crate) fn rename_and_remove(&self, dir: &Path, delay: Duration) -> Result<(), StorageError> {
        let target = self.rename(dir, names::DELETED_DIR)?;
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

/// Returns `TOPIC-P.<32 hexadecimal digits>` and the suffix. Truncates the topic if the name is too long.
pub(crate) fn unique_name(dir: &Path, bits: &[u8; 16], suffix: &str) -> PathBuf {
    let name = dir.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    // A copy that is deleted already has such a name.
    let name = copied_partition(&name).map_or_else(|| name.clone(), str::to_owned);
    let tail = format!(".{:032x}{suffix}", u128::from_be_bytes(*bits));
    let (topic, partition) = name.rsplit_once('-').unwrap_or((&name, "0"));
    // Topic names are ASCII.
    let room = NAME_BYTES_MAX - tail.len() - partition.len() - 1;
    dir.with_file_name(format!("{}-{partition}{tail}", &topic[..topic.len().min(room)]))
}

/// Returns the partition number if a directory is named after this topic, with or without a [unique](unique_name)
/// ending.
pub(crate) fn partition_of(topic: &str, name: &str) -> Option<i32> {
    let is_unique = names::is_deleted_dir(name) || is_stray(name) || copied_partition(name).is_some();
    let (named, number) = names::partition_in(if is_unique { name.rsplit_once('.')?.0 } else { name })?;
    let may_be_truncated = is_unique && name.len() == NAME_BYTES_MAX;
    (named == topic || (may_be_truncated && topic.starts_with(named))).then_some(number)
}

/// Returns the partition of the note of a deletion.
pub(crate) fn noted_partition(name: &str) -> Option<TopicPartition> {
    let (topic, number) = names::partition_in(name.strip_suffix(names::PENDING_DELETION_DIR)?.rsplit_once('.')?.0)?;
    Some(TopicPartition::new(topic, number))
}

/// Returns whether the directory is the note of a deletion.
pub(crate) fn is_note(name: &str) -> bool {
    name.ends_with(names::PENDING_DELETION_DIR)
}

/// Returns whether the directory belongs to a stray partition.
pub(crate) fn is_stray(name: &str) -> bool {
    name.ends_with(names::STRAY_DIR)
}

#[cfg(test)]
mod tests {
    use host::sim::{ManualClock, SeededRandom, SimDisk};
    use host::{Disk, Host, OpenMode};
    use protocol::Uuid;

    use super::*;

    #[test]
    fn the_directory_name_of_a_deleted_log_is_not_too_long() {
        let name = |topic: &str| {
            let dir = Path::new("/data").join(format!("{topic}-11"));
            unique_name(&dir, &[0xab; 16], names::DELETED_DIR).file_name().unwrap().to_str().unwrap().to_owned()
        };
        assert_eq!(name("a-b"), "a-b-11.abababababababababababababababab-delete");
        assert!(names::is_deleted_dir(&name("a-b")));
        let long = name(&"x".repeat(249));
        assert_eq!(long.len(), 255);
        assert!(long.contains("x-11."));
    }

    #[sim::test]
    fn a_deleted_log_cannot_change_the_directory_of_a_new_log() {
        let disk = Arc::new(SimDisk::new());
        let clock = Arc::new(ManualClock::new(0));
        let host = Host { disk: disk.clone(), clock, random: Arc::new(SeededRandom::new(1)) };
        let (dir, _) = LogDir::open(host, Path::new("/data"), Default::default()).unwrap();
        let create = |id: u8| dir.create_log(&TopicIdPartition::new("t", Uuid([id; 16]), 0), Default::default());
        let old = create(7).unwrap();
        dir.delete_log(&old.id().topic_partition()).unwrap();
        let new = create(8).unwrap();

        let path = new.dir().join(names::of_offset(5, names::PRODUCER_SNAPSHOT));
        let old_disk = old.segments().partition_dir().disk();
        assert!(old_disk.open(&path, OpenMode::ReadWrite).is_err());
        new.segments().partition_dir().disk().open(&path, OpenMode::ReadWrite).unwrap();
        assert!(old_disk.remove_file(&path).is_err());
        assert!(disk.exists(&path));
    }
}
