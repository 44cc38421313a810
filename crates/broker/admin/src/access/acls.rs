//! Creates or deletes one ACL.

use authorizer::{Acl, Subject};
use client::Cluster;

use super::entries::{Entry, Pattern, described, description, halves};
use super::mistakes::mistakes;
use super::side_effects::side_effects;
pub use super::side_effects::{Action, SideEffect};
use super::{Failure, Refusal, UnknownUser, check_unchanged};

/// The user who makes a change, and the settings of its broker. No request reveals them.
pub struct Author<'a> {
    /// The user with the present ACLs.
    pub subject: Subject<'a>,
    /// Whether `super.users` has it.
    pub is_super_user: bool,
    /// Whether a listener refuses OAuth tokens while a denial for a group exists.
    pub lacks_groups: bool,
}

/// The change of an ACL.
pub struct Plan {
    action: Action,
    pattern: Pattern,
    entry: Entry,
    /// What else changes.
    pub side_effects: Vec<SideEffect>,
    /// Set if a new ACL seems to have a mistyped user.
    pub unknown_user: Option<UnknownUser>,
}

/// Refuses a new ACL that matches nothing or locks clients out, although Kafka accepts it.
pub async fn plan(cluster: &mut Cluster, author: Author<'_>, action: Action, acl: &Acl<'_>) -> Result<Plan, Failure> {
    let (pattern, entry) = halves(acl);
    let mut unknown_user = None;
    if action == Action::Delete {
        let mut found = cluster.describe_acls(&description(Some(&pattern))).await?.into_iter().map(described);
        if !found.any(|(own, entries)| own == pattern && entries.contains(&entry)) {
            return Err(Failure::Refused(Refusal::NoSuchAcl));
        }
    } else if let Some(mistake) = mistakes(acl).into_iter().next() {
        return Err(Failure::Refused(Refusal::Mistake(mistake)));
    } else if acl.is_group_denial() && author.lacks_groups {
        return Err(Failure::Refused(Refusal::GroupDenial));
    } else if let Some(user) = acl.principal.strip_prefix("User:") {
        unknown_user = UnknownUser::find(cluster, user).await;
    }

    let side_effects = side_effects(author.subject, author.is_super_user, action, acl);
    Ok(Plan { action, pattern, entry, side_effects, unknown_user })
}

impl Plan {
    /// Whether the author could not undo the change.
    pub fn locks_out(&self) -> bool {
        self.side_effects.contains(&SideEffect::LocksOut)
    }

    /// Changes with the side effects.
    pub fn fingerprint(&self) -> String {
        crate::fingerprint(&(self.action, &self.pattern, &self.entry, &self.side_effects))
    }

    /// A [lockout](Plan::locks_out) needs the author's consent.
    pub async fn apply(
        &self,
        cluster: &mut Cluster,
        previewed: Option<&str>,
        accepts_lockout: bool,
    ) -> Result<(), Failure> {
        if self.locks_out() && !accepts_lockout {
            return Err(Failure::Refused(Refusal::Lockout));
        }
        check_unchanged(&self.fingerprint(), previewed)?;
        match self.action {
            Action::Create => cluster.create_acls(vec![self.pattern.creation(&self.entry)]).await?,
            Action::Delete => _ = cluster.delete_acls(vec![self.pattern.deletion(Some(&self.entry))]).await?,
        }
        Ok(())
    }
}
