//! Moves the batches that recovery has saved to a stray directory, which neither Yeoul nor Apache Kafka removes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::DirEntry;

use crate::error::StorageError;
use crate::files::{names, partition_metadata};
use crate::log::Log;
use crate::log_dir::LogDir;
use crate::log_dir::partitions::delete::unique_name;

/// Returns whether recovery has saved batches in this file.
pub(crate) fn is_saved(entry: &DirEntry) -> bool {
    names::offset_in(&entry.name, names::SAVED).is_some()
}

impl LogDir {
    /// Moves the saved files of the logs in these directories. Returns the directories that then have the files.
    pub(crate) fn move_all_saved_files(&self, partition_dirs: &[PathBuf]) -> Result<Vec<PathBuf>, StorageError> {
        let mut saved_dirs = Vec::new();
        for log in self.context.all_logs() {
            if partition_dirs.iter().any(|dir| dir.as_path() == log.dir()) {
                saved_dirs.push(self.move_saved_files(&log)?);
            }
        }
        Ok(saved_dirs)
    }

    /// Moves the saved files of a log to a new stray directory, unless the disk is full.
    /// Returns the directory that has them.
    fn move_saved_files(&self, log: &Log) -> Result<PathBuf, StorageError> {
        let moved = match self.move_to_stray(log) {
            Err(error) if error.is_disk_full() && self.context.free_space_for_small_file() => self.move_to_stray(log),
            moved => moved,
        };
        match moved {
            Err(error) if error.is_disk_full() => {
                tracing::error!(
                    log = %log.id(), dir = %log.dir().display(), %error,
                    "recovery saved batches in .saved files, but the disk is too full to move them to a stray directory. The next \
                     start tries again. Copy the files before you delete or move this partition"
                );
                Ok(log.dir().to_owned())
            }
            moved => moved,
        }
    }

    fn move_to_stray(&self, log: &Log) -> Result<PathBuf, StorageError> {
        let disk = &*self.context.host.disk;
        let dir = log.dir();
        let stray = self.create_stray(log, |_| Ok(()))?;

        let move_files = || {
            for entry in disk.list(dir)?.iter().filter(|entry| is_saved(entry)) {
                disk.rename(&dir.join(&entry.name), &stray.join(&entry.name))?;
            }
            disk.sync_dir(&stray)?;
            disk.sync_dir(dir)
        };
        move_files().map_err(|source| StorageError::io(&stray, source))?;

        tracing::error!(
            log = %log.id(), dir = %stray.display(),
            "recovery truncated the log at a damaged or incomplete batch, and saved the rest in this directory. If the disk damaged \
             the log, the files can contain acknowledged records. To read their valid batches, run `yeoul dump-log --print-data-log --files FILE` \
             for each .saved file"
        );
        Ok(stray)
    }

    /// Fails with a full disk if a new file of this size would take more than half of the free space.
    pub(crate) fn check_room_for_copy(&self, path: &Path, size_bytes: u64) -> Result<(), StorageError> {
        if 2 * size_bytes > self.space()?.usable_bytes {
            return Err(StorageError::io(path, std::io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    }

    /// Creates a stray directory with the topic id of a log, which Apache Kafka expects, and with the files that `fill`
    /// stores in it. A start removes an incomplete directory.
    pub(crate) fn create_stray(
        &self,
        log: &Log,
        fill: impl FnOnce(&Path) -> Result<(), StorageError>,
    ) -> Result<PathBuf, StorageError> {
        let _creating = self.creating_stray.read();
        let disk = &*self.context.host.disk;
        let mut bits = [0; 16];
        self.context.host.random.fill(&mut bits);
        let [incomplete, stray] =
            [names::DELETED_DIR, names::STRAY_DIR].map(|suffix| unique_name(log.dir(), &bits, suffix));

        disk.create_dir_all(&incomplete).map_err(|source| StorageError::io(&incomplete, source))?;
        fill(&incomplete).inspect_err(|_| self.context.remove_after(vec![incomplete.clone()], Duration::ZERO))?;
        if !log.id().topic_id.is_zero() {
            partition_metadata::store(disk, &incomplete.join(partition_metadata::NAME), log.id().topic_id)?;
        }

        let renamed = disk.rename(&incomplete, &stray).and_then(|()| disk.sync_dir(&self.context.dir));
        renamed.map_err(|source| StorageError::io(&stray, source))?;
        Ok(stray)
    }
}
