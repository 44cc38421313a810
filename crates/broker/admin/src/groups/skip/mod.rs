//! Saves the next records of a group in another topic, and then moves the group behind them while its members run.
//!
//! The coordinator learns the new offsets only after the brokers have acknowledged the whole copy.
//! Any earlier failure skips nothing.

mod copy;
mod range;
mod refusal;
pub mod save_topic;

use std::collections::BTreeSet;

use client::{ClientError, Cluster, Delivery, DescribedGroup, OffsetSpec};
use coordinator::SKIP_MEMBER_ID;
use protocol::{ErrorCode, TopicPartition};

pub use self::copy::SaveTopic;
use self::range::Log;
pub use self::range::{Extent, Range, name, obstacle};
pub use self::refusal::Refusal;
use super::{Offsets, committed, report_of};

/// The failure of a skip.
pub type Failure = crate::Failure<Refusal>;

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(refusal)
    }
}

/// A requested skip.
#[derive(Debug, PartialEq, Eq)]
pub struct Skip {
    /// The id of the group.
    pub group: String,
    /// Empty for all partitions of the group.
    pub partitions: Vec<TopicPartition>,
    /// How far the group moves.
    pub extent: Extent,
    /// The topic for the records. `None` saves no copy.
    pub save_to: Option<String>,
    /// The number of partitions, if that topic is new. By default, it has one for each range.
    pub save_partitions: Option<i32>,
    /// Whether members may miss records in other partitions, in which the group has no offset.
    pub force: bool,
}

/// The changes of a skip.
pub struct Plan {
    /// The group and its members.
    pub group: DescribedGroup,
    /// The records to save and skip. No range is empty.
    pub ranges: Vec<Range>,
    /// `None` without a copy, or without ranges.
    pub save_topic: Option<SaveTopic>,
    /// The ends of the empty partitions that the rebalance would otherwise reset.
    /// The group gets them as its first offsets.
    first_offsets: Vec<(TopicPartition, i64)>,
}

/// A skip that the coordinator has accepted.
pub struct Outcome {
    /// The ranges of the plan, with the numbers of the saved records.
    pub ranges: Vec<Range>,
    /// The place of the last copy.
    pub last_copy: Option<Delivery>,
    /// The group's offsets after the copy. Its members can have processed saved records.
    pub committed: Offsets,
    /// The partitions that a member still has. The coordinator moves the group afterwards.
    pub waiting: BTreeSet<TopicPartition>,
}

/// Fixes the offsets of a skip, and checks the topic for its copy. `now_ms` is the time for that topic's retention.
pub async fn plan(cluster: &mut Cluster, skip: &Skip, now_ms: i64) -> Result<Plan, Failure> {
    let group = cluster.describe_group(&skip.group).await?;
    let committed = committed(cluster, &skip.group).await?;
    let read = group.members.iter().flat_map(|member| &member.assigned).chain(committed.keys()).collect();
    let partitions = range::select(read, skip.partitions.clone(), skip.extent)?;

    let mut ranges = Vec::new();
    for (partition, log) in logs(cluster, &partitions, skip.save_to.is_some()).await? {
        ranges.extend(Range::new(partition.clone(), committed.get(&partition).copied(), log, skip.extent)?);
    }

    let mut save_topic = None;
    if let Some(name) = &skip.save_to
        && !ranges.is_empty()
    {
        let wanted = (name.as_str(), skip.save_partitions);
        let topic = SaveTopic::check(cluster, wanted, (&group, &committed), &ranges, now_ms).await?;
        match (skip.extent, &mut ranges[..]) {
            (Extent::Records(_), [range]) if range.committed.is_none() && !group.members.is_empty() => {
                return Err(Refusal::UnknownPosition(range.partition.clone()).into());
            }
            (Extent::Records(count), [range]) => topic.shorten(cluster, range, count).await?,
            _ => {}
        }
        save_topic = Some(topic);
    }

    let exposed = logs(cluster, &range::exposed(&group, &committed, &ranges), true).await?;
    let first_offsets = range::first_offsets(exposed, skip.force)?;
    Ok(Plan { group, ranges, save_topic, first_offsets })
}

