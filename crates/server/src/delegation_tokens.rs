//! The secret key of delegation tokens, and the removal of expired tokens.

use std::sync::Arc;
use std::time::Duration;

use config::BrokerConfig;
use metadata::Image;
use protocol::Secret;

use crate::Broker;

/// Returns `delegation.token.secret.key`. Without it, tokens are disabled.
pub(crate) fn secret_key(config: &BrokerConfig) -> Option<Secret> {
    config.values().text("delegation.token.secret.key").map(str::trim).filter(|key| !key.is_empty()).map(Secret::from)
}

/// Returns the id of the token with this HMAC. Computes the HMAC of each token, which takes some microseconds.
pub(crate) fn find_by_hmac<'a>(image: &'a Image, secret_key: &Secret, hmac: &[u8]) -> Option<&'a str> {
    let mut ids = image.security.tokens().map(|token| token.token_id.as_str());
    ids.find(|id| sasl::token_hmac(secret_key, id).matches(hmac))
}

/// Removes expired tokens from the metadata while this node is the active controller. Logins check the expiry themselves.
pub(crate) async fn remove_expired(broker: Arc<Broker>) {
    let interval_ms = broker.config().values().long("delegation.token.expiry.check.interval.ms");
    while secret_key(&broker.config()).is_some() {
        tokio::time::sleep(Duration::from_millis(interval_ms.unsigned_abs())).await;
        let now_ms = broker.host.clock.now_ms();
        while broker.is_active_controller()
            && let Ok(removed) =
                broker.commit(|context, _| controller::remove_expired_tokens(context.image, now_ms)).await
            && removed.reply > 0
        {
            tracing::info!(count = removed.reply, "removed expired delegation tokens");
        }
    }
}
