//! Report: the findings that Yeoul's commands show, such as the causes of lag. [`client::ReportKind`] lists them.
//!
//! Any client of a broker listener may ask. Each report contains only the resources that the client may describe.

use std::sync::Arc;

use authorizer::{Operation, ResourceType, checks};
use bytes::Bytes;
use client::{REPORT_CLIENT_ID, ReportKind, ReportRequest, ReportResponse};
use diagnostics::advice::LagQuery;
use diagnostics::{AccessReport, ScrubAction, ScrubQuery};
use protocol::messages::api_versions_response::ApiVersion;
use protocol::{ApiKey, ErrorCode, Listener, Message, Reader, Request};

use super::Call;
use crate::Broker;
use crate::membership::health;
use crate::monitoring::checklist::Checklist;
use crate::monitoring::{caches, group_names, sampling};
use crate::network::{CloseReason, Started};
use crate::node::long_work::run_blocking;
use crate::partitions::Partitions;

pub(super) const REPORT: ApiKey = ReportRequest::API_KEY;
/// Holds a group id of 32,767 bytes with the escapes of JSON.
const QUERY_BYTES_MAX: usize = 256 << 10;
/// The reports that a broker writes at once. Each can copy a part of the sample.
pub(super) const REPORTS_MAX: usize = 2;
const NO_BACKUP: &str = "A topic has no backup. Add --production for the remedy and the other launch checks.";
const VERSIONED_STORE: &str = "The store's bucket has versioning, so it grows until a lifecycle rule expires noncurrent versions and delete markers. Never expire current objects. See docs/how-to/operate/tiering.md.";
const SHARED_LISTENER: &str = "The brokers share the clients' listener, so a flood of clients can stall replication. Add a listener to \
    each broker in one rolling restart. Name it in `inter.broker.listener.name` in a second one. See docs/how-to/secure/client-budgets.md.";

/// Whether a call comes from a connection that a command has opened for Report.
pub(super) fn is_offered(call: &Call) -> bool {
    &*call.client_id == REPORT_CLIENT_ID && call.listener == Listener::Broker
}

/// Returns the entry of Report for an ApiVersions response.
pub(super) fn advertised(call: &Call) -> Option<ApiVersion> {
    is_offered(call).then_some(ApiVersion { api_key: REPORT.0, min_version: 0, max_version: 0 })
}

/// Starts a Report request.
pub(super) fn start(broker: &Arc<Broker>, call: Call, mut reader: Reader) -> Result<Started, CloseReason> {
    let request = ReportRequest::decode(&mut reader, call.version)?;
    if request.query.len() > QUERY_BYTES_MAX {
        return Err(CloseReason(format!("the query of a report has more than {QUERY_BYTES_MAX} bytes")));
    }
    let broker = Arc::clone(broker);
    let caller = call.clone();
    Ok(call.awaiting_broker(async move {
        match answer(&broker, &caller, request).await {
            Ok(report) => ReportResponse { error_code: 0, report },
            Err(error) => ReportResponse { error_code: error.code(), report: Bytes::new() },
        }
    }))
}

async fn answer(broker: &Arc<Broker>, call: &Call, request: ReportRequest) -> Result<Bytes, ErrorCode> {
    match ReportKind::from_code(request.kind).ok_or(ErrorCode::UnsupportedVersion)? {
        ReportKind::Lag if health::refuses_reads(&broker.node) => Err(ErrorCode::NotController),
        ReportKind::Lag => lag(broker, call, &request.query).await,
        ReportKind::Status => status(broker, call, &request.query).await,
        ReportKind::Scrub => scrub(broker, call, &request.query).await,
        ReportKind::GroupNames => {
            let group_id = str::from_utf8(&request.query).map_err(|_| ErrorCode::InvalidGroupId)?;
            let _turn = broker.api.reports.acquire().await;
            Ok(diagnostics::encode(&group_names::report(broker, &call.access(broker), group_id)?).into())
        }
        ReportKind::Access => {
            call.access(broker).check_cluster(checks::describe_acls::CLUSTER)?;
            let report = AccessReport {
                allows_without_acls: broker
                    .node
                    .config()
                    .authorization
                    .as_ref()
                    .is_some_and(|it| it.allows_without_acls),
                listeners_lacking_groups: broker.security.logins.lacking_groups.clone(),
            };
            serde_json::to_vec(&report).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
        }
        ReportKind::Cache => {
            call.access(broker).check_cluster(checks::describe_log_dirs::CLUSTER)?;
            serde_json::to_vec(&caches::view(broker).await).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
        }
    }
}

