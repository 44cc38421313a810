//! Removes expired offsets and empty groups without offsets.

use super::new_partitions::used_starts;
use super::tombstone;
use crate::context::Context;
use crate::kind::AnyGroup;
use crate::{CommittedOffset, GroupCoordinatorState, LiveGroups, SavedGroup, Timer};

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
        for (group_id, group) in live.all(None) {
            // An aborted transaction can leave a group without stored state.
            let is_empty = self.group(group_id).is_none_or(|saved| expire_group(group_id, saved, group, context));
            if is_empty && group.may_expire() {
                without_offsets.push(group_id.clone());
            }
        }

        for group_id in without_offsets {
            live.remove_group(&group_id, context);
        }
        context.set_timer(Timer::Retention, context.settings.offsets_retention_check_interval_ms);
    }
}

/// Removes the expired offsets of a group. Returns whether none are left. Partitions with a pending offset stay,
/// because the tombstone would delete that offset too.
fn expire_group(group_id: &str, saved: &SavedGroup, group: &dyn AnyGroup, context: &mut Context) -> bool {
    let mut is_empty = saved.pending.is_empty();
    let used = used_starts(saved, group, context);
    for (topic, partition, offset) in saved.offsets.iter() {
        let is_expired = used.get(topic, partition).is_some()
            || group.unused_since(topic, offset).is_some_and(|since_ms| has_expired(offset, since_ms, context));
        if is_expired && !saved.is_pending(topic, partition) {
            context.append(tombstone(group_id, topic, partition));
        } else {
            is_empty = false;
        }
    }
    is_empty
}
