//! Layer 9: the schema registry. The crate `registry` has the rules, and this folder connects them with the topic
//! `_schemas`.
//!
//! 1. A request arrives as CallRegistry: from a Kafka client, from the console, or from `monitoring::http::registry`.
//! 2. `follower` updates the metadata, and reads the topic from its leader up to the high watermark (`feed`).
//! 3. The rules answer from this [`Snapshot`], with the help of a parser (`parsing`).
//!    An answer without records is complete.
//! 4. Otherwise the leader of the topic decides again (`writer`).
//!    Its append fails unless the log still ends at the snapshot.

pub(crate) mod backup;
pub(crate) mod feed;
pub(crate) mod follower;
mod parsing;
mod writer;

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::AtomicI32;
use std::time::Duration;

use arc_swap::ArcSwap;
use authorizer::checks::call_registry::{CHANGE, CHANGE_GLOBAL, READ, REGISTER};
use config::keys::broker::YEOUL_STATE_PRINCIPAL_PERCENT;
use protocol::messages::{CallRegistryRequest, WriteSchemasRequest, WriteSchemasResponse};
use protocol::{ApiKey, ErrorCode};
use quota::StateLimit;
use registry::{Caller, Outcome, Parser, Permission, Request, Response, State};
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::coordinators::groups::Groups;
use crate::membership::Membership;
use crate::network::Peer;
use crate::network::envelope::forwarded;
use crate::node::broker_channel::OTHER_VERSION;
use crate::node::long_work;
use crate::node::{Node, Retry};
use crate::partitions::Partitions;
use crate::security::access::{Access, Authorizer};

/// The time for a request. Clients wait 30 seconds by default, and must receive an error before that.
const TIMEOUT: Duration = Duration::from_secs(25);
/// The time for which a request waits for a leader.
const PATIENCE: Duration = Duration::from_secs(5);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY: Retry = Retry::after(Duration::from_millis(100));
/// The requests that can compute at the same time.
const TURNS: usize = 2;

// Confluent's error codes.
const NOT_PERMITTED: u32 = 42205;
pub(crate) const STORE_ERROR: u32 = 50001;
const TIMED_OUT: u32 = 50002;

/// The registry of a broker.
pub(crate) struct Schemas {
    node: Arc<Node>,
    membership: Arc<Membership>,
    partitions: Arc<Partitions>,
    /// They show whether another registry runs.
    groups: Arc<Groups>,
    /// None if every client has all permissions.
    authorizer: Option<Arc<Authorizer>>,
    snapshot: ArcSwap<Snapshot>,
    rounds: follower::Rounds,
    parsers: parsing::Parsers,
    turns: Semaphore,
    /// Orders the writes, so that they rarely conflict. Their safety does not depend on it.
    writing: tokio::sync::Mutex<()>,
    /// The last leader epoch in which this broker has compared the topic with its backup, or -1.
    compared_epoch: AtomicI32,
}

/// The registry after all records below an offset.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) state: State,
    /// The highest id in the records. That of `state` also includes the setting, which can outlast them.
    logged_id: i32,
    /// `None` without the topic.
    pub(crate) position: Option<feed::Bookmark>,
}

/// The reason why this broker does not know the current state, or cannot change it now.
#[derive(Clone, Debug, Error)]
#[error("{reason}")]
pub(crate) struct Unavailable {
    reason: String,
    /// Whether only an operator can end it.
    is_lasting: bool,
}

impl Unavailable {
    fn now(cause: impl Display) -> Unavailable {
        let reason = format!("The schema registry is unavailable: {cause}. Try again, or run `yeoul status`");
        Unavailable { reason, is_lasting: false }
    }

    fn lasting(reason: String) -> Unavailable {
        Unavailable { reason, is_lasting: true }
    }
}

impl From<ErrorCode> for Unavailable {
    fn from(error: ErrorCode) -> Unavailable {
        match error {
            ErrorCode::UnsupportedVersion => Unavailable::lasting(format!(
                "The schema registry is unavailable: the leader of _schemas {OTHER_VERSION}"
            )),
            _ => Unavailable::now(format_args!("the topic _schemas has the error {}", error.name())),
        }
    }
}

