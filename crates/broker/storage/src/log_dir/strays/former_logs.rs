//! Erases records outside the open logs: in deleted logs, stray directories, saved batches and key snapshots.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use host::{DirEntry, HashSet, OpenMode};
use protocol::Uuid;
use protocol::records::ErasedRecords;

use super::salvage::Salvage;
use crate::error::StorageError;
use crate::files::{names, partition_metadata};
use crate::log_dir::LogDir;
use crate::log_dir::partitions::delete;

/// A directory that is named after a partition of the topic.
struct TopicDir {
    name: String,
    partition: i32,
    is_open: bool,
}

impl LogDir {
    /// Removes the deleted logs of a topic, and erases records in its stray directories and saved batches. Also deletes
    /// undecodable bytes that could contain the records. `erased` has the records of each partition. Returns all stray
    /// directories with the topic's name, because those of an earlier topic can have the same person's data.
    /// Blocks on disk I/O.
    ///
    /// Erase the open logs first, because they can become strays at any time.
    ///
    /// # Errors
    /// `FormerLog` if a directory can still contain a record, for example that of an unopened log. The other
    /// directories are erased anyway. Also a refusal or a disk error. The next call continues the work.
    pub fn erase_in_former_logs(
        &self,
        topic: &str,
        topic_id: Uuid,
        erased: &BTreeMap<i32, ErasedRecords>,
    ) -> Result<Vec<PathBuf>, StorageError> {
        let _alone = self.erasing_former_logs.lock();
        let mut strays = Vec::new();
        let mut outcome = Ok(());
        for found in self.topic_dirs(topic)? {
            let dir = self.path().join(&found.name);
            let done = if names::is_deleted_dir(&found.name) {
                self.remove_deleted(&dir, delete::is_note(&found.name))
            } else {
                self.may_have_id(&dir, topic_id).and_then(|is_of_topic| {
                    if delete::is_stray(&found.name) {
                        strays.push(dir.clone());
                    }
                    if is_of_topic {
                        self.erase_key_snapshot(&dir, topic_id)?;
                    }
                    match erased.get(&found.partition) {
                        Some(erased) if is_of_topic => self.erase_in_dir(&dir, &found, erased),
                        _ => Ok(()),
                    }
                })
            };
            outcome =
                outcome.and(done.map_err(|error| StorageError::FormerLog { dir, reason: error.to_string().into() }));
        }
        outcome.map(|()| strays)
    }

    /// Lists the directories of a topic. The deleted ones are first, because a rewrite can need their space.
    fn topic_dirs(&self, topic: &str) -> Result<Vec<TopicDir>, StorageError> {
        // A listing can miss a directory during its rename.
        // And an incomplete stray or copy has the name of a deleted log.
        let creating = (self.creating_stray.write(), self.creating_copy.lock());
        let mut deletions = self.deletions.lock();
        self.check_online()?;
        self.try_to_finish_deletions(&mut deletions)?;
        let logs = self.context.all_logs();
        let unopened = self.context.unopened.read();
        let entries = self.context.host.disk.list(self.path());
        drop((unopened, deletions, creating));

        // A power failure must not undo a rename or a removal that the listing shows.
        let entries = self.context.host.disk.sync_dir(self.path()).and(entries);
        let entries = entries.map_err(|source| StorageError::io(self.path(), source))?;

        let open: HashSet<&Path> = logs.iter().filter(|log| !log.is_deleted()).map(|log| log.dir()).collect();
        let of_topic = |DirEntry { name, is_dir, .. }| {
            if !is_dir {
                return None;
            }
            let partition = delete::partition_of(topic, &name)?;
            Some(TopicDir { is_open: open.contains(&*self.path().join(&name)), name, partition })
        };
        let mut dirs: Vec<_> = entries.into_iter().filter_map(of_topic).collect();
        dirs.sort_by_key(|dir| (!names::is_deleted_dir(&dir.name), dir.name.clone()));
        Ok(dirs)
    }

    /// Returns whether the topic id of a directory is this one or unknown.
    /// A flipped bit in the id is one of the causes of strays.
    fn may_have_id(&self, dir: &Path, topic_id: Uuid) -> io::Result<bool> {
        match partition_metadata::load(&*self.context.host.disk, &dir.join(partition_metadata::NAME)) {
            Ok(Some(stored)) => Ok(partition_metadata::differing_bytes(stored, topic_id) <= 1),
            Err(error) if error.disk_error().is_some() => Err(io::Error::other(error)),
            _ => Ok(true),
        }
    }

