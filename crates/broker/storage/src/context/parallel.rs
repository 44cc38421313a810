//! Processes several logs at a time.

use std::sync::Arc;

use host::threads::{self, Mutex};

use crate::error::StorageError;

/// With some hundred logs, more threads than these gain nothing.
const THREADS_MIN: usize = 8;
/// Thousands of logs mostly wait for their flushes, so they get a thread for this many.
const ITEMS_PER_THREAD: usize = 64;
const THREADS_MAX: usize = 32;

/// Returns the number of threads for this many items, on a disk of unknown speed.
pub(crate) fn threads_for(item_count: usize) -> usize {
    (item_count / ITEMS_PER_THREAD).clamp(THREADS_MIN, THREADS_MAX)
}

/// Processes all items with several threads, because a disk flushes many files in about the time of one. Each thread
/// has its own clone of `work`. Returns the first error of a thread, but only after all items are processed.
pub(crate) fn in_parallel<T, W>(items: Vec<T>, work: W) -> Result<(), StorageError>
where
    T: Send + 'static,
    W: FnMut(T) -> Result<(), StorageError> + Clone + Send + 'static,
{
    on_threads(threads_for(items.len()), items, work)
}

/// Does the same with at most this many threads, including the caller's.
///
/// The threads own their data, because a simulation cannot interleave threads that borrow.
pub(crate) fn on_threads<T, W>(threads_max: usize, items: Vec<T>, mut work: W) -> Result<(), StorageError>
where
    T: Send + 'static,
    W: FnMut(T) -> Result<(), StorageError> + Clone + Send + 'static,
{
    let thread_count = threads_max.min(items.len());

    let queue = Arc::new(Mutex::new(items.into_iter()));
    let mut run = move || {
        // The closure unlocks the queue before the work begins.
        let next = || queue.lock().next();
        let mut done = Ok(());
        while let Some(item) = next() {
            done = done.and(work(item));
        }
        done
    };

    // This thread works too, so it finishes the items even if no other thread can start.
    let others: Vec<_> = (1..thread_count).flat_map(|_| threads::spawn("yeoul-parallel", run.clone())).collect();
    let own = run();

    let joined = others.into_iter().map(|thread| thread.join().unwrap_or(Err(StorageError::Closed)));
    joined.fold(own, Result::and)
}
