//! Counts the reads of partitions, so that tests can measure the work of an operation without a clock.

use std::cell::Cell;

thread_local! {
    static VISITS: Cell<u64> = const { Cell::new(0) };
}

/// Returns how often this thread has read a partition of any image. No decision may depend on it.
pub fn partition_visits() -> u64 {
    VISITS.get()
}

pub(crate) fn count_visit() {
    VISITS.set(VISITS.get() + 1);
}
