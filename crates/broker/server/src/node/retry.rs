//! The pauses between the attempts of an operation, and the limit for its warnings.

use std::time::Duration;

use host::threads::uptime;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const FIRST_REST_MS_MAX: i64 = 30_000;

/// How an operation is repeated. Declare it as a constant, and give each loop that warns or backs off its own copy.
pub(crate) struct Retry {
    pause: Duration,
    pause_max: Duration,
    warned_at: Option<Duration>,
}

impl Retry {
    /// Each pause has the same length.
    pub(crate) const fn after(pause: Duration) -> Retry {
        Retry::exponential(pause, pause)
    }

    /// Each [`back_off`](Retry::back_off) doubles the pause, up to `pause_max`.
    pub(crate) const fn exponential(pause: Duration, pause_max: Duration) -> Retry {
        Retry { pause, pause_max, warned_at: None }
    }

    /// Repeats `attempt` until it succeeds. `warn` receives the errors that [deserve a line](Retry::should_warn).
    pub(crate) async fn until_ok<T, E, F>(mut self, mut attempt: impl FnMut() -> F, mut warn: impl FnMut(E)) -> T
    where
        F: Future<Output = Result<T, E>>,
    {
        loop {
            match attempt().await {
                Ok(value) => return value,
                Err(error) if self.should_warn() => warn(error),
                Err(_) => {}
            }
            self.wait().await;
            self.back_off();
        }
    }

    /// Returns the current pause, for a wait that an event can end.
    pub(crate) fn pause(&self) -> Duration {
        self.pause
    }

    /// Sleeps for the current pause.
    pub(crate) async fn wait(&self) {
        tokio::time::sleep(self.pause).await;
    }

    pub(crate) fn back_off(&mut self) {
        self.pause = self.pause.saturating_mul(2).min(self.pause_max);
    }

    /// Returns true for the first failure, and then once a minute.
    pub(crate) fn should_warn(&mut self) -> bool {
        let now = uptime();
        let is_due = self.warned_at.is_none_or(|at| now >= at + WARNING_INTERVAL);
        if is_due {
            self.warned_at = Some(now);
        }
        is_due
    }
}

/// Limits a pause that grows with the duration of a failed attempt.
/// An attempt also lasts while the process is paused or a disk hangs, so only repeated long ones raise the limit.
#[derive(Clone, Default)]
pub(crate) struct Rest {
    last_ms: i64,
}

impl Rest {
    /// Returns the part of the wanted pause that the limit allows.
    pub(crate) fn next_ms(&mut self, wanted_ms: i64) -> i64 {
        let limit_ms = FIRST_REST_MS_MAX.max(2 * self.last_ms);
        self.last_ms = wanted_ms.min(limit_ms);
        self.last_ms
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use tokio::time::Instant;

    use super::*;

    /// Returns the seconds of the attempts, and those of the warnings.
    async fn fail(retry: Retry, failures: usize) -> (Vec<u64>, Vec<u64>) {
        let begin = Instant::now();
        let mut attempts = Vec::new();
        let mut warnings = Vec::new();
        let attempt = || {
            let second = begin.elapsed().as_secs();
            attempts.push(second);
            ready(if attempts.len() > failures { Ok(()) } else { Err(second) })
        };
        retry.until_ok(attempt, |second| warnings.push(second)).await;
        (attempts, warnings)
    }

    #[sim::test]
    async fn a_success_causes_no_warning() {
        assert_eq!(fail(Retry::after(Duration::from_secs(1)), 0).await, (vec![0], vec![]));
    }

    #[sim::test]
    async fn a_lasting_failure_warns_at_once_and_then_at_most_once_a_minute() {
        let (attempts, warnings) = fail(Retry::after(Duration::from_secs(25)), 7).await;
        assert_eq!(attempts, [0, 25, 50, 75, 100, 125, 150, 175]);
        assert_eq!(warnings, [0, 75, 150]);
    }

    #[sim::test]
    async fn an_exponential_pause_doubles_up_to_its_limit() {
        let (attempts, _) = fail(Retry::exponential(Duration::from_secs(1), Duration::from_secs(5)), 5).await;
        assert_eq!(attempts, [0, 1, 3, 7, 12, 17]);
    }

    #[test]
    fn only_repeated_long_attempts_cause_a_long_rest() {
        let mut rest = Rest::default();
        assert_eq!(rest.next_ms(1_200_000), 30_000);
        assert_eq!(rest.next_ms(50), 50);
        for expected_ms in [30_000, 60_000, 100_000, 100_000] {
            assert_eq!(rest.next_ms(100_000), expected_ms);
        }
    }
}