    /// Removes a deleted log for good. The note of a deletion only loses its files.
    fn remove_deleted(&self, dir: &Path, is_note: bool) -> io::Result<()> {
        let disk = &*self.context.host.disk;
        // The thread for removals can be faster.
        let unless_gone = |path: &Path, removed: io::Result<()>| match removed {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !disk.exists(path) => Ok(()),
            removed => removed,
        };

        if !is_note {
            unless_gone(dir, disk.remove_dir_all(dir))?;
            return disk.sync_dir(self.path());
        }
        for path in disk.list(dir)?.iter().map(|file| dir.join(&file.name)) {
            unless_gone(&path, disk.remove_file(&path))?;
        }
        disk.sync_dir(dir)
    }

    fn erase_in_dir(&self, dir: &Path, found: &TopicDir, erased: &ErasedRecords) -> io::Result<()> {
        if !found.is_open && !delete::is_stray(&found.name) {
            return Err(io::Error::other("this log is not open, and the broker's log has the cause"));
        }

        let disk = &*self.context.host.disk;
        let files = disk.list(dir)?;
        // A full disk can keep saved batches in the directory of their log.
        let part = if found.is_open { names::SAVED } else { names::LOG };
        let (unfinished, complete): (Vec<_>, Vec<_>) = files
            .iter()
            .filter(|file| file.name.contains(part))
            .partition(|file| file.name.ends_with(names::TEMPORARY));
        for file in &unfinished {
            disk.remove_file(&dir.join(&file.name))?;
        }

        let mut bases = Vec::from_iter(files.iter().filter_map(|file| names::offset_in(&file.name, names::LOG)));
        bases.sort_unstable();
        for file in complete.into_iter().filter(|file| may_contain(&file.name, &bases, erased)) {
            if Salvage::open(disk, &dir.join(&file.name), erased)?.changes_file()? {
                self.rewrite(dir, file, &files, erased)?;
            }
        }
        disk.sync_dir(dir)
    }

    /// Replaces a file with a filtered copy. The file itself must not change, because it can be a second name of a
    /// segment.
    fn rewrite(&self, dir: &Path, file: &DirEntry, files: &[DirEntry], erased: &ErasedRecords) -> io::Result<()> {
        let disk = &*self.context.host.disk;
        let path = dir.join(&file.name);
        let temporary = dir.join(format!("{}{}", file.name, names::TEMPORARY));
        self.check_room_for_copy(&path, file.len).map_err(io::Error::other)?;
        let replace = || {
            let copy = disk.open(&temporary, OpenMode::ReadWrite)?;
            let undecodable_bytes = Salvage::open(disk, &path, erased)?.copy_to(&*copy)?;
            copy.sync_data()?;

            let indexes = files.iter().filter(|it| is_index_of(&file.name, &it.name)).map(|it| dir.join(&it.name));
            for index in indexes {
                if disk.exists(&index) {
                    disk.remove_file(&index)?;
                }
            }

            // The indexes must be gone for good before the rename, because their positions do not fit the copy.
            disk.sync_dir(dir)?;
            disk.rename(&temporary, &path)?;
            tracing::info!(path = %path.display(), undecodable_bytes, "removed erased records and undecodable bytes from a file");
            Ok(())
        };
        replace().inspect_err(|_| drop(disk.remove_file(&temporary)))
    }
}

/// Returns whether a file can contain an erased record.
/// Only the sorted `bases` of the segments limit the offsets of a file.
fn may_contain(name: &str, bases: &[i64], erased: &ErasedRecords) -> bool {
    let Some(base) = names::offset_in(name, names::LOG) else { return true };
    let next = bases.get(bases.partition_point(|other| *other <= base));
    erased.overlaps(base..next.copied().unwrap_or(i64::MAX))
}

/// Returns whether a rewrite of `log` outdates the file `name`.
/// A broker needs none of these files to open the log again.
fn is_index_of(log: &str, name: &str) -> bool {
    let suffix = log.split_once(names::LOG).and_then(|(base, _)| name.strip_prefix(base)).unwrap_or_default();
    let outdated = [names::OFFSET_INDEX, names::TIME_INDEX, names::INDEX_CHECKSUM];
    !log.ends_with(names::SAVED) && outdated.iter().any(|outdated| suffix.starts_with(outdated))
}
