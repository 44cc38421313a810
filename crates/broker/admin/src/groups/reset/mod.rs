//! Moves the offsets of a group without members.

mod scenario;

pub use scenario::{PartitionOffsets, Scenario, Target};
