//! Deletes a group without members, with its offsets.

use std::collections::BTreeSet;

use client::Cluster;
use diagnostics::GroupType;
use protocol::{ErrorCode, TopicPartition};

use super::reset::{self, Scenario};
use super::{Failure, Group, Refusal, hides_topics};
use crate::Count;

/// What a deletion removes.
pub struct Plan {
    /// The group. [`apply`] refuses while it has members.
    pub group: Group,
    /// The topics of its offsets.
    pub topics: BTreeSet<String>,
    /// The records of these topics that the group has not read. `None` if a leader does not answer.
    pub unread: Option<Count>,
    /// Whether the deletion can also remove offsets in topics that the user may not describe.
    pub hides_topics: bool,
}

/// Describes a group, and counts its unread records.
pub async fn plan(cluster: &mut Cluster, id: &str) -> Result<Plan, Failure> {
    let group = Group::describe(cluster, id).await?;
    let topics = group.offsets.keys().map(|it| it.topic.to_string()).collect();
    let unread = unread(cluster, &group, &topics).await.ok();
    Ok(Plan { group, topics, unread, hides_topics: hides_topics(cluster, id).await })
}

/// The unread records are those that a reset to the end would skip.
async fn unread(cluster: &mut Cluster, group: &Group, topics: &BTreeSet<String>) -> Result<Count, Failure> {
    let mut wanted = Vec::new();
    for topic in topics {
        for it in cluster.partitions(topic, false).await? {
            wanted.push((TopicPartition::new(topic.as_str(), it.partition), Scenario::ToLatest));
        }
    }

    let plan = reset::plan(cluster, &group.offsets, wanted).await?;
    let offsets: i64 = plan.changes().iter().map(|it| it.new_offset - it.current_offset.unwrap_or(0)).sum();
    // A share group can have finished records behind its start offsets.
    let has_finished_some = group.group_type == GroupType::Share && group.share_lag < offsets;
    Ok(if has_finished_some { Count::up_to(plan.skipped().messages) } else { plan.skipped() })
}

/// Deletes the group, unless it has members, or other offsets than in the plan.
pub async fn apply(cluster: &mut Cluster, id: &str, plan: &Plan) -> Result<(), Failure> {
    let group = Group::describe(cluster, id).await?;
    group.check_empty()?;
    if group.offsets != plan.group.offsets {
        return Err(Failure::Refused(Refusal::Outdated));
    }

    // After a lost response, the repeated request finds no group.
    match cluster.delete_group(id).await {
        Err(error) if error.code() != Some(ErrorCode::GroupIdNotFound) => Err(error.into()),
        _ => Ok(()),
    }
}
