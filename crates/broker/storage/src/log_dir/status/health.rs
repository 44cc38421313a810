//! Tells the broker whether a log directory is online, and whether it accepts appends.

use crate::error::StorageError;
use crate::log_dir::LogDir;

impl LogDir {
    /// Returns the failure that took the directory offline, or `None` if it is online.
    pub fn failure(&self) -> Option<StorageError> {
        self.context.health.failure()
    }

    /// Runs a callback when the directory goes offline, or now if it is offline.
    /// Any thread can run it, and it must not block.
    pub fn when_offline(&self, callback: Box<dyn FnOnce(StorageError) + Send>) {
        self.context.health.add(callback);
    }

    /// Returns why the directory rejects appends, or `None` if it accepts them. On a full disk, this can pass.
    pub fn refusal(&self) -> Option<StorageError> {
        self.essential_refusal().or_else(|| self.context.journal.disk_full_error())
    }

    /// Returns why the directory rejects even metadata records and new log start offsets. These can still be written to
    /// a full disk, from a reserve.
    pub fn essential_refusal(&self) -> Option<StorageError> {
        self.context.essential_refusal()
    }

    pub(crate) fn check_online(&self) -> Result<(), StorageError> {
        self.failure().map_or(Ok(()), Err)
    }
}
