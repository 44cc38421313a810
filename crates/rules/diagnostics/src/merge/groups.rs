//! Joins the coordinators' groups with the leaders' logs.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::Cursor;
use super::commit_rate::{CommitRate, Observation};
use crate::group::LagHistory;
use crate::topic::distance;
use crate::{
    Commit, Group, GroupPartition, GroupReading, GroupTopic, GroupType, Lag, Lookup, Partition, Progress, ReadSource,
    Reading, Reason, Sample, ShareOffset, Topic,
};

/// A message this close to the end of its log may belong to an open transaction.
const TRANSACTION_OFFSETS_MAX: u64 = 1_000;

/// A group whose lag is still to be derived.
pub(super) struct DraftGroup {
    pub(super) group: Group,
    /// The group in the previous sample.
    pub(super) before: Option<Arc<Group>>,
}

/// A partition with a commit, a member or both.
#[derive(Clone, Copy, Default)]
struct Claim {
    topic_index: usize,
    partition: i32,
    commit: Option<Commit>,
    share: Option<ShareOffset>,
    member: Option<u32>,
    /// Whether a skip has recently moved the group in this partition, and to which offset.
    skipped_to: Option<i64>,
}

/// Removes the groups from the readings. Returns them ordered by id.
pub(super) fn draft(readings: &mut BTreeMap<i32, Reading>, sample: &Sample, previous: &Sample) -> Vec<DraftGroup> {
    let mut groups = Vec::new();
    for (coordinator, reading) in readings {
        groups.extend(std::mem::take(&mut reading.groups).into_iter().map(|group| (*coordinator, group)));
    }
    groups.sort_unstable_by(|(_, a), (_, b)| a.id.cmp(&b.id));
    // While a coordinator moves, two brokers can report a group.
    groups.dedup_by(|(_, a), (_, b)| a.id == b.id);
    let mut earlier = [&previous.groups, &previous.missing_groups].map(|groups| Cursor::new(groups, |group| &group.id));
    let topic_indexes: HashMap<&str, usize> = sample.topics.iter().map(|topic| &*topic.name).zip(0..).collect();
    let mut claims = Vec::new();
    let draft = |(coordinator, mut reading): (i32, GroupReading)| {
        let before = earlier.iter_mut().find_map(|groups| groups.find(&reading.id)).cloned();
        reading.members.sort_by(|a, b| {
            (&a.member.client_id, &a.member.member_id).cmp(&(&b.member.client_id, &b.member.member_id))
        });
        collect_claims(&reading, &topic_indexes, sample.at_ms, &mut claims);
        DraftGroup { group: draft_group(coordinator, reading, &claims, sample, before.as_deref()), before }
    };
    groups.into_iter().map(draft).collect()
}

/// Orders the claims by topic and partition. The commit of a partition precedes its members.
fn collect_claims(reading: &GroupReading, topic_indexes: &HashMap<&str, usize>, now_ms: i64, claims: &mut Vec<Claim>) {
    claims.clear();
    for (topic, commits) in &reading.commits {
        let Some(&topic_index) = topic_indexes.get(topic.as_str()) else { continue };
        let claim = |commit: &Commit| Claim {
            topic_index,
            partition: commit.partition,
            commit: Some(*commit),
            ..Claim::default()
        };
        claims.extend(commits.iter().filter(|commit| commit.offset >= 0).map(claim));
    }
    for (topic, offsets) in &reading.share_offsets {
        let Some(&topic_index) = topic_indexes.get(topic.as_str()) else { continue };
        claims.extend(offsets.iter().map(|share| {
            let commit = share.position().map(|offset| Commit { partition: share.partition, offset, at_ms: now_ms });
            Claim { topic_index, partition: share.partition, commit, share: Some(*share), ..Claim::default() }
        }));
    }
    for (member, index) in reading.members.iter().zip(0..) {
        for (topic, partitions) in &member.assignment {
            let Some(&topic_index) = topic_indexes.get(topic.as_str()) else { continue };
            claims.extend(partitions.iter().map(|&partition| Claim {
                topic_index,
                partition,
                member: Some(index),
                ..Claim::default()
            }));
        }
    }
    for skip in reading.obstacles.iter().flat_map(|obstacles| &obstacles.skips) {
        let Some(&topic_index) = topic_indexes.get(skip.topic.as_str()) else { continue };
        claims.push(Claim {
            topic_index,
            partition: skip.partition,
            skipped_to: Some(skip.to_offset),
            ..Claim::default()
        });
    }
    claims.sort_by_key(|claim| (claim.topic_index, claim.partition));
}

fn draft_group(
    coordinator: i32,
    reading: GroupReading,
    claims: &[Claim],
    sample: &Sample,
    before: Option<&Group>,
) -> Group {
    let GroupReading { id, group_type, state, state_since_ms, protocol_type, members, collision, obstacles, .. } =
        reading;
    let at = Observation { now_ms: sample.at_ms, is_deserted: members.is_empty() && !protocol_type.is_empty() };
    let by_topic = || claims.chunk_by(|a, b| a.topic_index == b.topic_index);
    let mut topics = Vec::with_capacity(by_topic().count());
    for claims in by_topic() {
        let topic = &sample.topics[claims[0].topic_index];
        let Some(mut read) = draft_topic(topic, claims, earlier_read(before, topic), at) else { continue };
        if group_type == GroupType::Share {
            read.further_members = further_members(claims);
        }
        topics.push(read);
    }
    let members: Vec<_> = members.into_iter().map(|reading| reading.member).collect();
    let progress = Progress::UNKNOWN;
    Group {
        id,
        group_type,
        coordinator,
        state,
        state_since_ms,
        protocol_type,
        progress,
        topics,
        members,
        collision,
        obstacles,
    }
}

