//! Clocks for tests.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use crate::Clock;
use crate::threads::uptime;

/// A clock that only changes when a test advances or sets it.
#[derive(Debug)]
pub struct ManualClock {
    now_ms: AtomicI64,
    monotonic_ms: AtomicU64,
}

impl ManualClock {
    /// Creates a clock with this time in milliseconds since 1970.
    pub fn new(now_ms: i64) -> ManualClock {
        ManualClock { now_ms: AtomicI64::new(now_ms), monotonic_ms: AtomicU64::new(0) }
    }

    /// Sets the wall clock, as an administrator may. The monotonic time does not change.
    pub fn set(&self, now_ms: i64) {
        self.now_ms.store(now_ms, Ordering::SeqCst);
    }

    /// Advances both times.
    pub fn advance(&self, by: Duration) {
        let by_ms = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.now_ms.fetch_add(by_ms.cast_signed(), Ordering::SeqCst);
        self.monotonic_ms.fetch_add(by_ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> i64 {
        self.now_ms.load(Ordering::SeqCst)
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.monotonic_ms.load(Ordering::SeqCst))
    }
}

/// The clock of a machine whose threads run in a [`Scheduler`](crate::threads::Scheduler).
#[derive(Clone, Copy, Debug)]
pub struct ScheduleClock {
    /// The wall-clock time at which the schedule started, in milliseconds since 1970.
    pub started_ms: i64,
}

impl Clock for ScheduleClock {
    fn now_ms(&self) -> i64 {
        self.started_ms + self.uptime_ms()
    }

    fn monotonic(&self) -> Duration {
        uptime()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_advancing_the_clock_changes_the_monotonic_time() {
        let clock = ManualClock::new(1_000);
        clock.advance(Duration::from_secs(2));
        assert_eq!((clock.now_ms(), clock.monotonic()), (3_000, Duration::from_secs(2)));
        clock.set(500);
        assert_eq!((clock.now_ms(), clock.monotonic()), (500, Duration::from_secs(2)));
    }
}
