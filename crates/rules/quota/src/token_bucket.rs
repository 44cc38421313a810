//! The token bucket of controller mutations (KIP-599).
//! It admits a burst of any size, and then rejects until the burst is paid for.

use std::time::Duration;

use crate::{Window, throttle_time};

/// A bucket that saves the tokens of a whole window. It starts full.
#[derive(Debug)]
pub(crate) struct TokenBucket {
    tokens: f64,
    updated: Duration,
}

impl TokenBucket {
    pub(crate) fn full() -> TokenBucket {
        TokenBucket { tokens: f64::INFINITY, updated: Duration::ZERO }
    }

    /// Returns the available tokens. The number is negative after a burst.
    pub(crate) fn tokens(&self, window: Window, limit: f64, now: Duration) -> f64 {
        let refilled = self.tokens + limit * now.saturating_sub(self.updated).as_secs_f64();
        refilled.min(limit * window.span().as_secs_f64())
    }

    pub(crate) fn take(&mut self, window: Window, limit: f64, amount: f64, now: Duration) {
        *self = TokenBucket { tokens: self.tokens(window, limit, now) - amount, updated: now };
    }

    /// Returns the time until the number of tokens is no longer negative.
    pub(crate) fn throttle_time(&self, window: Window, limit: f64, now: Duration) -> Duration {
        throttle_time(-self.tokens(window, limit, now) / limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_paid_back_at_the_limit_and_a_pause_saves_at_most_a_window() {
        let window = Window { samples: 11, sample: Duration::from_secs(1) };
        let at = Duration::from_secs;
        let mut bucket = TokenBucket::full();
        bucket.take(window, 2.0, 30.0, at(0));
        assert_eq!([0, 3, 4].map(|now| bucket.throttle_time(window, 2.0, at(now))), [at(4), at(1), at(0)]);
        assert_eq!(bucket.tokens(window, 2.0, at(1_000)), 22.0);
    }
}
