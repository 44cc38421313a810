//! Operations on users, ACLs and quotas.

pub mod entries;
pub mod reports;
