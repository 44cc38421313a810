//! Finds hanging transactions (KIP-664): they are open in a partition, but no coordinator will send their marker.
//!
//! The age of a transaction proves nothing, because its coordinator may be offline with a decided commit. The leader
//! therefore asks the coordinators. It watches only the oldest transaction of a partition, which holds back the last
//! stable offset.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use host::threads::Mutex;
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::{DescribeTransactionsRequest, ListTransactionsRequest};

use super::describe::describe_transactions;
use super::list::list_transactions;
use crate::coordinators::Coordinators;
use crate::node::internal_topics::TRANSACTION_STATE;
use crate::node::{Node, Phase};
use crate::partitions::{Partition, ServedPartitions};
use crate::security::access::Access;

/// Each check visits all partitions, so the setting cannot make checks more frequent than this.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// A single denial can be wrong, because a broker omits the partitions that it is about to coordinate.
const DENIALS_MIN: u32 = 2;

/// The oldest open transaction of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct OpenTransaction {
    topic: Arc<str>,
    partition: i32,
    producer_id: i64,
    start_offset: i64,
}

impl OpenTransaction {
    fn of(partition: &Partition) -> Option<OpenTransaction> {
        let id = partition.log.id();
        let producer = partition.log.oldest_open_transaction()?;
        Some(OpenTransaction {
            topic: Arc::clone(&id.topic),
            partition: id.partition,
            producer_id: producer.producer_id,
            start_offset: producer.current_txn_first_offset,
        })
    }

    fn belongs_to(&self, state: &TransactionState) -> bool {
        state.topics.iter().any(|known| *known.topic == *self.topic && known.partitions.contains(&self.partition))
    }
}

/// The transactions that the coordinators know, by producer id.
type Coordinated = BTreeMap<i64, TransactionState>;

/// The open transactions of the last check, with the number of successive checks in which no coordinator knew them.
#[derive(Default)]
pub(crate) struct HangingTransactions(Mutex<BTreeMap<OpenTransaction, u32>>);

impl HangingTransactions {
    /// Whether the oldest open transaction of this partition hangs.
    pub(crate) fn blocks(&self, partition: &Partition) -> bool {
        OpenTransaction::of(partition).is_some_and(|open| self.0.lock().get(&open) >= Some(&DENIALS_MIN))
    }

    /// Returns the producers whose transactions were already open at the last check.
    fn suspects(&self, open: &[OpenTransaction]) -> BTreeSet<i64> {
        let denials = self.0.lock();
        open.iter().filter(|open| denials.contains_key(open)).map(|open| open.producer_id).collect()
    }

    /// Returns the transactions that hang since this check. `coordinated` is `None` if a coordinator did not respond.
    fn note(&self, open: Vec<OpenTransaction>, coordinated: Option<&Coordinated>) -> Vec<OpenTransaction> {
        let mut denials = self.0.lock();
        let before = std::mem::take(&mut *denials);
        let mut found = Vec::new();
        for open in open {
            let is_known = |all: &Coordinated| all.get(&open.producer_id).is_some_and(|state| open.belongs_to(state));
            let count = match (before.get(&open), coordinated.map(is_known)) {
                (None, _) | (_, Some(true)) => 0,
                (Some(count), None) => *count,
                (Some(count), Some(false)) => count.saturating_add(1),
            };
            if coordinated.is_some() && count == DENIALS_MIN {
                found.push(open.clone());
            }
            denials.insert(open, count);
        }
        found
    }
}

/// Checks periodically until the broker stops.
pub(super) fn start(node: &Arc<Node>, served: &Arc<ServedPartitions>, coordinators: &Arc<Coordinators>) {
    let interval = Duration::from_millis(node.config().transactions.timeout_check_interval_ms.unsigned_abs());
    let round = {
        let node = Arc::clone(node);
        let served = Arc::clone(served);
        let coordinators = Arc::clone(coordinators);
        move || check(Arc::clone(&node), Arc::clone(&served), Arc::clone(&coordinators))
    };

    node.scheduler.every("hanging-transaction-check", Phase::Broker, interval.max(INTERVAL_MIN), round);
}

/// Returns whether the coordinators have answered all questions.
async fn check(node: Arc<Node>, served: Arc<ServedPartitions>, coordinators: Arc<Coordinators>) -> bool {
    let mut open = open_transactions(&node, &served);
    let suspects = coordinators.hanging_transactions.suspects(&open);
    let mut coordinated = None;
    if !suspects.is_empty() {
        coordinated = ask_coordinators(&node, &coordinators, &suspects).await;
        // The coordinators do not know a transaction that has ended in the meantime.
        open = open_transactions(&node, &served);
    }
    for hanging in coordinators.hanging_transactions.note(open, coordinated.as_ref()) {
        warn(&node, &hanging);
    }
    suspects.is_empty() || coordinated.is_some()
}

