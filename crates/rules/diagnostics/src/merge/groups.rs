//! Joins the coordinators' groups with the leaders' logs.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::Cursor;
use super::commit_rate::{CommitRate, Observation};
use super::tenure::{Owner, Tenure};
use crate::diagnosis::REBALANCING;
use crate::group::LagHistory;
use crate::topic::distance;
use crate::{
    Commit, Dropout, Group, GroupPartition, GroupReading, GroupTopic, GroupType, Lag, Lookup, Partition, Progress,
    ReadSource, Reading, Reason, Sample, ShareOffset, Topic,
};

/// A message this close to the end of its log may belong to an open transaction.
const TRANSACTION_OFFSETS_MAX: u64 = 1_000;
/// The limit for a group's rows with neither a commit nor a member, because a single commit could cause thousands.
const UNASSIGNED_MAX: usize = 32;

/// A group whose lag is still to be derived.
pub(super) struct DraftGroup {
    pub(super) group: Group,
    /// The group in the previous sample.
    pub(super) before: Option<Arc<Group>>,
}

/// A partition that a group reads.
#[derive(Clone, Copy, Default)]
struct Claim {
    topic_index: usize,
    partition: i32,
    commit: Option<Commit>,
    share: Option<ShareOffset>,
    member: Option<u32>,
    owner: Option<Owner>,
    /// Whether a skip has recently moved the group in this partition, and to which offset.
    skipped_to: Option<i64>,
}

impl Claim {
    fn place(&self) -> (usize, i32) {
        (self.topic_index, self.partition)
    }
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
        let owners = Owner::all(&reading, before.as_deref(), previous.at_ms);
        collect_claims(&reading, &owners, &topic_indexes, sample.at_ms, &mut claims);
        let unassigned = unassigned_topics(&reading, before.as_deref(), sample.at_ms);
        let indexes = unassigned.into_iter().filter_map(|name| topic_indexes.get(name).copied());
        claim_unassigned(indexes, sample, &mut claims);
        DraftGroup { group: draft_group(coordinator, reading, &claims, sample, before.as_deref()), before }
    };
    groups.into_iter().map(draft).collect()
}

/// Sums the drops on all leaders.
pub(super) fn add_drops(groups: &mut [DraftGroup], readings: &BTreeMap<i32, Reading>) {
    for drops in readings.values().flat_map(|reading| &reading.drops) {
        let Ok(index) = groups.binary_search_by(|draft| draft.group.id.cmp(&drops.group)) else { continue };
        if let Some(read) = groups[index].group.topics.iter_mut().find(|read| read.topic_id == drops.topic_id) {
            read.dropped = read.dropped.saturating_add(drops.messages);
        }
    }
}

/// Adds the waits that the leader of each partition reports. Ignores the reports of former leaders.
pub(super) fn add_waits(groups: &mut [DraftGroup], readings: &BTreeMap<i32, Reading>, sample: &Sample) {
    for (broker, reading) in readings {
        for (id, all) in &reading.waits {
            let Ok(index) = groups.binary_search_by(|draft| draft.group.id.cmp(id)) else { continue };
            let topics = &mut groups[index].group.topics;
            for waits in all {
                let Some(read) = topics.iter_mut().find(|read| read.topic_id == waits.topic_id) else { continue };
                let Ok(at) = read.partitions.binary_search_by_key(&waits.partition, |it| it.partition) else {
                    continue;
                };
                let leader = sample.topics[read.topic_index].partition(waits.partition).and_then(|it| it.leader);
                if leader == Some(*broker) {
                    read.partitions[at].waits = Some(*waits);
                }
            }
        }
    }
}

/// Orders the claims by topic and partition. The commit of a partition precedes its members.
fn collect_claims(
    reading: &GroupReading,
    owners: &[Owner],
    topic_indexes: &HashMap<&str, usize>,
    now_ms: i64,
    claims: &mut Vec<Claim>,
) {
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
                owner: Some(owners[index as usize]),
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

    claims.sort_by_key(Claim::place);
}

/// Adds the other partitions of some topics to the ordered claims, unless they are empty.
fn claim_unassigned(topic_indexes: impl Iterator<Item = usize>, sample: &Sample, claims: &mut Vec<Claim>) {
    let all = topic_indexes.flat_map(|topic_index| {
        let filled =
            sample.topics[topic_index].partitions.iter().filter(|it| it.log.is_none_or(|log| log.messages() > 0));
        filled.map(move |it| Claim { topic_index, partition: it.partition, ..Claim::default() })
    });
    let is_missing = |claim: &Claim| claims.binary_search_by_key(&claim.place(), Claim::place).is_err();
    let missing: Vec<Claim> = all.filter(is_missing).take(UNASSIGNED_MAX).collect();
    claims.extend(missing);
    claims.sort_by_key(Claim::place);
}

