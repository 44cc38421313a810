//! Each operation that changes a cluster, once.
//!
//! An operation has two functions. `plan` reads the cluster, and returns what will change and who loses what. `apply`
//! takes that plan, and refuses if the cluster has changed in a way that makes it untrue. A plan fixes its offsets, so
//! new records alone do not.
//!
//! Commands print a plan, and the console renders it. Both pass a [`client::Cluster`]: over TCP, or inside the broker
//! as the console's user.

pub mod access;

pub mod erasure;

pub mod groups;

pub mod range_reader;

pub mod produce;

pub mod restore;

pub mod topics;

mod count;
pub mod units;

mod failure;

pub use count::{Count, Tally};
pub use failure::Failure;

/// The internal topics.
pub const INTERNAL: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Returns whether a topic is internal.
pub fn is_internal(topic: &str) -> bool {
    INTERNAL.contains(&topic)
}
