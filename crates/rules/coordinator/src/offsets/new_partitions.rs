//! Commits offset 0 for the new partitions of a topic, so that `auto.offset.reset=latest` skips none of their records (KAFKA-12261).
//!
//! A missing offset does not prove that a partition is new, because some clients commit only what they have read. The coordinator learns
//! of a growth in three ways:
//! - The broker announces it before it passes the metadata.
//! - A new coordinator repeats the recent growths, because the previous one may have failed before it wrote the offsets.
//! - A new coordinator compares the assignments of running groups with their topics, in [`crate::hold`].

use std::ops::Range;

use metadata::{Image, Topic};
use protocol::{ErrorCode, Uuid};

use super::memory::growth;
use super::own_commit;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::{CommittedOffset, GroupCoordinatorState, GroupType, LiveGroups, Notice, Reply, SavedGroup};

/// The metadata of the offsets that the coordinator commits here. OffsetFetch omits it, because some clients parse the metadata.
pub(super) const START_MARK: &str = "yeoul-start";
/// After this time, members have noticed a new partition and fetched its offset. Sarama refreshes its metadata every 10 minutes.
const START_MS_MAX: i64 = 20 * 60_000;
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
    /// Compares a topic with the previous metadata. `None` if it is new, or has not grown. `now_ms` is the time since 1970.
    pub fn of(before: &Image, topic: &Topic, now_ms: i64) -> Option<Growth> {
        let count = |topic: &Topic| i32::try_from(topic.partition_count()).ok();
        let partitions = count(before.topics.by_id(topic.id)?)?..count(topic)?;
        (partitions.start > 0 && !partitions.is_empty()).then_some(Growth {
            topic_id: topic.id,
            partitions,
            at_ms: now_ms,
        })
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
        let (catalog, saved) = (context.catalog, context.saved);
        let grown = growths.iter().filter_map(|growth| Some((catalog.image.topics.by_id(growth.topic_id)?, growth)));
        for (topic, growth) in grown {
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
    let saved = context.saved.get(group_id);
    let missing = partitions
        .into_iter()
        .filter(|partition| !saved.is_some_and(|saved| saved.has_offset(&topic.name, *partition)));
    let records: Vec<_> =
        missing.map(|partition| own_commit(group_id, topic, partition, 0, START_MARK, context.now.wall_ms)).collect();
    if context.take_room(0, growth(group_id, &records, context)) {
        records.into_iter().for_each(|record| context.append(record));
    } else {
        context.decision.send(Notice::NoStartOffsets(group_id.into(), topic.name.clone()));
    }
}

/// Returns the start offsets that a group no longer needs, because it has never committed. Such a group would read the new partitions from
/// offset 0 after each restart, and a further growth would wait for its commits for ever.
pub(super) fn unused_starts<'a>(saved: &'a SavedGroup, group: &dyn AnyGroup, now_ms: i64) -> Vec<(&'a str, i32)> {
    let is_old = |at_ms: i64| at_ms < now_ms - START_MS_MAX;
    let is_settled =
        group.is_empty() || (group.state() == "Stable" && group.last_rebalance().is_none_or(|last| is_old(last.at_ms)));
    let is_start = |offset: &CommittedOffset| offset.offset == 0 && offset.metadata == START_MARK;
    if !is_settled || !saved.pending.is_empty() || !saved.offsets.iter().all(|(.., offset)| is_start(offset)) {
        return Vec::new();
    }
    let is_held = |topic, partition| group.hold().is_some_and(|hold| hold.withholds(topic, partition));
    let unused = saved
        .offsets
        .iter()
        .filter(|(topic, partition, offset)| is_old(offset.commit_timestamp_ms) && !is_held(topic, *partition));
    unused.map(|(topic, partition, _)| (topic, partition)).collect()
}
