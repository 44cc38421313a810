//! Cluster metadata (brokers, leaders, coordinators) and the connections to the brokers.

mod current;
mod known;
pub(crate) mod watch;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use config::HostPort;
use net::{Sockets, TcpSockets};
use protocol::messages::find_coordinator_response::Coordinator as FoundCoordinator;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse};
use protocol::{ErrorCode, Request, Uuid};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::backoff::{Backoff, Unreachable, dice};
use crate::bootstrap;
use crate::connection::{Connection, locked};
use crate::error::{ClientError, check};
use crate::security::Security;
use crate::warnings::Warnings;
pub use current::OUTDATED_BROKER;
use current::metadata_request;
use known::{Known, address_of};

/// The settings of a client.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// The name of the client in the broker's logs and quotas.
    pub client_id: String,
    /// Timeout for a new connection.
    pub connect_timeout: Duration,
    /// Timeout for a response.
    pub request_timeout: Duration,
    /// How long to retry after retriable errors.
    pub retry_for: Duration,
    /// How long [`Cluster::connect`] tries to reach a first broker.
    pub connect_for: Duration,
    /// The pause between retries. It grows if the same batch fails repeatedly.
    pub retry_backoff: Backoff,
    /// The pause between attempts to connect to the same broker.
    pub reconnect_backoff: Backoff,
    /// Connections that were idle for longer are not reused.
    pub idle_max: Duration,
    /// How long topic metadata (leaders and number of partitions) is cached.
    pub metadata_age_max: Duration,
    /// The maximum size of a response.
    pub response_bytes_max: usize,
    /// The network: TCP, or a simulated one.
    pub sockets: Arc<dyn Sockets>,
    /// TLS and SASL.
    pub security: Security,
    /// Whether the client opens a second connection to find out why a listener closed a new connection.
    pub explains_disconnects: bool,
}

impl Default for ClientOptions {
    fn default() -> ClientOptions {
        ClientOptions {
            client_id: "yeoul".to_owned(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            retry_for: Duration::from_secs(60),
            connect_for: Duration::from_secs(60),
            retry_backoff: Backoff { first: Duration::from_millis(100), max: Duration::from_secs(1) },
            reconnect_backoff: Backoff { first: Duration::from_millis(50), max: Duration::from_secs(1) },
            idle_max: Duration::from_secs(540),
            metadata_age_max: Duration::from_secs(300),
            response_bytes_max: 128 << 20,
            sockets: Arc::new(TcpSockets),
            security: Security::default(),
            explains_disconnects: false,
        }
    }
}

/// Converts a duration to the milliseconds of a request field, limited to its maximum.
pub(crate) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// A client of a cluster, with cached metadata and connections.
///
/// # Errors
/// The methods name their typical error codes, which arrive as [`ClientError::Refused`]. Each request can also lack a
/// [permission](ClientError::is_denied), or fail as [`Connection::call_within`] does. Unless a method says otherwise,
/// it retries a lost connection for [`ClientOptions::retry_for`].
///
/// After a [retriable](ClientError::is_retriable) error, the cluster may have made the requested change. The client
/// stays usable after any error.
#[derive(Debug)]
pub struct Cluster {
    options: ClientOptions,
    bootstrap: Vec<String>,
    addresses: HashMap<i32, String>,
    connections: HashMap<String, Connection>,
    leaders: HashMap<String, Leaders>,
    /// Shared with the copies of this client.
    known: Arc<Mutex<Known>>,
    /// The coordinators that handled the last request for each key.
    coordinators: HashMap<(CoordinatorType, String), Coordinator>,
    unreachable: Unreachable,
    warnings: Warnings,
}

/// The cached partitions of a topic.
#[derive(Debug)]
struct Leaders {
    partitions: Vec<Partition>,
    learnt: Instant,
}

impl Leaders {
    /// Whether each partition has a leader.
    fn are_known(&self) -> bool {
        self.partitions.iter().all(|partition| partition.leader >= 0)
    }
}

/// After this time without a connection, [`Cluster::connect`] logs why.
/// An error that ends it sooner is logged by the caller alone.
const CONNECT_QUIETLY_FOR: Duration = Duration::from_secs(5);

/// If a broker has not responded after this time, the client also tries the next address.
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// A partition and its leader, from the last metadata response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its number.
    pub partition: i32,
    /// The node id of the leader, or -1.
    pub leader: i32,
    /// The leader's epoch, or -1.
    pub leader_epoch: i32,
}

