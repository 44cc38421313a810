//! Fills a log from its backup. The log follows meanwhile, but no replica uses it.
//!
//! A marker file exists from before the first change until all records are flushed. So a start knows a half-loaded log.

use std::sync::Arc;

use bytes::Bytes;
use protocol::messages::fetch_response::ArrivalSpan;
use protocol::records::{BatchError, Batches};

use crate::error::StorageError;
use crate::files::names;
use crate::files::producer_snapshot::ProducerEntry;
use crate::log::segments::snapshot_path;
use crate::log::{AppendError, Log, PendingAppend};
use crate::producers::Producers;

impl Log {
    /// Whether a load has begun and not finished, also before a restart. Such a log must get no role.
    pub fn is_half_loaded(&self) -> bool {
        self.state.status.is_half_loaded()
    }

    /// Marks the log as half-loaded, removes all records, and starts it at an offset. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`truncate_fully_and_start_at`](Log::truncate_fully_and_start_at).
    pub fn begin_load(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        // A failed attempt can leave the file too.
        self.state.status.set_half_loaded(true);
        self.segments.store_file(&self.dir().join(names::BACKUP_LOADING), &[])?;
        // The cleaner must keep the tombstones and markers that other replicas can lack.
        self.set_all_in_sync(false);
        self.clear_for_load(offset)
    }

    /// Removes the records of a half-loaded log, which then starts at an offset. Blocks on disk I/O.
    ///
    /// # Errors
    /// Those of [`truncate_fully_and_start_at`](Log::truncate_fully_and_start_at).
    pub fn clear_for_load(self: &Arc<Self>, offset: i64) -> Result<(), AppendError> {
        // A needless truncation would send the next records through the journal.
        if self.is_empty() && self.log_end_offset() == offset && !self.is_truncating() {
            return Ok(());
        }
        self.truncate_fully_and_start_at(offset, self.role_epoch().unwrap_or(0))
    }

    /// Appends runs of whole batches without their erased records, and commits them.
    /// Skips the batches that end at or below the log end offset. Blocks until the others are stored.
    ///
    /// # Errors
    /// Those of [`append_fetched`](Log::append_fetched). The log can then lack any of these batches, so begin again.
    pub fn append_loaded(self: &Arc<Self>, runs: Vec<Bytes>, arrivals: &[ArrivalSpan]) -> Result<(), AppendError> {
        let mut appends = Vec::new();
        for run in runs {
            let mut rest = batches_above(&run, self.log_end_offset());
            while !rest.is_empty() {
                let end_offset = self.log_end_offset();
                let leader_epoch = self.role_epoch().unwrap_or(0);
                match self.append_fetched_with(rest.clone(), arrivals, leader_epoch) {
                    // The role has moved to a newer epoch since it was read.
                    Err(AppendError::Leadership(_)) if self.role_epoch() > Some(leader_epoch) => continue,
                    pending => appends.push(pending?),
                }

                if self.log_end_offset() <= end_offset {
                    wait_for_all(&appends)?;
                    return Err(BatchError::InvalidRecord("a batch is incomplete, or has a future leader epoch").into());
                }
                rest = batches_above(&rest, self.log_end_offset());
            }
        }

        wait_for_all(&appends)?;
        self.raise_high_watermark(self.log_end_offset());
        Ok(())
    }

    /// Replaces the producers that the loaded batches have shown. A new segment keeps their snapshot, so that no
    /// restart or truncation reads the earlier batches again. Blocks on disk I/O.
    ///
    /// # Errors
    /// A refusal or a disk error.
    pub fn set_loaded_producers(&self, producers: Vec<ProducerEntry>) -> Result<(), StorageError> {
        if producers.is_empty() && self.producer_count() == 0 {
            return Ok(());
        }

        let end_offset = self.log_end_offset();
        self.state.context.work.checkpoint_and_wait()?;
        self.set_producers(&mut self.writer.lock(), Producers::from_snapshot(&producers));
        self.begin_empty_segment(end_offset)?;
        self.segments.store_producers(&snapshot_path(self.segments.partition_dir(), end_offset), producers)
    }

    /// Flushes the log, and then removes its mark. Blocks on disk I/O.
    ///
    /// # Errors
    /// A refusal or a disk error. The log stays half-loaded.
    pub fn finish_load(&self) -> Result<(), StorageError> {
        if !self.is_empty() {
            self.state.context.work.checkpoint_and_wait()?;
        }
        self.segments.remove_file(&self.dir().join(names::BACKUP_LOADING))?;
        self.state.status.set_half_loaded(false);
        Ok(())
    }
}

fn wait_for_all(appends: &[PendingAppend]) -> Result<(), StorageError> {
    for pending in appends {
        pending.wait()?;
    }
    Ok(())
}

fn batches_above(run: &Bytes, offset: i64) -> Bytes {
    let below = Batches::new(run).map_while(Result::ok).take_while(|(header, _)| header.next_offset() <= offset);
    run.slice(below.map(|(_, batch)| batch.len()).sum::<usize>()..)
}
