//! SASL on the listeners: their settings, the sources of credentials, and the counters of logins.
//!
//! [`sasl::server`] contains the rules, and `api::security::sasl` executes their steps.

mod revocation;
mod settings;
mod signing_keys;
mod user_groups;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use config::keys::broker::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS;
use config::{BrokerConfig, ConfigError, SecurityProtocol};
use host::threads::Mutex;
use protocol::scram::ScramMechanism;
use protocol::{Principal, Secret};
use quorum::CommittedImage;
use sasl::server::{Credentials, KeySet, Login, Mechanism, Rules, ScramKeys, derived_salt};

use crate::meters::LogLimiter;
use crate::node::{Node, Phase, Scheduler, long_work};
use crate::security::delegation_tokens;
pub use settings::listeners_lacking_groups;
pub(crate) use settings::{errors, reads_groups};
use signing_keys::SigningKeys;

/// The result of an attempt, as the metrics count it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    Authenticated,
    FailedAuthentication,
    Reauthenticated,
    FailedReauthentication,
    /// The client sent a request after the end of its session.
    Expired,
}

/// The SASL listeners of a node.
pub(crate) struct Logins {
    /// By listener index. None for a listener without SASL.
    listeners: Vec<Option<SaslListener>>,
    /// `connection.failed.authentication.delay.ms`.
    pub(crate) failure_delay: Duration,
    pub(crate) failure_log: LogLimiter,
    /// `delegation.token.secret.key`.
    token_key: Option<Secret>,
    /// The keys of the delegation tokens that clients have used, by mechanism and token id.
    token_keys: Mutex<BTreeMap<(ScramMechanism, String), ScramKeys>>,
    /// See [`listeners_lacking_groups`].
    pub(crate) lacking_groups: Vec<String>,
    super_users: BTreeSet<Principal>,
}

/// The settings and counters of a listener with SASL.
pub(crate) struct SaslListener {
    name: String,
    pub(crate) rules: Rules,
    /// None without OAUTHBEARER.
    signing_keys: Option<Arc<SigningKeys>>,
    counts: [AtomicU64; Outcome::Expired as usize + 1],
}

impl Logins {
    /// Reads the settings, and starts to follow the keys of OAuth providers. The error names the setting to change.
    pub(crate) fn start(config: &BrokerConfig, scheduler: &Arc<Scheduler>) -> Result<Logins, ConfigError> {
        let values = config.values();
        let read = |listener: &config::Listener| match listener.protocol {
            SecurityProtocol::Plaintext | SecurityProtocol::Ssl => Ok(None),
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => {
                let (rules, provider) = settings::read(values, &listener.name)?;
                let signing_keys = provider.map(SigningKeys::new).transpose()?;
                if let Some(keys) = &signing_keys {
                    let name = format!("oauth-keys:{}", listener.name);
                    scheduler.periodic(&name, Phase::Last, |success| Arc::clone(keys).refresh(success));
                }
                Ok(Some(SaslListener { name: listener.name.clone(), rules, signing_keys, counts: Default::default() }))
            }
        };

        let listeners = config.network.listeners.iter().chain(&config.network.controller_listeners);
        Ok(Logins {
            listeners: listeners.map(read).collect::<Result<_, ConfigError>>()?,
            failure_delay: Duration::from_millis(values.long(CONNECTION_FAILED_AUTHENTICATION_DELAY_MS).unsigned_abs()),
            failure_log: LogLimiter::default(),
            token_key: delegation_tokens::secret_key(config),
            token_keys: Mutex::default(),
            lacking_groups: listeners_lacking_groups(config),
            super_users: config.authorization.as_ref().map(|rules| rules.super_users.clone()).unwrap_or_default(),
        })
    }

