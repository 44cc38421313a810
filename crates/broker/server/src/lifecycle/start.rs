//! The start of a node: log directories, quorum, controller listeners, registration, client listeners.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use config::keys::broker::{CONTROLLER_QUORUM_AUTO_JOIN_ENABLE, YEOUL_LOGIN_TIMEOUT_MS};
use config::{BrokerConfig, ConfigError, Listener, SecurityProtocol};
use controller::Assignment;
use futures::future::BoxFuture;
use host::Host;
use net::{Budget, Sockets};
use storage::{Cleaner, LogDir};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::assembly::Assembly;
use super::{Server, ServerOptions, log_dirs, takeover};
use crate::coordinators::groups::group_replicas;
use crate::coordinators::transactions;
use crate::lifecycle::replacement::{self, Preparation};
use crate::log_dirs::{journal_watch, log_settings, producer_expiry, producer_memory, retention};
use crate::membership::heartbeats::Heartbeats;
use crate::membership::{
    Membership, active_controller, addresses, assignments, health, pings, registration, second_quorum, single_node,
    voters,
};
use crate::monitoring::http;
use crate::monitoring::sampling;
use crate::monitoring::status::{BrokerStatus, Serving, Stage};
use crate::network::{Gate, Limits, connection_limits};
use crate::node::listeners::{Bound, Listeners};
use crate::node::memory::{MemoryShares, queued_bytes_max, result_bytes_max};
use crate::node::outgoing::{Outgoing, Route};
use crate::node::{Node, Phase, Scheduler, StartError};
use crate::partitions::moves::Mover;
use crate::partitions::{fetch_sessions, replication};
use crate::security::audit::AuditTrail;
use crate::security::certificates::{self, Certificates};
use crate::security::logins::Logins;
use crate::security::{delegation_tokens, preflight};

/// The time for which clients can wait in the listen backlog while the node waits for the quorum.
const BACKLOG_WAIT_MAX: Duration = Duration::from_secs(1);
/// The memory of each listener for large requests before the login.
const LOGIN_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Refuses wrong options of the store. It sends no request, so the broker also starts during an outage.
fn open_bucket(config: &BrokerConfig) -> Result<Option<Arc<dyn store::Store>>, ConfigError> {
    let roles = &config.node.roles;
    if !roles.broker || roles.witness {
        return Ok(None);
    }
    let Some(url) = &config.tier.url else { return Ok(None) };
    let options = &config.tier.options;

    if store::is_bucket(url) {
        return store::open(url, options).map(Some).map_err(|error| ConfigError::new(error.to_string()));
    }
    let Some((name, _)) = options.first() else { return Ok(None) };
    let error = ConfigError::new(format!("`rsm.config.{name}` has no effect, because the store is a directory"));
    Err(error.with_hint("remove it, or name a bucket in `rsm.config.url`"))
}

