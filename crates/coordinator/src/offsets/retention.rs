//! Removes expired offsets and empty groups without offsets.

use super::tombstone;
use crate::context::Context;
use crate::group::{Group, Phase};
use crate::{CommittedOffset, GroupCoordinatorState, LiveGroups, SavedGroup, Timer};

impl Group {
    /// The time from which the retention of an offset counts, in milliseconds since 1970 (KIP-211). For an empty group, that is the time at
    /// which it became empty. For groups that only commit, and for topics to which a stable consumer group no longer subscribes, it is the
    /// time of the commit. `None` while the offset is in use.
    fn unused_since(&self, topic: &str, offset: &CommittedOffset) -> Option<i64> {
        let committed = Some(offset.commit_timestamp_ms);
        match self.phase {
            _ if self.protocol_type.is_none() => committed,
            Phase::Empty if self.phase_since_ms >= 0 => Some(self.phase_since_ms),
            Phase::Empty => committed,
            Phase::Stable if self.is_consumer_group() && !self.is_subscribed_to(topic) => committed,
            _ => None,
        }
    }
}

/// The start of the retention of an offset in a topic, as for [`Group::unused_since`].
type UnusedSince<'a> = &'a dyn Fn(&str, &CommittedOffset) -> Option<i64>;

fn has_expired(offset: &CommittedOffset, since_ms: i64, context: &Context) -> bool {
    match offset.expire_timestamp_ms {
        Some(expire_ms) => context.now.wall_ms >= expire_ms,
        None => context.now.wall_ms.saturating_sub(since_ms) >= context.settings.offsets_retention_ms,
    }
}

impl GroupCoordinatorState {
    /// Removes expired offsets and empty groups without offsets, and schedules the next check.
    pub(crate) fn expire_offsets(&self, live: &mut LiveGroups, context: &mut Context) {
        let mut without_offsets = Vec::new();
        for (group_id, group) in &live.groups {
            // An aborted transaction can leave a group without stored state.
            let is_empty = self.group(group_id).is_none_or(|saved| {
                expire_group(group_id, saved, &|topic, offset| group.unused_since(topic, offset), context)
            });
            if is_empty && group.phase == Phase::Empty && group.pending_members.is_empty() {
                without_offsets.push(group_id.clone());
            }
        }
        for (group_id, group) in &live.consumer_groups {
            // A consumer group does not store the time at which it became empty.
            let unused_since = |topic: &str, offset: &CommittedOffset| {
                (!group.is_subscribed_to(topic)).then_some(offset.commit_timestamp_ms)
            };
            if self.group(group_id).is_none_or(|saved| expire_group(group_id, saved, &unused_since, context))
                && group.is_empty()
            {
                without_offsets.push(group_id.clone());
            }
        }
        for group_id in without_offsets {
            live.remove_group(&group_id, context);
        }
        context.set_timer(Timer::Retention, context.settings.offsets_retention_check_interval_ms);
    }
}

/// Removes the expired offsets of a group. Returns whether none are left. Partitions with a pending offset stay, because the tombstone
/// would delete that offset too.
fn expire_group(group_id: &str, saved: &SavedGroup, unused_since: UnusedSince, context: &mut Context) -> bool {
    let mut is_empty = saved.pending.is_empty();
    for (topic, partition, offset) in saved.offsets.iter() {
        let is_expired = unused_since(topic, offset).is_some_and(|since_ms| has_expired(offset, since_ms, context));
        if is_expired && !saved.is_pending(topic, partition) {
            context.append(tombstone(group_id, topic, partition));
        } else {
            is_empty = false;
        }
    }
    is_empty
}
