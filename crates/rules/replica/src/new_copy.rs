//! A follower replaces its whole log with a new copy, because a compacted log must not mix the records of two replicas:
//! one replica can keep a value whose tombstone the other has removed.

use crate::replica::Role;
use crate::{FetchAnswer, FetchPosition, Now, PartitionState, Replica};

/// The time for which a follower waits at a gap, until it learns that it is not eligible.
/// Its metadata is outdated after a pause.
const GAP_WAIT_MS: i64 = 30_000;
/// A new copy continues after a shorter pause, even if `delete.retention.ms` is 0.
const PAUSE_MIN_MS: i64 = 5_000;

/// Describes a compacted log whose leader may have removed a tombstone or a marker from the next records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The age of the follower's newest record, by its timestamp. `None` if it is unknown.
    pub newest_record_age_ms: Option<i64>,
    /// `delete.retention.ms` of the topic.
    pub delete_retention_ms: i64,
    /// `message.timestamp.after.max.ms` of the topic. A record can be older than its timestamp by this time.
    pub timestamp_after_max_ms: i64,
}

impl Gap {
    /// A missing tombstone or marker is younger than the follower's newest record, and has stayed for
    /// `delete.retention.ms`. Half of that time is the least margin for wrong clocks.
    fn can_hide_deletion(&self) -> bool {
        let margin_ms = self.timestamp_after_max_ms.max(self.delete_retention_ms / 2);
        self.newest_record_age_ms.is_none_or(|age_ms| age_ms.saturating_abs() >= self.delete_retention_ms - margin_ms)
    }
}

/// The follower began with an empty log, has copied only one leader's log, and has not caught up since. Its records are
/// as young as its fetches, whatever their timestamps say.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct NewCopy {
    answered_ms: i64,
    /// The longest time between two answers.
    pause_ms: i64,
    /// Each restart doubles the allowed pause, so that a copy with regular pauses completes.
    restarts: u32,
}

impl NewCopy {
    /// Returns the state after the leader has sent records.
    pub(crate) fn answered(copy: Option<NewCopy>, now: Now) -> Option<NewCopy> {
        let answered_ms = now.uptime_ms;
        if now.log.is_empty() {
            return Some(NewCopy { answered_ms, pause_ms: 0, restarts: copy.map_or(0, |last| last.restarts) });
        }
        copy.map(|copy| NewCopy { answered_ms, pause_ms: copy.longest_pause_ms(now), ..copy })
    }

    fn longest_pause_ms(&self, now: Now) -> i64 {
        self.pause_ms.max(now.uptime_ms - self.answered_ms)
    }

    fn has_paused(&self, now: Now, gap: Gap) -> bool {
        self.longest_pause_ms(now).unbounded_shr(self.restarts) >= PAUSE_MIN_MS.max(gap.delete_retention_ms / 2)
    }
}

impl Replica {
    /// Asks for a new copy, because the log has a corrupt range and broker `leader` has none.
    /// Unless that broker leads, this ends the wish.
    ///
    /// An earlier fetch could return the emptied replica to the ISR. So the follower
    /// [withdraws](Replica::wants_to_withdraw), and waits for a leader epoch that begins while it is not eligible.
    pub fn start_anew(&mut self, now: Now, leader: Option<i32>) {
        let follows = matches!(self.role, Role::Follower(follower) if Some(follower.leader) == leader);
        self.wants_copy_of = if follows && !now.log.is_empty() { leader } else { None };
    }

    /// Whether the follower continues with the same log under this metadata. Another leader can have removed a
    /// tombstone before the copy began. So can the same broker, if it has followed in an epoch between. An erasure
    /// starts the next epoch with the same leader.
    pub(crate) fn has_same_source(&self, partition: &PartitionState) -> bool {
        let has_same_leader =
            matches!(self.role, Role::Follower(follower) if Some(follower.leader) == partition.leader);
        has_same_leader && partition.leader_epoch <= self.leader_epoch.saturating_add(1)
    }

    /// Like [`Replica::fetch_answered`] for records that lack an offset. Starts anew if the follower may have missed a
    /// tombstone or a marker. A witness has no history to copy, and has all deletions since the follower left.
    pub fn gap_fetched(&mut self, now: Now, position: &FetchPosition, answer: FetchAnswer, gap: Gap) {
        if let Role::Follower(follower) = &mut self.role
            && let FetchAnswer::Records { high_watermark, .. } = answer
            && follower.awaits(position)
            && self.witness != Some(follower.leader)
            && gap.can_hide_deletion()
            && self.new_copy.is_none_or(|copy| copy.has_paused(now, gap))
            && !now.log.is_empty()
        {
            follower.answered_ms = now.uptime_ms;

            // The leader has committed without this follower, so no earlier fetch can return it to the ISR.
            if !self.is_electable && high_watermark > now.log.end {
                if let Some(copy) = &mut self.new_copy {
                    copy.restarts += 1;
                }
                self.effects.push_back(follower.start_anew(&now.log));
                return;
            }

            let since_ms = *follower.at_gap_since_ms.get_or_insert(now.uptime_ms);
            if now.uptime_ms - since_ms < GAP_WAIT_MS {
                self.effects.extend(follower.continue_fetching(&now.log, true));
                return;
            }
        }

        self.fetch_answered(now, position, answer);
    }

    /// Whether this follower must leave the ISR before its new copy.
    pub fn wants_to_withdraw(&self) -> bool {
        self.wants_copy_of.is_some() && self.is_in_sync
    }
}
