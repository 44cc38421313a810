//! Shares the topics among the processes that write the same tables, through a classic group.
//!
//! The group only prevents needless conflicts. The condition of a commit is the fence, so a process works without it.
//! Like Kafka Connect, the lake has its own protocol type: it also assigns deleted topics, and each member needs the
//! whole assignment.

pub mod names;
pub mod plan;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::{Backoff, ClientError, ClientOptions, Cluster};
use host::{OsRandom, Random};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest};
use protocol::{ErrorCode, Request};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use plan::{Candidate, Contact, Offer, Plan};

const PROTOCOL_TYPE: &str = "lake";
const PROTOCOL_NAME: &str = "sticky";
/// The others take over after this silence. Brokers accept 6 seconds or more by default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(8);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// How long a silent coordinator delays a start, a stop, or the search for its successor.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(3);
/// The pause after a refusal. The broker logs each denied request.
const REFUSAL_PAUSE: Duration = Duration::from_secs(60);

type Result<T> = std::result::Result<T, ClientError>;

/// The connection between the member and the rest of the process.
#[derive(Clone, Default)]
pub struct Group {
    pub contact: Contact,
    /// Random for each start. It proves to the other members that a request comes from this process.
    pub secret: String,
    offer: watch::Sender<Offer>,
    /// `None` until the member has looked for other members.
    pub plan: watch::Sender<Option<Plan>>,
}

impl Group {
    /// Returns the current plan. A later plan considers this offer.
    pub async fn offer(&self, offer: Offer) -> Plan {
        self.offer.send_replace(offer);
        let mut plans = self.plan.subscribe();
        let plan = plans.wait_for(Option::is_some).await.ok().and_then(|plan| plan.clone());
        plan.unwrap_or_default()
    }

    pub fn owns(&self, topic: &str) -> bool {
        self.plan.borrow().as_ref().is_some_and(|plan| plan.owns(topic))
    }

    fn set_shared(&self, is_shared: bool) {
        let plan = Some(Plan { is_shared, ..self.plan.borrow().clone().unwrap_or_default() });
        self.plan.send_if_modified(|known| std::mem::replace(known, plan) != *known);
    }
}

/// The membership of this process.
pub struct Member {
    pub group: Group,
    cluster: Cluster,
    listen: SocketAddr,
    offers: watch::Receiver<Offer>,
    /// Has the ids of the group, the member, and the generation of its plan.
    heartbeat: HeartbeatRequest,
    /// The last success. `None` after the warning about a failure.
    contact_at: Option<Instant>,
}

impl Member {
    pub fn new(cluster: &Cluster, group_id: String, listen: SocketAddr, url: String) -> Member {
        let client_id = names::client_id(listen);
        // No retry fits before a deadline, so an absent coordinator delays no start. `run` repeats the requests.
        let pause = 2 * cluster.options().retry_for;
        let retry_backoff = Backoff { first: pause, max: pause };
        let options = ClientOptions { client_id, retry_backoff, ..cluster.options().clone() };

        let secret = format!("{:016x}{:016x}", OsRandom.next_u64(), OsRandom.next_u64());
        let group = Group { contact: Contact { url, id: plan::digest(&secret) }, secret, ..Group::default() };
        Member {
            offers: group.offer.subscribe(),
            group,
            cluster: cluster.with_options(options),
            listen,
            heartbeat: HeartbeatRequest { group_id, generation_id: -1, ..Default::default() },
            contact_at: None,
        }
    }

