//! Simulations of whole programs: one seed gives one run.
//!
//! [`Schedule`] runs all threads of a program on one thread of the operating system, in an order that follows from a
//! seed. [`block_on`] adds asynchronous tasks, and [`Process`] adds further programs. The simulated disk, clock and
//! random numbers are in [`host::sim`].

#![warn(clippy::missing_errors_doc)]

mod log;
mod panics;
mod process;
mod runtime;
mod schedule;

pub use log::print_log_during;
pub use process::Process;
pub use runtime::block_on;
pub use schedule::{Schedule, run_test, thread_name, thread_trace};
pub use sim_macros::test;
