//! What the brokers report about their logins and their authorizer.

use client::{ClientError, Cluster};
use protocol::messages::{ReportAccessRequest, ReportAccessResponse};

/// Returns the report of each broker, by its id. `None` if a broker does not answer, or is another program.
pub async fn access_reports(cluster: &mut Cluster) -> Result<Vec<(i32, Option<ReportAccessResponse>)>, ClientError> {
    let mut reports = Vec::new();
    for broker in cluster.metadata(Some(&[]), false).await?.brokers {
        let asked = async { cluster.node(broker.node_id).await?.report(&ReportAccessRequest {}).await };
        reports.push((broker.node_id, asked.await.ok().flatten()));
    }
    Ok(reports)
}

/// Returns the reason and the remedy if a denial for a group makes a listener refuse OAuth tokens.
pub async fn obstacle_to_group_denials(cluster: &mut Cluster) -> Result<Option<String>, ClientError> {
    for (id, report) in access_reports(cluster).await? {
        let Some(listener) = report.and_then(|report| report.listeners_lacking_groups.into_iter().next()) else {
            continue;
        };
        return Ok(Some(format!(
            "The listener {listener} of broker {id} does not read the groups in OAuth tokens, so a denial for a group \
             makes it refuse all tokens. Set yeoul.sasl.oauthbearer.groups.claim on all nodes first. To exempt a \
             listener from such denials, set yeoul.sasl.oauthbearer.allow.unverified.groups=true."
        )));
    }
    Ok(None)
}

/// Whether a broker can have `allow.everyone.if.no.acl.found`. A broker without a report counts as such.
pub async fn may_allow_without_acls(cluster: &mut Cluster) -> Result<bool, ClientError> {
    Ok(access_reports(cluster).await?.iter().any(|(_, report)| report.as_ref().is_none_or(|it| it.allows_without_acls)))
}
