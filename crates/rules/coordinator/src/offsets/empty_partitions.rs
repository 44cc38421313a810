//! Commits the end of each empty partition that a member gets without an offset.
//!
//! Some clients commit only what they have read. With `auto.offset.reset=latest`, such a member would skip the records
//! that arrive while it restarts. In an empty partition, `earliest` equals `latest`, so the offset suits every client.

use protocol::PartitionId;

use super::logs::{LogQuery, LogReport, Purpose};
use super::new_partitions::start_at;
use crate::context::Context;
use crate::{GroupCoordinatorState, GroupType, LiveGroups, Timer};

/// The time until the coordinator asks a silent leader again.
const RETRY_MS: i64 = 1_000;

impl GroupCoordinatorState {
    /// Returns the query for those partitions of a member that have no offset, if there are any.
    pub fn unstarted_partitions(&self, live: &LiveGroups, group_id: &str, member_id: &str) -> Option<LogQuery> {
        let assignment = live.find(group_id)?.assignment_of(member_id, &self.catalog);
        self.start_query(group_id, partitions_of(&assignment))
    }

    /// Asks for the partitions of all members. That covers a failover, and partitions that have become empty.
    pub(crate) fn ask_for_unstarted(&self, live: &LiveGroups, group_id: &str, context: &mut Context) {
        let Some(group) = live.find(group_id) else { return };
        // A share group has its own rule for its start, and no committed offsets.
        if group.is_empty() || group.group_type() == GroupType::Share {
            return;
        }

        let members = group.summary(&self.catalog).members;
        let assignment = Vec::from_iter(members.into_iter().flat_map(|member| member.assignment));
        context.ask_for_logs(self.start_query(group_id, partitions_of(&assignment)));
    }

    /// Repeats the unanswered queries. Their member may have left, and still needs the offsets when it returns.
    pub(crate) fn ask_silent_leaders(&self, live: &mut LiveGroups, group_id: &str, context: &mut Context) {
        let unanswered = live.unanswered.remove(group_id).unwrap_or_default();
        let topics = &self.catalog.image.topics;
        let partitions = unanswered.iter().filter_map(|id| Some((&*topics.by_id(id.topic_id)?.name, id.partition)));
        context.ask_for_logs(self.start_query(group_id, partitions));
    }

    fn start_query<'a>(&self, group_id: &str, partitions: impl Iterator<Item = (&'a str, i32)>) -> Option<LogQuery> {
        let saved = self.group(group_id)?;
        let unstarted = partitions.filter(|(topic, number)| !saved.has_offset(topic, *number));
        LogQuery::new(group_id, Purpose::Start, unstarted, &self.catalog)
    }
}

fn partitions_of(assignment: &[(String, Vec<i32>)]) -> impl Iterator<Item = (&str, i32)> {
    assignment.iter().flat_map(|(topic, numbers)| numbers.iter().map(|number| (topic.as_str(), *number)))
}

impl LiveGroups {
    pub(super) fn start_empty_partitions(&mut self, report: &LogReport, context: &mut Context) {
        let LogQuery { group_id, partitions, .. } = &report.query;
        if self.type_of(group_id).is_none_or(|group_type| group_type == GroupType::Share) {
            return;
        }

        let catalog = context.catalog;
        let end_if_empty = |id: &PartitionId| {
            let offsets = &report.logs.get(id)?.offsets;
            offsets.is_empty().then_some((id.partition, offsets.end))
        };
        for of_topic in partitions.chunk_by(|first, second| first.topic_id == second.topic_id) {
            if let Some(topic) = catalog.image.topics.by_id(of_topic[0].topic_id) {
                start_at(group_id, topic, of_topic.iter().filter_map(end_if_empty), context);
            }
        }

        let silent = Vec::from_iter(partitions.iter().filter(|id| !report.logs.contains_key(id)));
        if !silent.is_empty() {
            self.unanswered.entry(group_id.clone()).or_default().extend(silent);
            context.set_timer(Timer::Unstarted { group: group_id.clone() }, RETRY_MS);
        }
    }
}
