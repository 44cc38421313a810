//! Delegation tokens (KIP-48, KIP-373), with the rules of Apache Kafka. Unlike there, a super user can expire any
//! token, and tokens end with the last SCRAM credential of their owner.
//!
//! The metadata contains no secret. The shell derives the HMAC of a token from its id, and finds the id for the HMAC in
//! a request.

use std::collections::BTreeSet;

use config::BrokerConfig;
use config::keys::broker::{DELEGATION_TOKEN_EXPIRY_TIME_MS, DELEGATION_TOKEN_MAX_LIFETIME_MS};
use config::keys::{Key, OfBroker};
use metadata::Image;
use protocol::messages::{DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord};
use protocol::{ErrorCode, Principal};

use crate::{Context, Decision};

/// The limit for expired tokens that a decision removes.
const REMOVALS_MAX: usize = 1_000;
/// The limit for the tokens of an owner. A user needs no ACL for a token, and every node keeps it in memory.
const OWNED_TOKENS_MAX: usize = 5_000;
/// The limit for the tokens of a cluster. A renewal compares its HMAC with that of each token.
const TOKENS_MAX: usize = 100_000;

/// A token to create.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// The principal of clients that log in with the token.
    pub owner: Principal,
    /// The principal that requests the token.
    pub requester: Principal,
    /// Further principals that may renew and expire the token.
    pub renewers: Vec<Principal>,
    /// The lifetime including renewals. 0 or less stands for `delegation.token.max.lifetime.ms`, which is also the
    /// limit.
    pub lifetime_max_ms: i64,
}

/// A request to renew or expire a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenChange<'a> {
    /// `None` if no token has the HMAC of the request.
    pub token_id: Option<&'a str>,
    /// The principal of the request.
    pub principal: &'a Principal,
    /// Whether that principal is in `super.users`.
    pub is_super_user: bool,
    /// The time from now until the token expires.
    pub period_ms: i64,
}

/// Creates a token, and returns its record. `now_ms` is the time since 1970.
///
/// # Errors
/// UNSUPPORTED_VERSION if `metadata.version` has no tokens.
/// POLICY_VIOLATION if the owner has 5,000 valid tokens, or the cluster 100,000.
pub fn create_token(
    context: &mut Context<'_>,
    token: &NewToken,
    now_ms: i64,
) -> Result<Decision<DelegationTokenRecord>, ErrorCode> {
    check_supported(context.image)?;
    let mut records = make_room(context.image, &token.owner, now_ms)?;

    let lifetime_ms = at_most(context.config, DELEGATION_TOKEN_MAX_LIFETIME_MS, token.lifetime_max_ms);
    let max_timestamp = now_ms.saturating_add(lifetime_ms);
    let record = DelegationTokenRecord {
        owner: token.owner.to_string(),
        requester: token.requester.to_string(),
        renewers: token.renewers.iter().map(Principal::to_string).collect(),
        issue_timestamp: now_ms,
        max_timestamp,
        expiration_timestamp: renewed_expiry(context.config, -1, now_ms).min(max_timestamp),
        token_id: context.random_uuid().to_string(),
    };
    records.push(record.clone().into());
    Ok(Decision { records, reply: record })
}

/// Returns the removals of expired tokens that a new token needs.
/// Expired tokens count, because they stay until the next check.
fn make_room(image: &Image, owner: &Principal, now_ms: i64) -> Result<Vec<MetadataRecord>, ErrorCode> {
    let security = &image.security;
    let is_owner_full = security.token_usage_of(owner.as_str()).count >= OWNED_TOKENS_MAX;
    if !is_owner_full && security.token_usage().count < TOKENS_MAX {
        return Ok(Vec::new());
    }

    let candidates = security.tokens().filter(|token| !is_owner_full || token.owner == owner.as_str());
    let expired = candidates.filter(|token| check_unexpired(token, now_ms).is_err());
    let removals: Vec<_> = expired.take(REMOVALS_MAX).map(|token| removal(token)).collect();
    if removals.is_empty() { Err(ErrorCode::PolicyViolation) } else { Ok(removals) }
}

