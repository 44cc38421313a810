//! The startup and shutdown of a broker: log directories, quorum, registration, listeners.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use config::{BrokerConfig, Listener};
use controller::Decision;
use host::threads::{self, JoinHandle};
use host::{HashMap, Host};
use net::{Budget, Sockets};
use protocol::Uuid;
use quorum::{
    CommittedImage, LoadedDirectories, LoadedDirectory, Quorum, QuorumError, QuorumSettings, VerifyError, watch,
};
use storage::{Cleaner, DestageMode, LogDir, StorageError};
use thiserror::Error;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinHandle as JoinTask;

use crate::assignments::{self, Event};
use crate::broker::ChangeError;
use crate::client_metrics::ClientMetrics;
use crate::directories::{ConfiguredDirectory, Directories, OpenDirectory};
use crate::fetch_sessions::FetchSessions;
use crate::group_replicas;
use crate::groups::Groups;
use crate::http::HttpListener;
use crate::listeners::{self, BindError, Bound};
use crate::loggers::Loggers;
use crate::memory::MemoryShares;
use crate::meters::Meters;
use crate::moves::{Mover, Moves};
use crate::network::{Limits, Network};
use crate::partitions::Partitions;
use crate::producer_ids::ProducerIds;
use crate::publisher::{Publisher, Queue};
use crate::replication::{self, Replicas};
use crate::status::{BrokerStatus, Serving, Stage};
use crate::traces::Tracer;
use crate::{
    Broker, api, connection_limits, group_settings, http, journal_watch, log_settings, producer_expiry, registration,
    retention, unenforced,
};

/// The time that connections have to receive their last responses when the broker stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a broker did not start, with advice.
#[derive(Debug, Error)]
pub enum StartError {
    /// The configuration requires more than one node.
    #[error("{0}")]
    Unsupported(String),
    /// The log directories belong to another node.
    #[error(transparent)]
    Directories(#[from] VerifyError),
    /// A log directory cannot be opened.
    #[error("{0}{advice}", advice = advice(.0))]
    Storage(#[from] StorageError),
    /// The metadata log cannot be used.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// A listener cannot be bound, for example because its port is in use.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The controller rejected the registration.
    #[error("the controller rejected the broker's registration: {0}")]
    Registration(String),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

/// Advice for errors whose message contains none.
fn advice(error: &StorageError) -> &'static str {
    match error {
        error if error.is_disk_full() => {
            "; the disk has no free space or no free inodes: free some space and start the broker again"
        }
        // The program explains missing permissions.
        StorageError::Io { source, .. } if source.kind() == std::io::ErrorKind::PermissionDenied => "",
        StorageError::Io { .. } => "; repair or replace the disk, or remove the directory from log.dirs",
        _ => "",
    }
}

impl StartError {
    /// Returns the error of the listener that cannot be bound, if this is the reason.
    pub fn bind_error(&self) -> Option<&BindError> {
        if let StartError::Bind(error) = self { Some(error) } else { None }
    }
}

impl From<ChangeError> for StartError {
    fn from(error: ChangeError) -> StartError {
        StartError::Registration(error.to_string())
    }
}

/// Options of a broker that are not part of its configuration.
#[derive(Clone, Debug, Default)]
pub struct ServerOptions {
    /// How batches are written to segment files.
    pub destage: DestageMode,
    /// The loggers whose levels clients can read and change. None if the process log does not belong to the broker.
    pub loggers: Option<Loggers>,
}

/// A running broker.
pub struct Server {
    broker: Arc<Broker>,
    network: Network<api::Requests>,
    cleaner: Option<Arc<Cleaner>>,
    queue: Arc<Queue>,
    publisher: JoinHandle<()>,
    movers: Vec<JoinHandle<()>>,
    stopping: watch::Sender<bool>,
    retention: JoinTask<()>,
    failed: watch::Receiver<Option<String>>,
    addresses: Vec<(String, SocketAddr)>,
    advertised: Vec<Listener>,
    status: Arc<BrokerStatus>,
    /// Serves HTTP until everything else has stopped.
    http: Option<HttpListener>,
}

impl Server {
    /// Starts a broker on formatted log directories. Clients are served when this returns.
    pub async fn start(
        host: Host,
        sockets: Arc<dyn Sockets>,
        config: BrokerConfig,
        options: ServerOptions,
    ) -> Result<Server, StartError> {
        check_supported(&config)?;
        let loaded =
            quorum::load_directories(&host, &config.node.log_dirs, &config.node.metadata_log_dir, config.node.id)?;
        // Bind first: a port conflict must not leave changes on disk.
        let clients = listeners::bind_all(&*sockets, &config, &config.network.listeners).await?;
        let controllers = listeners::bind_all(&*sockets, &config, &config.network.controller_listeners).await?;
        let status = BrokerStatus::new(Arc::clone(&host.clock));
        let http = serve_http(&config, &status).await?;
        let directories = Arc::new(open_directories(&host, &config, &loaded, options.destage)?);
        let bypass_page_cache = options.destage == DestageMode::Direct;
        let cluster_id = loaded.directories.into_iter().next().map(|first| first.cluster_id).unwrap_or_default();
        let loggers = options.loggers;
        let start = Start { host, config, cluster_id, directories, loggers, bypass_page_cache };
        let parts = start.follow_metadata().await?;
        let mut server = parts.serve(sockets, clients, controllers, status, http).await?;
        // Compaction needs the topic configurations, which are known only now.
        server.cleaner = start_cleaner(&server, options.destage).map_err(StartError::Thread)?;
        Ok(server)
    }

    /// Returns the client listeners with their bound addresses.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.addresses
    }

    /// Returns the addresses that clients receive from the broker, and to which they connect.
    pub fn advertised(&self) -> &[Listener] {
        &self.advertised
    }

    /// Returns the address that serves metrics and health, if HTTP is enabled.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(HttpListener::address)
    }

