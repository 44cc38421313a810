//! Keeps a deleted log away from its paths, because a new log of the same partition gets them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::threads::RwLock;
use host::{DirEntry, Disk, File, FileLock, OpenMode, Space};

/// The disk as one log sees it. After the [fence](Self::fence), no path exists. Open files stay usable.
pub(crate) struct FencedDisk {
    disk: Arc<dyn Disk>,
    is_fenced: RwLock<bool>,
}

impl FencedDisk {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> FencedDisk {
        FencedDisk { disk, is_fenced: RwLock::new(false) }
    }

    /// Waits for the running operations.
    pub(crate) fn fence(&self) {
        *self.is_fenced.write() = true;
    }

    fn with_disk<T>(&self, operation: impl FnOnce(&dyn Disk) -> io::Result<T>) -> io::Result<T> {
        let is_fenced = self.is_fenced.read();
        if *is_fenced {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the log was deleted"));
        }
        operation(&*self.disk)
    }
}

impl Disk for FencedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.with_disk(|disk| disk.open(path, mode))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.create_dir_all(path))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.remove_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.hard_link(from, to))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.with_disk(|disk| disk.list(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.with_disk(|disk| disk.sync_dir(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.with_disk(|disk| disk.space(path))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        self.with_disk(|disk| disk.lock(path))
    }

    fn exists(&self, path: &Path) -> bool {
        self.with_disk(|disk| Ok(disk.exists(path))).unwrap_or(false)
    }

    fn resident_bytes(&self, paths: &[PathBuf]) -> Vec<Option<u64>> {
        self.disk.resident_bytes(paths)
    }
}
