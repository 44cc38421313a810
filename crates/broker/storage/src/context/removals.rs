//! Files and directories that are removed `file.delete.delay.ms` after they were renamed.

use std::path::PathBuf;
use std::time::Duration;

use host::threads::{Condvar, Mutex};
use host::{Clock, Disk};

use super::{Context, Member};
use crate::files::names;

/// The scheduled removals.
#[derive(Default)]
pub(crate) struct Removals {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    /// The paths, each with its removal time by the monotonic clock.
    paths: Vec<(Duration, PathBuf)>,
    stopping: bool,
}

impl Waiting {
    /// Removes and returns the paths that are due.
    fn take_due(&mut self, now: Duration) -> Vec<PathBuf> {
        let (due, left): (Vec<_>, Vec<_>) = self.paths.drain(..).partition(|(at, _)| *at <= now);
        self.paths = left;
        due.into_iter().map(|(_, path)| path).collect()
    }

    /// Returns the time until the next path is due.
    fn next_in(&self, now: Duration) -> Option<Duration> {
        self.paths.iter().map(|(at, _)| at.saturating_sub(now)).min()
    }
}

impl Removals {
    /// Schedules paths for removal at a time by the monotonic clock.
    pub(crate) fn add(&self, paths: Vec<PathBuf>, at: Duration) {
        let mut waiting = self.waiting.lock();
        waiting.paths.extend(paths.into_iter().map(|path| (at, path)));
        self.changed.notify_all();
    }

    /// Stops the thread. The next start removes the remaining files.
    pub(crate) fn stop(&self) {
        self.waiting.lock().stopping = true;
        self.changed.notify_all();
    }

    /// Waits until paths are due. Returns `None` when the thread must stop.
    fn wait(&self, clock: &dyn Clock) -> Option<Vec<PathBuf>> {
        let mut waiting = self.waiting.lock();
        loop {
            if waiting.stopping {
                return None;
            }

            let now = clock.monotonic();
            let due = waiting.take_due(now);
            if !due.is_empty() {
                return Some(due);
            }

            match waiting.next_in(now) {
                Some(pause) => drop(self.changed.wait_for(&mut waiting, pause)),
                None => self.changed.wait(&mut waiting),
            }
        }
    }
}

impl<L: Member> Context<L> {
    /// Removes all scheduled files now. Returns whether there were any.
    pub(crate) fn remove_early(&self) -> bool {
        let early = self.removals.waiting.lock().take_due(Duration::MAX);
        for path in early.iter() {
            remove(&*self.host.disk, path);
        }
        !early.is_empty()
    }

    /// Frees space for a small file, by removing deleted files or the reserve.
    /// Returns whether there was anything to remove.
    pub(crate) fn free_space_for_small_file(&self) -> bool {
        self.remove_early() || self.reserve.release(&*self.host.disk)
    }

    /// Runs the thread that removes files when they are due.
    pub(crate) fn remove_what_is_due(&self) {
        while let Some(due) = self.removals.wait(&*self.host.clock) {
            for path in due.iter() {
                remove(&*self.host.disk, path);
            }
        }
    }
}

fn remove(disk: &dyn Disk, path: &std::path::Path) {
    let is_dir = path.to_str().is_some_and(names::is_deleted_dir);
    let removed = if is_dir { disk.remove_dir_all(path) } else { disk.remove_file(path) };
    match removed {
        // The directory that contained the file was removed.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(%error, path = %path.display(), "a deleted log or segment cannot be removed")
        }
        Ok(()) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_removed_when_they_are_due() {
        let seconds = Duration::from_secs;
        let mut waiting = Waiting::default();
        assert_eq!(waiting.next_in(seconds(1)), None);
        waiting.paths = [(5, "b"), (3, "a"), (9, "c")].map(|(at, path)| (seconds(at), path.into())).into();
        assert_eq!((waiting.take_due(seconds(2)), waiting.next_in(seconds(2))), (vec![], Some(seconds(1))));
        assert_eq!(waiting.take_due(seconds(5)), [PathBuf::from("b"), PathBuf::from("a")]);
        assert_eq!(waiting.next_in(seconds(10)), Some(Duration::ZERO));
    }
}
