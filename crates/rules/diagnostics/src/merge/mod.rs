//! Merges the readings of the brokers and the previous sample into the next sample.

mod brokers;
mod disks;
mod groups;
mod pace;
mod progress;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::BTreeMap;
use std::sync::Arc;

use brokers::BrokerHistories;
use groups::DraftGroup;
pub(crate) use pace::Pace;
use progress::Question;

use crate::{Group, Layout, Lookup, Position, Reading, Sample, Totals};

/// A rate covers at least this long. A sample that follows sooner repeats the previous rate.
const WINDOW_MS_MIN: i64 = 4_000;

/// Builds a series of samples. Each sample needs two steps, because the lag in time depends on the merged offsets.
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
        let mut sample = Sample { at_ms: now_ms, topics, ..Sample::default() };
        sample.brokers = self.brokers.describe(layout, &readings, &sample);
        sample.totals = Totals { produce_latency_ms: self.brokers.produce_latency_ms(&readings), ..Totals::default() };
        let groups = groups::draft(&mut readings, &sample, &self.previous);
        sample.lacks_coordinators = readings.values().any(|reading| reading.is_loading_groups)
            || sample.topic("__consumer_offsets").is_some_and(|topic| topic.health.unreported > 0);
        sample.missing_groups = missing_groups(&self.previous, &sample, &groups, &readings);
        let questions = progress::questions(&groups, &sample.topics);
        Draft { sample, groups, questions }
    }

    /// Completes a sample. `lookups` has the results of each leader that answered, in the order of [`Draft::positions`].
    pub fn finish(&mut self, draft: Draft, lookups: &BTreeMap<i32, Vec<Lookup>>) -> Arc<Sample> {
        let Draft { mut sample, mut groups, questions } = draft;
        for (leader, lookups) in lookups {
            for (question, lookup) in questions.get(leader).into_iter().flatten().zip(lookups) {
                question.answer(&mut groups, *lookup);
            }
        }
        let (before_ms, now_ms) = (self.previous.at_ms, sample.at_ms);
        let finish = |group| Arc::new(progress::finish(group, &sample.topics, before_ms, now_ms));
        sample.groups = groups.into_iter().map(finish).collect();
        let mut sample = sample.summed();
        let history = self.previous.history.clone().unwrap_or_default();
        sample.history = Some(history.with(sample.totals.traffic, before_ms, now_ms));
        sample.first_hours = self.previous.first_hours.clone().with(sample.totals.traffic, now_ms);
        self.previous = Arc::new(sample);
        Arc::clone(&self.previous)
    }
}

impl Draft {
    /// Returns the positions that each leader must look up. The most important positions on disk come first.
    pub fn positions(&self) -> impl Iterator<Item = (i32, Vec<Position>)> {
        let positions = |questions: &[Question]| questions.iter().map(|question| question.position).collect();
        self.questions.iter().map(move |(leader, questions)| (*leader, positions(questions)))
    }
}

/// Finds ascending names in a list that is ordered by name. It misses the processor's cache less often than binary searches do.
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
