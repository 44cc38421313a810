//! CreateAcls and DeleteAcls: their limits, and their effect on the index in the image.

use authorizer::{Index, Operation, PatternType, Permission, ResourceType};
use protocol::ErrorCode;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest, FeatureLevelRecord};

use crate::support::TestCluster;

fn creation(topic: &str, host: &str) -> AclCreation {
    AclCreation {
        resource_type: ResourceType::Topic.code(),
        resource_name: topic.to_owned(),
        resource_pattern_type: PatternType::Prefixed.code(),
        principal: "User:alice".to_owned(),
        host: host.to_owned(),
        operation: Operation::Read.code(),
        permission_type: Permission::Allow.code(),
    }
}

fn all_acls() -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: ResourceType::Any.code(),
        resource_name_filter: None,
        pattern_type_filter: PatternType::Any.code(),
        principal_filter: None,
        host_filter: None,
        operation: Operation::Any.code(),
        permission_type: Permission::Any.code(),
    }
}

fn create(cluster: &mut TestCluster, creations: Vec<AclCreation>) -> Vec<ErrorCode> {
    let response = cluster.run(|context| controller::create_acls(context, &CreateAclsRequest { creations }));
    response.results.iter().map(|result| result.error_code.into()).collect()
}

fn delete(cluster: &mut TestCluster, filters: Vec<DeleteAclsFilter>) -> Vec<ErrorCode> {
    let response = cluster.run(|context| controller::delete_acls(context.image, &DeleteAclsRequest { filters }));
    response.filter_results.iter().map(|result| result.error_code.into()).collect()
}

#[test]
fn each_change_reaches_the_index_and_the_fingerprint() {
    let mut cluster = TestCluster::new(1, &[]);
    let empty = cluster.image().security.clone();
    create(&mut cluster, vec![creation("a", "*"), creation("ab", "10.0.0.0/8")]);
    assert_ne!(cluster.image().security.acl_index(), &Index::default());
    assert_ne!(cluster.image().security.acl_fingerprint(), empty.acl_fingerprint());
    assert_eq!(delete(&mut cluster, vec![all_acls(), all_acls()]), [ErrorCode::None; 2]);
    assert_eq!(cluster.image().security, empty);
}

#[test]
fn a_range_needs_a_metadata_version_in_which_all_nodes_understand_it() {
    let mut cluster = TestCluster::new(1, &[]);
    cluster.apply(&[FeatureLevelRecord { name: metadata::METADATA_VERSION.to_owned(), feature_level: 31 }.into()]);
    let errors = create(&mut cluster, vec![creation("a", "10.0.0.0/8"), creation("a", "10.0.0.1")]);
    assert_eq!(errors, [ErrorCode::UnsupportedVersion, ErrorCode::None]);
}

#[test]
fn codes_of_filters_are_invalid_in_an_acl_and_unknown_codes_in_a_filter() {
    let mut cluster = TestCluster::new(1, &[]);
    let valid = creation("a", "*");
    let invalid = vec![
        AclCreation { resource_type: ResourceType::Any.code(), ..valid.clone() },
        AclCreation { resource_pattern_type: PatternType::Match.code(), ..valid.clone() },
        AclCreation { operation: 99, ..valid.clone() },
        AclCreation { permission_type: Permission::Any.code(), ..valid.clone() },
    ];
    assert_eq!(create(&mut cluster, invalid), [ErrorCode::InvalidRequest; 4]);
    create(&mut cluster, vec![valid]);
    let unknown = vec![
        DeleteAclsFilter { operation: 99, ..all_acls() },
        DeleteAclsFilter { pattern_type_filter: -1, ..all_acls() },
    ];
    assert_eq!(delete(&mut cluster, unknown), [ErrorCode::InvalidRequest; 2]);
    assert_eq!(cluster.image().security.acls().count(), 1);
}

#[test]
fn a_request_for_too_many_deletions_deletes_nothing() {
    let mut cluster = TestCluster::new(1, &[]);
    create(&mut cluster, (0..10_000).map(|number| creation(&number.to_string(), "*")).collect());
    assert_eq!(delete(&mut cluster, vec![all_acls(); 11]), [ErrorCode::InvalidRequest; 11]);
    create(&mut cluster, vec![creation("a", "*")]);
    assert_eq!(delete(&mut cluster, vec![all_acls()]), [ErrorCode::InvalidRequest]);
    assert_eq!(cluster.image().security.acls().count(), 10_001);
}
