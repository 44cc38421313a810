//! The location of the journal: the file `ring` in the folder `yeoul.journal` of a log directory.
//!
//! The folder also keeps Apache Kafka from starting while the newest records are only in the journal. Apache Kafka does not start on a log
//! directory that contains a folder which is not named like a partition. Earlier versions kept the journal in a plain file `yeoul.journal`,
//! which Apache Kafka ignores. Such a file is moved into a folder with a temporary name, which is then renamed. Apache Kafka does not start
//! with either folder.
//!
//! Apache Kafka writes to the metadata log before it checks the folders. To prevent that, the directory of the metadata log contains a
//! guard file. It has the suffix of a segment, but its name does not start with an offset. So Apache Kafka fails with an error that quotes
//! the name.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, OpenMode};

use crate::files::names::{self, JOURNAL_DIR};

/// Name of the folder while the journal of an earlier version is moved into it.
const UNFINISHED: &str = "yeoul.journal.new";
/// Name of the file in the folder.
const FILE: &str = "ring";
/// Name of the file that keeps Apache Kafka from opening the metadata log.
const METADATA_GUARD: &str = "run-yeoul-storage-recover.log";

/// Returns the path of the journal's file, whether or not it exists.
fn file_in(dir: &Path) -> PathBuf {
    dir.join(JOURNAL_DIR).join(FILE)
}

/// Finds the journal's file, including the one of an earlier version.
pub(super) fn find(disk: &dyn Disk, dir: &Path) -> io::Result<Option<PathBuf>> {
    let places = [file_in(dir), dir.join(UNFINISHED).join(FILE)];
    if let Some(found) = places.into_iter().find(|path| disk.exists(path)) {
        return Ok(Some(found));
    }
    let is_plain = disk.list(dir)?.iter().any(|entry| entry.name == JOURNAL_DIR && !entry.is_dir);
    Ok(is_plain.then(|| dir.join(JOURNAL_DIR)))
}

/// Moves a journal that [`find`] returned into the folder, and returns its new path. After a power failure, `find` still finds it.
pub(super) fn move_into_folder(disk: &dyn Disk, dir: &Path, found: &Path) -> io::Result<PathBuf> {
    let (folder, unfinished) = (dir.join(JOURNAL_DIR), dir.join(UNFINISHED));
    if found == folder {
        disk.create_dir_all(&unfinished)?;
        disk.sync_dir(dir)?;
        disk.rename(&folder, &unfinished.join(FILE))?;
        disk.sync_dir(&unfinished)?;
        disk.sync_dir(dir)?;
    }
    if found != file_in(dir) {
        disk.rename(&unfinished, &folder)?;
        disk.sync_dir(dir)?;
    }
    Ok(file_in(dir))
}

/// Creates the folder, and returns the path for the new file in it. Replaces a plain file of the same name, which must be empty.
pub(super) fn make(disk: &dyn Disk, dir: &Path) -> io::Result<PathBuf> {
    if find(disk, dir)? == Some(dir.join(JOURNAL_DIR)) {
        disk.remove_file(&dir.join(JOURNAL_DIR))?;
    }
    disk.create_dir_all(&dir.join(JOURNAL_DIR))?;
    Ok(file_in(dir))
}

/// Keeps Apache Kafka from opening the metadata log in this log directory until the journal is [removed](remove).
pub(crate) fn guard_metadata_log(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let metadata_dir = dir.join(names::METADATA_DIR);
    if !disk.exists(&metadata_dir) {
        return Ok(());
    }
    disk.open(&metadata_dir.join(METADATA_GUARD), OpenMode::ReadWrite)?;
    disk.sync_dir(&metadata_dir)
}

/// Removes the journal and the guard file. A crash does not restore them.
pub(crate) fn remove(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    for folder in [JOURNAL_DIR, UNFINISHED] {
        match disk.remove_dir_all(&dir.join(folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
    }
    disk.sync_dir(dir)?;
    let metadata_dir = dir.join(names::METADATA_DIR);
    match disk.remove_file(&metadata_dir.join(METADATA_GUARD)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk.sync_dir(&metadata_dir)),
    }
}

#[cfg(test)]
mod tests {
    use host::sim::{SeededRandom, SimDisk};

    use super::*;

    const DIR: &str = "/data";

    fn disk_with_plain_journal() -> SimDisk {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new(DIR)).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let file = disk.open(&Path::new(DIR).join(JOURNAL_DIR), OpenMode::ReadWrite).unwrap();
        file.write_all_at(b"journal", 0).unwrap();
        file.sync_data().unwrap();
        disk.sync_dir(Path::new(DIR)).unwrap();
        disk
    }

    fn settle_found(disk: &SimDisk) -> io::Result<PathBuf> {
        let found = find(disk, Path::new(DIR))?.expect("the journal is found after every power failure");
        move_into_folder(disk, Path::new(DIR), &found)
    }

    #[sim::test]
    fn a_power_failure_at_any_time_does_not_stop_the_move_into_the_folder() {
        for changes in 0..12 {
            for seed in 0..10 {
                let disk = disk_with_plain_journal();
                disk.cut_power_after(changes, 0);
                let _ = settle_found(&disk);
                disk.lose_power(&SeededRandom::new(seed));
                let path = settle_found(&disk).unwrap();
                assert_eq!(path, Path::new("/data/yeoul.journal/ring"));
                let mut content = [0; 7];
                disk.open(&path, OpenMode::Read).unwrap().read_exact_at(&mut content, 0).unwrap();
                assert_eq!(&content, b"journal");
                remove(&disk, Path::new(DIR)).unwrap();
                assert!(disk.list(Path::new(DIR)).unwrap().is_empty());
            }
        }
    }

    #[sim::test]
    fn the_metadata_log_is_guarded_until_the_journal_is_removed() {
        let disk = disk_with_plain_journal();
        let metadata_dir = Path::new("/data/__cluster_metadata-0");
        disk.create_dir_all(metadata_dir).unwrap();
        guard_metadata_log(&disk, Path::new(DIR)).unwrap();
        assert_eq!(disk.list(metadata_dir).unwrap()[0].name, METADATA_GUARD);
        settle_found(&disk).unwrap();
        remove(&disk, Path::new(DIR)).unwrap();
        assert!(disk.list(metadata_dir).unwrap().is_empty());
    }
}
