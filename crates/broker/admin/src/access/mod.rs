//! Operations on users, ACLs and quotas.
//!
//! Each `apply` takes a fresh plan, and the fingerprint of the plan that the user has seen, if there was a preview.

pub mod acls;
pub mod entries;
pub mod mistakes;
pub mod quotas;
pub mod reports;
mod side_effects;
pub mod users;

use std::fmt;

use client::Cluster;
use protocol::scram::ScramMechanism;
use thiserror::Error;

use self::mistakes::Mistake;

/// Why a change has no plan, or was not applied.
pub type Failure = crate::Failure<Refusal>;

/// The reasons of these operations. They come without the user's name, which the caller knows.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("Nothing was changed, because the effects have changed since the preview.")]
    Changed,
    #[error("A name has 1 to 255 bytes, without `User:`, `*` and invisible characters.")]
    InvalidName,
    #[error("A password has 1 to 1,024 bytes.")]
    InvalidPassword,
    #[error("The user exists.")]
    UserExists,
    #[error("There is no such user.")]
    NoSuchUser,
    #[error("You log in as this user, so you could delete only a part of it. Log in as another administrator.")]
    OwnUser,
    #[error("{error}. The old password can still work with {}. Repeat the change until it succeeds.", listed(.unchanged))]
    Unfinished { error: client::ClientError, unchanged: Vec<ScramMechanism> },
    #[error("{0}. The user has only some of its mechanisms. Delete the user, and add it again.")]
    HalfCreated(client::ClientError),
    #[error("{0}")]
    Mistake(Mistake),
    #[error("A listener does not read the groups in OAuth tokens, so this denial would make it refuse all tokens.")]
    GroupDenial,
    #[error("There is no such ACL.")]
    NoSuchAcl,
    #[error("Nothing was changed, because you would lock yourself out.")]
    Lockout,
    #[error("No limit would change.")]
    NoLimit,
    #[error("The entity has only these limits: {}.", .0.join(", "))]
    UnknownLimit(&'static [&'static str]),
}

/// Lists mechanisms for a sentence.
pub fn listed(mechanisms: &[ScramMechanism]) -> String {
    Vec::from_iter(mechanisms.iter().map(|mechanism| mechanism.name())).join(", ")
}

fn check_unchanged(fingerprint: &str, previewed: Option<&str>) -> Result<(), Failure> {
    if previewed.is_none_or(|it| it == fingerprint) { Ok(()) } else { Err(Failure::Refused(Refusal::Changed)) }
}

/// A name that no SCRAM password and no ACL has. It can still log in with PLAIN, OAuth or a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownUser {
    /// Without `User:`.
    pub name: String,
    /// The most similar known name.
    pub similar: Option<String>,
}

impl UnknownUser {
    /// Returns `None` also if the client may not describe the cluster, or if nothing suggests a mistake.
    pub async fn find(cluster: &mut Cluster, name: &str) -> Option<UnknownUser> {
        let mut known = Vec::from_iter(cluster.describe_scram_users(None).await.ok()?.into_iter().map(|it| it.name));
        let uses_scram = !known.is_empty();
        if name == authorizer::WILDCARD || known.iter().any(|it| it == name) {
            return None;
        }

        let acls = entries::all(cluster).await.ok()?;
        known.extend(entries::joined(&acls).filter_map(|acl| acl.principal.strip_prefix("User:")).map(str::to_owned));
        let names = known.iter().map(String::as_str).filter(|it| *it != authorizer::WILDCARD);
        let similar = config::closest(name, names).map(str::to_owned);
        let is_suspect = similar.as_ref().map_or(uses_scram, |similar| similar != name);
        is_suspect.then(|| UnknownUser { name: name.to_owned(), similar })
    }
}

impl fmt::Display for UnknownUser {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "The user `{}` has no SCRAM password and no ACL yet. ", self.name)?;
        match &self.similar {
            Some(similar) => write!(formatter, "Did you mean `{similar}`?"),
            None => formatter.write_str("Check its spelling."),
        }
    }
}
