//! A simulated machine: a disk that can fail and lose power, a manual clock, and deterministic random numbers.

mod clock;
mod device;
mod disk;
mod faults;
mod file;
mod machine;
mod names;
mod random;
mod seeds;

pub use clock::{ManualClock, ScheduleClock};
pub use device::{DiskSpeed, WriteCounts};
pub use disk::{Hold, SECTOR_BYTES, SimDisk};
pub use faults::DiskFault;
pub use random::SeededRandom;
pub use seeds::{seeds, variable};
