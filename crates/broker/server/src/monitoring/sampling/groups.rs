//! Reads the groups that this broker coordinates.

use std::sync::Arc;

use coordinator::{GroupCoordinatorState, GroupSummary, LiveGroups, MemberSummary, Offsets, withheld_share_partitions};
use diagnostics::{Commit, GroupReading, GroupType, Member, MemberReading, Obstacles};
use tokio::task::yield_now;

use crate::Broker;
use crate::coordinators::groups::share_progress;
use crate::coordinators::share::deliveries;

/// A slice ends after this many groups, offsets and members, because the coordinator's requests wait meanwhile.
const SLICE_ENTRIES: usize = 1_000;
/// A client can choose ids of 32 kB, and the API repeats them for each partition.
const ID_BYTES_MAX: usize = 512;

/// Returns the groups, and whether some are missing because a coordinator loads its log.
pub(super) async fn read(broker: &Arc<Broker>) -> (Vec<GroupReading>, bool) {
    let mut groups = Vec::<GroupReading>::new();
    let mut is_loading = false;
    for partition in broker.coordinators.groups.partitions_led() {
        let mut after: Option<Arc<str>> = None;
        loop {
            let slice =
                broker.coordinators.groups.peek(partition, |state, live| slice(broker, state, live, after.as_deref()));
            is_loading |= slice.is_none();
            let Some(slice) = slice.filter(|slice| !slice.is_empty()) else { break };
            after = slice.last().map(|group| group.id.clone());
            groups.extend(slice);
            yield_now().await;
        }
    }

    let mut shares: Vec<_> = groups.iter_mut().filter(|group| group.group_type == GroupType::Share).collect();
    let progress =
        share_progress::read(&broker.node, &broker.coordinators, shares.iter().map(|group| group.id.clone()).collect())
            .await;
    let published = broker.node.published();
    for (group, offsets) in shares.iter_mut().zip(progress) {
        let settings = deliveries::settings(&broker.node, &group.id);
        if settings.has_dead_letters {
            group.obstacles.get_or_insert_default().has_dead_letters = true;
        }
        if settings.has_backoff() {
            group.obstacles.get_or_insert_default().has_backoff = true;
        }
        if settings.orders_keys {
            let obstacles = group.obstacles.get_or_insert_default();
            obstacles.orders_keys = true;
            obstacles.withheld = withheld_share_partitions(&published.image, &offsets);
        }
        group.share_offsets = offsets;
    }
    (groups, is_loading)
}

/// Returns the size of a group, as a measure of the work for it.
pub(super) fn entries(group: &GroupReading) -> usize {
    let members: usize = group.members.iter().map(|member| member.assignment.len().max(1)).sum();
    let shared: usize = group.share_offsets.iter().map(|(_, offsets)| offsets.len()).sum();
    1 + members + shared + group.commits.iter().map(|(_, commits)| commits.len()).sum::<usize>()
}

fn slice(broker: &Broker, state: &GroupCoordinatorState, live: &LiveGroups, after: Option<&str>) -> Vec<GroupReading> {
    let mut slice = Vec::new();
    let mut size = 0;
    let now_ms = broker.node.host.clock.now_ms();
    for (summary, offsets) in state.summaries(live, after) {
        let collision = state.collision(live, &summary.id).cloned().map(Box::new);
        let is_rebalancing = !matches!(summary.state, "Stable" | "Empty");
        let obstacles = Obstacles {
            setbacks: broker.meters.setbacks.lock().of(&summary.id, now_ms).cloned().unwrap_or_default(),
            rebalance: if is_rebalancing { live.last_rebalance(&summary.id).map(Into::into) } else { None },
            withheld: state.withheld_partitions(live, &summary.id, now_ms),
            skips: live.recent_skips(&summary.id),
            is_streams: live.is_classic_streams(&summary.id),
            dormant_topics: state.dormant_topics(live, &summary.id, now_ms),
            ..Obstacles::default()
        };
        let obstacles = (obstacles != Obstacles::default()).then(|| Box::new(obstacles));
        let group = GroupReading { collision, obstacles, ..of_group(summary, offsets) };
        size += entries(&group);
        slice.push(group);
        if size >= SLICE_ENTRIES {
            break;
        }
    }
    slice
}

fn of_group(summary: GroupSummary, offsets: Option<&Offsets>) -> GroupReading {
    let mut commits: Vec<(String, Vec<Commit>)> = Vec::new();
    for (topic, partition, committed) in offsets.into_iter().flat_map(Offsets::iter) {
        let commit = Commit { partition, offset: committed.offset, at_ms: committed.commit_timestamp_ms };
        match commits.last_mut() {
            Some((name, of_topic)) if name == topic => of_topic.push(commit),
            _ => commits.push((topic.to_owned(), vec![commit])),
        }
    }

    GroupReading {
        id: summary.id,
        group_type: match summary.group_type {
            coordinator::GroupType::Classic => GroupType::Classic,
            coordinator::GroupType::Consumer => GroupType::Consumer,
            coordinator::GroupType::Share => GroupType::Share,
            coordinator::GroupType::Streams => GroupType::Streams,
        },
        state: summary.state.into(),
        state_since_ms: summary.state_since_ms,
        protocol_type: summary.protocol_type.into(),
        members: summary.members.into_iter().map(of_member).collect(),
        commits,
        share_offsets: Vec::new(),
        collision: None,
        obstacles: None,
    }
}

pub(crate) fn of_member(summary: MemberSummary) -> MemberReading {
    let member = Member {
        member_id: abridged(&summary.id),
        instance_id: summary.instance_id.as_deref().map(abridged),
        client_id: abridged(&summary.client_id),
        host: summary.client_host.trim_start_matches('/').to_owned(),
        software: summary.client_software.as_deref().map(abridged),
        principal: summary.principal.as_deref().map(str::to_owned),
        joined_ms: summary.joined_ms,
    };
    MemberReading { member, assignment: summary.assignment }
}

/// Removes the middle of a long id. The end of a member id makes it unique.
fn abridged(id: &str) -> String {
    if id.len() <= ID_BYTES_MAX {
        return id.to_owned();
    }
    let [end, start] = [ID_BYTES_MAX / 2, id.len() - ID_BYTES_MAX / 2].map(|at| id.floor_char_boundary(at));
    format!("{}…{}", &id[..end], &id[start..])
}
