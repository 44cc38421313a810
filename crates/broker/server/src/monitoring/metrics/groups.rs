//! Metrics of groups: their number by state, and their rebalances by cause. Also reads their committed offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::{Cause, GroupCoordinatorState, GroupType, Reply, Request};
use futures::future::join_all;
use protocol::messages::list_groups_response::ListedGroup;

use super::family::{Family, Value};
use super::{GROUP_ID_BYTES_MAX, SERIES_MAX};
use crate::Broker;
use crate::coordinators::groups::share_progress;
use crate::monitoring::sampling::by_size;

const STATES: [(&str, &str); 5] = [
    ("kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance", "PreparingRebalance"),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance", "CompletingRebalance"),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", "Stable"),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", "Empty"),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsdead", "Dead"),
];

const CONSUMER_STATES: [&str; 5] = ["Empty", "Assigning", "Reconciling", "Stable", "Dead"];
const STREAMS_STATES: [&str; 6] = ["Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead"];
const SHARE_STATES: [&str; 3] = ["Empty", "Stable", "Dead"];

/// A group with its committed offsets.
pub(crate) struct GroupOffsets {
    pub(crate) id: String,
    pub(crate) group_type: String,
    pub(crate) state: String,
    /// The topic, partition and offset.
    pub(crate) committed: Vec<(String, i32, i64)>,
    /// The oldest incomplete record of a share group by topic and partition, if newer records have passed it.
    pub(super) overtaken: BTreeMap<(String, i32), i64>,
}

/// Returns all groups that this broker coordinates, except those in partitions that are being loaded.
pub(crate) async fn groups_of(broker: &Broker) -> Vec<GroupOffsets> {
    let coordinators = &broker.coordinators.groups;
    let partitions = coordinators.partitions_led();
    let list = |partition| coordinators.request_in_partition(partition, Request::ListGroups(Default::default()));
    let replies = join_all(partitions.iter().copied().map(list)).await;

    let mut groups = Vec::new();
    for (partition, reply) in partitions.into_iter().zip(replies) {
        let Ok(Reply::ListGroups(listed)) = reply else { continue };
        // The state is a persistent map, so its copy delays no request.
        let Some(Some(state)) = coordinators.peek(partition, |state, _| Some(state.clone())) else { continue };
        by_size(listed.groups.len(), || groups.extend(listed.groups.into_iter().map(|it| with_offsets(it, &state))));
    }
    groups
}

fn with_offsets(group: ListedGroup, state: &GroupCoordinatorState) -> GroupOffsets {
    let offsets = state.group(&group.group_id).into_iter().flat_map(|saved| saved.offsets.iter());
    let valid = offsets.filter(|(.., committed)| committed.offset >= 0);
    GroupOffsets {
        committed: valid.map(|(topic, partition, committed)| (topic.to_owned(), partition, committed.offset)).collect(),
        id: group.group_id,
        group_type: group.group_type,
        state: group.group_state,
        overtaken: BTreeMap::new(),
    }
}

/// Like [`groups_of`]. The positions of share groups take the place of committed offsets, so that the same metrics show
/// their lag.
pub(super) async fn with_share_positions(broker: &Arc<Broker>) -> Vec<GroupOffsets> {
    let mut groups = groups_of(broker).await;
    // Otherwise each console consumer that once had an empty partition would raise the alerts.
    for group in groups.iter_mut().filter(|group| group.state == "Empty") {
        let dormant = dormant_topics(broker, &group.id).unwrap_or_default();
        group.committed.retain(|(topic, ..)| !dormant.contains(topic));
    }

    let mut shares: Vec<_> = groups.iter_mut().filter(|group| group.group_type == GroupType::Share.name()).collect();
    let progress = share_progress::read(
        &broker.node,
        &broker.coordinators,
        shares.iter().map(|group| group.id.as_str().into()).collect(),
    )
    .await;
    for (group, topics) in shares.iter_mut().zip(progress) {
        for (topic, offsets) in topics {
            group.committed.extend(offsets.iter().filter_map(|it| Some((topic.clone(), it.partition, it.position()?))));
            let overtaken = offsets.iter().filter_map(|it| Some(((topic.clone(), it.partition), it.overtaken()?)));
            group.overtaken.extend(overtaken);
        }
    }
    groups
}

fn dormant_topics(broker: &Broker, group_id: &str) -> Option<Vec<String>> {
    let groups = &broker.coordinators.groups;
    let now_ms = broker.node.host.clock.now_ms();
    groups.peek(groups.partition_of(group_id)?, |state, live| state.dormant_topics(live, group_id, now_ms))
}

