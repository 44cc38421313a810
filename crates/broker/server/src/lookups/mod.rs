//! Layer 10: the current value of a key, for topics with `yeoul.get.enable`. The crate `lookup` has the rules.
//!
//! 1. Each such topic has its own job. It keeps an index for each local replica (`indexes`, `replica_index`, `idle`).
//!    With puts, the index has a snapshot (`snapshots`).
//! 2. A request turns its key into normal forms (`keys`), and waits for the topic's next round (`rounds`).
//! 3. The round confirms its metadata (`membership::quorum_read`). Each leader indexes up to its high watermark, and
//!    reads the record.
//! 4. The request repeats this after an obstacle, and while it waits for a transaction (`request`).
//!
//! `puts` decides conditional writes with the same indexes. `pools` limits the threads and the memory of all these
//! steps. `list` gives the answers for all keys to a reader of the log, also for a past time, and the
//! history of a key.

pub(crate) mod puts;

mod awaited;
mod idle;
mod indexes;
mod keys;
mod list;
mod pools;
mod replica_index;
mod request;
mod rounds;
mod snapshots;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use config::keys::broker::YEOUL_GET_BYTES_MAX;
use config::keys::topic::{YEOUL_GET_ENABLE, YEOUL_VIEW_FILE};
use config::{BrokerConfig, TopicConfig};
use diagnostics::{Fault, OldView, ReplicaFault};
use host::threads::Mutex;
use lookup::Budget;
use metadata::{Image, ResourceType, Topic};
use protocol::Uuid;
use protocol::view::Progress;
use quorum::CommittedImage;
use tasks::watch;
use tokio::sync::{Notify, Semaphore, mpsc};

pub use awaited::AwaitedSchema;
pub use keys::{EncodedKey, KeyDecoder, KeyText, OwnRegistry};
pub use list::{
    Change, Doubt, Gap, History, LazyRows, ListedTopic, Listing, Selection, ValueList, Watch, WatchEvent, Watcher,
    expiry_settings,
};
pub use request::{KEYS_MAX as LOOKUP_KEYS_MAX, is_large_record};
pub(crate) use request::{get, refusal};
pub(crate) use rounds::answer;
pub(crate) use snapshots::store_snapshots;

use crate::membership::Membership;
use crate::node::{Node, Phase, topic_settings};
use crate::partitions::replication::faults::of_log;
use crate::partitions::{Partition, Partitions};
use crate::schemas::Schemas;

/// The shortest time between two searches for enabled topics. A lookup does not wait for them.
const DISCOVERY_PAUSE: Duration = Duration::from_secs(1);
const TURNS: usize = 8;
/// An election can cause a shorter failure of an index.
const STUCK_MS: i64 = 5000;

/// The lookups of a broker.
pub(crate) struct Lookups {
    node: Arc<Node>,
    membership: Arc<Membership>,
    partitions: Arc<Partitions>,
    schemas: Arc<Schemas>,
    topics: Mutex<BTreeMap<Uuid, Arc<IndexedTopic>>>,
    pools: pools::Pools,
    budget: Mutex<Budget>,
    default_bytes_max: usize,
    decoder: Option<Arc<dyn KeyDecoder>>,
    /// The uptime at the start of the first jobs.
    loads_began_ms: AtomicI64,
    /// The uptime at which a load has last begun or finished a step.
    loads_advanced_ms: AtomicI64,
    /// The jobs take turns, so that thousands of topics leave cores for other work.
    turns: Semaphore,
    /// Wakes the idle jobs, after an eviction or a change of the metadata.
    wake_all: watch::Sender<()>,
    /// The requests with an answer.
    pub(crate) answered: AtomicU64,
    /// The valid requests without a proven answer.
    pub(crate) unavailable: AtomicU64,
    pub(crate) put_counts: puts::PutCounts,
}

