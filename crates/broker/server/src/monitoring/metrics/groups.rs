//! Metrics of groups: their number by state, their rebalances by cause, and the lag of each in records and in seconds.

use std::sync::Arc;

use coordinator::{Cause, GroupType, Reply, Request};
use futures::future::join_all;
use host::HashMap;
use protocol::TopicPartition;
use protocol::messages::ListGroupsRequest;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use storage::{Log, NextMessage};

use super::family::{Family, Labels, Value};
use super::remote_ends::RemoteEnds;
use super::{GROUP_ID_BYTES_MAX, SERIES_MAX};
use crate::Broker;
use crate::coordinators::groups::share_progress;
use crate::log_dirs::replica_log::ReplicaLog;
use crate::partitions::tier::LAG_DOWNLOADS_MAX;

/// The limit for records that a scrape looks up on disk. Further groups get no lag in seconds.
const LOOKUPS_MAX: usize = 1_000;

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
}

/// Returns all groups that this broker coordinates, except those in partitions that are being loaded.
pub(crate) async fn groups_of(broker: &Broker) -> Vec<GroupOffsets> {
    let partitions = broker.coordinators.groups.partitions_led().into_iter();
    let list = || Request::ListGroups(ListGroupsRequest::default());
    let replies: Vec<_> =
        partitions.map(|partition| broker.coordinators.groups.request_in_partition(partition, list())).collect();
    let mut groups = Vec::new();
    for reply in join_all(replies).await {
        let Ok(Reply::ListGroups(listed)) = reply else { continue };
        for group in listed.groups {
            let committed = committed_by(broker, &group.group_id).await;
            groups.push(GroupOffsets {
                id: group.group_id,
                group_type: group.group_type,
                state: group.group_state,
                committed,
            });
        }
    }
    groups
}

/// Like [`groups_of`]. The positions of share groups take the place of committed offsets, so that the same metrics show
/// their lag.
pub(super) async fn with_share_positions(broker: &Arc<Broker>) -> Vec<GroupOffsets> {
    let mut groups = groups_of(broker).await;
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
        }
    }
    groups
}

async fn committed_by(broker: &Broker, group_id: &str) -> Vec<(String, i32, i64)> {
    let request = OffsetFetchRequestGroup { group_id: group_id.to_owned(), topics: None, ..Default::default() };
    let Ok(Reply::OffsetFetch(response)) =
        broker.coordinators.groups.request(Request::OffsetFetch { request, require_stable: false }).await
    else {
        return Vec::new();
    };
    let of_topic = |topic: protocol::messages::offset_fetch_response::OffsetFetchResponseTopics| {
        let partitions = topic.partitions.into_iter().filter(|partition| partition.committed_offset >= 0);
        let name = topic.name;
        partitions
            .map(|partition| (name.clone(), partition.partition_index, partition.committed_offset))
            .collect::<Vec<_>>()
    };
    response.topics.into_iter().flat_map(of_topic).collect()
}

/// The timestamps of the next records that groups have to read, cached between scrapes.
#[derive(Default)]
pub(crate) struct NextRecords {
    /// Milliseconds since 1970 by topic, partition and offset.
    known: HashMap<(String, i32, i64), i64>,
    /// The entries that the current scrape used.
    used: HashMap<(String, i32, i64), i64>,
    lookups: usize,
    downloads_left: usize,
}

impl NextRecords {
    /// Removes the entries that the last scrape did not use.
    /// A scrape must not wait for a hanging disk, so it then uses only the cache.
    fn begin(&mut self, has_hanging_disk: bool) {
        self.known = std::mem::take(&mut self.used);
        self.downloads_left = LAG_DOWNLOADS_MAX;
        self.lookups = if has_hanging_disk { LOOKUPS_MAX } else { 0 };
    }

    /// Returns the timestamp of the next record from an offset on, or `now_ms` if only transaction markers follow.
    /// Can wait for the disk if the timestamp is not cached.
    fn timestamp(&mut self, broker: &Broker, log: &Log, offset: i64, now_ms: i64) -> Option<i64> {
        let key = (log.id().topic.to_string(), log.id().partition, offset);
        let found = match self.known.get(&key).or_else(|| self.used.get(&key)) {
            Some(known) => Some(*known),
            None if self.lookups >= LOOKUPS_MAX => None,
            None => {
                self.lookups += 1;
                let next = match broker.partitions.served.in_any_role(log.id().topic_id, log.id().partition) {
                    Some(served) => broker.partitions.reader().next_message(&served, offset, &mut self.downloads_left),
                    None => log.next_message(offset),
                };
                match next? {
                    NextMessage::At { timestamp, .. } | NextMessage::Unstable { timestamp, .. } => {
                        Some(timestamp).filter(|timestamp| *timestamp >= 0)
                    }
                    // A follower may lack records that its leader has.
                    NextMessage::Absent => return (offset < log.high_watermark()).then_some(now_ms),
                }
            }
        }?;
        self.used.insert(key, found);
        Some(found)
    }
}

