//! The secret key of delegation tokens, their memory, and the removal of expired tokens.

use std::sync::Arc;
use std::time::Duration;

use config::BrokerConfig;
use config::keys::broker::{DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS, DELEGATION_TOKEN_SECRET_KEY};
use controller::NewToken;
use metadata::{Image, token_bytes};
use protocol::{Principal, Secret};
use quota::{Charge, Ledger};

use super::client_state::Table;
use crate::node::{Node, Phase};

/// Returns `delegation.token.secret.key`. Without it, tokens are disabled.
pub(crate) fn secret_key(config: &BrokerConfig) -> Option<Secret> {
    config.values().text(DELEGATION_TOKEN_SECRET_KEY).map(str::trim).filter(|key| !key.is_empty()).map(Secret::from)
}

/// Returns the id of the token with this HMAC. Computes the HMAC of each token, which takes some microseconds.
pub(crate) fn find_by_hmac<'a>(image: &'a Image, secret_key: &Secret, hmac: &[u8]) -> Option<&'a str> {
    let mut ids = image.security.tokens().map(|token| token.token_id.as_str());
    ids.find(|id| sasl::token_hmac(secret_key, id).matches(hmac))
}

/// Copies the usage of each owner to the table of tokens, for the metrics and the log.
pub(crate) fn recount(table: &Table, image: &Image) {
    let mut ledger = Ledger::default();
    for (owner, usage) in image.security.token_owners() {
        ledger.resize(&mut Charge::default(), usage.bytes, Some(&owner.into()));
    }
    *table.ledger.lock() = ledger;
}

/// Whether the owner of a new token has room for it. Expired tokens count until the controller removes them.
pub(crate) fn has_room(table: &Table, image: &Image, token: &NewToken) -> bool {
    let own_bytes = image.security.token_usage_of(token.owner.as_str()).bytes;
    let other_bytes = image.security.token_usage().bytes - own_bytes;
    let principals = token.renewers.iter().chain([&token.owner, &token.requester]).map(Principal::as_str);
    token_bytes(principals) <= table.limit().room(own_bytes, other_bytes)
}

/// Removes expired tokens from the metadata while this node is the active controller.
/// Logins check the expiry themselves.
pub(crate) fn start_expiry(node: &Arc<Node>) {
    if secret_key(&node.config()).is_none() {
        return;
    }
    let interval = Duration::from_millis(node.config().get(DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS).unsigned_abs());
    let shared = Arc::clone(node);
    node.scheduler.every("token-expiry", Phase::Membership, interval, move || remove_expired(Arc::clone(&shared)));
}

/// Returns whether this node has removed all of them.
async fn remove_expired(node: Arc<Node>) -> bool {
    let now_ms = node.host.clock.now_ms();
    while node.is_active_controller()
        && let Ok(removed) = node.commit(|context, _| controller::remove_expired_tokens(context.image, now_ms)).await
    {
        if removed.reply == 0 {
            return true;
        }
        tracing::info!(count = removed.reply, "removed expired delegation tokens");
    }
    false
}
