//! Throttles the reassignments for which the operator has set no rate. Pure.
//!
//! A move at full speed saturates the CPU or the disk, and producers then wait. While producers write, the fetchers of
//! new replicas therefore take turns. They share a single schedule, because separate pauses add up to full speed if
//! there are several leaders.

use std::time::Duration;

/// A turn lasts this many times as long as its fetch, so a busier machine copies more slowly.
const TURN_FACTOR: u32 = 4;
/// A longer turn has mostly waited for the network or for records, which costs the producers nothing.
const TURN_MAX: Duration = Duration::from_millis(25);
/// Moves return to full speed when producers have written nothing for this long.
const PRODUCING: Duration = Duration::from_secs(1);
/// A fetcher reports its producers at most this often, because all fetchers share the lock of the schedule.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The schedule of a broker. All times are those of the monotonic clock.
#[derive(Default)]
pub(super) struct MoveThrottle {
    producing_until: Duration,
    last_turn: Duration,
}

impl MoveThrottle {
    /// Records that producers have written to a partition that this broker follows.
    pub(super) fn note_producers(&mut self, now: Duration) {
        self.producing_until = now + PRODUCING;
    }

    /// Reserves the next turn for a fetcher whose last fetch and flush took `work`. Returns the time until that turn.
    pub(super) fn reserve_turn(&mut self, now: Duration, work: Duration) -> Duration {
        if now >= self.producing_until {
            return Duration::ZERO;
        }
        self.last_turn = self.last_turn.max(now.saturating_sub(work)) + TURN_MAX.min(work * TURN_FACTOR);
        self.last_turn.saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    /// Returns the number of fetches that start in a second.
    fn fetches(fetchers: usize, work: Duration, has_producers: bool) -> usize {
        let mut throttle = MoveThrottle::default();
        let mut starts = vec![Duration::ZERO; fetchers];
        let mut count = 0;
        while let Some(start) = starts.iter_mut().min().filter(|start| **start < 1000 * MILLI) {
            let now = *start + work;
            if has_producers {
                throttle.note_producers(now);
            }
            *start = now + throttle.reserve_turn(now, work);
            count += 1;
        }
        count
    }

    #[test]
    fn all_fetchers_together_use_a_quarter_of_the_time_while_producers_write() {
        assert_eq!(fetches(1, 2 * MILLI, true), 125);
        assert_eq!(fetches(3, 2 * MILLI, true), 127);
    }

    #[test]
    fn without_producers_the_fetchers_do_not_pause() {
        assert_eq!(fetches(3, 2 * MILLI, false), 1500);
        let mut throttle = MoveThrottle::default();
        throttle.note_producers(Duration::ZERO);
        assert_eq!(throttle.reserve_turn(PRODUCING, MILLI), Duration::ZERO);
    }

    #[test]
    fn a_long_round_trip_causes_no_pause() {
        assert_eq!(fetches(1, 100 * MILLI, true), 10);
    }
}
