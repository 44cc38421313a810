//! The answer of a broker to `yeoul lag`. All texts are English, and only the group id can contain control characters.

use std::cmp::Reverse;
use std::collections::HashMap;

use protocol::messages::ReportLagRequest;
use serde::{Deserialize, Serialize};
use text::printable;

use super::{Case, Phrase, Step};
use crate::{
    Diagnosis, Group, GroupIdCollision, GroupPartition, GroupTopic, GroupType, Lag, Problem, Reason, Sample, Trend,
};

/// A list ends before its ids and entries exceed this size. It holds more than 10,000 groups with usual ids.
const LIST_BYTES_MAX: usize = 8 << 20;
/// The size of a group in a list, without its id.
const ENTRY_BYTES: usize = 600;
const PARTITIONS_MAX: usize = 1_000;
/// Each command repeats the connection.
pub(super) const CONNECTION_BYTES_MAX: usize = 16 << 10;

/// The groups that the caller may describe.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LagReport {
    /// The age of the figures.
    pub age_ms: i64,
    /// False if groups can be missing, because a coordinator does not answer or still loads.
    pub is_complete: bool,
    /// The groups, worst first. Empty if the requested group is unknown.
    pub groups: Vec<GroupLag>,
    /// The number of further groups, for which the list has no room.
    pub omitted: usize,
}

/// The lag of a group, with its cause.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupLag {
    /// The group id.
    pub group: String,
    /// The type.
    pub group_type: GroupType,
    /// Kafka's name of the state.
    pub state: String,
    /// The number of members.
    pub members: usize,
    /// The unread records, as Kafka's tools count them.
    pub lag: Option<u64>,
    /// The age of the oldest unread record.
    pub lag_ms: Option<i64>,
    /// The failed records of a share group that wait for their retry. They are a part of `lag`.
    pub waiting: Option<u64>,
    /// The direction in which `lag` moves.
    pub trend: Trend,
    /// Whether a report in a few seconds can say more.
    pub is_measuring: bool,
    /// See [`Advice`](super::Advice) for this field and the next five.
    pub headline: String,
    /// The cause in a few words.
    pub cause: Option<String>,
    /// The first remedy in a few words.
    pub remedy: Option<String>,
    /// Empty in a list.
    pub evidence: Vec<String>,
    /// Empty in a list.
    pub steps: Vec<ReportedStep>,
    /// Empty in a list.
    pub alternatives: Vec<Vec<ReportedStep>>,
    /// The 1,000 partitions with the largest lag. Empty in a list.
    pub partitions: Vec<PartitionLag>,
    /// The parts of the texts. A list has only those of the remedy.
    pub phrases: Vec<Phrase>,
}

/// A [`Step`] as text.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReportedStep {
    /// The instruction.
    pub text: String,
    /// A line for a POSIX shell.
    pub command: Option<String>,
    /// Says that the command needs `--execute`.
    pub note: Option<String>,
}

/// The lag of a group in a partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionLag {
    /// The name of the topic.
    pub topic: String,
    /// The number of the partition.
    pub partition: i32,
    /// The committed offset, or the start offset of a share group.
    pub offset: Option<i64>,
    /// The unread records.
    pub lag: Option<u64>,
    /// The age of the oldest unread record.
    pub lag_ms: Option<i64>,
    /// Records a second by which the offset advances.
    pub consumed_per_second: Option<f64>,
    /// Records a second that producers add.
    pub produced_per_second: Option<f64>,
    /// The client id of the member that reads the partition.
    pub client_id: Option<String>,
}

impl Sample {
    /// Answers a query at the time `now_ms`. `None` if the words of its connection are too long.
    pub fn lag_report(&self, query: &ReportLagRequest, now_ms: i64) -> Option<LagReport> {
        if query.connection.iter().map(|word| word.len() + 16).sum::<usize>() > CONNECTION_BYTES_MAX {
            return None;
        }
        let (groups, omitted) = match &query.group {
            Some(id) => (self.group(id).map(|group| self.explained(group, &query.connection)).into_iter().collect(), 0),
            None => self.listed(),
        };
        Some(LagReport {
            age_ms: now_ms.saturating_sub(self.at_ms).max(0),
            is_complete: !self.lacks_coordinators,
            groups,
            omitted,
        })
    }

    /// Returns the number of groups and of their partitions, as a measure of the work for a report.
    pub fn group_entries(&self) -> usize {
        self.groups.len()
            + self.groups.iter().flat_map(|group| &group.topics).map(|read| read.partitions.len()).sum::<usize>()
    }

    /// Returns the worst problem of each group that has one.
    pub fn problems_by_group(&self) -> HashMap<&str, &Problem> {
        self.problems.iter().rev().filter_map(|it| Some((it.group()?, it))).collect()
    }

