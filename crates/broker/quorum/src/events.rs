//! Events that the task of the quorum waits for.

use kraft::{Machine, OffsetAndEpoch};
use storage::StorageError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use crate::QuorumError;
use crate::wire::{Incoming, Reply};

/// Work for the task of the quorum. The queue has a limit, because other nodes cause this work.
pub(crate) enum Call {
    Request(Incoming, Caller),
    Inspect(Box<dyn FnOnce(&Machine) + Send>),
}

/// A connection that waits for a response.
pub(crate) struct Caller {
    pub(crate) listener_name: String,
    /// The limit for the data of the response.
    pub(crate) bytes_max: i32,
    pub(crate) reply: oneshot::Sender<Reply>,
}

/// The result of work on the disk.
#[derive(Debug)]
pub(crate) enum Event {
    /// `quorum-state` is on disk, or cannot be written.
    StatePersisted(Result<(), QuorumError>),
    /// The log has written a batch and now ends here on disk, or failed to write the batch.
    Written(Result<OffsetAndEpoch, StorageError>),
    /// The batch that did not fit on the disk can be written again, or the disk has failed.
    SpaceFreed(Result<(), StorageError>),
    /// The snapshot was written and the log may have a new start. `None` if the snapshot could not be written.
    SnapshotWritten(Option<WrittenSnapshot>),
}

/// A new snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WrittenSnapshot {
    pub(crate) id: OffsetAndEpoch,
    /// The snapshot at the new start of the log, if older records were removed.
    pub(crate) log_start: Option<OffsetAndEpoch>,
}

/// Sends events to the task of the quorum. The task ends only after all senders.
#[derive(Clone)]
pub(crate) struct Events(UnboundedSender<Event>);

impl Events {
    pub(crate) fn new() -> (Events, UnboundedReceiver<Event>) {
        let (sender, receiver) = unbounded_channel();
        (Events(sender), receiver)
    }

    pub(crate) fn send(&self, event: Event) {
        // The receiver exists until all senders are dropped, except when the runtime stops.
        let _ = self.0.send(event);
    }

    /// Does work in the background, and sends the resulting event.
    pub(crate) fn send_later(&self, work: impl Future<Output = Option<Event>> + Send + 'static) {
        let events = self.clone();
        tokio::spawn(async move {
            if let Some(event) = work.await {
                events.send(event);
            }
        });
    }
}