/// A topic with a running job.
struct IndexedTopic {
    id: Uuid,
    name: Arc<str>,
    waiting: mpsc::UnboundedSender<rounds::Waiter>,
    waiting_puts: mpsc::UnboundedSender<puts::Waiter>,
    /// The job and the rounds take turns.
    indexes: Arc<tokio::sync::Mutex<indexes::Indexes>>,
    is_loading: AtomicBool,
    /// The partitions whose indexes cannot advance, each with the uptime of its first failure.
    failing_since_ms: Mutex<BTreeMap<i32, i64>>,
    /// Tells the rounds of puts that the next expiry or the leader may have changed.
    index_advanced: Notify,
    /// The offset of the first expiry that this leader cannot run.
    stuck_expiry: Mutex<Option<i64>>,
    /// What the index knew at the job's last pass. It counts only for a view.
    view_progress: Mutex<Option<Progress>>,
    settings: Mutex<Option<ResolvedSettings>>,
}

/// The effective settings of a topic, and their sources. A weak reference keeps no old metadata alive, but prevents
/// newer metadata from getting the same address.
struct ResolvedSettings {
    metadata: Weak<CommittedImage>,
    broker: Weak<BrokerConfig>,
    topic: Arc<TopicConfig>,
}

impl IndexedTopic {
    /// Returns the settings in the newest metadata. Resolving them would take a fifth of the time of a lookup.
    fn settings(&self, node: &Node) -> Arc<TopicConfig> {
        let (newest, config) = (newest_metadata(node), node.config());
        let mut resolved = self.settings.lock();
        resolved
            .take_if(|it| it.metadata.as_ptr() != Arc::as_ptr(&newest) || it.broker.as_ptr() != Arc::as_ptr(&config));
        let current = resolved.get_or_insert_with(|| ResolvedSettings {
            metadata: Arc::downgrade(&newest),
            broker: Arc::downgrade(&config),
            topic: Arc::new(topic_settings(&newest, &config, &self.name)),
        });
        Arc::clone(&current.topic)
    }
}

impl Lookups {
    pub(crate) fn new(
        node: &Arc<Node>,
        membership: &Arc<Membership>,
        partitions: &Arc<Partitions>,
        schemas: &Arc<Schemas>,
        decoder: Option<Arc<dyn KeyDecoder>>,
    ) -> Lookups {
        Lookups {
            node: Arc::clone(node),
            membership: Arc::clone(membership),
            partitions: Arc::clone(partitions),
            schemas: Arc::clone(schemas),
            topics: Mutex::default(),
            pools: pools::Pools::default(),
            budget: Mutex::default(),
            default_bytes_max: usize::try_from(host::memory_bytes() / 16).unwrap_or(usize::MAX),
            decoder,
            loads_began_ms: AtomicI64::new(0),
            loads_advanced_ms: AtomicI64::new(0),
            turns: Semaphore::new(TURNS),
            wake_all: watch::channel(()).0,
            answered: AtomicU64::new(0),
            unavailable: AtomicU64::new(0),
            put_counts: puts::PutCounts::default(),
        }
    }

    /// Returns the effective `yeoul.get.bytes.max`.
    pub(crate) fn bytes_max(&self, node: &Node) -> usize {
        usize::try_from(node.config().get(YEOUL_GET_BYTES_MAX)).unwrap_or(self.default_bytes_max)
    }

    /// Returns the name of each topic, and the bytes of its indexes.
    pub(crate) fn sizes(&self) -> BTreeMap<Arc<str>, usize> {
        self.topics.lock().values().map(|it| (Arc::clone(&it.name), self.budget.lock().bytes_of(it.id))).collect()
    }
}

