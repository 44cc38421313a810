//! Creates and deletes the users that log in with SCRAM (KIP-554), and replaces their passwords.

use authorizer::UserRemoval;
use client::{Cluster, ScramChange};
use host::{OsRandom, Random};
use protocol::scram::{ITERATIONS_MIN, ScramMechanism};
use protocol::{ErrorCode, Principal};
use text::is_hidden;

use super::entries::{self, Entry, Pattern, halves, joined};
use super::{Failure, Refusal, check_unchanged};

const NAME_BYTES_MAX: usize = 255;
const PASSWORD_BYTES_MAX: usize = 1024;
const SALT_BYTES: usize = 32;
/// The ACLs in a request. The controller refuses more than 10,000.
const ACLS_PER_REQUEST: usize = 1_000;

/// Mechanisms with their iterations.
pub type Credentials = Vec<(ScramMechanism, i32)>;

/// The credentials that a password gets.
pub struct Password {
    name: String,
    is_new: bool,
    /// A new password replaces each of them.
    pub credentials: Credentials,
}

impl Password {
    /// Plans a new user. It gets the `enabled` mechanisms, or all if there are none.
    pub async fn plan_user(cluster: &mut Cluster, name: &str, enabled: &[ScramMechanism]) -> Result<Password, Failure> {
        // An ACL for a user named `*` would apply to all users.
        let misleads = name.starts_with("User:") || name.contains('*') || name.contains(is_hidden);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || misleads || name.trim() != name {
            return Err(Failure::Refused(Refusal::InvalidName));
        }
        match existing(cluster, name).await {
            Ok(_) => Err(Failure::Refused(Refusal::UserExists)),
            Err(Failure::Refused(_)) => {
                Ok(Password { name: name.to_owned(), is_new: true, credentials: initial(enabled) })
            }
            Err(failure) => Err(failure),
        }
    }

    /// Plans a new password for an existing user.
    pub async fn plan(cluster: &mut Cluster, name: &str) -> Result<Password, Failure> {
        Ok(Password { name: name.to_owned(), is_new: false, credentials: existing(cluster, name).await? })
    }

    /// Blocks while it hashes the password.
    pub async fn apply(&self, cluster: &mut Cluster, password: &str) -> Result<(), Failure> {
        if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) {
            return Err(Failure::Refused(Refusal::InvalidPassword));
        }

        let mut changes = Vec::new();
        for &(mechanism, iterations) in &self.credentials {
            let mut salt = vec![0; SALT_BYTES];
            OsRandom.fill(&mut salt);
            let salted_password = mechanism.salted_password(password.as_bytes(), &salt, iterations.unsigned_abs());
            changes.push(ScramChange::Upsert { mechanism, iterations, salt, salted_password });
        }
        alter(cluster, &self.name, changes, if self.is_new { &[] } else { &self.credentials }).await
    }
}

/// Returns the credentials of a new user.
pub fn initial(enabled: &[ScramMechanism]) -> Credentials {
    let chosen = ScramMechanism::ALL.into_iter().filter(|mechanism| enabled.is_empty() || enabled.contains(mechanism));
    chosen.map(|mechanism| (mechanism, ITERATIONS_MIN)).collect()
}

/// The deletion of a user, with the changes of ACLs that [`UserRemoval`] demands.
#[derive(Debug)]
pub struct Deletion {
    name: String,
    credentials: Credentials,
    /// The new ACLs that keep resources closed.
    pub placeholders: Vec<(Pattern, Entry)>,
    /// The ACLs that go with the user.
    pub grants: Vec<(Pattern, Entry)>,
}

impl Deletion {
    /// `login` is the caller's own user. `may_open` is `allow.everyone.if.no.acl.found`, or true in doubt.
    pub async fn plan(cluster: &mut Cluster, name: &str, login: Option<&str>, may_open: bool) -> Result<Self, Failure> {
        let credentials = existing(cluster, name).await?;
        // The session would end, or lose its permissions, between the requests.
        if login == Some(name) {
            return Err(Failure::Refused(Refusal::OwnUser));
        }

        let acls = entries::all(cluster).await?;
        let removal = UserRemoval::of(joined(&acls), Principal::user(name).as_str(), may_open);
        Ok(Deletion {
            name: name.to_owned(),
            credentials,
            placeholders: removal.placeholders.iter().map(halves).collect(),
            grants: removal.grants.iter().map(halves).collect(),
        })
    }

    /// Changes with the ACLs of the plan.
    pub fn fingerprint(&self) -> String {
        crate::fingerprint(&(&self.name, &self.placeholders, &self.grants))
    }

    /// After a failure, it is safe to plan and apply the deletion again, because the passwords go last.
    pub async fn apply(&self, cluster: &mut Cluster, previewed: Option<&str>) -> Result<(), Failure> {
        check_unchanged(&self.fingerprint(), previewed)?;
        for acls in self.placeholders.chunks(ACLS_PER_REQUEST) {
            cluster.create_acls(acls.iter().map(|(pattern, entry)| pattern.creation(entry)).collect()).await?;
        }
        for acls in self.grants.chunks(ACLS_PER_REQUEST) {
            cluster.delete_acls(acls.iter().map(|(pattern, entry)| pattern.deletion(Some(entry))).collect()).await?;
        }

        let changes = self.credentials.iter().map(|(mechanism, _)| ScramChange::Delete(*mechanism)).collect();
        alter(cluster, &self.name, changes, &self.credentials).await
    }
}

async fn existing(cluster: &mut Cluster, name: &str) -> Result<Credentials, Failure> {
    let user = cluster.describe_scram_users(Some(&[name.to_owned()])).await?.pop();
    user.map(|user| user.iterations).ok_or(Failure::Refused(Refusal::NoSuchUser))
}

/// A request can change only one credential of a user. `old` has the credential that each change ends, or none.
async fn alter(
    cluster: &mut Cluster,
    name: &str,
    changes: Vec<ScramChange>,
    old: &[(ScramMechanism, i32)],
) -> Result<(), Failure> {
    for (index, change) in changes.into_iter().enumerate() {
        match cluster.alter_scram_user(name, &[change]).await {
            Ok(()) => {}
            // The client has repeated a deletion whose answer was lost.
            Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {}
            Err(error) if old.is_empty() && index == 0 => return Err(error.into()),
            Err(error) if old.is_empty() => return Err(Failure::Refused(Refusal::HalfCreated(error))),
            Err(error) => {
                let unchanged = old[index..].iter().map(|(mechanism, _)| *mechanism).collect();
                return Err(Failure::Refused(Refusal::Unfinished { error, unchanged }));
            }
        }
    }
    Ok(())
}
