//! DescribeTransactions and ListTransactions (KIP-664).

use std::collections::BTreeSet;

use config::Pattern;
use protocol::ErrorCode;
use protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use protocol::messages::{ListTransactionsRequest, list_transactions_response};

use super::transaction::by_topic;
use super::{LiveTransactions, Phase, Reply, Transaction, TransactionCoordinatorState};

/// States that are valid in a filter, although Kafka never stores them.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// The filters of a ListTransactions request. The broker passes them to all its partitions.
#[derive(Debug)]
pub struct ListFilter {
    states: BTreeSet<String>,
    producer_ids: BTreeSet<i64>,
    started_before_ms: Option<i64>,
    pattern: Option<Pattern>,
}

impl ListFilter {
    /// Compiles the filters. `now_ms` is the time in milliseconds since 1970.
    ///
    /// # Errors
    /// INVALID_REGULAR_EXPRESSION if the pattern is invalid, or too large when it is compiled.
    pub fn new(request: ListTransactionsRequest, now_ms: i64) -> Result<ListFilter, ErrorCode> {
        let compile = |pattern: String| Pattern::new(&pattern).ok_or(ErrorCode::InvalidRegularExpression);
        Ok(ListFilter {
            states: request.state_filters.into_iter().collect(),
            producer_ids: request.producer_id_filters.into_iter().collect(),
            started_before_ms: (request.duration_filter >= 0).then(|| now_ms.saturating_sub(request.duration_filter)),
            pattern: request.transactional_id_pattern.filter(|pattern| !pattern.is_empty()).map(compile).transpose()?,
        })
    }

    /// Returns `unknown_state_filters` for the response.
    pub fn unknown_states(&self) -> Vec<String> {
        let is_known = |name: &str| TRANSIENT_STATES.contains(&name) || Phase::ALL.map(Phase::name).contains(&name);
        self.states.iter().filter(|name| !is_known(name)).cloned().collect()
    }

    /// Whether an id matches the pattern. This can take long, so the coordinator leaves it to the receiver of
    /// [`Reply::Listed`].
    pub fn matches(&self, id: &str) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    }

    fn accepts(&self, transaction: &Transaction) -> bool {
        (self.states.is_empty() || self.states.contains(transaction.phase.name()))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&transaction.producer.id))
            && self.started_before_ms.is_none_or(|before_ms| transaction.start_ms < before_ms)
    }
}

impl TransactionCoordinatorState {
    /// A prepared transaction shows only the partitions that still need a marker.
    pub(super) fn describe(&self, live: &LiveTransactions, id: &str) -> Reply {
        let Some(transaction) = self.transactions.get(id) else {
            let error = if id.is_empty() { ErrorCode::InvalidRequest } else { ErrorCode::TransactionalIdNotFound };
            return Reply::Failed(error);
        };

        let partitions = match live.deliveries.get(id) {
            Some(delivery) if transaction.phase.is_preparing() => delivery.missing(),
            _ => transaction.partitions.clone(),
        };
        Reply::Described(TransactionState {
            error_code: ErrorCode::None.code(),
            transactional_id: id.to_owned(),
            transaction_state: transaction.phase.name().to_owned(),
            transaction_timeout_ms: transaction.timeout_ms,
            transaction_start_time_ms: transaction.start_ms,
            producer_id: transaction.producer.id,
            producer_epoch: transaction.producer.epoch,
            topics: by_topic(&partitions, |topic, partitions| TopicData { topic, partitions }),
        })
    }

    pub(super) fn list(&self, filter: &ListFilter) -> Reply {
        let accepted = self.transactions.iter().filter(|(_, transaction)| filter.accepts(transaction));
        let listed = accepted.map(|(id, transaction)| list_transactions_response::TransactionState {
            transactional_id: id.to_string(),
            producer_id: transaction.producer.id,
            transaction_state: transaction.phase.name().to_owned(),
        });
        Reply::Listed(listed.collect())
    }
}