impl Schemas {
    pub(crate) fn new(
        node: &Arc<Node>,
        membership: &Arc<Membership>,
        partitions: &Arc<Partitions>,
        groups: &Arc<Groups>,
        authorizer: Option<Arc<Authorizer>>,
        parser: Option<Arc<dyn Parser>>,
    ) -> Schemas {
        Schemas {
            node: Arc::clone(node),
            membership: Arc::clone(membership),
            partitions: Arc::clone(partitions),
            groups: Arc::clone(groups),
            authorizer,
            snapshot: ArcSwap::default(),
            rounds: follower::Rounds::default(),
            parsers: parsing::Parsers::new(parser),
            turns: Semaphore::new(TURNS),
            writing: tokio::sync::Mutex::default(),
            compared_epoch: AtomicI32::new(-1),
        }
    }

    /// Returns the last state that this broker has read. It can be empty before the first [`catch_up`].
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.load_full()
    }
}

/// Returns a state with all writes that were acknowledged before this call. Waits at most 2 s.
/// The broker then keeps following the topic.
pub(crate) async fn catch_up(schemas: &Arc<Schemas>) -> Result<Arc<Snapshot>, Unavailable> {
    let late = |_| Unavailable::now("the controller or the leader of the topic _schemas does not answer in time");
    timeout(CATCH_UP_TIMEOUT, schemas.rounds.next(schemas)).await.map_err(late)??;
    Ok(schemas.snapshot())
}

/// Answers a request with the permissions of `client`.
/// Dropping the future cancels the request, which may still take effect.
pub(crate) async fn answer(schemas: Arc<Schemas>, client: Arc<Peer>, request: Request) -> Response {
    Job::new(schemas, client, request, false).run().await
}

/// Answers a read for the broker itself, which needs no permission.
pub(crate) async fn read_as_broker(schemas: &Arc<Schemas>, request: &Request) -> Response {
    let snapshot = match catch_up(schemas).await {
        Ok(snapshot) => snapshot,
        Err(error) => return Response::error(STORE_ERROR, error),
    };
    let is_read = |permission: Permission<'_>| matches!(permission, Permission::Describe(_));
    let caller = Caller { allowed: &is_read, has_authorizer: false, owner: None, room_bytes: 0 };
    let outcome = registry::answer(&snapshot.state, request, caller, &*schemas.parsers.parser);
    long_work::in_turns(outcome, &schemas.turns).await.response
}

/// Answers a write that another broker has forwarded.
pub(crate) async fn answer_forwarded(
    schemas: &Arc<Schemas>,
    client: Arc<Peer>,
    call: CallRegistryRequest,
) -> Result<WriteSchemasResponse, ErrorCode> {
    let body = String::from_utf8(call.body.into()).or(Err(ErrorCode::InvalidRequest))?;
    let request = Request { method: call.method, path: call.path, query: call.query, body };
    let Response { status, body } = Job::new(Arc::clone(schemas), client, request, true).run().await;
    Ok(WriteSchemasResponse { error_code: 0, status, body: body.into() })
}

/// A request in progress.
struct Job {
    schemas: Arc<Schemas>,
    client: Arc<Peer>,
    request: Request,
    is_forwarded: bool,
}

impl Job {
    fn new(schemas: Arc<Schemas>, client: Arc<Peer>, request: Request, is_forwarded: bool) -> Job {
        Job { schemas, client, request, is_forwarded }
    }

    /// The job has its own task, because the connection of a slow client could stop polling it while it holds a turn.
    async fn run(self) -> Response {
        let mut task = JoinSet::new();
        let mut stopping = self.schemas.node.stopping.clone();
        task.spawn(async move { timeout(TIMEOUT, self.repeat()).await.ok() });
        tokio::select! {
            biased;
            ended = task.join_next() => {
                ended.and_then(Result::ok).flatten().unwrap_or_else(|| unknown_outcome("The request took too long"))
            }
            _ = stopping.wait_for(|stopping| *stopping) => unknown_outcome("The broker is stopping"),
        }
    }

