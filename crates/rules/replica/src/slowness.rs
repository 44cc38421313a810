//! Recognizes a replica that works, but delays each write.

use crate::{Probation, Settings};

/// The lead of the late samples at which a replica counts as slow, and the largest lead.
/// The limit lets a recovered replica clear it soon.
const LEAD_MIN: u8 = 3;
const LEAD_MAX: u8 = 16;

/// Compares the late samples of a replica with the timely ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Lateness {
    /// The number of late samples minus the number of timely ones, since `since_ms`.
    lead: u8,
    since_ms: i64,
}

impl Lateness {
    /// Adds a sample. Returns whether it is late, like most samples for `replica.lag.time.max.ms`.
    pub(crate) fn add(&mut self, uptime_ms: i64, delay_ms: i64, settings: &Settings) -> bool {
        if settings.slow_ms == 0 || delay_ms < settings.slow_ms {
            self.lead = self.lead.saturating_sub(1);
            return false;
        }

        if self.lead == 0 {
            self.since_ms = uptime_ms;
        }
        self.lead = LEAD_MAX.min(self.lead + 1);
        self.lead >= LEAD_MIN && uptime_ms - self.since_ms >= settings.replica_lag_time_max_ms
    }
}

/// Whether a follower confirms records as soon as the other followers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct FollowerLatency {
    /// An offset that a producer awaits and that enough other followers have confirmed, and the time of that
    /// confirmation.
    overdue: Option<(i64, i64)>,
    lateness: Lateness,
    probation: Probation,
}

impl FollowerLatency {
    /// Notes that a producer waits only for this follower, unless it is already overdue.
    pub(crate) fn fell_behind(&mut self, offset: i64, uptime_ms: i64) {
        self.overdue.get_or_insert((offset, uptime_ms));
    }

    /// Notes that the follower has confirmed more records, up to `offset`.
    pub(crate) fn confirmed(&mut self, offset: i64, uptime_ms: i64, settings: &Settings) {
        if self.overdue.is_some_and(|(overdue, _)| offset < overdue) {
            return;
        }

        let delay_ms = self.overdue.take().map_or(0, |(_, since_ms)| uptime_ms - since_ms);
        if self.lateness.add(uptime_ms, delay_ms, settings) {
            self.probation.restart(uptime_ms, settings.replica_lag_time_max_ms);
        }
    }

    pub(crate) fn is_slow(&self, uptime_ms: i64) -> bool {
        self.probation.lasts(uptime_ms)
    }
}