fn further_members(claims: &[Claim]) -> Vec<(i32, u32)> {
    let by_partition = claims.chunk_by(|a, b| a.partition == b.partition);
    by_partition
        .flat_map(|same| same.iter().filter_map(|claim| Some((claim.partition, claim.member?))).skip(1))
        .collect()
}

/// Returns a group's figures for a topic in the previous sample, unless the topic was deleted and created again.
pub(super) fn earlier_read<'a>(before: Option<&'a Group>, topic: &Topic) -> Option<&'a GroupTopic> {
    before?.topic(&topic.name).filter(|before| before.topic_id == topic.id)
}

/// Returns `None` if none of the claimed partitions exists.
fn draft_topic(topic: &Topic, claims: &[Claim], before: Option<&GroupTopic>, at: Observation) -> Option<GroupTopic> {
    let by_partition = || claims.chunk_by(|a, b| a.partition == b.partition);
    let mut partitions = Vec::with_capacity(by_partition().count().min(topic.partitions.len()));
    for same in by_partition() {
        let claim = Claim {
            member: same.iter().find_map(|claim| claim.member),
            skipped_to: same.iter().find_map(|claim| claim.skipped_to),
            ..same[0]
        };
        let Some(partition) = topic.partition(claim.partition) else { continue };
        partitions.push(draft_partition(
            claim,
            partition,
            before.and_then(|before| before.partition(claim.partition)),
            at,
        ));
    }
    (!partitions.is_empty()).then(|| GroupTopic {
        topic: topic.name.clone(),
        topic_id: topic.id,
        topic_index: claims[0].topic_index,
        retention_ms: topic.retention.and_then(|retention| retention.ms),
        progress: Progress::UNKNOWN,
        partitions,
        further_members: Vec::new(),
        lost_since_ms: None,
        size_limit: None,
        history: LagHistory::default(),
    })
}

fn draft_partition(
    claim: Claim,
    partition: &Partition,
    before: Option<&GroupPartition>,
    at: Observation,
) -> GroupPartition {
    // A skip is not consumption, so the measurement starts again behind it.
    let was_skipped = |before: &&GroupPartition| {
        before.committed_offset < claim.skipped_to && claim.skipped_to <= claim.commit.map(|commit| commit.offset)
    };
    let earlier = before
        .filter(|before| !was_skipped(before))
        .and_then(|before| Some((before.commit_rate?, before.consumed_per_second)));
    let was_idle = before.is_some_and(|before| before.lag.ms() == Some(0));
    let commit_rate = claim.commit.map(|commit| CommitRate::next(earlier, commit, was_idle, at));
    let offsets = claim.commit.zip(partition.log);
    let position = offsets.map(|(commit, log)| commit.offset.max(log.first_offset));
    let reads_from = position.map(|position| match claim.member {
        _ if position >= partition.memory_offset => ReadSource::Tail,
        // A member fetches ahead of its commits, so it can still be in the tail.
        Some(_) => partition.read_source,
        None => ReadSource::PageCacheOrDisk,
    });
    let was_fetched = before.is_some_and(|it| it.is_fetched && it.committed_offset == claim.commit.map(|it| it.offset));
    let mut read = GroupPartition {
        partition: claim.partition,
        lag: Lag::Unknown { reason: Reason::NotMeasuredYet },
        messages_behind: offsets.map(|(commit, log)| distance(commit.offset, log.next_offset)),
        consumed_per_second: commit_rate.and_then(|(_, rate)| rate),
        produced_per_second: partition.traffic.map(|traffic| traffic.messages_per_second),
        committed_offset: claim.commit.map(|commit| commit.offset),
        start_offset: claim.share.and_then(|share| share.start_offset),
        is_unanswered: claim.share.is_some_and(|share| share.start_offset.is_none()),
        committed_ms: claim.commit.filter(|_| claim.share.is_none()).map(|commit| commit.at_ms),
        reads_from,
        reads_from_disk: reads_from.map(|source| source > ReadSource::PageCache),
        member: claim.member,
        commit_rate: commit_rate.map(|(commit_rate, _)| commit_rate),
        pace: None,
        is_fetched: !at.is_deserted && (was_fetched || partition.read_source != ReadSource::PageCacheOrDisk),
        position: position.unwrap_or(-1),
        lookup: Lookup::Skipped,
        first_unread: None,
    };
    if let Some(log) = partition.log.filter(|_| position.is_some()) {
        read.lookup = if read.position >= log.next_offset { Lookup::NoMessage } else { known_lookup(&read, before) };
    }
    read
}

/// A timestamp stays valid until the group moves. The absence of messages stays valid until the log grows.
/// So does a timestamp near the end, because a new marker can abort the transaction of that message. An open
/// transaction can end at any time.
fn known_lookup(read: &GroupPartition, before: Option<&GroupPartition>) -> Lookup {
    let is_valid = |before: &&GroupPartition| {
        let is_same_end =
            (before.committed_offset, before.messages_behind) == (read.committed_offset, read.messages_behind);
        let can_change = before.lookup == Lookup::NoMessage || before.messages_behind <= Some(TRANSACTION_OFFSETS_MAX);
        before.position == read.position && !before.lookup.is_unstable() && (is_same_end || !can_change)
    };
    before.filter(is_valid).map_or(Lookup::Skipped, |before| before.lookup)
}
