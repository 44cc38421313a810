//! A rate over the most recent samples, as Apache Kafka measures it.

use std::collections::VecDeque;
use std::time::Duration;

use crate::throttle_time;

/// The time over which a rate is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// `quota.window.num`, at least 1.
    pub samples: u32,
    /// `quota.window.size.seconds`: the length of a sample, more than 0.
    pub sample: Duration,
}

impl Window {
    /// Returns the length of all samples together.
    pub fn span(self) -> Duration {
        self.sample.saturating_mul(self.samples)
    }

    /// Returns the shortest time over which a rate is measured. An idle client can use its limit for this time at once.
    pub fn span_min(self) -> Duration {
        self.span().saturating_sub(self.sample)
    }
}

#[derive(Debug)]
struct Sample {
    start: Duration,
    last_use: Duration,
    amount: f64,
}

/// The samples of a rate, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Rate {
    samples: VecDeque<Sample>,
}

impl Rate {
    /// Returns the most memory that a rate allocates, in bytes.
    pub(crate) fn bytes_max(window: Window) -> usize {
        (window.samples as usize + 1).next_power_of_two().saturating_mul(size_of::<Sample>())
    }

    /// Adds an amount. A negative amount takes back a part of the previous amount.
    pub(crate) fn record(&mut self, window: Window, amount: f64, now: Duration) {
        match self.samples.back_mut() {
            Some(last) if now.saturating_sub(last.start) < window.sample => {
                last.last_use = now;
                last.amount += amount;
            }
            _ => {
                if self.samples.len() > window.samples as usize {
                    self.samples.pop_front();
                }
                self.samples.push_back(Sample { start: now, last_use: now, amount });
            }
        }
    }

    /// Returns the amount per second.
    pub(crate) fn per_second(&self, window: Window, now: Duration) -> f64 {
        let (amount, seconds) = self.measure(window, now);
        amount / seconds
    }

    /// Returns the time without further use after which the rate is within the limit.
    pub(crate) fn throttle_time(&self, window: Window, limit: f64, now: Duration) -> Duration {
        let (amount, seconds) = self.measure(window, now);
        throttle_time(amount / limit - seconds)
    }

    /// Returns the sum of the current samples, and the seconds that they cover.
    fn measure(&self, window: Window, now: Duration) -> (f64, f64) {
        let current = || self.samples.iter().filter(|sample| now.saturating_sub(sample.last_use) < window.span());
        let mut covered = current().next().map_or(Duration::ZERO, |oldest| now.saturating_sub(oldest.start));
        if covered < window.span_min() {
            // Missing samples count as complete and empty, so that the first request does not cause a high rate.
            let incomplete_ns = covered.as_nanos() % window.sample.as_nanos().max(1);
            covered = window.span_min() + Duration::from_nanos(u64::try_from(incomplete_ns).unwrap_or(0));
        }

        (current().map(|sample| sample.amount).sum(), covered.max(Duration::from_millis(1)).as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Window = Window { samples: 11, sample: Duration::from_secs(1) };

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn the_first_request_is_measured_over_ten_seconds() {
        let mut rate = Rate::default();
        rate.record(WINDOW, 10_000.0, ms(0));
        assert_eq!(rate.throttle_time(WINDOW, 1_000.0, ms(0)), ms(0));
        rate.record(WINDOW, 5_000.0, ms(2_300));
        assert_eq!(rate.throttle_time(WINDOW, 1_000.0, ms(2_300)), ms(4_700));
    }

    #[test]
    fn a_sample_counts_until_the_window_has_passed_since_its_last_use() {
        let mut rate = Rate::default();
        rate.record(WINDOW, 1e6, ms(0));
        rate.record(WINDOW, 1e6, ms(900));
        assert_eq!(rate.per_second(WINDOW, ms(11_500)), 2e6 / 11.5);
        assert_eq!(rate.per_second(WINDOW, ms(11_900)), 0.0);
    }

    #[test]
    fn a_client_that_waits_for_its_throttle_times_reaches_its_limit_with_bounded_memory() {
        let mut rate = Rate::default();
        let mut now = ms(0);
        let mut sent = 0.0;
        while now < ms(1_000_000) {
            rate.record(WINDOW, 100.0, now);
            sent += 100.0;
            now += rate.throttle_time(WINDOW, 1_000.0, now) + ms(1);
        }
        assert!((0.95..1.05).contains(&(sent / 1e6)), "{sent}");
        assert!(rate.samples.capacity() * size_of::<Sample>() <= Rate::bytes_max(WINDOW));
    }

    #[test]
    fn extreme_limits_and_windows_give_valid_throttle_times() {
        let mut rate = Rate::default();
        rate.record(WINDOW, 1e9, ms(0));
        assert_eq!(rate.throttle_time(WINDOW, f64::MIN_POSITIVE, ms(0)), ms(i32::MAX as u64));
        assert_eq!(rate.throttle_time(WINDOW, f64::NAN, ms(0)), ms(0));
        assert_eq!(rate.throttle_time(Window { samples: 1, ..WINDOW }, 1e9, ms(0)), ms(999));
    }
}
