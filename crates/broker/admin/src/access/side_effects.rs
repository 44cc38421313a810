//! Predicts the side effects of a change of an ACL, with the rules of the authorizer itself (pure).

use authorizer::{
    Acl, CLUSTER_NAME, Index, Operation, PatternType, Permission, ResourceType, Subject, Verdict, WILDCARD,
};

/// A change of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Adds it.
    Create,
    /// Removes exactly this one.
    Delete,
}

/// An effect beyond the ACL's own permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SideEffect {
    /// The first ACL ends `allow.everyone.if.no.acl.found` for its resources.
    Closes,
    /// Without its last ACL, a resource is open to all.
    Opens,
    /// The viewer can no longer change ACLs.
    LocksOut,
    /// The viewer loses another permission.
    RestrictsViewer,
    /// A principal can lose `ClusterAction`, which nodes need.
    RestrictsNodes,
}

/// `before` is the viewer with the present ACLs.
pub(super) fn side_effects(before: Subject, is_super_user: bool, action: Action, acl: &Acl) -> Vec<SideEffect> {
    let acls = changed(before.acls, action, acl);
    let after = Subject { acls: &acls, ..before };

    let name = example(acl);
    let [was_open, is_open] = [before, after].map(|subject| lacks_acls(subject, acl.resource, &name));
    let closes = was_open && !is_open;
    let locks_out = !is_super_user && !may_change_acls(after);
    let loses = before.operations(acl.resource, &name) & !after.operations(acl.resource, &name) != 0;
    let withdraws = (action == Action::Create) == (acl.permission == Permission::Deny) && !is_open;
    let hits_nodes = closes || (withdraws && matches!(acl.operation, Operation::All | Operation::ClusterAction));

    let effects = [
        closes.then_some(SideEffect::Closes),
        (is_open && !was_open).then_some(SideEffect::Opens),
        locks_out.then_some(SideEffect::LocksOut),
        (loses && !is_super_user && !locks_out).then_some(SideEffect::RestrictsViewer),
        (hits_nodes && acl.resource == ResourceType::Cluster).then_some(SideEffect::RestrictsNodes),
    ];
    effects.into_iter().flatten().collect()
}

fn changed(acls: &Index, action: Action, acl: &Acl) -> Index {
    let mut acls = acls.clone();
    match action {
        Action::Create => acls.insert(acl),
        Action::Delete => acls.remove(acl),
    }
    acls
}

/// Returns a name that the ACL covers, and that no narrower ACL covers.
fn example(acl: &Acl) -> String {
    let covers_many = acl.pattern == PatternType::Prefixed || acl.name == WILDCARD;
    if covers_many && acl.resource != ResourceType::Cluster { format!("{}\0", acl.name) } else { acl.name.to_owned() }
}

/// Whether `allow.everyone.if.no.acl.found` opens the resource.
fn lacks_acls(subject: Subject, resource: ResourceType, name: &str) -> bool {
    subject.operations(resource, name) != Subject { allows_without_acls: false, ..subject }.operations(resource, name)
}

fn may_change_acls(subject: Subject) -> bool {
    let allows = |operation| subject.decide(ResourceType::Cluster, CLUSTER_NAME, operation) == Verdict::Allowed;
    allows(Operation::Alter) && allows(Operation::Describe)
}

#[cfg(test)]
mod tests {
    use super::SideEffect::*;
    use super::*;

    const ORDERS: Acl<'static> = Acl {
        resource: ResourceType::Topic,
        name: "orders",
        pattern: PatternType::Literal,
        principal: "User:shop",
        host: WILDCARD,
        operation: Operation::Alter,
        permission: Permission::Allow,
    };

    fn in_open_cluster(present: &[Acl], action: Action, acl: Acl) -> Vec<SideEffect> {
        let acls = &present.iter().fold(Index::default(), |acls, acl| changed(&acls, Action::Create, acl));
        let principal = &protocol::Principal::user("mina");
        let address = std::net::Ipv4Addr::LOCALHOST.into();
        side_effects(Subject { acls, allows_without_acls: true, principal, groups: None, address }, false, action, &acl)
    }

    #[test]
    fn only_the_first_acl_closes_a_resource_and_only_the_last_opens_it() {
        let prefix = Acl { pattern: PatternType::Prefixed, ..ORDERS };
        assert_eq!(in_open_cluster(&[ORDERS], Action::Create, prefix), [Closes, RestrictsViewer]);
        assert_eq!(in_open_cluster(&[prefix], Action::Create, ORDERS), []);
        assert_eq!(in_open_cluster(&[prefix, ORDERS], Action::Delete, ORDERS), []);
        assert_eq!(in_open_cluster(&[ORDERS], Action::Delete, ORDERS), [Opens]);
    }

    #[test]
    fn a_first_acl_of_the_cluster_for_another_user_locks_the_viewer_out() {
        let other = Acl { resource: ResourceType::Cluster, name: CLUSTER_NAME, ..ORDERS };
        assert_eq!(in_open_cluster(&[], Action::Create, other), [Closes, LocksOut, RestrictsNodes]);
        assert_eq!(in_open_cluster(&[Acl { principal: "User:mina", ..other }], Action::Create, other), []);
    }
}
