//! CreateAcls, DeleteAcls and DescribeAcls (KIP-140, KIP-290, KIP-801, KIP-1276).

use std::collections::{BTreeMap, BTreeSet};

use authorizer::{Acl, CLUSTER_NAME, Filter, Operation, PatternType, Permission, ResourceType, is_valid_range};
use metadata::Image;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::create_acls_response::AclCreationResult;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use protocol::messages::{
    AccessControlEntryRecord, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse, RemoveAccessControlEntryRecord,
};
use protocol::{ApiError, ErrorCode, Uuid};

use crate::{Context, Decision, RECORDS_MAX};

/// The limit for the ACLs in a response to DeleteAcls. Each of several filters lists the ACLs that it matches.
const MATCHES_MAX: usize = 10 * RECORDS_MAX;

/// Decides a request for new ACLs. Each ACL has its own result.
/// An ACL that already exists is a success without a record.
pub fn create_acls(context: &mut Context<'_>, request: &CreateAclsRequest) -> Decision<CreateAclsResponse> {
    let image = context.image;
    let outcomes: Vec<_> = request.creations.iter().map(|creation| validated(image, creation)).collect();

    let mut missing: BTreeSet<Acl<'_>> = outcomes.iter().flatten().copied().collect();
    for known in image.security.acls() {
        missing.remove(&Acl::from(&**known));
    }
    if missing.len() > RECORDS_MAX {
        let refusal = ApiError::new(ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.");
        let results = vec![creation_result(Some(refusal)); outcomes.len()];
        return Decision::unchanged(CreateAclsResponse { results, ..Default::default() });
    }

    let records = missing.iter().map(|acl| acl.to_record(context.random_uuid()).into()).collect();
    let results = outcomes.into_iter().map(|outcome| creation_result(outcome.err())).collect();
    Decision { records, reply: CreateAclsResponse { results, ..Default::default() } }
}

fn creation_result(refusal: Option<ApiError>) -> AclCreationResult {
    let refused = |ApiError { code, message }| AclCreationResult { error_code: code.code(), error_message: message };
    refusal.map(refused).unwrap_or_default()
}

fn validated<'a>(image: &Image, creation: &'a AclCreation) -> Result<Acl<'a>, ApiError> {
    let acl = Acl {
        resource: creation.resource_type.into(),
        name: &creation.resource_name,
        pattern: creation.resource_pattern_type.into(),
        principal: &creation.principal,
        host: &creation.host,
        operation: creation.operation.into(),
        permission: creation.permission_type.into(),
    };
    if let Some(message) = fault(&acl) {
        return Err(invalid(message));
    }
    check_range(image, acl.host)?;
    Ok(acl)
}

/// Returns Kafka's message for an invalid ACL.
fn fault(acl: &Acl<'_>) -> Option<String> {
    let Acl { resource, name, pattern, principal, host, operation, permission } = *acl;
    let message = if resource == ResourceType::Cluster && name != CLUSTER_NAME {
        format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")
    } else if name.is_empty() {
        "Invalid empty resource name".to_owned()
    } else if !ResourceType::VALUES.contains(&resource) {
        format!("Invalid resourceType {resource}")
    } else if !matches!(pattern, PatternType::Literal | PatternType::Prefixed) {
        format!("Invalid patternType {pattern}")
    } else if !Operation::VALUES.contains(&operation) {
        format!("Invalid operation {operation}")
    } else if !Permission::VALUES.contains(&permission) {
        format!("Invalid permissionType {permission}")
    } else if !principal.contains(':') {
        format!(
            "Could not parse principal from `{principal}` (no colon is present separating the principal type from the principal name)"
        )
    } else if host.is_empty() {
        "Host pattern cannot be null or empty".to_owned()
    } else {
        return None;
    };
    Some(message)
}

