//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken and DescribeDelegationToken (KIP-48, KIP-373).
//!
//! The broker checks the client before it forwards a change, and the active controller checks it again.

use std::collections::BTreeSet;
use std::sync::Arc;

use authorizer::checks;
use bytes::Bytes;
use controller::{Context, Decision, NewToken, TokenChange};
use protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DelegationTokenRecord, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use protocol::{ErrorCode, Principal, Secret};

use crate::Broker;
use crate::api::forwarding::{Forwardable, forward_change};
use crate::api::{Call, Handle};
use crate::network::Started;
use crate::node::{ChangeError, long_work};
use crate::security::delegation_tokens::{find_by_hmac, has_room, recount, secret_key};

/// The first version in which a token can have another owner than its requester.
const REQUESTER_SINCE: i16 = 3;
/// The timestamps in the response to a request that did not reach the rules of the controller.
const NO_TIMESTAMP: i64 = -1;
/// The limit for the owner and the renewers of a token together.
/// A user needs no ACL for a token, and every node keeps it in memory.
const PRINCIPALS_BYTES_MAX: usize = 8 * 1024;

/// A token must not prolong itself, and an anonymous client has no identity to delegate.
/// A token has no groups, so a member of groups could escape their denials with a new token, or with a described HMAC.
fn check_login(broker: &Broker, call: &Call) -> Result<(), ErrorCode> {
    let identity = &call.peer.identity;
    let may_have_denials = identity.groups().is_some() && !broker.security.logins.is_super_user(&identity.principal);
    let is_allowed = !identity.is_from_token && !identity.principal.is_anonymous() && !may_have_denials;
    if is_allowed { Ok(()) } else { Err(ErrorCode::DelegationTokenRequestNotAllowed) }
}

