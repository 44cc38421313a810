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

    fn has_expired(&self, topic: &str, offset: &CommittedOffset, context: &Context) -> bool {
        let Some(since_ms) = self.unused_since(topic, offset) else { return false };
        match offset.expire_timestamp_ms {
            Some(expire_ms) => context.now.wall_ms >= expire_ms,
            None => context.now.wall_ms.saturating_sub(since_ms) >= context.settings.offsets_retention_ms,
        }
    }
}

impl GroupCoordinatorState {
    /// Removes expired offsets and empty groups without offsets, and schedules the next check.
    pub(crate) fn expire_offsets(&self, live: &mut LiveGroups, context: &mut Context) {
        let mut without_offsets = Vec::new();
        for (group_id, group) in &live.groups {
            // An aborted transaction can leave a group without stored state.
            let is_empty = self.group(group_id).is_none_or(|saved| expire_group(group, saved, context));
            if is_empty && group.phase == Phase::Empty && group.pending_members.is_empty() {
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
fn expire_group(group: &Group, saved: &SavedGroup, context: &mut Context) -> bool {
    let mut is_empty = saved.pending.is_empty();
    for (topic, partition, offset) in saved.offsets.iter() {
        if group.has_expired(topic, offset, context) && !saved.is_pending(topic, partition) {
            context.append(tombstone(&group.id, topic, partition));
        } else {
            is_empty = false;
        }
    }
    is_empty
}