/// Returns the node id of the leader of one of these partitions.
pub(crate) fn leader_of(partitions: &[Partition], partition: i32) -> Result<i32, ClientError> {
    match partitions.iter().find(|known| known.partition == partition) {
        Some(known) if known.leader >= 0 => Ok(known.leader),
        Some(_) => Err(ClientError::refused(ErrorCode::LeaderNotAvailable)),
        None => Err(ClientError::refused(ErrorCode::UnknownTopicOrPartition)),
    }
}

/// The type of a coordinator, with its number in FindCoordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CoordinatorType {
    /// A group, by its id.
    Group = 0,
    /// The transactions of a producer, by its transactional id.
    Transaction = 1,
}

/// The broker that coordinates a group or the transactions of a producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coordinator {
    /// Its id.
    pub node_id: i32,
    /// Its host and port.
    pub address: String,
}

impl Cluster {
    /// Creates a client for `host:port,host:port`. It connects when it sends the first request.
    ///
    /// # Errors
    /// [`ClientError::BadAddress`] for an invalid entry, or [`ClientError::NoServer`] if no name resolves.
    /// A retry does not help.
    pub async fn of(bootstrap: &str, options: ClientOptions) -> Result<Cluster, ClientError> {
        let bootstrap = bootstrap::servers(bootstrap, &*options.sockets).await?;
        Ok(Cluster::at(bootstrap, options))
    }

    /// Like [`Cluster::of`], for addresses that need no check.
    pub fn at(bootstrap: Vec<String>, options: ClientOptions) -> Cluster {
        Cluster {
            options,
            bootstrap,
            addresses: HashMap::new(),
            connections: HashMap::new(),
            known: Arc::default(),
            leaders: HashMap::new(),
            coordinators: HashMap::new(),
            unreachable: Unreachable::default(),
            warnings: Warnings::default(),
        }
    }

    /// Connects to the first server of `host:port,host:port` that responds. Retries for [`ClientOptions::connect_for`].
    ///
    /// # Errors
    /// At once for those of [`Cluster::of`], and for errors that are not [retriable](ClientError::is_retriable), such
    /// as a rejected login. Otherwise the last error of [`any_connection`](Cluster::any_connection), when the time is
    /// over.
    pub async fn connect(bootstrap: &str, options: ClientOptions) -> Result<Cluster, ClientError> {
        Cluster::of(bootstrap, options).await?.connected().await
    }

