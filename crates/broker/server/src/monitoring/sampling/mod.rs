//! Takes the sample for the console, `yeoul lag` and `yeoul status`: every minute, and every 5 seconds while somebody
//! looks. A broker without a console starts at the first request for a report.
//!
//! 1. A single task asks each broker for its counters, offsets, groups and disks. It waits at most a second.
//!    It also asks the active controller for its voters, and then probes the nodes that did not answer.
//! 2. `diagnostics::Merger` (pure) derives rates and lag. The leaders look up the timestamps of the groups' next
//!    messages. If a group is behind, they also count the keys of hot partitions, and the coordinators name open
//!    transactions.
//! 3. Each page restricts the newest sample to the ACLs of its viewer.
//!
//! See `docs/internals/decisions/operations.md#the-consoles-sample`.

mod contact;
mod groups;
mod layout;
mod lookups;
mod reading;
mod round;
mod schedule;
mod waits;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use authorizer::{Operation, ResourceType};
use diagnostics::{Detail, Sample};
use futures::future::BoxFuture;
use host::threads::Mutex;
use protocol::ApiKey;
use tasks::watch;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

pub(crate) use groups::of_member;
pub(crate) use reading::{Start, tier_error, witness_disk};
pub(crate) use round::{answer_hot_keys, answer_next_messages, answer_reading, next_messages};

use crate::Broker;
use crate::monitoring::inspection::{Inspector, Permissions};
use crate::node::Phase;
use crate::node::long_work::run_blocking;
use crate::security::access::Access;
use round::Rounds;
use schedule::{Cost, SMALL_ENTRIES};

/// A page waits for a running sample and for the next sample. Each of them can wait a second for a silent broker.
const PAGE_WAIT_MAX: Duration = Duration::from_secs(3);

/// `yeoul status` waits longer than a page, because it must not show an older sample.
const FRESH_WAIT_MAX: Duration = Duration::from_secs(10);

/// The state that pages share with the sampling task.
pub(crate) struct Sampler {
    newest: watch::Sender<Option<Taken>>,
    /// Counts the demands for a new sample. A sample satisfies the demands that preceded its start.
    demands: AtomicU64,
    /// The demand of the last change. No page shows an older sample.
    change_demand: AtomicU64,
    last_look: Mutex<Option<Instant>>,
    wake: Notify,
    has_started: AtomicBool,
}

#[derive(Clone)]
struct Taken {
    sample: Arc<Sample>,
    started: Instant,
    demands: u64,
    cost: Cost,
}

impl Default for Sampler {
    fn default() -> Sampler {
        Sampler {
            newest: watch::channel(None).0,
            demands: AtomicU64::new(0),
            change_demand: AtomicU64::new(0),
            last_look: Mutex::new(None),
            wake: Notify::new(),
            has_started: AtomicBool::new(false),
        }
    }
}

impl Sampler {
    /// Makes the next page wait for a new sample, unless the request only reads.
    pub(crate) fn note_request(&self, key: ApiKey) {
        if schedule::changes_sample(key) {
            self.change_demand.fetch_max(self.demand(), Ordering::AcqRel);
        }
    }

    /// Returns the last sample, and demands none.
    pub(crate) fn last(&self) -> Option<Arc<Sample>> {
        self.newest.get().map(|taken| taken.sample)
    }

