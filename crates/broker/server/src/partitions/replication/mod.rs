//! Replication between brokers. This module does the I/O for the decisions of the crate [`replica`].
//!
//! | module | task |
//! |---|---|
//! | `local_replica` | connects the rules of a partition's replica with its log |
//! | `fetcher` | a task for each leader, log directory and lane: fetches records, appends them, and waits for the flush |
//! | `lanes` | separates the fetchers of in-sync replicas from those of replicas that catch up, and bulk from small writes |
//! | `fetch_plan` | the next request of a fetcher (pure) |
//! | `truncations` | removes the records that the leader does not have, and saves committed ones first |
//! | `proposals` | a task that sends changes of the in-sync replicas (ISR) to the controller |
//! | `leader_moves` | a task that asks the controller for another leader, if this one lacks records, is unreachable or is slow |
//! | `faults` | the faults of the replicas, for the console and the metrics |
//! | `withdrawals` | a task that leaves the ISR while the disk is full, or before a new copy. It also renews fenced leader epochs |
//! | `witness` | stops the appends of a witness before its disk is full |
//!
//! A partition with a single replica uses none of this: its high watermark follows the disk.
//!
//! # The way of a record
//!
//! 1. The publisher gives each log its role. A partition with several replicas gets a `replica::Replica` (pure) on each
//!    of its brokers.
//! 2. The follower's `fetcher` appends the record and flushes it, while the leader flushes too.
//!    A `replica::Quota` can limit the rate of replicas that catch up.
//! 3. The offset in its next fetch tells the leader that the record is on disk.
//!    After its own flush, the leader raises the high watermark, and answers acks=all.
//! 4. If a follower falls behind or catches up, the leader proposes a new ISR to the active controller, with
//!    AlterPartition.

pub(crate) mod faults;
mod fetch_plan;
mod fetcher;
mod history;
mod lanes;
mod leader_moves;
mod local_replica;
mod move_throttle;
mod proposals;
mod truncations;
pub(super) mod withdrawals;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join4;
use host::Clock;
use host::threads::{Mutex, RwLock};
use metadata::{Image, Index};
use protocol::{PartitionId, Uuid};
use replica::{LeaderMove, Quota};
use storage::{LeadershipError, Log, LogDir};

use self::faults::Faults;
use self::fetcher::{FetcherId, FetcherInbox};
pub(crate) use self::local_replica::{LocalReplica, Role};
use self::move_throttle::MoveThrottle;
use self::proposals::Proposal;
pub(crate) use self::truncations::complete as complete_truncation;
use self::witness::Witness;
use crate::log_dirs::directories::{Directories, OpenDirectory};
use crate::node::inbox::Inbox;
use crate::node::{LastSuccess, Node, Phase};

/// The longest interval between two checks for lagging followers.
const TICK_MAX: Duration = Duration::from_secs(1);
/// The shortest interval of periodic work, because the settings allow 0.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// A tick yields to the requests of its thread after this many replicas.
const TICK_SLICE: usize = 256;

/// This broker's replicas of the partitions that have several replicas.
pub(crate) struct Replicas {
    by_id: RwLock<BTreeMap<PartitionId, Arc<LocalReplica>>>,
    shared: Arc<Shared>,
    /// `leader.replication.throttled.rate`, which the followers share.
    pub(crate) leader_quota: Mutex<Quota<i32>>,
    /// `follower.replication.throttled.rate`, which the fetchers share.
    follower_quota: Mutex<Quota<FetcherId>>,
    move_throttle: Mutex<MoveThrottle>,
    pub(crate) faults: Faults,
}

/// The parts that all replicas share. The inboxes pass effects to the tasks that use the network.
struct Shared {
    node_id: i32,
    /// `None` on a broker.
    witness: Option<Witness>,
    clock: Arc<dyn Clock>,
    fetchers: Mutex<BTreeMap<FetcherId, Arc<FetcherInbox>>>,
    /// The fetchers that have no task yet.
    new_fetchers: Inbox<FetcherId, Arc<FetcherInbox>>,
    proposals: Inbox<PartitionId, Proposal>,
    withdrawals: Inbox<PartitionId, ()>,
    fenced_epochs: Inbox<PartitionId, i32>,
    leader_moves: Inbox<PartitionId, LeaderMove>,
    below_tier: Inbox<PartitionId, ()>,
}

impl Shared {
    fn fetcher(&self, id: FetcherId) -> Arc<FetcherInbox> {
        let create = || {
            let inbox = Arc::default();
            self.new_fetchers.put(id, Arc::clone(&inbox));
            inbox
        };
        Arc::clone(self.fetchers.lock().entry(id).or_insert_with(create))
    }
}

