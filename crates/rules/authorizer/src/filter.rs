//! The filters of DescribeAcls and DeleteAcls (KIP-140, KIP-290).

use crate::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// Selects ACLs. `None` and `Any` match all values. Principals and hosts are compared as text, without wildcards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Filter<'a> {
    /// The type of the resources.
    pub resource: ResourceType,
    /// The name in the ACL. With [`PatternType::Match`], the name of a resource.
    pub name: Option<&'a str>,
    /// The pattern type.
    pub pattern: PatternType,
    /// The principal.
    pub principal: Option<&'a str>,
    /// The host.
    pub host: Option<&'a str>,
    /// The operation.
    pub operation: Operation,
    /// The effect.
    pub permission: Permission,
}

impl Filter<'_> {
    /// Whether the filter selects the ACL.
    pub fn matches(&self, acl: &Acl<'_>) -> bool {
        (self.resource == ResourceType::Any || self.resource == acl.resource)
            && (self.operation == Operation::Any || self.operation == acl.operation)
            && (self.permission == Permission::Any || self.permission == acl.permission)
            && self.principal.is_none_or(|principal| principal == acl.principal)
            && self.host.is_none_or(|host| host == acl.host)
            && self.matches_name(acl)
    }

    fn matches_name(&self, acl: &Acl<'_>) -> bool {
        let is_equal = self.name.is_none_or(|name| name == acl.name);
        match (self.pattern, acl.pattern) {
            (PatternType::Any, _) => is_equal,
            (PatternType::Match, PatternType::Prefixed) => self.name.is_none_or(|name| name.starts_with(acl.name)),
            (PatternType::Match, _) => is_equal || acl.name == WILDCARD,
            (wanted, pattern) => wanted == pattern && is_equal,
        }
    }
}
