//! Creates the parts of a node and connects them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use arc_swap::ArcSwap;
use config::{BrokerConfig, Listener};
use controller::Assignment;
use host::threads::{self, JoinHandle, Receiver};
use host::{HashMap, Host};
use net::Sockets;
use protocol::Uuid;
use quorum::{CommittedImage, Endpoint, Quorum, QuorumNetwork, QuorumSettings};
use tasks::watch;
use tokio::sync::mpsc::UnboundedSender;

use super::takeover::Takeover;
use super::{Server, ServerOptions, log_dirs};
use crate::Broker;
use crate::api::{self, ApiState};
use crate::coordinators::Coordinators;
use crate::lifecycle::publisher::{Publisher, Queue, Update};
use crate::log_dirs::LogDirs;
use crate::log_dirs::directories::Directories;
use crate::log_dirs::producer_memory::ProducerMemory;
use crate::lookups::Lookups;
use crate::membership::{Incarnation, Membership};
use crate::meters::Meters;
use crate::monitoring::Monitoring;
use crate::monitoring::http::HttpListener;
use crate::monitoring::status::BrokerStatus;
use crate::network::Network;
use crate::node::listeners::Listeners;
use crate::node::memory::{MemoryShares, Parallelism, decompressed_bytes};
use crate::node::outgoing::{Outgoing, Route};
use crate::node::tier_store::StoreState;
use crate::node::{Node, Phase, Scheduler, Shutdown, StartError};
use crate::partitions::Partitions;
use crate::partitions::tier::start::Starts;
use crate::points::Points;
use crate::schemas::Schemas;
use crate::security::Security;
use crate::security::audit::AuditTrail;
use crate::security::certificates::Certificates;
use crate::security::logins::Logins;

/// The resources of a node.
pub(super) struct Assembly<'a> {
    pub(super) host: Host,
    pub(super) scheduler: Arc<Scheduler>,
    pub(super) sockets: Arc<dyn Sockets>,
    pub(super) outgoing: Outgoing,
    pub(super) config: BrokerConfig,
    pub(super) options: &'a ServerOptions,
    pub(super) logins: Logins,
    pub(super) cluster_id: String,
    pub(super) audit: Option<Arc<AuditTrail>>,
    pub(super) directories: Arc<Directories>,
    pub(super) listeners: &'a Listeners,
    pub(super) certificates: Certificates,
}

