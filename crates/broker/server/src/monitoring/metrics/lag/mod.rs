//! The lag of groups in records and in seconds. The leaders look up the next records, as they do for `yeoul lag`.

mod remote_offsets;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use diagnostics::Lookup;
use futures::future::join;
use protocol::messages::LogPosition;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::remote_offsets::{EARLIEST, LATEST, RemoteOffsets};
use super::family::{Family, Labels, Value};
use super::{GROUP_ID_BYTES_MAX, GroupOffsets, SERIES_MAX};
use crate::Broker;
use crate::monitoring::sampling::{self, by_size};

/// The time that a scrape waits for all lookups. It exceeds the time that the lookups wait for another broker.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(2);

/// How far a group is behind in one partition.
#[derive(Default)]
pub(super) struct PartitionLag {
    group: String,
    topic: String,
    partition: i32,
    committed: i64,
    /// `None` if the leader does not answer, or the committed offset is beyond the end.
    records: Option<i64>,
    /// The leader and the position of the next record. `None` if no lookup is needed or possible.
    unread: Option<(i32, LogPosition)>,
    next: Lookup,
}

/// Returns the lag for the first [`SERIES_MAX`] committed offsets.
pub(super) async fn measure(broker: &Arc<Broker>, groups: &[GroupOffsets]) -> Vec<PartitionLag> {
    let (starts, ends) =
        join(RemoteOffsets::ask(broker, groups, EARLIEST), RemoteOffsets::ask(broker, groups, LATEST)).await;
    let entries = groups.iter().map(|group| group.committed.len()).sum();
    let (mut lags, questions) = by_size(entries, || {
        let lags = count_records(broker, groups, &starts, &ends);
        let questions = by_leader(&lags);
        (lags, questions)
    });
    if questions.is_empty() {
        return lags;
    }

    let positions =
        questions.iter().map(|(leader, questions)| (*leader, questions.iter().map(|it| it.1.clone()).collect()));
    for (leader, lookups) in look_up(broker, positions.collect()).await {
        for ((index, _), lookup) in questions.get(&leader).into_iter().flatten().zip(lookups) {
            lags[*index].next = lookup;
        }
    }
    lags
}

fn count_records(
    broker: &Broker,
    groups: &[GroupOffsets],
    starts: &RemoteOffsets,
    ends: &RemoteOffsets,
) -> Vec<PartitionLag> {
    let published = broker.node.published();
    let groups = groups.iter().filter(|group| group.id.len() <= GROUP_ID_BYTES_MAX);
    let commits = groups.flat_map(|group| group.committed.iter().map(move |commit| (group, commit)));

    let measure = |(group, commit): (&GroupOffsets, &(String, i32, i64))| {
        let (topic, partition, committed) = commit.clone();
        let (start, end) = match broker.partitions.by_name(&topic, partition) {
            Ok(led) => (Some(led.log_start_offset()), Some(led.log.high_watermark())),
            Err(_) => (starts.of(&topic, partition), ends.of(&topic, partition)),
        };
        let records = end.and_then(|end| records_behind(committed, end));
        let mut lag =
            PartitionLag { group: group.id.clone(), topic, partition, committed, records, ..Default::default() };
        if records.is_none() {
            return lag;
        }

        // Retention can have deleted the records at the committed offset.
        let start = start.unwrap_or(0);
        if Some(committed.max(start)) >= end {
            lag.next = Lookup::NoMessage;
        } else if let Some(known) = published.image.topics.by_name(&lag.topic)
            && let Some(leader) = known.partition(partition).and_then(|it| it.leading_broker())
        {
            let oldest = group.overtaken.get(&(lag.topic.clone(), partition)).copied().unwrap_or(committed);
            lag.unread = Some((leader, LogPosition { topic_id: known.id, partition, offset: oldest.max(start) }));
        }
        lag
    };
    commits.take(SERIES_MAX).map(measure).collect()
}

/// Returns the lag as Kafka's tools count it: it includes records that were deleted before the group read them.
/// It is unknown for an offset beyond the end, because that group can have missed any number of records.
fn records_behind(committed: i64, end: i64) -> Option<i64> {
    Some(end.saturating_sub(committed)).filter(|lag| *lag >= 0)
}

