//! Checks a name and a password against the SCRAM and PLAIN users of the console's listener, and verifies OAuth
//! tokens. Only passwords can be guessed, so only their failures count against an address.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use host::Random;
use host::threads::Mutex;
use protocol::scram::{ITERATIONS_MIN, ScramMechanism};
use protocol::{Principal, Secret, UserGroups};
use sasl::http::Failures;
use sasl::server::{Credentials, Failure, JwtError, KeySet, Mechanism};
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{Inspector, LoginMode, Viewer};
use crate::Broker;
use crate::meters::LogPermit;
use crate::network::LoginBasis;
use crate::security::logins::{Accounts, Outcome, SaslListener};

/// The value of the header `WWW-Authenticate` in a response that demands an OAuth token.
pub const BEARER_CHALLENGE: &str = "Bearer realm=\"Yeoul\"";
const BASIC_CHALLENGE: &str = "Basic realm=\"Yeoul\", charset=\"UTF-8\"";
const BOTH_CHALLENGES: &str = "Basic realm=\"Yeoul\", charset=\"UTF-8\", Bearer realm=\"Yeoul\"";
/// Addresses share this many queues, so that their number does not affect the memory.
const QUEUES: usize = 32;
/// The checks that a queue runs at once. A failure keeps its place during the delay, which limits the rate of guesses.
const CHECKS_PER_QUEUE: usize = 2;
/// The longest wait for a place.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The shortest duration of a failed login. It hides which steps of the check have run.
const FAILURE_TIME_MIN: Duration = Duration::from_millis(250);
/// The limit for remembered successes. Scripts send their password with each request.
const VERIFIED_MAX: usize = 256;
/// The limit for a name or a password, in bytes.
const TEXT_BYTES_MAX: usize = 4096;
/// The limit for a name in the log, in characters.
const LOGGED_CHARS_MAX: usize = 128;

/// The reason why a login has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LoginError {
    /// The name or the password is wrong, or the console has no login.
    #[error("the name or the password is wrong")]
    Rejected,
    /// The OAuth token breaks a rule of the listener, or the console accepts no tokens.
    #[error("the token is invalid or has expired; the broker's log has the cause")]
    InvalidToken,
    /// The address has sent too many wrong passwords, so the broker has not checked this one.
    #[error("too many failed logins; try again in {} s", wait_ms.unsigned_abs().div_ceil(1000))]
    TooManyFailures {
        /// The time until the next attempt.
        wait_ms: i64,
    },
    /// Too many checks wait.
    #[error("too many logins are in progress; try again in a few seconds")]
    Busy,
    /// The broker is starting or stopping.
    #[error("the broker does not serve clients at the moment")]
    NotServing,
}

/// The proof of a successful login. A session keeps it instead of the password.
#[derive(Clone, Debug)]
pub struct Credential {
    principal: Principal,
    groups: Option<Arc<UserGroups>>,
    basis: Basis,
}

/// The facts on which a [`Credential`] depends.
#[derive(Clone, Debug)]
enum Basis {
    /// The users of PLAIN change only with a restart.
    Plain,
    /// The stored key that the password matched.
    Scram(ScramMechanism, Secret),
    /// The listener drops `keys` when it loads the provider's keys again, which can revoke the token.
    Token { expires_ms: i64, keys: Weak<KeySet>, in_metadata: Option<LoginBasis> },
}

impl Credential {
    /// Returns the user as the sender of a request from this address.
    pub fn viewer(&self, address: SocketAddr) -> Viewer {
        Viewer { principal: self.principal.clone(), groups: self.groups.clone(), address }
    }

    fn is_current(&self, broker: &Broker) -> bool {
        match &self.basis {
            Basis::Plain => true,
            Basis::Token { expires_ms, keys, in_metadata } => {
                let now_ms = broker.node.host.clock.now_ms();
                let is_revoked = in_metadata.as_ref().is_some_and(|basis| {
                    let committed = broker.node.quorum.image();
                    broker
                        .security
                        .logins
                        .revocation(&committed.image.security, &self.principal, basis, now_ms)
                        .is_some()
                });
                now_ms < *expires_ms && keys.strong_count() > 0 && !is_revoked
            }
            Basis::Scram(mechanism, stored_key) => {
                let committed = broker.node.quorum.image();
                let record = committed.image.security.scram(mechanism.code(), self.principal.name());
                record.is_some_and(|record| stored_key.matches(&record.stored_key))
            }
        }
    }
}

