//! Commits offset 0 for the new partitions of a topic, so that `auto.offset.reset=latest` skips none of their records
//! (KAFKA-12261).
//!
//! A missing offset does not prove that a partition is new, because some clients commit only what they have read. The
//! coordinator learns of a growth in three ways:
//! - The broker announces it before it passes the metadata.
//! - A new coordinator repeats the recent growths, because the previous one may have failed before it wrote the
//!   offsets.
//! - A new coordinator compares the assignments of running groups with their topics, in [`crate::withholding`].

use std::ops::Range;

use metadata::{Image, Topic};
use protocol::{ErrorCode, Uuid};

use super::logs::LogReport;
use super::memory::growth;
use super::own_commit;
use crate::context::Context;
use crate::withholding::PartitionSet;
use crate::{CommittedOffset, GroupCoordinatorState, GroupType, LiveGroups, Notice, Reply, SavedGroup};

/// The metadata of the offsets that the coordinator commits here, and for empty partitions.
/// OffsetFetch omits it, because some clients parse the metadata.
pub(super) const START_MARK: &str = "yeoul-start";
/// A member that commits at all does so within this time. It is the default of `max.poll.interval.ms`.
const FIRST_COMMIT_MS: i64 = 300_000;
/// How long after a growth a new coordinator repeats it. A failover takes seconds.
const RECENT_MS: i64 = 300_000;
/// The most growths that a coordinator remembers.
const RECENT_COUNT_MAX: usize = 256;

/// The partitions that a change of the metadata has added to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Growth {
    topic_id: Uuid,
    partitions: Range<i32>,
    at_ms: i64,
}

impl Growth {
    /// Compares a topic with the previous metadata. `None` if it is new, or has not grown.
    /// `now_ms` is the time since 1970.
    pub fn of(before: &Image, topic: &Topic, now_ms: i64) -> Option<Growth> {
        let count = |topic: &Topic| i32::try_from(topic.partition_count()).ok();
        let partitions = count(before.topics.by_id(topic.id)?)?..count(topic)?;
        if partitions.start <= 0 || partitions.is_empty() {
            return None;
        }
        Some(Growth { topic_id: topic.id, partitions, at_ms: now_ms })
    }
}

impl GroupCoordinatorState {
    /// Remembers growths for the case that this broker soon loads a log.
    pub fn note_growths(&mut self, growths: &[Growth]) {
        let recent = &mut self.catalog.growths;
        recent.extend_from_slice(growths);
        recent.drain(..recent.len().saturating_sub(RECENT_COUNT_MAX));
    }
}

impl LiveGroups {
    /// Starts each group that subscribes to a grown topic, or has offsets of it, at offset 0 of the new partitions.
    pub(crate) fn start_new_partitions(&mut self, growths: &[Growth], context: &mut Context) -> Reply {
        let catalog = context.catalog;
        let saved = context.saved;
        for growth in growths {
            let Some(topic) = catalog.image.topics.by_id(growth.topic_id) else { continue };
            // A share group has its own rule for this, and no committed offsets.
            for (group_id, group) in self.all(None).filter(|(_, group)| group.group_type() != GroupType::Share) {
                let has_offsets = saved.get(&**group_id).is_some_and(|saved| saved.has_offsets_of(&topic.name));
                if has_offsets || group.reads(&topic.name) {
                    start_at_zero(group_id, topic, growth.partitions.clone(), context);
                }
            }
        }
        Reply::TopicsGrown(ErrorCode::None)
    }

    /// Repeats the growths that the previous coordinator may have missed.
    pub(crate) fn repeat_recent_growths(&mut self, context: &mut Context) {
        let is_recent = |growth: &&Growth| context.now.wall_ms.saturating_sub(growth.at_ms) < RECENT_MS;
        let recent: Vec<Growth> = context.catalog.growths.iter().filter(is_recent).cloned().collect();
        self.start_new_partitions(&recent, context);
    }
}

/// Commits offset 0 for those of the partitions that have neither a committed nor a pending offset.
pub(crate) fn start_at_zero(
    group_id: &str,
    topic: &Topic,
    partitions: impl IntoIterator<Item = i32>,
    context: &mut Context,
) {
    start_at(group_id, topic, partitions.into_iter().map(|partition| (partition, 0)), context);
}

/// Like [`start_at_zero`], with an offset after each partition.
pub(super) fn start_at(group_id: &str, topic: &Topic, starts: impl Iterator<Item = (i32, i64)>, context: &mut Context) {
    let saved = context.saved.get(group_id);
    let now_ms = context.now.wall_ms;
    let missing = starts.filter(|(partition, _)| !saved.is_some_and(|saved| saved.has_offset(&topic.name, *partition)));
    let records: Vec<_> =
        missing.map(|(partition, offset)| own_commit(group_id, topic, partition, offset, START_MARK, now_ms)).collect();

    if context.take_room(0, growth(group_id, &records, context)) {
        for record in records {
            context.append(record);
        }
    } else {
        context.decision.send(Notice::NoStartOffsets(group_id.into(), topic.name.clone()));
    }
}

impl CommittedOffset {
    /// Whether the coordinator has committed this offset, so that a group skips no record.
    pub(super) fn is_start(&self) -> bool {
        self.metadata == START_MARK
    }
}

impl SavedGroup {
    /// Whether the group has start offsets, and has never committed.
    pub(super) fn has_only_starts(&self) -> bool {
        !self.offsets.is_empty() && self.pending.is_empty() && self.offsets.iter().all(|(.., it)| it.is_start())
    }
}

impl LiveGroups {
    /// Returns the start offsets that have served their purpose in a group that never commits: members have been
    /// reading from them for a while. Such a group would repeat these partitions after each restart, and a further
    /// growth would wait for its commits for ever.
    ///
    /// A partition keeps its offset while it is empty. So does a partition without a member, however long the group is
    /// stopped or the partition is withheld.
    pub(super) fn used_starts(&mut self, saved: &SavedGroup, report: &LogReport, context: &Context) -> PartitionSet {
        let group_id = &report.query.group_id;
        let records_seen_ms = self.records_seen_ms.remove(group_id);
        let Some(group) = self.find(group_id) else { return PartitionSet::default() };
        if !saved.has_only_starts() {
            return PartitionSet::default();
        }

        let summary = group.summary(context.catalog);
        let changed_ms = summary.state_since_ms.max(group.last_rebalance().map(|last| last.at_ms));
        let mut with_records = PartitionSet::default();
        for (topic, numbers) in summary.members.iter().flat_map(|member| &member.assignment) {
            for &number in numbers {
                if report.log(topic, number, context.catalog).is_some_and(|log| !log.offsets.is_empty()) {
                    with_records.set(topic, number, Some(()));
                }
            }
        }
        if with_records.is_empty() {
            return with_records;
        }

        // The first record can be so new that a member which does commit has not had its turn yet.
        let now_ms = context.now.wall_ms;
        let records_seen_ms = records_seen_ms.unwrap_or(now_ms);
        if summary.state == "Stable" && changed_ms.max(Some(records_seen_ms)) < Some(now_ms - FIRST_COMMIT_MS) {
            return with_records;
        }
        self.records_seen_ms.insert(group_id.clone(), records_seen_ms);
        PartitionSet::default()
    }
}