/// Returns the topics that a group reads, while it has no assignment that names their partitions.
fn unassigned_topics<'a>(reading: &'a GroupReading, before: Option<&'a Group>, now_ms: i64) -> BTreeSet<&'a str> {
    let is_rebalancing = REBALANCING.contains(&&*reading.state);
    if !is_rebalancing && !reading.is_deserted() {
        return BTreeSet::new();
    }

    let mut topics: BTreeSet<&str> = reading.commits.iter().map(|(topic, _)| topic.as_str()).collect();
    topics.extend(reading.share_offsets.iter().map(|(topic, _)| topic.as_str()));
    topics.extend(reading.dropout_loop(now_ms).into_iter().flat_map(|last| &last.topics).map(String::as_str));
    if is_rebalancing {
        topics.extend(before.into_iter().flat_map(|before| &before.topics).map(|read| &*read.topic));
    }
    topics
}

impl GroupReading {
    fn is_deserted(&self) -> bool {
        self.members.is_empty() && !self.protocol_type.is_empty()
    }

    fn dropout_loop(&self, now_ms: i64) -> Option<&Dropout> {
        self.obstacles.as_ref()?.dropout_loop(now_ms)
    }
}

fn draft_group(
    coordinator: i32,
    reading: GroupReading,
    claims: &[Claim],
    sample: &Sample,
    before: Option<&Group>,
) -> Group {
    let is_dormant = |claim: &Claim| {
        let topic = &sample.topics[claim.topic_index].name;
        reading.obstacles.as_ref().is_some_and(|it| it.is_dormant(topic, sample.at_ms))
    };
    let at = Observation {
        now_ms: sample.at_ms,
        is_deserted: reading.is_deserted(),
        is_looping: reading.dropout_loop(sample.at_ms).is_some(),
        has_commits: claims.iter().any(|claim| claim.commit.is_some() && !is_dormant(claim)),
    };
    let GroupReading { id, group_type, state, state_since_ms, protocol_type, members, collision, obstacles, .. } =
        reading;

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
            owner: same.iter().find_map(|claim| claim.owner),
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

    let held_until_ms = topic.retention.and_then(|retention| retention.held_until_ms);
    (!partitions.is_empty()).then(|| GroupTopic {
        topic: topic.name.clone(),
        topic_id: topic.id,
        topic_index: claims[0].topic_index,
        retention_ms: topic.retention.and_then(|retention| retention.ms),
        held_ms: held_until_ms.map_or(0, |until_ms| until_ms.saturating_sub(at.now_ms).max(0)),
        progress: Progress::UNKNOWN,
        partitions,
        further_members: Vec::new(),
        lost_since_ms: None,
        size_limit: None,
        history: LagHistory::default(),
        dropped: 0,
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
    let tenure = Tenure::next(before, claim.owner, claim.commit, partition.log, at);
    let commit_rate = claim.commit.map(|commit| CommitRate::next(earlier, commit, was_idle, tenure.since_ms, at));

    let offsets = claim.commit.zip(partition.log);
    let position = offsets.map(|(commit, log)| commit.offset.max(log.first_offset));
    let reads_from = position.map(|position| match claim.member {
        _ if position >= partition.memory_offset => ReadSource::Tail,
        // A member fetches ahead of its commits, so it can still be in the tail.
        Some(_) => partition.read_source,
        None => ReadSource::PageCacheOrDisk,
    });

    let messages_behind = offsets.map(|(commit, log)| distance(commit.offset, log.next_offset));
    let overtaken = if messages_behind > Some(0) { claim.share.and_then(|share| share.overtaken()) } else { None };
    let oldest = offsets.map(|(commit, log)| overtaken.unwrap_or(commit.offset).max(log.first_offset));
    let is_estimated =
        claim.share.is_some_and(|share| share.start_offset != share.position() && share.first_incomplete != oldest);

    let was_fetched = before.is_some_and(|it| it.is_fetched && it.committed_offset == claim.commit.map(|it| it.offset));
    let mut read = GroupPartition {
        partition: claim.partition,
        lag: match claim.commit {
            Some(_) => Lag::Unknown { reason: Reason::NotMeasuredYet },
            None => tenure.lag_without_commit(partition.log, at),
        },
        messages_behind,
        consumed_per_second: commit_rate.and_then(|(_, rate)| rate),
        produced_per_second: partition.traffic.map(|traffic| traffic.messages_per_second),
        committed_offset: claim.commit.map(|commit| commit.offset),
        start_offset: claim.share.and_then(|share| share.start_offset),
        overtaken,
        is_estimated,
        is_unanswered: claim.share.is_some_and(|share| share.start_offset.is_none()),
        committed_ms: if claim.share.is_some() { None } else { claim.commit.map(|commit| commit.at_ms) },
        reads_from,
        reads_from_disk: reads_from.map(|source| source > ReadSource::PageCache),
        member: claim.member,
        commit_rate: commit_rate.map(|(commit_rate, _)| commit_rate),
        pace: None,
        tenure,
        is_fetched: !at.is_deserted && (was_fetched || partition.read_source != ReadSource::PageCacheOrDisk),
        position: position.unwrap_or(-1),
        oldest: oldest.unwrap_or(-1),
        lookup: Lookup::Skipped,
        first_unread: None,
        waits: None,
    };

    if let Some((_, log)) = offsets {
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
        before.oldest == read.oldest && !before.lookup.is_unstable() && (is_same_end || !can_change)
    };
    before.filter(is_valid).map_or(Lookup::Skipped, |before| before.lookup)
}
