//! Upgrades a journal that an earlier version of Yeoul wrote.

use super::Journal;
use super::file::{Superblock, Superblocks};
use crate::StorageError;

impl Journal {
    /// Stores both superblocks again, unless both are intact and have the current format version. Call this before the first new entry is
    /// written, because only programs that know this version can read it.
    ///
    /// Each write replaces the older superblock, so one of them is intact at any time.
    pub(crate) fn upgrade(&self) -> Result<(), StorageError> {
        let superblocks = Superblocks::load(&*self.file).map_err(|source| StorageError::io(&self.path, source))?;
        if !superblocks.are_current {
            self.renew_superblock()?;
            self.renew_superblock()?;
        }
        Ok(())
    }

    fn renew_superblock(&self) -> Result<(), StorageError> {
        let mut state = self.ring.lock();
        let superblock = Superblock { number: state.superblock.number + 1, ..state.superblock };
        self.store_superblock(&superblock)?;
        state.superblock = superblock;
        Ok(())
    }
}
