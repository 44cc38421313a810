//! The groups that read a topic: those with an offset in it, and those whose members have its partitions.

use std::collections::{BTreeMap, BTreeSet};

use client::{ClientError, Cluster};
use diagnostics::GroupType;
use futures::future::join_all;
use protocol::ErrorCode;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use protocol::messages::{DescribeClusterRequest, ListGroupsRequest, OffsetFetchRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{check, find, in_time};

/// The bit of the operation Describe in a set of authorized operations (KIP-430).
const DESCRIBE: i32 = 1 << 8;
const CONCURRENT_GROUPS_MAX: usize = 50;
/// The last version of OffsetFetch that names topics.
const FETCH_BY_NAME_MAX: i16 = 9;
/// In these states, a coordinator does not report the partitions of the members.
const REBALANCING: [&str; 3] = ["PreparingRebalance", "CompletingRebalance", "Assigning"];

/// Why further groups can read a topic.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "GroupDoubt")]
pub enum Doubt {
    /// The user may not list all groups.
    #[error("You may not see all groups. That needs Describe on the cluster and on __consumer_offsets.")]
    Unlisted,
    /// The user may not describe a listed group.
    #[error("You may not see all groups. That needs Describe on each group.")]
    Denied,
    /// A coordinator is missing.
    #[error("The broker of some groups does not answer.")]
    Unanswered,
    /// The members of a group have no partitions at the moment.
    #[error("A group is rebalancing, so its topics are unknown.")]
    Rebalancing,
}

/// A group that reads the topic.
#[derive(Default)]
pub(super) struct Reader {
    pub group_type: GroupType,
    /// It is empty without members.
    pub assignor: String,
    /// Whether members read the topic now.
    pub is_active: bool,
    /// The committed offsets. Those of a share group are its start offsets.
    pub offsets: BTreeMap<i32, i64>,
    /// The number of messages that a share group has not finished. It can have finished others after its start offset.
    pub lags: BTreeMap<i32, u64>,
}

#[derive(Default)]
pub(super) struct Readers {
    pub groups: BTreeMap<String, Reader>,
    pub doubts: BTreeSet<Doubt>,
}

impl Readers {
    /// Asks all coordinators. Each failure becomes a doubt.
    pub async fn gather(cluster: &Cluster, topic: &str) -> Readers {
        let mut readers = Readers::default();
        let mut cluster = cluster.share_connections();
        let request = DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
        let Some(described) = readers.accept(in_time(cluster.call_any(&request)).await) else { return readers };
        readers.accept(check(described.error_code, None));

        // ListGroups silently omits the groups that the user may not describe, and those of an offline partition.
        if described.cluster_authorized_operations & DESCRIBE == 0 {
            readers.doubts.insert(Doubt::Unlisted);
        }
        match in_time(find(&mut cluster, "__consumer_offsets")).await {
            Ok(offsets) if offsets.partitions.iter().all(|partition| partition.leader_id >= 0) => {}
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) if error.is_denied() => drop(readers.doubts.insert(Doubt::Unlisted)),
            _ => drop(readers.doubts.insert(Doubt::Unanswered)),
        }

        for broker in described.brokers {
            let asked = readers.ask_broker(&mut cluster, broker.broker_id, topic).await;
            readers.accept(asked);
        }
        readers
    }

    fn accept<T>(&mut self, result: Result<T, ClientError>) -> Option<T> {
        match result {
            Ok(value) => return Some(value),
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => false,
            Err(error) if error.is_denied() => self.doubts.insert(Doubt::Denied),
            Err(_) => self.doubts.insert(Doubt::Unanswered),
        };
        None
    }

    async fn ask_broker(&mut self, cluster: &mut Cluster, broker: i32, topic: &str) -> Result<(), ClientError> {
        let connection = in_time(cluster.node(broker)).await?;
        let listed = in_time(connection.call(&ListGroupsRequest::default())).await?;
        self.accept(check(listed.error_code, None));

        for groups in listed.groups.chunks(CONCURRENT_GROUPS_MAX) {
            let mut request = OffsetFetchRequest::default();
            let mut descriptions = Vec::new();
            for group in groups {
                let group_id = group.group_id.clone();
                if type_of(group) != GroupType::Share {
                    request.groups.push(OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() });
                }
                descriptions.push(in_time(describe(cluster.share_connections(), group, topic)));
            }

            let mut commits = BTreeMap::new();
            if !request.groups.is_empty() {
                for group in in_time(connection.call_up_to(&request, FETCH_BY_NAME_MAX)).await?.groups {
                    commits.insert(group.group_id.clone(), self.commits(group, topic));
                }
            }

            for (group, described) in groups.iter().zip(join_all(descriptions).await) {
                let mut reader = self.accept(described).unwrap_or_default();
                reader.group_type = type_of(group);
                reader.offsets.extend(commits.remove(&group.group_id).unwrap_or_default());
                if reader.is_active || !reader.offsets.is_empty() {
                    self.groups.insert(group.group_id.clone(), reader);
                } else if group.protocol_type == "consumer" && REBALANCING.contains(&group.group_state.as_str()) {
                    self.doubts.insert(Doubt::Rebalancing);
                }
            }
        }
        Ok(())
    }

    fn commits(&mut self, group: OffsetFetchResponseGroup, topic: &str) -> BTreeMap<i32, i64> {
        self.accept(check(group.error_code, None));
        let mut offsets = BTreeMap::new();
        for partition in group.topics.into_iter().filter(|it| it.name == topic).flat_map(|it| it.partitions) {
            if self.accept(check(partition.error_code, None)).is_some() && partition.committed_offset >= 0 {
                offsets.insert(partition.partition_index, partition.committed_offset);
            }
        }
        offsets
    }
}

fn type_of(group: &ListedGroup) -> GroupType {
    match group.group_type.to_lowercase().as_str() {
        "consumer" => GroupType::Consumer,
        "share" => GroupType::Share,
        "streams" => GroupType::Streams,
        _ => GroupType::Classic,
    }
}

/// Returns what a group's commits do not tell.
async fn describe(mut cluster: Cluster, group: &ListedGroup, topic: &str) -> Result<Reader, ClientError> {
    let id = &group.group_id;
    let mut reader = Reader::default();
    if type_of(group) == GroupType::Share {
        for (partition, progress) in cluster.share_group_offsets(id).await? {
            if &*partition.topic == topic {
                let progress = progress?;
                reader.offsets.extend(progress.start_offset.map(|offset| (partition.partition, offset)));
                reader.lags.extend(progress.lag.map(|lag| (partition.partition, lag.unsigned_abs())));
            }
        }
    }
    if group.group_state == "Empty" {
        return Ok(reader);
    }

    let described = match type_of(group) {
        GroupType::Classic | GroupType::Consumer => cluster.describe_group(id).await?,
        GroupType::Share => cluster.describe_share_group(id).await?,
        GroupType::Streams => {
            let topology = cluster.describe_streams_group(id, false).await?.1.topology;
            for part in topology.and_then(|it| it.subtopologies).unwrap_or_default() {
                reader.is_active |= part.source_topics.iter().any(|name| name == topic)
                    || part.repartition_source_topics.iter().any(|it| it.name == topic);
            }
            return Ok(reader);
        }
    };
    let mut partitions = described.members.iter().flat_map(|it| it.assigned.iter().chain(it.target.iter().flatten()));
    reader.is_active = partitions.any(|partition| &*partition.topic == topic);
    reader.assignor = described.assignor;
    Ok(reader)
}
