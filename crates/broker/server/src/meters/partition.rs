//! The counters of a partition.

use std::ops::AddAssign;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use protocol::ErrorCode;
use storage::Log;

use super::readers::Sources;

/// The counters of a partition since this broker began to serve it, except those that its log maintains.
#[derive(Default)]
pub(crate) struct PartitionMeter {
    produce_requests: AtomicU64,
    failed_produce: AtomicU64,
    rejected_bytes: AtomicU64,
    fetch_requests: AtomicU64,
    failed_fetch: AtomicU64,
    fetched_bytes: AtomicU64,
    /// The sources of the bytes that were sent. Created at the first fetch with records.
    reads: OnceLock<Box<Sources>>,
}

/// The counts of a partition, or the sum over several partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PartitionCounts {
    pub(crate) records_in: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) rejected_bytes: u64,
    pub(crate) produce_requests: u64,
    pub(crate) failed_produce: u64,
    pub(crate) fetch_requests: u64,
    pub(crate) failed_fetch: u64,
}

impl PartitionMeter {
    /// Counts a batch that a producer sent.
    pub(crate) fn produced(&self) {
        self.produce_requests.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a rejected batch of this many bytes.
    pub(crate) fn produce_failed(&self, error: ErrorCode, bytes: usize) {
        if matches!(error, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) {
            self.rejected_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        if !is_expected_of_produce(error) {
            self.failed_produce.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a fetch that returned this many bytes of records.
    pub(crate) fn fetched(&self, bytes: usize) {
        self.fetch_requests.fetch_add(1, Ordering::Relaxed);
        if bytes > 0 {
            self.fetched_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    /// Counts a failed fetch.
    pub(crate) fn fetch_failed(&self, error: ErrorCode) {
        self.fetch_requests.fetch_add(1, Ordering::Relaxed);
        if !is_expected_of_fetch(error) {
            self.failed_fetch.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the sources of the bytes that were sent.
    pub(crate) fn reads(&self) -> &Sources {
        self.reads.get_or_init(Box::default)
    }

    /// Like `reads`, but returns none if no records were fetched.
    pub(crate) fn reads_so_far(&self) -> Option<&Sources> {
        self.reads.get().map(|reads| &**reads)
    }

    /// Returns all counts, including those that the log maintains.
    pub(crate) fn read(&self, log: &Log) -> PartitionCounts {
        let appended = log.counts();
        let get = |count: &AtomicU64| count.load(Ordering::Relaxed);
        PartitionCounts {
            records_in: appended.records,
            bytes_in: appended.bytes,
            bytes_out: get(&self.fetched_bytes),
            rejected_bytes: get(&self.rejected_bytes),
            produce_requests: get(&self.produce_requests),
            failed_produce: get(&self.failed_produce),
            fetch_requests: get(&self.fetch_requests),
            failed_fetch: get(&self.failed_fetch),
        }
    }
}

impl AddAssign for PartitionCounts {
    fn add_assign(&mut self, other: PartitionCounts) {
        self.records_in += other.records_in;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.rejected_bytes += other.rejected_bytes;
        self.produce_requests += other.produce_requests;
        self.failed_produce += other.failed_produce;
        self.fetch_requests += other.fetch_requests;
        self.failed_fetch += other.failed_fetch;
    }
}

/// Whether Kafka leaves the error out of FailedProduceRequestsPerSec, which counts only failures of the broker.
fn is_expected_of_produce(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::MessageTooLarge
            | ErrorCode::RecordListTooLarge
            | ErrorCode::CorruptMessage
            | ErrorCode::KafkaStorageError
    )
}

/// Whether Kafka leaves the error out of FailedFetchRequestsPerSec.
fn is_expected_of_fetch(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::KafkaStorageError
            | ErrorCode::OffsetOutOfRange
    )
}
