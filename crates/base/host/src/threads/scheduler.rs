//! The interface to a simulation.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Runs the threads of a simulation, one at a time. All of them run on the same thread of the operating system.
pub trait Scheduler {
    /// Returns the simulated time since the start.
    fn now(&self) -> Duration;

    /// Starts a thread. It runs later, when the current thread waits.
    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>);

    /// May let other threads run first. Called whenever a thread is about to take a lock.
    fn may_pause(&self);

    /// Lets other threads run until `try_lock` returns true.
    fn wait_for_lock(&self, try_lock: &mut dyn FnMut() -> bool);

    /// Lets other threads run until one of them notifies `event`, or for this duration. Returns whether it was
    /// notified. `None` is an event that never happens.
    fn wait(&self, event: Option<usize>, limit: Option<Duration>) -> bool;

    /// Ends the waits of at most `count` threads for this event.
    fn notify(&self, event: usize, count: usize);
}

/// Set when the first simulation starts. Until then, locks need not look for one.
static IS_USED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT: RefCell<Option<Rc<dyn Scheduler>>> = const { RefCell::new(None) };
}

/// Returns the simulation that runs on this thread, or `None` outside simulations.
#[inline]
pub(super) fn current() -> Option<Rc<dyn Scheduler>> {
    if !IS_USED.load(Ordering::Relaxed) {
        return None;
    }
    CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
}

/// Lets the scheduler control everything that `work` does. Afterwards, the previous scheduler continues.
pub fn simulate<T>(scheduler: Rc<dyn Scheduler>, work: impl FnOnce() -> T) -> T {
    struct End(Option<Rc<dyn Scheduler>>);
    impl Drop for End {
        fn drop(&mut self) {
            CURRENT.set(self.0.take());
        }
    }

    IS_USED.store(true, Ordering::Relaxed);
    let _end = End(CURRENT.replace(Some(scheduler)));
    work()
}