/// Extends a token by at most `delegation.token.expiry.time.ms`, and returns its new expiry.
/// A period of 0 or less stands for that setting.
///
/// # Errors
/// The first that applies of DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_EXPIRED, and DELEGATION_TOKEN_OWNER_MISMATCH
/// for a principal that may not renew it.
pub fn renew_token(context: &Context<'_>, change: TokenChange<'_>, now_ms: i64) -> Result<Decision<i64>, ErrorCode> {
    let token = find(context.image, change)?;
    check_unexpired(token, now_ms)?;
    check_renewer(token, change.principal)?;
    Ok(expiring_at(token, renewed_expiry(context.config, change.period_ms, now_ms)))
}

/// Sets the expiry of a token, and returns it. A negative period removes the token at once.
///
/// # Errors
/// Those of [`renew_token`], but it checks the principal before the expiry, it accepts a super user, and it can
/// remove an expired token.
pub fn expire_token(context: &Context<'_>, change: TokenChange<'_>, now_ms: i64) -> Result<Decision<i64>, ErrorCode> {
    let token = find(context.image, change)?;
    if !change.is_super_user {
        check_renewer(token, change.principal)?;
    }
    if change.period_ms < 0 {
        return Ok(Decision { records: vec![removal(token)], reply: now_ms });
    }
    check_unexpired(token, now_ms)?;
    Ok(expiring_at(token, now_ms.saturating_add(change.period_ms)))
}

/// Removes some expired tokens, and returns their number. Repeat the decision until it returns 0.
pub fn remove_expired_tokens(image: &Image, now_ms: i64) -> Decision<usize> {
    let expired = image.security.tokens().filter(|token| check_unexpired(token, now_ms).is_err());
    let records: Vec<_> = expired.take(REMOVALS_MAX).map(|token| removal(token)).collect();
    Decision { reply: records.len(), records }
}

/// Returns the removals of all tokens of some owners.
pub(crate) fn remove_tokens_of(image: &Image, owners: &BTreeSet<String>) -> Vec<MetadataRecord> {
    let owned = image.security.tokens().filter(|token| owners.contains(&token.owner));
    owned.map(|token| removal(token)).collect()
}

fn check_supported(image: &Image) -> Result<(), ErrorCode> {
    if !image.features.metadata_version().has_delegation_tokens() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    Ok(())
}

fn find<'a>(image: &'a Image, change: TokenChange<'_>) -> Result<&'a DelegationTokenRecord, ErrorCode> {
    check_supported(image)?;
    let token = change.token_id.and_then(|id| image.security.token(id));
    token.map(|token| &**token).ok_or(ErrorCode::DelegationTokenNotFound)
}

fn check_unexpired(token: &DelegationTokenRecord, now_ms: i64) -> Result<(), ErrorCode> {
    if now_ms > token.expiration_timestamp.min(token.max_timestamp) {
        return Err(ErrorCode::DelegationTokenExpired);
    }
    Ok(())
}

fn check_renewer(token: &DelegationTokenRecord, principal: &Principal) -> Result<(), ErrorCode> {
    let is_allowed = token.renewers.iter().chain([&token.owner]).any(|allowed| allowed == principal.as_str());
    if !is_allowed {
        return Err(ErrorCode::DelegationTokenOwnerMismatch);
    }
    Ok(())
}

fn renewed_expiry(config: &BrokerConfig, period_ms: i64, now_ms: i64) -> i64 {
    now_ms.saturating_add(at_most(config, DELEGATION_TOKEN_EXPIRY_TIME_MS, period_ms))
}

/// Limits a requested time to a setting, which is also the default.
fn at_most(config: &BrokerConfig, setting: Key<OfBroker, i64>, requested_ms: i64) -> i64 {
    let limit_ms = config.get(setting);
    if requested_ms > 0 { requested_ms.min(limit_ms) } else { limit_ms }
}

fn expiring_at(token: &DelegationTokenRecord, expiry_ms: i64) -> Decision<i64> {
    let expiration_timestamp = expiry_ms.min(token.max_timestamp);
    let record = DelegationTokenRecord { expiration_timestamp, ..token.clone() };
    Decision { records: vec![record.into()], reply: expiration_timestamp }
}

fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token.token_id.clone() }.into()
}
