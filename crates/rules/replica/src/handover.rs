//! A leader gives its partition to another in-sync replica, and loses no record that it has acknowledged alone.

use crate::isr::REQUEST_LIFETIME_MS;

/// The time in which the followers must catch up, and the controller must agree.
const ATTEMPT_MS: i64 = 10_000;
/// A slow leader stays for this time after a failed attempt.
const PAUSE_MS: i64 = 600_000;

/// An attempt to hand over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Handover {
    /// The end of the records that the leader may have acknowledged without its followers.
    pub(crate) end_offset: i64,
    pub(crate) started_ms: i64,
    /// `None` lets the controller choose.
    pub(crate) successor: Option<i32>,
}

impl Handover {
    /// Whether the leader asks the controller now.
    pub(crate) fn is_due(&self, uptime_ms: i64, high_watermark: i64) -> bool {
        high_watermark >= self.end_offset && uptime_ms - self.started_ms < ATTEMPT_MS
    }

    /// Whether a request can still move the leadership. Until then, `acks=1` waits for the followers too.
    pub(crate) fn can_succeed(&self, uptime_ms: i64) -> bool {
        uptime_ms - self.started_ms < ATTEMPT_MS + REQUEST_LIFETIME_MS
    }

    /// Whether the next attempt can begin. Only a damaged leader names a `successor`. It needs no pause, because its
    /// repair and its readers wait for the handover.
    pub(crate) fn can_repeat(&self, uptime_ms: i64, successor: Option<i32>) -> bool {
        uptime_ms - self.started_ms >= if successor.is_some() { ATTEMPT_MS } else { PAUSE_MS }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_leader_tries_to_hand_over_once_in_ten_minutes() {
        let handover = Handover { end_offset: 10, started_ms: 1, successor: None };
        assert_eq!([20_000, 600_000, 600_001].map(|at_ms| handover.can_repeat(at_ms, None)), [false, false, true]);
    }
}
