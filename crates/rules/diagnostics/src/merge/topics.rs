//! Merges the leaders' logs into topics, and derives their rates.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use protocol::Uuid;

use super::Cursor;
use super::brokers::Window;
use crate::history::Day;
use crate::topic::{TrafficHistory, known_sum};
use crate::{
    Counters, Health, Layout, LogExtent, LogReading, Partition, PartitionLayout, Reading, Sample, Topic, TopicLayout,
    TopicReading, Traffic, WitnessRole,
};

/// The part of a topic that a broker leads.
struct Led<'a> {
    broker: i32,
    window: Window,
    reading: &'a TopicReading,
}

pub(super) fn merge(
    layout: &Layout,
    readings: &BTreeMap<i32, Reading>,
    windows: &BTreeMap<i32, Window>,
    previous: &Sample,
    now_ms: i64,
) -> Vec<Arc<Topic>> {
    let mut by_id = HashMap::<Uuid, Vec<Led<'_>>>::with_capacity(layout.topics.len());
    for (&broker, &window) in windows {
        for reading in readings.get(&broker).into_iter().flat_map(|reading| &reading.topics) {
            by_id.entry(reading.id).or_default().push(Led { broker, window, reading });
        }
    }

    let mut earlier = Cursor::new(&previous.topics, |topic| &topic.name);
    let mut partitions = Vec::new();
    let unreachable = &layout.contact.unreachable;
    let reaches_controller = |id| layout.contact.quorum.controllers().iter().any(|it| it.id == id && it.is_up_to_date);
    let merge = |layout: &TopicLayout| {
        let stalling = layout.in_sync_replicas.iter().filter(|(_, broker)| unreachable.contains(broker));
        let stalled: Vec<i32> = stalling.map(|(partition, _)| *partition).collect();
        let before = earlier.find(&layout.name).filter(|before| before.id == layout.id);
        let led = by_id.get(&layout.id).map_or(&[][..], Vec::as_slice);
        partitions.clear();
        partitions.extend(layout.partitions.iter().map(|partition| {
            let before = before.and_then(|before| before.partition(partition.partition));
            // If only the link between two brokers is cut, the other leader continues with the witness.
            let reaches_witness = partition.witness_id.is_some_and(|id| !unreachable.contains(&id));
            let has_witness =
                reaches_witness && partition.witness == Some(WitnessRole::InSync) && partition.in_sync == 1;
            let continues = has_witness && partition.leader.is_some_and(reaches_controller);
            let is_stalled =
                !continues && partition.leader.is_some() && stalled.binary_search(&partition.partition).is_ok();
            Partition { is_stalled, ..merge_partition(partition, leaders_log(partition, led), before) }
        }));

        let mut topic = sum(layout, &partitions);
        // The leader that can delete first decides.
        let retentions = led.iter().map(|led| led.reading.retention);
        topic.retention = retentions.min_by_key(|retention| retention.held_until_ms).or_else(|| before?.retention);
        topic.known_since_ms = before.map_or(now_ms, |before| before.known_since_ms);
        let history = before.map(|before| before.history.clone()).unwrap_or_default();
        topic.history = history.with(topic.traffic, previous.at_ms, now_ms);

        // Most topics of a large cluster are quiet. Consecutive samples share them.
        let unchanged = before.filter(|before| is_unchanged(before, &topic, &partitions)).cloned();
        unchanged.unwrap_or_else(|| Arc::new(Topic { partitions: partitions.clone(), ..topic }))
    };
    layout.topics.iter().map(merge).collect()
}

/// Returns a topic with the sums of its partitions, but without the partitions.
fn sum(layout: &TopicLayout, partitions: &[Partition]) -> Topic {
    let logs = || partitions.iter().map(|partition| partition.log.as_ref());
    let total = |of: fn(&LogExtent) -> u64| logs().try_fold(0, |sum: u64, log| Some(sum.saturating_add(of(log?))));
    let hides_traffic = partitions.iter().any(Partition::hides_traffic);
    Topic {
        name: layout.name.clone(),
        id: layout.id,
        is_internal: layout.is_internal,
        is_backed_up: layout.is_backed_up,
        low_minimum: layout.low_minimum,
        retention: None,
        partitions: Vec::new(),
        health: partitions.iter().fold(Health::default(), |sum, partition| sum + partition.health()),
        traffic: if hides_traffic { None } else { known_sum(partitions.iter().map(|partition| partition.traffic)) },
        size_bytes: total(|log| log.size_bytes),
        messages: total(LogExtent::messages),
        last_append_ms: logs().filter_map(|log| log?.last_append_ms).max(),
        known_since_ms: 0,
        absent_replicas: layout.absent_replicas.clone(),
        history: TrafficHistory::default(),
    }
}

