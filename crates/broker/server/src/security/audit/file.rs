//! The file of the audit trail. Each append opens it by its path, so that log rotation needs no signal.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

/// The owner can write, and a log shipper in its group can read.
const MODE: u32 = 0o640;

/// A file that contains only complete lines.
pub(super) struct AuditFile {
    pub(super) path: PathBuf,
}

impl AuditFile {
    /// Creates the file if it does not exist.
    pub(super) fn create(path: PathBuf) -> io::Result<AuditFile> {
        let file = AuditFile { path };
        file.open().map(|_| file)
    }

    /// Appends lines and flushes them to disk. After an error, the file contains none of them.
    pub(super) fn append(&self, lines: &[u8]) -> io::Result<()> {
        let mut file = self.open()?;
        let size_before = file.metadata()?.len();
        let appended = file.write_all(lines).and_then(|()| flush(&file));
        if appended.is_err() && file.metadata().is_ok_and(|now| now.len() > size_before) {
            let _ = file.set_len(size_before);
        }
        appended
    }

    fn open(&self) -> io::Result<File> {
        OpenOptions::new().append(true).create(true).mode(MODE).open(&self.path)
    }
}

fn flush(file: &File) -> io::Result<()> {
    match file.sync_data() {
        // The kernel cannot flush a pipe, such as /dev/stdout in a container.
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        flushed => flushed,
    }
}