fn open_transactions(node: &Node, served: &ServedPartitions) -> Vec<OpenTransaction> {
    // A broker with a hanging disk cannot apply the metadata, so another leader may have the marker.
    let is_current = !node.health.has_hanging_disk.get();
    let led = served.all().into_iter().filter(|partition| partition.leads && is_current);
    led.filter_map(|partition| OpenTransaction::of(&partition)).collect()
}

/// Returns `None` unless each partition of `__transaction_state` has a leader that responds.
pub(crate) async fn ask_coordinators(
    node: &Node,
    coordinators: &Coordinators,
    producer_ids: &BTreeSet<i64>,
) -> Option<Coordinated> {
    let answers =
        join_all(coordinator_ids(node).into_iter().map(|node_id| ask(node, coordinators, node_id, producer_ids))).await;
    let states = answers.into_iter().collect::<Option<Vec<_>>>()?.into_iter().flatten();
    states.map(|state| (state.error_code == 0).then_some((state.producer_id, state))).collect()
}

/// Returns the leaders of `__transaction_state`, with -1 for a partition without a leader.
fn coordinator_ids(node: &Node) -> BTreeSet<i32> {
    let published = node.published();
    let topic = published.image.topics.by_name(TRANSACTION_STATE);
    topic.iter().flat_map(|topic| topic.partitions()).map(|(_, partition)| partition.leader).collect()
}

async fn ask(
    node: &Node,
    coordinators: &Coordinators,
    node_id: i32,
    producer_ids: &BTreeSet<i64>,
) -> Option<Vec<TransactionState>> {
    let list =
        ListTransactionsRequest { producer_id_filters: producer_ids.iter().copied().collect(), ..Default::default() };
    let listed = node
        .ask_broker_or_self(node_id, list, |list| list_transactions(node, coordinators, &Access::UNRESTRICTED, list))
        .await;
    let listed = listed.ok().filter(|listed| listed.error_code == 0)?.transaction_states;

    let describe = DescribeTransactionsRequest {
        transactional_ids: listed.into_iter().map(|state| state.transactional_id).collect(),
    };
    let described = node.ask_broker_or_self(node_id, describe, |describe| {
        describe_transactions(coordinators, &Access::UNRESTRICTED, &describe)
    });
    Some(described.await.ok()?.transaction_states)
}

fn warn(node: &Node, OpenTransaction { topic, partition, producer_id, start_offset }: &OpenTransaction) {
    let address = node.inter_broker_address(&node.published(), node.id);
    let address = address.map_or("HOST:PORT".to_owned(), |address| address.to_string());
    tracing::warn!(
        partition = %format_args!("{topic}-{partition}"), producer_id, start_offset,
        hint = format!(
            "abort it with `yeoul transactions --bootstrap-server {address} abort --topic {topic} --partition {partition} \
             --start-offset {start_offset}`"
        ),
        "a hanging transaction blocks consumers with isolation.level=read_committed, because no coordinator knows it"
    );
}

#[cfg(test)]
mod tests {
    use protocol::messages::describe_transactions_response::TopicData;

    use super::*;

    /// Each check has the start offset of a transaction in partition 0, and the partition that its coordinator names.
    /// Returns the numbers of the checks that report the transaction.
    fn reports(checks: &[(i64, Option<i32>)]) -> Vec<usize> {
        let hanging = HangingTransactions::default();
        let coordinated = |partition| {
            let topics = vec![TopicData { topic: "t".to_owned(), partitions: vec![partition] }];
            Coordinated::from([(7, TransactionState { topics, ..Default::default() })])
        };
        let is_reported = |number: &usize| {
            let (start_offset, named) = checks[*number];
            let open = OpenTransaction { topic: "t".into(), partition: 0, producer_id: 7, start_offset };
            !hanging.note(vec![open], named.map(coordinated).as_ref()).is_empty()
        };
        (0..checks.len()).filter(is_reported).collect()
    }

    #[test]
    fn a_transaction_is_reported_once_after_two_denials() {
        assert_eq!(reports(&[(5, Some(1)), (5, Some(1)), (5, Some(1)), (5, None), (5, Some(1))]), [2]);
    }

    #[test]
    fn a_transaction_does_not_hang_while_its_coordinator_knows_it_or_is_offline() {
        assert!(reports(&[(5, None), (5, Some(1)), (5, Some(0)), (5, Some(1)), (5, None), (5, None)]).is_empty());
    }

    #[test]
    fn the_denials_of_successive_transactions_do_not_add_up() {
        assert!(reports(&[(5, Some(1)), (5, Some(1)), (9, Some(1)), (9, Some(1))]).is_empty());
    }
}
