//! Merges the readings of the brokers and the previous sample into the next sample.

mod brokers;
mod commit_rate;
mod disks;
mod groups;
mod pace;
mod progress;
mod tenure;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use brokers::BrokerHistories;
pub(crate) use commit_rate::{CommitRate, FIRST_PATIENCE_MS};
use groups::DraftGroup;
pub(crate) use pace::Pace;
use progress::Question;
pub(crate) use tenure::Tenure;

use protocol::messages::LogPosition;

use crate::{
    BEHIND_MS, Group, GroupPartition, GroupTopic, HotKey, Layout, Lookup, Reading, Sample, Totals, Transaction, Witness,
};

/// A rate covers at least this long. A sample that follows sooner repeats the previous rate.
const WINDOW_MS_MIN: i64 = 4_000;
/// A sample counts the keys of this many hot partitions at most.
const HOT_PARTITIONS_MAX: usize = 16;
/// A sample asks for this many transactions at most.
const TRANSACTIONS_MAX: usize = 100;

/// Builds a series of samples. Each sample needs a draft first, because the questions to the leaders depend on the
/// merged offsets.
#[derive(Default)]
pub struct Merger {
    previous: Arc<Sample>,
    brokers: BrokerHistories,
}

/// A sample that still lacks the timestamps of the groups' next messages.
pub struct Draft {
    sample: Sample,
    groups: Vec<DraftGroup>,
    questions: BTreeMap<i32, Vec<Question>>,
}

impl Merger {
    /// Starts a sample. `readings` has an entry for each broker that answered.
    pub fn draft(&mut self, now_ms: i64, layout: &Layout, mut readings: BTreeMap<i32, Reading>) -> Draft {
        let windows = self.brokers.advance(layout, &readings, now_ms);
        let topics = topics::merge(layout, &readings, &windows, &self.previous, now_ms);
        let mut sample = Sample { at_ms: now_ms, topics, contact: layout.contact.clone(), ..Sample::default() };
        sample.brokers = self.brokers.describe(layout, &readings, &sample);
        for node in Vec::from_iter(sample.brokers.extract_if(.., |node| layout.witnesses.contains(&node.id))) {
            let disk = readings.get(&node.id).and_then(|reading| reading.witness);
            sample.witnesses.push(Witness::of(node, disk, &sample));
        }
        sample.is_taken_over = layout.is_taken_over;
        sample.replicas_min = layout.replicas_min;
        sample.totals = Totals { produce_latency_ms: self.brokers.produce_latency_ms(&readings), ..Totals::default() };
        sample.clues.dead_letters = layout.dead_letters.clone();
        let mut groups = groups::draft(&mut readings, &sample, &self.previous);
        groups::add_drops(&mut groups, &readings);
        groups::add_waits(&mut groups, &readings, &sample);
        sample.lacks_coordinators = readings.values().any(|reading| reading.is_loading_groups)
            || sample.topic("__consumer_offsets").is_some_and(|topic| topic.health.unreported > 0);
        sample.missing_groups = missing_groups(&self.previous, &sample, &groups, &readings);
        sample.clues.delays = readings.into_iter().map(|(broker, reading)| (broker, reading.delays)).collect();
        let questions = progress::questions(&groups, &sample.topics);
        Draft { sample, groups, questions }
    }

    /// Completes a sample with the answers that its draft has received.
    pub fn finish(&mut self, draft: Draft) -> Arc<Sample> {
        let Draft { mut sample, groups, .. } = draft;
        let before_ms = self.previous.at_ms;
        let now_ms = sample.at_ms;
        let finish = |group| Arc::new(progress::finish(group, &sample.topics, before_ms, now_ms));
        sample.groups = groups.into_iter().map(finish).collect();
        sample.clients_work = sample.judge(|_| true);
        let mut sample = sample.summed();
        let history = self.previous.history.clone().unwrap_or_default();
        sample.history = Some(history.with(sample.totals.traffic, before_ms, now_ms));
        sample.first_hours = self.previous.first_hours.clone().with(sample.totals.traffic, now_ms);
        sample.charts = self.previous.charts.with(&sample, before_ms);
        self.previous = Arc::new(sample);
        Arc::clone(&self.previous)
    }
}

impl Draft {
    /// Returns the positions that each leader must look up. The most important positions on disk come first.
    pub fn positions(&self) -> impl Iterator<Item = (i32, Vec<LogPosition>)> {
        let positions = |questions: &[Question]| questions.iter().map(|question| question.position.clone()).collect();
        self.questions.iter().map(move |(leader, questions)| (*leader, positions(questions)))
    }

    /// Takes the results of each leader that answered, in the order of [`Draft::positions`].
    pub fn set_lookups(&mut self, lookups: &BTreeMap<i32, Vec<Lookup>>) {
        for (leader, lookups) in lookups {
            for (question, lookup) in self.questions.get(leader).into_iter().flatten().zip(lookups) {
                question.answer(&mut self.groups, *lookup);
            }
        }
    }

