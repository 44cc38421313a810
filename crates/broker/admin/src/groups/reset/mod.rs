//! Moves the offsets of a group without members.

mod effect;
mod scenario;

use std::collections::{BTreeMap, BTreeSet};

use authorizer::Operation;
use client::{ClientError, Cluster, OffsetSpec};
use diagnostics::GroupType;
use protocol::messages::MetadataRequest;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::{ApiError, ErrorCode, TopicPartition};
use schemars::JsonSchema;
use serde::Serialize;

pub use self::effect::{OffsetChange, OffsetEffect};
pub use self::scenario::{PartitionOffsets, Scenario, Target};
use super::{Failure, Group, Offsets, Refusal, count, if_found, lacks};
use crate::Count;

/// The new offsets and their effects.
#[derive(Serialize, JsonSchema)]
pub struct Plan {
    /// The partitions.
    pub partitions: Vec<OffsetEffect>,
}

impl Plan {
    /// Returns the number of unread records that the group skips.
    pub fn skipped(&self) -> Count {
        self.partitions.iter().map(|it| it.count(it.skipped)).sum()
    }

    /// Returns the number of records that the group reads again.
    pub fn repeated(&self) -> Count {
        self.partitions.iter().map(|it| it.count(it.repeated)).sum()
    }

    /// Counts the records behind the new offsets.
    pub async fn count_remaining(&self, cluster: &Cluster) -> Count {
        let behind =
            |it: &OffsetEffect| it.change.new_offset..it.change.new_offset.saturating_add_unsigned(it.remaining);
        let ranges = Vec::from_iter(self.partitions.iter().map(|it| (it.change.topic_partition(), behind(it))));
        count(cluster, &ranges).await.into_iter().sum()
    }

    /// Returns the new offsets.
    pub fn offsets(&self) -> Vec<(TopicPartition, i64)> {
        self.partitions.iter().map(|it| (it.change.topic_partition(), it.change.new_offset)).collect()
    }

    /// Returns the part of the plan that [`apply`] needs.
    pub fn changes(&self) -> Vec<OffsetChange> {
        self.partitions.iter().map(|it| it.change.clone()).collect()
    }
}

/// Fixes the new offsets of a group that has `committed`, and counts the records between the old and the new ones.
pub async fn plan(
    cluster: &mut Cluster,
    committed: &Offsets,
    wanted: Vec<(TopicPartition, Scenario)>,
) -> Result<Plan, Failure> {
    let mut plan = plan_without_reading(cluster, committed, wanted).await?;
    let passed = Vec::from_iter(plan.partitions.iter().map(|it| (it.change.topic_partition(), it.passed.clone())));
    for (effect, count) in plan.partitions.iter_mut().zip(count(cluster, &passed).await) {
        effect.narrow(count);
    }
    Ok(plan)
}

/// Like [`plan`], but each count is an upper limit.
pub async fn plan_without_reading(
    cluster: &mut Cluster,
    committed: &Offsets,
    wanted: Vec<(TopicPartition, Scenario)>,
) -> Result<Plan, Failure> {
    let known = known(cluster, &wanted, committed, false).await?;
    let mut partitions = Vec::new();
    for (it, scenario) in wanted {
        let effect = effect::effect(it.topic.to_string(), it.partition, known[&it], scenario);
        partitions.push(effect.ok_or(Failure::Refused(Refusal::NoOffsetToShift(it)))?);
    }
    Ok(Plan { partitions })
}

/// Rejects all changes if the group differs from their plan, or if the coordinator would reject some of them.
/// It would apply the others.
pub async fn check(cluster: &mut Cluster, id: &str, changes: &[OffsetChange]) -> Result<(), Failure> {
    let topics: BTreeSet<String> = changes.iter().map(|it| it.topic.clone()).collect();
    let named = topics.into_iter().map(|name| MetadataRequestTopic { name: Some(name), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(named.collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let topics = cluster.call_any(&request).await?.topics;
    if let Some(topic) = topics.into_iter().find(|it| lacks(it.topic_authorized_operations, Operation::Read)) {
        let message = format!("A reset needs Read on the topic {}.", topic.name.unwrap_or_default());
        return Err(ClientError::from(ApiError::new(ErrorCode::TopicAuthorizationFailed, message)).into());
    }

    // A reset creates its group.
    let group = if_found(Group::describe(cluster, id).await)?.unwrap_or_default();
    group.check_empty()?;
    if changes.iter().any(|it| group.offsets.get(&it.topic_partition()) != it.current_offset.as_ref()) {
        return Err(Failure::Refused(Refusal::Outdated));
    }
    Ok(())
}

/// Sets the new offsets of a plan, if they pass [`check`].
pub async fn apply(
    cluster: &mut Cluster,
    id: &str,
    group_type: GroupType,
    changes: &[OffsetChange],
) -> Result<(), Failure> {
    check(cluster, id, changes).await?;

    let offsets = Vec::from_iter(changes.iter().map(|it| (it.topic_partition(), it.new_offset)));
    if group_type != GroupType::Share {
        return Ok(cluster.alter_group_offsets(id, &offsets).await?);
    }
    for result in cluster.alter_share_group_offsets(id, &offsets).await?.into_values() {
        result?;
    }
    Ok(())
}

/// Returns the offsets that a reset needs for each partition. All partitions must exist.
pub async fn known(
    cluster: &mut Cluster,
    wanted: &[(TopicPartition, Scenario)],
    committed: &Offsets,
    read_committed: bool,
) -> Result<BTreeMap<TopicPartition, PartitionOffsets>, Failure> {
    let partitions: Vec<TopicPartition> = wanted.iter().map(|(partition, _)| partition.clone()).collect();
    let time = wanted.iter().find_map(|(_, scenario)| match scenario {
        Scenario::ToTime(time) | Scenario::BackToTime(time) => Some(*time),
        _ => None,
    });

    // The end comes last, so that it is not before a record that arrives between the requests.
    let earliest = all_offsets(cluster, &partitions, OffsetSpec::Earliest, read_committed).await?;
    let at_time = match time {
        Some(time) => all_offsets(cluster, &partitions, OffsetSpec::Timestamp(time), read_committed).await?,
        None => BTreeMap::new(),
    };
    let latest = all_offsets(cluster, &partitions, OffsetSpec::Latest, read_committed).await?;

    let known = |partition: TopicPartition| {
        let offset = |offsets: &Offsets| offsets.get(&partition).copied();
        let known = PartitionOffsets {
            earliest: offset(&earliest).unwrap_or_default(),
            latest: offset(&latest).unwrap_or_default(),
            committed: offset(committed),
            at_time: offset(&at_time).filter(|offset| *offset >= 0),
        };
        (partition, known)
    };
    Ok(partitions.iter().cloned().map(known).collect())
}

/// Returns the offsets of the partitions. Fails if a partition does not exist.
pub async fn all_offsets(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    read_committed: bool,
) -> Result<Offsets, Failure> {
    let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let mut offsets = BTreeMap::new();
    let mut missing = Vec::new();
    for (partition, found) in cluster.list_offsets(wanted, read_committed).await? {
        match found {
            Ok(found) => {
                offsets.insert(partition, found.offset);
            }
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => missing.push(partition),
            Err(error) => return Err(error.into()),
        }
    }
    if missing.is_empty() { Ok(offsets) } else { Err(Failure::Refused(Refusal::MissingPartitions(missing))) }
}