impl Assembly<'_> {
    /// Returns a node that takes part in the quorum, but serves no listener yet.
    pub(super) async fn finish(
        self,
        shutdown: Shutdown,
        assigned: UnboundedSender<Assignment>,
        status: Arc<BrokerStatus>,
        http: Option<HttpListener>,
        registry: Option<HttpListener>,
    ) -> Result<Server, StartError> {
        let (sender, updates) = threads::channel();
        let queue = Arc::new(Queue::new(sender));
        for opened in self.directories.opened() {
            queue.watch(&opened.dir);
        }

        let joined = self.join_quorum(Arc::clone(&queue)).await;
        if joined.is_err() {
            // The program that wrote the metadata can then use the directories again.
            let directories = Arc::clone(&self.directories);
            let _ = tasks::spawn_blocking(move || log_dirs::close(&directories, -1)).await;
        }
        let quorum = joined?;

        let (publish, published) = watch::channel(Arc::default());
        let listeners = self.listeners;
        let broker = Arc::new(self.into_broker(quorum, published));
        for opened in broker.log_dirs.directories.opened() {
            opened.dir.set_settings_lease(broker.node.settings_lease());
        }

        Ok(Server {
            publisher: spawn_publisher(publisher(&broker, publish, assigned), updates).map_err(StartError::Thread)?,
            network: Network::new(Arc::new(api::Requests::new(Arc::clone(&broker)))),
            broker,
            cleaner: None,
            queue,
            movers: Vec::new(),
            shutdown,
            heartbeats: None,
            addresses: listeners.clients.iter().map(|bound| (bound.listener.name.clone(), bound.address)).collect(),
            advertised: listeners.advertised.clone(),
            status,
            http,
            registry,
        })
    }

    async fn join_quorum(&self, queue: Arc<Queue>) -> Result<Arc<Quorum>, StartError> {
        Takeover(self).run().await?;
        let metadata = self.directories.metadata();
        let config = self.config.clone();
        let allows_missing_voters = self.options.allows_missing_voters;
        let settings = QuorumSettings { allows_missing_voters, ..QuorumSettings::of(&config, metadata.id) };
        let network = QuorumNetwork {
            endpoints: self.endpoints(),
            ..QuorumNetwork::of(
                &config,
                self.cluster_id.clone(),
                Arc::clone(&self.sockets),
                self.outgoing.security(Route::Controller),
            )
        };
        let first_records = move |formatted| controller::bootstrap(formatted, &config);
        Ok(Quorum::join(self.host.clone(), Arc::clone(&metadata.dir), settings, network, first_records, queue).await?)
    }

    /// The advertised controller listeners.
    pub(super) fn endpoints(&self) -> Vec<Endpoint> {
        let endpoint = |Listener { name, host, port, .. }| Endpoint { name, host, port };
        self.listeners.advertised_controllers.iter().cloned().map(endpoint).collect()
    }

    fn into_broker(self, quorum: Arc<Quorum>, published: watch::Receiver<Arc<CommittedImage>>) -> Broker {
        let Assembly {
            host,
            scheduler,
            sockets,
            outgoing,
            config,
            options,
            logins,
            cluster_id,
            audit,
            directories,
            certificates,
            listeners,
        } = self;
        let incarnation = Incarnation { node_id: config.node.id, id: random_uuid(&host) };
        let node = Arc::new(Node {
            id: config.node.id,
            cluster_id,
            epoch: AtomicI64::new(-1),
            host,
            memory: MemoryShares::of(host::memory_bytes()),
            parallelism: Parallelism::of(host::memory_bytes(), host::cores()),
            config: Arc::new(ArcSwap::from_pointee(config)),
            quorum,
            published,
            listeners: listeners.kinds(),
            sockets,
            outgoing,
            controller_channel: Default::default(),
            broker_channel: Default::default(),
            health: Default::default(),
            hold: Default::default(),
            tier_store: StoreState::new(options.tier_store.clone(), incarnation.id),
            loggers: options.loggers.clone(),
            stopping: scheduler.canceled(Phase::Broker),
            scheduler,
        });

        let security = Security::new(&node, certificates, logins, audit);
        let producers = ProducerMemory::new(Arc::clone(&security.client_state.producer_ids));
        let membership = Arc::new(Membership::new(incarnation));
        let partitions = Arc::new(Partitions::new(&node, &directories, &security.client_state));
        let coordinators = Arc::new(Coordinators::new(&node, &partitions, &security));
        let authorizer = security.authorizer.clone();
        let parser = options.schema_parser.clone();
        let schemas = Arc::new(Schemas::new(&node, &membership, &partitions, &coordinators.groups, authorizer, parser));
        let lookups = Arc::new(Lookups::new(&node, &membership, &partitions, &schemas, options.key_decoder.clone()));
        let points = Arc::new(Points::new(&node, &membership, &partitions, &coordinators, &schemas));

        Broker {
            log_dirs: Arc::new(LogDirs { directories, producers }),
            membership,
            partitions,
            coordinators,
            schemas,
            lookups,
            points,
            monitoring: Monitoring::new(&node.host, options.console.is_some(), &api::viewers::ViewerRequests),
            meters: Arc::new(Meters::new(node.listeners.len())),
            api: ApiState::default(),
            security,
            node,
        }
    }
}

fn publisher(
    broker: &Broker,
    published: watch::Sender<Arc<CommittedImage>>,
    assigned: UnboundedSender<Assignment>,
) -> Publisher {
    Publisher {
        decompressed_bytes: decompressed_bytes(&broker.node.config(), host::memory_bytes(), host::cores()),
        parallelism: broker.node.parallelism,
        node_id: broker.node.id,
        clock: Arc::clone(&broker.node.host.clock),
        incarnation: broker.membership.incarnation,
        membership: Arc::clone(&broker.membership),
        directories: Arc::clone(&broker.log_dirs.directories),
        partitions: Arc::clone(&broker.partitions.served),
        replicas: Arc::clone(&broker.partitions.replicas),
        erasures: Arc::clone(&broker.partitions.erasures),
        tier: Arc::clone(&broker.partitions.tier),
        groups: Arc::clone(&broker.coordinators.groups),
        transactions: Arc::clone(&broker.coordinators.transactions),
        share_states: Arc::clone(&broker.coordinators.share_states),
        quotas: Arc::clone(&broker.security.quotas),
        config: Arc::clone(&broker.node.config),
        published,
        assigned,
        unusable: HashMap::default(),
        has_strays: false,
        removed_unopened: BTreeMap::new(),
        cluster_id: broker.node.cluster_id.clone(),
        starts: Starts::new(&broker.partitions.tier),
    }
}

fn spawn_publisher(publisher: Publisher, updates: Receiver<Update>) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Handle::current();
    threads::spawn("yeoul-publisher", move || {
        // Simulated threads share the thread of the runtime.
        let _inside = (!threads::is_simulated()).then(|| runtime.enter());
        publisher.run(&updates);
    })
}

fn random_uuid(host: &Host) -> Uuid {
    let mut bytes = [0; 16];
    host.random.fill(&mut bytes);
    Uuid::from_random(bytes)
}
