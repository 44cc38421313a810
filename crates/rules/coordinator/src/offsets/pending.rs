//! Offsets that producers have committed in transactions that are still open.
//!
//! Of several commits for a partition, the last one in the log wins, whenever its transaction ends.
//! Compaction keeps the same record.

use crate::transactions::Producer;
use crate::{CommittedOffset, GroupCoordinatorState};

/// The key of an offset's records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetKey {
    pub(crate) group_id: String,
    pub(super) topic: String,
    pub(super) partition: i32,
}

impl OffsetKey {
    pub(crate) fn new(group_id: &str, topic: &str, partition: i32) -> OffsetKey {
        OffsetKey { group_id: group_id.to_owned(), topic: topic.to_owned(), partition }
    }
}

/// An offset that waits for the end of its transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingOffset {
    producer_id: i64,
    /// `None` if a later commit has won. The partition stays unstable until the transaction ends, as in Kafka.
    pub(super) offset: Option<CommittedOffset>,
}

/// All offsets with one key.
#[derive(Clone, Debug, Default)]
pub struct OffsetState {
    committed: Option<CommittedOffset>,
    pending: Vec<PendingOffset>,
}

impl OffsetState {
    /// Commits an offset that follows the first `earlier_count` pending offsets in the log.
    fn commit(&mut self, offset: CommittedOffset, earlier_count: usize) {
        self.committed = Some(offset);
        for pending in self.pending[..earlier_count].iter_mut() {
            pending.offset = None;
        }
    }

    fn add_pending(&mut self, producer_id: i64, offset: CommittedOffset) {
        self.pending.retain(|pending| pending.producer_id != producer_id);
        self.pending.push(PendingOffset { producer_id, offset: Some(offset) });
    }

    fn end_transaction(&mut self, producer_id: i64, is_committed: bool) {
        let Some(at) = self.pending.iter().position(|pending| pending.producer_id == producer_id) else { return };
        let ended = self.pending.remove(at);
        if is_committed && let Some(offset) = ended.offset {
            self.commit(offset, at);
        }
    }
}

impl GroupCoordinatorState {
    /// Visits each offset that the commit of an open transaction would set, with its group, its producer id, its topic
    /// and its partition. The offsets of a partition come in log order.
    pub fn visit_pending_offsets(&self, mut visit: impl FnMut(&str, i64, (&str, i32, &CommittedOffset))) {
        for (group_id, saved) in &self.groups {
            for (topic, partition, all) in saved.pending.iter() {
                for pending in all {
                    if let Some(offset) = &pending.offset {
                        visit(group_id, pending.producer_id, (topic, partition, offset));
                    }
                }
            }
        }
    }

    /// Applies the record of an offset. A tombstone also deletes the pending offsets.
    pub(crate) fn apply_offset(&mut self, key: &OffsetKey, value: Option<CommittedOffset>, producer: Option<Producer>) {
        let mut state = self.offset_state(key);
        match (value, producer) {
            (Some(offset), Some(producer)) => state.add_pending(producer.id, offset),
            (Some(offset), None) => state.commit(offset, state.pending.len()),
            (None, _) => state = OffsetState::default(),
        }
        self.set_offset_state(key, state);
    }

    pub(crate) fn end_transaction(&mut self, producer_id: i64, is_committed: bool) {
        for key in self.keys_of_transaction(producer_id).collect::<Vec<_>>() {
            let mut state = self.offset_state(&key);
            state.end_transaction(producer_id, is_committed);
            self.set_offset_state(&key, state);
        }
    }

    pub(crate) fn keys_of_transaction(&self, producer_id: i64) -> impl Iterator<Item = OffsetKey> {
        let from_first = self.pending_keys.range((producer_id, OffsetKey::new("", "", i32::MIN))..);
        from_first.take_while(move |(id, _)| *id == producer_id).map(|(_, key)| key.clone())
    }

    pub(crate) fn offset_state(&self, key: &OffsetKey) -> OffsetState {
        let Some(saved) = self.group(&key.group_id) else { return OffsetState::default() };
        OffsetState {
            committed: saved.offsets.get(&key.topic, key.partition).cloned(),
            pending: saved.pending.get(&key.topic, key.partition).cloned().unwrap_or_default(),
        }
    }

    pub(crate) fn set_offset_state(&mut self, key: &OffsetKey, OffsetState { committed, pending }: OffsetState) {
        let previous = self.groups.get(&key.group_id).and_then(|saved| saved.pending.get(&key.topic, key.partition));
        for previous in previous.into_iter().flatten() {
            self.pending_keys.remove_mut(&(previous.producer_id, key.clone()));
        }
        for offset in &pending {
            self.pending_keys.insert_mut((offset.producer_id, key.clone()));
        }

        let saved = self.entry(&key.group_id);
        saved.bytes -= saved.offset_bytes_at(key);
        saved.offsets.set(&key.topic, key.partition, committed);
        saved.pending.set(&key.topic, key.partition, Some(pending).filter(|pending| !pending.is_empty()));
        saved.bytes += saved.offset_bytes_at(key);
        self.remove_if_empty(&key.group_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    fn offset(offset: i64) -> Option<CommittedOffset> {
        Some(CommittedOffset {
            offset,
            leader_epoch: -1,
            metadata: String::new(),
            commit_timestamp_ms: 0,
            expire_timestamp_ms: None,
            topic_id: protocol::Uuid::ZERO,
        })
    }

    #[test]
    fn a_clone_copies_no_group_and_keeps_its_offsets_when_a_transaction_commits() {
        let key = OffsetKey::new("g", "t", 0);
        let mut state = GroupCoordinatorState::new(Settings::default());
        state.apply_offset(&key, offset(1), None);
        state.apply_offset(&key, offset(2), Some(Producer::new(7, 0)));

        let clone = state.clone();
        assert!(clone.groups.ptr_eq(&state.groups) && clone.pending_keys.ptr_eq(&state.pending_keys));

        state.end_transaction(7, true);
        assert_eq!(state.offset_state(&key).committed, offset(2));
        assert_eq!(clone.offset_state(&key).committed, offset(1));
        assert_eq!(clone.keys_of_transaction(7).count(), 1);
    }
}