    /// Returns the ids of the producers whose open transactions put a group behind. It needs the lookups.
    pub fn awaited_producers(&self) -> BTreeSet<i64> {
        let awaited = |(_, read): (_, &GroupPartition)| match read.lookup {
            Lookup::Message { timestamp, open_producer, .. } if timestamp < self.sample.at_ms - BEHIND_MS => {
                open_producer
            }
            _ => None,
        };
        self.groups
            .iter()
            .flat_map(|draft| draft.group.partitions())
            .filter_map(awaited)
            .take(TRANSACTIONS_MAX)
            .collect()
    }

    /// Takes the transactions of [`Draft::awaited_producers`] that a coordinator knows, by producer id.
    pub fn set_transactions(&mut self, transactions: BTreeMap<i64, Transaction>) {
        self.sample.clues.transactions = transactions;
    }

    /// Returns the ends of the partitions whose keys each leader must count. They are the hot partitions of the topics
    /// in which a group was behind in the last sample.
    /// For a share group with key order, it is the partition with the largest lag.
    pub fn hot_partitions(&self) -> BTreeMap<i32, Vec<LogPosition>> {
        let earlier = || self.groups.iter().filter_map(|draft| draft.before.as_deref());
        let is_behind = |read: &&GroupTopic| read.progress.lag.is_behind();
        let names: BTreeSet<&str> =
            earlier().flat_map(|group| &group.topics).filter(is_behind).map(|read| &*read.topic).collect();
        let hot =
            names.into_iter().filter_map(|name| Some((name, self.sample.topic(name)?.hot_partition()?.partition)));
        let ordered = earlier().filter(|group| group.orders_keys()).filter_map(|group| {
            let behind = group.partitions().filter(|(_, read)| read.lag.is_behind());
            behind.max_by_key(|(_, read)| read.messages_behind).map(|(topic, read)| (&*topic.topic, read.partition))
        });
        let hot = hot.chain(ordered).collect::<BTreeSet<_>>().into_iter().filter_map(|(name, number)| {
            let topic = self.sample.topic(name)?;
            let hot = topic.partition(number)?;
            Some((hot.leader?, LogPosition { topic_id: topic.id, partition: number, offset: hot.log?.next_offset }))
        });
        let mut by_leader = BTreeMap::<i32, Vec<LogPosition>>::new();
        for (leader, position) in hot.take(HOT_PARTITIONS_MAX) {
            by_leader.entry(leader).or_default().push(position);
        }
        by_leader
    }

    /// Takes the most frequent key of one of the [`Draft::hot_partitions`].
    pub fn set_hot_key(&mut self, position: &LogPosition, key: HotKey) {
        let topic = self.sample.topics.iter().find(|topic| topic.id == position.topic_id);
        self.sample.clues.hot_keys.extend(topic.map(|topic| ((topic.name.clone(), position.partition), key)));
    }
}

/// Finds ascending names in a list that is ordered by name.
/// It misses the processor's cache less often than binary searches do.
struct Cursor<'a, T> {
    rest: &'a [Arc<T>],
    name_of: fn(&T) -> &str,
}

impl<'a, T> Cursor<'a, T> {
    fn new(list: &'a [Arc<T>], name_of: fn(&T) -> &str) -> Self {
        Cursor { rest: list, name_of }
    }

    fn find(&mut self, name: &str) -> Option<&'a Arc<T>> {
        self.rest = &self.rest[self.rest.iter().take_while(|entry| (self.name_of)(entry) < name).count()..];
        self.rest.first().filter(|entry| (self.name_of)(entry) == name)
    }
}

/// Keeps the groups whose coordinator is away or loads, so that their histories survive. Returns them ordered by id.
fn missing_groups(
    previous: &Sample,
    sample: &Sample,
    groups: &[DraftGroup],
    readings: &BTreeMap<i32, Reading>,
) -> Vec<Arc<Group>> {
    let is_loading = readings.values().any(|reading| reading.is_loading_groups);
    let lacks_coordinators = sample.topics.iter().any(|topic| topic.is_internal && topic.health.unreported > 0);
    if !is_loading && !lacks_coordinators {
        return Vec::new();
    }
    let may_exist = |group: &Group| is_loading || !readings.contains_key(&group.coordinator);
    let is_absent = |group: &Group| groups.binary_search_by(|draft| draft.group.id.cmp(&group.id)).is_err();
    let known = previous.groups.iter().chain(&previous.missing_groups);
    let mut missing: Vec<_> = known.filter(|group| may_exist(group) && is_absent(group)).cloned().collect();
    missing.sort_by(|a, b| a.id.cmp(&b.id));
    missing
}
