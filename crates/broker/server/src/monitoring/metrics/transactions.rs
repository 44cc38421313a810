//! Metrics of transactions, in the partitions and in the coordinators.

use std::sync::Arc;

use coordinator::transactions::Phase;
use protocol::messages::ListTransactionsRequest;

use super::SERIES_MAX;
use super::family::{Family, Value};
use super::partitions::labels;
use crate::Broker;
use crate::coordinators::transactions::list::list_transactions;
use crate::partitions::Partition;
use crate::security::access::Access;

/// As in Kafka, a transaction is late this long after `transaction.max.timeout.ms`.
const LATE_MARGIN_MS: i64 = 5 * 60 * 1000;
const UNFINISHED: [Phase; 3] = [Phase::Ongoing, Phase::PrepareCommit, Phase::PrepareAbort];

/// Returns the metrics of the partitions that this broker leads.
pub(super) fn of_leaders(broker: &Broker, partitions: &[Arc<Partition>]) -> [Family; 3] {
    let late_before_ms =
        broker.node.host.clock.now_ms() - i64::from(broker.node.config().transactions.timeout_max_ms) - LATE_MARGIN_MS;
    let hangs = |partition: &&Arc<Partition>| broker.coordinators.hanging_transactions.blocks(partition);
    let is_late = |partition: &&Arc<Partition>| {
        let oldest = partition.log.oldest_open_transaction();
        oldest.is_some_and(|producer| (1..late_before_ms).contains(&producer.timestamp) || hangs(partition))
    };
    let gauge = |name, help, count| Family::gauge(name, help).with(Vec::new(), Value::whole(count));
    [
        gauge(
            "kafka_server_replicamanager_partitionswithlatetransactionscount",
            "Partitions led by this broker with a transaction that hangs or has exceeded transaction.max.timeout.ms",
            partitions.iter().filter(is_late).count(),
        ),
        gauge(
            "yeoul_partitions_with_hanging_transactions",
            "Partitions led by this broker with an open transaction that no coordinator knows",
            partitions.iter().filter(hangs).count(),
        ),
        of_last_stable_offsets(partitions),
    ]
}

fn of_last_stable_offsets(partitions: &[Arc<Partition>]) -> Family {
    let mut family = Family::gauge(
        "kafka_cluster_partition_laststableoffsetlag",
        "Offsets between the last stable offset and the high watermark",
    );
    for Partition { log, .. } in partitions.iter().take(SERIES_MAX).map(Arc::as_ref) {
        family.add(labels(log), Value::whole((log.high_watermark() - log.last_stable_offset()).max(0)));
    }
    family
}

/// Counts the unfinished transactions that this broker coordinates. Returns `None` while a coordinator is loading.
pub(super) async fn of_coordinators(broker: &Broker) -> Option<Family> {
    let state_filters = UNFINISHED.map(|phase| phase.name().to_owned()).into();
    let listed = list_transactions(
        &broker.node,
        &broker.coordinators,
        &Access::UNRESTRICTED,
        ListTransactionsRequest { state_filters, ..Default::default() },
    )
    .await;
    let mut family = Family::gauge("yeoul_transactions", "Unfinished transactions that this broker coordinates");
    for state in UNFINISHED.map(Phase::name) {
        let count = listed.transaction_states.iter().filter(|listed| listed.transaction_state == state).count();
        family.add(vec![("state", state.to_owned())], Value::whole(count));
    }
    (listed.error_code == 0).then_some(family)
}
