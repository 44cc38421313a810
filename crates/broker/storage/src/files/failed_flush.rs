//! Keeps a start without a reboot from trusting the pages of a failed flush.
//!
//! Linux keeps the unwritten pages in its cache, and no later flush writes them. After their eviction, a start reads the disk, and restores
//! the records from the journal. A failed disk goes offline, so the broker evicts its pages at once. A full disk still serves reads from
//! these pages, so the broker only creates the empty file `yeoul.journal/failed-flush`, and the next start evicts them. That file needs no
//! flush, because a reboot empties the page cache too.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, File, OpenMode};

use super::{is_failure, names};

const NAME: &str = "failed-flush";

fn file_in(log_dir: &Path) -> PathBuf {
    log_dir.join(names::JOURNAL_DIR).join(NAME)
}

fn evict(file: &dyn File) {
    file.evict_pages(0..i64::MAX.unsigned_abs());
}

/// Flushes a file in the directory of a partition. If that fails, no later start trusts its cached pages.
pub(crate) fn sync(disk: &dyn Disk, partition_dir: &Path, file: &dyn File) -> io::Result<()> {
    let note = || partition_dir.parent().and_then(|log_dir| disk.open(&file_in(log_dir), OpenMode::ReadWrite).ok());
    file.sync_data().inspect_err(|error| {
        if is_failure(error) || note().is_none() {
            evict(file);
        }
    })
}

/// Evicts the files of these partitions from the page cache, if a flush of an earlier process has failed.
pub(crate) fn evict_if_noted<'a>(
    disk: &dyn Disk,
    log_dir: &Path,
    partitions: impl Iterator<Item = &'a str>,
) -> io::Result<()> {
    if !disk.exists(&file_in(log_dir)) {
        return Ok(());
    }
    for dir in partitions.map(|name| log_dir.join(name)) {
        for entry in disk.list(&dir)?.iter().filter(|entry| !entry.is_dir) {
            evict(&*disk.open(&dir.join(&entry.name), OpenMode::Read)?);
        }
    }
    disk.remove_file(&file_in(log_dir))
}