/// The last accepted header `Authorization` of a connection. Each request has it as an extension.
/// With it, a client does not wait behind the wrong passwords of others.
#[derive(Clone, Default)]
pub struct AcceptedLogin(Arc<Mutex<Option<(Secret, Credential)>>>);

impl AcceptedLogin {
    /// Remembers a header that [`Inspector::log_in`] or [`Inspector::log_in_with_token`] has accepted.
    pub fn remember(&self, header: &str, credential: Credential) {
        *self.0.lock() = Some((header.into(), credential));
    }

    /// Returns the user, if the header is the same and its password or token is still valid.
    pub fn viewer(&self, inspector: &Inspector, header: &str, address: SocketAddr) -> Option<Viewer> {
        let mut accepted = self.0.lock();
        let (known, credential) = accepted.as_ref()?;
        if known.matches(header.as_bytes()) && inspector.is_current(credential) {
            return Some(credential.viewer(address));
        }
        // The clients of a proxy share its connections. Otherwise they could guess the header without a limit.
        *accepted = None;
        None
    }
}

/// The limits and the cache of password checks.
pub(super) struct PasswordChecks {
    queues: [Semaphore; QUEUES],
    /// Password hashes use at most one core.
    hashing: Semaphore,
    /// A random key for the digests of addresses and passwords.
    key: Secret,
    /// By the digest of name and password.
    verified: Mutex<BTreeMap<Vec<u8>, Credential>>,
    failures: Mutex<Failures>,
}

impl PasswordChecks {
    pub(super) fn new(random: &dyn Random) -> PasswordChecks {
        let mut key = vec![0; 32];
        random.fill(&mut key);
        let queues = std::array::from_fn(|_| Semaphore::new(CHECKS_PER_QUEUE));
        PasswordChecks {
            queues,
            hashing: Semaphore::new(1),
            key: key.into(),
            verified: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    fn digest(&self, name: &str, password: &Secret) -> Vec<u8> {
        let keyed = |key: &[u8], text: &[u8]| ScramMechanism::Sha256.keyed(key, text);
        keyed(&keyed(self.key.expose(), name.as_bytes()), password.expose())
    }

    /// A client with IPv6 can choose the second half of its address.
    fn queue(&self, address: IpAddr) -> &Semaphore {
        let network = match address.to_canonical() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets()[..8].to_vec(),
        };
        &self.queues[usize::from(ScramMechanism::Sha256.keyed(self.key.expose(), &network)[0]) % QUEUES]
    }

    fn remember(&self, digest: Vec<u8>, credential: &Credential) {
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.pop_first();
        }
        verified.insert(digest, credential.clone());
    }
}

/// A login in progress.
struct Attempt {
    broker: Arc<Broker>,
    /// The index of the listener.
    listener: usize,
    address: SocketAddr,
}

/// Counts a failure when it is dropped. A client that hangs up during the delay of a failure thus cannot escape the
/// limit.
struct Guess<'a> {
    inspector: &'a Inspector,
    address: IpAddr,
    name: &'a str,
    is_wrong: bool,
}

impl Drop for Guess<'_> {
    fn drop(&mut self) {
        let shared = &self.inspector.0;
        if self.is_wrong {
            shared.password_checks.failures.lock().add(self.address, self.name, shared.host.clock.uptime_ms());
        }
    }
}

