//! When a leader lists its folder, and when it drops expired objects. All times are uptimes in milliseconds.

use std::time::Duration;

const SWEEP_PAUSE_MS_MAX: i64 = 86_400_000;
const ITEMS_PER_SCAN_PAUSE: usize = 1000;

/// The timers of one leadership.
#[derive(Debug, Default)]
pub struct Schedule {
    /// The last listing and the pause after it. `None` while the state of the folder is unknown.
    swept: Option<(i64, i64)>,
    /// The manifest has no object below this offset.
    trimmed: i64,
    /// A higher log start offset, and the time at which the leader first saw it.
    raised: Option<(i64, i64)>,
}

impl Schedule {
    /// Returns whether to list the folder before anything else.
    pub fn is_sweep_due(&self, uptime_ms: i64) -> bool {
        self.swept.is_none_or(|(last_ms, pause_ms)| uptime_ms - last_ms >= pause_ms)
    }

    /// Doubles the pause up to a day. A write can complete at any time after its timeout or its leadership, but most do
    /// so soon.
    pub fn note_sweep(&mut self, first_pause_ms: i64, uptime_ms: i64) {
        let pause_ms = self.swept.map_or(first_pause_ms, |(_, pause_ms)| 2 * pause_ms);
        self.swept = Some((uptime_ms, pause_ms.min(SWEEP_PAUSE_MS_MAX)));
    }

    /// Returns to the first pause, because a late write can now bring erased records back.
    pub fn note_erasure(&mut self, first_pause_ms: i64, uptime_ms: i64) {
        self.swept = self.swept.map(|_| (uptime_ms, first_pause_ms));
    }

    /// Notes that an operation may have left files.
    pub fn note_failure(&mut self) {
        self.swept = None;
    }

    /// Returns the offset below which objects may go now. The delay lets running reads finish.
    /// A rising start does not extend it.
    pub fn due_trim(&mut self, start: i64, delay_ms: i64, uptime_ms: i64) -> Option<i64> {
        self.raised = self.raised.or((start > self.trimmed).then_some((start, uptime_ms)));
        self.raised.filter(|(_, seen_ms)| uptime_ms - seen_ms >= delay_ms).map(|(start, _)| start)
    }

    /// Notes that the result of [`due_trim`](Schedule::due_trim) is committed.
    ///
    /// # Panics
    /// If an earlier trim had a higher offset.
    pub fn note_trim(&mut self, start: i64) {
        assert!(start >= self.trimmed, "a trim below {start} follows one below {}", self.trimmed);
        self.trimmed = start;
        self.raised = None;
    }
}

/// Returns the pause of a job that visits this many topics or partitions. It grows by `pause` for each thousand, so the
/// job's share of the CPU has a limit. Otherwise the cost of a first backup would grow with the square of its size.
pub fn scan_pause(pause: Duration, count: usize) -> Duration {
    pause.saturating_mul(u32::try_from(1 + count / ITEMS_PER_SCAN_PAUSE).unwrap_or(u32::MAX))
}

/// Returns the pause after a round: the task interval, or a backoff that doubles with each consecutive failure.
pub fn pause_ms(failures: u32, settings: &config::Tier) -> u64 {
    let backoff = |earlier| settings.retry_backoff_ms.saturating_mul(2_u64.saturating_pow(earlier));
    failures
        .checked_sub(1)
        .map_or(settings.task_interval_ms, |earlier| backoff(earlier).min(settings.retry_backoff_max_ms))
}
