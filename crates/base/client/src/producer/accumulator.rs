//! Collects records in batches (pure): one open batch for each partition, and full ones.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use protocol::{ApiError, ErrorCode, TopicPartition};
use tokio::time::Instant;

use super::batch::{Batch, size};
use super::receipt::Receipt;
use super::{ProducerOptions, ProducerRecord, ended};
use crate::error::ClientError;
use crate::partitioner::{Partitioner, Sticky};

/// The result of appending a record.
#[derive(Debug)]
pub(super) enum Appended {
    /// The record is in a batch, or was rejected.
    Taken(Receipt),
    /// The buffer is full.
    BufferFull,
    /// Call [`set_partitions`](Accumulator::set_partitions) for its topic first.
    UnknownTopic,
}

#[derive(Debug)]
pub(super) struct Accumulator {
    options: ProducerOptions,
    topics: Vec<TopicBatches>,
    by_name: HashMap<Arc<str>, usize>,
    /// The topic of the last record, which is usually also that of the next.
    last: usize,
    /// Full batches, in order.
    sealed: Vec<(TopicPartition, Batch)>,
    /// Bytes of all records without a result.
    buffered: usize,
    /// Whether the task knows when the open batches are due.
    is_due_time_known: bool,
    /// Whether a caller waits for buffer memory.
    has_waiting_callers: bool,
    /// Whether the task must be notified.
    must_notify: bool,
    /// Whether the task has stopped.
    is_closed: bool,
}

/// The open batches of a topic.
#[derive(Debug)]
struct TopicBatches {
    name: Arc<str>,
    partitions: i32,
    /// The partitions without a leader.
    offline: BTreeSet<i32>,
    sticky: Sticky,
    open: Vec<Option<Batch>>,
}

impl Accumulator {
    pub(super) fn new(options: ProducerOptions) -> Accumulator {
        Accumulator {
            options,
            topics: Vec::new(),
            by_name: HashMap::new(),
            last: 0,
            sealed: Vec::new(),
            buffered: 0,
            is_due_time_known: false,
            has_waiting_callers: false,
            must_notify: false,
            is_closed: false,
        }
    }

    /// Sets the number of partitions of a topic, and the partitions without a leader.
    pub(super) fn set_partitions(&mut self, topic: &Arc<str>, partitions: i32, offline: BTreeSet<i32>) {
        let next = self.topics.len();
        let at = *self.by_name.entry(topic.clone()).or_insert(next);
        if at == next {
            let name = topic.clone();
            let sticky = Sticky::starting_anywhere();
            self.topics.push(TopicBatches { name, partitions: 0, offline: BTreeSet::new(), sticky, open: Vec::new() });
        }

        let batches = &mut self.topics[at];
        batches.partitions = partitions;
        batches.offline = offline;
        let count = usize::try_from(partitions).unwrap_or(0).max(batches.open.len());
        batches.open.resize_with(count, || None);
    }

    /// Whether the buffer accepts another record.
    pub(super) fn has_memory(&self) -> bool {
        self.buffered < self.options.buffer_bytes || self.is_closed
    }

    /// Adds a record to the open batch of its partition.
    pub(super) fn append(&mut self, record: &ProducerRecord, now: impl FnOnce() -> Instant) -> Appended {
        if self.is_closed {
            return Appended::Taken(Receipt::of_failure(ended()));
        }

        let size = size(record);
        let bytes_max = self.options.request_bytes_max.min(self.options.buffer_bytes);
        if size > bytes_max {
            return Appended::Taken(Receipt::of_failure(too_large(size, bytes_max)));
        }
        if !self.has_memory() {
            if !self.has_waiting_callers {
                self.has_waiting_callers = true;
                self.must_notify = true;
            }
            return Appended::BufferFull;
        }

        let Some(topic) = self.topic(&record.topic) else { return Appended::UnknownTopic };
        let Some(partition) = self.partition(topic, record, size) else {
            let unknown = ClientError::refused(ErrorCode::UnknownTopicOrPartition);
            return Appended::Taken(Receipt::of_failure(unknown));
        };
        Appended::Taken(self.push(topic, partition, record, size, now))
    }

    /// Returns the index of a topic.
    fn topic(&mut self, name: &Arc<str>) -> Option<usize> {
        let is_the_last = self.topics.get(self.last).is_some_and(|topic| topic.name == *name);
        if !is_the_last {
            self.last = *self.by_name.get(name)?;
        }
        Some(self.last)
    }