impl Replicas {
    pub(crate) fn new(node: &Node) -> Arc<Replicas> {
        let node_id = node.id;
        let clock = Arc::clone(&node.host.clock);
        let witness = node.is_witness().then(Witness::default);
        let (fetchers, new_fetchers, proposals, withdrawals, leader_moves, below_tier) = Default::default();
        let shared = Arc::new(Shared {
            node_id,
            witness,
            clock,
            fetchers,
            new_fetchers,
            proposals,
            withdrawals,
            fenced_epochs: Inbox::default(),
            leader_moves,
            below_tier,
        });
        Arc::new(Replicas {
            by_id: RwLock::default(),
            shared,
            leader_quota: Mutex::default(),
            follower_quota: Mutex::default(),
            move_throttle: Mutex::default(),
            faults: Faults::default(),
        })
    }

    fn get(&self, id: PartitionId) -> Option<Arc<LocalReplica>> {
        self.by_id.read().get(&id).cloned()
    }

    fn all(&self) -> Vec<Arc<LocalReplica>> {
        self.by_id.read().values().cloned().collect()
    }

    /// Whether this node is a witness that had no room for the last records.
    pub(crate) fn is_full_witness(&self) -> bool {
        self.shared.witness.as_ref().is_some_and(Witness::is_full)
    }

    /// Returns the bytes that this broker has sent and received under a throttle.
    pub(crate) fn throttled_bytes(&self) -> (u64, u64) {
        let sent = self.leader_quota.lock().copied_bytes();
        (sent, self.follower_quota.lock().copied_bytes())
    }

    /// Lets a log lead or follow. The caller has called [`complete_truncation`].
    pub(crate) fn assign(
        &self,
        id: PartitionId,
        log: &Arc<Log>,
        directory: &OpenDirectory,
        role: &Role,
    ) -> Result<Arc<LocalReplica>, LeadershipError> {
        let known = self.get(id).filter(|replica| replica.continue_with(log, directory));
        let replica = known.unwrap_or_else(|| {
            // A follower that has moved to another directory continues with the high watermark of its original.
            let high_watermark =
                self.remove(id).map_or(log.known_high_watermark(), |former| former.log().high_watermark());
            let replica = LocalReplica::new(id, log, directory, &self.shared, role.settings, high_watermark);
            self.by_id.write().insert(id, Arc::clone(&replica));
            replica
        });
        replica.assign(role)?;
        Ok(replica)
    }

    /// Ends the replication of a partition. Waiting requests fail.
    pub(crate) fn remove(&self, id: PartitionId) -> Option<Arc<LocalReplica>> {
        let removed = self.by_id.write().remove(&id)?;
        removed.retire();
        Some(removed)
    }

    /// Ends the replication of all partitions in a log directory.
    pub(crate) fn remove_in(&self, dir: &Arc<LogDir>) {
        for replica in self.all().iter().filter(|replica| Arc::ptr_eq(&replica.directory().dir, dir)) {
            self.remove(replica.id);
        }
    }

    /// Asks the controller to continue a partition without this broker, if the partition has enough other in-sync
    /// replicas.
    pub(crate) fn withdraw(&self, id: PartitionId) {
        self.shared.withdrawals.put(id, ());
    }

    /// Returns the followers whose leader has their next records only in the tier.
    pub(crate) fn below_tier(&self) -> &Inbox<PartitionId, ()> {
        &self.shared.below_tier
    }

    /// Informs the leaders about brokers that were registered, fenced or unfenced.
    pub(crate) fn brokers_changed(&self, image: &Image, broker_ids: &BTreeSet<i32>) {
        for broker in broker_ids.iter().map(|id| local_replica::broker_in(image, *id)) {
            let partitions = image.topics.indexed(Index::Broker(broker.id));
            let replicas = partitions.filter_map(|(topic, number, _)| self.get(PartitionId::new(topic.id, number)));
            for replica in replicas {
                replica.broker_changed(broker);
            }
        }
    }
}

/// Runs the tasks of the replication until the broker stops.
pub(crate) fn start(node: &Arc<Node>, replicas: &Arc<Replicas>, directories: &Arc<Directories>) {
    if let Some(warning) = node.config().replication.selector.warning() {
        tracing::warn!("{warning}");
    }

    let jobs = &node.scheduler;
    jobs.spawn("replication", Phase::Broker, serve_inboxes(Arc::clone(node), Arc::clone(replicas)));
    jobs.periodic("producer-restore", Phase::Broker, |success| {
        history::run(Arc::clone(node), Arc::clone(replicas), success)
    });
    jobs.periodic("replica-check", Phase::Broker, |success| {
        tick(Arc::clone(node), Arc::clone(replicas), Arc::clone(directories), success)
    });
    jobs.periodic("high-watermark-checkpoint", Phase::Broker, |success| {
        store_high_watermarks(Arc::clone(node), Arc::clone(replicas), Arc::clone(directories), success)
    });
    jobs.spawn("replica-retirement", Phase::Last, retire_at_stop(Arc::clone(node), Arc::clone(replicas)));
}