    /// Returns the cluster id.
    pub fn cluster_id(&self) -> &str {
        &self.broker.cluster_id
    }

    /// Shuts down cleanly: finishes pending requests, fences the broker, and writes all batches to segment files.
    pub async fn stop(self) -> Result<(), StorageError> {
        let Server { broker, network, cleaner, queue, publisher, movers, stopping, status, http, retention, .. } = self;
        status.advance(Stage::Stopping);
        stopping.send_replace(true);
        broker.groups.stop();
        // A retention run may be in progress.
        let _ = retention.await;
        network.stop(STOP_TIMEOUT).await;
        broker.moves.stop();
        let joined = move || movers.into_iter().for_each(|mover| drop(mover.join()));
        let _ = quorum::spawn_blocking(joined).await;
        leave(&broker).await;
        broker.quorum.stop().await;
        queue.close();
        broker.partitions.clear();
        let epoch = broker.epoch();
        let directories = Arc::clone(&broker.directories);
        let closed = quorum::spawn_blocking(move || {
            let _ = publisher.join();
            cleaner.iter().for_each(|cleaner| cleaner.stop());
            close(&directories, epoch)
        });
        let closed = closed.await.unwrap_or(Err(StorageError::Closed));
        drop(http);
        closed
    }

    /// Waits until a failure requires the broker to stop, and returns the reason with advice. The caller must then stop the broker.
    pub async fn failed(&self) -> String {
        let mut failed = self.failed.clone();
        let reason = failed.wait_for(Option::is_some).await.ok().flatten();
        match reason {
            Some(reason) => reason,
            // The sender was dropped, so no failure will be reported.
            None => std::future::pending().await,
        }
    }
}

/// Closes all log directories and returns the first error. Skips offline directories.
fn close(directories: &Directories, broker_epoch: i64) -> Result<(), StorageError> {
    let mut result = Ok(());
    for opened in directories.opened().filter(|opened| opened.dir.failure().is_none()) {
        opened.dir.set_broker_epoch(broker_epoch);
        result = result.and(opened.dir.close());
    }
    result
}

