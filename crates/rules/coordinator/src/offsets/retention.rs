//! Removes expired offsets and empty groups without offsets.
//!
//! An offset is *overdue* after `offsets.retention.minutes` without use. Apache Kafka removes it then, and a consumer
//! with `auto.offset.reset=latest` skips its unread records. Here the [log](super::logs) decides, while memory lasts.

use super::logs::{LogQuery, LogReport, LogState, Purpose};
use super::tombstone;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::{CommittedOffset, GroupCoordinatorState, LiveGroups, SavedGroup, Settings, Timer};

impl GroupCoordinatorState {
    /// Removes expired offsets and empty groups without offsets, and schedules the next check.
    /// For the offsets that depend on their logs, it only asks.
    pub(crate) fn expire_offsets(&self, live: &mut LiveGroups, context: &mut Context) {
        let mut without_offsets = Vec::new();
        for (group_id, group) in live.all(None) {
            self.ask_for_unstarted(live, group_id, context);
            // An aborted transaction can leave a group without stored state.
            let is_empty = self.group(group_id).is_none_or(|saved| self.check_group(group_id, saved, group, context));
            if is_empty && group.may_expire() {
                without_offsets.push(group_id.clone());
            }
        }

        for group_id in without_offsets {
            live.remove_group(&group_id, context);
        }
        live.records_seen_ms.retain(|group_id, _| self.group(group_id).is_some_and(SavedGroup::has_only_starts));
        context.set_timer(Timer::Retention, context.settings.offsets_retention_check_interval_ms);
    }

    /// Returns whether the group has no offsets left.
    fn check_group(&self, group_id: &str, saved: &SavedGroup, group: &dyn AnyGroup, context: &mut Context) -> bool {
        let now_ms = context.now.wall_ms;
        let is_overdue =
            |topic: &str, offset: &CommittedOffset| self.unused_ms_if_overdue(group, topic, offset, now_ms).is_some();

        let may_never_commit = !group.is_empty() && saved.has_only_starts();
        let doubtful = saved.offsets.iter().filter(|(topic, _, offset)| may_never_commit || is_overdue(topic, offset));
        let doubtful = doubtful.map(|(topic, partition, _)| (topic, partition));
        context.ask_for_logs(LogQuery::new(group_id, Purpose::Expire, doubtful, &self.catalog));

        remove_offsets(group_id, saved, context, |topic, partition, offset| {
            // Old clients can choose the time of the expiry.
            let is_final =
                offset.expire_timestamp_ms.is_some() || self.catalog.partition_id(topic, partition).is_none();
            is_final && is_overdue(topic, offset)
        })
    }

    /// Removes the offsets of a group that protect no record, and then the group if it has no others.
    pub(super) fn expire_reported(&self, live: &mut LiveGroups, report: &LogReport, context: &mut Context) {
        let group_id = &*report.query.group_id;
        let Some(saved) = self.group(group_id) else { return };
        let used = live.used_starts(saved, report, context);
        let Some(group) = live.find(group_id) else { return };

        let now_ms = context.now.wall_ms;
        // Only classic groups store when their last member stopped. For the others, it can be just before the load.
        let lacks_stop = group.is_empty() && group.state_since_ms().is_none() && !live.groups.contains_key(group_id);
        let unused_ms_max = if lacks_stop { now_ms.saturating_sub(live.loaded_ms) } else { i64::MAX };

        let is_empty = remove_offsets(group_id, saved, context, |topic, partition, offset| {
            let Some(unused_ms) = self.unused_ms_if_overdue(group, topic, offset, now_ms) else {
                return used.get(topic, partition).is_some();
            };
            if report.is_table_half_full {
                return true;
            }
            let log = report.log(topic, partition, &self.catalog);
            unused_ms_max >= self.settings.offsets_retention_ms
                && log.is_some_and(|log| !is_needed(offset, unused_ms.min(unused_ms_max), log, &self.settings))
        });
        if is_empty && group.may_expire() {
            live.remove_group(group_id, context);
        }
    }

    /// Returns the topics in which a group has offsets only as a precaution: all are overdue, or the group has never
    /// committed. `now_ms` is in milliseconds since 1970.
    pub fn dormant_topics(&self, live: &LiveGroups, group_id: &str, now_ms: i64) -> Vec<String> {
        let Some((saved, group)) = self.group(group_id).zip(live.find(group_id)) else { return Vec::new() };
        let has_only_starts = saved.has_only_starts();

        let mut dormant = Vec::new();
        for (topic, offsets) in &saved.offsets.0 {
            let is_overdue = |offset| self.unused_ms_if_overdue(group, topic, offset, now_ms).is_some();
            if has_only_starts || offsets.values().all(is_overdue) {
                dormant.push(topic.clone());
            }
        }
        dormant
    }

    fn unused_ms_if_overdue(
        &self,
        group: &dyn AnyGroup,
        topic: &str,
        offset: &CommittedOffset,
        now_ms: i64,
    ) -> Option<i64> {
        let unused_ms = now_ms.saturating_sub(group.unused_since(topic, offset)?);
        let is_overdue = match offset.expire_timestamp_ms {
            Some(expire_ms) => now_ms >= expire_ms,
            None => unused_ms >= self.settings.offsets_retention_ms,
        };
        is_overdue.then_some(unused_ms)
    }
}

/// Whether an overdue offset must stay.
fn is_needed(offset: &CommittedOffset, unused_ms: i64, log: &LogState, settings: &Settings) -> bool {
    // The next record can be much younger than the pause. Its own retention limits this case.
    if log.offsets.contains(&offset.offset) {
        return true;
    }

    let has_unread_records = offset.offset.max(log.offsets.start) < log.offsets.end;
    if settings.is_offsets_retention_explicit && !has_unread_records {
        return false;
    }
    log.retention_ms.is_none_or(|retention_ms| unused_ms < retention_ms)
}

/// Removes the expired offsets of a group. Returns whether none are left. Partitions with a pending offset stay,
/// because the tombstone would delete that offset too.
fn remove_offsets(
    group_id: &str,
    saved: &SavedGroup,
    context: &mut Context,
    is_expired: impl Fn(&str, i32, &CommittedOffset) -> bool,
) -> bool {
    let mut is_empty = saved.pending.is_empty();
    for (topic, partition, offset) in saved.offsets.iter() {
        if is_expired(topic, partition, offset) && !saved.is_pending(topic, partition) {
            context.append(tombstone(group_id, topic, partition));
        } else {
            is_empty = false;
        }
    }
    is_empty
}
