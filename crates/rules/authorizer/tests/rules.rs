//! Compares the index with a linear scan over the ACLs, and the documentation with the table of checks.

use std::net::Ipv4Addr;
use std::path::Path;

use authorizer::{Acl, Filter, Index, Operation, PatternType, Permission, ResourceType, Subject, Verdict, checks};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use protocol::{Principal, UserGroups};

/// Names that are prefixes of each other, also within a character of two bytes.
const NAMES: &[&str] = &["*", "a", "ab", "abc", "abd", "abcd", "b", "ba", "*a", "é", "éa", "aé"];
const USERS: &[&str] = &["User:alice", "User:bob", "User:*", "Group:alice", "Group:shop"];
const GROUPS: &[&str] = &["alice", "bob", "shop"];
/// The hosts of ACLs, and the clients that each of them contains.
const HOSTS: &[(&str, &[&str])] = &[
    ("*", CLIENTS),
    ("10.0.0.1", &["10.0.0.1", "::ffff:10.0.0.1"]),
    ("10.0.0.0/24", &["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2"]),
    ("0:0:0:0:0:0:0:1", &["::1"]),
    ("localhost", &[]),
];
const CLIENTS: &[&str] = &["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "10.0.1.1", "::1"];
const RESOURCES: &[ResourceType] = &[ResourceType::Topic, ResourceType::Group];

fn any_acl() -> impl Strategy<Value = Acl<'static>> {
    let pattern = (select(RESOURCES), select(NAMES), select(&[PatternType::Literal, PatternType::Prefixed][..]));
    let entry = (select(USERS), select(HOSTS), select(&Operation::VALUES[..10]), select(Permission::VALUES));
    (pattern, entry).prop_map(|((resource, name, pattern), (principal, (host, _), operation, permission))| Acl {
        resource,
        name,
        pattern,
        principal,
        host,
        operation,
        permission,
    })
}

fn index_of<'a>(acls: impl IntoIterator<Item = &'a Acl<'a>>) -> Index {
    let mut index = Index::default();
    for acl in acls {
        index.insert(acl);
    }
    index
}

#[test]
fn a_copy_needs_the_denials_of_its_source_if_their_principals_could_read_it() {
    let read = |permission, principal, name| Acl {
        resource: ResourceType::Topic,
        name,
        pattern: PatternType::Literal,
        principal,
        host: "*",
        operation: Operation::Read,
        permission,
    };
    let denial = read(Permission::Deny, "User:bob", "cards");
    let leaks = |acls: &[Acl<'_>], allows_without_acls| {
        index_of(acls).denial_without_copy("cards", "copy", allows_without_acls) == Some("User:bob")
    };

    for reader in ["User:bob", "User:*", "Group:shop"] {
        let allowed = read(Permission::Allow, reader, "*");
        assert!(leaks(&[denial, allowed], false));
        let copied = read(Permission::Deny, "User:bob", "copy");
        assert!(!leaks(&[denial, allowed, copied], false));
        assert!(leaks(&[denial, allowed, Acl { host: "10.0.0.1", ..copied }], false));
    }
    assert!(!leaks(&[denial, read(Permission::Allow, "User:alice", "copy")], true));
    assert_eq!([false, true].map(|is_open| leaks(&[denial], is_open)), [false, true]);

    let placeholder = read(Permission::Deny, authorizer::NOBODY, "cards");
    assert_eq!(index_of(&[placeholder]).denial_without_copy("cards", "copy", true), None);
}

fn applies_to(acl: &Acl<'_>, resource: ResourceType, name: &str) -> bool {
    acl.resource == resource
        && match acl.pattern {
            PatternType::Prefixed => name.starts_with(acl.name),
            _ => acl.name == name || acl.name == "*",
        }
}

fn covers(acl: &Acl<'_>, operation: Operation) -> bool {
    use Operation::*;
    let is_implied = matches!(
        (acl.operation, operation),
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
    );
    acl.operation == All || acl.operation == operation || (is_implied && acl.permission == Permission::Allow)
}

/// The reference: decides by reading every ACL.
struct Scan<'a> {
    acls: &'a [Acl<'a>],
    user: &'a str,
    groups: &'a [&'a str],
    client: &'a str,
    allows_without_acls: bool,
}

impl Scan<'_> {
    fn decide(&self, resource: ResourceType, name: &str, operation: Operation) -> Verdict {
        let of_resource = || self.acls.iter().filter(|acl| applies_to(acl, resource, name));
        let has =
            |wanted| of_resource().any(|acl| acl.permission == wanted && covers(acl, operation) && self.is_of(acl));
        match (has(Permission::Deny), has(Permission::Allow)) {
            (true, _) => Verdict::Denied,
            (false, true) => Verdict::Allowed,
            _ if self.allows_without_acls && of_resource().count() == 0 => Verdict::Allowed,
            _ => Verdict::NotAllowed,
        }
    }

    fn is_of(&self, acl: &Acl<'_>) -> bool {
        let is_host = HOSTS.iter().any(|(host, clients)| *host == acl.host && clients.contains(&self.client));
        let is_member = acl.principal.strip_prefix("Group:").is_some_and(|name| self.groups.contains(&name));
        is_host && (acl.principal == self.user || acl.principal == "User:*" || is_member)
    }
}

/// Returns the names of the ACLs, a name that extends each of them, and a name without a relation to them.
fn probed_names() -> Vec<String> {
    NAMES.iter().flat_map(|name| [(*name).to_owned(), format!("{name}z")]).chain(["z".to_owned()]).collect()
}

