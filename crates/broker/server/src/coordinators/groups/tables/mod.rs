//! Lets compaction wait for the append tables of the lake and for the totals of views, so that they get each version
//! of a key.
//!
//! The lake commits the offsets of its tables to a group, with a [mark](columns::commit_mark). Each broker with a
//! replica of such a topic asks all coordinators for the marked offsets. It stores nothing: after a start, the cleaner
//! waits until the answers have arrived. The runner of a view needs no mark, because its group has a known name.

mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use diagnostics::{AwaitedTable, is_nearly_full};
use host::threads::Mutex;
use protocol::messages::{ReadTableOffsetsRequest, ReadTableOffsetsResponse, TierGroup};
use protocol::{ErrorCode, PartitionId};
use storage::files::TopicIdPartition;
use storage::{Log, LogDir};
use tracing::warn;

use self::rules::{Hold, Progress};
use super::{Groups, backup};
use crate::node::internal_topics::CONSUMER_OFFSETS;
use crate::node::{Node, Phase, long_work};
use crate::partitions::ServedPartitions;

const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE_MS_MIN: i64 = 1000;
/// Fewer failures in a row are usual after a start, and while a coordinator moves.
const FAILURES_FOR_WARNING: u64 = 5;

/// What this broker knows about the tables of its compacted topics.
pub(crate) struct TableProgress {
    node: Arc<Node>,
    groups: Arc<Groups>,
    /// `None` until all coordinators have answered. Older offsets only delay compaction, so a failure keeps them.
    progress: Mutex<Option<Progress>>,
    /// The partitions whose compaction waits, each with the uptime at which that began.
    held: Mutex<BTreeMap<PartitionId, i64>>,
}

impl TableProgress {
    pub(crate) fn new(node: &Arc<Node>, groups: &Arc<Groups>) -> TableProgress {
        let node = Arc::clone(node);
        TableProgress { node, groups: Arc::clone(groups), progress: Mutex::default(), held: Mutex::default() }
    }

    /// Starts the task, which runs until the broker stops.
    pub(crate) fn start(self: &Arc<Self>, served: &Arc<ServedPartitions>) {
        self.node.scheduler.spawn("table-progress", Phase::Broker, Arc::clone(self).run(Arc::clone(served)));
    }

    async fn run(self: Arc<Self>, served: Arc<ServedPartitions>) {
        let mut failures = 0;
        loop {
            let mut pause_ms = self.node.config().log_cleaner.backoff_ms;
            let answer = if self.has_tables(&served) { self.ask_coordinators().await.map(Some) } else { Ok(None) };
            match answer {
                Ok(progress) => {
                    *self.progress.lock() = progress;
                    failures = 0;
                }
                Err((coordinator, error)) => {
                    pause_ms = PAUSE_MS_MIN;
                    failures += 1;
                    if failures == FAILURES_FOR_WARNING {
                        warn!(
                            coordinator,
                            ?error,
                            "the compaction of topics with a table waits until each group coordinator answers. \
                             Start the missing brokers, and upgrade those with an older version"
                        );
                    }
                }
            }

            tokio::time::sleep(Duration::from_millis(pause_ms.max(PAUSE_MS_MIN).unsigned_abs())).await;
        }
    }

    fn has_tables(&self, served: &ServedPartitions) -> bool {
        let published = self.node.published();
        let mut compacted = served.all().into_iter().filter(|it| it.log.config().compacted);
        compacted.any(|it| rules::needs_offsets(&published.image, &it.log.id().topic))
    }

    /// An error has the id of the coordinator, which is -1 for a partition without a leader.
    async fn ask_coordinators(&self) -> Result<Progress, (i32, ErrorCode)> {
        let published = self.node.published();
        let mut by_leader = BTreeMap::<i32, Vec<i32>>::new();
        for (number, known) in published.image.topics.by_name(CONSUMER_OFFSETS).iter().flat_map(|it| it.partitions()) {
            by_leader.entry(known.leader).or_default().push(number);
        }

        let mut groups = Vec::new();
        for (leader, partitions) in by_leader {
            let request = ReadTableOffsetsRequest { sender: self.node.proof(), partitions };
            let answer = if leader == self.node.id {
                self.answer(request)
            } else {
                self.node.ask_node(leader, &request, TIMEOUT).await
            };
            groups.extend(answer.map_err(|error| (leader, error))?.groups);
        }
        Ok(Progress::new(&published.image, groups))
    }

    /// Returns the offsets of tables in partitions of `__consumer_offsets`.
    pub(crate) fn answer(&self, request: ReadTableOffsetsRequest) -> Result<ReadTableOffsetsResponse, ErrorCode> {
        let led = self.groups.partitions_led();
        let mut states = Vec::new();
        for number in request.partitions {
            if !led.contains(&number) {
                return Err(ErrorCode::NotCoordinator);
            }
            let state = self.groups.peek(number, |state, _| Some(state.clone()));
            states.extend(state.ok_or(ErrorCode::CoordinatorLoadInProgress)?);
        }

        let mut answer = ReadTableOffsetsResponse::default();
        long_work::run_blocking(|| {
            for (group_id, offsets) in states.iter().flat_map(|state| state.committed_offsets()) {
                let of_tables = offsets.iter().filter(|(_, _, it)| rules::is_of_table(group_id, &it.metadata));
                let offsets = Vec::from_iter(of_tables.map(backup::copy));
                if !offsets.is_empty() {
                    answer.groups.push(TierGroup { group_id: group_id.to_owned(), offsets });
                }
            }
        });
        Ok(answer)
    }

    /// The published image can be older than the settings of a log.
    fn hold(&self, id: PartitionId) -> Option<Hold> {
        rules::hold(&self.node.quorum.image().image, self.progress.lock().as_ref(), id)
    }

    /// Returns the tables that hold back the compaction of a replica on this broker.
    pub(crate) fn awaited(&self) -> Vec<AwaitedTable> {
        let uptime_ms = self.node.host.clock.uptime_ms();
        let published = self.node.published();
        let mut held = Vec::from_iter(self.held.lock().clone());
        held.sort_by_key(|(id, since_ms)| (id.topic_id, *since_ms));
        held.dedup_by_key(|(id, _)| id.topic_id);

        let table = |(id, since_ms): (PartitionId, i64)| {
            let topic = Arc::clone(&published.image.topics.by_id(id.topic_id)?.name);
            Some(AwaitedTable { topic, group: self.hold(id)?.group, waited_ms: uptime_ms - since_ms })
        };
        held.into_iter().filter_map(table).collect()
    }
}

impl storage::Tables for TableProgress {
    fn unread_from(&self, dir: &LogDir, log: &Log) -> Option<i64> {
        let hold = self.hold(PartitionId::new(log.id().topic_id, log.id().partition))?;

        // A cleaning writes a new segment before it frees any, so the wait must end while that fits.
        let needed_bytes = 2 * log.size_bytes().min(log.config().segment_bytes.into());
        let lacks_room = dir.space().is_ok_and(|space| {
            space.usable_bytes < needed_bytes || is_nearly_full(space.total_bytes, space.usable_bytes)
        });
        if lacks_room { None } else { Some(hold.offset) }
    }

    fn note_held(&self, logs: Vec<TopicIdPartition>) {
        let uptime_ms = self.node.host.clock.uptime_ms();
        let mut held = self.held.lock();
        let ids = logs.iter().map(|log| PartitionId::new(log.topic_id, log.partition));
        *held = ids.map(|id| (id, held.get(&id).copied().unwrap_or(uptime_ms))).collect();
    }
}
