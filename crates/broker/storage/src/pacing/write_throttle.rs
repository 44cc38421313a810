//! The write speed of segments. Pure.
//!
//! After a large write, a disk delays the next synchronous write. Producers wait for the synchronous writes of the
//! journal. So segments are flushed in small chunks with pauses between them, at a few times the journal's speed. There
//! are no pauses if the journal is too fast for them or nearly full. Segments are then written in large chunks, which a
//! checkpoint flushes. For measurements, see `docs/internals/decisions/one-journal-and-a-memory-tail.md`.

use std::time::Duration;

/// The smallest chunk if there is time for pauses.
const CHUNK_BYTES: usize = 128 * 1024;
/// Chunks grow with the load, because each costs a flush.
const CHUNKS_PER_SECOND: f64 = 100.0;
/// The lowest write speed, in bytes per second.
const SPEED_MIN: f64 = 40e6;
/// The write speed of segments, relative to that of the journal.
const HEADWAY: f64 = 3.0;
/// Shorter pauses are skipped.
const PAUSE_MIN: Duration = Duration::from_micros(250);
/// The shortest interval for measuring the journal's speed.
const SAMPLE_MIN: Duration = Duration::from_millis(20);

/// How full the journal is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RingFill {
    /// Used bytes.
    pub(crate) used: u64,
    /// Size in bytes.
    pub(crate) capacity: u64,
}

impl RingFill {
    fn is_nearly_full(self) -> bool {
        self.used >= self.capacity / 4 * 3
    }
}

/// The measured speed of the journal.
#[derive(Debug, Default)]
pub(crate) struct WriteThrottle {
    since: Duration,
    journal_bytes: u64,
    /// Bytes per second. Follows an increase at once and a decrease slowly.
    journal_speed: f64,
    is_urgent: bool,
}

impl WriteThrottle {
    /// Records how many bytes the journal has written so far and how full it is.
    /// `now` is the time of the monotonic clock.
    pub(crate) fn note(&mut self, now: Duration, journal_bytes: u64, fill: RingFill) {
        self.is_urgent = fill.is_nearly_full();
        let elapsed = now.saturating_sub(self.since);
        if elapsed < SAMPLE_MIN {
            return;
        }

        let speed = journal_bytes.saturating_sub(self.journal_bytes) as f64 / elapsed.as_secs_f64();
        self.journal_speed = speed.max((self.journal_speed * 3.0 + speed) / 4.0);
        self.since = now;
        self.journal_bytes = journal_bytes;
    }

    /// Returns the size of the next flushed chunk, or `None` if there is no time for pauses.
    pub(crate) fn chunk_bytes(&self) -> Option<usize> {
        let bytes = CHUNK_BYTES.max((self.journal_speed / CHUNKS_PER_SECOND) as usize);
        (!self.pause_after(CHUNK_BYTES).is_zero()).then_some(bytes)
    }

    /// Returns the pause after a write. It is no longer than the pause after `CHUNK_BYTES`.
    pub(crate) fn pause_after(&self, bytes: usize) -> Duration {
        let speed = SPEED_MIN.max(self.journal_speed * HEADWAY);
        let pause = Duration::from_secs_f64(bytes.min(CHUNK_BYTES) as f64 / speed);
        if self.is_urgent || pause < PAUSE_MIN { Duration::ZERO } else { pause }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;
    const EMPTY: RingFill = RingFill { used: 0, capacity: 128 * MIB };

    /// The throttle after 0.1 s with a journal of this speed.
    fn at(bytes_a_second: u64) -> WriteThrottle {
        let mut throttle = WriteThrottle::default();
        throttle.note(Duration::from_millis(100), bytes_a_second / 10, EMPTY);
        throttle
    }

    fn bytes_a_second(throttle: &WriteThrottle) -> f64 {
        CHUNK_BYTES as f64 / throttle.pause_after(CHUNK_BYTES).as_secs_f64()
    }

    #[test]
    fn segments_are_written_at_three_times_the_journals_speed_but_not_below_the_minimum() {
        assert!((bytes_a_second(&at(0)) / SPEED_MIN - 1.0).abs() < 0.01);
        assert!((bytes_a_second(&at(50_000_000)) / 150e6 - 1.0).abs() < 0.01);
    }

    #[test]
    fn without_time_for_pauses_writes_are_large() {
        assert_eq!([0, 50_000_000].map(|speed| at(speed).chunk_bytes()), [Some(CHUNK_BYTES), Some(500_000)]);
        let fast = at(400_000_000);
        assert_eq!((fast.pause_after(CHUNK_BYTES), fast.chunk_bytes()), (Duration::ZERO, None));
    }

    #[test]
    fn a_nearly_full_journal_leaves_no_time_for_pauses() {
        let mut throttle = at(20_000_000);
        throttle.note(Duration::from_millis(101), 0, RingFill { used: 96 * MIB, ..EMPTY });
        assert_eq!((throttle.pause_after(CHUNK_BYTES), throttle.chunk_bytes()), (Duration::ZERO, None));
        throttle.note(Duration::from_millis(102), 0, RingFill { used: 95 * MIB, ..EMPTY });
        assert!(throttle.pause_after(CHUNK_BYTES) > PAUSE_MIN);
    }

    #[test]
    fn the_throttle_follows_a_lower_speed_after_some_time() {
        let mut throttle = at(400_000_000);
        for tenth in 2..40 {
            throttle.note(Duration::from_millis(100 * tenth), 40_000_000, EMPTY);
        }
        assert!(bytes_a_second(&throttle) < SPEED_MIN * 1.01);
    }

    #[test]
    fn there_is_no_pause_after_a_small_write() {
        assert_eq!(at(0).pause_after(4096), Duration::ZERO);
    }
}