impl Server {
    /// Starts a node on formatted log directories.
    /// When this returns, a broker serves clients and a controller has the current metadata.
    ///
    /// Waits without a time limit for a majority of the controllers, or for all of them in a new cluster. So start the
    /// nodes of a cluster concurrently.
    ///
    /// # Errors
    /// The first step that fails: the security settings, the log directories, a listener, the metadata log or the
    /// registration. A port conflict leaves the logs untouched.
    pub fn start(
        host: Host,
        sockets: Arc<dyn Sockets>,
        config: BrokerConfig,
        options: ServerOptions,
    ) -> BoxFuture<'static, Result<Server, StartError>> {
        // Rust compiles an `async fn` and the tasks that it spawns in each crate that awaits it, with that crate's
        // optimization level.
        Box::pin(Server::start_or_replace(host, sockets, config, options))
    }

    /// Only a start shows that the metadata log is damaged or contradicts the leader.
    /// A replacement then starts again without this log.
    async fn start_or_replace(
        host: Host,
        sockets: Arc<dyn Sockets>,
        config: BrokerConfig,
        mut options: ServerOptions,
    ) -> Result<Server, StartError> {
        if options.tier_store.is_none() {
            options.tier_store = open_bucket(&config)?;
        }

        let start = || Server::start_node(host.clone(), Arc::clone(&sockets), config.clone(), options.clone());
        let Some(replacement) = options.replacement else { return start().await };

        let security = Outgoing::new(&config).map_err(StartError::Join)?.security(Route::Controller);
        let preparation =
            Preparation { host: &host, sockets: &sockets, security, config: &config, options: &options, replacement };
        preparation.run().await?;

        match start().await {
            Err(error) if error.needs_new_metadata_log() => preparation.set_metadata_log_aside(&error).await?,
            started => return started,
        }
        start().await
    }

    async fn start_node(
        host: Host,
        sockets: Arc<dyn Sockets>,
        config: BrokerConfig,
        options: ServerOptions,
    ) -> Result<Server, StartError> {
        let outgoing = Outgoing::new(&config).map_err(StartError::Join)?;
        let (scheduler, shutdown) = Scheduler::new(Arc::clone(&host.clock));
        let logins = Logins::start(&config, &scheduler)?;
        let certificates = Certificates::load(&config, host.clock.now_ms())?;

        let loaded =
            quorum::load_directories(&host, &config.node.log_dirs, &config.node.metadata_log_dir, config.node.id)?;
        // Bind first: a port conflict must not leave changes on disk.
        let listeners = Listeners::bind(&*sockets, &config).await?;
        let audit = AuditTrail::start(&config, &host.clock)?;
        let status = BrokerStatus::new(Arc::clone(&host.clock));
        // Health checks are available before the logs are loaded.
        let http = http::start(&host, &config, &status, &certificates, options.console).await?;
        let registry = http::registry::start(&host, &config, &status, &certificates).await?;

        let directories = Arc::new(log_dirs::open(&host, &config, &loaded, &options)?);
        let cluster_id = loaded.directories.into_iter().next().map(|first| first.cluster_id).unwrap_or_default();
        let (assign, assigned) = unbounded_channel();
        let assembly = Assembly {
            host,
            scheduler,
            sockets,
            outgoing,
            config,
            options: &options,
            logins,
            cluster_id,
            audit,
            directories,
            listeners: &listeners,
            certificates,
        };

        let mut server = assembly.finish(shutdown, assign, status, http, registry).await?;
        let Err(error) = server.serve(listeners, assigned, &options).await else { return Ok(server) };
        match (error, server.stop().await) {
            (StartError::Interrupted, Err(unclean)) => Err(unclean.into()),
            (error, _) => Err(error),
        }
    }

    async fn serve(
        &mut self,
        mut listeners: Listeners,
        assigned: UnboundedReceiver<Assignment>,
        options: &ServerOptions,
    ) -> Result<(), StartError> {
        let broker = Arc::clone(&self.broker);
        let node = &broker.node;
        let membership = &broker.membership;
        let directories = &broker.log_dirs.directories;
        let roles = node.config().node.roles;
        let request = || registration::of_broker(node, membership.incarnation, directories, &listeners.advertised);
        let jobs = &node.scheduler;

        journal_watch::start(jobs, self.log_dirs());
        if roles.broker && !roles.witness && self.is_single_node().await? {
            // No other broker can register meanwhile, because the controller listeners are not served yet.
            single_node::register(node, directories, &request(), &listeners.advertised_controllers).await?;
        }

        jobs.periodic("metadata-checkpoint", Phase::Membership, |success| {
            voters::store_high_watermark(Arc::clone(node), Arc::clone(&directories.metadata().dir), success)
        });
        connection_limits::follow(node, self.network.bounds()).await;
        if roles.controller {
            self.start_controller(listeners.controllers, listeners.advertised_controllers.clone());
        }
        self.catch_up(&mut listeners.clients, options).await?;

        if let Err(error) = node.config().check_accepts_acls() {
            jobs.spawn(
                "first-acl",
                Phase::Membership,
                stop_at_first_acl(Arc::clone(node), Arc::clone(membership), error),
            );
        }
        jobs.spawn("pings", Phase::Membership, pings::run(Arc::clone(node), Arc::clone(membership)));
        // The first client must already get the certificates of the dynamic settings.
        certificates::follow(node, &broker.security.certificates).await?;
        if roles.broker {
            let checked = controller::check_witness(&node.quorum.image().image, &request())
                .and_then(|()| controller::check_voter(&node.config(), &request(), node.quorum.kraft_version()));
            checked.map_err(|refusal| StartError::Registration(refusal.into_message()))?;
            registration::prepare(node, membership.incarnation, directories).await?;
            self.heartbeats = Some(Heartbeats::start(node, membership, directories, request()));
            self.wait_until_unfenced(options).await?;
            self.start_broker(listeners.clients).map_err(StartError::Thread)?;
            jobs.spawn("address-warning", Phase::Membership, addresses::warn_while_shared(Arc::clone(node)));
        }

        takeover::report(node);
        health::start(node, membership, directories, self.network.bounds());
        if options.replacement.is_some() {
            let completion = replacement::complete(Arc::clone(&broker), listeners.advertised_controllers);
            jobs.spawn("replacement", Phase::Membership, completion);
        } else if roles.witness && node.config().get(CONTROLLER_QUORUM_AUTO_JOIN_ENABLE) {
            let join = replacement::join_voters(Arc::clone(&broker), listeners.advertised_controllers);
            jobs.spawn("voter-join", Phase::Membership, join);
        }

        jobs.spawn("directory-assignments", Phase::Broker, assignments::run(Arc::clone(node), assigned));
        self.status.advance(Stage::Serving(Arc::new(Serving { broker, log_dirs: self.log_dirs() })));
        Ok(())
    }

    fn log_dirs(&self) -> Vec<Arc<LogDir>> {
        self.broker.log_dirs.directories.opened().map(|opened| Arc::clone(&opened.dir)).collect()
    }

    async fn is_single_node(&self) -> Result<bool, StartError> {
        if !self.broker.node.quorum.is_only_voter() {
            return Ok(false);
        }
        self.load_metadata().await?;
        Ok(single_node::is_single(&self.broker.node))
    }

    /// Waits until the metadata is current and its settings are in effect.
    async fn load_metadata(&self) -> Result<(), StartError> {
        self.broker.node.quorum.caught_up().await?;
        let _ = self.broker.node.published.clone().wait_for(|published| published.offset > 0).await;

        let committed = self.broker.node.quorum.image();
        preflight::check_protections(&self.broker.node.config(), &committed.image)?;
        controller::check_foreign_tiers(&committed.image).map_err(StartError::Join)?;
        self.broker.security.logins.check_other_nodes(&committed.image, self.broker.node.id).map_err(StartError::Join)
    }

    async fn catch_up(&self, clients: &mut [Bound], options: &ServerOptions) -> Result<(), StartError> {
        // The only voter waits for its own disk. `--daemon` must not return during that wait.
        let has_peers = !self.broker.node.quorum.is_only_voter();
        tokio::select! {
            biased;
            loaded = self.load_metadata() => loaded,
            () = options.interrupt.notified() => Err(StartError::Interrupted),
            reason = self.broker.membership.failed() => Err(StartError::Join(reason)),
            reason = voters::explain_wait(&self.broker.node, options.on_wait), if has_peers => Err(StartError::Join(reason)),
            never = close_connections(clients) => match never {},
        }
    }

    async fn wait_until_unfenced(&self, options: &ServerOptions) -> Result<(), StartError> {
        let heartbeats = self.heartbeats.as_ref().expect("the heartbeats start first");
        tokio::select! {
            biased;
            () = heartbeats.unfenced(&self.broker.node, self.broker.membership.incarnation) => Ok(()),
            () = options.interrupt.notified() => Err(StartError::Interrupted),
            reason = self.failed() => Err(StartError::Join(reason)),
        }
    }

    fn start_controller(&mut self, listeners: Vec<Bound>, advertised: Vec<Listener>) {
        let node = &self.broker.node;
        let membership = &self.broker.membership;
        let jobs = &node.scheduler;
        let ticks = active_controller::run(Arc::clone(node), Arc::clone(membership));
        jobs.spawn("active-controller", Phase::Membership, ticks);
        let registration = registration::register_controller(Arc::clone(node), membership.incarnation, advertised);
        jobs.spawn("controller-registration", Phase::Membership, registration);
        jobs.spawn("observer-warning", Phase::Membership, voters::warn_while_not_voting(Arc::clone(node)));
        jobs.spawn("takeover-warning", Phase::Membership, voters::warn_while_alone(Arc::clone(node)));
        jobs.spawn("takeover", Phase::Membership, takeover::end_when_complete(Arc::clone(node)));
        jobs.spawn("second-quorum-warning", Phase::Membership, second_quorum::watch(Arc::clone(node)));

        delegation_tokens::start_expiry(node);
        let completion = super::erasures::settle(Arc::clone(node), self.broker.security.audit.clone());
        jobs.spawn("erasure-completion", Phase::Membership, completion);

        // Changes wait for the fetches of the voters, so a limit on requests would block their commit.
        // The memory budget still applies.
        self.listen(listeners, self.addresses.len(), usize::MAX);
    }

    fn start_broker(&mut self, listeners: Vec<Bound>) -> std::io::Result<()> {
        let broker = Arc::clone(&self.broker);
        let jobs = &broker.node.scheduler;
        broker.security.logins.warn_of_ignored_groups(&broker.node.published().image);
        // The other brokers of a cluster may register later.
        if broker.node.quorum.is_only_voter() {
            group_replicas::warn_at_start(&broker.node);
        }

        self.movers = Mover::start(&broker.node, &broker.log_dirs.directories, &broker.partitions.moves)?;
        retention::start(&broker.node, self.log_dirs());
        producer_expiry::start(&broker.node, &broker.log_dirs);
        producer_memory::start(&broker.node, &broker.log_dirs);
        fetch_sessions::expiry::start(&broker.node, &broker.partitions.fetch_sessions);
        replication::start(&broker.node, &broker.partitions.replicas, &broker.log_dirs.directories);
        crate::partitions::erasures::start(&broker.node, &broker.partitions, &broker.log_dirs.directories);
        jobs.spawn("tier-notices", Phase::Membership, super::tier_notices::log(Arc::clone(&broker.node)));
        let deletion = crate::partitions::tier::upload::deletion::run(
            Arc::clone(&broker.node),
            Arc::clone(&broker.partitions.tier),
        );
        jobs.spawn("tier-deletion", Phase::Membership, deletion);
        crate::partitions::scrub::start(&broker.node, &broker.partitions, &broker.log_dirs.directories);

        if !broker.node.is_witness() {
            self.queue.watch_tier(&broker.node, &broker.partitions);
            crate::partitions::tier::upload::leader::start(&broker.node, &broker.partitions);
            crate::coordinators::groups::backup::start(&broker.node, &broker.partitions, &broker.coordinators.groups);
            crate::points::start(&broker.points);
            crate::lookups::start(&broker.lookups);
            jobs.spawn("schema-backup", Phase::Broker, crate::schemas::backup::run(Arc::clone(&broker.schemas)));
            if broker.node.config().monitoring.registry_listener.is_some() {
                crate::schemas::follower::start(&broker.schemas);
            }
        }

        crate::coordinators::groups::start(&broker.node, &broker.meters, &broker.partitions, &broker.coordinators);
        crate::coordinators::groups::growth::start(&broker.node, &broker.partitions);
        transactions::start(&broker.node, &broker.meters, &broker.partitions, &broker.coordinators);
        crate::coordinators::share::coordinators::start(
            &broker.node,
            &broker.partitions,
            &broker.coordinators.share_states,
        );
        if self.console_url().is_some() {
            sampling::start(&broker);
        }

        let limits = self.listen(listeners, 0, broker.node.config().limits.queued_requests_max);
        broker.meters.client_limits.get_or_init(|| limits);
        // Compaction needs the topic configurations, which are known only now.
        self.cleaner = start_cleaner(self)?;
        Ok(())
    }

    fn listen(&mut self, listeners: Vec<Bound>, first_index: usize, requests_max: usize) -> Arc<Limits> {
        let limits = Arc::new(limits(&self.broker.node.config(), self.broker.node.memory, requests_max));
        for (index, bound) in (first_index..).zip(listeners) {
            let gate = self.gate(&bound.listener, &limits);
            self.network.listen_behind(gate, bound.acceptor, index, &limits);
        }
        limits
    }

    /// Returns the steps before the first request of a connection. None for PLAINTEXT.
    fn gate(&self, listener: &Listener, limits: &Limits) -> Option<Gate> {
        if listener.protocol == SecurityProtocol::Plaintext {
            return None;
        }

        let config = self.broker.node.config();
        let timeout_ms = u64::try_from(config.values().long(YEOUL_LOGIN_TIMEOUT_MS)).unwrap_or_default();
        let request_bytes_max = self.broker.security.logins.request_bytes_max(&listener.name);
        let bytes = Budget::new(LOGIN_BYTES_MAX.max(request_bytes_max));
        Some(Gate {
            has_sasl: matches!(listener.protocol, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl),
            tls: self.broker.security.certificates.of_listener(&listener.name),
            timeout: Duration::from_millis(timeout_ms),
            limits: Arc::new(Limits { request_bytes_max, bytes, ..limits.separate() }),
        })
    }
}

