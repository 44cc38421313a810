//! Loads the state of a coordinator from its log.

use bytes::Bytes;
use coordinator::Loader;
use protocol::records::Batches;
use storage::{ReadError, ReadLimit, ReadRequest, StorageError};
use thiserror::Error;

use super::CoordinatorState;
use super::partition::Partition;

/// The size of a read in bytes. A larger batch is read as a whole.
const RUN_BYTES: usize = 1024 * 1024;

/// The reason why a log cannot be loaded.
#[derive(Debug, Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Without a damaged batch, the state would lack commits that another replica can restore.
    #[error("{0}. `yeoul scrub --status` shows the repair")]
    Damaged(#[from] StorageError),
}

/// Replays the whole log into the partition's coordinator. Can wait for the disk if the log
/// [is cold](storage::Log::is_cold).
pub(super) fn run(partition: &Partition<impl CoordinatorState>) {
    let end = partition.log().log_end_offset();
    let mut load = Load { partition, loader: Loader::new(), offset: partition.log().local_log_start_offset() };
    match load.feed_up_to(end) {
        Ok(true) => {
            load.report(end);
            partition.finish_load(end.max(load.offset));
        }
        Ok(false) => {}
        // The publisher ends the coordinator of a deleted log.
        Err(LoadError::Read(ReadError::Deleted)) => {}
        Err(error) => {
            tracing::error!(partition = %partition.log().id(), %error, "cannot load a coordinator; retrying");
            partition.fail_load();
        }
    }
}

struct Load<'a, S: CoordinatorState> {
    partition: &'a Partition<S>,
    loader: Loader,
    /// The end of the replayed part of the log, exclusive.
    offset: i64,
}

impl<S: CoordinatorState> Load<'_, S> {
    /// Replays the log up to `end`. Returns false if the load was cancelled.
    fn feed_up_to(&mut self, end: i64) -> Result<bool, LoadError> {
        let log = self.partition.log();
        while self.offset < end {
            let request = ReadRequest {
                offset: self.offset,
                max_bytes: RUN_BYTES,
                min_one_batch: true,
                up_to: ReadLimit::LogEnd,
            };
            // Compaction can have removed the last records.
            let Some(run) = log.load(log.read(request)?.data)?.filter(|run| !run.is_empty()) else { break };
            if !self.feed_run(&run) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn feed_run(&mut self, run: &Bytes) -> bool {
        for (header, batch) in Batches::new(run).flatten() {
            let Some(fed) = self.partition.feed(&mut self.loader, &run.slice_ref(batch)) else {
                return false;
            };
            if let Err(error) = fed {
                let partition = self.partition.log().id();
                let offset = header.base_offset;
                tracing::error!(%partition, offset, %error, "skipped an unreadable batch of coordinator records");
            }
            self.offset = header.next_offset();
        }
        true
    }

    fn report(&self, end: i64) {
        let partition = self.partition.log().id();
        let broken = self.loader.broken_records();
        if broken > 0 {
            tracing::error!(%partition, broken, "skipped unreadable coordinator records");
        }
        tracing::debug!(%partition, end, "loaded a coordinator");
    }
}