/// Starts the HTTP listener, if it is enabled. It is available before the logs are loaded.
async fn serve_http(config: &BrokerConfig, status: &Arc<BrokerStatus>) -> Result<Option<HttpListener>, StartError> {
    let Some((host, port)) = &config.monitoring.http_listener else { return Ok(None) };
    let started = HttpListener::start(host, *port, http::router(Arc::clone(status))).await;
    let listener = started.map_err(|source| BindError::http(host, *port, source))?;
    tracing::info!(address = %listener.address(), "serving metrics and health");
    Ok(Some(listener))
}

/// Fences this broker in the metadata. Failures are only logged, because registration at the next start does the same.
async fn leave(broker: &Broker) {
    let (id, epoch) = (broker.node_id, broker.epoch());
    let left = broker.change(|context, _| controller::fence_broker(context.image, id, epoch)).await;
    match left {
        Ok(Ok(())) => {}
        Ok(Err(refusal)) => {
            tracing::warn!(reason = %refusal.message, "the controller did not fence the broker at shutdown")
        }
        Err(error) => tracing::warn!(%error, "the controller did not fence the broker at shutdown"),
    }
}

/// Starts the log cleaner threads, unless the log cleaner is disabled.
fn start_cleaner(server: &Server, destage: DestageMode) -> std::io::Result<Option<Arc<Cleaner>>> {
    let (config, broker) = (Arc::clone(&server.broker.config), &server.broker);
    if !config.load().log_cleaner.enabled {
        return Ok(None);
    }
    let dirs = broker.directories.online().map(|opened| Arc::clone(&opened.dir)).collect();
    let memory = MemoryShares::of(host::memory_bytes());
    let settings = move || log_settings::of_cleaner(&config.load(), destage, memory);
    let cleaner = Cleaner::new(broker.host.clone(), dirs, settings);
    cleaner.start()?;
    Ok(Some(cleaner))
}

fn check_supported(config: &BrokerConfig) -> Result<(), StartError> {
    let node = &config.node;
    let unsupported = |message: &str| Err(StartError::Unsupported(message.to_owned()));
    if !node.roles.broker || !node.roles.controller {
        return unsupported(
            "this version runs only as a single node that is both broker and controller: set process.roles=broker,controller",
        );
    }
    if node.voters.len() > 1 {
        return unsupported(
            "controller.quorum.voters lists several nodes, but this version runs only as a single node. Started separately, these nodes \
             would form separate clusters. To run a single node, set controller.quorum.voters to this node only",
        );
    }
    Ok(())
}

/// Opens the log directories and the directory of the metadata log, which can be a separate one. A directory with a disk error is marked
/// offline, but an error in the metadata directory fails the start.
fn open_directories(
    host: &Host,
    config: &BrokerConfig,
    loaded: &LoadedDirectories,
    destage: DestageMode,
) -> Result<Directories, StartError> {
    for (path, error) in &loaded.unreadable {
        log_offline(path, error);
    }
    let open = |path: &Path| {
        let identity = loaded.directories.iter().find(|loaded| loaded.path == path);
        identity.map(|identity| (identity.directory_id, open_directory(host, config, identity, destage)))
    };
    let metadata_path = &config.node.metadata_log_dir;
    let metadata = open(metadata_path).map_or(Err(StorageError::Closed), |(_, opened)| opened)?;
    let directory = |path: &PathBuf| match (path == metadata_path).then(|| metadata.clone()) {
        Some(opened) => Ok(ConfiguredDirectory::opened(path, opened)),
        None => match open(path) {
            None => Ok(ConfiguredDirectory::offline(None, path)),
            Some((_, Ok(opened))) => Ok(ConfiguredDirectory::opened(path, opened)),
            Some((id, Err(error @ StorageError::Io { .. }))) => {
                log_offline(path, &error);
                Ok(ConfiguredDirectory::offline(Some(id), path))
            }
            Some((_, Err(error))) => Err(error),
        },
    };
    let configured = config.node.log_dirs.iter().map(directory).collect::<Result<_, _>>()?;
    Ok(Directories::new(configured, metadata))
}