    /// Chooses the partition of a record. Returns `None` if it names a partition that does not exist.
    fn partition(&mut self, topic: usize, record: &ProducerRecord, size: usize) -> Option<i32> {
        let topic = &mut self.topics[topic];
        let partitioner = self.options.partitioner;
        let named = record.partition.or_else(|| partitioner.partition(record.key.as_deref(), topic.partitions));
        if named.is_some() {
            return named.filter(|partition| (0..topic.partitions).contains(partition));
        }

        // Round robin changes the partition after each record, others after each batch.
        let counted = match partitioner {
            Partitioner::RoundRobin => self.options.batch_bytes,
            _ => size,
        };
        topic.sticky.skip(&topic.offline, topic.partitions);
        let partition = topic.sticky.partition(topic.partitions);
        topic.sticky.count(counted, self.options.batch_bytes);
        (topic.partitions > 0).then_some(partition)
    }

    fn push(
        &mut self,
        topic: usize,
        partition: i32,
        record: &ProducerRecord,
        size: usize,
        now: impl FnOnce() -> Instant,
    ) -> Receipt {
        let TopicBatches { name, open, .. } = &mut self.topics[topic];
        let open = &mut open[partition as usize];
        if let Some(full) = open.take_if(|batch| batch.bytes + size > self.options.batch_bytes) {
            self.sealed.push((TopicPartition::new(name.clone(), partition), full));
            self.must_notify = true;
        }

        let batch = open.get_or_insert_with(|| {
            if !self.is_due_time_known {
                self.is_due_time_known = true;
                self.must_notify = true;
            }
            Batch::open(now(), self.options.compression, self.options.batch_bytes.max(size))
        });

        // The first record also brings the header of its batch into the buffer.
        let before = if batch.count() == 0 { 0 } else { batch.bytes };
        let receipt = batch.push(record);
        self.buffered += batch.bytes - before;
        receipt
    }

    /// Returns whether the task must be notified, and resets the flag.
    pub(super) fn take_notification(&mut self) -> bool {
        std::mem::take(&mut self.must_notify)
    }

    /// Returns the batches to send: all full ones, and those that have lingered if their partition is free.
    /// With `all` it returns every batch.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        all: bool,
        can_send: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<(TopicPartition, Batch)> {
        // If a caller waits for memory, do not linger.
        let linger = if self.has_waiting_callers { Duration::ZERO } else { self.options.linger };
        for topic in &mut self.topics {
            for (partition, open) in (0..).zip(&mut topic.open) {
                let Some(batch) = open else { continue };
                let tp = || TopicPartition::new(topic.name.clone(), partition);
                let is_due = all || (batch.opened + linger <= now && can_send(&tp()));
                if is_due && let Some(batch) = open.take() {
                    self.sealed.push((tp(), batch));
                }
            }
        }
        std::mem::take(&mut self.sealed)
    }

    /// Returns when the next batch of a free partition is due.
    /// New batches notify the task only if this has returned `None`.
    pub(super) fn next_due(&mut self, can_send: impl Fn(&TopicPartition) -> bool) -> Option<Instant> {
        let open = self.topics.iter().flat_map(|topic| {
            let opened = (0..).zip(&topic.open).filter_map(|(partition, open)| Some((partition, open.as_ref()?)));
            opened.filter(|(partition, _)| can_send(&TopicPartition::new(topic.name.clone(), *partition)))
        });
        let due = open.map(|(_, batch)| batch.opened + self.options.linger).min();
        self.is_due_time_known = due.is_some();
        due
    }

    /// Frees the memory of records that have a result.
    pub(super) fn release(&mut self, bytes: usize) {
        self.buffered -= bytes;
        self.has_waiting_callers = false;
    }

    /// Whether there are no batches.
    pub(super) fn is_empty(&self) -> bool {
        self.sealed.is_empty() && self.topics.iter().all(|topic| topic.open.iter().all(Option::is_none))
    }

    /// Rejects new records and fails all collected ones.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.sealed.clear();
        self.topics.clear();
        self.by_name.clear();
    }
}

