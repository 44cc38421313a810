//! One task for each tiered or backed-up partition that this broker leads.
//! It ends with the leadership, also in the middle of an upload.
//!
//! The task has two loops, so that a store that hangs cannot stop retention: [`retention`](super::retention) and
//! [`copier`](super::copier). The [`tail_backups`](super::tail_backups) have a further loop, so that they never wait
//! for an upload.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ::tier::Folder;
use ::tier::copy::Offsets;
use ::tier::schedule::{pause_ms, scan_pause};
use ::tier::tail_backups::Backlog;
use config::TopicConfig;
use config::keys::broker::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS;
use config::keys::topic::YEOUL_PUT_ENABLE;
use host::threads::Mutex;
use metadata::Image;
use protocol::messages::{CommitTierRequest, TierPointer};
use protocol::{ErrorCode, PartitionId};
use storage::{ExportError, Log};
use tokio::sync::{Notify, OnceCell, Semaphore, oneshot};
use tokio::time::sleep;

use super::copier::Copier;
use super::copy::CopyState;
use super::status::Progress;
use crate::node::{Node, Phase, topic_settings};
use crate::partitions::tier::{Quota, Tier, TierError};
use crate::partitions::{Partition, Partitions, ServedPartitions};

/// Each upload changes the metadata. The search for new leaderships visits all tiered partitions, so it pauses in
/// between.
const SEARCH_PAUSE: Duration = Duration::from_millis(100);
/// The logs whose segments the leaders examine at once. Each needs a thread.
const SURVEYS_MAX: usize = 8;
/// An error that usually ends by itself is reported after this many attempts.
const QUIET_FAILURES: u32 = 5;

/// What the leaders of a broker share.
pub(crate) struct Leaders {
    pub(super) progress: Mutex<BTreeMap<PartitionId, Arc<Mutex<Progress>>>>,
    /// `remote.log.manager.copier.thread.pool.size` limits the running operations on the store, and so their memory.
    pub(super) operations: Semaphore,
    pub(super) surveys: Semaphore,
    pub(super) quota: Quota,
}

impl Default for Leaders {
    fn default() -> Leaders {
        let operations = Semaphore::new(0);
        let surveys = Semaphore::new(SURVEYS_MAX);
        Leaders { progress: Mutex::default(), operations, surveys, quota: Quota::default() }
    }
}

/// The right to change the pointer of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Term {
    pub(super) id: PartitionId,
    pub(super) generation: i64,
    pub(super) leader_epoch: i32,
    /// Whether the generation is a backup.
    pub(super) is_backup: bool,
}

impl Term {
    pub(super) fn is_current(self, image: &Image) -> bool {
        let partition = image.topics.by_id(self.id.topic_id).and_then(|topic| topic.partition(self.id.partition));
        partition.is_some_and(|known| known.leader_epoch == self.leader_epoch)
            && image.tiers.generation(self.id.topic_id) == Some(self.generation)
    }

    /// Commits a pointer, and waits until this broker has applied it.
    /// A pointer without a manifest only raises the start.
    pub(super) async fn commit(self, node: &Node, previous: &str, pointer: &TierPointer) -> Result<(), ErrorCode> {
        let Term { id: PartitionId { topic_id, partition }, generation, leader_epoch, .. } = self;
        let request = CommitTierRequest { topic_id, partition, generation, leader_epoch, ..Default::default() };
        node.commit_tier(CommitTierRequest { previous_manifest: previous.into(), pointer: pointer.clone(), ..request })
            .await?;

        let is_new =
            |now: &TierPointer| now.start >= pointer.start && (pointer.manifest.is_empty() || now.manifest != previous);
        let is_applied =
            |image: &Image| !self.is_current(image) || image.tiers.pointer(topic_id, partition).is_some_and(is_new);
        let applied = node.published.clone().wait_for(|published| is_applied(&published.image)).await;
        applied.map(drop).map_err(|_| ErrorCode::FencedLeaderEpoch)
    }
}

/// The leader of a tiered partition in one term.
pub(super) struct Leader {
    pub(super) node: Arc<Node>,
    pub(super) tier: Arc<Tier>,
    served: Arc<ServedPartitions>,
    pub(super) term: Term,
    pub(super) folder: Folder,
    /// The log's end when this leader first asked for it.
    first_end: OnceLock<i64>,
    /// Set when a backup of the metadata has `yeoul.put.enable=false` for the topic.
    stored_end_of_puts: OnceCell<()>,
    pub(super) copy: Mutex<CopyState>,
    pub(super) backlog: Mutex<Backlog>,
    /// The committed manifest, if there is one, starts at or above this offset.
    pub(super) trimmed_below: AtomicI64,
    pub(super) progress: Arc<Mutex<Progress>>,
    /// Ends the pause of the upload loop.
    pub(super) has_work: Arc<Notify>,
    /// Ends the wait of the tail backups for the first manifest.
    pub(super) has_manifest: Notify,
}

