//! The transaction coordinators of this broker.
//! `docs/internals/decisions/transactions.md#transactions` explains their design.
//!
//! # A transaction
//!
//! 1. Before the first batch for a partition, its leader asks the coordinator to add or verify the partition
//!    (`verification`).
//! 2. On EndTxn, the coordinator stores the outcome in `__transaction_state`.
//!    It responds when that record is committed.
//! 3. The broker delivers a marker to each partition.
//!    When all markers are committed, the coordinator completes the transaction.

pub(crate) mod add_partitions;
pub(crate) mod describe;
pub(crate) mod list;
pub(crate) mod markers;
pub(crate) mod producer_ids;
pub(crate) mod verification;

mod delivery;
pub(crate) mod hanging;
mod incidents;
mod marker_queue;

use std::sync::Arc;

use bytes::Bytes;
use config::BrokerConfig;
use coordinator::SizeChanges;
use coordinator::transactions::{
    self, Action, Producer, ProducerRequest, Record, Reply, Request, Settings, TransactionCoordinatorState,
};
use futures::FutureExt;
use metadata::Image;
use protocol::{EncodeError, ErrorCode};
use quota::Holder;

pub(crate) use hanging::HangingTransactions;

use super::Coordinators;
use crate::coordinators::shell::{CoordinatorState, TopicCoordinators};
use crate::meters::Meters;
use crate::node::Node;
use crate::node::internal_topics::TRANSACTION_STATE;
use crate::partitions::Partitions;

/// A producer looks for its coordinator again if the followers take longer than this.
const COMMIT_TIMEOUT_MS: i64 = 5_000;

/// The coordinators of all partitions of `__transaction_state` that this broker leads.
pub(crate) type Transactions = TopicCoordinators<TransactionCoordinatorState>;

impl Transactions {
    /// Like [`request`](TopicCoordinators::request), but returns each failure as an error.
    pub(crate) fn ask(&self, request: Request) -> impl Future<Output = Result<Reply, ErrorCode>> + Send + use<> {
        self.ask_for(None, request)
    }

    fn ask_for(
        &self,
        sender: Option<&Holder>,
        request: Request,
    ) -> impl Future<Output = Result<Reply, ErrorCode>> + Send + use<> {
        let has_empty_id = TransactionCoordinatorState::key(&request) == Some("");
        self.request_for(sender, request).map(move |reply| match reply? {
            // Kafka checks the id before it looks for the coordinator.
            _ if has_empty_id => Err(ErrorCode::InvalidRequest),
            Reply::Failed(error) => Err(error),
            reply => Ok(reply),
        })
    }

    /// Passes the action of a producer to its coordinator, like [`ask`](Self::ask). `version` is the version of the
    /// action's API. New state counts for `sender`.
    pub(crate) fn act(
        &self,
        sender: Option<&Holder>,
        transactional_id: &str,
        producer: Producer,
        version: i16,
        action: Action,
    ) -> impl Future<Output = Result<Reply, ErrorCode>> + Send + use<> {
        self.ask_for(
            sender,
            Request::Producer(ProducerRequest { transactional_id: transactional_id.into(), producer, version, action }),
        )
    }

    /// Applies the current settings and the level of `transaction.version`.
    pub(crate) fn apply_settings(&self, config: &BrokerConfig, image: &Image) {
        let settings = settings(config, image);
        self.configure(|state| state.settings = settings.clone());
    }
}

impl CoordinatorState for TransactionCoordinatorState {
    const TOPIC: &str = TRANSACTION_STATE;

    fn to_batches(&self, records: &[Record], now_ms: i64) -> Result<Vec<Bytes>, EncodeError> {
        transactions::to_batches(records, now_ms, &self.settings)
    }

    fn limit_batches(&mut self, batch_bytes_max: usize) {
        self.settings.batch_bytes_max = batch_bytes_max;
    }

    /// A leader adds a partition only for a producer that has room in that partition.
    fn limit_growth(&mut self, room: Option<usize>) {
        self.set_room(room.unwrap_or(usize::MAX));
    }

    fn take_resized(live: &mut Self::Live) -> SizeChanges {
        std::mem::take(&mut live.resized)
    }

    fn key_bytes(&self, live: &Self::Live, transactional_id: &str) -> usize {
        self.bytes_of(live, transactional_id)
    }

    fn commit_timeout_ms(&self) -> i64 {
        COMMIT_TIMEOUT_MS
    }

    fn key(request: &Request) -> Option<&str> {
        match request {
            Request::Producer(ProducerRequest { transactional_id: id, .. }) | Request::Describe(id) => Some(id),
            Request::List(_) | Request::MarkerOutcome(..) | Request::ProducerIdAllocated(..) => None,
        }
    }

    fn reply_if_empty(request: &Request) -> Option<Reply> {
        matches!(request, Request::List(_)).then(|| Reply::Listed(Vec::new()))
    }

    fn needs_replicas(request: &Request) -> bool {
        matches!(request, Request::Producer(request) if !matches!(request.action, Action::VerifyPartitions(_)))
    }
}

/// Starts the tasks that deliver the coordinators' messages and find hanging transactions.
pub(crate) fn start(
    node: &Arc<Node>,
    meters: &Arc<Meters>,
    partitions: &Arc<Partitions>,
    coordinators: &Arc<Coordinators>,
) {
    delivery::start(node, meters, partitions, coordinators);
    hanging::start(node, &partitions.served, coordinators);
}

/// Returns the state of an empty partition. The publisher applies the settings before the first leadership.
pub(crate) fn empty_state() -> TransactionCoordinatorState {
    TransactionCoordinatorState::new(Settings::default())
}

fn settings(config: &BrokerConfig, image: &Image) -> Settings {
    let transactions = &config.transactions;
    Settings {
        transaction_version: image.features.level("transaction.version"),
        timeout_max_ms: transactions.timeout_max_ms,
        timeout_check_interval_ms: transactions.timeout_check_interval_ms,
        expiration_ms: transactions.expiration_ms,
        expiration_check_interval_ms: transactions.expiration_check_interval_ms,
        allows_two_phase_commit: transactions.allows_two_phase_commit,
        hold_ms: transactions.hold_ms,
        ..Settings::default()
    }
}