proptest! {
    /// Overlapping prefixes broke the index of another product (CVE-2026-118952).
    #[test]
    fn the_index_decides_like_a_linear_scan(
        changes in prop::collection::vec((any_acl(), prop::bool::weighted(0.7)), 0..40),
        user in select(USERS),
        groups in prop::option::of(subsequence(GROUPS, 0..=GROUPS.len())),
        client in select(CLIENTS),
        allows_without_acls: bool,
    ) {
        let mut index = index_of(changes.iter().map(|(acl, _)| acl));
        changes.iter().filter(|(_, stays)| !stays).for_each(|(acl, _)| index.remove(acl));
        let acls: Vec<Acl<'_>> = changes.iter().filter(|(_, stays)| *stays).map(|(acl, _)| *acl).collect();
        prop_assert_eq!(&index, &index_of(acls.iter().rev()));

        let (principal, address) = (Principal::parse(user).unwrap(), client.parse().unwrap());
        let claimed = groups.as_deref().and_then(UserGroups::new);
        let login = claimed.as_ref();
        let groups = groups.unwrap_or_default();
        let subject = Subject { acls: &index, allows_without_acls, principal: &principal, groups: login, address };
        let scan = Scan { acls: &acls, user, groups: &groups, client, allows_without_acls };
        let names = probed_names();
        for (&resource, name) in RESOURCES.iter().flat_map(|resource| names.iter().map(move |name| (resource, name))) {
            for &operation in resource.operations() {
                let expected = scan.decide(resource, name, operation);
                prop_assert_eq!(subject.decide(resource, name, operation), expected);
                prop_assert_eq!(subject.operations(resource, name) >> operation.code() & 1 == 1, expected == Verdict::Allowed);
            }
        }
        let may_write = names.iter().any(|name| scan.decide(ResourceType::Topic, name, Operation::Write) == Verdict::Allowed);
        prop_assert_eq!(subject.is_allowed_on_any(ResourceType::Topic, Operation::Write), may_write);
    }

    #[test]
    fn a_change_does_not_affect_a_clone(acls in prop::collection::vec(any_acl(), 1..10), added in any_acl()) {
        let mut index = index_of(&acls);
        let clone = index.clone();
        index.insert(&added);
        index.remove(&acls[0]);
        prop_assert_eq!(clone, index_of(&acls));
    }

    #[test]
    fn match_selects_the_acls_that_apply_and_the_other_pattern_types_compare_names(acl in any_acl(), name in select(NAMES)) {
        let matches = |pattern| {
            let (operation, permission) = (Operation::Any, Permission::Any);
            Filter { resource: ResourceType::Any, name: Some(name), pattern, principal: None, host: None, operation, permission }
                .matches(&acl)
        };
        prop_assert_eq!(matches(PatternType::Match), applies_to(&acl, acl.resource, name));
        prop_assert_eq!(matches(PatternType::Any), acl.name == name);
        prop_assert_eq!(matches(PatternType::Literal), acl.name == name && acl.pattern == PatternType::Literal);
    }
}

/// Decides Read on a topic that has only these ACLs, with `allow.everyone.if.no.acl.found=true`.
fn read(acls: &[(Permission, &'static str)], user: &str, groups: &[&str]) -> Verdict {
    let (resource, name, operation) = (ResourceType::Topic, "orders", Operation::Read);
    let mut index = Index::default();
    for &(permission, principal) in acls {
        index.insert(&Acl {
            resource,
            name,
            pattern: PatternType::Literal,
            principal,
            host: "*",
            operation,
            permission,
        });
    }

    let principal = &Principal::user(user);
    let groups = UserGroups::new(groups).expect("few groups");
    let address = Ipv4Addr::LOCALHOST.into();
    Subject { acls: &index, allows_without_acls: true, principal, groups: Some(&groups), address }
        .decide(resource, name, operation)
}

#[test]
fn a_denial_for_the_user_or_for_any_group_wins() {
    let principals = ["User:ann", "User:*", "Group:shop", "Group:guests"];
    for allowed in principals {
        assert_eq!(read(&[(Permission::Allow, allowed)], "ann", &["shop", "guests"]), Verdict::Allowed);
        for denied in principals {
            let acls = [(Permission::Allow, allowed), (Permission::Deny, denied)];
            assert_eq!(read(&acls, "ann", &["shop", "guests"]), Verdict::Denied, "{acls:?}");
        }
    }
}

#[test]
fn neither_a_user_nor_a_group_can_imitate_the_other() {
    let acls = ["Group:shop", "Group:*", "User:bob"].map(|principal| (Permission::Allow, principal));
    for user in ["shop", "Group:shop"] {
        assert_eq!(read(&acls, user, &["bob", "User:bob", "Shop", "Group:shop"]), Verdict::NotAllowed);
    }
}

#[test]
fn an_acl_for_a_group_closes_an_open_resource_to_others() {
    assert_eq!(read(&[], "ann", &["guests"]), Verdict::Allowed);
    assert_eq!(read(&[(Permission::Deny, "Group:shop")], "ann", &["guests"]), Verdict::NotAllowed);
}

#[test]
fn the_authorized_operations_are_kafkas() {
    let bits = [ResourceType::Topic, ResourceType::Group, ResourceType::Cluster].map(ResourceType::operation_bits);
    assert_eq!(bits, [3576, 3400, 8096]);
}

#[test]
fn the_documentation_ends_with_the_table_of_checks() {
    const HEAD: &str = "| API | permission | without it | notes |\n|---|---|---|---|\n";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/permissions.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let (text, table) = page.split_once(HEAD).unwrap();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(&path, [text, HEAD, checks::DOCUMENTATION].concat()).unwrap();
    }
    assert!(table == checks::DOCUMENTATION, "run `UPDATE_DOCS=1 cargo test -p yeoul-authorizer`");
}
