//! How reads of old data share a disk with the journal. Pure.
//!
//! A large read delays the next write of the journal, and producers wait for that write. So while the broker receives
//! records, the readers of a log directory take turns and read one small chunk each. If the journal is still slow, they
//! also pause. At other times, reads are unlimited. For measurements, see `docs/internals/decisions/cold-reads.md`.

use std::time::Duration;

/// Bytes read in one turn, in whole blocks.
const TURN_BYTES: usize = 128 * 1024;
/// Reads are limited until this long after the last journal write.
const PRODUCING: Duration = Duration::from_millis(500);
/// A slow write extends that time to three times its duration, up to this limit. Otherwise the turns would end during
/// the next write, and the unlimited reads would keep each write slow.
const PRODUCING_MAX: Duration = Duration::from_secs(30);
/// Larger journal writes are slow anyway, so their duration is ignored.
const SMALL_WRITE_BYTES: u64 = 64 * 1024;
/// Journal writes are slow if they take this many times as long as without reads.
const SLOW_TIMES: u32 = 4;
/// The longest pause after a turn. It lets readers reach 26 MB/s if the disk is fast enough.
const PAUSE_MAX: Duration = Duration::from_millis(5);

/// The measured durations of journal writes.
#[derive(Debug, Default)]
pub(crate) struct ColdReadThrottle {
    /// The end of the turns, unless another write follows.
    producing_until: Duration,
    /// The shortest duration of a small write. Rises slowly if writes stay slower.
    best: Option<Duration>,
    /// The recent average duration of small writes.
    recent: Duration,
}

impl ColdReadThrottle {
    /// Records a journal write that ended at `now`, by the monotonic clock.
    pub(crate) fn note(&mut self, now: Duration, bytes: u64, took: Duration) {
        let period = (3 * took).clamp(PRODUCING, PRODUCING_MAX);
        self.producing_until = self.producing_until.max(now + period);
        if bytes > SMALL_WRITE_BYTES {
            return;
        }

        let best = self.best.unwrap_or(took);
        self.best = Some(took.min(best + took.saturating_sub(best) / 1024));
        self.recent = (self.recent * 7 + took) / 8;
    }

    /// Returns how many bytes the reader whose turn it is may read, or `None` if reads are unlimited.
    pub(crate) fn turn_bytes(&self, now: Duration) -> Option<usize> {
        self.is_producing(now).then_some(TURN_BYTES)
    }

    /// Returns how long to leave the disk to the journal after a turn.
    pub(crate) fn pause(&self, now: Duration) -> Duration {
        let slow = self.best.unwrap_or_default() * SLOW_TIMES;
        if self.is_producing(now) { self.recent.saturating_sub(slow).min(PAUSE_MAX) } else { Duration::ZERO }
    }

    fn is_producing(&self, now: Duration) -> bool {
        now < self.producing_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MICRO: Duration = Duration::from_micros(1);
    const MILLI: Duration = Duration::from_millis(1);

    /// Records a number of small writes, one per millisecond, of the same duration. Returns the time after them.
    fn after(throttle: &mut ColdReadThrottle, mut now: Duration, writes: u32, took: Duration) -> Duration {
        for _ in 0..writes {
            now += MILLI;
            throttle.note(now, 4096, took);
        }
        now
    }

    #[test]
    fn the_turns_outlast_the_write_that_follows_a_slow_one() {
        let mut throttle = ColdReadThrottle::default();
        let now = after(&mut throttle, Duration::ZERO, 1, 2_000 * MILLI);
        assert_eq!([3_000, 6_000].map(|millis| throttle.turn_bytes(now + millis * MILLI)), [Some(TURN_BYTES), None]);
    }

    #[test]
    fn readers_take_turns_only_while_the_broker_receives_records() {
        let mut throttle = ColdReadThrottle::default();
        assert_eq!(throttle.turn_bytes(Duration::ZERO), None);
        let now = after(&mut throttle, Duration::ZERO, 1, 100 * MICRO);
        assert_eq!(throttle.turn_bytes(now + PRODUCING - MILLI), Some(TURN_BYTES));
        assert_eq!(throttle.turn_bytes(now + PRODUCING), None);
    }

    #[test]
    fn a_turn_is_whole_blocks() {
        assert!(TURN_BYTES.is_multiple_of(host::BLOCK_BYTES));
    }

    #[test]
    fn there_are_no_pauses_while_the_journal_is_fast() {
        let mut throttle = ColdReadThrottle::default();
        let now = after(&mut throttle, Duration::ZERO, 100, 100 * MICRO);
        assert_eq!(throttle.pause(now), Duration::ZERO);
        let now = after(&mut throttle, now, 100, 300 * MICRO);
        assert_eq!(throttle.pause(now), Duration::ZERO);
    }

    #[test]
    fn pauses_grow_with_the_duration_of_journal_writes_up_to_a_limit() {
        let mut throttle = ColdReadThrottle::default();
        let now = after(&mut throttle, Duration::ZERO, 100, 100 * MICRO);
        let slow = after(&mut throttle, now, 50, 2 * MILLI);
        let pause = throttle.pause(slow);
        assert!(pause > MILLI && pause < 2 * MILLI, "{pause:?}");
        let slower = after(&mut throttle, slow, 50, 100 * MILLI);
        assert_eq!(throttle.pause(slower), PAUSE_MAX);
    }

    #[test]
    fn pauses_end_when_the_journal_is_fast_or_idle() {
        let mut throttle = ColdReadThrottle::default();
        let now = after(&mut throttle, Duration::ZERO, 100, 100 * MICRO);
        let slow = after(&mut throttle, now, 50, 2 * MILLI);
        assert_eq!(throttle.pause(slow + PRODUCING), Duration::ZERO);
        let fast = after(&mut throttle, slow, 50, 100 * MICRO);
        assert_eq!(throttle.pause(fast), Duration::ZERO);
    }

    #[test]
    fn large_journal_writes_cause_no_pauses() {
        let mut throttle = ColdReadThrottle::default();
        let now = after(&mut throttle, Duration::ZERO, 100, 100 * MICRO);
        for _ in 0..50 {
            throttle.note(now, 1 << 20, 8 * MILLI);
        }
        assert_eq!((throttle.turn_bytes(now), throttle.pause(now)), (Some(TURN_BYTES), Duration::ZERO));
    }

    #[test]
    fn pauses_end_if_the_disk_stays_slow() {
        let mut throttle = ColdReadThrottle::default();
        let now = after(&mut throttle, Duration::ZERO, 100, 100 * MICRO);
        let now = after(&mut throttle, now, 1_000, 2 * MILLI);
        assert_eq!(throttle.pause(now), Duration::ZERO);
    }
}
