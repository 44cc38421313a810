//! Gives the cleaner the [`LiveKeys`] of each compacted topic that has grown.
//!
//! A broker with a replica of such a topic reads all its partitions from their leaders: after the growth, and again
//! after a start. It follows the new records only until all producers know the new partitions, because no key moves
//! later. While the keys are incomplete, the cleaner keeps the tombstones. If the memory suffices for only some keys,
//! each day has another read, which releases the tombstones of other keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::{ErrorCode, PartitionId, Uuid};
use storage::{Cleaner, LiveKeys, RepairResponse};
use thiserror::Error;

use super::ServedPartitions;
use super::scrub::peer_reads::{self, Wanted};
use crate::node::{Node, Phase};

const PAUSE_MS_MIN: i64 = 100;
/// An election explains a few failed rounds.
const FAILURES_BEFORE_WARNING: u32 = 3;
const PARTIAL_KEYS_LIFETIME_MS: i64 = 24 * 60 * 60 * 1000;

/// Why a round has not reached the end of a partition.
#[derive(Debug, Error)]
enum ScanError {
    #[error("its leader answers {}. Each partition needs a leader that runs this version of Yeoul", .0.name())]
    Leader(ErrorCode),
    #[error("the batch at offset {0} is unreadable. Run `yeoul scrub --bootstrap-server BROKER`")]
    Unreadable(i64),
}

/// The read of a topic.
struct Scan {
    keys: Arc<LiveKeys>,
    /// The next offset, by partition.
    positions: BTreeMap<i32, i64>,
    /// The number of rounds that have failed in a row.
    failures: u32,
}

impl Scan {
    /// Whether the tombstones of other keys should get their turn.
    fn has_had_its_turn(&self, now_ms: i64) -> bool {
        self.keys.is_partial() && (1..now_ms - PARTIAL_KEYS_LIFETIME_MS).contains(&self.keys.complete_ms())
    }
}

struct Scanner {
    node: Arc<Node>,
    served: Arc<ServedPartitions>,
}

/// Starts the task, which runs until the broker stops.
pub(crate) fn start(node: &Arc<Node>, served: &Arc<ServedPartitions>, cleaner: &Arc<Cleaner>) {
    let scanner = Scanner { node: Arc::clone(node), served: Arc::clone(served) };
    node.scheduler.spawn("live-keys", Phase::Broker, scanner.run(Arc::clone(cleaner)));
}

impl Scanner {
    async fn run(self, cleaner: Arc<Cleaner>) {
        let mut scans = BTreeMap::<Uuid, Scan>::new();
        loop {
            let grown = self.grown_topics();
            let now_ms = self.node.host.clock.now_ms();
            scans.retain(|topic_id, scan| grown.contains_key(topic_id) && !scan.has_had_its_turn(now_ms));
            for topic_id in grown.keys() {
                scans.entry(*topic_id).or_insert_with(|| self.new_scan());
            }
            cleaner.set_live_keys(scans.iter().map(|(topic_id, scan)| (*topic_id, Arc::clone(&scan.keys))));

            let budget = self.node.memory.compaction_bytes;
            for (topic_id, settle_ms) in &grown {
                // A topic can use the memory that the others leave, and always its own share.
                let others = scans.iter().filter(|(other, _)| *other != topic_id);
                let used: usize = others.map(|(_, scan)| scan.keys.size_bytes()).sum();
                let bytes_max = budget.saturating_sub(used).max(budget / grown.len());
                if let Some(scan) = scans.get_mut(topic_id)
                    && scan.keys.complete_ms() < *settle_ms
                {
                    self.read_topic(*topic_id, scan, bytes_max).await;
                }
            }

            let pause_ms = self.node.config().log_cleaner.backoff_ms.max(PAUSE_MS_MIN);
            tokio::time::sleep(Duration::from_millis(pause_ms.unsigned_abs())).await;
        }
    }

    /// Returns the topics whose replicas here need their keys, each with the time from which no key moves.
    fn grown_topics(&self) -> BTreeMap<Uuid, i64> {
        let mut grown = BTreeMap::new();
        for partition in self.served.all() {
            let config = partition.log.config();
            if let Some(settle_ms) = config.compaction.keys_settle_ms
                && config.compacted
                && !config.compaction.keeps_tombstones
            {
                grown.insert(partition.topic_id, settle_ms);
            }
        }
        grown
    }

    fn new_scan(&self) -> Scan {
        let mut secret = [0; 16];
        self.node.host.random.fill(&mut secret);
        Scan { keys: Arc::new(LiveKeys::new(&secret)), positions: BTreeMap::new(), failures: 0 }
    }

    /// Reads each partition up to its current end.
    async fn read_topic(&self, topic_id: Uuid, scan: &mut Scan, bytes_max: usize) {
        let began_ms = self.node.host.clock.now_ms();
        let Some(topic) = self.node.published().image.topics.by_id(topic_id).cloned() else { return };

        let leaders = Vec::from_iter(topic.partitions().map(|(number, known)| (number, known.leader)));
        for (partition, leader) in leaders {
            let id = PartitionId::new(topic_id, partition);
            if let Err(reason) = self.read_partition(id, leader, scan, bytes_max).await {
                scan.failures = scan.failures.saturating_add(1);
                if scan.failures == FAILURES_BEFORE_WARNING {
                    tracing::warn!(
                        topic = &*topic.name, partition, %reason,
                        "cannot read the keys of a compacted topic that has grown, so its tombstones stay; retrying"
                    );
                }
                return;
            }
        }

        scan.failures = 0;
        scan.keys.set_complete(began_ms);
    }

    async fn read_partition(
        &self,
        id: PartitionId,
        leader: i32,
        scan: &mut Scan,
        bytes_max: usize,
    ) -> Result<(), ScanError> {
        let end_offset = match self.served.get(id.topic_id, id.partition) {
            Some(led) => led.log.acknowledged_end(),
            None => peer_reads::log_end(&self.node, leader, id).await.map_err(ScanError::Leader)?,
        };

        let position = scan.positions.entry(id.partition).or_default();
        while *position < end_offset {
            if scan.keys.size_bytes() > bytes_max {
                scan.keys.halve();
            }

            let next_offset = match self.read(id, leader, *position).await.map_err(ScanError::Leader)? {
                RepairResponse::Batches(batches) => {
                    let keys = Arc::clone(&scan.keys);
                    let added = tasks::spawn_blocking(move || keys.add(id.partition, &batches)).await;
                    added.ok().and_then(Result::ok)
                }
                // Without a next offset, the log has become shorter. The next round asks for its new end.
                RepairResponse::LacksBelow(i64::MAX) => return Err(ScanError::Leader(ErrorCode::OffsetOutOfRange)),
                RepairResponse::LacksBelow(start_offset) => Some(start_offset),
                RepairResponse::DamagedBelow(_) => None,
            };
            *position = next_offset.filter(|next| *next > *position).ok_or(ScanError::Unreadable(*position))?;
        }
        Ok(())
    }

    async fn read(&self, id: PartitionId, leader: i32, offset: i64) -> Result<RepairResponse, ErrorCode> {
        let Some(led) = self.served.get(id.topic_id, id.partition) else {
            return peer_reads::ask(&self.node, leader, id, Wanted::Offset(offset)).await;
        };

        match tasks::spawn_blocking(move || RepairResponse::read(&led.log, offset)).await {
            Ok(Ok(response)) => Ok(response),
            _ => Err(ErrorCode::KafkaStorageError),
        }
    }
}
