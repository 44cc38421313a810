//! Delegation tokens (KIP-48, KIP-373). The connection must be authenticated, and not with a token.

use bytes::Bytes;
use protocol::messages::create_delegation_token_request::CreatableRenewers;
use protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use protocol::messages::describe_delegation_token_response::DescribedDelegationToken;
use protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use protocol::{Principal, Secret};

use crate::cluster::Cluster;
use crate::error::{ClientError, check};

/// A delegation token. Its times are milliseconds since 1970.
#[derive(Clone, Debug)]
pub struct DelegationToken {
    /// The user name for a login.
    pub id: String,
    /// In Base64, the password for a login.
    pub hmac: Secret,
    /// The principal of clients that log in with the token.
    pub owner: Principal,
    /// The principal that created the token.
    pub requester: Principal,
    /// Further principals that may renew and expire the token.
    pub renewers: Vec<Principal>,
    /// The time of the creation.
    pub issued_ms: i64,
    /// The expiry, unless the token is renewed.
    pub expiry_ms: i64,
    /// The latest possible expiry.
    pub expiry_max_ms: i64,
}

impl Cluster {
    /// Creates a token. Without an owner, it belongs to this client's principal.
    /// A lifetime of -1 selects the maximum of the cluster.
    ///
    /// # Errors
    /// DELEGATION_TOKEN_AUTH_DISABLED if the cluster has no secret key, or DELEGATION_TOKEN_REQUEST_NOT_ALLOWED without
    /// a login or after a login with a token. A retry after a lost response can create a second token.
    pub async fn create_delegation_token(
        &mut self,
        owner: Option<&Principal>,
        renewers: &[Principal],
        lifetime_max_ms: i64,
    ) -> Result<DelegationToken, ClientError> {
        let renewer = |renewer: &Principal| CreatableRenewers {
            principal_type: renewer.kind().to_owned(),
            principal_name: renewer.name().to_owned(),
        };
        let request = CreateDelegationTokenRequest {
            owner_principal_type: owner.map(|owner| owner.kind().to_owned()),
            owner_principal_name: owner.map(|owner| owner.name().to_owned()),
            renewers: renewers.iter().map(renewer).collect(),
            max_lifetime_ms: lifetime_max_ms,
        };

        let created = self.call_controller(&request).await?;
        check(created.error_code, None)?;
        Ok(DelegationToken {
            id: created.token_id,
            hmac: Secret::from(&created.hmac[..]),
            owner: Principal::new(&created.principal_type, &created.principal_name),
            requester: Principal::new(&created.token_requester_principal_type, &created.token_requester_principal_name),
            renewers: renewers.to_vec(),
            issued_ms: created.issue_timestamp_ms,
            expiry_ms: created.expiry_timestamp_ms,
            expiry_max_ms: created.max_timestamp_ms,
        })
    }

    /// Renews a token for a period from now, and returns its new expiry.
    /// A period of -1 selects the maximum of the cluster.
    ///
    /// # Errors
    /// DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_EXPIRED, or DELEGATION_TOKEN_OWNER_MISMATCH if this client may not
    /// renew the token.
    pub async fn renew_delegation_token(&mut self, hmac: &Secret, period_ms: i64) -> Result<i64, ClientError> {
        let hmac = Bytes::copy_from_slice(hmac.expose());
        let renewed = self.call_controller(&RenewDelegationTokenRequest { hmac, renew_period_ms: period_ms }).await?;
        check(renewed.error_code, None)?;
        Ok(renewed.expiry_timestamp_ms)
    }

    /// Lets a token expire after a period from now, and returns its new expiry.
    /// A negative period removes the token at once.
    ///
    /// # Errors
    /// Those of [`renew_delegation_token`](Cluster::renew_delegation_token), but a negative period also removes an
    /// expired token.
    pub async fn expire_delegation_token(&mut self, hmac: &Secret, period_ms: i64) -> Result<i64, ClientError> {
        let hmac = Bytes::copy_from_slice(hmac.expose());
        let request = ExpireDelegationTokenRequest { hmac, expiry_time_period_ms: period_ms };
        let expired = self.call_controller(&request).await?;
        check(expired.error_code, None)?;
        Ok(expired.expiry_timestamp_ms)
    }

    /// Returns the tokens that this client may see: all of them, or those whose owner, requester or renewer is in the
    /// list.
    ///
    /// # Errors
    /// DELEGATION_TOKEN_AUTH_DISABLED or DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, as for
    /// [a new token](Cluster::create_delegation_token).
    pub async fn describe_delegation_tokens(
        &mut self,
        principals: Option<&[Principal]>,
    ) -> Result<Vec<DelegationToken>, ClientError> {
        let owner = |owner: &Principal| DescribeDelegationTokenOwner {
            principal_type: owner.kind().to_owned(),
            principal_name: owner.name().to_owned(),
        };
        let owners = principals.map(|principals| principals.iter().map(owner).collect());
        let response = self.call_any(&DescribeDelegationTokenRequest { owners }).await?;
        check(response.error_code, None)?;
        Ok(response.tokens.into_iter().map(described).collect())
    }
}

fn described(token: DescribedDelegationToken) -> DelegationToken {
    let renewers = token.renewers.iter();
    DelegationToken {
        hmac: Secret::from(&token.hmac[..]),
        owner: Principal::new(&token.principal_type, &token.principal_name),
        requester: Principal::new(&token.token_requester_principal_type, &token.token_requester_principal_name),
        renewers: renewers.map(|renewer| Principal::new(&renewer.principal_type, &renewer.principal_name)).collect(),
        issued_ms: token.issue_timestamp,
        expiry_ms: token.expiry_timestamp,
        expiry_max_ms: token.max_timestamp,
        id: token.token_id,
    }
}