    /// False for all principals on a node without an authorizer.
    pub(crate) fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
    }

    /// Rejects a new dynamic SASL setting on a node with SASL.
    /// Otherwise an operator could believe that a removed user is locked out.
    pub(crate) fn check_unchanged(&self, current: &BrokerConfig, proposed: &BrokerConfig) -> Result<(), String> {
        let uses_sasl = self.listeners.iter().any(Option::is_some);
        if !uses_sasl {
            return Ok(());
        }

        let is_new = |(key, value): &(&String, &String)| current.values().node.get(*key) != Some(*value);
        let changed = proposed.values().node.iter().filter(is_new).find(|(key, _)| controller::is_sasl_setting(key));
        let Some((key, _)) = changed else { return Ok(()) };
        Err(format!("{key} cannot change while the node runs: set it in the properties file, and restart the node"))
    }

    /// Returns `sasl.server.max.receive.size` of a listener by its name. 0 if it does not use SASL.
    pub(crate) fn request_bytes_max(&self, name: &str) -> usize {
        let listener = self.listeners.iter().flatten().find(|listener| listener.name == name);
        listener.map_or(0, |listener| listener.rules.request_bytes_max)
    }

    /// Returns a listener by its index. None if it does not use SASL.
    pub(crate) fn listener(&self, index: usize) -> Option<&SaslListener> {
        self.listeners.get(index)?.as_ref()
    }
}

impl SaslListener {
    pub(crate) fn note(&self, outcome: Outcome) {
        self.counts[outcome as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count(&self, outcome: Outcome) -> u64 {
        self.counts[outcome as usize].load(Ordering::Relaxed)
    }

    /// Fetches the keys of the OAuth provider again, unless the last attempt is too recent.
    pub(crate) async fn look_for_new_keys(&self) {
        if let Some(keys) = &self.signing_keys {
            keys.look_for_new_keys().await;
        }
    }
}

/// The credentials that a listener accepts.
pub(crate) struct Accounts<'a> {
    node: &'a Node,
    logins: &'a Logins,
    pub(crate) listener: &'a SaslListener,
    /// A login and its basis must come from the same metadata.
    committed: Arc<CommittedImage>,
}

impl<'a> Accounts<'a> {
    pub(crate) fn new(node: &'a Node, logins: &'a Logins, listener: &'a SaslListener) -> Accounts<'a> {
        Accounts { node, logins, listener, committed: node.quorum.image() }
    }

    /// Derives the keys at the first login with a token, because each derivation takes milliseconds.
    fn token_keys(&self, mechanism: ScramMechanism, id: &str, security: &metadata::Security) -> Option<ScramKeys> {
        let logins = self.logins;
        let entry = (mechanism, id.to_owned());
        if let Some(keys) = logins.token_keys.lock().get(&entry) {
            return Some(keys.clone());
        }
        let password = sasl::token_password(logins.token_key.as_ref()?, id);
        let salt = derived_salt(self.salt_key(), mechanism, id, true);
        let keys = long_work::run_blocking(|| ScramKeys::derive(mechanism, &password, salt));
        let mut known = logins.token_keys.lock();
        known.retain(|(_, id), _| security.token(id).is_some());
        known.insert(entry, keys.clone());
        Some(keys)
    }
}

impl Credentials for Accounts<'_> {
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys> {
        let record = self.committed.image.security.scram(mechanism.code(), user)?;
        let stored_key = Secret::from(&record.stored_key[..]);
        let server_key = Secret::from(&record.server_key[..]);
        Some(ScramKeys { salt: record.salt.to_vec(), iterations: record.iterations, stored_key, server_key })
    }

    fn delegation_token(&self, mechanism: ScramMechanism, id: &str) -> Option<(Login, ScramKeys)> {
        let token = self.committed.image.security.token(id)?;
        // Apache Kafka stores owners of any type. Such a token must not log in as the user with that name.
        let principal = Principal::parse(&token.owner).filter(Principal::is_user)?;
        let expires_ms = Some(token.expiration_timestamp.min(token.max_timestamp));
        let keys = self.token_keys(mechanism, id, &self.committed.image.security)?;
        Some((Login { principal, groups: None, token_id: Some(id.to_owned()), expires_ms }, keys))
    }

    fn refusal(&self, mechanism: Mechanism, login: &Login) -> Option<&'static str> {
        let basis = self.basis(mechanism, login)?;
        let security = &self.committed.image.security;
        self.logins.revocation(security, &login.principal, &basis, self.node.host.clock.now_ms())
    }

    fn signing_keys(&self) -> Arc<KeySet> {
        self.listener.signing_keys.as_ref().map(|keys| keys.current()).unwrap_or_default()
    }

    fn salt_key(&self) -> &[u8] {
        self.node.cluster_id.as_bytes()
    }

    fn fill_random(&self, buffer: &mut [u8]) {
        self.node.host.random.fill(buffer);
    }
}
