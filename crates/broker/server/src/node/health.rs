//! Whether this node can do its work. `membership::health` updates it.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

/// A timer that is this late shows a pause of the process.
const PAUSE_MIN_MS: i64 = 500;
/// If a timer is this late, the other nodes may have replaced this one.
const LONG_PAUSE_MS: i64 = 1_000;

/// What a running node knows about its own disks and links.
#[derive(Default)]
pub(crate) struct Health {
    /// The uptime of the last heartbeat response, ping, or fetch of a follower.
    contact_ms: AtomicI64,
    /// The last heartbeat response.
    pub(crate) heartbeat: Uptime,
    /// When the node last had no contact although the controllers may have run.
    pub(crate) cut_off: Uptime,
    /// The node has all metadata that was committed before this time.
    pub(crate) caught_up: Uptime,
    /// The last probe of the controllers, if it has shown that most of them have ended.
    pub(crate) quorum_ended: Uptime,
    /// Whether the broker has had no contact for so long that its partitions probably have other leaders.
    pub(crate) is_isolated: Flag,
    /// Whether the nodes of the cluster exchange pings.
    pub(crate) has_pings: Flag,
    /// Whether a disk hangs, or has not worked for long enough since.
    pub(crate) has_hanging_disk: Flag,
    /// Whether the disk of the metadata log hangs now. The node then learns of no new active controller.
    pub(crate) has_hanging_metadata: Flag,
    /// Whether the last heartbeat response has said that the broker is fenced.
    pub(crate) is_fenced: Flag,
    pub(crate) pause: LastPause,
}

impl Health {
    pub(crate) fn note_contact(&self, uptime_ms: i64) {
        self.contact_ms.store(uptime_ms, Ordering::Relaxed);
    }

    pub(crate) fn contact_ms(&self) -> i64 {
        self.contact_ms.load(Ordering::Relaxed)
    }

    /// Returns the uptime at which the last isolation or long pause ended, unless the node has caught up since.
    pub(crate) fn absent_until_ms(&self, uptime_ms: i64) -> Option<i64> {
        let until_ms = self.cut_off.get().max(self.pause.long_until_ms(uptime_ms));
        (until_ms > self.caught_up.get()).then_some(until_ms)
    }
}

/// The uptime of an event in milliseconds, or 0.
#[derive(Default)]
pub(crate) struct Uptime(AtomicI64);

impl Uptime {
    pub(crate) fn get(&self) -> i64 {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, uptime_ms: i64) {
        self.0.store(uptime_ms, Ordering::Release);
    }
}

#[derive(Default)]
pub(crate) struct Flag(AtomicBool);

impl Flag {
    pub(crate) fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Returns whether the value has changed.
    pub(crate) fn set(&self, value: bool) -> bool {
        self.0.swap(value, Ordering::AcqRel) != value
    }
}

/// The last period in which the process did not run, as a late timer shows it. All times are uptimes.
#[derive(Default)]
pub(crate) struct LastPause {
    /// 0 before the first timer.
    due_ms: AtomicI64,
    from_ms: AtomicI64,
    to_ms: AtomicI64,
    /// A later short pause must not hide a long one.
    long_until: Uptime,
}

impl LastPause {
    /// Records that the process runs. The next call is due after `interval`.
    pub(crate) fn tick(&self, uptime_ms: i64, interval: Duration) {
        let (from_ms, to_ms) = self.period_ms(uptime_ms);
        self.long_until.set(self.long_until_ms(uptime_ms));
        self.from_ms.store(from_ms, Ordering::Relaxed);
        self.to_ms.store(to_ms, Ordering::Relaxed);
        self.due_ms.store(uptime_ms + interval.as_millis() as i64, Ordering::Release);
    }

    /// Returns the part of the pause that lies within `span` before now. It can be too short by one interval.
    pub(crate) fn within(&self, span: Duration, uptime_ms: i64) -> Duration {
        let (from_ms, to_ms) = self.period_ms(uptime_ms);
        let overlap_ms = to_ms - from_ms.max(uptime_ms - span.as_millis() as i64);
        Duration::from_millis(overlap_ms.try_into().unwrap_or(0))
    }

    fn long_until_ms(&self, uptime_ms: i64) -> i64 {
        let (from_ms, to_ms) = self.period_ms(uptime_ms);
        if to_ms - from_ms >= LONG_PAUSE_MS { to_ms } else { self.long_until.get() }
    }

    fn period_ms(&self, uptime_ms: i64) -> (i64, i64) {
        match self.due_ms.load(Ordering::Acquire) {
            // After a pause, a request can finish before the timer runs.
            due_ms @ 1.. if uptime_ms - due_ms >= PAUSE_MIN_MS => (due_ms, uptime_ms),
            _ => (self.from_ms.load(Ordering::Relaxed), self.to_ms.load(Ordering::Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_timer_shows_a_pause_before_and_after_it_runs() {
        let pause = LastPause::default();
        let interval = Duration::from_millis(500);
        let within = |span_ms, uptime_ms| pause.within(Duration::from_millis(span_ms), uptime_ms).as_millis();
        pause.tick(900, interval);
        pause.tick(1_500, interval);
        assert_eq!([within(2_100, 2_100), within(9_000, 9_000)], [0, 7_000]);
        pause.tick(9_000, interval);
        pause.tick(9_500, interval);
        assert_eq!([9_000, 1_000, 100].map(|span_ms| within(span_ms, 9_600)), [7_000, 400, 0]);
    }
}
