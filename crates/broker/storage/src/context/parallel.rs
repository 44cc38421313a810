//! Processes several logs at a time.

use std::sync::atomic::{AtomicUsize, Ordering};

use host::threads;

use crate::error::StorageError;

/// Largest number of threads.
const THREADS_MAX: usize = 8;

/// Processes all items with several threads, because a disk flushes many files in about the time of one. Calls
/// `new_worker` for each thread. Returns the first error of a thread, but only after all items are processed.
pub(crate) fn in_parallel<T, W>(items: &[T], new_worker: impl Fn() -> W + Sync) -> Result<(), StorageError>
where
    T: Sync,
    W: FnMut(&T) -> Result<(), StorageError>,
{
    let next = AtomicUsize::new(0);
    let run = || {
        let mut work = new_worker();
        let mut result = Ok(());
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            result = result.and(work(item));
        }
        result
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            (1..THREADS_MAX.min(items.len())).map(|_| threads::spawn_scoped(scope, "yeoul-parallel", run)).collect();
        let own = run();
        let joined = threads.into_iter().flatten().map(|thread| thread.join().unwrap_or(Err(StorageError::Closed)));
        joined.fold(own, Result::and)
    })
}
