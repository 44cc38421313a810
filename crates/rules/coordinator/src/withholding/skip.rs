//! Moves a running group forward: withholds a partition until no member reads it, commits the new offset, and assigns
//! it again.
//!
//! The sender has saved the records before it asks. A skip therefore completes without its sender, and needs no lease.

use metadata::Topic;
use protocol::messages::OffsetCommitRequest;
use protocol::{ErrorCode, Uuid};

use super::{PartitionSet, Reassignable, Withholding, review};
use crate::context::Context;
use crate::offsets::{commit_error, each_partition, own_commit};
use crate::{LiveGroups, Notice, Record, Reply};

/// An OffsetCommit with this member id is a [`Request::Skip`](crate::Request::Skip). Apache Kafka rejects it, if its
/// generation is not negative.
pub const SKIP_MEMBER_ID: &str = "yeoul-skip";
/// With this offset, a skip claims the group, so that no second sender saves the same records. The claim withholds no
/// partition, and refuses only other claims.
pub const SKIP_CLAIM_OFFSET: i64 = -2;
/// With this offset, a skip ends the claim. A request with both offsets renews it.
pub const SKIP_RELEASE_OFFSET: i64 = -3;
/// How long a claim lasts without a release, as when its sender has died.
const CLAIM_MS: i64 = 60_000;
/// How long the group ignores commits before the end of a skip. It is the default of `max.poll.interval.ms`.
const GUARD_MS: i64 = 300_000;
/// A skip and its committed offset, each in a new tree, without the topic's name.
const SKIP_BYTES: usize = 2_048;

/// The move of a group in one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Skip {
    /// A new topic with the same name has other records.
    topic_id: Uuid,
    /// The next offset to read.
    offset: i64,
    /// The committed offset when the skip ended. The members have processed the records before it.
    reached: Option<i64>,
    /// The uptime until which the skip protects its offset. `None` while the skip waits for the partition.
    guards_until_ms: Option<i64>,
}

impl Withholding {
    pub(super) fn waiting_skips(&self, topic: &str) -> impl Iterator<Item = i32> {
        self.skips.partitions_of(topic).filter(|partition| self.waits(topic, *partition))
    }

    fn waits(&self, topic: &str, partition: i32) -> bool {
        self.skips.get(topic, partition).is_some_and(|skip| skip.guards_until_ms.is_none())
    }

    /// Drops the records of a commit that would undo a recent skip. A worker thread can commit long after its member
    /// has lost the partition, and an error would end its program.
    /// The reset by an administrator ends the skips of its partitions instead.
    pub fn guard_skips(&mut self, records: &mut Vec<Record>, is_reset: bool) {
        records.retain(|record| {
            let Record::Offset { topic, partition, value: Some(value), .. } = record else { return true };
            if is_reset {
                self.end_skip(topic, *partition);
            }
            self.skips
                .get(topic, *partition)
                .is_none_or(|skip| skip.guards_until_ms.is_none() || skip.offset <= value.offset)
        });
    }

    /// Forgets the skip of a partition whose offset an administrator has reset or deleted.
    pub fn end_skip(&mut self, topic: &str, partition: i32) {
        self.skips.set(topic, partition, None);
    }

    /// Starts or ends the claim, if the request has such an offset.
    fn update_claim(&mut self, request: &OffsetCommitRequest, uptime_ms: i64) -> Result<(), ErrorCode> {
        let partitions = || request.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions().any(|partition| partition.committed_offset == SKIP_RELEASE_OFFSET) {
            self.claimed_until_ms = None;
        }
        if partitions().all(|partition| partition.committed_offset != SKIP_CLAIM_OFFSET) {
            return Ok(());
        }

        if self.claimed_until_ms.is_some_and(|until_ms| uptime_ms < until_ms) {
            return Err(ErrorCode::OperationNotAttempted);
        }
        self.claimed_until_ms = Some(uptime_ms + CLAIM_MS);
        Ok(())
    }

    fn add_skip(&mut self, topic: &Topic, partition: i32, offset: i64) {
        let earlier = self.skips.get(&topic.name, partition).filter(|skip| skip.topic_id == topic.id);
        let offset = earlier.map_or(offset, |skip| skip.offset.max(offset));
        self.skips.set(
            &topic.name,
            partition,
            Some(Skip { topic_id: topic.id, offset, reached: None, guards_until_ms: None }),
        );
    }
}

impl LiveGroups {
    /// Returns the skips of a group that wait, or that have ended in the last five minutes.
    pub fn recent_skips(&self, group_id: &str) -> Vec<diagnostics::Skip> {
        let skips = self
            .find(group_id)
            .and_then(|group| group.withholding())
            .into_iter()
            .flat_map(|withholding| withholding.skips.iter());
        let describe = |(topic, partition, skip): (&str, i32, &Skip)| diagnostics::Skip {
            topic: topic.to_owned(),
            partition,
            from_offset: skip.reached,
            to_offset: skip.offset,
        };
        skips.map(describe).collect()
    }

