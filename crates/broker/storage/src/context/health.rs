//! Whether a log directory is online. A failed disk takes it offline, as in Kafka (KIP-112). A full disk does not.

use std::sync::OnceLock;

use host::threads::Mutex;

use super::{Context, Member};
use crate::error::StorageError;

type Callback = Box<dyn FnOnce(StorageError) + Send>;

/// The failure that took a log directory offline, and the callbacks to run when that happens.
#[derive(Default)]
pub(crate) struct Health {
    failure: OnceLock<StorageError>,
    callbacks: Mutex<Vec<Callback>>,
}

impl Health {
    pub(crate) fn failure(&self) -> Option<StorageError> {
        self.failure.get().cloned()
    }

    /// Stores the first failure and returns the callbacks. Returns `None` for later failures.
    fn fail(&self, error: &StorageError) -> Option<Vec<Callback>> {
        let mut callbacks = self.callbacks.lock();
        self.failure.set(error.clone()).ok()?;
        Some(std::mem::take(&mut *callbacks))
    }

    pub(crate) fn add(&self, callback: Callback) {
        let mut callbacks = self.callbacks.lock();
        match self.failure() {
            None => callbacks.push(callback),
            Some(error) => {
                drop(callbacks);
                callback(error);
            }
        }
    }
}

impl<L: Member> Context<L> {
    /// Takes the directory offline: stops all writes and fails everything that waits for them.
    pub(crate) fn go_offline(&self, error: StorageError) {
        let error = match error {
            StorageError::Offline { .. } => error,
            other => StorageError::Offline { dir: self.dir.clone(), reason: other.to_string().into() },
        };
        let Some(callbacks) = self.health.fail(&error) else { return };

        tracing::error!(
            %error,
            "the partitions in this log directory are offline. Repair or replace the disk and restart the broker. All acknowledged \
             records are still in the directory"
        );

        self.journal.abandon(error.clone());
        self.work.abandon(&error);
        self.announcer.announce();
        for callback in callbacks {
            callback(error.clone());
        }
    }

    /// Returns why appends are rejected or lost.
    pub(crate) fn failure(&self) -> Option<StorageError> {
        self.health
            .failure()
            .or_else(|| self.journal.failure())
            .or_else(|| self.journal.disk_full_error())
            .or_else(|| self.journal.has_ended().then_some(StorageError::Closed))
    }

    /// Returns why even entries that a full disk accepts are rejected.
    pub(crate) fn essential_refusal(&self) -> Option<StorageError> {
        self.health.failure().or_else(|| self.journal.failure())
    }

    /// Returns whether nothing can be written any more.
    pub(crate) fn has_stopped(&self) -> bool {
        self.journal.has_ended() || self.health.failure().is_some()
    }

    /// Handles the failure of a segment write. A full disk is temporary, but any other failure takes the directory
    /// offline.
    pub(crate) fn note_failed_write(&self, error: &StorageError) {
        if !error.is_disk_full() && !error.is_closed() {
            self.go_offline(error.clone());
        }
    }

    /// Takes the directory offline if the error is a disk failure.
    pub(crate) fn handle_disk_error(&self, error: &StorageError) {
        if error.is_disk_failure() {
            self.go_offline(error.clone());
        }
    }
}
