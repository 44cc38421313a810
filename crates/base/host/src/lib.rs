//! The operating system's services (disk, clock, random numbers, threads), with a real and a simulated implementation.
//!
//! Only this crate opens files, reads the clock, generates random numbers and starts threads, so that tests can
//! simulate all of them.

#![warn(clippy::missing_errors_doc)]

mod access;
mod aligned;
mod clock;
mod descriptors;
mod disk;
mod hash;
mod memory;
pub mod os;
mod other_processes;
mod process;
mod random;
mod real_disk;
mod residency;
pub mod sim;
pub mod threads;

use std::sync::Arc;

pub use access::DeniedDirectory;
pub use aligned::{AlignedBuffer, BLOCK_BYTES};
pub use clock::{Clock, SystemClock};
pub use descriptors::{OPEN_FILES_ADVICE, check_spare_descriptors, report_lack_of_descriptors};
pub use disk::{DirEntry, Disk, File, FileLock, OpenMode, Space};
pub use hash::{HashMap, HashSet, HashState};
pub use memory::{cores, has_memory_limit, memory_bytes};
pub use other_processes::{
    OtherProcess, end_with_parent, is_paused, other_processes, own_program, pause, resume, terminate,
    terminate_and_wait,
};
pub use process::{ProcessUsage, forbid_core_dumps, process_usage, raise_open_files};
pub use random::{OsRandom, Random};
pub use real_disk::RealDisk;

/// A machine with its disk, clock and random numbers.
#[derive(Clone)]
pub struct Host {
    /// The file systems.
    pub disk: Arc<dyn Disk>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The random number generator.
    pub random: Arc<dyn Random>,
}

impl Host {
    /// Returns the real machine.
    pub fn real() -> Host {
        Host { disk: Arc::new(RealDisk::DURABLE), clock: Arc::new(SystemClock::default()), random: Arc::new(OsRandom) }
    }
}
