//! Future replicas: logs that are copied here from another log directory and replace the original when they are
//! complete (KIP-113).
//!
//! The directory of a copy is named `TOPIC-P.<32 hexadecimal digits>-future`. The journal identifies the copy by its
//! partition, like any other log, because a log directory never contains both a partition and its copy.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use protocol::TopicPartition;

use super::delete::unique_name;
use crate::error::StorageError;
use crate::files::{TopicIdPartition, names, partition_metadata, set_marker};
use crate::log::{Log, LogConfig, LogFiles, Replay};
use crate::log_dir::LogDir;

/// Suffix of the directory of a copy.
const FUTURE: &str = "-future";

impl LogDir {
    /// Returns the copy of a partition's log.
    pub fn future_log(&self, partition: &TopicPartition) -> Option<Arc<Log>> {
        self.context.futures.read().get(partition).cloned()
    }

    /// Returns all copies, in no particular order.
    pub fn future_logs(&self) -> Vec<Arc<Log>> {
        self.context.futures.read().values().cloned().collect()
    }

    /// Creates an empty copy that starts at an offset, unless the log has a copy. When this returns, a crash no longer
    /// loses the copy. Blocks on disk I/O.
    ///
    /// # Errors
    /// `OtherCase`, a refusal or a disk error, also if a full disk keeps an earlier deletion from finishing. The
    /// directory lists no new copy.
    pub fn create_future_log(
        &self,
        id: &TopicIdPartition,
        config: LogConfig,
        start_offset: i64,
    ) -> Result<Arc<Log>, StorageError> {
        self.check_online()?;
        // At the end, the copy needs the name of a log that is left here.
        if self.is_unopened(&id.topic_partition()) {
            self.rename_strays(&[id.topic_partition()])?;
        }

        let _creating = self.creating_copy.lock();
        if let Some(copy) = self.future_log(&id.topic_partition()).filter(|copy| copy.id() == id) {
            return Ok(copy);
        }
        self.finish_deletions(&mut self.deletions.lock())?;

        let mut bits = [0; 16];
        self.context.host.random.fill(&mut bits);
        // The name must be complete, because recovery reads the partition from it.
        let name = format!("{}.{:032x}{FUTURE}", id.dir_name(), u128::from_be_bytes(bits));
        let dir = self.context.dir.join(name);
        let unfinished = self.make_unfinished_copy(&dir, &bits, id)?;
        let log = Log::create(self.context.clone(), id.clone(), dir, config, start_offset);

        // The journal may still hold the deletion of an earlier log of this partition. Recovery would apply it to a
        // directory that already has its final name.
        log.journal_creation()?;

        let disk = &*self.context.host.disk;
        let renamed = disk.rename(&unfinished, log.dir()).and_then(|()| disk.sync_dir(&self.context.dir));
        renamed.map_err(|source| StorageError::io(log.dir(), source))?;
        self.context.futures.write().insert(id.topic_partition(), log.clone());
        Ok(log)
    }

    /// Creates the directory of a copy, with the topic id, under a name that the next start removes. Flushes it.
    fn make_unfinished_copy(
        &self,
        dir: &Path,
        bits: &[u8; 16],
        id: &TopicIdPartition,
    ) -> Result<PathBuf, StorageError> {
        let unfinished = unique_name(dir, bits, names::DELETED_DIR);
        self.make_dir(&unfinished, id)?;
        let disk = &*self.context.host.disk;
        partition_metadata::store(disk, &unfinished.join(partition_metadata::NAME), id.topic_id)?;
        // Flush the removal of an earlier copy's directory.
        // Otherwise the next journal entry could bring that copy back after a crash.
        disk.sync_dir(&self.context.dir).map_err(|source| StorageError::io(&self.context.dir, source))?;
        Ok(unfinished)
    }

    /// Returns whether the copy of a partition's log is [marked](LogDir::mark_future_log) as finished.
    pub fn is_future_log_finished(&self, partition: &TopicPartition) -> bool {
        let is_marked = |copy: Arc<Log>| self.context.host.disk.exists(&copy.dir().join(names::FINISHED_COPY));
        self.future_log(partition).is_some_and(is_marked)
    }

