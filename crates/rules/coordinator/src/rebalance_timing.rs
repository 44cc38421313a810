//! The timing of a rebalance in consumer groups, share groups and streams groups: when the assignor runs, and how often
//! members ask.

use crate::Caller;
use crate::context::Context;

/// Without a configured assignment interval, the assignor runs as soon as the group has not changed for this long.
const PAUSE_MS: i64 = 100;
/// The heartbeat interval while a group reconciles.
/// librdkafka also uses it as request timeout, so it must exceed the time of a commit.
const RECONCILING_INTERVAL_MS: i64 = 250;
/// While a group makes no progress, the interval grows to this fraction of the waiting time.
const BACKOFF_DIVISOR: i64 = 8;

/// The uptimes of a group's last changes.
#[derive(Debug)]
pub(crate) struct RebalanceTiming {
    epoch_at_ms: i64,
    written_at_ms: i64,
}

impl RebalanceTiming {
    pub fn new(context: &Context) -> RebalanceTiming {
        RebalanceTiming { epoch_at_ms: context.now.uptime_ms, written_at_ms: context.now.uptime_ms }
    }

    /// Notes a new group epoch.
    pub fn note_epoch(&mut self, context: &Context) {
        self.epoch_at_ms = context.now.uptime_ms;
    }

    /// Notes a record of the group.
    pub fn note_record(&mut self, context: &Context) {
        self.written_at_ms = context.now.uptime_ms;
    }

    /// Whether the assignor may run. Many members often join at once, and an assignment for each of them would fill the
    /// log (KIP-1263). `assigned_at_ms` is the timestamp of the last assignment. `is_configured` says whether an
    /// operator has set the interval.
    pub fn may_assign(&self, assigned_at_ms: i64, interval_ms: i32, is_configured: bool, context: &Context) -> bool {
        // A negative age means that the wall clock has jumped back. The group must not wait for it.
        let age_ms = context.now.wall_ms.saturating_sub(assigned_at_ms);
        let is_within_interval = (0..i64::from(interval_ms)).contains(&age_ms);
        !is_within_interval || (!is_configured && context.now.uptime_ms - self.epoch_at_ms >= PAUSE_MS)
    }

    /// The heartbeat interval during a rebalance. Members learn of changes only from responses, so a short interval
    /// speeds up each step. `has_news` says whether this response changes the member.
    pub fn short_interval_ms(&self, has_news: bool, configured_ms: i32, caller: &Caller, context: &Context) -> i32 {
        let waited_ms = if has_news { 0 } else { context.now.uptime_ms - self.written_at_ms };
        let interval_ms =
            RECONCILING_INTERVAL_MS.max(waited_ms / BACKOFF_DIVISOR) + 2 * i64::from(caller.librdkafka_round_trip_ms);
        i32::try_from(interval_ms).map_or(configured_ms, |interval_ms| interval_ms.min(configured_ms))
    }
}
