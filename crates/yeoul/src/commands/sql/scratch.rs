//! Temporary files that other users cannot read.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use host::{OsRandom, Random};

/// A private directory in `$TMPDIR`. Dropping it removes the directory.
#[derive(Debug)]
pub struct Scratch {
    directory: PathBuf,
    /// The directory in `/proc` with the open files of this process.
    descriptors: String,
}

/// A file without a name. Linux frees it when this process ends, even after `kill -9`.
#[derive(Debug)]
pub struct ScratchFile {
    pub file: File,
    /// The path for DuckDB. Only processes of the same user can open it.
    pub path: String,
}

impl Scratch {
    /// Creates the directory.
    pub fn create() -> io::Result<Scratch> {
        let descriptors = format!("/proc/{}/fd", fs::read_link("/proc/self")?.display());
        let directory = std::env::temp_dir().join(format!("yeoul-sql-{:016x}", OsRandom.next_u64()));
        DirBuilder::new().mode(0o700).create(&directory).map_err(explain)?;
        Ok(Scratch { directory, descriptors })
    }

    /// Returns the directory, for the temporary files of DuckDB.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Creates an empty file.
    pub fn file(&self) -> io::Result<ScratchFile> {
        let name = self.directory.join("new");
        let file = File::create_new(&name).map_err(explain)?;
        fs::remove_file(name)?;
        Ok(ScratchFile { path: format!("{}/{}", self.descriptors, file.as_raw_fd()), file })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.directory);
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