/// Returns the number of groups by state, their rebalances, and the groups with a collision or an unknown lag.
pub(super) fn of_groups(broker: &Broker, groups: &[GroupOffsets]) -> Vec<Family> {
    let all =
        Family::gauge("kafka_coordinator_group_groupmetadatamanager_numgroups", "Groups that this broker coordinates");
    let mut families = vec![all.with(Vec::new(), Value::whole(groups.len()))];
    for (name, state) in STATES {
        let count = groups.iter().filter(|group| group.state == state).count();
        families.push(Family::gauge(name, "Groups in this state").with(Vec::new(), Value::whole(count)));
    }
    families.extend([of_types(groups), of_consumer_states(groups), of_share_states(groups), of_streams_states(groups)]);
    families.extend([of_rebalances(broker), of_collisions(broker), unknown_lags(broker)]);
    families
}

fn of_types(groups: &[GroupOffsets]) -> Family {
    let mut family = Family::gauge("kafka_server_group_coordinator_metrics_group_count", "Groups with this protocol");
    for name in GroupType::ALL.map(GroupType::name) {
        let count = groups.iter().filter(|group| group.group_type == name).count();
        family.add(vec![("protocol", name.to_owned())], Value::whole(count));
    }
    family
}

fn of_consumer_states(groups: &[GroupOffsets]) -> Family {
    let name = "kafka_server_group_coordinator_metrics_consumer_group_count";
    let family = Family::gauge(name, "Groups with the consumer protocol in this state");
    count_states(family, groups, GroupType::Consumer, &CONSUMER_STATES)
}

fn of_share_states(groups: &[GroupOffsets]) -> Family {
    let family =
        Family::gauge("kafka_server_group_coordinator_metrics_share_group_count", "Share groups in this state");
    count_states(family, groups, GroupType::Share, &SHARE_STATES)
}

fn of_streams_states(groups: &[GroupOffsets]) -> Family {
    let family =
        Family::gauge("kafka_server_group_coordinator_metrics_streams_group_count", "Streams groups in this state");
    count_states(family, groups, GroupType::Streams, &STREAMS_STATES)
}

fn count_states(mut family: Family, groups: &[GroupOffsets], group_type: GroupType, states: &[&str]) -> Family {
    for state in states {
        let is_counted = |group: &&GroupOffsets| group.group_type == group_type.name() && group.state == *state;
        family.add(vec![("state", state.to_lowercase())], Value::whole(groups.iter().filter(is_counted).count()));
    }
    family
}

fn of_rebalances(broker: &Broker) -> Family {
    let mut family = Family::counter("yeoul_group_rebalances", "Rebalances that groups have started, by cause");
    for (group_type, cause) in
        GroupType::ALL.into_iter().flat_map(|group_type| Cause::ALL.map(|cause| (group_type, cause)))
    {
        let labels = vec![("protocol", group_type.name().to_owned()), ("cause", cause.name().to_owned())];
        family.add(labels, Value::Counter(broker.meters.rebalances.of(group_type, cause)));
    }
    family
}

fn of_collisions(broker: &Broker) -> Family {
    let mut family = Family::gauge("yeoul_group_id_collision", "1 for each group that two applications use");
    let collisions = broker.coordinators.groups.collisions().into_iter();
    for (id, collision) in
        collisions.filter(|(id, it)| it.is_warning && id.len() <= GROUP_ID_BYTES_MAX).take(SERIES_MAX)
    {
        let [first, second] = [&collision.first, &collision.second].map(|side| side.label().to_owned());
        let of_finding =
            [("rule", collision.rule), ("evidence", collision.evidence), ("first", first), ("second", second)];
        family.add([("consumergroup", id.to_string())].into_iter().chain(of_finding).collect(), Value::whole(1_usize));
    }
    family
}

/// A partition without a commit has no series of its lag, so a sum over the series would count it as 0.
fn unknown_lags(broker: &Broker) -> Family {
    let mut family = Family::gauge("yeoul_consumergroup_lag_unknown", "1 for each group whose lag has no known sum");
    let Some(sample) = broker.monitoring.sampler.last() else { return family };
    let own = sample.groups.iter().filter(|it| it.coordinator == broker.node.id && it.id.len() <= GROUP_ID_BYTES_MAX);
    for group in own.filter(|it| !it.topics.is_empty() && it.progress.messages_behind.is_none()).take(SERIES_MAX) {
        family.add(vec![("consumergroup", group.id.to_string())], Value::whole(1_usize));
    }
    family
}