fn open_directory(
    host: &Host,
    config: &BrokerConfig,
    identity: &LoadedDirectory,
    destage: DestageMode,
) -> Result<OpenDirectory, StorageError> {
    let settings = log_settings::of_directory(config, destage, MemoryShares::of(host::memory_bytes()));
    let (dir, report) = LogDir::open(host.clone(), &identity.path, settings)?;
    let path = identity.path.display();
    if report.follows_a_crash() {
        tracing::warn!(dir = %path, "this log directory was not shut down cleanly: {report}");
    } else {
        tracing::info!(dir = %path, "{report}");
    }
    Ok(OpenDirectory::new(identity.directory_id, dir))
}

fn log_offline(path: &Path, error: &dyn std::fmt::Display) {
    tracing::error!(
        dir = %path.display(),
        %error,
        "a log directory is offline and its partitions are unavailable: repair the disk or free some space, then restart the \
         broker"
    );
}

/// The inputs for following the metadata.
struct Start {
    host: Host,
    config: BrokerConfig,
    cluster_id: String,
    directories: Arc<Directories>,
    loggers: Option<Loggers>,
    bypass_page_cache: bool,
}

/// A broker that applies metadata changes but does not serve clients yet.
struct MetadataFollower {
    host: Host,
    config: Arc<ArcSwap<BrokerConfig>>,
    cluster_id: String,
    directories: Arc<Directories>,
    events: UnboundedReceiver<Event>,
    quorum: Arc<Quorum>,
    partitions: Arc<Partitions>,
    replicas: Arc<Replicas>,
    groups: Arc<Groups>,
    queue: Arc<Queue>,
    published: watch::Receiver<Arc<CommittedImage>>,
    publisher: JoinHandle<()>,
    loggers: Option<Loggers>,
    bypass_page_cache: bool,
}

impl Start {
    async fn follow_metadata(self) -> Result<MetadataFollower, StartError> {
        let Start { host, config, cluster_id, directories, loggers, bypass_page_cache } = self;
        let (sender, updates) = threads::channel();
        let queue = Arc::new(Queue::new(sender));
        let shared_config = Arc::new(ArcSwap::from_pointee(config.clone()));
        let partitions = Arc::new(Partitions::default());
        let replicas = Replicas::new(config.node.id, Arc::clone(&host.clock));
        let groups = Arc::new(Groups::new(host.clone(), group_settings::of(&config), config.offsets_topic.partitions));
        let (event_sender, events) = tokio::sync::mpsc::unbounded_channel();
        let (publish, published) = watch::channel(Arc::new(CommittedImage::default()));
        let follower = Publisher {
            node_id: config.node.id,
            directories: Arc::clone(&directories),
            partitions: Arc::clone(&partitions),
            replicas: Arc::clone(&replicas),
            groups: Arc::clone(&groups),
            config: Arc::clone(&shared_config),
            published: publish,
            events: event_sender,
            unusable: HashMap::default(),
        };
        directories.opened().for_each(|opened| queue.watch(&opened.dir));
        let runtime = tokio::runtime::Handle::current();
        let publisher = threads::spawn("yeoul-publisher", move || {
            // Simulated threads share the thread of the runtime.
            let _inside = (!threads::is_simulated()).then(|| runtime.enter());
            follower.run(&updates);
        });
        let publisher = publisher.map_err(StartError::Thread)?;
        let quorum = match start_quorum(&host, &config, &directories, Arc::clone(&queue)).await {
            Ok(quorum) => quorum,
            Err(error) => {
                // The program that wrote the metadata can then use the directories again.
                let _ = quorum::spawn_blocking(move || close(&directories, -1)).await;
                return Err(error);
            }
        };
        let config = shared_config;
        Ok(MetadataFollower {
            host,
            config,
            cluster_id,
            directories,
            events,
            quorum,
            partitions,
            replicas,
            groups,
            queue,
            published,
            publisher,
            loggers,
            bypass_page_cache,
        })
    }
}

async fn start_quorum(
    host: &Host,
    config: &BrokerConfig,
    directories: &Directories,
    queue: Arc<Queue>,
) -> Result<Arc<Quorum>, StartError> {
    let metadata = directories.metadata();
    let settings = QuorumSettings::of(config, metadata.id);
    let first_records = {
        let config = config.clone();
        move |formatted| controller::bootstrap(formatted, &config)
    };
    Ok(Quorum::start(host.clone(), Arc::clone(&metadata.dir), settings, first_records, queue).await?)
}