/// Starts the heartbeat, the backups, the erasures and the search for leaderships. They run until the broker stops.
pub(crate) fn start(node: &Arc<Node>, partitions: &Partitions) {
    let jobs = &node.scheduler;
    let tier = || Arc::clone(&partitions.tier);
    jobs.periodic("tier-heartbeat", Phase::Broker, |success| super::heartbeat::run(Arc::clone(node), success));
    jobs.periodic("metadata-backup", Phase::Broker, |success| super::backup::run(Arc::clone(node), tier(), success));
    jobs.spawn("tier-erasure", Phase::Broker, super::erasures::run(Arc::clone(node), tier()));
    jobs.spawn("tier-terms", Phase::Broker, follow_terms(Arc::clone(node), tier(), Arc::clone(&partitions.served)));
}

async fn follow_terms(node: Arc<Node>, tier: Arc<Tier>, served: Arc<ServedPartitions>) {
    let mut published = node.published.clone();
    let mut tasks = BTreeMap::new();
    let mut permits = 0;
    loop {
        let terms = terms_of(node.id, &published.get().image);
        tasks.retain(|id, (term, _)| terms.get(id) == Some(&*term));
        tier.leaders.progress.lock().retain(|id, _| tasks.contains_key(id));
        for (id, term) in terms {
            tasks.entry(id).or_insert_with(|| (term, Leader::spawn(&node, &tier, &served, term)));
        }

        permits = resize(&tier.leaders.operations, permits, node.config().tier.uploads_max);
        if published.get().image.tiers.topics().next().is_some() {
            sleep(scan_pause(SEARCH_PAUSE, tasks.len())).await;
        }
        let Ok(()) = published.changed().await else { return };
    }
}

pub(super) fn terms_of(broker: i32, image: &Image) -> BTreeMap<PartitionId, Term> {
    let topics =
        image.tiers.topics().filter_map(|(topic_id, generation)| Some((image.topics.by_id(topic_id)?, generation)));
    let terms = topics.flat_map(|(topic, generation)| {
        let led = topic.partitions().filter(|(_, known)| known.leading_broker() == Some(broker));
        let is_backup = image.tiers.is_backed_up(topic.id);
        led.map(move |(number, known)| Term {
            id: PartitionId::new(topic.id, number),
            generation,
            leader_epoch: known.leader_epoch,
            is_backup,
        })
    });
    terms.map(|term| (term.id, term)).collect()
}

/// Returns the new number of permits. A later call removes those that are in use now.
fn resize(semaphore: &Semaphore, permits: usize, wanted: usize) -> usize {
    semaphore.add_permits(wanted.saturating_sub(permits));
    permits.max(wanted) - semaphore.forget_permits(permits.saturating_sub(wanted))
}

impl Leader {
    /// Returns when the records that were committed before this call may enter the store.
    pub(super) async fn await_prerequisites(&self) -> Result<(), TierError> {
        let newest = self.node.quorum.image();
        let topic = newest.image.topics.by_id(self.term.id.topic_id);
        let has_puts = topic.and_then(|it| newest.image.configs.of_topic(&it.name).get(YEOUL_PUT_ENABLE));

        // With older metadata, a restore would bring the records of producers into a topic with puts.
        if has_puts == Some(false) {
            // The backup takes the published metadata, and a partition accepts producers a moment before.
            let mut published = self.node.published.clone();
            published.wait_for(|it| it.offset >= newest.offset).await.map_err(|_| TierError::Stopping)?;
            self.stored_end_of_puts.get_or_try_init(|| super::backup::store_metadata(&self.node, &self.tier)).await?;
        }

        self.tier.schema_barrier.wait(&self.node).await
    }

    /// The task ends when the result is dropped.
    fn spawn(node: &Arc<Node>, tier: &Arc<Tier>, served: &Arc<ServedPartitions>, term: Term) -> oneshot::Sender<()> {
        let folder = Folder::new(&node.cluster_id, term.id.topic_id, term.generation, term.id.partition);
        let progress = Arc::clone(tier.leaders.progress.lock().entry(term.id).or_default());
        progress.lock().point.since_ms = node.host.clock.uptime_ms();
        let tier = Arc::clone(tier);
        let served = Arc::clone(served);
        let (running, ended) = oneshot::channel();
        let has_work = Arc::clone(&progress.lock().has_work);

        let leader = Leader {
            node: Arc::clone(node),
            tier,
            served,
            term,
            folder,
            first_end: OnceLock::new(),
            stored_end_of_puts: OnceCell::new(),
            copy: Mutex::default(),
            backlog: Mutex::default(),
            trimmed_below: AtomicI64::new(0),
            progress,
            has_work,
            has_manifest: Notify::new(),
        };

        node.scheduler.spawn("tier-leader", Phase::Broker, async move {
            tokio::select! {
                biased;
                _ = ended => {}
                () = leader.apply_retention() => {}
                () = Copier::new(&leader).run() => {}
                () = super::tail_backups::run(&leader) => {}
            }
        });
        running
    }