/// Starts the job that finds the enabled topics.
pub(crate) fn start(lookups: &Arc<Lookups>) {
    lookups.loads_began_ms.store(lookups.node.host.clock.uptime_ms(), Ordering::Relaxed);
    let owned = Arc::clone(lookups);
    lookups.node.scheduler.spawn("lookup-discovery", Phase::Broker, async move {
        let served = &owned.partitions.served;
        let mut published = owned.node.published.clone();
        loop {
            // A change of a topic's settings also replaces its served partitions.
            let generation = served.generation();
            let seen = published.get();
            discover(&owned);
            owned.wake_all.send_replace(());

            tokio::time::sleep(DISCOVERY_PAUSE).await;
            let has_changed = |image: &Image| served.generation() != generation || affects_indexes(&seen.image, image);
            if published.wait_for(|newer| has_changed(&newer.image)).await.is_err() {
                return;
            }
        }
    });
}

/// The settings have the budget, and the ACLs have the owners. Uploads change the metadata far more often.
fn affects_indexes(before: &Image, image: &Image) -> bool {
    before.configs != image.configs
        || before.erasures != image.erasures
        || before.security.acl_fingerprint() != image.security.acl_fingerprint()
}

/// Returns the number of topics for whose indexes a start still waits. A load that fails does not count.
pub(crate) fn loading_count(lookups: &Arc<Lookups>) -> usize {
    discover(lookups);
    let began_ms = lookups.loads_began_ms.load(Ordering::Relaxed);
    let advanced_ms = lookups.loads_advanced_ms.load(Ordering::Relaxed);
    if !lookup::start_awaits_loads(began_ms, advanced_ms, lookups.node.host.clock.uptime_ms()) {
        return 0;
    }

    lookups.topics.lock().values().filter(|topic| topic.is_loading.load(Ordering::Relaxed)).count()
}

/// Returns the replicas that lack memory for their indexes or soon will, and the leaders with a stuck index or expiry.
pub(crate) fn faults(lookups: &Lookups) -> Vec<ReplicaFault> {
    let served = &lookups.partitions.served;
    let fault_of = |replica: Arc<Partition>, fault| of_log(&replica.log, fault, lookups.node.id);
    let evicted = lookups.budget.lock().evicted();
    let endangered = lookups.budget.lock().endangered(lookups.bytes_max(&lookups.node));

    let mut faults = Vec::new();
    for replica in evicted.into_iter().flat_map(|id| served.of_topic(id)) {
        faults.push(fault_of(replica, Fault::LostIndex));
    }
    for replica in endangered.into_iter().flat_map(|id| served.of_topic(id)) {
        faults.push(fault_of(replica, Fault::NearlyFullIndex));
    }
    for leader in stuck_partitions(lookups).into_iter().filter_map(|(id, number)| served.get(id, number)) {
        faults.push(fault_of(leader, Fault::StuckIndex));
    }

    let topics = Vec::from_iter(lookups.topics.lock().values().cloned());
    for topic in topics {
        let offset = *topic.stuck_expiry.lock();
        if offset.is_some()
            && let Some(leader) = served.get(topic.id, 0)
        {
            faults.push(ReplicaFault { offset, ..fault_of(leader, Fault::StuckExpiry) });
        }
    }
    faults
}

/// Returns the views that this broker leads, and that are too old to answer.
pub(crate) fn old_views(lookups: &Lookups) -> Vec<OldView> {
    let node = &lookups.node;
    let topics = Vec::from_iter(lookups.topics.lock().values().cloned());

    let mut views = Vec::new();
    for topic in topics.iter().filter(|it| lookups.partitions.served.get(it.id, 0).is_some_and(|led| led.is_view)) {
        let Some(progress) = topic.view_progress.lock().clone() else { continue };
        let newest = newest_metadata(node);
        let age_max_ms = topic_settings(&newest, &node.config(), &topic.name).view_age_max_ms;
        let now_ms = node.host.clock.now_ms();
        if progress.staleness(age_max_ms, now_ms).is_some() {
            views.push(OldView {
                topic: Arc::clone(&topic.name),
                file: newest.image.configs.of_topic(&topic.name).text(YEOUL_VIEW_FILE).unwrap_or_default().to_owned(),
                age_ms: progress.as_of_ms.map(|as_of_ms| now_ms.saturating_sub(as_of_ms)),
                cause: progress.cause,
            });
        }
    }
    views
}

