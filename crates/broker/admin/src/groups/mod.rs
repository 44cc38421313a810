//! Operations on groups, and what they need to know about a group.

pub mod deletion;
pub mod reservation;
pub mod reset;
pub mod skip;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use authorizer::Operation;
use client::{ClientError, Cluster, Connection};
use diagnostics::{GroupType, NameReport};
use protocol::messages::{DescribeClusterRequest, ReportGroupNamesRequest};
use protocol::{ErrorCode, TopicPartition};
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use crate::{Count, Tally};

/// How long a plan reads records to count them. For the remaining topics, it gives upper limits.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// The failure of a reset or a deletion.
pub type Failure = crate::Failure<Refusal>;

/// Why a group is not reset or deleted.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Refusal {
    #[error("The group is not empty. Stop its members first.")]
    HasMembers,
    #[error("The group's offsets have just changed. Stop all its consumers first.")]
    Outdated,
    #[error("The partitions \"{}\" do not exist", Vec::from_iter(.0.iter().map(ToString::to_string)).join(","))]
    MissingPartitions(Vec<TopicPartition>),
    #[error("Cannot shift offset for partition {0} since there is no current committed offset")]
    NoOffsetToShift(TopicPartition),
}

/// A group of any type, as its coordinator has it now.
#[derive(Default)]
pub struct Group {
    /// Its type.
    pub group_type: GroupType,
    /// The number of its members.
    pub members: usize,
    /// The committed offsets or the start offsets, in the topics that the user may describe.
    pub offsets: Offsets,
    /// The number of offsets that a share group has not finished.
    share_lag: i64,
}

impl Group {
    /// Fails with GROUP_ID_NOT_FOUND if the group does not exist.
    pub async fn describe(cluster: &mut Cluster, id: &str) -> Result<Group, ClientError> {
        let (group_type, members) = membership(cluster, id).await?;
        let mut group = Group { group_type, members, ..Group::default() };
        if group_type != GroupType::Share {
            return Ok(Group { offsets: committed(cluster, id).await?, ..group });
        }

        for (partition, progress) in cluster.share_group_offsets(id).await? {
            let progress = progress?;
            group.offsets.extend(progress.start_offset.map(|offset| (partition, offset)));
            group.share_lag += progress.lag.unwrap_or(0);
        }
        Ok(group)
    }

    /// Kafka resets and deletes only groups without members.
    pub fn check_empty(&self) -> Result<(), Failure> {
        if self.members > 0 { Err(Failure::Refused(Refusal::HasMembers)) } else { Ok(()) }
    }
}

/// Returns the type of a group and the number of its members. Each request finds only the groups of its own type.
pub async fn membership(cluster: &mut Cluster, id: &str) -> Result<(GroupType, usize), ClientError> {
    // Older brokers describe a missing group as dead.
    if let Some(group) = if_found(cluster.describe_group(id).await)?.filter(|group| group.state != "Dead") {
        let group_type = if group.epochs.is_some() { GroupType::Consumer } else { GroupType::Classic };
        return Ok((group_type, group.members.len()));
    }
    if let Some(group) = if_found(cluster.describe_share_group(id).await)? {
        return Ok((GroupType::Share, group.members.len()));
    }
    match if_found(cluster.describe_streams_group(id, false).await)? {
        Some((_, group)) => Ok((GroupType::Streams, group.members.len())),
        None => Err(ClientError::refused(ErrorCode::GroupIdNotFound)),
    }
}

/// Returns `None` if the group does not exist, or if the cluster lacks its type.
fn if_found<T>(answer: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match answer {
        Err(ClientError::UnsupportedApi(_)) => Ok(None),
        Err(error) if matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)) => {
            Ok(None)
        }
        answer => answer.map(Some),
    }
}

/// Whether a group can have offsets in topics that the user may not describe. No plan covers those.
pub async fn hides_topics(cluster: &mut Cluster, id: &str) -> bool {
    if let Ok(Some(report)) = report_of(cluster, id).await {
        return report.hides_topics;
    }
    // Apache Kafka omits such topics silently. There, a user who may not change ACLs counts as restricted.
    let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    cluster.call_any(&request).await.is_ok_and(|it| lacks(it.cluster_authorized_operations, Operation::Alter))
}

/// Whether a broker has listed the user's operations on a resource, and this one is missing.
fn lacks(authorized_operations: i32, operation: Operation) -> bool {
    authorized_operations >= 0 && authorized_operations & (1 << operation.code()) == 0
}

/// Counts the records in a range of each partition.
async fn count(cluster: &Cluster, ranges: &[(TopicPartition, Range<i64>)]) -> Vec<Count> {
    let mut topics: BTreeMap<&str, BTreeMap<i32, Range<i64>>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, offsets) in ranges {
        topics.entry(topic).or_default().insert(*partition, offsets.clone());
    }

    let deadline = Instant::now() + COUNT_TIMEOUT;
    let mut tallies = BTreeMap::new();
    for (topic, offsets) in topics {
        tallies.insert(topic, timeout_at(deadline, Tally::read(cluster, topic, &offsets)).await.unwrap_or_default());
    }
    ranges.iter().map(|(it, offsets)| tallies[&*it.topic].count(it.partition, offsets)).collect()
}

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