    /// Joins after the first offer. Never returns.
    pub async fn run(&mut self) {
        let _ = self.offers.changed().await;
        self.contact_at = Some(Instant::now());

        loop {
            let Err(error) = self.take_part().await else { continue };
            match error.code() {
                Some(ErrorCode::UnknownMemberId) => self.heartbeat.member_id.clear(),
                Some(ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {}
                _ => self.pause_after(error).await,
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Lets the others take over at once.
    pub async fn leave(mut self) {
        self.reconnect();
        let _ = promptly(self.remove_predecessors()).await;
    }

    /// The coordinator can still hold an earlier request on the old connection.
    fn reconnect(&mut self) {
        self.cluster = self.cluster.with_options(self.cluster.options().clone());
    }

    async fn pause_after(&mut self, error: ClientError) {
        self.group.set_shared(false);
        self.reconnect();

        let is_refusal = error.code().is_some() && !error.is_retriable();
        if self.contact_at.take_if(|last| is_refusal || last.elapsed() > SESSION_TIMEOUT).is_some() {
            warn!(
                "this process continues, but cannot share topics with other lake processes or take over from them. \
                 That needs a coordinator and the permission Read on the group {}: {error}",
                self.heartbeat.group_id
            );
        }

        sleep(if is_refusal { REFUSAL_PAUSE } else { HEARTBEAT_INTERVAL }).await;
    }

    /// Joins, and stays until the generation ends or the other members need a new offer.
    async fn take_part(&mut self) -> Result<()> {
        // A single process waits neither for the first rebalance, nor for the session of a killed predecessor.
        if self.heartbeat.member_id.is_empty() && self.heartbeat.generation_id < 0 {
            let has_peers = promptly(self.remove_predecessors()).await?;
            let is_starting = self.group.plan.borrow().is_none();
            self.group.set_shared(has_peers && is_starting);
        }

        let offer = self.offers.borrow_and_update().clone();
        let joined = self.join(offer.clone()).await?;
        let plan = self.sync(joined).await?;
        let is_alone = plan.peers.is_empty();
        if !is_alone {
            let peers = Vec::from_iter(plan.peers.iter().map(|peer| &peer.contact.url));
            info!("sharing the topics with {peers:?}. This process fills {:?}", plan.own.fills);
        }
        self.group.plan.send_replace(Some(plan));

        while is_alone || *self.offers.borrow() == offer {
            promptly(self.call(&self.heartbeat.clone(), |it| it.error_code)).await?;
            self.contact_at = Some(Instant::now());
            let _ = timeout(HEARTBEAT_INTERVAL, self.offers.changed()).await;
        }
        Ok(())
    }

    /// Returns whether other members remain.
    async fn remove_predecessors(&mut self) -> Result<bool> {
        let members = match self.cluster.describe_group(&self.heartbeat.group_id).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
            described => described?.members,
        };

        let mut has_peers = false;
        for member in members {
            if names::is_predecessor(&member.client_id, self.listen).await {
                self.cluster.remove_members(&self.heartbeat.group_id, &[member]).await?;
            } else {
                has_peers = true;
            }
        }
        Ok(has_peers)
    }

    async fn join(&mut self, offer: Offer) -> Result<JoinGroupResponse> {
        let HeartbeatRequest { group_id, member_id, generation_id: generation, .. } = self.heartbeat.clone();
        let filling = offer.fills.iter().filter(|topic| self.group.owns(topic)).cloned().collect();
        let metadata = json!(Candidate { contact: self.group.contact.clone(), offer, filling, generation }).to_string();
        let request = JoinGroupRequest {
            group_id,
            member_id,
            session_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
            rebalance_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: vec![JoinGroupRequestProtocol { name: PROTOCOL_NAME.to_owned(), metadata: metadata.into() }],
            ..Default::default()
        };

        // The refusal of a first join has the member's id (KIP-394).
        let joined = self.call(&request, |_| 0).await?;
        if !joined.member_id.is_empty() {
            self.heartbeat.member_id.clone_from(&joined.member_id);
        }
        check(joined.error_code)?;
        Ok(joined)
    }

    async fn sync(&mut self, joined: JoinGroupResponse) -> Result<Plan> {
        // Only the leader gets the members.
        let members = joined.members.into_iter();
        let members =
            members.filter_map(|it| Some((it.member_id, serde_json::from_slice(&it.metadata).ok()?))).collect();
        let shares = Bytes::from(json!(plan::divide(&members)).to_string());
        let assignment = |member_id| SyncGroupRequestAssignment { member_id, assignment: shares.clone() };
        let request = SyncGroupRequest {
            group_id: self.heartbeat.group_id.clone(),
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol_name,
            assignments: members.into_keys().map(assignment).collect(),
            ..Default::default()
        };

        let synced = self.call(&request, |it| it.error_code).await?;

        let shares = serde_json::from_slice(&synced.assignment)
            .map_err(|_| ClientError::refused(ErrorCode::InconsistentGroupProtocol))?;
        self.heartbeat.generation_id = joined.generation_id;
        Ok(Plan::new(shares, &self.group.contact))
    }

    async fn call<R: Request>(&mut self, request: &R, code: fn(&R::Response) -> i16) -> Result<R::Response> {
        let (_, answer) =
            self.cluster.call_group_coordinator(&self.heartbeat.group_id, request, i16::MAX, code).await?;
        check(code(&answer))?;
        Ok(answer)
    }
}

fn check(code: i16) -> Result<()> {
    if code == 0 { Ok(()) } else { Err(ClientError::refused(code.into())) }
}

async fn promptly<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(RESPONSE_WAIT_MAX, request).await.unwrap_or(Err(ClientError::refused(ErrorCode::RequestTimedOut)))
}
