//! Decides whether the metadata still supports a login. A connection checks this before each request.

use metadata::Security;
use protocol::Principal;
use protocol::scram::ScramMechanism;
use sasl::server::{Login, Mechanism};

use super::{Accounts, Logins};
use crate::network::{Identity, LoginBasis};
use crate::node::Node;

const DELETED: &str = "the user's SCRAM credential was deleted";
const REVOKED: &str = "the delegation token was revoked, or has expired";
const GROUPS_UNREAD: &str = "an ACL has a denial for a group, but the broker does not read the groups in OAuth tokens. \
    An administrator must set yeoul.sasl.oauthbearer.groups.claim for each listener";

impl Accounts<'_> {
    /// Returns the basis of a login that these accounts have verified.
    pub(crate) fn basis(&self, mechanism: Mechanism, login: &Login) -> Option<LoginBasis> {
        if let Some(id) = &login.token_id {
            return Some(LoginBasis::DelegationToken(id.clone()));
        }
        match mechanism {
            Mechanism::Scram(scram) => {
                let id = self.committed.image.security.scram_id(scram.code(), login.principal.name())?;
                Some(LoginBasis::Scram(id.clone()))
            }
            Mechanism::OAuthBearer if self.logins.lacking_groups.contains(&self.listener.name) => {
                Some(LoginBasis::NoGroupDenials)
            }
            Mechanism::OAuthBearer | Mechanism::Plain => None,
        }
    }
}

impl Logins {
    /// Returns why the login of a connection has ended, or None while it is valid.
    pub(crate) fn revocation_of(&self, node: &Node, identity: &Identity) -> Option<&'static str> {
        let basis = identity.basis.lock();
        let basis = basis.as_ref()?;
        self.revocation(&node.quorum.image().image.security, &identity.principal, basis, node.host.clock.now_ms())
    }

    /// Returns why a login has lost its basis, or None while it is valid.
    pub(crate) fn revocation(
        &self,
        security: &Security,
        principal: &Principal,
        basis: &LoginBasis,
        now_ms: i64,
    ) -> Option<&'static str> {
        let needs_groups =
            !self.lacking_groups.is_empty() && security.has_group_denials() && !self.is_super_user(principal);

        match basis {
            LoginBasis::Scram(id) => (!security.has_scram(id)).then_some(DELETED),
            LoginBasis::NoGroupDenials => needs_groups.then_some(GROUPS_UNREAD),
            LoginBasis::DelegationToken(id) => {
                let Some(token) = security.token(id) else { return Some(REVOKED) };
                if token.expiration_timestamp.min(token.max_timestamp) <= now_ms {
                    return Some(REVOKED);
                }
                // A member of a group can have created the token before the denial.
                (needs_groups && self.may_be_oauth_user(security, &token.requester)).then_some(GROUPS_UNREAD)
            }
        }
    }

    /// A delegation token does not record how its requester has logged in. Without a password, that can be OAuth.
    fn may_be_oauth_user(&self, security: &Security, requester: &str) -> bool {
        let Some(requester) = Principal::parse(requester) else { return true };
        let name = requester.name();
        let has_scram = ScramMechanism::ALL.iter().any(|mechanism| security.scram(mechanism.code(), name).is_some());
        let has_plain = self.listeners.iter().flatten().any(|listener| listener.rules.passwords.contains_key(name));
        !has_scram && !has_plain && !self.is_super_user(&requester)
    }
}
