//! Checkpoints: flush the segments, store the recovery points, and free the journal.
//!
//! The logs that have changed flush in parallel. Three flushes must follow, one after the other:
//!
//! 1. The new file of the recovery points. It promises that the records of the segments and the names of their
//!    directories are on disk.
//! 2. Its name. Before the first flush, a power failure could leave an incomplete file under that name.
//! 3. The journal's superblock, which frees the entries. Above a stored recovery point, a start takes damage for an
//!    interrupted write, and only these entries could restore the records.
//!
//! New partitions add a flush of their names before the first. New log start offsets add two flushes before the third,
//! because their deleted records would return without the entries.

use std::sync::Arc;
use std::time::Duration;

use host::threads::Mutex;

use crate::context::{Context, on_threads, threads_for};
use crate::error::StorageError;
use crate::journal::Lsn;
use crate::log::Log;
use crate::pacing::WriteThrottle;

/// Below this number, a checkpoint flushes one log after another, which delays the writes of the journal less.
/// With more logs, the journal would fill meanwhile: a cloud disk needs 1 to 3 ms for each flush.
const PARALLEL_LOGS_MIN: usize = 16;
/// A slow disk gets so many threads that each waits about this long for its flushes.
const FLUSH_TIME_PER_THREAD: Duration = Duration::from_millis(50);
/// More flushes at once would only fill the queue of the disk, in which the journal waits too.
const THREADS_MAX: usize = 64;
/// From this number of logs on, the quiet ones keep no flushed batches in memory.
const MANY_LOGS_MIN: usize = 512;

/// Writes all batches that are durable now to the segments, and frees their part of the journal. If a log fails, all
/// logs stay dirty and the journal is not freed.
pub(crate) fn checkpoint(context: &Context<Log>, throttle: &Arc<Mutex<WriteThrottle>>) -> Result<(), StorageError> {
    if let Some(error) = context.health.failure() {
        // The next start needs the journal.
        return Err(error);
    }

    // Read this before the dirty logs, so that the flushes cover every entry that the journal will release.
    let up_to = context.journal.durable();
    context.segment_writers.begin_checkpoint();
    let (dirty, names_unsynced) =
        context.work.with(|todo| (std::mem::take(&mut todo.dirty), std::mem::take(&mut todo.names_unsynced)));

    let flushed = flush_logs(context, &dirty, throttle);
    let named = flushed.and_then(|()| sync_names(context, names_unsynced));
    let done = named.and_then(|()| finish_checkpoint(context, up_to));
    if done.is_err() {
        for log in &dirty {
            log.mark_dirty();
        }
        context.work.with(|todo| todo.names_unsynced |= names_unsynced);
    }

    context.announcer.announce();
    context.sweep_tails();
    done
}

fn sync_names(context: &Context<Log>, unsynced: bool) -> Result<(), StorageError> {
    let unsynced = context.work.with(|todo| std::mem::take(&mut todo.names_unsynced)) || unsynced;
    if !unsynced {
        return Ok(());
    }

    let synced = context.host.disk.sync_dir(&context.dir);
    if synced.is_err() {
        context.work.name_added();
    }
    synced.map_err(|source| StorageError::io(&context.dir, source))
}

fn finish_checkpoint(context: &Context<Log>, up_to: Lsn) -> Result<(), StorageError> {
    // A truncation between these two steps would leave neither its entry nor its lower recovery point.
    let _unpinned = context.journal_pin.write();
    context.store_recovery_points()?;
    // The stored recovery points must confirm the flushes before the journal can reuse its space.
    context.journal.release(up_to)
}

/// Flushes the records that are acknowledged now. Returns the first error, but only after all logs were tried.
fn flush_logs(
    context: &Context<Log>,
    logs: &[Arc<Log>],
    throttle: &Arc<Mutex<WriteThrottle>>,
) -> Result<(), StorageError> {
    let throttle = Arc::clone(throttle);
    let are_many = logs.len() >= MANY_LOGS_MIN;
    let flush = move |log: Arc<Log>| if log.is_deleted() { Ok(()) } else { flush_log(&log, &throttle, are_many) };

    on_threads(flushing_threads(logs.len(), context.large_writes.flush_time()), logs.to_vec(), flush)
}

fn flushing_threads(log_count: usize, flush_time: Option<Duration>) -> usize {
    let for_count = if log_count < PARALLEL_LOGS_MIN { 1 } else { threads_for(log_count) };
    let of_each_flush = flush_time.unwrap_or_default().div_duration_f64(FLUSH_TIME_PER_THREAD);
    let for_time = (log_count as f64 * of_each_flush) as usize;
    for_time.clamp(for_count, THREADS_MAX)
}

fn flush_log(log: &Arc<Log>, throttle: &Mutex<WriteThrottle>, is_one_of_many: bool) -> Result<(), StorageError> {
    // Clear the flag before reading the log, so that a concurrent append sets it again.
    log.clear_dirty();
    let flushed = log.flush_acknowledged(throttle);

    // Records can be waiting for this flush.
    log.announce_high_watermark();
    if flushed.is_ok() {
        log.evict_unneeded(is_one_of_many);
    }
    if log.segments().reserves_space() || log.segments().keeps_file() {
        log.mark_dirty();
    }

    // A deleted log needs no flush.
    if log.is_deleted() { Ok(()) } else { flushed }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_flushes_get_more_threads() {
        let threads = |flush_us: Option<u64>| {
            [4, 15, 300, 3_000].map(|log_count| flushing_threads(log_count, flush_us.map(Duration::from_micros)))
        };
        assert_eq!(threads(None), [1, 1, 8, 32]);
        assert_eq!(threads(Some(200)), [1, 1, 8, 32]);
        assert_eq!(threads(Some(2_600)), [1, 1, 15, 64]);
        assert_eq!(threads(Some(10_100)), [1, 3, 60, 64]);
    }
}
