//! The two halves of an ACL, as `kafka-acls` prints them and as requests contain them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use authorizer::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
use client::{ClientError, Cluster};
use protocol::ErrorCode;
use protocol::messages::DescribeAclsRequest;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use text::escaped;

/// Entries by their resource pattern.
pub type Acls = BTreeMap<Pattern, BTreeSet<Entry>>;

/// The resources of an ACL, or a filter for them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the fields are those of `authorizer::Acl`")]
pub struct Pattern {
    pub resource: ResourceType,
    pub name: String,
    pub pattern: PatternType,
}

/// The rest of an ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the fields are those of `authorizer::Acl`")]
pub struct Entry {
    pub principal: String,
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

impl Pattern {
    /// Returns the pattern of the cluster itself.
    pub fn cluster() -> Pattern {
        Pattern { resource: ResourceType::Cluster, name: CLUSTER_NAME.to_owned(), pattern: PatternType::Literal }
    }

    /// Joins the two halves.
    pub fn acl<'a>(&'a self, entry: &'a Entry) -> Acl<'a> {
        let Entry { principal, host, operation, permission } = entry;
        Acl {
            resource: self.resource,
            name: &self.name,
            pattern: self.pattern,
            principal,
            host,
            operation: *operation,
            permission: *permission,
        }
    }

    /// Returns the part of a request that adds an entry.
    pub fn creation(&self, entry: &Entry) -> AclCreation {
        AclCreation {
            resource_type: self.resource.code(),
            resource_name: self.name.clone(),
            resource_pattern_type: self.pattern.code(),
            principal: entry.principal.clone(),
            host: entry.host.clone(),
            operation: entry.operation.code(),
            permission_type: entry.permission.code(),
        }
    }

    /// Returns the filter for one entry, or for all entries.
    pub fn deletion(&self, entry: Option<&Entry>) -> DeleteAclsFilter {
        DeleteAclsFilter {
            resource_type_filter: self.resource.code(),
            resource_name_filter: Some(self.name.clone()),
            pattern_type_filter: self.pattern.code(),
            principal_filter: entry.map(|entry| entry.principal.clone()),
            host_filter: entry.map(|entry| entry.host.clone()),
            operation: entry.map_or(Operation::Any, |entry| entry.operation).code(),
            permission_type: entry.map_or(Permission::Any, |entry| entry.permission).code(),
        }
    }
}

/// Returns each entry with its pattern.
pub fn joined(acls: &Acls) -> impl Iterator<Item = Acl<'_>> {
    acls.iter().flat_map(|(pattern, entries)| entries.iter().map(move |entry| pattern.acl(entry)))
}

/// The reverse of [`Pattern::acl`].
pub fn halves(acl: &Acl<'_>) -> (Pattern, Entry) {
    let Acl { resource, name, pattern, principal, host, operation, permission } = *acl;
    let entry = Entry { principal: principal.to_owned(), host: host.to_owned(), operation, permission };
    (Pattern { resource, name: name.to_owned(), pattern }, entry)
}

/// Returns the request for all entries of a pattern, or of all patterns.
pub fn description(pattern: Option<&Pattern>) -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: pattern.map_or(ResourceType::Any, |pattern| pattern.resource).code(),
        resource_name_filter: pattern.map(|pattern| pattern.name.clone()),
        pattern_type_filter: pattern.map_or(PatternType::Any, |pattern| pattern.pattern).code(),
        principal_filter: None,
        host_filter: None,
        operation: Operation::Any.code(),
        permission_type: Permission::Any.code(),
    }
}

/// Returns all ACLs. A cluster without an authorizer has none.
pub async fn all(cluster: &mut Cluster) -> Result<Acls, ClientError> {
    match cluster.describe_acls(&description(None)).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(Acls::new()),
        resources => Ok(resources?.into_iter().map(described).collect()),
    }
}

/// Converts a resource of a response.
pub fn described(resource: DescribeAclsResource) -> (Pattern, BTreeSet<Entry>) {
    let DescribeAclsResource { resource_type, resource_name: name, pattern_type, acls } = resource;
    let entry = |AclDescription { principal, host, operation, permission_type }| Entry {
        principal,
        host,
        operation: operation.into(),
        permission: permission_type.into(),
    };
    (
        Pattern { resource: resource_type.into(), name, pattern: pattern_type.into() },
        acls.into_iter().map(entry).collect(),
    )
}

/// Whether an ACL of a response denies something to a group of users.
pub fn has_group_denials(resources: Vec<DescribeAclsResource>) -> bool {
    let acls: Acls = resources.into_iter().map(described).collect();
    joined(&acls).any(|acl| acl.is_group_denial())
}

/// Returns an indented line for each entry, without a final line break.
pub fn lines<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> String {
    entries.into_iter().map(|entry| format!("\t{entry}")).collect::<Vec<_>>().join("\n")
}

impl fmt::Display for Pattern {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Pattern { resource, name, pattern } = self;
        write!(formatter, "ResourcePattern(resourceType={resource}, name={}, patternType={pattern})", escaped(name))
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Entry { principal, host, operation, permission } = self;
        let [principal, host] = [principal, host].map(|text| escaped(text));
        write!(formatter, "(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }
}
