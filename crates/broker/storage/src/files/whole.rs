//! Reads and replaces small files as a whole, and creates their directories.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, OpenMode};

use super::{FileError, Malformed, names};

/// Returns the contents of a file, if it exists.
///
/// # Errors
/// `Io` if the file exists but is unreadable.
pub fn load_whole(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match read(disk, path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(FileError::Io { path: path.to_owned(), source }),
    }
}

/// Replaces a file atomically. The new contents are on disk when this returns. After a crash, the file has either the
/// old or the new contents. Writes and flushes `NAME.tmp`, renames it, and flushes the directory.
///
/// # Errors
/// `Io` if a step fails. The file keeps its old contents, unless only the flush of the directory failed.
/// The temporary file can remain.
pub fn store_whole(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    store_by_way_of(disk, path, names::TEMPORARY, [Ok(bytes)])
}

/// Does the same with another suffix for the temporary file, and with the contents in parts.
pub(crate) fn store_by_way_of(
    disk: &dyn Disk,
    path: &Path,
    suffix: &str,
    parts: impl IntoIterator<Item = io::Result<impl AsRef<[u8]>>>,
) -> Result<(), FileError> {
    write(disk, path, suffix, parts).map_err(|source| FileError::Io { path: path.to_owned(), source })
}

/// Creates or removes an empty file, and flushes its directory.
///
/// # Errors
/// `Io` if a step fails.
pub fn set_marker(disk: &dyn Disk, path: &Path, is_set: bool) -> Result<(), FileError> {
    if is_set { store_whole(disk, path, &[]) } else { remove_if_there(disk, path).map(drop) }
}

/// Removes a file and flushes its directory. Returns whether the file existed.
///
/// # Errors
/// `Io` if the removal or the flush fails. After a failed flush, the file is gone, but a power failure can bring it
/// back.
pub fn remove_if_there(disk: &dyn Disk, path: &Path) -> Result<bool, FileError> {
    let removed = match disk.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        removed => removed.and_then(|()| sync_parent(disk, path)),
    };
    removed.map(|()| true).map_err(|source| FileError::Io { path: path.to_owned(), source })
}

/// Creates a directory with its parents, and flushes every new directory entry. Does nothing if the path exists.
///
/// # Errors
/// The error of the operating system if the creation or a flush fails.
pub fn make_durable_dir(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if disk.exists(path) {
        return Ok(());
    }

    let is_new = |dir: &&Path| !dir.as_os_str().is_empty() && !disk.exists(dir);
    let new: Vec<&Path> = path.ancestors().take_while(is_new).collect();
    disk.create_dir_all(path)?;
    for dir in new.iter().rev() {
        let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
        disk.sync_dir(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

/// Decodes a text file, if it exists. Bytes that are not valid UTF-8 become U+FFFD.
pub(super) fn load_text<T>(
    disk: &dyn Disk,
    path: &Path,
    decode: impl Fn(&str) -> Result<T, Malformed>,
) -> Result<Option<T>, FileError> {
    let Some(bytes) = load_whole(disk, path)? else { return Ok(None) };
    let content = decode(&String::from_utf8_lossy(&bytes));
    content.map(Some).map_err(|source| FileError::Malformed { path: path.to_owned(), source })
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let len = usize::try_from(file.len()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

fn write(
    disk: &dyn Disk,
    path: &Path,
    suffix: &str,
    parts: impl IntoIterator<Item = io::Result<impl AsRef<[u8]>>>,
) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(suffix);
    let temporary = PathBuf::from(temporary);

    let file = disk.open(&temporary, OpenMode::ReadWrite)?;
    file.set_len(0)?;
    let mut position = 0;
    for part in parts {
        let part = part?;
        file.write_all_at(part.as_ref(), position)?;
        position += part.as_ref().len() as u64;
    }

    file.sync_data()?;
    disk.rename(&temporary, path)?;
    sync_parent(disk, path)
}

fn sync_parent(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        disk.sync_dir(directory)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use host::sim::{SeededRandom, SimDisk};

    use super::*;

    #[sim::test]
    fn a_directory_with_new_parents_survives_a_power_failure() {
        let path = Path::new("/var/lib/data");
        for seed in 0..20 {
            let disk = SimDisk::new();
            make_durable_dir(&disk, path).unwrap();
            disk.lose_power(&SeededRandom::new(seed));
            assert!(disk.exists(path), "seed {seed}");
        }
    }

    #[sim::test]
    fn a_new_directory_with_a_relative_path_needs_a_flush() {
        let disk = SimDisk::new();
        make_durable_dir(&disk, Path::new("data")).unwrap();
        assert_eq!(disk.write_counts().flushes, 1);
    }
}