/// The error for a record that is larger than a request or the buffer may be.
fn too_large(bytes: usize, bytes_max: usize) -> ClientError {
    ClientError::Refused(ApiError::new(
        ErrorCode::MessageTooLarge,
        format!("the record has {bytes} bytes, but the maximum is {bytes_max}"),
    ))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const BATCH_BYTES: usize = 400;

    fn accumulator() -> Accumulator {
        let linger = Duration::from_millis(5);
        let options = ProducerOptions { batch_bytes: BATCH_BYTES, buffer_bytes: 1_000, linger, ..Default::default() };
        let mut accumulator = Accumulator::new(ProducerOptions { request_bytes_max: 600, ..options });
        accumulator.set_partitions(&"t".into(), 2, BTreeSet::new());
        accumulator
    }

    fn record(partition: i32, bytes: usize) -> ProducerRecord {
        let value = Some(Bytes::from(vec![0; bytes]));
        ProducerRecord { topic: "t".into(), partition: Some(partition), value, ..ProducerRecord::default() }
    }

    fn error(appended: &Appended) -> Option<ErrorCode> {
        match appended {
            Appended::Taken(receipt) => receipt.try_result().and_then(|result| result.err()?.code()),
            _ => None,
        }
    }

    /// Returns the partition and the record count of each batch.
    fn record_counts(batches: &[(TopicPartition, Batch)]) -> Vec<(i32, i32)> {
        batches.iter().map(|(tp, batch)| (tp.partition, batch.count())).collect()
    }

    #[test]
    fn a_full_batch_is_due_immediately_and_others_after_linger_ms() {
        let mut accumulator = accumulator();
        let now = Instant::now();
        for _ in 0..5 {
            accumulator.append(&record(1, 100), || now);
        }
        assert_eq!(record_counts(&accumulator.take_due(now, false, |_| true)), [(1, 2), (1, 2)]);
        let due = accumulator.next_due(|_| true).unwrap();
        assert_eq!(due, now + Duration::from_millis(5));
        assert_eq!(record_counts(&accumulator.take_due(due, false, |_| true)), [(1, 1)]);
        assert!(accumulator.is_empty());
    }

    #[test]
    fn a_batch_grows_while_the_previous_one_is_in_flight() {
        let mut accumulator = accumulator();
        let now = Instant::now();
        accumulator.append(&record(0, 1), || now);
        accumulator.append(&record(1, 1), || now);
        let later = now + Duration::from_secs(1);
        assert_eq!(accumulator.next_due(|_| false), None);
        assert_eq!(record_counts(&accumulator.take_due(later, false, |tp| tp.partition == 1)), [(1, 1)]);
        assert_eq!(record_counts(&accumulator.take_due(later, true, |_| false)), [(0, 1)]);
    }

    #[test]
    fn the_task_is_notified_about_full_batches_and_about_the_first_open_one() {
        let mut accumulator = accumulator();
        let now = Instant::now();
        let mut must_notify = |partition, bytes| {
            accumulator.append(&record(partition, bytes), || now);
            accumulator.take_notification()
        };
        assert!(must_notify(0, 10));
        assert!(!must_notify(0, 10), "the task knows this batch");
        assert!(!must_notify(1, 10), "an earlier batch is already known");
        assert!(must_notify(0, 390));
    }

    #[test]
    fn a_full_buffer_accepts_records_after_memory_is_released() {
        let mut accumulator = accumulator();
        let now = Instant::now();
        let mut taken = 0;
        while let Appended::Taken(_) = accumulator.append(&record(0, 300), || now) {
            taken += 1;
        }
        assert!(taken > 2 && !accumulator.has_memory());
        let bytes = accumulator.take_due(now, true, |_| true).iter().map(|(_, batch)| batch.bytes).sum();
        assert!(!accumulator.has_memory(), "batches in flight use memory");
        accumulator.release(bytes);
        assert!(accumulator.has_memory() && accumulator.buffered == 0);
    }

    #[test]
    fn batches_do_not_linger_while_a_caller_waits_for_memory() {
        let mut accumulator = accumulator();
        let now = Instant::now();
        while let Appended::Taken(_) = accumulator.append(&record(0, 300), || now) {}
        accumulator.take_due(now, false, |_| true);
        assert!(accumulator.is_empty(), "the open batch is due");
        accumulator.release(accumulator.buffered);
        accumulator.append(&record(0, 1), || now);
        assert!(accumulator.take_due(now, false, |_| true).is_empty(), "there is free memory again");
    }

    #[test]
    fn a_record_larger_than_the_buffer_is_rejected() {
        let options = ProducerOptions { buffer_bytes: 100, ..Default::default() };
        let refused = Accumulator::new(options).append(&record(0, 101), Instant::now);
        assert_eq!(error(&refused), Some(ErrorCode::MessageTooLarge));
    }

    #[test]
    fn an_invalid_record_is_rejected_immediately() {
        let mut accumulator = accumulator();
        let now = Instant::now();
        let mut append = |record: &ProducerRecord| accumulator.append(record, || now);
        assert_eq!(error(&append(&record(0, 700))), Some(ErrorCode::MessageTooLarge));
        assert_eq!(error(&append(&record(2, 1))), Some(ErrorCode::UnknownTopicOrPartition));
        let elsewhere = ProducerRecord { topic: "u".into(), ..record(0, 1) };
        assert!(matches!(append(&elsewhere), Appended::UnknownTopic));
        accumulator.close();
        let late = accumulator.append(&record(0, 1), || now);
        assert_eq!(error(&late), Some(ErrorCode::UnknownServerError));
    }

    #[test]
    fn the_records_of_a_dropped_batch_get_an_error() {
        let mut accumulator = accumulator();
        let now = Instant::now();
        let appended = accumulator.append(&record(0, 1), || now);
        accumulator.close();
        assert_eq!(error(&appended), Some(ErrorCode::UnknownServerError));
    }
}