fn check_range(image: &Image, host: &str) -> Result<(), ApiError> {
    if !host.contains('/') {
        return Ok(());
    }
    if !image.features.metadata_version().has_acl_ranges() {
        let message = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    if !is_valid_range(host) {
        let message = format!("Invalid CIDR notation '{host}': write a range as 10.0.0.0/8 or 2001:db8::/32");
        return Err(invalid(message));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// Decides a request to delete the ACLs that match some filters. If there are too many, it deletes none.
pub fn delete_acls(image: &Image, request: &DeleteAclsRequest) -> Decision<DeleteAclsResponse> {
    let (ids, filter_results) = deletions(image, request)
        .unwrap_or_else(|refusal| (BTreeSet::new(), vec![refused_filter(refusal); request.filters.len()]));
    let records = ids.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into()).collect();
    Decision { records, reply: DeleteAclsResponse { filter_results, ..Default::default() } }
}

fn deletions(
    image: &Image,
    request: &DeleteAclsRequest,
) -> Result<(BTreeSet<Uuid>, Vec<DeleteAclsFilterResult>), ApiError> {
    let mut ids = BTreeSet::new();
    let mut results = Vec::new();
    let mut matches = 0;

    for filter in &request.filters {
        match matching(image, filter_of(filter)) {
            Ok(acls) => {
                ids.extend(acls.iter().map(|acl| acl.id));
                matches += acls.len();
                let matching_acls = acls.into_iter().map(deleted).collect();
                results.push(DeleteAclsFilterResult { matching_acls, ..Default::default() });
            }
            Err(refusal) => results.push(refused_filter(refusal)),
        }
        if ids.len() > RECORDS_MAX || matches > MATCHES_MAX {
            return Err(invalid(format!("Cannot remove more than {RECORDS_MAX} acls in a single delete operation.")));
        }
    }
    Ok((ids, results))
}

fn filter_of(filter: &DeleteAclsFilter) -> Filter<'_> {
    Filter {
        resource: filter.resource_type_filter.into(),
        name: filter.resource_name_filter.as_deref(),
        pattern: filter.pattern_type_filter.into(),
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter.operation.into(),
        permission: filter.permission_type.into(),
    }
}

fn matching<'a>(image: &'a Image, filter: Filter<'_>) -> Result<Vec<&'a AccessControlEntryRecord>, ApiError> {
    if filter.resource == ResourceType::Unknown || filter.pattern == PatternType::Unknown {
        return Err(invalid("Unknown patternFilter."));
    }
    if filter.operation == Operation::Unknown || filter.permission == Permission::Unknown {
        return Err(invalid("Unknown entryFilter."));
    }

    Ok(image.security.acls().map(|acl| &**acl).filter(|acl| filter.matches(&Acl::from(*acl))).collect())
}

fn refused_filter(ApiError { code, message }: ApiError) -> DeleteAclsFilterResult {
    DeleteAclsFilterResult { error_code: code.code(), error_message: message, ..Default::default() }
}

fn deleted(acl: &AccessControlEntryRecord) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    }
}

/// Returns the ACLs that match a filter, grouped and ordered by resource.
pub fn describe_acls(image: &Image, request: &DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = Filter {
        resource: request.resource_type_filter.into(),
        name: request.resource_name_filter.as_deref(),
        pattern: request.pattern_type_filter.into(),
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation.into(),
        permission: request.permission_type.into(),
    };
    match matching(image, filter) {
        Ok(acls) => DescribeAclsResponse { resources: by_resource(&acls), ..Default::default() },
        Err(ApiError { code, message }) => {
            DescribeAclsResponse { error_code: code.code(), error_message: message, ..Default::default() }
        }
    }
}

fn by_resource(acls: &[&AccessControlEntryRecord]) -> Vec<DescribeAclsResource> {
    let mut grouped: BTreeMap<(i8, &str, i8), Vec<AclDescription>> = BTreeMap::new();
    for acl in acls {
        grouped.entry((acl.resource_type, &acl.resource_name, acl.pattern_type)).or_default().push(AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        });
    }

    let resource = |((resource_type, name, pattern_type), acls): ((i8, &str, i8), _)| DescribeAclsResource {
        resource_type,
        resource_name: name.to_owned(),
        pattern_type,
        acls,
    };
    grouped.into_iter().map(resource).collect()
}
