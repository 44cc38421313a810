//! Operations on groups, and what they need to know about a group.

pub mod reservation;
pub mod reset;
pub mod skip;

use std::collections::BTreeMap;

use client::{ClientError, Cluster, Connection};
use diagnostics::NameReport;
use protocol::TopicPartition;
use protocol::messages::ReportGroupNamesRequest;

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// Returns the committed offsets of a group, in the topics that the user may describe.
pub async fn committed(cluster: &mut Cluster, group: &str) -> Result<Offsets, ClientError> {
    let offsets = cluster.group_offsets(group).await?.into_iter();
    Ok(offsets.map(|(partition, committed)| (partition, committed.offset)).collect())
}

/// Returns the first of these partitions whose commit has metadata. A new commit must not keep it, because it can
/// count finished records from the old offset.
pub async fn with_metadata(
    cluster: &mut Cluster,
    group: &str,
    partitions: Vec<TopicPartition>,
) -> Result<Option<TopicPartition>, ClientError> {
    let committed = cluster.group_offsets(group).await?;
    Ok(partitions.into_iter().find(|it| committed.get(it).is_some_and(|commit| commit.has_metadata)))
}

/// Asks the coordinator of a group. Returns `None` if it is not Yeoul.
pub async fn report_of(cluster: &mut Cluster, id: &str) -> Result<Option<NameReport>, ClientError> {
    Ok(reports_of(&cluster.coordinator(id).await?, id).await?.pop())
}

/// Asks a coordinator. The empty id selects all its groups with a collision or a reservation.
pub async fn reports_of(connection: &Connection, id: &str) -> Result<Vec<NameReport>, ClientError> {
    let report = connection.report(&ReportGroupNamesRequest { group: id.to_owned() }).await?;
    Ok(report.and_then(|report| serde_json::from_slice(&report.json).ok()).unwrap_or_default())
}