impl Inspector {
    /// Checks a name and a password. Failures are delayed, logged and counted like those of Kafka clients.
    ///
    /// An unknown name and a wrong password have the same result and duration. A repeated success takes microseconds.
    ///
    /// # Errors
    /// Only [`LoginError::Rejected`] counts as a wrong guess of this address.
    /// The other errors say nothing about the password.
    pub fn log_in<'a>(
        &'a self,
        name: &'a str,
        password: Secret,
        address: SocketAddr,
    ) -> BoxFuture<'a, Result<Credential, LoginError>> {
        Box::pin(self.guess(name, password, address))
    }

    /// Verifies an OAuth token as for a Kafka client. A failure delays only its own response.
    ///
    /// Nobody can guess a signature, so the limits of passwords do not apply. With them, the expired tokens of some
    /// clients would lock out all clients of their proxy. A check takes microseconds, and needs no cache.
    ///
    /// # Errors
    /// Only [`LoginError::InvalidToken`] says something about the token.
    pub fn log_in_with_token<'a>(
        &'a self,
        token: &'a str,
        address: SocketAddr,
    ) -> BoxFuture<'a, Result<Credential, LoginError>> {
        Box::pin(async move {
            let listener = self.0.token_listener.as_ref().ok_or(LoginError::InvalidToken)?;
            let attempt = self.attempt(listener, address)?;
            let checked = attempt.check_token(token, &self.0.token_turn).await;
            if checked.is_none() {
                sleep(attempt.failure_time()).await;
            }
            checked.ok_or(LoginError::InvalidToken)
        })
    }

    /// Whether viewers can log in with an OAuth token.
    pub fn accepts_tokens(&self) -> bool {
        self.0.token_listener.is_some()
    }

    /// Returns the value of the header `WWW-Authenticate` for a response that demands a login.
    pub fn challenge(&self) -> &'static str {
        match self.login_mode() {
            LoginMode::Token => BEARER_CHALLENGE,
            _ if self.accepts_tokens() => BOTH_CHALLENGES,
            _ => BASIC_CHALLENGE,
        }
    }

    async fn guess(&self, name: &str, password: Secret, address: SocketAddr) -> Result<Credential, LoginError> {
        let wait_ms = self.0.password_checks.failures.lock().wait_ms(address.ip(), name, self.0.host.clock.uptime_ms());
        if let Some(wait_ms) = wait_ms {
            return Err(LoginError::TooManyFailures { wait_ms });
        }

        let mut guess = Guess { inspector: self, address: address.ip(), name, is_wrong: true };
        let result = self.check_in_queue(name, password, address).await;
        guess.is_wrong = matches!(result, Err(LoginError::Rejected));
        result
    }

    fn attempt(&self, listener: &str, address: SocketAddr) -> Result<Attempt, LoginError> {
        let broker = self.broker().ok_or(LoginError::NotServing)?;
        let listener =
            broker.node.listeners.iter().position(|(name, _)| name == listener).ok_or(LoginError::Rejected)?;
        Ok(Attempt { broker, listener, address })
    }

    async fn check_in_queue(
        &self,
        name: &str,
        password: Secret,
        address: SocketAddr,
    ) -> Result<Credential, LoginError> {
        let LoginMode::Password { listener } = self.login_mode() else { return Err(LoginError::Rejected) };
        let attempt = self.attempt(listener, address)?;
        if [name.len(), password.expose().len()].iter().any(|len| !(1..=TEXT_BYTES_MAX).contains(len)) {
            return Err(LoginError::Rejected);
        }

        let name = name.to_owned();
        let shared = Arc::clone(&self.0);
        let (reply, result) = tokio::sync::oneshot::channel();
        // The check has its own task, so that a client cannot shorten the delay by closing its connection.
        tokio::spawn(async move {
            let checks = &shared.password_checks;
            let mut reply = reply;
            let _place = tokio::select! {
                biased;
                () = reply.closed() => return,
                place = timeout(WAIT_MAX, checks.queue(address.ip()).acquire()) => match place {
                    Ok(place) => place,
                    Err(_) => return,
                },
            };
            let _ = reply.send(attempt.run(name, password, checks).await);
        });
        result.await.unwrap_or(Err(LoginError::Busy))
    }

    /// Whether a session may continue. False after the user's SCRAM credential was deleted or replaced, after a
    /// token has expired, and while the broker is not serving.
    pub fn is_current(&self, credential: &Credential) -> bool {
        self.broker().is_some_and(|broker| credential.is_current(&broker))
    }
}

impl Attempt {
    async fn run(self, name: String, password: Secret, checks: &PasswordChecks) -> Result<Credential, LoginError> {
        let digest = checks.digest(&name, &password);
        let known = checks.verified.lock().get(&digest).cloned();
        if let Some(credential) = known.filter(|credential| credential.is_current(&self.broker)) {
            return Ok(credential);
        }

        let turn = checks.hashing.acquire().await;
        let failure_ends = Instant::now() + self.failure_time();
        let checked = tasks::spawn_blocking(move || self.check_password(&name, &password)).await.ok().flatten();
        drop(turn);

        match &checked {
            Some(credential) => checks.remember(digest, credential),
            None => sleep_until(failure_ends).await,
        }
        checked.ok_or(LoginError::Rejected)
    }