    /// Returns `None` while the log is offline, or must start from the tier.
    pub(super) fn partition(&self) -> Option<Arc<Partition>> {
        self.served
            .get(self.term.id.topic_id, self.term.id.partition)
            .filter(|led| led.leader_epoch == self.term.leader_epoch)
    }

    /// Returns the end of the records whose commit this leader may not have seen: see [`Offsets::inherited_end`].
    pub(super) fn inherited_end(&self, log: &Log) -> i64 {
        let log_end = log.log_end_offset();
        let first_end = *self.first_end.get_or_init(|| log_end);
        // A full disk can have removed appends since then.
        first_end.min(log_end).max(log.producers_loaded_at())
    }

    pub(super) fn offsets(&self, log: &Log) -> Offsets {
        // Keep this order. A truncation or a move can raise the last stable offset past a marker that is not committed.
        // Only a high watermark from before that moment and an inherited end from after it reveal that.
        let high_watermark = log.high_watermark();
        let last_stable = log.last_stable_offset();
        let inherited_end = self.inherited_end(log);
        Offsets {
            start: log.local_log_start_offset(),
            last_stable,
            high_watermark,
            durable_end: log.durable_end_offset(),
            inherited_end,
        }
    }

    /// Returns `None` before the first commit, and after the term.
    /// Unlike the published pointer, it is never older than the local start.
    pub(super) fn pointer(&self) -> Option<TierPointer> {
        let image = &self.node.quorum.image().image;
        if !self.term.is_current(image) {
            return None;
        }
        image.tiers.pointer(self.term.id.topic_id, self.term.id.partition).cloned()
    }

    pub(super) fn settings(&self, partition: &Partition) -> TopicConfig {
        topic_settings(&self.node.published(), &self.node.config(), &partition.log.id().topic)
    }

    /// Repeats a commit until the controller decides it, because an answer can be lost.
    pub(super) async fn commit(&self, previous: &str, pointer: &TierPointer) -> Result<(), TierError> {
        use ErrorCode::{FencedLeaderEpoch, InvalidRequest, InvalidUpdateVersion, UnknownTopicId};
        let mut failures = 0;
        loop {
            match self.term.commit(&self.node, previous, pointer).await {
                decided
                @ (Ok(()) | Err(FencedLeaderEpoch | InvalidRequest | InvalidUpdateVersion | UnknownTopicId)) => {
                    if previous.is_empty() && !pointer.manifest.is_empty() {
                        self.has_manifest.notify_one();
                    }
                    return decided.map_err(TierError::Commit);
                }
                Err(error) => _ = self.count_failure(&mut failures, &TierError::Commit(error)),
            }
            sleep(self.pause(failures)).await;
        }
    }

    /// Fails if the term has ended. The commit changes nothing.
    pub(super) async fn confirm_term(&self) -> Result<(), TierError> {
        // A controller needs no majority for that answer. If the others have replaced it, it resigns within this time.
        if self.node.is_active_controller() && !self.node.quorum.is_only_voter() {
            let fetch_timeout_ms = self.node.config().get(CONTROLLER_QUORUM_FETCH_TIMEOUT_MS);
            sleep(2 * Duration::from_millis(fetch_timeout_ms.unsigned_abs().into())).await;
        }
        self.commit("", &TierPointer::default()).await
    }

    /// Returns the cause of an error. A former leader must not blame the store for the changes of its successor.
    pub(super) async fn cause_of(&self, error: TierError) -> TierError {
        if error.is_mismatch() { Box::pin(self.confirm_term()).await.err().unwrap_or(error) } else { error }
    }

    /// Returns whether it has reported the error.
    pub(super) fn count_failure(&self, failures: &mut u32, error: &TierError) -> bool {
        *failures = failures.saturating_add(1);
        let is_brief = error.is_brief() && *failures < QUIET_FAILURES;
        // The task outlives its term for a moment, while the log already follows or is deleted.
        let is_fault = !is_brief && self.term.is_current(&self.node.quorum.image().image);
        if is_fault {
            self.tier.report(&self.node, &self.folder, error);
        }
        is_fault
    }

    pub(super) fn pause(&self, failures: u32) -> Duration {
        Duration::from_millis(pause_ms(failures, &self.node.config().tier))
    }
}

/// Runs work on the local log in another thread.
pub(super) async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ExportError> + Send + 'static,
) -> Result<T, TierError> {
    Ok(tasks::spawn_blocking(work).await.unwrap_or(Err(ExportError::Changed))?)
}

impl From<ExportError> for TierError {
    fn from(error: ExportError) -> TierError {
        match error {
            ExportError::Changed | ExportError::Unverified => TierError::Busy(error.to_string()),
            ExportError::Gap(offset) => TierError::Gap(offset),
            ExportError::Storage(_) => TierError::LocalLog(error.to_string()),
        }
    }
}
