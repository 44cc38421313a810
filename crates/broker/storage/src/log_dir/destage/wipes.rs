//! Wipes the journal on request.

use crate::error::StorageError;
use crate::log_dir::LogDir;

impl LogDir {
    /// Runs a checkpoint, and overwrites all journal entries from before this call with zeroes. Appends continue.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`checkpoint`](LogDir::checkpoint), or a refusal. The journal can still contain the entries.
    pub fn wipe_journal(&self) -> Result<(), StorageError> {
        let journal = &self.context.journal;
        // Queued entries must not arrive after the wipe. It does not matter whether they are written or lost.
        let up_to = journal.submitted();
        let _ = journal.wait_durable(up_to);

        self.context.work.with(|todo| todo.wipes.request_now());
        self.checkpoint()?;
        journal.wait_until_wiped(up_to)
    }
}
