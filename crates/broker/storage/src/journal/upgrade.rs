//! Renews the superblocks, so that both are intact and have the current format version.

use super::Journal;
use super::file::{Superblock, Superblocks};
use crate::error::StorageError;

impl Journal {
    /// Call this before the first new entry is written, because only programs that know the current format version can
    /// read it. On a full disk, the journal starts as failed, and upgrades when it [resumes](Journal::resume).
    pub(crate) fn upgrade(&self) -> Result<(), StorageError> {
        match self.renew_outdated_superblocks() {
            Err(error) if error.is_disk_full() => self.fail(std::iter::empty(), error),
            renewed => renewed?,
        }
        Ok(())
    }

    /// Stores both superblocks again, unless both are intact and have the current format version.
    pub(super) fn renew_outdated_superblocks(&self) -> Result<(), StorageError> {
        let superblocks = self.with_file(Superblocks::load).map_err(|source| StorageError::io(&self.path, source))?;
        if !superblocks.are_current {
            let session = self.ring.lock().superblock.session;
            self.renew_superblocks(session)?;
        }
        Ok(())
    }

    /// Stores both superblocks again. Each write replaces the older one, so one of them is intact at any time. No live
    /// frame may be older than the `session`.
    pub(super) fn renew_superblocks(&self, session: u64) -> Result<(), StorageError> {
        for _ in 0..2 {
            let current = self.ring.lock().superblock;
            let superblock = Superblock { number: current.number + 1, session, ..current };
            self.store_superblock(&superblock)?;
            self.ring.lock().superblock = superblock;
        }
        Ok(())
    }
}
