//! The properties of transactions. The message of each assertion starts with the name of its property.
//!
//! | name | property |
//! |---|---|
//! | `clean_read` | Consumers read no record and no offset of an open or aborted transaction, and no outdated offset |
//! | `atomic` | All records and offsets of a transaction have the outcome that its producer has learned |
//! | `fenced` | An old epoch never appends after a newer one |
//! | `ends` | After the faults stop, each transaction ends and each request gets a reply |
//! | `durable_reply` | Replies and markers depend only on committed records |
//! | `replay` | The state of a coordinator equals its replayed log, compacted or not |

use std::collections::{BTreeMap, BTreeSet};

use coordinator::transactions::{Marker, Phase, Record};
use coordinator_runtime::Runtime;

use crate::transactions::client::{Attempt, TRANSACTIONAL_IDS};
use crate::transactions::cluster::Cluster;
use crate::transactions::faults::Fault;
use crate::transactions::log::{Batch, Log};
use crate::transactions::network::{Answer, OFFSETS, STATE, fetch_offset};
use crate::transactions::shell::{State, replay};

pub fn check_marker_is_durable(marker: &Marker, log: &Log) {
    let phase = if marker.committed { Phase::PrepareCommit } else { Phase::PrepareAbort };
    let records = log.below(log.high_watermark).iter().rev().flat_map(Batch::records);
    let mut stored = records.filter_map(|record| Record::decode(&record.key?, record.value.as_ref()).unwrap()?.value);
    assert!(
        stored.any(|stored| (stored.producer, stored.phase) == (marker.producer, phase)),
        "durable_reply: {marker:?}"
    );
}

/// Returns the offset of the last selected transaction of a transactional id, or -1.
pub fn last_offset(history: &[Attempt], owner: usize, is_selected: impl Fn(usize) -> bool) -> i64 {
    let has_offset =
        |at: &usize| history[*at].owner == owner && history[*at].logs.contains(&OFFSETS) && is_selected(*at);
    (0..history.len()).rfind(has_offset).map_or(-1, |at| at as i64)
}

impl Cluster {
    pub fn check_clean_read(&self) {
        for log in &self.logs[..OFFSETS] {
            let end = if self.has(Fault::ReadsToHighWatermark) { log.high_watermark } else { log.last_stable_offset() };
            for Batch { header, .. } in log.read_committed(end) {
                let later = &log.below(log.high_watermark)[header.base_offset as usize..];
                let marker = later
                    .iter()
                    .filter(|batch| batch.header.producer_id == header.producer_id)
                    .find_map(|batch| batch.marker);
                assert!(marker.is_some_and(|marker| marker.committed), "clean_read: {header:?}");
            }
        }
    }

    /// Returns the committed transactions.
    pub fn check_atomic(&mut self, history: &[Attempt]) -> BTreeSet<usize> {
        let mut visible: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (index, log) in self.logs[..OFFSETS].iter_mut().enumerate() {
            for batch in log.read_committed(i64::MAX) {
                visible.entry(batch.header.max_timestamp as usize).or_default().push(index);
            }
        }
        for (at, attempt) in history.iter().enumerate() {
            let mut written: Vec<_> = attempt.logs.iter().copied().filter(|log| *log != OFFSETS).collect();
            written.sort_unstable();
            match visible.get(&at) {
                Some(logs) => {
                    assert!(attempt.is_commit_requested && *logs == written, "atomic: {attempt:?} is in {logs:?}")
                }
                None => assert!(!attempt.is_commit_acknowledged, "atomic: {attempt:?} is lost"),
            }
        }
        for owner in 0..TRANSACTIONAL_IDS.len() {
            let expected = last_offset(history, owner, |at| visible.contains_key(&at));
            let answer = self.ask(fetch_offset(owner as i32, true));
            assert!(
                matches!(answer, Answer::Offset(offset) if offset == expected),
                "atomic: {answer:?} is not {expected}"
            );
        }
        visible.into_keys().collect()
    }

    pub fn check_fenced(&self) {
        for log in &self.logs[..STATE] {
            let mut epochs = BTreeMap::new();
            for Batch { header, .. } in &log.batches {
                let previous = epochs.insert(header.producer_id, header.producer_epoch);
                assert!(previous <= Some(header.producer_epoch), "fenced: {header:?}");
            }
        }
    }

    pub fn check_ended(&self) {
        let transactions = self.transactions.runtime.state().transactions();
        assert!(transactions.values().all(|transaction| transaction.phase.is_idle()), "ends: {transactions:?}");
        assert!(self.logs.iter().all(|log| log.last_stable_offset() == log.end_offset()), "ends: a transaction hangs");
        assert!(self.transactions.waiting.is_empty() && self.groups.waiting.is_empty(), "ends: a request waits");
    }

    pub fn check_replay(&self) {
        self.check_replay_of(self.transactions.runtime.state(), &self.logs[STATE]);
        self.check_replay_of(self.groups.runtime.state(), &self.logs[OFFSETS]);
    }

    fn check_replay_of<S: State>(&self, state: &S, log: &Log) {
        let mut compacted = log.compacted();
        compacted.retain(|batch| batch.marker.is_none() || !self.has(Fault::CompactsMarkers));
        for batches in [log.batches.iter().collect(), compacted] {
            let mut runtime = Runtime::new(state.emptied());
            replay(&mut runtime, batches);
            assert!(runtime.state() == state, "replay: {:?} differs from {state:?}", runtime.state());
        }
    }
}
