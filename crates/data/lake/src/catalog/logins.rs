//! Passes a caller's password or token to a broker, and asks that broker for the caller's permissions.

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{ClientError, ClientOptions, Cluster, Security, SecurityError};
use config::Properties;
use config::keys::client::{SASL_MECHANISM, SECURITY_PROTOCOL};
use hyper::StatusCode;
use parking_lot::Mutex;
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::scram::ScramMechanism;
use protocol::{ErrorCode, Secret};
use sasl::http::{Failures, Proof};
use tls::Connector;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::Refusal;
use super::tokens::Tokens;

/// How long requests reuse the connection of a login. The broker still checks the permissions of each request.
const SESSION_AGE_MAX: Duration = Duration::from_secs(30);
const SESSIONS_MAX: usize = 64;
const CONCURRENT_LOGINS_MAX: usize = 8;
/// The limit for each wait: for a turn, a connection and a response.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub struct Logins {
    pub(super) tokens: Arc<Mutex<Tokens>>,
    bootstrap: String,
    /// `None` stands for PLAIN.
    scram: Option<ScramMechanism>,
    /// Has no client certificate.
    tls: Option<Connector>,
    turns: Arc<Semaphore>,
    /// The oldest comes first.
    sessions: Mutex<VecDeque<Session>>,
    failures: Mutex<Failures>,
    started: Instant,
}

struct Session {
    token: Secret,
    began: Instant,
    cluster: Cluster,
}

impl Logins {
    /// Takes the settings of `--command-config` and of `--listener-config`.
    pub fn new(
        bootstrap: &str,
        client: &Properties,
        listener: &Properties,
        tokens: Arc<Mutex<Tokens>>,
    ) -> Result<Logins, String> {
        // The lake's certificate must not open a listener for a caller who has none.
        let without_key =
            |key: &str| if key.starts_with("ssl.key") { None } else { client.get(key).map(str::to_owned) };
        let tls = match &*client.text(SECURITY_PROTOCOL).unwrap_or_default().to_uppercase() {
            "SASL_SSL" => Some(Connector::new(without_key).map_err(|error| error.to_string())?),
            "SASL_PLAINTEXT" => None,
            _ => {
                return Err("only a listener with SASL can check the logins of the catalog. Give its address to \
                            --bootstrap-server, and set security.protocol=SASL_SSL in --command-config"
                    .to_owned());
            }
        };

        let own = client.text(SASL_MECHANISM).filter(|name| *name != "OAUTHBEARER");
        let mechanism = listener.text(SASL_MECHANISM).or(own).unwrap_or("SCRAM-SHA-512");
        let scram = ScramMechanism::from_name(mechanism);
        if scram.is_none() && mechanism != "PLAIN" {
            return Err(format!("sasl.mechanism is `{mechanism}`, but must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"));
        }

        Ok(Logins {
            tokens,
            bootstrap: bootstrap.to_owned(),
            scram,
            tls,
            turns: Arc::new(Semaphore::new(CONCURRENT_LOGINS_MAX)),
            sessions: Mutex::default(),
            failures: Mutex::default(),
            started: Instant::now(),
        })
    }

    /// Refuses with 401 if the broker rejects the login, 429 after many rejections, and 503 without a verdict.
    pub(super) async fn log_in(self: &Arc<Self>, proof: Proof, address: IpAddr) -> Result<Caller, Refusal> {
        let turn = timeout(WAIT_MAX, self.turns.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| unavailable("too many logins are in progress"))?;

        let logins = self.clone();
        // In its own task, a wrong guess counts even if the caller hangs up.
        let check = tokio::spawn(async move {
            let _turn = turn;
            logins.authenticate(proof, address).await
        });
        check.await.map_err(unavailable)?
    }

