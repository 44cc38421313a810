//! The mark of a witness's log directory.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use host::Disk;

use crate::files::{FileError, names, set_marker};

/// An empty file, which shows that the logs lack the records before their oldest leader epoch.
pub(crate) struct WitnessMark {
    path: PathBuf,
    is_set: AtomicBool,
}

impl WitnessMark {
    pub(super) fn load(disk: &dyn Disk, dir: &Path) -> WitnessMark {
        let path = dir.join(names::WITNESS);
        WitnessMark { is_set: disk.exists(&path).into(), path }
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    pub(crate) fn store(&self, disk: &dyn Disk, is_set: bool) -> Result<(), FileError> {
        set_marker(disk, &self.path, is_set)?;
        self.is_set.store(is_set, Ordering::Release);
        Ok(())
    }
}
