//! Threads, locks and waits that a simulation can control.
//!
//! On a real machine, these are the threads of the operating system and the locks of `parking_lot`. In a simulation, a
//! [`Scheduler`] runs one thread at a time. So a run can be repeated, although the code uses ordinary threads.

mod channel;
mod condvar;
mod hold_times;
mod locks;
mod scheduler;
mod spawn;

use std::sync::OnceLock;
use std::time::{Duration, Instant};

pub use channel::{Receiver, Sender, channel};
pub use condvar::{Condvar, WaitTimeoutResult};
pub use hold_times::{hold_times, start_hold_times};
pub use locks::{Exclusive, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, unlocked};
pub use scheduler::{Scheduler, simulate};
pub use spawn::{JoinHandle, spawn};

/// Returns the time since a fixed but arbitrary moment. In a simulation, this is the simulated time.
pub fn uptime() -> Duration {
    static START: OnceLock<Instant> = OnceLock::new();
    match scheduler::current() {
        Some(scheduler) => scheduler.now(),
        None => START.get_or_init(Instant::now).elapsed(),
    }
}

/// Returns whether this thread belongs to a simulation.
pub fn is_simulated() -> bool {
    scheduler::current().is_some()
}

/// Blocks the thread for this duration.
pub fn sleep(duration: Duration) {
    match scheduler::current() {
        Some(scheduler) => drop(scheduler.wait(None, Some(duration))),
        None => std::thread::sleep(duration),
    }
}
