//! Stores the high watermarks when the broker asks for it.

use crate::error::StorageError;
use crate::log_dir::LogDir;

impl LogDir {
    /// Stores the high watermarks of all logs, if any has changed. Blocks on disk I/O.
    ///
    /// # Errors
    /// `File` if the write fails, and the next call tries again.
    /// A closed or offline directory is no error: it stores nothing.
    pub fn store_high_watermarks(&self) -> Result<(), StorageError> {
        // The lock keeps a shutdown from releasing the directory in between.
        let lock = self.lock.lock();
        if lock.is_none() || self.context.has_stopped() {
            return Ok(());
        }

        self.context.store_high_watermarks_if(|stored, current| stored != current)
    }
}
