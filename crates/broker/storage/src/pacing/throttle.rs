//! Rate limit for background reads and writes of segments, such as `log.cleaner.io.max.bytes.per.second`. Pure.

use std::time::Duration;

/// Up to this much unused time can be made up for later.
const CATCH_UP: Duration = Duration::from_secs(1);

/// Limits the bytes per second of all threads together.
#[derive(Debug, Default)]
pub struct Throttle {
    /// When the next bytes may be read or written, by the monotonic clock.
    due: Duration,
}

impl Throttle {
    /// Records that bytes were read or written, and returns how long to wait before the next ones.
    pub fn note(&mut self, now: Duration, bytes: usize, bytes_per_second: f64) -> Duration {
        if bytes_per_second <= 0.0 || bytes_per_second >= f64::MAX {
            return Duration::ZERO;
        }
        let took = Duration::try_from_secs_f64(bytes as f64 / bytes_per_second).unwrap_or(Duration::MAX);
        self.due = self.due.max(now.saturating_sub(CATCH_UP)).saturating_add(took);
        self.due.saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_average_rate_stays_within_the_limit() {
        let mut throttle = Throttle::default();
        let mut now = ms(5_000);
        let started = now;
        for _ in 0..100 {
            now += throttle.note(now, 1_000, 10_000.0);
        }
        // 100,000 bytes need 10 s. One second of that was saved up before.
        assert_eq!(now - started, ms(9_000));
        assert_eq!(throttle.note(now + ms(60_000), 10_000, 10_000.0), ms(0));
        assert_eq!(throttle.note(now + ms(60_000), 10_000, 10_000.0), ms(1_000));
    }

    #[test]
    fn without_a_limit_there_are_no_pauses() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.note(ms(0), usize::MAX, f64::MAX), ms(0));
        assert_eq!(throttle.note(ms(0), usize::MAX, 0.0), ms(0));
    }
}