/// Returns the positions for each leader, with their indexes in `lags`. A leader may skip its last positions. So the
/// largest lag of each group and topic comes first, then the second largest of each, and so on.
fn by_leader(lags: &[PartitionLag]) -> BTreeMap<i32, Vec<(usize, LogPosition)>> {
    let mut largest_first = Vec::from_iter(lags.iter().enumerate());
    largest_first.sort_by_key(|(_, lag)| Reverse(lag.records));

    let mut counts = BTreeMap::<(&str, &str), usize>::new();
    let mut ranked = Vec::new();
    for (index, lag) in largest_first {
        let Some((leader, position)) = lag.unread.clone() else { continue };
        let count = counts.entry((lag.group.as_str(), lag.topic.as_str())).or_default();
        *count += 1;
        ranked.push((*count, leader, index, position));
    }
    ranked.sort_by_key(|(rank, ..)| *rank);

    let mut questions = BTreeMap::<i32, Vec<(usize, LogPosition)>>::new();
    for (_, leader, index, position) in ranked {
        questions.entry(leader).or_default().push((index, position));
    }
    questions
}

/// The lookups avoid a disk that is known to hang. They have their own task, because it can also hang just now.
async fn look_up(broker: &Arc<Broker>, positions: BTreeMap<i32, Vec<LogPosition>>) -> BTreeMap<i32, Vec<Lookup>> {
    let broker = Arc::clone(broker);
    let mut task = JoinSet::new();
    task.spawn(async move { sampling::next_messages(&broker, &positions).await });
    match timeout(LOOKUP_WAIT_MAX, task.join_next()).await {
        Ok(Some(Ok(lookups))) => lookups,
        _ => BTreeMap::new(),
    }
}

/// Returns the committed offsets, and the lags that are known.
pub(super) fn of_partitions(lags: &[PartitionLag], now_ms: i64) -> [Family; 3] {
    let mut offsets = Family::gauge("kafka_consumergroup_current_offset", "Committed offset of the group");
    let mut records =
        Family::gauge("kafka_consumergroup_lag", "Offsets between the committed offset and the high watermark");
    let mut seconds = Family::gauge(
        "yeoul_consumergroup_lag_seconds",
        "Age of the next record that the group has to read, in seconds",
    );

    for lag in lags {
        let labels: Labels = vec![
            ("consumergroup", lag.group.clone()),
            ("topic", lag.topic.clone()),
            ("partition", lag.partition.to_string()),
        ];
        if let Some(count) = lag.records {
            records.add(labels.clone(), Value::whole(count));
        }
        if let Some(age_ms) = age_ms(lag.next, now_ms) {
            seconds.add(labels.clone(), Value::Gauge(age_ms as f64 / 1e3));
        }
        offsets.add(labels, Value::whole(lag.committed));
    }
    [offsets, records, seconds]
}

fn age_ms(next: Lookup, now_ms: i64) -> Option<i64> {
    match next {
        Lookup::NoMessage => Some(0),
        Lookup::Message { timestamp, .. } if timestamp >= 0 => Some(now_ms.saturating_sub(timestamp).max(0)),
        Lookup::Message { .. } | Lookup::Skipped => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_ahead_of_the_log_has_an_unknown_lag() {
        assert_eq!([3, 7, 10].map(|committed| records_behind(committed, 7)), [Some(4), Some(0), None]);
    }

    #[test]
    fn an_age_needs_a_timestamp_and_is_never_negative() {
        let message = |timestamp| Lookup::Message { timestamp, offset: 0, open_producer: None };
        let lookups = [message(500), message(3_000), message(-1), Lookup::NoMessage, Lookup::Skipped];
        assert_eq!(lookups.map(|next| age_ms(next, 2_000)), [Some(1_500), Some(0), None, Some(0), None]);
    }

    #[test]
    fn each_leader_is_asked_for_the_largest_lag_of_each_group_first() {
        let lag = |group: &str, records, leader| PartitionLag {
            group: group.to_owned(),
            records: Some(records),
            unread: Some((leader, LogPosition::default())),
            ..PartitionLag::default()
        };
        let lags = [lag("a", 50, 1), lag("a", 90, 1), PartitionLag::default(), lag("b", 3, 1), lag("b", 2, 7)];

        let questions = by_leader(&lags);
        let indexes = |leader: i32| Vec::from_iter(questions[&leader].iter().map(|(index, _)| *index));
        assert_eq!((indexes(1), indexes(7)), (vec![1, 3, 0], vec![4]));
    }
}
