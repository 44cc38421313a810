//! Keeps the public keys of an OAuth provider current (KIP-768).

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use client::http::{Endpoint, Response};
use config::ConfigError;
use host::threads::uptime;
use sasl::server::KeySet;
use tokio::time::Instant;

use crate::meters::{LogLimiter, LogPermit};
use crate::node::LastSuccess;

/// The interval at which the broker reads a JWKS file. Kafka notices a changed file at the next login.
const FILE_REFRESH: Duration = Duration::from_secs(1);

/// `sasl.oauthbearer.jwks.endpoint.url`.
pub(super) enum Location {
    File(PathBuf),
    Http(Box<Endpoint>),
}

impl Location {
    async fn load(&self) -> Result<KeySet, String> {
        match self {
            Location::File(path) => {
                let path = path.clone();
                tasks::spawn_blocking(move || read_file(&path)).await.map_err(|error| error.to_string())?
            }
            Location::Http(endpoint) => parse(&endpoint.get().await.and_then(Response::success).map_err(explain)?),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::File(path) => path.display().fmt(formatter),
            Location::Http(endpoint) => endpoint.url.fmt(formatter),
        }
    }
}

fn explain(error: std::io::Error) -> String {
    match tls::Failure::of(&error) {
        Some(why) => format!("{why}. For this endpoint, ssl.* settings are options of the listener's JAAS line"),
        None => error.to_string(),
    }
}

fn read_file(path: &Path) -> Result<KeySet, String> {
    parse(config::file::read(path, Default::default()).map_err(|error| error.to_string())?.as_bytes())
}

fn parse(json: &[u8]) -> Result<KeySet, String> {
    KeySet::parse(json).ok_or_else(|| "the content is not a JWKS document".to_owned())
}

/// The settings `sasl.oauthbearer.jwks.endpoint.*`.
pub(super) struct Provider {
    pub(super) location: Location,
    pub(super) refresh: Duration,
    pub(super) backoff: Duration,
    pub(super) backoff_max: Duration,
}

impl Provider {
    /// Doubles the pause between two attempts.
    fn longer(&self, pause: Duration) -> Duration {
        pause.saturating_mul(2).clamp(self.backoff, self.backoff_max)
    }
}

/// The keys of the last successful attempt. They stay in use while the provider is unavailable.
pub(super) struct SigningKeys {
    provider: Provider,
    keys: ArcSwap<KeySet>,
    /// Held during an attempt, so that all waiting logins share its result.
    demand: tokio::sync::Mutex<Demand>,
    log: LogLimiter,
}

/// The last attempt that a login has caused.
struct Demand {
    at: Instant,
    /// The time until a login can cause the next attempt.
    pause: Duration,
}

impl SigningKeys {
    /// Reads a file at once. Only `refresh` fetches other keys: an unavailable provider must not prevent the start.
    pub(super) fn new(mut provider: Provider) -> Result<Arc<SigningKeys>, ConfigError> {
        let mut keys = KeySet::default();
        if let Location::File(path) = &provider.location {
            let fail = |why| format!("cannot read {} of `sasl.oauthbearer.jwks.endpoint.url`: {why}", path.display());
            keys = read_file(path).map_err(|why| ConfigError::new(fail(why)))?;
            provider.refresh = provider.refresh.min(FILE_REFRESH);
            provider.backoff_max = provider.backoff;
        }
        let keys = ArcSwap::from_pointee(keys);
        let demand = Demand { at: Instant::now(), pause: Duration::ZERO };
        Ok(Arc::new(SigningKeys { provider, keys, demand: demand.into(), log: LogLimiter::each_minute() }))
    }

    pub(super) fn current(&self) -> Arc<KeySet> {
        self.keys.load_full()
    }

    /// Loads the keys for a token with an unknown key. The pauses keep forged tokens from flooding the provider.
    pub(super) async fn look_for_new_keys(&self) {
        let mut demand = self.demand.lock().await;
        let since = demand.at.elapsed();
        if since < demand.pause {
            return;
        }
        let was_quiet = since > self.provider.backoff_max.saturating_mul(2);
        let last_pause = if was_quiet { Duration::ZERO } else { demand.pause };
        // The client can end this future during the attempt, so the pause begins now and again afterwards.
        *demand = Demand { at: Instant::now(), pause: self.provider.longer(last_pause) };
        self.load().await;
        demand.at = Instant::now();
    }

    /// Returns whether the attempt has succeeded.
    async fn load(&self) -> bool {
        let loaded = self.provider.location.load().await;
        let problem = match &loaded {
            Ok(keys) => {
                keys.is_empty().then_some("the document has no RSA, P-256, P-384 or Ed25519 key for signatures")
            }
            Err(cause) => Some(cause.as_str()),
        };
        if let Some(cause) = problem
            && let Some(LogPermit { suppressed }) = self.log.admit(uptime())
        {
            let location = &self.provider.location;
            tracing::warn!(%location, cause, suppressed, "cannot load the keys of sasl.oauthbearer.jwks.endpoint.url");
        }
        loaded.map(|keys| self.keys.store(Arc::new(keys))).is_ok()
    }

    /// Loads the keys regularly.
    pub(super) async fn refresh(self: Arc<Self>, success: LastSuccess) {
        let mut retry = Duration::ZERO;
        loop {
            let turn = self.demand.lock().await;
            let is_loaded = self.load().await;
            drop(turn);
            success.record_if(is_loaded && !self.current().is_empty());
            retry = if is_loaded { Duration::ZERO } else { self.provider.longer(retry) };
            tokio::time::sleep(if retry.is_zero() { self.provider.refresh } else { retry }).await;
        }
    }
}