    async fn authenticate(&self, proof: Proof, address: IpAddr) -> Result<Caller, Refusal> {
        let name = if let Proof::Password(name, _) = &proof { name.clone() } else { proof.token() };
        let uptime_ms = self.started.elapsed().as_millis() as i64;
        if let Some(wait_ms) = self.failures.lock().wait_ms(address, &name, uptime_ms) {
            let message = format!("Too many wrong logins. Try again in {} s", wait_ms / 1000 + 1);
            return Err(Refusal(StatusCode::TOO_MANY_REQUESTS, "NotAuthorizedException", message));
        }

        match self.connect(proof).await {
            Ok(cluster) => Ok(Caller(Some(cluster))),
            Err(ClientError::Security(SecurityError::Login { mechanism, why, .. })) => {
                self.failures.lock().add(address, &name, uptime_ms);
                Err(super::unauthorized(&format!("The broker rejects the {mechanism} login: {why}")))
            }
            Err(error) => Err(unavailable(error)),
        }
    }

    async fn connect(&self, proof: Proof) -> Result<Cluster, ClientError> {
        let token = Secret::from(proof.token());
        let is_reusable = |it: &&Session| it.began.elapsed() < SESSION_AGE_MAX && it.token.matches(token.expose());
        if let Some(session) = self.sessions.lock().iter().find(is_reusable) {
            return Ok(session.cluster.share_connections());
        }

        let options = ClientOptions {
            client_id: "yeoul-catalog".to_owned(),
            security: Security::of_caller(proof, self.scram, self.tls.clone()),
            connect_timeout: WAIT_MAX,
            connect_for: Duration::ZERO,
            request_timeout: WAIT_MAX,
            retry_for: WAIT_MAX,
            ..ClientOptions::default()
        };
        let began = Instant::now();
        let cluster = Cluster::connect(&self.bootstrap, options).await?;

        let mut sessions = self.sessions.lock();
        sessions.retain(|session| session.began.elapsed() < SESSION_AGE_MAX);
        if sessions.len() >= SESSIONS_MAX {
            sessions.pop_front();
        }
        sessions.push_back(Session { token, began, cluster: cluster.share_connections() });
        Ok(cluster)
    }
}

/// A client with the caller's login. In a catalog without logins, the caller has none and may do everything.
pub(super) struct Caller(pub Option<Cluster>);

impl Caller {
    /// Returns those topics for which the caller has `Describe`. They need not exist.
    pub async fn describable(&mut self, topics: BTreeSet<String>) -> Result<BTreeSet<String>, Refusal> {
        let Some(cluster) = &mut self.0 else { return Ok(topics) };
        let (_, metadata) = cluster.confirmed_metadata(Some(&Vec::from_iter(topics))).await.map_err(unavailable)?;
        Ok(metadata.topics.into_iter().filter(|it| is_permitted(it.error_code)).filter_map(|it| it.name).collect())
    }

    /// Whether the caller has `Read` on a topic, which need not exist.
    pub async fn may_read(&mut self, topic: &str) -> Result<bool, Refusal> {
        let Some(cluster) = &mut self.0 else { return Ok(true) };
        // An isolated broker can have old ACLs.
        let (broker, _) = cluster.confirmed_metadata(Some(&[])).await.map_err(unavailable)?;
        // Metadata has no operations for a deleted topic. This request checks Read before it looks for the partition.
        let topics = vec![TopicRequest { name: topic.to_owned(), partition_indexes: vec![i32::MAX] }];
        let response = broker.call(&DescribeProducersRequest { topics }).await.map_err(unavailable)?;
        Ok(response.topics.iter().flat_map(|it| &it.partitions).any(|it| is_permitted(it.error_code)))
    }
}

/// A broker gives these answers only after it has checked the permission.
fn is_permitted(error_code: i16) -> bool {
    matches!(ErrorCode::from(error_code), ErrorCode::None | ErrorCode::UnknownTopicOrPartition)
}

fn unavailable(why: impl std::fmt::Display) -> Refusal {
    let message = format!("The lake cannot check your login and permissions now: {why}");
    Refusal(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailableException", message)
}
