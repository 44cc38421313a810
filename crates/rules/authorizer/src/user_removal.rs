//! The changes of ACLs that belong to the deletion of a user, so that a new user with its name inherits no permission.

use std::collections::BTreeSet;

use crate::{Acl, Operation, Permission, WILDCARD, WILDCARD_PRINCIPAL};

/// No login has a principal of this type.
pub const NOBODY: &str = "Nobody:deleted-user";

/// The ACLs to create and to delete for a deleted user. Create them first.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UserRemoval<'a> {
    /// An ACL that matches no client, for each pattern that would lose its last ACL.
    pub placeholders: BTreeSet<Acl<'a>>,
    /// The ACLs that allow the user something. Its denials stay, because they can restrict another kind of login.
    pub grants: BTreeSet<Acl<'a>>,
}

impl<'a> UserRemoval<'a> {
    /// `acls` are all ACLs of the cluster. `allows_without_acls` is `allow.everyone.if.no.acl.found`, with which a
    /// resource without an ACL is open to everyone.
    pub fn of(acls: impl Iterator<Item = Acl<'a>>, principal: &str, allows_without_acls: bool) -> UserRemoval<'a> {
        // SCRAM permits a user with the name `*`, but these ACLs are those of all users.
        if principal == WILDCARD_PRINCIPAL {
            return UserRemoval::default();
        }

        let is_grant = |acl: &Acl<'_>| acl.principal == principal && acl.permission == Permission::Allow;
        let (grants, others): (BTreeSet<_>, BTreeSet<_>) = acls.partition(is_grant);
        if !allows_without_acls {
            return UserRemoval { placeholders: BTreeSet::new(), grants };
        }

        let needed: BTreeSet<_> = grants.iter().map(placeholder).collect();
        let still_closed: BTreeSet<_> = others.iter().map(placeholder).collect();
        UserRemoval { placeholders: &needed - &still_closed, grants }
    }
}

/// Returns the same ACL for all ACLs of a pattern.
fn placeholder<'a>(acl: &Acl<'a>) -> Acl<'a> {
    Acl { principal: NOBODY, host: WILDCARD, operation: Operation::All, permission: Permission::Deny, ..*acl }
}
