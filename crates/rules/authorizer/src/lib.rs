//! ACLs: their index, the permission checks of each API, and the decision (pure).
//!
//! The rules are those of Apache Kafka's `StandardAuthorizer` (KIP-801). The metadata image contains an [`Index`] of
//! all [`Acl`]s. For each request, the broker builds a [`Subject`] and passes it the constants in [`checks`].

#![warn(clippy::missing_errors_doc)]

mod acl;
mod by_name;
pub mod checks;
mod decision;
mod filter;
mod hosts;
mod index;
mod user_removal;

pub use acl::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD, WILDCARD_PRINCIPAL};
pub use checks::Check;
pub use decision::{Subject, Verdict};
pub use filter::Filter;
pub use hosts::{Hosts, is_valid_range};
pub use index::Index;
pub use user_removal::{NOBODY, UserRemoval};
