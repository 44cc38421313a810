//! How fast background work may use the disk, so that the writes which producers wait for stay quick.

mod cold_read_throttle;
mod cold_reads;
mod disk_speed;
mod throttle;
mod write_throttle;

pub(crate) use cold_reads::ColdReads;
pub(crate) use disk_speed::DiskSpeed;
pub use throttle::Throttle;
pub(crate) use write_throttle::{RingFill, WriteThrottle};