    /// Handles a [`Request::Skip`](crate::Request::Skip).
    pub(crate) fn skip(&mut self, request: &OffsetCommitRequest, context: &mut Context) -> Reply {
        if let Err(error) = self.add_skips(request, context) {
            return Reply::OffsetCommit(commit_error(request, error));
        }
        if let Some(group) = self.reassignable(&request.group_id) {
            review(group, context);
        }

        let withholding = self.find(&request.group_id).and_then(|group| group.withholding());
        Reply::OffsetCommit(each_partition(request, |topic, partition| {
            let waits =
                withholding.is_some_and(|withholding| withholding.waits(&topic.name, partition.partition_index));
            if waits { ErrorCode::RebalanceInProgress } else { ErrorCode::None }
        }))
    }

    fn add_skips(&mut self, request: &OffsetCommitRequest, context: &Context) -> Result<(), ErrorCode> {
        let group_id = request.group_id.as_str();
        if self.find(group_id).is_none() {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let group = self.reassignable(group_id).filter(|group| group.assigned(context.catalog).is_some());
        let withholding = group.ok_or(ErrorCode::InconsistentGroupProtocol)?.withholding_mut();
        withholding.update_claim(request, context.now.uptime_ms)?;

        let wanted = request.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|partition| (topic.name.as_str(), partition.partition_index, partition.committed_offset))
        });
        let forward = wanted.filter(|(topic, number, offset)| {
            *offset >= 0 && committed(group_id, topic, *number, context) < Some(*offset)
        });

        let added = forward.clone().filter(|(topic, number, _)| withholding.skips.get(topic, *number).is_none());
        if !context.ask_for_room(added.map(|(topic, ..)| SKIP_BYTES + 2 * topic.len()).sum()) {
            return Err(ErrorCode::InvalidCommitOffsetSize);
        }

        for (name, number, offset) in forward {
            let topic = context.catalog.image.topics.by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            withholding.add_skip(topic, number, offset);
        }
        Ok(())
    }
}

fn committed(group_id: &str, topic: &str, partition: i32, context: &Context) -> Option<i64> {
    Some(context.saved.get(group_id)?.offsets.get(topic, partition)?.offset)
}

/// Completes the skips whose partitions no member reads.
/// Returns whether the assignment still contains a partition to skip.
pub(super) fn advance(group: &mut dyn Reassignable, context: &mut Context) -> bool {
    let skips = std::mem::take(&mut group.withholding_mut().skips);
    let has_waiting = skips.iter().any(|(.., skip)| skip.guards_until_ms.is_none());
    let assigned = if has_waiting { group.assigned(context.catalog) } else { Some(PartitionSet::default()) };
    let Some(assigned) = assigned else { return false };

    let mut must_revoke = false;
    for (name, partition, skip) in skips.iter() {
        let Some(topic) = context.catalog.image.topics.by_id(skip.topic_id) else { continue };
        let is_assigned = assigned.get(name, partition).is_some();
        let next = match skip.guards_until_ms {
            Some(until_ms) => (context.now.uptime_ms < until_ms).then_some(*skip),
            None => Some(try_complete(group, (topic, partition), *skip, is_assigned, context)),
        };
        must_revoke |= is_assigned && next.is_some_and(|skip| skip.guards_until_ms.is_none());
        group.withholding_mut().skips.set(name, partition, next);
    }
    must_revoke
}

/// Returns the next state of a waiting skip. It ends if the group has passed its offset.
fn try_complete(
    group: &dyn Reassignable,
    (topic, partition): (&Topic, i32),
    skip: Skip,
    is_assigned: bool,
    context: &mut Context,
) -> Skip {
    let group_id = &**group.id();
    let name = &*topic.name;
    let reached = committed(group_id, name, partition, context);
    let ended = Skip { reached, guards_until_ms: Some(context.now.uptime_ms + GUARD_MS), ..skip };
    if reached >= Some(skip.offset) {
        return ended;
    }

    // The new offset would replace that of an open transaction, which can be higher.
    let is_pending = context.saved.get(group_id).is_some_and(|saved| saved.is_pending(name, partition));
    if is_assigned || is_pending || group.is_revoking(topic, partition) {
        return skip;
    }

    context.append(own_commit(group_id, topic, partition, skip.offset, "", context.now.wall_ms));
    context.decision.send(Notice::Skipped(group.id().clone(), topic.name.clone(), partition, skip.offset));
    ended
}