/// Returns the number of groups by state, and the lag of each group.
pub(super) fn of_groups(
    broker: &Broker,
    groups: &[GroupOffsets],
    ends: &RemoteEnds,
    next_records: &mut NextRecords,
    now_ms: i64,
) -> Vec<Family> {
    let all =
        Family::gauge("kafka_coordinator_group_groupmetadatamanager_numgroups", "Groups that this broker coordinates");
    let mut families = vec![all.with(Vec::new(), Value::whole(groups.len()))];
    for (name, state) in STATES {
        let count = groups.iter().filter(|group| group.state == state).count();
        families.push(Family::gauge(name, "Groups in this state").with(Vec::new(), Value::whole(count)));
    }
    families.extend([of_types(groups), of_consumer_states(groups), of_share_states(groups), of_streams_states(groups)]);
    families.extend([of_rebalances(broker), of_collisions(broker), unknown_lags(broker)]);
    families.extend(lags(broker, groups, ends, next_records, now_ms));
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

fn lags(
    broker: &Broker,
    groups: &[GroupOffsets],
    ends: &RemoteEnds,
    next_records: &mut NextRecords,
    now_ms: i64,
) -> [Family; 3] {
    next_records.begin(broker.node.health.has_hanging_disk.get());
    let mut offsets = Family::gauge("kafka_consumergroup_current_offset", "Committed offset of the group");
    let mut records =
        Family::gauge("kafka_consumergroup_lag", "Offsets between the committed offset and the high watermark");
    let mut seconds = Family::gauge(
        "yeoul_consumergroup_lag_seconds",
        "Age of the next record that the group has to read, in seconds",
    );
    let groups = groups.iter().filter(|group| group.id.len() <= GROUP_ID_BYTES_MAX);
    let committed = groups.flat_map(|group| group.committed.iter().map(move |committed| (&group.id, committed)));
    for (group, (topic, number, offset)) in committed.take(SERIES_MAX) {
        let labels = || -> Labels {
            let topic = topic.clone();
            let partition = number.to_string();
            vec![("consumergroup", group.clone()), ("topic", topic), ("partition", partition)]
        };
        offsets.add(labels(), Value::whole(*offset));
        let own_end = broker.partitions.by_name(topic, *number).ok().map(|led| led.log.high_watermark());
        let Some(end) = own_end.or_else(|| ends.of(topic, *number)) else { continue };
        let Some(lag) = lag(*offset, end) else { continue };
        records.add(labels(), Value::whole(lag));
        let replica = ReplicaLog::find(
            &broker.node,
            &broker.log_dirs.directories,
            &TopicPartition { topic: topic.as_str().into(), partition: *number },
        );
        let next = (*offset)
            .max(replica.as_ref().map_or(0, |replica| super::partitions::log_start_offset(broker, &replica.log)));
        let age = if next >= end {
            Some(0.0)
        } else {
            let written_ms = replica.and_then(|replica| next_records.timestamp(broker, &replica.log, next, now_ms));
            written_ms.map(|written_ms| age_seconds(written_ms, now_ms))
        };
        if let Some(age) = age {
            seconds.add(labels(), Value::Gauge(age));
        }
    }
    [offsets, records, seconds]
}

/// Returns the lag as Kafka's tools count it: it includes records that were deleted before the group read them.
/// It is unknown for an offset beyond the end, because that group can have missed any number of records.
fn lag(committed: i64, end: i64) -> Option<i64> {
    Some(end.saturating_sub(committed)).filter(|lag| *lag >= 0)
}

fn age_seconds(written_ms: i64, now_ms: i64) -> f64 {
    now_ms.saturating_sub(written_ms).max(0) as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_ahead_of_the_log_has_an_unknown_lag_and_one_ahead_of_the_clock_has_none() {
        assert_eq!([3, 7, 10].map(|committed| lag(committed, 7)), [Some(4), Some(0), None]);
        assert!(age_seconds(2_000, 1_000).abs() < f64::EPSILON);
        assert!((age_seconds(500, 2_000) - 1.5).abs() < f64::EPSILON);
    }
}
