//! Stores and loads the index of a topic with puts, so that a start need not read its whole history.

use std::sync::Arc;

use futures::future::join_all;
use lookup::{Ends, Index};
use storage::{KeySnapshot, Log, LogDir};

use super::replica_index::{ReplicaIndex, Source};
use super::{IndexedTopic, Lookups};
use crate::log_dirs::directories::Directories;

/// A start after a crash reads about this many records, or one for each slot of a larger index.
const RECORDS_MIN: i64 = 1 << 20;
const SLOT_BYTES: usize = 16;

/// What an index knows of its snapshot.
#[derive(Clone, Copy, Default)]
pub(super) enum SnapshotState {
    #[default]
    Unknown,
    /// The index looks for it when the high watermark has reached this offset. After a start, that can take a moment.
    Awaited(i64),
    /// The last one that was loaded or tried has this end, and follows these erasures.
    Known { end_offset: i64, erasures: u128 },
}

impl ReplicaIndex {
    /// Continues from the snapshot, if that is further than this index. Returns whether the hashes have changed.
    /// Blocks on the disk.
    pub(super) fn load_snapshot(&mut self, source: &mut Source<'_>) -> bool {
        let log = &source.partition.log;
        let high_watermark = log.high_watermark();
        let is_due = match self.snapshot {
            SnapshotState::Unknown => source.partition.has_puts,
            SnapshotState::Awaited(end_offset) => high_watermark >= end_offset,
            SnapshotState::Known { .. } => false,
        };
        if !is_due {
            return false;
        }

        // These erasures are at most those of the snapshot, so the index notices each later one.
        let erased = log.erased();
        self.snapshot = SnapshotState::Known { end_offset: 0, erasures: 0 };
        let Some(stored) = source.partition.log_dir.load_key_snapshot(log) else { return false };
        let KeySnapshot { end_offset, erasures, last_epoch, .. } = stored;
        if high_watermark < end_offset {
            self.snapshot = SnapshotState::Awaited(end_offset);
            return false;
        }
        let Some((index, secret)) = Index::decode(&stored.index).filter(|_| self.index.offset_range().end < end_offset)
        else {
            return false;
        };

        *self = ReplicaIndex::default();
        self.ends = Ends { start: index.offset_range().start, stable: end_offset, high_watermark: end_offset };
        self.index = index;
        self.last_epoch = Some(last_epoch);
        self.erased = erased;
        self.snapshot = SnapshotState::Known { end_offset, erasures };
        source.keys.secret = secret;

        // An evicted index stores no smaller snapshot, so the expired ids must leave before the budget counts them.
        self.age_ledger(source.partition, source.lookups.node.host.clock.now_ms());
        while self.index.has_dead_keys() {
            self.index.drop_dead_keys();
        }
        true
    }

    /// Whether the log has grown much, or an erasure has deleted the snapshot.
    pub(super) fn is_snapshot_due(&self) -> bool {
        let records_max = RECORDS_MIN.max((self.index.bytes() / SLOT_BYTES) as i64);
        let SnapshotState::Known { end_offset, erasures } = self.snapshot else { return false };
        self.is_worth_storing()
            && (self.index.offset_range().end - end_offset >= records_max || erasures != self.erasures())
    }

    fn is_worth_storing(&self) -> bool {
        self.index.has_puts && self.index.is_loaded() && !self.precedes_erasure
    }

    fn erasures(&self) -> u128 {
        self.erased.as_ref().map_or(0, |erased| erased.digest)
    }

    /// Copies the index. A failure to store it is repeated only when the next snapshot is due.
    pub(super) fn take_snapshot(&mut self, log: &Log, secret: [u8; 16]) -> Option<KeySnapshot> {
        let end_offset = self.index.offset_range().end;
        let last_epoch = log.listed_epoch(end_offset - 1)?;
        // The epoch comes first, because this check shows that no truncation has changed it.
        if !self.is_worth_storing() || !self.describes(log) {
            return None;
        }

        let index = self.index.encode(secret)?.into();
        let erasures = self.erasures();
        self.snapshot = SnapshotState::Known { end_offset, erasures };
        Some(KeySnapshot { erasures, end_offset, last_epoch, index })
    }
}

/// Stores the snapshot of a topic, if it has puts. Its rounds wait only for the copy in memory.
pub(super) async fn store(topic: &IndexedTopic, log_dir: Arc<LogDir>, log: Arc<Log>) {
    let mut indexes = Arc::clone(&topic.indexes).lock_owned().await;
    let stored = tasks::spawn_blocking(move || {
        let snapshot = indexes.take_snapshot(&log);
        drop(indexes);
        snapshot.map_or(Ok(()), |snapshot| log_dir.store_key_snapshot(&log, &snapshot))
    });
    if let Ok(Err(error)) = stored.await {
        tracing::info!(topic = &*topic.name, %error, "the index has no new snapshot, so a start reads more of the log");
    }
}

/// Stores the snapshots of all topics. Call it after their jobs have ended, and before the logs close.
///
/// It asks the directories, because a stop can leave a partition without a leader, and its replicas without a role.
pub(crate) async fn store_snapshots(lookups: &Lookups, directories: &Directories) {
    let topics = lookups.topics.lock().clone();
    let mut stores = Vec::new();
    for opened in directories.online() {
        for log in opened.dir.logs() {
            if log.id().partition == 0
                && let Some(topic) = topics.get(&log.id().topic_id)
            {
                stores.push(store(topic, Arc::clone(&opened.dir), log));
            }
        }
    }
    join_all(stores).await;
}
