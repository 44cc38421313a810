//! How long each lock is held. Threads cannot share that time, so it limits the work of any number of cores.
//!
//! Measuring slows each lock, so it is off until [`start_hold_times`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

static IS_STARTED: AtomicBool = AtomicBool::new(false);
static TIMES: parking_lot::Mutex<BTreeMap<LockId, Duration>> = parking_lot::Mutex::new(BTreeMap::new());

/// The address of a lock, and the type of its value.
type LockId = (usize, &'static str);

/// Measures all later holds of this process. A lock that was held once keeps its entry.
pub fn start_hold_times() {
    IS_STARTED.store(true, Ordering::Relaxed);
}

/// Returns the time for which the busiest lock of each type of value was held. It includes preemptions of the holders.
pub fn hold_times() -> BTreeMap<&'static str, Duration> {
    let mut longest = BTreeMap::new();
    for ((_, value_type), time) in TIMES.lock().iter() {
        let known = longest.entry(*value_type).or_insert(*time);
        *known = (*time).max(*known);
    }
    longest
}

/// A running measurement of a lock.
#[derive(Debug)]
pub(super) struct Hold {
    lock: LockId,
    began: Instant,
}

impl Hold {
    /// Begins to measure the lock of this value, unless measuring is off.
    pub(super) fn begin<T: ?Sized>(value: &T) -> Option<Box<Hold>> {
        if !IS_STARTED.load(Ordering::Relaxed) {
            return None;
        }
        Some(Hold::of((std::ptr::from_ref(value).addr(), std::any::type_name::<T>())))
    }

    #[cold]
    fn of(lock: LockId) -> Box<Hold> {
        Box::new(Hold { lock, began: Instant::now() })
    }
}

impl Drop for Hold {
    #[cold]
    fn drop(&mut self) {
        let time = self.began.elapsed();
        *TIMES.lock().entry(self.lock).or_default() += time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::threads::{Mutex, unlocked};

    #[test]
    fn a_hold_is_counted_when_its_lock_is_released() {
        struct Measured;
        let is_counted = || hold_times().contains_key(std::any::type_name::<Measured>());
        start_hold_times();

        let mutex = Mutex::new(Measured);
        let mut guard = mutex.lock();
        assert!(!is_counted());
        assert!(unlocked(&mut guard, is_counted));
    }
}
