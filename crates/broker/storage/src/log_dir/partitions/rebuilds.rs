//! The thread that rebuilds transaction indexes. It reads one segment at a time, and no read waits for it.

use std::cell::RefCell;
use std::time::Duration;

use host::threads::{sleep, uptime};

use crate::context::Context;
use crate::index_rebuild::IndexRebuild;
use crate::log::Log;
use crate::pacing::Throttle;

/// After a move from Apache Kafka, no index has a checksum. The scans must leave most of the disk to the clients.
const BYTES_PER_SECOND: f64 = 100e6;
/// Shorter pauses add up, so that small batches do not cost a system call each.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// Runs the thread.
pub(crate) fn rebuild_indexes(context: &Context<Log>) {
    let throttle = RefCell::new(Throttle::default());
    let on_progress = |bytes| {
        let wait = throttle.borrow_mut().note(uptime(), bytes, BYTES_PER_SECOND);
        if wait >= PAUSE_MIN {
            sleep(wait);
        }
        true
    };

    while let Some((partition, segment)) = context.rebuilds.next() {
        let Some(log) = context.logs.read().get(&partition).cloned() else { continue };
        let Some(segment) = segment.upgrade() else { continue };

        let rebuild = IndexRebuild { log: &log, on_progress: &on_progress };
        if let Err(error) = rebuild.verify(&segment) {
            tracing::warn!(log = %log.id(), %error, "the broker cannot rebuild a transaction index now");
            log.handle_disk_error(&error);
        }
    }
}
