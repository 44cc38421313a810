//! Parking for consumers without a session, such as librdkafka. Each of their requests names all partitions.
//!
//! The broker keeps the checked partitions of a connection, and watches their logs. It parks a partition if the
//! consumer is at its end. Each response has the current offsets of a parked partition, which need no lookup, no lock
//! and no allocation.

use std::sync::Arc;

use indexmap::IndexMap;
use protocol::Records;
use protocol::messages::FetchRequest;
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use storage::{Log, ReadLimit, Watch};

use super::parking::IDLE_RESPONSES;
use super::{
    Changes, FINAL_EPOCH, FetchSessions, Lease, PARTITION_OVERHEAD_BYTES, PartitionKey, RequestedPartition,
    SESSION_BYTES, Slot, follower_id, requested, topic_key,
};
use crate::partitions::Partition;

/// Connections get memory only while less than this fraction of the table is in use. Sessions need it more.
const TABLE_SHARE: usize = 4;

/// The checks of a partition hold until one of these facts changes.
#[derive(Default, PartialEq)]
pub(crate) struct Conditions {
    pub(crate) acl_fingerprint: u128,
    pub(crate) served_generation: u64,
    pub(crate) version: i16,
    pub(crate) rack: String,
}

/// The partitions that a connection fetches.
#[derive(Default)]
pub(crate) struct Sessionless {
    conditions: Conditions,
    entries: IndexMap<PartitionKey, Entry>,
    /// The indexes of the entries, in the order of the request.
    order: Vec<usize>,
    /// Rises with each request.
    round: u64,
    lease: Option<Lease>,
    pub(crate) changes: Changes,
}

struct Entry {
    requested: RequestedPartition,
    /// The last round that named the partition.
    round: u64,
    checked: Option<Checked>,
    answer: Answer,
}

enum Answer {
    /// The fetch has not looked at the partition yet.
    Open,
    Parked {
        high_watermark: i64,
        last_stable_offset: i64,
        log_start_offset: i64,
    },
    Unparked,
    Read(Box<PartitionData>),
}

/// A partition that the connection has read without an error.
struct Checked {
    partition: Arc<Partition>,
    /// The log of the partition. The copy saves a cache miss.
    log: Arc<Log>,
    tier_start: Option<i64>,
    _watch: Watch,
}

impl Checked {
    fn is_readable(&self) -> bool {
        !self.log.is_deleted() && self.partition.check_readable().is_ok()
    }
}

impl Entry {
    /// Returns `None` if the fetch must read the partition.
    fn parked(&self, up_to: ReadLimit) -> Option<Answer> {
        let Checked { log, tier_start, .. } = self.checked.as_ref()?;
        let high_watermark = log.high_watermark();
        let local_start = log.local_log_start_offset();
        let last_stable_offset = log.last_stable_offset().min(high_watermark);
        let end = if up_to == ReadLimit::LastStable { last_stable_offset } else { high_watermark };
        let log_start_offset = tier_start.unwrap_or(local_start);
        let is_at_end = self.requested.fetch_offset == end && local_start.max(log_start_offset) <= end;
        let needs_check = self.requested.last_fetched_epoch >= 0 || self.requested.awaits(high_watermark);
        (is_at_end && !needs_check).then_some(Answer::Parked { high_watermark, last_stable_offset, log_start_offset })
    }
}

impl FetchSessions {
    /// Takes the partitions of a connection for a request. Returns `None` if the request must use
    /// [`begin`](FetchSessions::begin).
    pub(crate) fn take_sessionless(
        &self,
        request: &FetchRequest,
        slot: &Slot,
        conditions: impl FnOnce() -> Conditions,
    ) -> Option<Box<Sessionless>> {
        // The requests of the console have no connection.
        let is_consumer = follower_id(request).is_none() && slot.connection_id != u64::MAX;
        if !is_consumer || (request.session_id, request.session_epoch) != (0, FINAL_EPOCH) {
            return None;
        }

        let mut known = self.sessionless.lock().remove(&slot.connection_id).unwrap_or_default();
        if known.round < IDLE_RESPONSES.into() {
            known.round += 1;
            self.keep_sessionless(slot.connection_id, known);
            return None;
        }

        let conditions = conditions();
        known.forget_outdated_checks(&conditions);
        known.conditions = conditions;
        let lease = known.lease.get_or_insert_with(|| self.table.lease());
        if !self.try_lease(lease, request, slot) || !known.update(request) {
            return None;
        }
        Some(known)
    }

    fn try_lease(&self, lease: &mut Lease, request: &FetchRequest, slot: &Slot) -> bool {
        let entry_bytes = size_of::<(PartitionKey, Entry)>() + PARTITION_OVERHEAD_BYTES;
        let of_topics = request.topics.iter().map(|topic| topic.partitions.len() * (entry_bytes + topic.topic.len()));
        let bytes = SESSION_BYTES + request.rack_id.len() + of_topics.sum::<usize>();
        let free = || (self.table.limit().bytes_max / TABLE_SHARE).saturating_sub(self.table.ledger.lock().bytes());
        let has_room = bytes <= lease.bytes() || bytes - lease.bytes() <= free().min(self.table.room(&slot.holder));
        lease.resize(if has_room { bytes } else { 0 }, Some(&slot.holder));
        has_room
    }

    pub(crate) fn keep_sessionless(&self, connection_id: u64, known: Box<Sessionless>) {
        self.sessionless.lock().insert(connection_id, known);
    }

