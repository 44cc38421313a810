//! The findings that Yeoul's commands show, such as the causes of lag. `schemas/reports.txt` has their messages.
//!
//! Any client of a broker listener may ask. Each report contains only the resources that the client may describe.

use std::sync::Arc;

use authorizer::{Operation, ResourceType, checks};
use client::REPORT_CLIENT_ID;
use diagnostics::{ScrubAction, ScrubQuery};
use protocol::messages::{
    ReportAccessRequest, ReportAccessResponse, ReportCacheRequest, ReportCacheResponse, ReportGroupNamesRequest,
    ReportGroupNamesResponse, ReportLagRequest, ReportLagResponse, ReportStatusRequest, ReportStatusResponse,
    ScrubRequest, ScrubResponse,
};
use protocol::{ApiKey, ErrorCode, Reader};

use super::{Call, OwnRequest};
use crate::Broker;
use crate::membership::health;
use crate::monitoring::checklist::Checklist;
use crate::monitoring::{caches, group_names, json_of, sampling};
use crate::network::{CloseReason, Done, Started};
use crate::node::long_work::run_blocking;
use crate::partitions::Partitions;

/// Holds a group id, and the words of a command's connection.
const REQUEST_BYTES_MAX: usize = 96 << 10;
/// The reports that a broker writes at once. Each can copy a part of the sample.
pub(super) const REPORTS_MAX: usize = 2;
const NO_BACKUP: &str = "A topic has no backup. Add --production for the remedy and the other launch checks.";
const VERSIONED_STORE: &str = "The store's bucket has versioning, so it grows until a lifecycle rule expires noncurrent versions and delete markers. Never expire current objects. See docs/how-to/operate/backup.md.";
const SHARED_LISTENER: &str = "The brokers share the clients' listener, so a flood of clients can stall replication. Add a listener to \
    each broker in one rolling restart. Name it in `inter.broker.listener.name` in a second one. See docs/how-to/secure/limits.md.";

/// Whether `key` is a report, and a command has opened the connection for it.
pub(super) fn is_offered(call: &Call, key: ApiKey) -> bool {
    key.is_report() && key.is_served_on(call.listener) && &*call.client_id == REPORT_CLIENT_ID
}

pub(super) fn start(broker: &Arc<Broker>, call: Call, body: Reader) -> Result<Started, CloseReason> {
    if call.request_bytes > REQUEST_BYTES_MAX {
        return Err(CloseReason(format!("the request for a report has more than {REQUEST_BYTES_MAX} bytes")));
    }
    let broker = Arc::clone(broker);
    Ok(Started::AwaitingBroker(Box::pin(async move { answer(&broker, &call, body).await })))
}

async fn answer(broker: &Arc<Broker>, call: &Call, body: Reader) -> Done {
    let request = OwnRequest { call, body, refusal: None };
    match call.key {
        ApiKey::REPORT_LAG => request.answer(|it| lag(broker, call, it)).await,
        ApiKey::REPORT_STATUS => request.answer(|it| status(broker, call, it)).await,
        ApiKey::REPORT_GROUP_NAMES => request.answer(|it| names(broker, call, it)).await,
        ApiKey::REPORT_CACHE => request.answer(|_: ReportCacheRequest| cache(broker, call)).await,
        ApiKey::REPORT_ACCESS => request.answer(async |_: ReportAccessRequest| access(broker, call)).await,
        ApiKey::SCRUB => request.answer(|it| scrub(broker, call, it)).await,
        key => Done::Close(CloseReason(format!("{key} has no handler"))),
    }
}

/// Returns a list of [`diagnostics::NameReport`].
async fn names(
    broker: &Broker,
    call: &Call,
    request: ReportGroupNamesRequest,
) -> Result<ReportGroupNamesResponse, ErrorCode> {
    let _turn = broker.api.reports.acquire().await;
    let json = json_of(&group_names::report(broker, &call.access(broker), &request.group)?)?;
    Ok(ReportGroupNamesResponse { error_code: 0, json })
}

/// Returns the settings on which the effect of a change of ACLs depends.
fn access(broker: &Broker, call: &Call) -> Result<ReportAccessResponse, ErrorCode> {
    call.access(broker).check_cluster(checks::describe_acls::CLUSTER)?;
    Ok(ReportAccessResponse {
        error_code: 0,
        allows_without_acls: broker.node.config().authorization.as_ref().is_some_and(|it| it.allows_without_acls),
        listeners_lacking_groups: broker.security.logins.lacking_groups.clone(),
    })
}

/// Returns the same as the HTTP path `/cache`.
async fn cache(broker: &Arc<Broker>, call: &Call) -> Result<ReportCacheResponse, ErrorCode> {
    call.access(broker).check_cluster(checks::describe_log_dirs::CLUSTER)?;
    Ok(ReportCacheResponse { error_code: 0, json: json_of(&caches::view(broker).await)? })
}

/// Each broker reports the groups of the whole cluster.
async fn lag(broker: &Arc<Broker>, call: &Call, request: ReportLagRequest) -> Result<ReportLagResponse, ErrorCode> {
    if health::refuses_reads(&broker.node) {
        return Err(ErrorCode::NotController);
    }
    let sample = sampling::newest(broker).await.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    let _turn = broker.api.reports.acquire().await;

    let access = call.access(broker);
    if let Some(group) = &request.group {
        access.check(checks::describe_groups::GROUP, group)?;
    }
    sampling::by_size(sample.group_entries(), || {
        let report = sampling::restricted(&sample, &access)
            .lag_report(&request, broker.node.host.clock.now_ms())
            .ok_or(ErrorCode::InvalidRequest)?;
        Ok(ReportLagResponse { error_code: 0, json: json_of(&report)? })
    })
}

/// Each broker checks and reports only its own replicas.
async fn scrub(broker: &Broker, call: &Call, request: ScrubRequest) -> Result<ScrubResponse, ErrorCode> {
    let query = ScrubQuery::of(request).ok_or(ErrorCode::InvalidRequest)?;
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
    Ok(ScrubResponse { error_code: 0, json: json_of(&report)? })
}

/// The sample starts after the request.
async fn status(
    broker: &Arc<Broker>,
    call: &Call,
    ReportStatusRequest { connection }: ReportStatusRequest,
) -> Result<ReportStatusResponse, ErrorCode> {
    let sample = sampling::fresh(broker).await.ok_or(ErrorCode::RequestTimedOut)?;
    let _turn = broker.api.reports.acquire().await;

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
        Ok(ReportStatusResponse { error_code: 0, json: json_of(&report)? })
    })
}

/// Whether other machines can reach only the inter-broker listener of this broker.
fn shares_listener(config: &config::BrokerConfig) -> bool {
    let reachable = config.network.listeners.iter().filter(|listener| !listener.is_loopback());
    reachable.map(|listener| &listener.name).eq([&config.network.inter_broker_listener])
}
