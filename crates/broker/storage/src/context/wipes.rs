//! When the journal overwrites its released frames: on request, and soon after a deletion or a crash.

use std::time::Duration;

/// The deletions of this time share a wipe.
const DELAY: Duration = Duration::from_secs(2);
/// Steady deletions cause one wipe in this time.
const INTERVAL: Duration = Duration::from_secs(30);

/// The time of the next wipe. Pure.
#[derive(Default)]
pub(crate) struct WipeSchedule {
    due: Option<Duration>,
    earliest: Duration,
}

impl WipeSchedule {
    /// Schedules a wipe. Returns `false` if one is scheduled already.
    pub(super) fn request(&mut self, now: Duration) -> bool {
        if self.due.is_some() {
            return false;
        }

        self.due = Some(self.earliest.max(now + DELAY));
        true
    }

    /// Makes a wipe due at once.
    pub(crate) fn request_now(&mut self) {
        self.due = Some(Duration::ZERO);
    }

    pub(super) fn due_in(&self, now: Duration) -> Option<Duration> {
        self.due.map(|due| due.saturating_sub(now))
    }

    /// Returns whether a wipe must begin now.
    pub(crate) fn take_due(&mut self, now: Duration) -> bool {
        let is_due = self.due.is_some_and(|due| due <= now);
        if is_due {
            self.due = None;
            self.earliest = now + INTERVAL;
        }
        is_due
    }
}
