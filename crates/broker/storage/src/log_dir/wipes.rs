//! When the journal overwrites its released frames: on request, and soon after a deletion or a crash.

use std::time::Duration;

use super::LogDir;
use crate::error::StorageError;

/// The deletions of this time share a wipe.
const DELAY: Duration = Duration::from_secs(2);
/// Steady deletions cause one wipe in this time.
const INTERVAL: Duration = Duration::from_secs(30);

/// The time of the next wipe. Pure.
#[derive(Default)]
pub(super) struct WipeSchedule {
    due: Option<Duration>,
    earliest: Duration,
}

impl WipeSchedule {
    /// Schedules a wipe. Returns `false` if one is scheduled already.
    pub(super) fn request(&mut self, now: Duration) -> bool {
        let is_new = self.due.is_none();
        self.due.get_or_insert(self.earliest.max(now + DELAY));
        is_new
    }

    pub(super) fn due_in(&self, now: Duration) -> Option<Duration> {
        self.due.map(|due| due.saturating_sub(now))
    }

    /// Returns whether a wipe must begin now.
    pub(super) fn take_due(&mut self, now: Duration) -> bool {
        self.due.take_if(|due| *due <= now).inspect(|_| self.earliest = now + INTERVAL).is_some()
    }
}

impl LogDir {
    /// Runs a checkpoint, and overwrites all journal entries from before this call with zeroes. Appends continue. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`checkpoint`](LogDir::checkpoint), or a refusal. The journal can still contain the entries.
    pub fn wipe_journal(&self) -> Result<(), StorageError> {
        let journal = &self.context.journal;
        // Queued entries must not arrive after the wipe. It does not matter whether they are written or lost.
        let up_to = journal.submitted();
        let _ = journal.wait_durable(up_to);
        self.context.work.with(|todo| todo.wipes.due = Some(Duration::ZERO));
        self.checkpoint()?;
        journal.wait_until_wiped(up_to)
    }
}
