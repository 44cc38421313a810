//! The permission checks of each API, generated from `schemas/permissions.tsv`.

use protocol::{ApiKey, ErrorCode};

use crate::{Operation, ResourceType};

/// A permission that a request, or an item of it, needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Check {
    /// The type of the resource.
    pub resource: ResourceType,
    /// Whether the permission on any resource of the type passes the check.
    pub is_on_any: bool,
    /// The operation on the resource.
    pub operation: Operation,
    /// An operation on the cluster that also passes the check.
    pub or_on_cluster: Option<Operation>,
    /// The error code of a denial.
    pub error: ErrorCode,
}

/// The rows of the table in `docs/reference/permissions.md`.
pub const DOCUMENTATION: &str = include_str!(concat!(env!("OUT_DIR"), "/checks.md"));

/// Returns whether an API has a check. `None` if the table has no line for the API.
pub const fn needs_permission(api: ApiKey) -> Option<bool> {
    let mut at = 0;
    while at < APIS.len() {
        if APIS[at].0.0 == api.0 {
            return Some(APIS[at].1);
        }
        at += 1;
    }
    None
}

include!(concat!(env!("OUT_DIR"), "/checks.rs"));