fn enabled_key(broker: &Broker) -> Result<Secret, ErrorCode> {
    secret_key(&broker.node.config()).ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Commits a decision, or returns its error.
async fn commit<R: Send>(
    broker: &Broker,
    decide: impl FnOnce(&mut Context<'_>, i64) -> Result<Decision<R>, ErrorCode> + Send,
) -> Result<Result<R, ErrorCode>, ChangeError> {
    let decided = broker.node.change(|context, _| match decide(context, broker.node.host.clock.now_ms()) {
        Ok(Decision { records, reply }) => Decision { records, reply: Ok(reply) },
        Err(error) => Decision::unchanged(Err(error)),
    });
    decided.await
}

/// Creates a token. If its owner has no room, the controller first removes expired tokens.
async fn create(broker: &Broker, token: &NewToken) -> Result<Result<DelegationTokenRecord, ErrorCode>, ChangeError> {
    loop {
        let decided = commit(broker, |context, now_ms| {
            if has_room(&broker.security.client_state.delegation_tokens, context.image, token) {
                let Decision { records, reply } = controller::create_token(context, token, now_ms)?;
                return Ok(Decision { records, reply: Some(reply) });
            }

            let Decision { records, reply: removed } = controller::remove_expired_tokens(context.image, now_ms);
            if removed == 0 {
                recount(&broker.security.client_state.delegation_tokens, context.image);
                broker.security.client_state.delegation_tokens.note_rejection(token.owner.as_str());
                return Err(ErrorCode::PolicyViolation);
            }
            Ok(Decision { records, reply: None })
        });
        if let Some(created) = decided.await?.transpose() {
            return Ok(created);
        }
    }
}

impl Forwardable for CreateDelegationTokenRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<CreateDelegationTokenResponse, ChangeError> {
        let token = new_token(self, &call.peer.identity.principal);
        if let Err(error) = check_creation(&token, broker, call) {
            return Ok(naming(&token, call, self.refused(call.version, error, None)));
        }
        let created = match enabled_key(broker) {
            Ok(key) => create(broker, &token).await?.map(|record| created(record, &key)),
            Err(error) => Err(error),
        };
        let failed =
            |error: ErrorCode| CreateDelegationTokenResponse { error_code: error.code(), ..Default::default() };
        Ok(naming(&token, call, created.unwrap_or_else(failed)))
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> CreateDelegationTokenResponse {
        let token = new_token(self, &call.peer.identity.principal);
        match check_creation(&token, broker, call) {
            Ok(()) => forward_change(self, broker, call).await,
            Err(error) => naming(&token, call, self.refused(call.version, error, None)),
        }
    }

    fn refused(&self, _: i16, error: ErrorCode, _: Option<String>) -> CreateDelegationTokenResponse {
        CreateDelegationTokenResponse {
            error_code: error.code(),
            issue_timestamp_ms: NO_TIMESTAMP,
            expiry_timestamp_ms: NO_TIMESTAMP,
            max_timestamp_ms: NO_TIMESTAMP,
            ..Default::default()
        }
    }
}

/// Returns the token that a request describes.
pub(in crate::api) fn new_token(request: &CreateDelegationTokenRequest, requester: &Principal) -> NewToken {
    let owner_type = request.owner_principal_type.as_deref().unwrap_or_default();
    let owner_name = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let renewers = request.renewers.iter();
    NewToken {
        owner: owner_name.map_or_else(|| requester.clone(), |name| Principal::new(owner_type, name)),
        requester: requester.clone(),
        renewers: renewers.map(|renewer| Principal::new(&renewer.principal_type, &renewer.principal_name)).collect(),
        lifetime_max_ms: request.max_lifetime_ms,
    }
}

fn check_creation(token: &NewToken, broker: &Broker, call: &Call) -> Result<(), ErrorCode> {
    check_login(broker, call)?;
    if token.owner != token.requester {
        call.access(broker).check(checks::create_delegation_token::USER, token.owner.as_str())?;
    }
    let principals = || token.renewers.iter().chain([&token.owner]);
    // An owner such as `Group:admin` would evade an ACL that denies tokens for `User:admin`.
    if !principals().all(Principal::is_user) {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let bytes: usize = principals().map(|principal| principal.as_str().len()).sum();
    if bytes <= PRINCIPALS_BYTES_MAX { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

fn created(record: DelegationTokenRecord, key: &Secret) -> CreateDelegationTokenResponse {
    CreateDelegationTokenResponse {
        issue_timestamp_ms: record.issue_timestamp,
        expiry_timestamp_ms: record.expiration_timestamp,
        max_timestamp_ms: record.max_timestamp,
        hmac: hmac(key, &record),
        token_id: record.token_id,
        ..Default::default()
    }
}

/// Adds the owner and the requester to a response.
fn naming(token: &NewToken, call: &Call, mut response: CreateDelegationTokenResponse) -> CreateDelegationTokenResponse {
    (response.principal_type, response.principal_name) = parts(token.owner.as_str());
    (response.token_requester_principal_type, response.token_requester_principal_name) =
        requester_parts(token.requester.as_str(), call);
    response
}

fn hmac(key: &Secret, token: &DelegationTokenRecord) -> Bytes {
    Bytes::copy_from_slice(sasl::token_hmac(key, &token.token_id).expose())
}

/// Returns the type and the name of a principal.
fn parts(principal: &str) -> (String, String) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (kind.to_owned(), name.to_owned())
}

fn requester_parts(requester: &str, call: &Call) -> (String, String) {
    if call.version >= REQUESTER_SINCE { parts(requester) } else { Default::default() }
}

type ExpiryRule = fn(&Context<'_>, TokenChange<'_>, i64) -> Result<Decision<i64>, ErrorCode>;

/// Applies a rule to the token with this HMAC. Returns the error code and the expiry for the response.
async fn change_expiry(
    broker: &Broker,
    call: &Call,
    (hmac, period_ms): (&[u8], i64),
    rule: ExpiryRule,
) -> Result<(i16, i64), ChangeError> {
    if let Err(error) = check_login(broker, call) {
        return Ok((error.code(), NO_TIMESTAMP));
    }
    let Ok(key) = enabled_key(broker) else { return Ok((ErrorCode::DelegationTokenAuthDisabled.code(), 0)) };
    // The search runs before the decision, so that it does not delay other changes.
    // A client knows only committed tokens.
    let committed = broker.node.quorum.image();
    let token_id = long_work::run_blocking(|| find_by_hmac(&committed.image, &key, hmac));
    let principal = &call.peer.identity.principal;
    let is_super_user = broker.security.logins.is_super_user(principal);
    let change = TokenChange { token_id, principal, is_super_user, period_ms };
    let changed = commit(broker, |context, now_ms| rule(context, change, now_ms)).await?;
    Ok(changed.map_or_else(|error| (error.code(), 0), |expiry_ms| (0, expiry_ms)))
}

async fn forward_after_login<R: Forwardable>(request: &R, broker: &Broker, call: &Call) -> R::Response {
    match check_login(broker, call) {
        Ok(()) => forward_change(request, broker, call).await,
        Err(error) => request.refused(call.version, error, None),
    }
}

impl Forwardable for RenewDelegationTokenRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<RenewDelegationTokenResponse, ChangeError> {
        let (error_code, expiry_timestamp_ms) =
            change_expiry(broker, call, (&self.hmac, self.renew_period_ms), controller::renew_token).await?;
        Ok(RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() })
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> RenewDelegationTokenResponse {
        forward_after_login(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, _: Option<String>) -> RenewDelegationTokenResponse {
        RenewDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms: NO_TIMESTAMP,
            throttle_time_ms: 0,
        }
    }
}

impl Forwardable for ExpireDelegationTokenRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<ExpireDelegationTokenResponse, ChangeError> {
        let (error_code, expiry_timestamp_ms) =
            change_expiry(broker, call, (&self.hmac, self.expiry_time_period_ms), controller::expire_token).await?;
        Ok(ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() })
    }

    async fn delegate(&self, broker: &Broker, call: &Call) -> ExpireDelegationTokenResponse {
        forward_after_login(self, broker, call).await
    }

    fn refused(&self, _: i16, error: ErrorCode, _: Option<String>) -> ExpireDelegationTokenResponse {
        ExpireDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms: NO_TIMESTAMP,
            throttle_time_ms: 0,
        }
    }
}