impl MetadataFollower {
    async fn serve(
        self,
        sockets: Arc<dyn Sockets>,
        clients: Vec<Bound>,
        controllers: Vec<Bound>,
        status: Arc<BrokerStatus>,
        http: Option<HttpListener>,
    ) -> Result<Server, StartError> {
        let config = self.config.load_full();
        let (stopping, stopped) = watch::channel(false);
        let tracer = Tracer::start(&config, &self.host);
        let broker = Arc::new(Broker {
            host: self.host,
            sockets,
            cluster_id: self.cluster_id,
            node_id: config.node.id,
            quorum: self.quorum,
            partitions: self.partitions,
            replicas: self.replicas,
            directories: self.directories,
            moves: Moves::default(),
            groups: self.groups,
            controller_channel: Default::default(),
            automatic_topics: Default::default(),
            producer_ids: ProducerIds::default(),
            fetch_sessions: FetchSessions::new(config.limits.fetch_sessions_max),
            client_metrics: ClientMetrics::default(),
            meters: Meters::new(clients.len() + controllers.len(), config.limits.queued_requests_max),
            tracer,
            loggers: self.loggers,
            published: self.published,
            config: self.config,
            listeners: listener_kinds(&clients, &controllers),
            epoch: AtomicI64::new(-1),
            bypass_page_cache: self.bypass_page_cache,
            stopping: stopped,
        });
        let machine = listeners::machine_name();
        let advertised = listeners::advertised(&config.network.advertised, &clients, &machine);
        let of_controllers = listeners::advertised(&config.network.advertised_controllers, &controllers, &machine);
        register(&broker, &config, &advertised, &of_controllers).await?;
        group_replicas::warn_at_start(&broker);
        unenforced::warn_at_start(&broker);
        let (fail, failed) = watch::channel(None);
        drop(tokio::spawn(assignments::run(Arc::clone(&broker), self.events, fail)));
        let movers = Mover::start(&broker).map_err(StartError::Thread)?;
        let addresses = clients.iter().map(|bound| (bound.listener.name.clone(), bound.address)).collect();
        let dirs: Vec<_> = broker.directories.opened().map(|opened| Arc::clone(&opened.dir)).collect();
        journal_watch::start(&dirs);
        let retention = retention::spawn(dirs, &config.logs, broker.stopping.clone());
        producer_expiry::start(&broker);
        replication::start(&broker);
        let mut network = Network::new(Arc::new(api::Requests::new(Arc::clone(&broker))));
        connection_limits::follow(&broker, network.bounds()).await;
        // Controllers have their own budget, so that busy clients cannot delay them.
        let of_clients = Arc::new(limits(&config, Arc::clone(&broker.meters.at_work)));
        let of_controllers = Arc::new(limits(&config, Budget::new(config.limits.queued_requests_max)));
        let clients = clients.into_iter().map(|bound| (bound, &of_clients));
        let controllers = controllers.into_iter().map(|bound| (bound, &of_controllers));
        for (number, (bound, limits)) in clients.chain(controllers).enumerate() {
            network.listen(bound.acceptor, number, limits);
        }
        let log_dirs = broker.directories.opened().map(|opened| Arc::clone(&opened.dir)).collect();
        status.advance(Stage::Serving(Arc::new(Serving { broker: Arc::clone(&broker), log_dirs })));
        Ok(Server {
            broker,
            network,
            cleaner: None,
            queue: self.queue,
            publisher: self.publisher,
            movers,
            stopping,
            retention,
            failed,
            addresses,
            advertised,
            status,
            http,
        })
    }
}

fn listener_kinds(clients: &[Bound], controllers: &[Bound]) -> Vec<(String, protocol::Listener)> {
    let named = |bounds: &[Bound], kind: protocol::Listener| {
        bounds.iter().map(|bound| (bound.listener.name.clone(), kind)).collect::<Vec<_>>()
    };
    let mut all = named(clients, protocol::Listener::Broker);
    all.extend(named(controllers, protocol::Listener::Controller));
    all
}

