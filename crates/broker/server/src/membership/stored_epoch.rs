//! The broker epoch in the log directories. It proves to the controller that a restarted broker has all acknowledged
//! records (KIP-966).

use metadata::Image;
use storage::StorageError;

use super::Incarnation;
use crate::log_dirs::directories::{ConfiguredDirectory, Directories};

/// Returns the epoch of the previous process, or -1 if a log directory is new, is offline or may have lost records.
pub(crate) fn previous(directories: &Directories) -> i64 {
    let of = |directory: &ConfiguredDirectory| directory.online().map_or(-1, |opened| opened.dir.broker_epoch());
    directories.all().iter().map(of).reduce(|a, b| if a == b { a } else { -1 }).unwrap_or(-1)
}

/// Finds the epoch of a previous process that crashed during its registration, and stores the id of this process for
/// the same purpose.
///
/// The image must be current. Blocks on disk I/O.
///
/// # Errors
/// An I/O error of the only log directory. A process that registered now would lose its eligibility in the next crash.
/// A broker must still start if it has other directories, or if its disk is only full.
pub(super) fn prepare_registration(
    directories: &Directories,
    incarnation: Incarnation,
    image: &Image,
) -> Result<(), StorageError> {
    let Some(known) = image.cluster.broker(incarnation.node_id) else { return Ok(()) };
    for dir in directories.online().map(|opened| &opened.dir) {
        let adopted = dir.adopt_broker_epoch(known.incarnation_id, known.broker_epoch);
        match adopted.and_then(|()| dir.store_incarnation(incarnation.id)) {
            Err(error) if directories.all().len() == 1 && !error.is_disk_full() => return Err(error),
            stored => warn_unless(stored),
        }
    }
    Ok(())
}

/// Passes the epoch of this process to the log directories. The only broker of a cluster saves the flushes.
/// Blocks on disk I/O.
///
/// Returns whether the caller must repeat the call. A repetition logs no further warning.
pub(crate) fn update(directories: &Directories, incarnation: Incarnation, image: &Image, is_repeated: bool) -> bool {
    let Some(own) = incarnation.registration(image) else { return false };
    for opened in directories.opened() {
        opened.dir.set_broker_epoch(own.broker_epoch);
    }
    if image.cluster.brokers_and_witness().nth(1).is_none() {
        return false;
    }
    let stored = directories.online().map(|opened| opened.dir.store_broker_epoch()).fold(Ok(()), Result::and);
    if !is_repeated {
        warn_unless(stored.clone());
    }
    stored.is_err()
}

fn warn_unless(stored: Result<(), StorageError>) {
    if let Err(error) = stored {
        tracing::warn!(%error, "cannot store the broker epoch; retrying. Free space on this disk: until then, a crash can count as a lost disk");
    }
}
