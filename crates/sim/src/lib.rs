//! Simulations of whole programs: one seed gives one run.
//!
//! [`Schedule`] runs all threads of a program on one thread of the operating system, in an order that follows from a seed. [`block_on`] adds
//! asynchronous tasks. The simulated disk, clock and random numbers are in [`host::sim`].

mod panics;
mod runtime;
mod schedule;

pub use runtime::{block_on, kill_after};
pub use schedule::{Schedule, kill_other_threads, thread_name, thread_trace};