/// Other nodes can create the first ACL while a node without an authorizer runs.
async fn stop_at_first_acl(node: Arc<Node>, membership: Arc<Membership>, error: ConfigError) {
    let mut published = node.published.clone();
    if published.wait_for(|published| published.image.security.acls().next().is_some()).await.is_ok() {
        membership.fail(error.to_string());
    }
}

/// Closes the connections of clients, so that they try another broker before their request timeout.
async fn close_connections(listeners: &mut [Bound]) -> Infallible {
    tokio::time::sleep(BACKLOG_WAIT_MAX).await;
    let close_all = async |bound: &mut Bound| while let Some(Ok(_)) = bound.acceptor.accept().await {};
    futures::future::join_all(listeners.iter_mut().map(close_all)).await;
    std::future::pending().await
}

/// Starts the log cleaner threads, unless the log cleaner is disabled.
fn start_cleaner(server: &Server) -> std::io::Result<Option<Arc<Cleaner>>> {
    let config = Arc::clone(&server.broker.node.config);
    let broker = &server.broker;
    if !config.load().log_cleaner.enabled {
        return Ok(None);
    }

    let dirs = broker.log_dirs.directories.online().map(|opened| Arc::clone(&opened.dir)).collect();
    let memory = broker.node.memory;
    let settings = move || log_settings::of_cleaner(&config.load(), memory);
    let cleaner = Cleaner::new(broker.node.host.clone(), dirs, settings);
    cleaner.wait_for(broker.coordinators.tables.clone());
    broker.coordinators.tables.start(&broker.partitions.served);
    cleaner.start()?;
    crate::partitions::live_keys::start(&broker.node, &broker.partitions.served, &cleaner);
    Ok(Some(cleaner))
}

fn limits(config: &BrokerConfig, memory: MemoryShares, requests_max: usize) -> Limits {
    let limits = &config.limits;
    let queued_bytes_max = queued_bytes_max(config, memory);
    let idle_max = limits.connection_idle_max_ms.and_then(|ms| u64::try_from(ms).ok());
    let of_clients = Limits {
        request_bytes_max: limits.request_bytes_max.min(queued_bytes_max),
        // Without an idle timeout: a year, because timers cannot wait for ever.
        idle_max: idle_max.map_or(Duration::from_secs(60 * 60 * 24 * 365), Duration::from_millis),
        bytes: Budget::new(queued_bytes_max),
        results: Budget::new(result_bytes_max(config, memory)),
        responses: Budget::new(memory.response_bytes),
        requests: Budget::new(requests_max),
        trusted: None,
    };
    Limits { trusted: Some(Arc::new(of_clients.separate())), ..of_clients }
}