async fn serve_inboxes(node: Arc<Node>, replicas: Arc<Replicas>) {
    join4(
        start_fetchers(&node, &replicas),
        proposals::run(&node, &replicas),
        withdrawals::run(&node, &replicas),
        leader_moves::run(&node, &replicas),
    )
    .await;
}

/// Ends the requests that wait for replicas. It is a job, so that the shutdown never waits for the lock of a replica.
async fn retire_at_stop(node: Arc<Node>, replicas: Arc<Replicas>) {
    let _ = node.stopping.clone().wait_for(|stopping| *stopping).await;
    for replica in replicas.all() {
        replica.retire();
    }
}

async fn start_fetchers(node: &Arc<Node>, replicas: &Arc<Replicas>) {
    let new_fetchers = &replicas.shared.new_fetchers;
    loop {
        new_fetchers.filled().await;
        for (id, inbox) in new_fetchers.take() {
            let fetcher = fetcher::run(Arc::clone(node), Arc::clone(replicas), id, inbox);
            node.scheduler.spawn("replica-fetcher", Phase::Broker, fetcher);
        }
    }
}

async fn tick(node: Arc<Node>, replicas: Arc<Replicas>, directories: Arc<Directories>, success: LastSuccess) {
    let interval = (node.config().replication.lag_time_max / 2).clamp(INTERVAL_MIN, TICK_MAX);
    let mut earlier = BTreeMap::new();
    let mut outage = None;
    loop {
        tokio::time::sleep(interval).await;

        let mean_write_ms = |opened: &OpenDirectory| {
            let times = opened.dir.write_times();
            let (count, sum_ns) = earlier.insert(opened.id, (times.count(), times.sum))?;
            let mean_ns = times.sum.saturating_sub(sum_ns).checked_div(times.count().saturating_sub(count))?;
            Some((opened.id, (mean_ns / 1_000_000).cast_signed()))
        };
        let write_ms: BTreeMap<Uuid, i64> = directories.online().filter_map(mean_write_ms).collect();

        let all = replicas.all();
        if let Some(witness) = &replicas.shared.witness {
            witness.note_partitions(all.len());
        }

        let mut found_faults = Vec::new();
        for slice in all.chunks(TICK_SLICE) {
            // Each log has its own flag, because followers of the metadata log in the same directory must wait for the
            // flush.
            let can_renew_epochs = controller::can_renew_epochs(&node.quorum.image().image);
            let uptime_ms = node.host.clock.uptime_ms();
            for replica in slice {
                replica.log().set_unflushed_fetchable(can_renew_epochs);
                replica.tick(&write_ms);
                for (fault, broker) in replica.faults(uptime_ms) {
                    found_faults.push(faults::of_log(&replica.log(), fault, broker));
                }
            }
            if slice.len() == TICK_SLICE {
                tokio::task::yield_now().await;
            }
        }

        let former_outage = std::mem::replace(&mut outage, witness::outage(&node, &all));
        if outage != former_outage
            && let Some(outage) = &outage
        {
            tracing::warn!("{outage}");
        }
        replicas.faults.update(node.id, found_faults, &directories, node.host.clock.uptime_ms());
        success.record();
    }
}

/// After a crash, consumers can read up to the stored high watermark even while the partition has too few in-sync
/// replicas.
async fn store_high_watermarks(
    node: Arc<Node>,
    replicas: Arc<Replicas>,
    directories: Arc<Directories>,
    success: LastSuccess,
) {
    loop {
        tokio::time::sleep(node.config().replication.high_watermark_checkpoint_interval.max(INTERVAL_MIN)).await;
        if replicas.by_id.read().is_empty() {
            success.record();
            continue;
        }

        let dirs: Vec<_> = directories.online().map(|opened| Arc::clone(&opened.dir)).collect();
        let mut are_stored = true;
        for dir in dirs {
            // An older checkpoint is valid too, and the directory reports a failed disk itself.
            are_stored &= matches!(tasks::spawn_blocking(move || dir.store_high_watermarks()).await, Ok(Ok(())));
        }
        success.record_if(are_stored);
    }
}

/// Builds the topics of a request. Consecutive partitions of a topic share an entry.
fn by_topic<K: PartialEq, P, T>(partitions: impl Iterator<Item = (K, P)>, topic: impl Fn(K, Vec<P>) -> T) -> Vec<T> {
    let mut topics: Vec<(K, Vec<P>)> = Vec::new();
    for (key, partition) in partitions {
        match topics.last_mut().filter(|(last, _)| *last == key) {
            Some((_, partitions)) => partitions.push(partition),
            None => topics.push((key, vec![partition])),
        }
    }
    topics.into_iter().map(|(key, partitions)| topic(key, partitions)).collect()
}
