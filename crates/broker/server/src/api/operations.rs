//! The authorized operations of a client (KIP-430).

use authorizer::{CLUSTER_NAME, Check, ResourceType};

use crate::security::access::Access;

/// The value if the client did not request the operations.
const NOT_REQUESTED: i32 = i32::MIN;

/// Returns the operations on a resource if the client requested them.
pub(super) fn if_requested(is_requested: bool, access: &Access, resource: ResourceType, name: &str) -> i32 {
    if is_requested { access.operations(resource, name) } else { NOT_REQUESTED }
}

/// Returns the operations on the cluster if the client requested them. They are 0 if the client fails the check.
pub(super) fn on_cluster(is_requested: bool, access: &Access, check: Check) -> i32 {
    let is_hidden = is_requested && !access.allows(check, CLUSTER_NAME);
    if is_hidden { 0 } else { if_requested(is_requested, access, ResourceType::Cluster, CLUSTER_NAME) }
}