    fn demand(&self) -> u64 {
        self.demands.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// Returns the sample for a page. `topic_count` is the number of topics in the current metadata.
    async fn look(&self, topic_count: usize) -> Option<Arc<Sample>> {
        *self.last_look.lock() = Some(Instant::now());
        let is_usable =
            |taken: &Taken| taken.sample.topics.len() == topic_count && taken.cost.accepts(taken.started.elapsed());
        let is_fresh = self.newest.get().as_ref().is_some_and(is_usable);
        let demand = if is_fresh { self.change_demand.load(Ordering::Acquire) } else { self.demand() };
        // After the time limit, the page shows an older sample with its time.
        drop(timeout(PAGE_WAIT_MAX, self.satisfying(demand)).await);
        self.newest.get().map(|taken| taken.sample)
    }

    async fn satisfying(&self, demand: u64) -> Option<Arc<Sample>> {
        self.wake.notify_one();
        let mut newest = self.newest.subscribe();
        let satisfied = newest.wait_for(|taken| taken.as_ref().is_some_and(|taken| taken.demands >= demand));
        Some(satisfied.await.ok()??.sample)
    }

    /// Waits until the next sample is due. `since` is the start of the last sample, and `satisfied` counts its demands.
    async fn until_due(&self, since: Instant, satisfied: u64) {
        loop {
            let looked_ago = self.last_look.lock().map(|look| look.elapsed());
            let due = since + self.newest.get().map(|taken| taken.cost).unwrap_or_default().interval(looked_ago);
            if timeout_at(due, self.wake.notified()).await.is_err() || self.demands.load(Ordering::Acquire) > satisfied
            {
                return;
            }
        }
    }
}

/// Starts the sampling task, unless it runs already.
pub(crate) fn start(broker: &Arc<Broker>) {
    if broker.monitoring.sampler.has_started.swap(true, Ordering::AcqRel) {
        return;
    }
    broker.node.scheduler.spawn("sampling", Phase::Broker, run(Arc::clone(broker)));
}

/// Takes no sample at the start, because the first page demands it.
async fn run(broker: Arc<Broker>) {
    let sampler = &broker.monitoring.sampler;
    let mut rounds = Rounds::default();
    let mut started = Instant::now();
    let mut demands = 0;
    loop {
        sampler.until_due(started, demands).await;
        started = Instant::now();
        demands = sampler.demands.load(Ordering::Acquire);

        let (sample, cost) = rounds.next(&broker).await;
        let before = sampler.newest.send_replace(Some(Taken { sample, started, demands, cost }));
        by_size(cost.entries, || drop(before));
        if !cost.pause().is_zero() {
            tokio::time::sleep(cost.pause()).await;
        }
    }
}

/// Runs work on this many partitions, offsets and members.
/// Large work leaves the worker's connections to another thread.
pub(crate) fn by_size<T>(entries: usize, work: impl FnOnce() -> T) -> T {
    if entries <= SMALL_ENTRIES { work() } else { run_blocking(work) }
}

impl Inspector {
    /// Returns the newest sample, without the resources that the viewer may not describe.
    /// `None` unless the broker serves clients.
    ///
    /// Waits for a new sample after a change through [`send`](Inspector::send), after a change of the number of topics,
    /// and if a sample is cheap. Call it once for each page.
    /// For the next 30 seconds, the broker takes a sample every 5 seconds.
    pub fn sample<'a>(&'a self, permissions: &'a Permissions) -> BoxFuture<'a, Option<Arc<Sample>>> {
        Box::pin(async move {
            let sample = newest(&self.serving()?.broker).await?;
            Some(restricted(&sample, permissions.0.as_ref()?))
        })
    }
}

/// Returns the newest sample with all resources. `None` if the first sample takes longer than [`PAGE_WAIT_MAX`].
pub(crate) async fn newest(broker: &Arc<Broker>) -> Option<Arc<Sample>> {
    start(broker);
    let topic_count = broker.node.published().image.topics.len();
    broker.monitoring.sampler.look(topic_count).await
}

/// Returns a sample with all resources that has started after this call.
/// `None` if that takes longer than [`FRESH_WAIT_MAX`].
pub(crate) async fn fresh(broker: &Arc<Broker>) -> Option<Arc<Sample>> {
    start(broker);
    let sampler = &broker.monitoring.sampler;
    timeout(FRESH_WAIT_MAX, sampler.satisfying(sampler.demand())).await.ok()?
}

/// Like [`fresh`], but returns the previous sample after `wait_max`.
pub(crate) async fn recent(broker: &Arc<Broker>, wait_max: Duration) -> Option<Arc<Sample>> {
    drop(timeout(wait_max, fresh(broker)).await);
    broker.monitoring.sampler.last()
}

/// Returns the sample without the resources that a client may not describe.
pub(crate) fn restricted(sample: &Arc<Sample>, access: &Access) -> Arc<Sample> {
    if !access.is_restricted() {
        return Arc::clone(sample);
    }
    let describes = |resource, name: &str| access.allows_operation(Operation::Describe, resource, name);
    sample.visible_to(diagnostics::Permissions {
        topic: &|name| describes(ResourceType::Topic, name),
        group: &|id| describes(ResourceType::Group, id),
        cluster: describes(ResourceType::Cluster, ""),
        detail: &|detail| match detail {
            Detail::TransactionalId(id) => describes(ResourceType::TransactionalId, id),
            Detail::Keys(topic) => access.allows_operation(Operation::Read, ResourceType::Topic, topic),
            Detail::Quotas => access.allows_operation(Operation::DescribeConfigs, ResourceType::Cluster, ""),
        },
    })
}