fn limits(config: &BrokerConfig, requests: Arc<Budget>) -> Limits {
    let limits = &config.limits;
    let memory = MemoryShares::of(host::memory_bytes());
    let queued_bytes_max = limits.queued_request_bytes_max.unwrap_or(memory.request_bytes);
    let idle_max = limits.connection_idle_max_ms.and_then(|ms| u64::try_from(ms).ok());
    Limits {
        request_bytes_max: limits.request_bytes_max.min(queued_bytes_max),
        // Without an idle timeout: a year, because timers cannot wait for ever.
        idle_max: idle_max.map_or(Duration::from_secs(60 * 60 * 24 * 365), Duration::from_millis),
        bytes: Budget::new(queued_bytes_max),
        responses: Budget::new(memory.response_bytes),
        requests,
    }
}

/// Registers the node as broker and controller and unfences it. The controller decides all changes in a row, so that they share one flush.
async fn register(
    broker: &Broker,
    config: &BrokerConfig,
    advertised: &[Listener],
    controllers: &[Listener],
) -> Result<(), StartError> {
    let incarnation_id = random_uuid(&broker.host);
    let (id, cluster_id) = (broker.node_id, &broker.cluster_id);
    let online = broker.directories.online_ids();
    let cordoned = broker.directories.ids_of(&config.logs.cordoned_dirs);
    let request = registration::of_broker(config, cluster_id, incarnation_id, advertised, online.clone());
    let end_points = registration::of_controller(controllers);
    let controller =
        broker.change(|context, _| controller::register_controller(context.image, id, incarnation_id, end_points));
    // The previous process with this node id has ended, because this process holds the lock of the log directory.
    let fenced = broker.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::fence_broker(context.image, id, known.broker_epoch),
        None => Decision::unchanged(Ok(())),
    });
    let registered = broker
        .change(|context, next_offset| controller::register_broker(context.image, cluster_id, &request, next_offset));
    let reassigned = broker.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::set_online_directories(context, id, known.broker_epoch, &online),
        None => Decision::unchanged(Ok(0)),
    });
    let cordoned = broker.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::cordon_directories(context.image, id, known.broker_epoch, &cordoned),
        None => Decision::unchanged(Ok(())),
    });
    let unfenced = broker.change(|context, _| match context.image.cluster.broker(id) {
        Some(known) => controller::unfence_broker(context, id, known.broker_epoch),
        None => Decision::unchanged(Ok(())),
    });
    // `join5` polls the futures in this order, and the controller decides the changes in the same order.
    let (controller, fenced, registered, reassigned, (cordoned, unfenced)) =
        futures::future::join5(controller, fenced, registered, reassigned, futures::future::join(cordoned, unfenced))
            .await;
    controller?;
    let refused = |refusal: controller::Refusal| StartError::Registration(refusal.message);
    fenced?.map_err(refused)?;
    let epoch = registered?.map_err(refused)?;
    let without_leader = reassigned?.map_err(refused)?;
    cordoned?.map_err(refused)?;
    unfenced?.map_err(refused)?;
    if without_leader > 0 {
        tracing::error!(
            partitions = without_leader,
            "some partitions are offline because their log directories are missing: restore the directories or delete the topics"
        );
    }
    broker.epoch.store(epoch, Ordering::Release);
    tracing::info!(broker = id, epoch, cluster = %broker.cluster_id, "registered");
    Ok(())
}

fn random_uuid(host: &Host) -> Uuid {
    let mut bytes = [0; 16];
    host.random.fill(&mut bytes);
    Uuid::from_random(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_without_permission_needs_no_other_disk() {
        let error = |kind: std::io::ErrorKind| {
            StartError::from(StorageError::Io { path: "/data".into(), source: Arc::new(kind.into()) }).to_string()
        };
        let denied = error(std::io::ErrorKind::PermissionDenied);
        assert!(!denied.contains("disk"), "{denied}");
        assert!(error(std::io::ErrorKind::Other).contains("repair or replace the disk"));
    }
}