fn stuck_partitions(lookups: &Lookups) -> Vec<(Uuid, i32)> {
    let uptime_ms = lookups.node.host.clock.uptime_ms();
    let mut stuck = Vec::new();
    for topic in lookups.topics.lock().values() {
        let failing = topic.failing_since_ms.lock();
        let lasting = failing.iter().filter(|(_, since_ms)| uptime_ms - **since_ms >= STUCK_MS);
        stuck.extend(lasting.map(|(number, _)| (topic.id, *number)));
    }
    stuck
}

fn discover(lookups: &Arc<Lookups>) {
    let newest = newest_metadata(&lookups.node);
    let image = &newest.image;
    let enabled = image.configs.of_type(ResourceType::TOPIC).filter(|it| is_enabled(image, &it.name));
    for topic in enabled.filter_map(|it| image.topics.by_name(&it.name)) {
        indexed(lookups, topic);
    }
}

/// Starts the job of a topic unless it runs. The job ends with the topic or its setting.
fn indexed(lookups: &Arc<Lookups>, known: &Topic) -> Arc<IndexedTopic> {
    let mut topics = lookups.topics.lock();
    if let Some(topic) = topics.get(&known.id) {
        return Arc::clone(topic);
    }

    let (waiting, waiters) = mpsc::unbounded_channel();
    let (waiting_puts, put_waiters) = mpsc::unbounded_channel();
    let indexes = Arc::new(tokio::sync::Mutex::new(indexes::Indexes::new(lookups, known)));
    let name = Arc::clone(&known.name);
    let topic = Arc::new(IndexedTopic {
        id: known.id,
        name,
        waiting,
        waiting_puts,
        indexes,
        is_loading: true.into(),
        failing_since_ms: Mutex::default(),
        index_advanced: Notify::new(),
        stuck_expiry: Mutex::default(),
        view_progress: Mutex::default(),
        settings: Mutex::default(),
    });

    note_progress(lookups);
    topics.insert(known.id, Arc::clone(&topic));
    let job = run(Arc::clone(lookups), Arc::clone(&topic), waiters, put_waiters);
    lookups.node.scheduler.spawn("lookups", Phase::Broker, job);
    topic
}

async fn run(
    lookups: Arc<Lookups>,
    topic: Arc<IndexedTopic>,
    waiters: mpsc::UnboundedReceiver<rounds::Waiter>,
    put_waiters: mpsc::UnboundedReceiver<puts::Waiter>,
) {
    tokio::select! {
        biased;
        () = indexes::follow(&lookups, &topic) => {}
        () = rounds::run(&lookups, topic.id, waiters) => {}
        () = puts::run(&lookups, &topic, put_waiters) => {}
    }
    lookups.budget.lock().remove(topic.id);
    lookups.topics.lock().remove(&topic.id);
}

fn note_progress(lookups: &Lookups) {
    lookups.loads_advanced_ms.store(lookups.node.host.clock.uptime_ms(), Ordering::Relaxed);
}

/// Whether a topic still exists, and still has lookups.
fn needs_index(node: &Node, topic_id: Uuid) -> bool {
    let newest = newest_metadata(node);
    newest.image.topics.by_id(topic_id).is_some_and(|it| is_enabled(&newest.image, &it.name))
}

fn is_enabled(image: &Image, topic: &str) -> bool {
    image.configs.of_topic(topic).get(YEOUL_GET_ENABLE) == Some(true)
}

/// Returns metadata that is at least as new as each role of this broker. The published image can be older.
fn newest_metadata(node: &Node) -> Arc<CommittedImage> {
    node.quorum.image()
}