async fn lag(broker: &Arc<Broker>, call: &Call, query: &[u8]) -> Result<Bytes, ErrorCode> {
    let sample = sampling::newest(broker).await.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    let _turn = broker.api.reports.acquire().await;
    let query: LagQuery = serde_json::from_slice(query).map_err(|_| ErrorCode::InvalidRequest)?;
    let access = call.access(broker);
    if let Some(group) = &query.group {
        access.check(checks::describe_groups::GROUP, group)?;
    }
    sampling::by_size(sample.group_entries(), || {
        let report = sampling::restricted(&sample, &access)
            .lag_report(&query, broker.node.host.clock.now_ms())
            .ok_or(ErrorCode::InvalidRequest)?;
        serde_json::to_vec(&report).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
    })
}

async fn scrub(broker: &Broker, call: &Call, query: &[u8]) -> Result<Bytes, ErrorCode> {
    let query: ScrubQuery = serde_json::from_slice(query).map_err(|_| ErrorCode::InvalidRequest)?;
    let _turn = broker.api.reports.acquire().await;

    let access = call.access(broker);
    let is_change = query.action != ScrubAction::Describe;
    access.check_cluster(if is_change {
        checks::alter_replica_log_dirs::CLUSTER
    } else {
        checks::describe_log_dirs::CLUSTER
    })?;
    if query.action == ScrubAction::AcceptLoss {
        let topic = query.topic.as_ref().ok_or(ErrorCode::InvalidRequest)?;
        access.check(checks::delete_records::TOPIC, topic)?;
    }

    let selects = |topic: &str, partition| {
        query.selects(topic, partition) && access.allows_operation(Operation::Describe, ResourceType::Topic, topic)
    };
    let Partitions { scrub, served, .. } = &*broker.partitions;
    let report = run_blocking(|| scrub.answer(&broker.node, served, &query, selects));
    serde_json::to_vec(&report).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
}

async fn status(broker: &Arc<Broker>, call: &Call, query: &[u8]) -> Result<Bytes, ErrorCode> {
    let sample = sampling::fresh(broker).await.ok_or(ErrorCode::RequestTimedOut)?;
    let _turn = broker.api.reports.acquire().await;
    let connection: Vec<String> = serde_json::from_slice(query).map_err(|_| ErrorCode::InvalidRequest)?;

    let access = call.access(broker);
    let published = broker.node.published();
    let address = |id| {
        let endpoint = broker.node.endpoint_of(published.image.cluster.broker(id)?, call.peer.listener)?;
        Some(quorum::Address { host: endpoint.host.clone(), port: endpoint.port }.to_string())
    };

    sampling::by_size(sample.totals.health.partitions + sample.group_entries(), || {
        let visible = sampling::restricted(&sample, &access);
        let mut report = visible.status_report(&connection, address).ok_or(ErrorCode::InvalidRequest)?;
        let describes_cluster = access.allows_operation(Operation::Describe, ResourceType::Cluster, "");
        report.can_stop_node = describes_cluster.then(|| sample.can_stop_node());
        if describes_cluster {
            let checklist = Checklist {
                image: &published.image,
                replicas_min: controller::replicas_min(&broker.node.config(), &published.image),
                sample: &sample,
                visible: &visible,
                connection: &connection,
            };
            report.checks = checklist.checks();
            if !checklist.without_backup(&sample).is_empty() {
                report.advice.push(NO_BACKUP.to_owned());
            }
            if sample.brokers.iter().any(|broker| broker.condition.has_versioned_store) {
                report.advice.push(VERSIONED_STORE.to_owned());
            }
        }
        // A restore reveals the store for the same permission.
        if access.allows_operation(Operation::Alter, ResourceType::Cluster, "") {
            report.store = broker.node.config().tier.url.as_deref().map(store::printable);
        }
        if describes_cluster && sample.brokers.len() > 1 && shares_listener(&broker.node.config()) {
            report.advice.push(SHARED_LISTENER.to_owned());
        }
        serde_json::to_vec(&report).map(Bytes::from).map_err(|_| ErrorCode::UnknownServerError)
    })
}

/// Whether other machines can reach only the inter-broker listener of this broker.
fn shares_listener(config: &config::BrokerConfig) -> bool {
    let reachable = config.network.listeners.iter().filter(|listener| !listener.is_loopback());
    reachable.map(|listener| &listener.name).eq([&config.network.inter_broker_listener])
}