    async fn connected(mut self) -> Result<Cluster, ClientError> {
        let begin = Instant::now();
        let deadline = begin + self.options.connect_for;
        loop {
            match self.try_any().await {
                Ok(_) => return Ok(self),
                Err(error) if error.is_retriable() && self.pause(deadline).await => {
                    if begin.elapsed() > CONNECT_QUIETLY_FOR {
                        self.warn(&error);
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns another client of the same cluster, with separate connections.
    ///
    /// # Errors
    /// Those of [`Cluster::connect`], but it retries for [`ClientOptions::retry_for`].
    pub async fn duplicate(&self) -> Result<Cluster, ClientError> {
        let options = ClientOptions { connect_for: self.options.retry_for, ..self.options.clone() };
        self.with_options(options).connected().await
    }

    /// Returns another client of the same cluster. It connects when it sends its first request.
    pub fn with_options(&self, options: ClientOptions) -> Cluster {
        Cluster { options, connections: HashMap::new(), ..self.share_connections() }
    }

    /// Returns another client of the same cluster that shares the open connections.
    pub fn share_connections(&self) -> Cluster {
        Cluster {
            options: self.options.clone(),
            bootstrap: self.bootstrap.clone(),
            addresses: self.addresses.clone(),
            connections: self.connections.clone(),
            known: self.known.clone(),
            leaders: HashMap::new(),
            coordinators: HashMap::new(),
            unreachable: Unreachable::default(),
            warnings: Warnings::default(),
        }
    }

    /// Returns the settings of this client.
    pub fn options(&self) -> &ClientOptions {
        &self.options
    }

    /// Returns a connection to any broker. Logs an error that the caller may retry.
    ///
    /// # Errors
    /// It tries each known address at most once, and skips addresses that failed a moment ago. With a single address,
    /// the error is that of [`Connection::open`]. With several, it is [`ClientError::Security`] if TLS or a login
    /// failed, and otherwise [`ClientError::NoBroker`].
    pub async fn any_connection(&mut self) -> Result<Connection, ClientError> {
        let tried = self.try_any().await;
        if let Err(error) = &tried
            && error.is_retriable()
        {
            self.warn(error);
        }
        tried
    }

    async fn try_any(&mut self) -> Result<Connection, ClientError> {
        let preferred = locked(&self.known).preferred.clone();
        if let Some(open) = preferred.as_ref().and_then(|address| self.usable(address)) {
            return Ok(open);
        }

        let mut addresses = Vec::from_iter(self.all_addresses());
        // The preferred address comes first, then those with an open connection.
        addresses.sort_by_key(|address| (Some(address) != preferred.as_ref(), self.usable(address).is_none()));
        let connection = match &addresses[..] {
            [only] => self.open(only).await?,
            several => self.open_first(several).await?,
        };

        locked(&self.known).preferred = Some(connection.origin().0.to_owned());
        Ok(connection)
    }

    fn all_addresses(&self) -> BTreeSet<String> {
        self.addresses.values().chain(&self.bootstrap).chain(locked(&self.known).brokers.values()).cloned().collect()
    }

    fn usable(&self, address: &str) -> Option<Connection> {
        self.connections.get(address).filter(|connection| connection.is_usable(Instant::now())).cloned()
    }

    /// Returns the first connection that succeeds.
    /// The attempts overlap, so that a silent broker does not hide the other brokers.
    ///
    /// If all attempts fail and one failed for its security settings, that is the error, because a retry would fail
    /// again.
    async fn open_first(&mut self, addresses: &[String]) -> Result<Connection, ClientError> {
        let due = addresses.iter().filter(|address| self.unreachable.check(address, Instant::now()).is_ok());
        let mut untried: VecDeque<String> = due.cloned().collect();
        let mut failure = ClientError::NoBroker(Vec::from_iter(self.all_addresses()).join(","));
        let mut attempts = JoinSet::new();
        loop {
            if let Some(address) = untried.pop_front() {
                if let Some(open) = self.usable(&address) {
                    return Ok(open);
                }
                let opening = self.watch(&address, Duration::ZERO).open();
                attempts.spawn(async move { (opening.await, address) });
            }

            let Ok(ended) = timeout(NEXT_ADDRESS_AFTER, attempts.join_next()).await else { continue };
            let Some(Ok((tried, address))) = ended else { return Err(failure) };

            self.unreachable.note(&address, &tried, Instant::now(), self.options.reconnect_backoff, dice());
            match tried {
                Ok(connection) => {
                    self.connections.insert(address, connection.clone());
                    return Ok(connection);
                }
                Err(error @ ClientError::Security(_)) => failure = error,
                Err(_) => {}
            }
        }
    }

    /// Logs an error that is retried, once.
    pub(crate) fn warn(&mut self, error: &ClientError) {
        let message = error.to_string();
        if self.warnings.insert_if_new(&message, Instant::now()) {
            let is_away = matches!(error, ClientError::Connect { .. } | ClientError::NoBroker(_));
            // Among several brokers, another broker takes over.
            let advice =
                if is_away && self.addresses.len() <= 1 { ": start a broker there or correct the address" } else { "" };
            tracing::warn!("{message}. Retrying{advice}");
        }
    }

    async fn open(&mut self, address: &str) -> Result<Connection, ClientError> {
        if let Some(connection) = self.usable(address) {
            return Ok(connection);
        }

        self.connections.remove(address);
        let connection = self.open_new(address, Duration::ZERO).await?;
        self.connections.insert(address.to_owned(), connection.clone());
        Ok(connection)
    }

    /// Connects to an address, unless the pause after its last failure has not passed yet.
    async fn open_new(&mut self, address: &str, wait_max: Duration) -> Result<Connection, ClientError> {
        self.unreachable.check(address, Instant::now())?;
        let tried = self.watch(address, wait_max).open().await;
        let backoff = self.options.reconnect_backoff;
        self.unreachable.note(address, &tried, Instant::now(), backoff, dice());
        tried
    }

    /// Stores the address of a node that a response other than Metadata contained.
    pub fn know_node(&mut self, id: i32, address: &str) {
        self.addresses.insert(id, address.to_owned());
    }

    /// Returns a connection to a broker.
    ///
    /// # Errors
    /// BROKER_NOT_AVAILABLE if the address of this id is unknown: request [`metadata`](Cluster::metadata) first.
    /// Otherwise those of [`Connection::open`], without a retry.
    /// During [`ClientOptions::reconnect_backoff`], it fails without an attempt.
    pub async fn node(&mut self, id: i32) -> Result<Connection, ClientError> {
        match self.addresses.get(&id).cloned() {
            Some(address) => self.open(&address).await,
            None => Err(ClientError::refused(ErrorCode::BrokerNotAvailable)),
        }
    }

    /// Drops the shared connection to a broker that does not respond on a separate connection.
    pub(crate) fn disconnect(&mut self, id: i32) {
        if let Some(address) = self.addresses.get(&id) {
            self.connections.remove(address);
        }
    }

    /// Opens a separate connection to a leader, so that long requests on it do not delay others.
    /// The broker may hold them for `wait_max`.
    pub(crate) async fn connect_separately(&mut self, id: i32, wait_max: Duration) -> Result<Connection, ClientError> {
        match self.addresses.get(&id).cloned() {
            Some(address) => self.open_new(&address, wait_max).await,
            None => Err(ClientError::refused(ErrorCode::LeaderNotAvailable)),
        }
    }

    /// Sends a request to any broker. Retries after retriable errors.
    ///
    /// # Errors
    /// The first error of the connection that is not retriable, or the last one after [`ClientOptions::retry_for`].
    /// Error codes in the response are left to the caller.
    /// A retry repeats a request that the broker may have executed already.
    pub async fn call_any<R: Request>(&mut self, request: &R) -> Result<R::Response, ClientError> {
        self.call_any_until(request, self.retry_deadline()).await
    }

    /// Returns the deadline for retries that start now.
    pub(crate) fn retry_deadline(&self) -> Instant {
        Instant::now() + self.options.retry_for
    }

    /// Sends a request to any broker and retries until the deadline.
    /// If the deadline has passed, it sends the request once.
    pub(crate) async fn call_any_until<R: Request>(
        &mut self,
        request: &R,
        deadline: Instant,
    ) -> Result<R::Response, ClientError> {
        loop {
            let answer = match self.current_connection().await {
                Ok(connection) => connection.call_within(request, R::MAX_VERSION, self.limit(deadline)).await,
                Err(error) => Err(error),
            };
            match answer {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                answer => return answer,
            }
        }
    }

    /// Returns the timeout of the next request: the time left until the deadline. After the deadline it is the full
    /// request timeout, for a single attempt.
    pub(crate) fn limit(&self, deadline: Instant) -> Duration {
        let left = deadline.saturating_duration_since(Instant::now());
        let whole = self.options.request_timeout;
        if left.is_zero() { whole } else { left.min(whole) }
    }

    /// Waits before the next retry. Returns false if the deadline would pass first.
    pub(crate) async fn pause(&self, deadline: Instant) -> bool {
        let pause = self.options.retry_backoff.pause(1, dice());
        let next = Instant::now() + pause;
        if next >= deadline {
            return false;
        }

        sleep(pause).await;
        true
    }

    /// Requests the metadata of these topics, or of all topics. The response includes topics with errors.
    ///
    /// If the broker contradicts earlier responses, or has lost contact with its cluster, the client asks the other
    /// brokers.
    ///
    /// # Errors
    /// Those of [`call_any`](Cluster::call_any), or the error code of the whole response. NOT_CONTROLLER if all answers
    /// are outdated. The cached metadata stays as it was.
    pub async fn metadata(
        &mut self,
        topics: Option<&[String]>,
        may_create: bool,
    ) -> Result<MetadataResponse, ClientError> {
        self.metadata_until(topics, may_create, self.retry_deadline()).await
    }

    /// Like [`metadata`](Cluster::metadata), with a deadline. After the deadline it sends the request once.
    pub(crate) async fn metadata_until(
        &mut self,
        topics: Option<&[String]>,
        may_create: bool,
        deadline: Instant,
    ) -> Result<MetadataResponse, ClientError> {
        let (_, answer) = self.best_answer(&metadata_request(topics, may_create), deadline).await?;
        Ok(answer.metadata)
    }

    /// Returns the names of the topics with these ids, without those that do not exist.
    pub(crate) async fn topic_names(&mut self, ids: &[Uuid]) -> Result<Vec<(Uuid, String)>, ClientError> {
        let by_id = |id: &Uuid| MetadataRequestTopic { topic_id: *id, name: None };
        let topics = Some(ids.iter().map(by_id).collect());
        let request = MetadataRequest { topics, ..metadata_request(None, false) };
        let (_, answer) = self.best_answer(&request, self.retry_deadline()).await?;

        let existing = answer.metadata.topics.into_iter().filter(|topic| topic.error_code == 0);
        Ok(existing.filter_map(|topic| Some((topic.topic_id, topic.name?))).collect())
    }

    fn remember(&mut self, response: &MetadataResponse) {
        self.addresses.extend(response.brokers.iter().map(|broker| (broker.node_id, address_of(broker))));
        for topic in response.topics.iter().filter(|topic| topic.error_code == 0) {
            let leaders = Leaders { partitions: partitions(topic), learnt: Instant::now() };
            self.leaders.insert(topic.name.clone().unwrap_or_default(), leaders);
        }
    }

    /// Returns the partitions of a topic, sorted by number. Some may have no leader. If the topic is unknown, it
    /// repeats the metadata request within the time for retries.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION at once if `may_create` is false. Otherwise that code or LEADER_NOT_AVAILABLE, if the
    /// topic does not appear in time. INVALID_TOPIC_EXCEPTION and TOPIC_AUTHORIZATION_FAILED are not retried.
    pub async fn partitions(&mut self, topic: &str, may_create: bool) -> Result<Vec<Partition>, ClientError> {
        self.partitions_until(topic, may_create, self.retry_deadline()).await
    }

    /// Like [`partitions`](Cluster::partitions), with a deadline.
    /// After the deadline it sends one metadata request for an unknown topic.
    pub(crate) async fn partitions_until(
        &mut self,
        topic: &str,
        may_create: bool,
        deadline: Instant,
    ) -> Result<Vec<Partition>, ClientError> {
        loop {
            if let Some(known) = self.fresh_leaders(topic) {
                return Ok(known.partitions.clone());
            }

            let response = self.metadata_until(Some(&[topic.to_owned()]), may_create, deadline).await?;
            if let Some(found) = response.topics.first().filter(|topic| topic.error_code == 0) {
                return Ok(partitions(found));
            }

            let code = response.topics.first().map_or(0, |topic| topic.error_code);
            // The broker creates a missing topic in the background, so the first response does not have it yet.
            let code = if code == 0 { ErrorCode::LeaderNotAvailable } else { ErrorCode::from(code) };
            let hopeless = !code.is_retriable() || (!may_create && code == ErrorCode::UnknownTopicOrPartition);
            if hopeless || !self.pause(deadline).await {
                return Err(ClientError::refused_for(topic, code));
            }
        }
    }

    /// Returns the cached partitions of a topic if they are not too old.
    /// They expire early if a partition has no leader.
    fn fresh_leaders(&self, topic: &str) -> Option<&Leaders> {
        let known = self.leaders.get(topic)?;
        let age_max = if known.are_known() { self.options.metadata_age_max } else { self.options.retry_backoff.first };
        (known.learnt.elapsed() < age_max).then_some(known)
    }

    /// Drops the cached metadata of a topic, after an error that shows that it is outdated.
    pub fn forget(&mut self, topic: &str) {
        self.leaders.remove(topic);
    }

    /// Returns a connection to the coordinator of a group. Waits while there is no coordinator.
    ///
    /// # Errors
    /// GROUP_AUTHORIZATION_FAILED at once. After the time for retries, COORDINATOR_NOT_AVAILABLE or those of
    /// [`Connection::open`]. A group that does not exist also has a coordinator.
    pub async fn coordinator(&mut self, group: &str) -> Result<Connection, ClientError> {
        let deadline = self.retry_deadline();
        loop {
            let found = match self.find_coordinator_once(CoordinatorType::Group, group).await {
                Ok(coordinator) => self.node(coordinator.node_id).await,
                Err(error) => Err(error),
            };
            match found {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                found => return found,
            }
        }
    }

    async fn find_coordinator_until(
        &mut self,
        kind: CoordinatorType,
        key: &str,
        deadline: Instant,
    ) -> Result<Coordinator, ClientError> {
        loop {
            match self.find_coordinator_once(kind, key).await {
                Err(error) if error.is_retriable() && self.pause(deadline).await => {}
                found => return found,
            }
        }
    }

    /// Finds a coordinator with a single attempt, and stores its address.
    pub(crate) async fn find_coordinator_once(
        &mut self,
        kind: CoordinatorType,
        key: &str,
    ) -> Result<Coordinator, ClientError> {
        let connection = self.current_connection().await?;
        let mut request = FindCoordinatorRequest { key_type: kind as i8, ..FindCoordinatorRequest::default() };
        // Version 4 replaced the single key by a list (KIP-699).
        match connection.version::<FindCoordinatorRequest>(i16::MAX)? {
            0..=3 => key.clone_into(&mut request.key),
            _ => request.coordinator_keys.push(key.to_owned()),
        }

        let found = only_coordinator(connection.call(&request).await?);
        if found.error_code == ErrorCode::GroupAuthorizationFailed.code() {
            return Err(ClientError::refused_for(key, ErrorCode::GroupAuthorizationFailed));
        }
        check(found.error_code, found.error_message.as_deref())?;

        let port = u16::try_from(found.port).unwrap_or(0);
        let address = HostPort(&found.host, port).to_string();
        self.addresses.insert(found.node_id, address.clone());
        Ok(Coordinator { node_id: found.node_id, address })
    }

    /// Sends a request to a coordinator, in a version of at most `version_max`. Retries until the deadline while the
    /// response or the search for the coordinator ends with a retriable error.
    pub(crate) async fn call_coordinator<R: Request>(
        &mut self,
        (kind, key): (CoordinatorType, &str),
        request: &R,
        version_max: i16,
        deadline: Instant,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<(Coordinator, R::Response), ClientError> {
        loop {
            let coordinator = self.known_coordinator(kind, key, deadline).await?;
            let answer = match self.node(coordinator.node_id).await {
                Ok(connection) => connection.call_up_to(request, version_max).await,
                Err(error) => Err(error),
            };

            let is_final = match &answer {
                Ok(answer) => !ErrorCode::from(code(answer)).is_retriable(),
                Err(error) => !error.is_retriable(),
            };
            if !is_final {
                // The coordinator may have moved to another broker.
                self.coordinators.remove(&(kind, key.to_owned()));
            }
            if is_final || !self.pause(deadline).await {
                return Ok((coordinator, answer?));
            }
        }
    }

    async fn known_coordinator(
        &mut self,
        kind: CoordinatorType,
        key: &str,
        deadline: Instant,
    ) -> Result<Coordinator, ClientError> {
        let cache_key = (kind, key.to_owned());
        if let Some(known) = self.coordinators.get(&cache_key) {
            return Ok(known.clone());
        }

        let found = self.find_coordinator_until(kind, key, deadline).await?;
        self.coordinators.insert(cache_key, found.clone());
        Ok(found)
    }
}

fn only_coordinator(response: FindCoordinatorResponse) -> FoundCoordinator {
    let old = FoundCoordinator {
        key: String::new(),
        node_id: response.node_id,
        host: response.host,
        port: response.port,
        error_code: response.error_code,
        error_message: response.error_message,
    };
    response.coordinators.into_iter().next().unwrap_or(old)
}

pub(crate) fn partitions(topic: &MetadataResponseTopic) -> Vec<Partition> {
    let mut all: Vec<Partition> = topic
        .partitions
        .iter()
        .map(|it| Partition { partition: it.partition_index, leader: it.leader_id, leader_epoch: it.leader_epoch })
        .collect();
    all.sort_by_key(|partition| partition.partition);
    all
}
