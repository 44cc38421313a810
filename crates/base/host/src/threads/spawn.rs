//! Starting threads, and waiting for their end.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread::{Builder, Result};

use super::{Receiver, channel, scheduler};

/// A running thread.
pub struct JoinHandle<T>(Running<T>);

enum Running<T> {
    Real(std::thread::JoinHandle<T>),
    Simulated(Receiver<Result<T>>),
}

impl<T> JoinHandle<T> {
    /// Blocks until the thread ends.
    ///
    /// # Errors
    /// The payload of its panic.
    pub fn join(self) -> Result<T> {
        match self.0 {
            Running::Real(thread) => thread.join(),
            Running::Simulated(result) => result.recv().unwrap_or_else(|closed| Err(Box::new(closed))),
        }
    }
}

/// Starts a thread.
///
/// # Errors
/// If the operating system cannot start a thread, and never in a simulation. `work` is dropped then.
pub fn spawn<T: Send + 'static>(name: &str, work: impl FnOnce() -> T + Send + 'static) -> io::Result<JoinHandle<T>> {
    let Some(scheduler) = scheduler::current() else {
        return Ok(JoinHandle(Running::Real(Builder::new().name(name.to_owned()).spawn(work)?)));
    };

    let (sender, result) = channel();
    let work = move || drop(sender.send(catch_unwind(AssertUnwindSafe(work))));
    scheduler.spawn(name, Box::new(work));
    Ok(JoinHandle(Running::Simulated(result)))
}

impl<T> std::fmt::Debug for JoinHandle<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JoinHandle")
    }
}
