//! Temporary files that other users cannot read.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use host::{OsRandom, Random, os};

/// A private directory in `$TMPDIR`. Dropping it removes the directory.
#[derive(Debug)]
pub struct Scratch {
    directory: PathBuf,
    /// Tells other processes that the directory is in use. `None` on a file system without locks.
    _lock: Option<File>,
}

/// A temporary file. On Linux it has no name, so it ends with this process, even after `kill -9`.
#[derive(Debug)]
pub struct ScratchFile {
    /// The open file.
    pub file: File,
    /// The path for DuckDB. Only processes of the same user can open it.
    pub path: String,
}

impl Scratch {
    /// Creates the directory. Its name starts with the prefix.
    pub fn create(prefix: &str) -> io::Result<Scratch> {
        let directory = std::env::temp_dir().join(format!("{prefix}{:016x}", OsRandom.next_u64()));
        DirBuilder::new().mode(0o700).create(&directory).map_err(explain)?;
        Ok(Scratch { _lock: lock(&directory), directory })
    }

    /// Returns the directory, for the temporary files of DuckDB.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the free space for its files in bytes.
    pub fn free_bytes(&self) -> io::Result<u64> {
        let volume = rustix::fs::statvfs(&self.directory)?;
        Ok(volume.f_bavail.saturating_mul(volume.f_frsize))
    }

    /// Creates an empty file.
    pub fn file(&self) -> io::Result<ScratchFile> {
        let mut path = self.directory.join(format!("{:016x}", OsRandom.next_u64()));
        let file = File::create_new(&path).map_err(explain)?;
        if let Ok(process) = os::proc_path("self") {
            fs::remove_file(path)?;
            path = process.canonicalize()?.join(format!("fd/{}", file.as_raw_fd()));
        }
        Ok(ScratchFile { path: path.to_string_lossy().into_owned(), file })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn lock(directory: &Path) -> Option<File> {
    // The dot fails for a named pipe, which would block.
    let file = File::open(directory.join(".")).ok()?;
    file.try_lock().ok()?;
    Some(file)
}

/// The owner locks its directory before it creates the first file.
fn has_files_without_owner(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut files| files.next().is_some()) && lock(directory).is_some()
}

/// A user's directory can have the same prefix.
fn is_id(id: &str) -> bool {
    u64::from_str_radix(id, 16).is_ok_and(|number| id == format!("{number:016x}"))
}

/// Removes each [`Scratch`] with this prefix that has files of an ended process, or has not changed for this time.
pub fn remove_abandoned(prefix: &str, age_min: Duration) {
    let age = |entry: &fs::DirEntry| entry.metadata().ok()?.modified().ok()?.elapsed().ok();
    for entry in fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().strip_prefix(prefix).is_some_and(is_id)
            && (age(&entry).is_some_and(|age| age >= age_min) || has_files_without_owner(&entry.path()))
        {
            // The directory can belong to another user.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// Adds the directory and the remedy to the error of a temporary file.
pub fn explain(error: io::Error) -> io::Error {
    let directory = std::env::temp_dir();
    io::Error::other(format!(
        "cannot write to {}: {error}. Set TMPDIR to a directory with free space",
        directory.display()
    ))
}

/// Like [`explain`], for the files with the records of `yeoul sql`.
pub fn explain_for_command(error: io::Error) -> io::Error {
    io::Error::other(format!("{}, or read less with --newest", explain(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_names_both_remedies() {
        let message = explain_for_command(io::ErrorKind::StorageFull.into()).to_string();
        assert!(message.contains("Set TMPDIR") && message.ends_with("--newest"), "{message}");
    }
}
