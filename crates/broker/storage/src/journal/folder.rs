//! The location of the journal: the file `ring` in the folder `yeoul.journal` of a log directory.
//!
//! The folder also keeps Apache Kafka from starting while the newest records are only in the journal. Apache Kafka does
//! not start on a log directory that contains a folder which is not named like a partition.
//!
//! Apache Kafka writes to the metadata log before it checks the folders. To prevent that, the directory of the metadata
//! log contains a guard file. It has the suffix of a segment, but its name does not start with an offset. So Apache
//! Kafka fails with an error that quotes the name.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, OpenMode};

use super::scan::Unreadable;
use crate::files::names::{self, JOURNAL_DIR};

/// A folder in which unreleased builds could leave the journal.
const UNFINISHED: &str = "yeoul.journal.new";

/// Returns the path of the journal's file, whether or not it exists.
fn file_in(dir: &Path) -> PathBuf {
    dir.join(JOURNAL_DIR).join(names::JOURNAL_RING)
}

/// Finds the journal's file. Fails if an unreleased build has left it elsewhere, because a start would lose its
/// records.
pub(super) fn find(disk: &dyn Disk, dir: &Path) -> Result<Option<PathBuf>, Unreadable> {
    let path = file_in(dir);
    if disk.exists(&path) {
        return Ok(Some(path));
    }

    let is_unfinished = disk.exists(&dir.join(UNFINISHED).join(names::JOURNAL_RING));
    let is_plain_file = disk.list(dir)?.iter().any(|entry| entry.name == JOURNAL_DIR && !entry.is_dir);
    if is_unfinished || is_plain_file { Err(Unreadable::Unreleased) } else { Ok(None) }
}

/// Creates the folder, and returns the path for the new file in it.
pub(super) fn make(disk: &dyn Disk, dir: &Path) -> io::Result<PathBuf> {
    disk.create_dir_all(&dir.join(JOURNAL_DIR))?;
    Ok(file_in(dir))
}

/// Keeps Apache Kafka from opening the metadata log in this log directory until the journal is [removed](remove).
pub(crate) fn guard_metadata_log(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let metadata_dir = dir.join(names::METADATA_DIR);
    if !disk.exists(&metadata_dir) {
        return Ok(());
    }
    disk.open(&metadata_dir.join(names::METADATA_GUARD), OpenMode::ReadWrite)?;
    disk.sync_dir(&metadata_dir)
}

/// Removes the journal and the guard file. A crash does not restore them.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    match disk.remove_dir_all(&dir.join(JOURNAL_DIR)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        removed => removed?,
    }
    disk.sync_dir(dir)?;

    let metadata_dir = dir.join(names::METADATA_DIR);
    match disk.remove_file(&metadata_dir.join(names::METADATA_GUARD)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk.sync_dir(&metadata_dir)),
    }
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    const DIR: &str = "/data";

    #[sim::test]
    fn the_metadata_log_is_guarded_until_the_journal_is_removed() {
        let disk = SimDisk::new();
        let metadata_dir = Path::new("/data/__cluster_metadata-0");
        disk.create_dir_all(metadata_dir).unwrap();
        guard_metadata_log(&disk, Path::new(DIR)).unwrap();
        assert_eq!(disk.list(metadata_dir).unwrap()[0].name, names::METADATA_GUARD);
        make(&disk, Path::new(DIR)).unwrap();
        remove(&disk, Path::new(DIR)).unwrap();
        assert!(disk.list(metadata_dir).unwrap().is_empty());
    }
}
