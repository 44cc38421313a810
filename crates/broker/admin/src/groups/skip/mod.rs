//! Saves the next records of a group in another topic, and then moves the group behind them while its members run.
//!
//! The coordinator learns the new offsets only after the brokers have acknowledged the whole copy.
//! Any earlier failure skips nothing.

mod copy;
mod range;
mod refusal;
mod save_topic;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use client::{ClientError, Cluster, Delivery, DescribedGroup, OffsetSpec};
use coordinator::{SKIP_CLAIM_OFFSET, SKIP_MEMBER_ID, SKIP_RELEASE_OFFSET};
use diagnostics::GroupType;
use protocol::{ErrorCode, TopicPartition};

pub use self::copy::SaveTopic;
use self::range::Log;
pub use self::range::{Extent, Range, name, obstacle};
pub use self::refusal::Refusal;
pub use self::save_topic::Hazard;
use super::reset::all_offsets;
use super::{Offsets, committed, count, hides_topics, membership, report_of};

/// A claim lasts for a minute, so a long copy renews it.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(15);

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
    /// Whether the group can read topics that the user may not describe. The plan cannot protect their partitions.
    pub hides_topics: bool,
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
    if let (GroupType::Share | GroupType::Streams, _) = membership(cluster, &skip.group).await? {
        return Err(Refusal::NoConsumers.into());
    }
    let group = cluster.describe_group(&skip.group).await?;
    let committed = committed(cluster, &skip.group).await?;
    let read = group.members.iter().flat_map(|member| &member.assigned).chain(committed.keys()).collect();
    let partitions = range::select(read, skip.partitions.clone(), skip.extent)?;

    let mut ranges = Vec::new();
    for (partition, log) in logs(cluster, partitions, skip.save_to.is_some()).await? {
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
            (_, [range]) if range.end == range.start + 1 => topic.shorten(cluster, range, 1).await?,
            (_, ranges) => {
                let offsets = Vec::from_iter(ranges.iter().map(|it| (it.partition.clone(), it.start..it.end)));
                for (range, records) in ranges.iter_mut().zip(count(cluster, &offsets).await) {
                    range.records = records;
                }
            }
        }
        save_topic = Some(topic);
    }

    // Kafka reports a classic member's partitions also in the topics that the user may not describe.
    let mut hides_topics = hides_topics(cluster, &skip.group).await;
    let mut exposed = BTreeSet::new();
    for partition in range::exposed(&group, &committed, &ranges) {
        if cluster.partitions(&partition.topic, false).await.is_err_and(|error| error.is_denied()) {
            hides_topics = true;
        } else {
            exposed.insert(partition);
        }
    }
    let first_offsets = range::first_offsets(logs(cluster, exposed, true).await?, skip.force)?;
    Ok(Plan { group, ranges, save_topic, hides_topics, first_offsets })
}

/// Returns the offsets from the start of each log to its last stable offset, or else to its end.
async fn logs(
    cluster: &mut Cluster,
    partitions: BTreeSet<TopicPartition>,
    is_stable: bool,
) -> Result<Vec<Log>, Refusal> {
    let partitions = Vec::from_iter(partitions);
    let starts = all_offsets(cluster, &partitions, OffsetSpec::Earliest, false).await?;
    let ends = all_offsets(cluster, &partitions, OffsetSpec::Latest, is_stable).await?;
    Ok(starts.into_iter().zip(ends.into_values()).map(|((partition, start), end)| (partition, start..end)).collect())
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
            Some(ErrorCode::OperationNotAttempted) => Refusal::Claimed,
            Some(ErrorCode::InconsistentGroupProtocol) => Refusal::NoConsumers,
            Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => Refusal::Unsupported,
            _ => return Err(error.into()),
        },
    };
    Err(refusal.into())
}

/// Claims the group, saves the records and moves the group. `note_records` gets the number of each portion of the copy.
pub async fn apply(cluster: &mut Cluster, plan: &Plan, note_records: impl FnMut(usize)) -> Result<Outcome, Failure> {
    // The coordinator grants one claim at a time, so commands and consoles save a record only once.
    let outcome = match signal(cluster, plan, &[SKIP_CLAIM_OFFSET]).await {
        Err(refused @ Failure::Refused(Refusal::Claimed)) => return Err(refused),
        Err(failure) => Err(failure),
        Ok(()) => {
            let renewals = renew_claim(cluster.share_connections(), plan);
            tokio::select! {
                outcome = save_and_move(cluster, plan, note_records) => outcome,
                never = renewals => match never {},
            }
        }
    };

    // If this fails, the claim expires.
    let _ = signal(cluster, plan, &[SKIP_RELEASE_OFFSET]).await;
    outcome
}

/// The coordinator applies both offsets of the request at once, so no rival gets the claim between them.
async fn renew_claim(mut cluster: Cluster, plan: &Plan) -> Infallible {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        let _ = signal(&mut cluster, plan, &[SKIP_RELEASE_OFFSET, SKIP_CLAIM_OFFSET]).await;
    }
}

async fn save_and_move(
    cluster: &mut Cluster,
    plan: &Plan,
    note_records: impl FnMut(usize),
) -> Result<Outcome, Failure> {
    // The previous owner of the claim can have skipped these records.
    let committed = check_undisturbed(cluster, plan).await?;
    if plan.ranges.iter().all(|range| committed.get(&range.partition) >= Some(&range.end)) {
        return Err(Refusal::Outdated.into());
    }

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
    let is_disturbed = |range: &Range| {
        let is_rewound = committed.get(&range.partition).copied() < range.committed;
        is_rewound || range.skip_among(&skips).is_some_and(|other| other.to_offset > range.start)
    };
    if plan.ranges.iter().any(is_disturbed) { Err(Refusal::Outdated.into()) } else { Ok(committed) }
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
