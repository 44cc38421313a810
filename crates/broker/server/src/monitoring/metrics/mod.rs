//! Metrics as OpenMetrics text, collected when they are requested.
//! `docs/reference/metrics.md` describes the names, which are Kafka's.

mod audit;
mod budgets;
mod certificates;
mod client_state;
mod cluster;
mod dead_letters;
mod directories;
mod family;
mod faults;
mod groups;
mod jobs;
mod lag;
mod lookups;
mod partitions;
mod quotas;
mod requests;
mod share_delivery;
mod tier;
mod transactions;
mod witness;

use std::fmt;
use std::sync::Arc;

pub(crate) use cluster::ThreadUse;
pub(crate) use groups::{GroupOffsets, groups_of};

use crate::monitoring::status::{BrokerStatus, Serving, Stage};
use family::Family;
use lag::PartitionLag;

/// The limit for partitions with their own series, and for partitions of groups. Sums include the others.
const SERIES_MAX: usize = 10_000;
/// A group with a longer id has no series, because each of them would copy the id.
const GROUP_ID_BYTES_MAX: usize = 512;

/// Whether a response may contain the names of topics, groups, users and clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Names {
    Shown,
    Hidden,
}

/// Returns all metrics as text. Scrapes run one at a time.
pub(crate) async fn scrape(status: &Arc<BrokerStatus>, names: Names) -> Result<String, fmt::Error> {
    let _turn = status.scrape_turn.lock().await;
    let mut families = cluster::of_process(status);
    if let Stage::Serving(serving) = status.stage() {
        let (groups, transactions, witness) = futures::future::join3(
            groups::with_share_positions(&serving.broker),
            transactions::of_coordinators(&serving.broker),
            witness::of_cluster(&serving.broker),
        )
        .await;
        families.extend(transactions);
        families.extend(witness);
        families.extend(cluster::of_threads(status));

        let lags = lag::measure(&serving.broker, &groups).await;
        let now_ms = status.now_ms();
        // Thousands of series would delay the other tasks of this thread.
        let gathered = tasks::spawn_blocking(move || of_serving(&serving, &groups, &lags, now_ms));
        families.extend(gathered.await.unwrap_or_default());
    }
    if names == Names::Hidden {
        for family in families.iter_mut() {
            family.remove_names();
        }
    }
    family::text(families)
}

fn of_serving(serving: &Serving, groups: &[GroupOffsets], lags: &[PartitionLag], now_ms: i64) -> Vec<Family> {
    let broker = &serving.broker;
    let mut families = requests::of_apis(&broker.meters);
    families.extend(requests::of_connections(broker));
    families.extend(budgets::of_budgets(broker));
    families.extend(broker.security.audit.iter().flat_map(|trail| audit::of_trail(trail)));
    families.extend(quotas::of_quotas(broker));
    families.extend(client_state::of_tables(broker));
    families.extend(lookups::of_lookups(broker));
    families.extend(requests::of_logins(broker));
    families.extend(certificates::of_listeners(&broker.security.certificates));
    families.extend(partitions::of_partitions(broker));
    families.extend(tier::of_leaders(broker, now_ms));
    families.extend(share_delivery::of_deliveries(broker));
    families.extend(cluster::of_cluster(broker));
    families.extend(cluster::of_quorum(broker));
    families.push(cluster::of_registration(broker));
    families.extend(jobs::of_erasures(&broker.node.published().image, now_ms));
    families.extend(directories::of_directories(&serving.log_dirs));
    families.push(jobs::of_scheduler(&broker.node.scheduler));
    families.extend(faults::of_node(broker));
    families.extend(dead_letters::of_groups(broker));
    families.extend(groups::of_groups(broker, groups));
    families.extend(lag::of_partitions(lags, now_ms));
    families
}
