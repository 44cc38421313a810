//! The log directory of a witness. Its logs lack their history, so their first segments do not show where they start.

use super::LogDir;
use crate::context::overhead_bytes;
use crate::error::StorageError;

impl LogDir {
    /// Whether a witness has written the logs.
    pub fn is_of_witness(&self) -> bool {
        self.context.witness_mark.is_set()
    }

    /// Changes [`is_of_witness`](LogDir::is_of_witness) durably. The directory must have no partitions.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// A disk error.
    pub fn set_of_witness(&self, is_of_witness: bool) -> Result<(), StorageError> {
        Ok(self.context.witness_mark.store(&*self.context.host.disk, is_of_witness)?)
    }

    /// Returns the bytes that a witness can still use for records. The rest lets the journal grow and empty, so that
    /// the node keeps its vote. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`space`](LogDir::space).
    pub fn witness_room_bytes(&self) -> Result<u64, StorageError> {
        let space = self.space()?;
        Ok(space.usable_bytes.saturating_sub(2 * overhead_bytes(space.total_bytes, self.options.journal_bytes_max)))
    }
}