    async fn repeat(&self) -> Response {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.attempt().await {
                Ok(response) => return response,
                Err(error) if error.is_lasting || Instant::now() >= deadline => {
                    return Response::error(STORE_ERROR, error);
                }
                Err(_) => RETRY.wait().await,
            }
        }
    }

    /// An error means that no record was appended.
    /// Any other attempt is the last: a second deletion of `latest` would hit another version.
    async fn attempt(&self) -> Result<Response, Unavailable> {
        let snapshot = match catch_up(&self.schemas).await {
            Ok(snapshot) => snapshot,
            Err(error) => return self.known_schema().await.ok_or(error),
        };
        let outcome = self.decide(&snapshot).await;
        let node = &self.schemas.node;
        if outcome.records.is_empty() {
            return Ok(outcome.response);
        }
        if !self.is_forwarded && node.config().monitoring.registry_listener.is_none() {
            let reason = "The schema registry of this broker only reads. To change schemas, set \
                          yeoul.registry.listener=127.0.0.1:8081 in its properties file, and restart it";
            return Ok(Response::error(NOT_PERMITTED, reason));
        }

        let position = match snapshot.position {
            Some(position) => position,
            None => writer::create_topic(&self.schemas).await?,
        };
        match position.leader {
            leader if leader == node.id => writer::write(self, snapshot, outcome).await,
            // Both brokers have asked the controller, so each further hop needs a further election.
            leader => Ok(self.forward(leader).await.unwrap_or_else(|| {
                unknown_outcome(format_args!("Broker {leader} leads the topic _schemas, and did not answer"))
            })),
        }
    }

    /// The schema of an id never changes, so an outdated state can answer.
    async fn known_schema(&self) -> Option<Response> {
        if self.request.is_write() {
            return None;
        }
        let path = self.request.path.strip_prefix("/schemas/")?;
        path.strip_prefix("ids/").or_else(|| path.strip_prefix("guids/"))?;
        Some(self.decide(&self.schemas.snapshot()).await.response).filter(|response| response.status == 200)
    }

    /// A request that needs the parser starts again in its turn.
    /// Otherwise it would wait with up to 16 MiB of references.
    async fn decide(&self, snapshot: &Snapshot) -> Outcome {
        let outcome = self.decide_with(snapshot, &parsing::NoParser).await;
        let parsers = &self.schemas.parsers;
        if outcome.response.status < 500 {
            return outcome;
        }
        let _turn = parsers.queue_of(&self.client).acquire().await;
        self.decide_with(snapshot, &*parsers.parser).await
    }

    async fn decide_with(&self, snapshot: &Snapshot, parser: &dyn Parser) -> Outcome {
        let access =
            Access::of(&self.schemas.node, self.schemas.authorizer.as_ref(), &self.client, ApiKey::CALL_REGISTRY);
        let is_allowed = |permission: Permission<'_>| allows(&access, permission);
        let principal = self.client.identity.principal.as_str();
        let caller = Caller {
            allowed: &is_allowed,
            has_authorizer: self.schemas.authorizer.is_some(),
            owner: access.is_restricted().then_some(principal),
            room_bytes: self.room_bytes(&snapshot.state, principal),
        };
        let outcome = registry::answer(&snapshot.state, &self.request, caller, parser);
        long_work::in_turns(outcome, &self.schemas.turns).await
    }

    fn room_bytes(&self, state: &State, principal: &str) -> usize {
        let node = &self.schemas.node;
        let holder_percent = node.config().values().size(YEOUL_STATE_PRINCIPAL_PERCENT);
        let limit = StateLimit { bytes_max: node.memory.registry_bytes, holder_percent };
        let own_bytes = state.memory_bytes_of(principal);
        limit.room(own_bytes, state.memory_bytes() - own_bytes)
    }

    async fn forward(&self, leader: i32) -> Option<Response> {
        let node = &self.schemas.node;
        let Request { method, path, query, body } = self.request.clone();
        let call = CallRegistryRequest { method, path, query, body: body.into() };
        let request = WriteSchemasRequest { sender: node.proof(), client: forwarded(&self.client).ok()?, call };

        let response = node.ask_node(leader, &request, TIMEOUT).await.ok()?;
        Some(Response { status: response.status, body: String::from_utf8(response.body.into()).ok()? })
    }
}

/// Lists omit the denied subjects, so a denied read leaves no line in the log.
fn allows(access: &Access, permission: Permission<'_>) -> bool {
    match permission {
        Permission::Describe(topic) => access.allows(READ, topic),
        Permission::Write(topic) => access.check(REGISTER, topic).is_ok(),
        Permission::AlterConfigs(topic) => access.check(CHANGE, topic).is_ok(),
        Permission::AlterClusterConfigs => access.check_cluster(CHANGE_GLOBAL).is_ok(),
    }
}

fn unknown_outcome(cause: impl Display) -> Response {
    Response::error(
        TIMED_OUT,
        format_args!("{cause}. A change may still take effect. It is safe to register a schema again"),
    )
}