    pub(crate) fn disconnect(&self, connection_id: u64) {
        let _dropped_without_lock = self.sessionless.lock().remove(&connection_id);
    }
}

impl Sessionless {
    /// Returns whether the checks still hold. Otherwise it forgets them.
    pub(crate) fn forget_outdated_checks(&mut self, conditions: &Conditions) -> bool {
        let holds = self.conditions == *conditions;
        if !holds {
            for entry in self.entries.values_mut() {
                entry.checked = None;
            }
        }
        holds
    }

    /// Applies a request. Returns false if it has no partition, or repeats one.
    fn update(&mut self, request: &FetchRequest) -> bool {
        self.round += 1;
        self.order.clear();
        for topic in &request.topics {
            let mut key = (topic_key(self.conditions.version, &topic.topic, topic.topic_id), 0);
            for partition in &topic.partitions {
                key.1 = partition.partition;
                if !self.add(&key, requested(partition)) {
                    return false;
                }
            }
        }

        if self.entries.len() > self.order.len() {
            self.entries.retain(|_, entry| entry.round == self.round);
            self.entries.shrink_to_fit();
            self.order.shrink_to_fit();
            return self.update(request);
        }
        !self.order.is_empty()
    }

    fn add(&mut self, key: &PartitionKey, requested: RequestedPartition) -> bool {
        // Most clients keep their order or rotate it, so the search needs no hash.
        let next = self.order.last().map_or(0, |last| last + 1);
        let is_next = self.entries.get_index(next).is_some_and(|(known, _)| known == key);
        let index = if is_next { Some(next) } else { self.entries.get_index_of(key) };

        let new = || Entry { requested, round: 0, checked: None, answer: Answer::Open };
        let index = index.unwrap_or_else(|| self.entries.insert_full(key.clone(), new()).0);
        self.order.push(index);
        let entry = &mut self.entries[index];

        if entry.requested.current_leader_epoch != requested.current_leader_epoch {
            entry.checked = None;
        }
        entry.requested = requested;
        entry.answer = Answer::Open;
        std::mem::replace(&mut entry.round, self.round) != self.round
    }

    /// Returns the further partitions that the fetch must read, and notes the offsets of the others. Unless
    /// `looks_at_all` is set, it looks only at the logs that have reported a change.
    /// The report comes a moment after the change.
    pub(crate) fn unpark(&mut self, up_to: ReadLimit, looks_at_all: bool) -> Vec<(PartitionKey, RequestedPartition)> {
        // Take the reports before reading the offsets, so that each later change wakes the fetch.
        let reported = Vec::from_iter(self.changes.take().keys().filter_map(|key| self.entries.get_index_of(key)));
        for index in &reported {
            let entry = &mut self.entries[*index];
            // A fetch that waits for many bytes must not wake up for each append.
            entry.checked.take_if(|checked| matches!(entry.answer, Answer::Unparked) || !checked.is_readable());
        }

        let mut unparked = Vec::new();
        for index in if looks_at_all { &self.order } else { &reported } {
            if let Some((key, entry)) = self.entries.get_index_mut(*index)
                && !matches!(entry.answer, Answer::Unparked)
            {
                entry.answer = entry.parked(up_to).unwrap_or_else(|| {
                    unparked.push((key.clone(), entry.requested));
                    Answer::Unparked
                });
            }
        }
        unparked
    }

    /// Notes the result of a partition that the fetch has read.
    pub(crate) fn note(&mut self, key: &PartitionKey, partition: Option<&Arc<Partition>>, data: PartitionData) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        let watch = |partition: &Arc<Partition>| {
            let key = key.clone();
            let changes = Arc::clone(&self.changes);
            let log = Arc::clone(&partition.log);
            let _watch = log.watch(Arc::new(move || changes.put(key.clone(), ())));
            let tier_start = partition.tier().map(|tier| tier.pointer.start);
            Some(Checked { partition: Arc::clone(partition), log, tier_start, _watch }).filter(Checked::is_readable)
        };

        let is_served_here = data.error_code == 0 && data.preferred_read_replica < 0;
        entry.checked = match partition {
            Some(partition) if is_served_here => entry.checked.take().or_else(|| watch(partition)),
            _ => None,
        };
        entry.answer = Answer::Read(Box::new(data));
    }

    /// Returns all partitions in the order of the request.
    pub(crate) fn take_responses(&mut self, up_to: ReadLimit) -> Vec<FetchableTopicResponse> {
        let keys = self.entries.keys();
        let topics = self.order.chunk_by(|a, b| keys[*a].0 == keys[*b].0);
        let topics = Vec::from_iter(topics.map(|indexes| (keys[indexes[0]].0.response(), indexes)));

        let mut data = |index: &usize| match std::mem::replace(&mut self.entries[*index].answer, Answer::Open) {
            Answer::Parked { high_watermark, last_stable_offset, log_start_offset } => PartitionData {
                partition_index: self.entries.keys()[*index].1,
                high_watermark,
                last_stable_offset,
                log_start_offset,
                aborted_transactions: (up_to == ReadLimit::LastStable).then(Vec::new),
                records: Records::Chunks(Vec::new()),
                ..Default::default()
            },
            Answer::Read(data) => *data,
            Answer::Open | Answer::Unparked => unreachable!("the fetch reads each partition that is not parked"),
        };

        let with_data = |(topic, indexes): (_, &[usize])| FetchableTopicResponse {
            partitions: indexes.iter().map(&mut data).collect(),
            ..topic
        };
        topics.into_iter().map(with_data).collect()
    }
}
