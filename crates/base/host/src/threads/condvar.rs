//! Condition variables.

use std::ptr;
use std::time::Duration;

use super::{Exclusive, MutexGuard, scheduler, unlocked, uptime};

/// Blocks threads until another one notifies them.
#[derive(Debug, Default)]
pub struct Condvar(parking_lot::Condvar);

/// Tells whether a wait ended because of its time limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitTimeoutResult(bool);

impl WaitTimeoutResult {
    /// Returns whether the time limit ended the wait.
    pub fn timed_out(self) -> bool {
        self.0
    }
}

impl Condvar {
    /// Creates a condition variable.
    pub const fn new() -> Condvar {
        Condvar(parking_lot::Condvar::new())
    }

    /// Releases the lock, blocks until a notification, and takes the lock again.
    pub fn wait<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>) {
        match scheduler::current() {
            None => Exclusive::interrupt(guard, |guard| self.0.wait(guard)),
            Some(scheduler) => {
                unlocked(guard, || scheduler.wait(Some(self.event()), None));
            }
        }
    }

    /// Like [`wait`](Condvar::wait), but at most for this duration.
    pub fn wait_for<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) -> WaitTimeoutResult {
        let timed_out = match scheduler::current() {
            None => Exclusive::interrupt(guard, |guard| self.0.wait_for(guard, timeout).timed_out()),
            Some(scheduler) => !unlocked(guard, || scheduler.wait(Some(self.event()), Some(timeout))),
        };
        WaitTimeoutResult(timed_out)
    }

    /// Like [`wait`](Condvar::wait), but at most until this [`uptime`].
    pub fn wait_until<T: ?Sized>(&self, guard: &mut MutexGuard<'_, T>, end: Duration) -> WaitTimeoutResult {
        self.wait_for(guard, end.saturating_sub(uptime()))
    }

    /// Wakes one waiting thread.
    pub fn notify_one(&self) {
        match scheduler::current() {
            None => drop(self.0.notify_one()),
            Some(scheduler) => scheduler.notify(self.event(), 1),
        }
    }

    /// Wakes all waiting threads.
    pub fn notify_all(&self) {
        match scheduler::current() {
            None => drop(self.0.notify_all()),
            Some(scheduler) => scheduler.notify(self.event(), usize::MAX),
        }
    }

    fn event(&self) -> usize {
        ptr::from_ref(self).addr()
    }
}