    fn failure_time(&self) -> Duration {
        self.broker.security.logins.failure_delay.max(FAILURE_TIME_MIN)
    }

    /// Verifies the token, also with new keys of the provider, and records the result.
    async fn check_token(&self, token: &str, turn: &Semaphore) -> Option<Credential> {
        let listener = self.broker.security.logins.listener(self.listener)?;
        let mut verified = self.verify_token(token, listener, turn).await;
        if matches!(verified, Err(JwtError::UnknownKey)) {
            listener.look_for_new_keys().await;
            verified = self.verify_token(token, listener, turn).await;
        }

        match verified.map_err(Failure::from) {
            Ok(credential) => {
                self.note_success(listener, &credential);
                Some(credential)
            }
            Err(failure) => {
                self.note_failure(listener, failure.user.as_deref().unwrap_or_default(), &failure.cause);
                None
            }
        }
    }

    async fn verify_token(
        &self,
        token: &str,
        listener: &SaslListener,
        turn: &Semaphore,
    ) -> Result<Credential, JwtError> {
        let _turn = turn.acquire().await;
        let accounts = Accounts::new(&self.broker.node, &self.broker.security.logins, listener);
        let keys = accounts.signing_keys();
        let login = listener.rules.jwt.verify(token, &keys, self.broker.node.host.clock.now_ms())?;
        if let Some(reason) = accounts.refusal(Mechanism::OAuthBearer, &login) {
            return Err(reason.into());
        }

        let basis = Basis::Token {
            expires_ms: login.expires_ms.unwrap_or_default(),
            keys: Arc::downgrade(&keys),
            in_metadata: accounts.basis(Mechanism::OAuthBearer, &login),
        };
        Ok(Credential { principal: login.principal, groups: login.groups, basis })
    }

    /// Tries all mechanisms of the listener, and records the result.
    fn check_password(&self, name: &str, password: &Secret) -> Option<Credential> {
        let listener = self.broker.security.logins.listener(self.listener)?;
        let accounts = Accounts::new(&self.broker.node, &self.broker.security.logins, listener);
        let basis =
            listener.rules.mechanisms.iter().find_map(|mechanism| verify(name, password, *mechanism, &accounts));
        let credential = basis.map(|basis| Credential { principal: Principal::user(name), groups: None, basis });
        match &credential {
            Some(known) => self.note_success(listener, known),
            None => self.note_failure(listener, name, "wrong name or password in the console or for metrics"),
        }
        credential
    }

    fn note_success(&self, listener: &SaslListener, credential: &Credential) {
        listener.note(Outcome::Authenticated);
        tracing::debug!(address = %self.address, principal = %credential.principal, "a viewer has logged in");
    }

    fn note_failure(&self, listener: &SaslListener, name: &str, cause: &str) {
        listener.note(Outcome::FailedAuthentication);
        let Some(LogPermit { suppressed }) =
            self.broker.security.logins.failure_log.admit(self.broker.node.host.clock.monotonic())
        else {
            return;
        };
        let user: String = name.chars().take(LOGGED_CHARS_MAX).collect();
        let listener = self.broker.node.listener_name(self.listener);
        tracing::warn!(listener, address = %self.address, user, cause, suppressed, "failed authentication");
    }
}

fn verify(name: &str, password: &Secret, mechanism: Mechanism, accounts: &Accounts<'_>) -> Option<Basis> {
    match mechanism {
        Mechanism::Plain => {
            accounts.listener.rules.passwords.get(name)?.matches(password.expose()).then_some(Basis::Plain)
        }
        Mechanism::Scram(scram) => Some(Basis::Scram(scram, verify_scram(name, password, scram, accounts)?)),
        Mechanism::OAuthBearer => None,
    }
}

/// Returns the stored key if the password matches. Hashes the password for an unknown user too.
fn verify_scram(name: &str, password: &Secret, mechanism: ScramMechanism, accounts: &Accounts<'_>) -> Option<Secret> {
    let keys = accounts.scram(mechanism, name);
    let (salt, iterations) = keys.as_ref().map_or((&[][..], ITERATIONS_MIN), |keys| (&keys.salt, keys.iterations));
    let salted = Secret::from(mechanism.salted_password(password.expose(), salt, iterations.unsigned_abs()));
    let derived = mechanism.stored_key(salted.expose());
    keys.map(|keys| keys.stored_key).filter(|stored_key| stored_key.matches(&derived))
}
