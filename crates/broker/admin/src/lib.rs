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

/// Returns a sentence that names the most similar of the `existing` names, or else the command that lists them.
pub fn for_missing<'a>(name: &str, existing: impl IntoIterator<Item = &'a str>, list_command: &str) -> String {
    match config::closest(name, existing) {
        Some(similar) => format!("Did you mean '{}'?", similar.escape_debug()),
        None => format!("`yeoul {list_command}` lists those that you may see."),
    }
}

/// Identifies the facts of a plan, so that a confirmation can carry it.
pub fn fingerprint(facts: &impl std::fmt::Debug) -> String {
    protocol::records::key_hash(protocol::Uuid::ZERO, format!("{facts:?}").as_bytes()).to_string()
}
