//! A file that reserves disk space. A checkpoint on a full disk deletes it to get space for its own files.
//! So does the journal if it cannot write a deletion.
//!
//! A checkpoint replaces files with new ones of about the same size, so the space can soon be reserved again.

use std::io;
use std::path::PathBuf;

use host::threads::Mutex;
use host::{Disk, OpenMode};

/// Reserved disk space for writes that free more space.
pub(crate) struct Reserve {
    path: PathBuf,
    bytes: u64,
    is_held: Mutex<bool>,
}

impl Reserve {
    /// Removes the reserve of a previous run. Reserves nothing yet.
    pub(crate) fn new(disk: &dyn Disk, path: PathBuf, bytes: u64) -> Reserve {
        let _ = disk.remove_file(&path);
        Reserve { path, bytes, is_held: Mutex::new(false) }
    }

    /// Releases the space. Returns whether any was reserved.
    pub(crate) fn release(&self, disk: &dyn Disk) -> bool {
        let mut is_held = self.is_held.lock();
        std::mem::take(&mut *is_held) && disk.remove_file(&self.path).is_ok()
    }

    /// Reserves the space, unless it is reserved already or the disk has less than twice as much left.
    pub(crate) fn refill(&self, disk: &dyn Disk) {
        let mut is_held = self.is_held.lock();
        if !*is_held {
            *is_held = self.take(disk).unwrap_or(false);
        }
    }

    fn take(&self, disk: &dyn Disk) -> io::Result<bool> {
        let dir = self.path.parent().unwrap_or(&self.path);
        if disk.space(dir)?.usable_bytes < 2 * self.bytes {
            return Ok(false);
        }

        let allocated = disk.open(&self.path, OpenMode::ReadWrite)?.allocate(0, self.bytes);
        if allocated.is_err() {
            disk.remove_file(&self.path)?;
        }
        Ok(allocated.is_ok())
    }
}
