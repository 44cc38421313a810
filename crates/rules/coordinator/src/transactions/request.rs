//! The inputs and outputs of the transaction coordinator.

use std::sync::Arc;

use protocol::messages::{describe_transactions_response, list_transactions_response};
use protocol::{ErrorCode, TopicPartition};

use super::{ListFilter, Marker, Partitions, Producer};

/// A request for one transactional id, or for all ids of the partition. Each request can also get [`Reply::Failed`].
#[derive(Clone, Debug)]
pub enum Request {
    /// A request of a producer, or of a partition leader for a producer.
    Producer(ProducerRequest),
    /// DescribeTransactions for this transactional id. Returns [`Reply::Described`].
    Describe(Arc<str>),
    /// ListTransactions. Returns [`Reply::Listed`].
    List(Arc<ListFilter>),
    /// The outcome of [`Message::WriteMarker`] for some of its partitions. Pass the `Arc` of the message, because its
    /// address identifies the attempt. Returns [`Reply::Done`].
    MarkerOutcome(Arc<Marker>, Vec<(TopicPartition, ErrorCode)>),
    /// The outcome of [`Message::AllocateProducerId`]: the transactional id, and a producer id that was never used.
    /// Returns [`Reply::Done`].
    ProducerIdAllocated(Arc<str>, i64),
}

/// A request that names a producer.
#[derive(Clone, Debug)]
pub struct ProducerRequest {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer; [`Producer::NONE`] in the first InitProducerId of a client.
    pub producer: Producer,
    /// The version of the action's API.
    pub version: i16,
    /// The API with its other fields.
    pub action: Action,
}

/// The API of a [`ProducerRequest`].
#[derive(Clone, Debug)]
pub enum Action {
    /// InitProducerId. Returns [`Reply::Producer`].
    Init {
        /// The timeout of the producer's transactions.
        timeout_ms: i32,
        /// Requests two-phase commit (KIP-939).
        enable_two_phase_commit: bool,
        /// Requests that the ongoing transaction stays open (KIP-939).
        keep_prepared: bool,
    },
    /// AddPartitionsToTxn. Returns [`Reply::Done`].
    AddPartitions {
        /// The partitions. The broker checks that they exist.
        partitions: Partitions,
        /// Whether the request can wait for the previous transaction.
        /// False if that would delay other transactions in the same message.
        may_wait: bool,
    },
    /// AddPartitionsToTxn with `verify_only`. Returns [`Reply::Done`] or [`Reply::Unverified`].
    VerifyPartitions(Partitions),
    /// AddOffsetsToTxn, with the group's partition of `__consumer_offsets`. Returns [`Reply::Done`].
    AddOffsets(TopicPartition),
    /// EndTxn. Returns [`Reply::Producer`].
    End {
        /// True for a commit, false for an abort.
        committed: bool,
    },
}

impl ProducerRequest {
    /// Whether the request uses transaction version 2. In that version, only brokers add partitions.
    pub(super) fn is_v2(&self) -> bool {
        matches!((&self.action, self.version), (Action::AddPartitions { .. }, 4..) | (Action::End { .. }, 5..))
    }

    /// A verification never waits, because it can only fail after the transaction has ended.
    pub(super) fn may_wait(&self) -> bool {
        !matches!(self.action, Action::AddPartitions { may_wait: false, .. } | Action::VerifyPartitions(_))
    }

    /// Returns the error for a fenced producer that this version knows (KIP-588).
    pub(super) fn fenced_error(&self) -> ErrorCode {
        let known_from = if matches!(self.action, Action::Init { .. }) { 4 } else { 2 };
        if self.version >= known_from { ErrorCode::ProducerFenced } else { ErrorCode::InvalidProducerEpoch }
    }
}

/// The reply to a [`Request`].
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The request has succeeded.
    Done,
    /// The id and epoch for the producer's next transaction.
    Producer(Producer),
    /// These partitions are not in the transaction, and get `TRANSACTION_ABORTABLE`. The other partitions are verified.
    Unverified(Partitions),
    /// The state of a transactional id.
    Described(describe_transactions_response::TransactionState),
    /// The transactional ids that pass the filter.
    Listed(Vec<list_transactions_response::TransactionState>),
    /// The request has failed.
    Failed(ErrorCode),
}

/// A task for the broker.
#[derive(Clone, Debug)]
pub enum Message {
    /// Send the marker to the leaders of these partitions. Report each partition with [`Request::MarkerOutcome`], also
    /// after a network error or without a leader. Report success for a deleted topic.
    /// The coordinator retries the failed partitions.
    WriteMarker(Arc<Marker>, Partitions),
    /// Get a producer id for this transactional id, and report it with [`Request::ProducerIdAllocated`].
    /// A failure needs no report.
    AllocateProducerId(Arc<str>),
    /// Log an incident of this transactional id.
    Log(Arc<str>, Incident),
}

/// An event whose cause an operator cannot learn from the producer's error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incident {
    /// The coordinator has aborted a transaction after this timeout in milliseconds.
    TimedOut(i32),
    /// A producer has requested this timeout in milliseconds, which is out of range.
    InvalidTimeout(i32),
    /// A new producer has aborted the transaction of its predecessor.
    Superseded,
    /// This partition has not accepted a marker after many retries.
    MarkerDelayed(TopicPartition),
    /// The state needs a batch of this many bytes, which exceeds `max.message.bytes`.
    TooLarge(usize),
}