    /// Stores whether a copy has flushed all records of its frozen original. If the original is lost, nothing else
    /// shows that. Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error.
    pub fn mark_future_log(&self, copy: &Log, is_finished: bool) -> Result<(), StorageError> {
        let disk = copy.segments().partition_dir().disk();
        Ok(set_marker(disk, &copy.dir().join(names::FINISHED_COPY), is_finished)?)
    }

    /// Deletes a copy, and returns whether it existed. A crash does not bring it back. Works on a full disk.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`delete_logs`](LogDir::delete_logs).
    pub fn delete_future_log(&self, partition: &TopicPartition) -> Result<bool, StorageError> {
        // Most calls find no copy, and must not wait for the disk.
        let has_copy = self.future_log(partition).is_some();
        let _alone = if has_copy { Some(self.creating_copy.lock()) } else { None };
        let Some(log) = self.future_log(partition) else { return Ok(false) };

        self.delete_from(&self.context.futures, &[log], |_| Duration::ZERO)?;
        Ok(true)
    }

    /// Replaces the log of a partition with its complete copy. Returns `None` if there is no copy. The new directory
    /// name is on disk when this returns. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`checkpoint`](LogDir::checkpoint), or a disk error. The copy rejects appends from then on. Its
    /// directory can already have the final name, so that the next start takes it for the log.
    pub fn promote_future_log(&self, partition: &TopicPartition) -> Result<Option<Arc<Log>>, StorageError> {
        let Some(future) = self.future_log(partition) else { return Ok(None) };

        future.close();
        // After this, all records are in the segments, as after a clean shutdown.
        self.checkpoint()?;
        future.finish()?;

        let creating = self.deletions.lock();
        let log = self.rename_and_open(&future)?;
        log.take_producers_of(&future);
        let mut logs = self.context.logs.write();
        logs.insert(partition.clone(), log.clone());
        self.context.futures.write().remove(partition);
        drop((logs, creating));

        self.context.store_recovery_points()?;
        Ok(Some(log))
    }

    fn rename_and_open(&self, future: &Arc<Log>) -> Result<Arc<Log>, StorageError> {
        let disk = &*self.context.host.disk;
        let dir = self.context.dir.join(future.id().dir_name());
        future.delete(|| disk.rename(future.dir(), &dir).map_err(|source| StorageError::io(&dir, source)))?;
        disk.sync_dir(&self.context.dir).map_err(|source| StorageError::io(&self.context.dir, source))?;
        // The mark means nothing in a log, so it may stay.
        let _ = disk.remove_file(&dir.join(names::FINISHED_COPY));
        self.open_again(future, future.id().clone(), dir)
    }

    /// Opens the files of a finished log.
    pub(crate) fn open_again(
        &self,
        finished: &Log,
        id: TopicIdPartition,
        dir: PathBuf,
    ) -> Result<Arc<Log>, StorageError> {
        let recovery_point = finished.log_end_offset();
        let log_start = finished.local_log_start_offset();
        let entries = self.context.host.disk.list(&dir).map_err(|source| StorageError::io(&dir, source))?;
        let files = LogFiles {
            was_compacted: finished.config().compacted,
            id,
            dir,
            entries,
            recovery_point,
            has_lost_recovery_point: false,
            log_start,
            knows_log_start: false,
            clean: true,
            crashed_ms: None,
            replay: Replay::default(),
        };
        let config = (*finished.config()).clone();
        let (log, _) = Log::open(self.context.clone(), config, files)?;
        Ok(log)
    }
}

/// Returns the partition name in the directory name of a copy, or `None` for other directories.
pub(crate) fn copied_partition(name: &str) -> Option<&str> {
    let (partition, unique) = name.strip_suffix(FUTURE)?.rsplit_once('.')?;
    let is_unique = unique.len() == 32 && unique.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_unique.then_some(partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_name_identifies_a_copy() {
        let unique = "0123456789abcdef0123456789abcdef";
        assert_eq!(copied_partition(&format!("a.b-7.{unique}-future")), Some("a.b-7"));
        for other in [
            format!("a-7.{unique}-delete"),
            format!("a-7.{unique}"),
            "a-7-future".to_owned(),
            "a-7.x-future".to_owned(),
        ] {
            assert_eq!(copied_partition(&other), None, "{other}");
        }
    }
}