fn is_unchanged(before: &Topic, sums: &Topic, partitions: &[Partition]) -> bool {
    before.partitions == partitions
        && before.is_backed_up == sums.is_backed_up
        && before.low_minimum == sums.low_minimum
        && (before.retention, &before.absent_replicas, &before.history)
            == (sums.retention, &sums.absent_replicas, &sums.history)
}

/// During a change of the leader, two brokers can report a partition. Only the leader in the layout counts.
fn leaders_log<'a>(partition: &PartitionLayout, led: &[Led<'a>]) -> Option<(&'a LogReading, Window)> {
    let led = &led[led.binary_search_by_key(&partition.leader?, |led| led.broker).ok()?];
    let index = led.reading.logs.binary_search_by_key(&partition.partition, |log| log.partition).ok()?;
    Some((&led.reading.logs[index], led.window))
}

fn merge_partition(
    layout: &PartitionLayout,
    log: Option<(&LogReading, Window)>,
    before: Option<&Partition>,
) -> Partition {
    let PartitionLayout { partition, leader, replicas, in_sync, in_sync_min, is_lost, witness, witness_id } = *layout;
    // The counters of a new partition start at 0. The counters of another leader are not comparable.
    let baseline = match before {
        None => Some(Counters::default()),
        Some(before) if before.leader == leader => before.baseline,
        Some(_) => None,
    };
    let unreported = Partition {
        partition,
        leader,
        replicas,
        in_sync,
        in_sync_min,
        is_lost,
        witness,
        witness_id,
        baseline,
        ..Partition::default()
    };
    let Some((log, window)) = log else { return unreported };

    let earlier = before.and_then(|before| before.traffic);
    let is_unchanged = baseline == Some(log.counters);
    let (traffic, baseline) = match window {
        Window::Starts => (None, Some(log.counters)),
        Window::SinceStart(seconds) => (rates(Counters::default(), log.counters, seconds), Some(log.counters)),
        Window::Continues => (earlier.or(is_unchanged.then(Traffic::default)), baseline),
        Window::Ends(seconds) => {
            (baseline.and_then(|baseline| rates(baseline, log.counters, seconds)).or(earlier), Some(log.counters))
        }
    };
    let memory_offset = log.memory_offset;
    let read_source = log.read_source;
    Partition { log: Some(log.extent), traffic, baseline, memory_offset, read_source, ..unreported }
}

/// Returns `None` if a counter began again, as it does when a replica moves to another log directory.
fn rates(before: Counters, after: Counters, seconds: f64) -> Option<Traffic> {
    let rate = |before: u64, after: u64| Some(after.checked_sub(before)? as f64 / seconds);
    Some(Traffic {
        messages_per_second: rate(before.messages, after.messages)?,
        produced_bytes_per_second: rate(before.produced_bytes, after.produced_bytes)?,
        consumed_bytes_per_second: rate(before.consumed_bytes, after.consumed_bytes)?,
    })
}

impl TrafficHistory {
    /// Adds the rates between two samples. `before_ms` is 0 for the first sample.
    pub(crate) fn with(mut self, traffic: Option<Traffic>, before_ms: i64, now_ms: i64) -> TrafficHistory {
        if let Some(traffic) = traffic
            && (1..now_ms).contains(&before_ms)
        {
            let seconds = (now_ms - before_ms) as f64 / 1e3;
            self.since_ms.get_or_insert(before_ms);
            self.produced_bytes += traffic.produced_bytes_per_second * seconds;
            self.consumed_bytes += traffic.consumed_bytes_per_second * seconds;
        }

        if !Day::is_due(before_ms, now_ms) {
            return self;
        }
        let average = |bytes: f64| self.since_ms.map(|since_ms| bytes * 1e3 / (now_ms - since_ms).max(1) as f64);
        TrafficHistory {
            produced: self.produced.with(now_ms, average(self.produced_bytes)),
            consumed: self.consumed.with(now_ms, average(self.consumed_bytes)),
            ..TrafficHistory::default()
        }
    }
}