    fn listed(&self) -> (Vec<GroupLag>, usize) {
        let problems = self.problems_by_group();
        let mut groups: Vec<&Group> = self.groups.iter().map(|group| &**group).collect();
        groups.sort_by_key(|group| Reverse(group.progress.lag.rank()));
        let mut bytes = 0;
        let fits = |group: &&Group| {
            bytes += ENTRY_BYTES + group.id.len();
            bytes <= LIST_BYTES_MAX
        };
        let entry = |group: &Group| {
            let mut entry = Case { sample: self, group, connection: &[] }.entry(problems.get(&*group.id).copied());
            entry.phrases.retain(|phrase| Some(&phrase.text) == entry.remedy.as_ref());
            GroupLag { evidence: Vec::new(), steps: Vec::new(), alternatives: Vec::new(), ..entry }
        };
        let mut entries: Vec<GroupLag> = groups.into_iter().take_while(fits).map(entry).collect();
        entries.sort_by_key(|entry| entry.cause.is_none());
        let omitted = self.groups.len() - entries.len();
        (entries, omitted)
    }

    fn explained(&self, group: &Group, connection: &[String]) -> GroupLag {
        let mut partitions: Vec<_> = group.partitions().collect();
        partitions.sort_by_key(|(_, read)| Reverse((read.lag.rank(), read.messages_behind)));
        let rows = partitions.into_iter().take(PARTITIONS_MAX).map(|(topic, read)| partition(group, topic, read));
        GroupLag {
            partitions: rows.collect(),
            ..Case { sample: self, group, connection }.entry(self.problem_of(group))
        }
    }
}

impl Case<'_> {
    /// Whether a first reading shows an offset beyond the end. Only a second one proves that.
    fn awaits_second_reading(self) -> bool {
        self.group.partitions().any(|(topic, read)| {
            let end = || Some(self.sample.topic(&topic.topic)?.partition(read.partition)?.log.as_ref()?.next_offset);
            read.consumed_per_second.is_none()
                && read.lag.ms().is_some()
                && end().is_some_and(|end| read.position > end)
        })
    }

    fn entry(self, problem: Option<&Problem>) -> GroupLag {
        let group = self.group;
        let diagnosis = self.sample.diagnosis(self.group);
        let trend =
            if diagnosis.as_ref().is_some_and(Diagnosis::is_standstill) { Trend::Growing } else { group.trend() };
        let advice = self.advice(diagnosis.as_ref(), problem);

        let lacks_trend =
            trend == Trend::Unknown && group.progress.messages_behind > Some(0) && !group.members.is_empty();
        let is_measuring = diagnosis == Some(Diagnosis::Measuring)
            || group.progress.lag == Lag::Unknown { reason: Reason::NotMeasuredYet }
            || self.awaits_second_reading()
            || (lacks_trend && diagnosis.is_none() && group.progress.lag.ms().is_some());

        let mut evidence: Vec<String> = advice.evidence.iter().map(ToString::to_string).collect();
        if let Some(collision) = group.collision.as_deref() {
            evidence.extend(sides(collision));
        }

        GroupLag {
            group: group.id.to_string(),
            group_type: group.group_type,
            state: group.state.to_string(),
            members: group.members.len(),
            lag: group.progress.messages_behind,
            lag_ms: group.progress.lag.ms(),
            waiting: group.waiting(),
            trend,
            is_measuring,
            phrases: advice.phrases(),
            headline: advice.headline.to_string(),
            cause: advice.cause.map(|cause| cause.to_string()),
            remedy: advice.remedy.map(|remedy| remedy.to_string()),
            evidence,
            steps: advice.steps.iter().map(step).collect(),
            alternatives: advice.alternatives.iter().map(|steps| steps.iter().map(step).collect()).collect(),
            partitions: Vec::new(),
        }
    }
}

/// The console shows these facts as a table.
fn sides(collision: &GroupIdCollision) -> [String; 3] {
    let doubt = if collision.is_warning { "" } else { " They can still belong to a single application." };
    [format!("{}{doubt}", collision.evidence), format!("  {}", collision.first), format!("  {}", collision.second)]
}

pub(super) fn step(step: &Step) -> ReportedStep {
    let command = step.command.as_ref().map(ToString::to_string);
    let note = step.note.as_ref().map(ToString::to_string);
    ReportedStep { text: step.text.to_string(), command, note }
}

fn partition(group: &Group, topic: &GroupTopic, read: &GroupPartition) -> PartitionLag {
    PartitionLag {
        topic: topic.topic.to_string(),
        partition: read.partition,
        offset: read.start_offset.or(read.committed_offset),
        lag: read.messages_behind,
        lag_ms: read.lag.ms(),
        consumed_per_second: read.consumed_per_second,
        produced_per_second: read.produced_per_second,
        client_id: group.member_of(read).map(|member| printable(&member.client_id)),
    }
}
