//! Joins the coordinators' groups with the leaders' logs.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::pace::{Observation, Pace};
use crate::application::applications;
use crate::group::LagHistory;
use crate::topic::distance;
use crate::{
    Commit, Group, GroupPartition, GroupReading, GroupTopic, Lag, Lookup, Partition, Progress, Reading, Reason, Sample,
    Topic,
};

/// A group whose lag is still to be derived.
pub(super) struct DraftGroup {
    pub(super) group: Group,
    /// The topic of each entry of `group.topics`.
    pub(super) topics: Vec<Arc<Topic>>,
    /// The group in the previous sample.
    pub(super) before: Option<Arc<Group>>,
}

/// A partition with a commit, a member or both.
#[derive(Clone, Copy)]
struct Claim {
    partition: i32,
    commit: Option<Commit>,
    member: Option<u32>,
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
    let draft = |(coordinator, reading): (i32, GroupReading)| {
        let find = |groups: &[Arc<Group>]| {
            groups.binary_search_by(|group| group.id.cmp(&reading.id)).ok().map(|index| groups[index].clone())
        };
        let before = find(&previous.groups).or_else(|| find(&previous.missing_groups));
        draft_group(coordinator, reading, sample, before)
    };
    groups.into_iter().map(draft).collect()
}

fn draft_group(coordinator: i32, mut reading: GroupReading, sample: &Sample, before: Option<Arc<Group>>) -> DraftGroup {
    reading
        .members
        .sort_by(|a, b| (&a.member.client_id, &a.member.member_id).cmp(&(&b.member.client_id, &b.member.member_id)));
    let claims = claims(&reading);
    let is_deserted = reading.members.is_empty() && !reading.protocol_type.is_empty();
    let at = Observation { now_ms: sample.at_ms, is_deserted };
    let (mut topics, mut reads) = (Vec::with_capacity(claims.len()), Vec::with_capacity(claims.len()));
    for (name, claims) in claims {
        let Ok(index) = sample.topics.binary_search_by(|topic| (*topic.name).cmp(name)) else { continue };
        let topic = &sample.topics[index];
        let before = before.as_ref().and_then(|before| before.topic(name)).filter(|before| before.topic_id == topic.id);
        if let Some(read) = draft_topic(topic, claims, before, at) {
            reads.push(read);
            topics.push(topic.clone());
        }
    }
    let GroupReading { id, state, state_since_ms, protocol_type, members, .. } = reading;
    let members: Vec<_> = members.into_iter().map(|reading| reading.member).collect();
    let (applications, progress) = (applications(&members), Progress::UNKNOWN);
    let group =
        Group { id, coordinator, state, state_since_ms, protocol_type, progress, topics: reads, members, applications };
    DraftGroup { group, topics, before }
}

fn claims(reading: &GroupReading) -> BTreeMap<&str, Vec<Claim>> {
    let mut claims = BTreeMap::<&str, Vec<Claim>>::new();
    for (topic, commits) in &reading.commits {
        let claim = |commit: &Commit| Claim { partition: commit.partition, commit: Some(*commit), member: None };
        claims.entry(topic).or_default().extend(commits.iter().filter(|commit| commit.offset >= 0).map(claim));
    }
    for (member, index) in reading.members.iter().zip(0..) {
        for (topic, partitions) in &member.assignment {
            let claim = |partition: &i32| Claim { partition: *partition, commit: None, member: Some(index) };
            claims.entry(topic).or_default().extend(partitions.iter().map(claim));
        }
    }
    claims
}

/// Returns `None` if none of the claimed partitions exists.
fn draft_topic(
    topic: &Topic,
    mut claims: Vec<Claim>,
    before: Option<&GroupTopic>,
    at: Observation,
) -> Option<GroupTopic> {
    claims.sort_by_key(|claim| claim.partition);
    let mut partitions = Vec::with_capacity(claims.len().min(topic.partitions.len()));
    for same in claims.chunk_by(|a, b| a.partition == b.partition) {
        // The sort is stable, so a commit precedes the members.
        let claim = Claim { member: same.iter().find_map(|claim| claim.member), ..same[0] };
        let Some(partition) = topic.partition(claim.partition) else { continue };
        partitions.push(draft_partition(
            claim,
            partition,
            before.and_then(|before| before.partition(claim.partition)),
            at,
        ));
    }
    partitions.shrink_to_fit();
    (!partitions.is_empty()).then(|| GroupTopic {
        topic: topic.name.clone(),
        topic_id: topic.id,
        retention_ms: topic.retention.and_then(|retention| retention.ms),
        progress: Progress::UNKNOWN,
        partitions,
        lost_since_ms: None,
        history: LagHistory::default(),
    })
}

fn draft_partition(
    claim: Claim,
    partition: &Partition,
    before: Option<&GroupPartition>,
    at: Observation,
) -> GroupPartition {
    let earlier = before.and_then(|before| Some((before.pace?, before.consumed_per_second)));
    let pace = claim.commit.map(|commit| Pace::next(earlier, commit, at));
    let offsets = claim.commit.zip(partition.log);
    let position = offsets.map(|(commit, log)| commit.offset.max(log.first_offset));
    let mut read = GroupPartition {
        partition: claim.partition,
        lag: Lag::Unknown { reason: Reason::NotMeasuredYet },
        messages_behind: offsets.map(|(commit, log)| distance(commit.offset, log.next_offset)),
        consumed_per_second: pace.and_then(|(_, rate)| rate),
        produced_per_second: partition.traffic.map(|traffic| traffic.messages_per_second),
        committed_offset: claim.commit.map(|commit| commit.offset),
        committed_ms: claim.commit.map(|commit| commit.at_ms),
        reads_from_disk: position.map(|position| position < partition.memory_offset),
        member: claim.member,
        pace: pace.map(|(pace, _)| pace),
        position: position.unwrap_or(-1),
        lookup: Lookup::Skipped,
    };
    if let Some(log) = partition.log.filter(|_| position.is_some()) {
        read.lookup = if read.position >= log.next_offset { Lookup::NoMessage } else { known_lookup(&read, before) };
    }
    read
}

/// A timestamp stays valid until the group moves. The absence of messages stays valid until the log grows.
fn known_lookup(read: &GroupPartition, before: Option<&GroupPartition>) -> Lookup {
    let is_valid = |before: &&GroupPartition| {
        let is_same_end =
            (before.committed_offset, before.messages_behind) == (read.committed_offset, read.messages_behind);
        before.position == read.position && (before.lookup != Lookup::NoMessage || is_same_end)
    };
    before.filter(is_valid).map_or(Lookup::Skipped, |before| before.lookup)
}
