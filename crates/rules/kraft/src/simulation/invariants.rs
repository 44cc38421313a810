//! The properties that hold in every cluster at all times.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::disk::{LogImage, StoredBatch, digest};

/// A committed batch.
#[derive(Clone, Debug)]
struct Committed {
    batch: StoredBatch,
    /// The epoch of the leader that committed it.
    epoch: i32,
    /// The digest of the log up to this batch.
    digest: u64,
}

/// What the nodes have agreed on so far.
#[derive(Clone, Debug, Default)]
pub struct Invariants {
    leaders: BTreeMap<i32, i32>,
    committed: Vec<Committed>,
}

impl Invariants {
    /// The end of the committed records.
    pub fn end(&self) -> i64 {
        self.committed.last().map_or(0, |last| last.batch.header.end_offset)
    }

    /// A hash of everything that a later check depends on.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.leaders.hash(&mut hasher);
        for committed in &self.committed {
            (committed.epoch, committed.digest).hash(&mut hasher);
        }
        hasher.finish()
    }

    fn digest_at(&self, end_offset: i64) -> Option<u64> {
        let found = self.committed.iter().find(|committed| committed.batch.header.end_offset == end_offset);
        if end_offset == 0 { Some(0) } else { found.map(|committed| committed.digest) }
    }

    /// Checks a node that leads an epoch: it is the only one, and has all records that older leaders committed.
    pub fn check_leader(&mut self, epoch: i32, id: i32, log: &LogImage) {
        let known = self.leaders.get(&epoch).copied();
        assert!(known.is_none_or(|known| known == id), "nodes {known:?} and {id} lead epoch {epoch}");
        if known.is_none() {
            self.leaders.insert(epoch, id);
            let older = self.committed.iter().rev().find(|committed| committed.epoch < epoch);
            let end = older.map_or(0, |committed| committed.batch.header.end_offset);
            assert!(end <= log.end(), "leader {id} of epoch {epoch} lacks committed records up to {end}");
            self.check_prefix(id, log, end);
        }
    }

    /// Checks that a log starts with the committed records up to an offset.
    fn check_prefix(&self, id: i32, log: &LogImage, end_offset: i64) {
        let end_offset = end_offset.max(log.start);
        let expected = self.digest_at(end_offset);
        assert_eq!(
            Some(log.digest_at(end_offset)),
            expected,
            "node {id} has other committed records below {end_offset}"
        );
    }

    /// Checks a node that raises its high watermark: it has the same committed records as all others.
    pub fn commit(&mut self, epoch: i32, id: i32, log: &LogImage, high_watermark: i64) {
        assert!(high_watermark <= log.end(), "node {id} commits records that it does not have");
        let end = self.end();
        let new = log.batches.iter().filter(|batch| batch.header.base_offset >= end);
        for batch in new.take_while(|batch| batch.header.end_offset <= high_watermark) {
            assert_eq!(batch.header.base_offset, self.end(), "a committed record was skipped");
            let before = self.committed.last().map_or(0, |last| last.digest);
            self.committed.push(Committed { batch: batch.clone(), epoch, digest: digest(before, batch.value) });
        }
        self.check_prefix(id, log, high_watermark);
    }
}
