//! Limits the rate of repeated log lines, and counts the suppressed ones.

use std::num::NonZeroU64;
use std::time::Duration;

use host::threads::Mutex;

/// Limits how often a message is logged.
#[derive(Debug)]
pub(crate) struct LogLimiter {
    /// The limit for log lines in each period.
    lines_max: u32,
    /// The length of a period.
    period: Duration,
    state: Mutex<State>,
}

/// Allows one log line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LogPermit {
    /// The lines that were suppressed since the last one. `None` instead of 0, so that the line has no field for it.
    pub(crate) suppressed: Option<NonZeroU64>,
}

#[derive(Debug, Default)]
struct State {
    /// The start of the period.
    since: Duration,
    lines: u32,
    suppressed: u64,
}

impl Default for LogLimiter {
    /// Allows 10 lines in 10 seconds.
    fn default() -> LogLimiter {
        LogLimiter::new(10, Duration::from_secs(10))
    }
}

impl LogLimiter {
    fn new(lines_max: u32, period: Duration) -> LogLimiter {
        LogLimiter { lines_max, period, state: Mutex::default() }
    }

    /// Allows one line a minute, for a cause that the operator must know but that clients repeat.
    pub(crate) fn each_minute() -> LogLimiter {
        LogLimiter::new(1, Duration::from_secs(60))
    }

    /// Returns `None` if the line must be suppressed. `now` must come from a monotonic clock.
    pub(crate) fn admit(&self, now: Duration) -> Option<LogPermit> {
        let mut state = self.state.lock();
        if now.saturating_sub(state.since) >= self.period {
            state.since = now;
            state.lines = 0;
        }
        if state.lines >= self.lines_max {
            state.suppressed += 1;
            return None;
        }
        state.lines += 1;
        Some(LogPermit { suppressed: NonZeroU64::new(std::mem::take(&mut state.suppressed)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_lines_are_counted_and_reported_with_the_next_line() {
        let limiter = LogLimiter::default();
        let at = Duration::from_secs;
        assert!((0..10).all(|_| limiter.admit(at(100)) == Some(LogPermit { suppressed: None })));
        assert_eq!(limiter.admit(at(101)), None);
        assert_eq!(limiter.admit(at(109)), None);
        assert_eq!(limiter.admit(at(110)), Some(LogPermit { suppressed: NonZeroU64::new(2) }));
        assert_eq!(limiter.admit(at(111)), Some(LogPermit { suppressed: None }));
    }
}