/// Returns the offsets from the start of each log to its last stable offset, or else to its end.
async fn logs(
    cluster: &mut Cluster,
    partitions: &BTreeSet<TopicPartition>,
    read_committed: bool,
) -> Result<Vec<Log>, Failure> {
    let wanted = |spec| partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let starts = cluster.list_offsets(wanted(OffsetSpec::Earliest), false).await?;
    let ends = cluster.list_offsets(wanted(OffsetSpec::Latest), read_committed).await?;

    let mut logs = Vec::new();
    for ((partition, start), (_, end)) in starts.into_iter().zip(ends) {
        let unknown = |error| Refusal::UnknownOffsets(partition.clone(), error);
        let offsets = start.map_err(unknown)?.offset..end.map_err(unknown)?.offset;
        logs.push((partition, offsets));
    }
    Ok(logs)
}

/// Checks that the user may move the group, that its coordinator can, and that no earlier skip waits.
pub async fn check(cluster: &mut Cluster, plan: &Plan) -> Result<(), Failure> {
    signal(cluster, plan, &[-1]).await
}

/// Sends negative offsets for each partition of a plan. They move nothing.
async fn signal(cluster: &mut Cluster, plan: &Plan, signals: &[i64]) -> Result<(), Failure> {
    let mut offsets = Vec::new();
    for (partition, _) in plan.offsets() {
        offsets.extend(signals.iter().map(|signal| (partition.clone(), *signal)));
    }

    let refusal = match cluster.skip_offsets(&plan.group.group_id, SKIP_MEMBER_ID, &offsets).await {
        Ok(waiting) if waiting.is_empty() => return Ok(()),
        Ok(waiting) => Refusal::Waiting(obstacle(&plan.group, &waiting)),
        Err(error) => match error.code() {
            Some(ErrorCode::InconsistentGroupProtocol) => Refusal::NoConsumers,
            Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => Refusal::Unsupported,
            _ => return Err(error.into()),
        },
    };
    Err(refusal.into())
}

/// Saves the records and moves the group. `note_records` gets the number of each portion of the copy.
pub async fn apply(cluster: &mut Cluster, plan: &Plan, note_records: impl FnMut(usize)) -> Result<Outcome, Failure> {
    check(cluster, plan).await?;

    // Save first. If the group moved first, a failed copy would leave records that are neither read nor saved.
    let mut ranges = plan.ranges.clone();
    let last_copy = match &plan.save_topic {
        Some(topic) => topic.fill(cluster, &mut ranges, note_records).await?,
        None => None,
    };

    let committed = check_undisturbed(cluster, plan).await?;
    let waiting = move_group(cluster, plan).await?;
    Ok(Outcome { ranges, last_copy, committed, waiting })
}

/// Returns the committed offsets. After a rewind, the group would skip records that the copy lacks.
async fn check_undisturbed(cluster: &mut Cluster, plan: &Plan) -> Result<Offsets, Failure> {
    let committed = committed(cluster, &plan.group.group_id).await?;
    let skips = recent_skips(cluster, &plan.group.group_id).await?;
    for range in &plan.ranges {
        if committed.get(&range.partition).copied() < range.committed {
            return Err(Refusal::Rewound(range.partition.clone()).into());
        }
        if range.skip_among(&skips).is_some_and(|other| other.to_offset > range.start) {
            return Err(Refusal::Overtaken(range.partition.clone()).into());
        }
    }
    Ok(committed)
}

/// Returns the skips that wait at the coordinator, or that have just ended.
pub async fn recent_skips(cluster: &mut Cluster, group_id: &str) -> Result<Vec<diagnostics::Skip>, ClientError> {
    Ok(report_of(cluster, group_id).await?.map(|report| report.skips).unwrap_or_default())
}

/// The last step of [`apply`]. Returns the partitions that still wait. A new coordinator does not know the skip, so a
/// caller that waits for them repeats this step.
pub async fn move_group(cluster: &mut Cluster, plan: &Plan) -> Result<BTreeSet<TopicPartition>, Failure> {
    let waiting = cluster.skip_offsets(&plan.group.group_id, SKIP_MEMBER_ID, &plan.offsets()).await;
    Ok(waiting.map_err(Refusal::Unconfirmed)?)
}

impl Plan {
    fn offsets(&self) -> Vec<(TopicPartition, i64)> {
        let ends = self.ranges.iter().map(|range| (range.partition.clone(), range.end));
        ends.chain(self.first_offsets.clone()).collect()
    }
}
