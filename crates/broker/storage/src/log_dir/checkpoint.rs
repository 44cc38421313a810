//! Checkpoints: flush the segments, store the recovery points, and free the journal.

use std::path::Path;
use std::sync::Arc;

use host::threads::Mutex;

use super::context::Context;
use super::parallel::in_parallel;
use crate::error::StorageError;
use crate::files::offset_checkpoint;
use crate::journal::Lsn;
use crate::log::Log;
use crate::pacing::{RingFill, WriteThrottle};

/// A checkpoint flushes fewer logs in turn, which delays the writes of the journal less.
const PARALLEL_LOGS_MIN: usize = 512;

impl Context {
    /// Writes all batches that are durable now to the segments, and frees their part of the journal. If a log fails, all logs stay dirty
    /// and the journal is not freed.
    pub(super) fn checkpoint(&self, throttle: &mut WriteThrottle) -> Result<(), StorageError> {
        if let Some(error) = self.health.failure() {
            // The next start needs the journal.
            return Err(error);
        }
        let up_to = self.journal.durable();
        self.segment_writers.begin_checkpoint();
        let (dirty, names_unsynced) =
            self.work.with(|todo| (std::mem::take(&mut todo.dirty), std::mem::take(&mut todo.names_unsynced)));
        let flushed = flush_logs(&dirty, throttle);
        let named = flushed.and_then(|()| self.sync_names(names_unsynced));
        let done = named.and_then(|()| self.finish_checkpoint(up_to));
        if done.is_err() {
            dirty.iter().for_each(Log::mark_dirty);
            self.work.with(|todo| todo.names_unsynced |= names_unsynced);
        }
        self.announcer.announce();
        self.sweep_tails();
        done
    }

    /// Returns the size of the next flushed chunk of a segment, or `None` if there is no time for such flushes.
    pub(crate) fn chunk_bytes(&self, throttle: &WriteThrottle) -> Option<usize> {
        let bytes = throttle.chunk_bytes().filter(|_| !self.work.with(|todo| todo.forbids_pauses()))?;
        // The flush of a smaller chunk would take longer than its write.
        Some(bytes.max(self.large_writes.threshold_bytes()))
    }

    /// Pauses after a write to a segment, unless there is urgent work.
    pub(crate) fn pause_after_write(&self, throttle: &mut WriteThrottle, written: usize) {
        self.journal.note_checkpoint_step();
        let (used, capacity) = self.journal.ring_usage();
        let now = self.host.clock.monotonic();
        throttle.note(now, self.journal.written_bytes(), RingFill { used, capacity });
        let pause = throttle.pause_after(written);
        if !pause.is_zero() && self.journal.failure().is_none() {
            self.work.pause_unless_urgent(pause);
        }
    }

    fn sync_names(&self, unsynced: bool) -> Result<(), StorageError> {
        let unsynced = self.work.with(|todo| std::mem::take(&mut todo.names_unsynced)) || unsynced;
        if !unsynced {
            return Ok(());
        }
        let synced = self.host.disk.sync_dir(&self.dir);
        if synced.is_err() {
            self.work.name_added();
        }
        synced.map_err(|source| StorageError::io(&self.dir, source))
    }

    fn finish_checkpoint(&self, up_to: Lsn) -> Result<(), StorageError> {
        self.store_recovery_points()?;
        self.journal.release(up_to)
    }

    /// Stores the recovery points and log start offsets of all logs. They are on disk when this returns.
    pub(crate) fn store_recovery_points(&self) -> Result<(), StorageError> {
        let _guard = self.checkpointing.lock();
        self.store_offsets(offset_checkpoint::RECOVERY_POINT, Log::recovery_point, |_| true)?;
        // Limit the start to the recovery point: the journal still holds a newer log start offset.
        let start = |log: &Log| log.local_log_start_offset().min(log.recovery_point());
        self.store_offsets(offset_checkpoint::LOG_START, start, |_| true)
    }

    pub(super) fn store_offsets(
        &self,
        name: &str,
        offset: impl Fn(&Log) -> i64,
        wanted: impl Fn(&Log) -> bool,
    ) -> Result<(), StorageError> {
        let mut offsets = self.unopened_offsets(name);
        let logs = self.all_logs();
        let known = logs.iter().filter(|log| wanted(log));
        offsets.extend(known.map(|log| (log.id().topic_partition(), offset(log))));
        offsets.sort_by(|(a, _), (b, _)| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        let entries = offsets.iter().map(|(log, offset)| (&*log.topic, log.partition, *offset));
        let path = self.dir.join(name);
        if entries.len() == 0 && !self.host.disk.exists(&path) {
            return Ok(());
        }
        self.store_offset_file(&path, &entries.collect::<Vec<_>>())
    }

    /// Replaces a checkpoint file. Uses the reserve if the disk is full.
    pub(super) fn store_offset_file(&self, path: &Path, entries: &[(&str, i32, i64)]) -> Result<(), StorageError> {
        let store = || offset_checkpoint::store(&*self.host.disk, path, entries.iter().copied());
        match store() {
            Err(error) if error.is_disk_full() && self.free_space_for_small_file() => Ok(store()?),
            stored => Ok(stored?),
        }
    }
}

/// Flushes the records that are acknowledged now. Returns the first error, but only after all logs were tried.
fn flush_logs(logs: &[Arc<Log>], throttle: &mut WriteThrottle) -> Result<(), StorageError> {
    let throttle = Mutex::new(throttle);
    let are_many = logs.len() >= PARALLEL_LOGS_MIN;
    let flush = |log: &Arc<Log>| if log.is_deleted() { Ok(()) } else { flush_log(log, &throttle, are_many) };
    if are_many { in_parallel(logs, || &flush) } else { logs.iter().map(flush).fold(Ok(()), Result::and) }
}

fn flush_log(log: &Arc<Log>, throttle: &Mutex<&mut WriteThrottle>, is_one_of_many: bool) -> Result<(), StorageError> {
    // Clear the flag before reading the log, so that a concurrent append sets it again.
    log.clear_dirty();
    log.expire_note();
    let flushed = log.flush_acknowledged(throttle);
    // Records can be waiting for this flush.
    log.announce_high_watermark();
    if flushed.is_ok() {
        log.evict_unneeded(is_one_of_many);
    }
    if log.reserves_space() {
        log.mark_dirty();
    }
    // A deleted log needs no flush.
    if log.is_deleted() { Ok(()) } else { flushed }
}
