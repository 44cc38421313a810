//! Loads the state of a coordinator from its log.

use std::io;

use bytes::Bytes;
use coordinator::Loader;
use host::File;
use protocol::records::{BatchError, Batches, verify};
use storage::{Log, ReadError, ReadLimit, ReadRequest, SliceData};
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
    #[error("cannot read a segment: {0}")]
    File(#[from] io::Error),
    #[error("the batch at offset {offset} is damaged: {source}. `yeoul scrub --status` shows its repair")]
    Damaged { offset: i64, source: BatchError },
}

/// Replays the whole log into the partition's coordinator. Can wait for the disk if the log [is cold](Log::is_cold).
pub(super) fn run(partition: &Partition<impl CoordinatorState>) {
    let end = partition.log().log_end_offset();
    let mut load = Load { partition, loader: Loader::new(), offset: partition.log().log_start_offset() };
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
        while self.offset < end {
            let runs = read_runs(self.partition.log(), self.offset)?;
            if runs.is_empty() {
                // Compaction can have removed the last records.
                break;
            }
            for run in &runs {
                if !self.feed_run(run)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn feed_run(&mut self, run: &Bytes) -> Result<bool, LoadError> {
        for batch in Batches::new(run) {
            // Without a damaged batch, the state would lack commits that another replica can restore.
            let verified = batch.and_then(|(_, batch)| Ok((verify(batch)?, batch)));
            let verified = verified.inspect_err(|_| self.partition.log().suspect(self.offset));
            let (header, batch) = verified.map_err(|source| LoadError::Damaged { offset: self.offset, source })?;
            let Some(fed) = self.partition.feed(&mut self.loader, &run.slice_ref(batch)) else {
                return Ok(false);
            };
            if let Err(error) = fed {
                let (partition, offset) = (self.partition.log().id(), header.base_offset);
                tracing::error!(%partition, offset, %error, "skipped an unreadable batch of coordinator records");
            }
            self.offset = header.next_offset();
        }
        Ok(true)
    }

    fn report(&self, end: i64) {
        let (partition, broken) = (self.partition.log().id(), self.loader.broken_records());
        if broken > 0 {
            tracing::error!(%partition, broken, "skipped unreadable coordinator records");
        }
        tracing::debug!(%partition, end, "loaded a coordinator");
    }
}

/// Reads complete batches from this offset on. Returns none at the end of the log.
fn read_runs(log: &Log, offset: i64) -> Result<Vec<Bytes>, LoadError> {
    let request = ReadRequest { offset, max_bytes: RUN_BYTES, min_one_batch: true, up_to: ReadLimit::LogEnd };
    Ok(match log.read(request)?.data {
        SliceData::Empty => Vec::new(),
        SliceData::Memory(batches) => batches,
        SliceData::File { file, position, len, .. } => {
            let read = read_file(&*file, position, len);
            vec![read.inspect_err(|error| log.note_unreadable(error))?]
        }
    })
}

fn read_file(file: &dyn File, position: u64, len: usize) -> io::Result<Bytes> {
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, position)?;
    Ok(bytes.into())
}