impl Handle for DescribeDelegationTokenRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        let (error_code, tokens) = match check_login(broker, &call).and_then(|()| enabled_key(broker)) {
            Ok(key) => (0, long_work::run_blocking(|| visible_tokens(&self, broker, &call, &key))),
            Err(error) => (error.code(), Vec::new()),
        };
        call.done(&DescribeDelegationTokenResponse { error_code, tokens, ..Default::default() })
    }
}

/// Returns the tokens in which a requested principal takes part, and that the client may see.
/// A null list requests all tokens.
fn visible_tokens(
    request: &DescribeDelegationTokenRequest,
    broker: &Broker,
    call: &Call,
    key: &Secret,
) -> Vec<DescribedDelegationToken> {
    let requested: Option<BTreeSet<String>> = request.owners.as_ref().map(|owners| {
        owners.iter().map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name)).collect()
    });

    let access = call.access(broker);
    let client = call.peer.identity.principal.as_str();
    let is_visible = |token: &DelegationTokenRecord| {
        let participants = || [&token.owner, &token.requester].into_iter().chain(&token.renewers);
        let is_requested =
            requested.as_ref().is_none_or(|requested| participants().any(|principal| requested.contains(principal)));
        if !is_requested {
            return false;
        }
        participants().any(|principal| principal == client)
            || access.allows(checks::describe_delegation_token::TOKEN, &token.token_id)
            || access.allows(checks::describe_delegation_token::USER, &token.owner)
    };

    let published = broker.node.published();
    let tokens = published.image.security.tokens().filter(|token| is_visible(token));
    tokens.map(|token| described(token, call, key)).collect()
}

fn described(token: &DelegationTokenRecord, call: &Call, key: &Secret) -> DescribedDelegationToken {
    let (principal_type, principal_name) = parts(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) = requester_parts(&token.requester, call);
    let renewers = token.renewers.iter().map(|renewer| parts(renewer));
    let renewer = |(principal_type, principal_name)| DescribedDelegationTokenRenewer { principal_type, principal_name };
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: hmac(key, token),
        renewers: renewers.map(renewer).collect(),
    }
}
