//! Decides when a frame may start while others are unfinished. Pure. Only the timing depends on this.
//!
//! A cloud disk finishes several writes in about the time of one. On a disk that writes one after the other, more
//! frames only add flushes. So the window widens while overlapping frames gain time, and narrows while they do not.

use std::time::Duration;

use super::in_place::QUICK_WRITE_MAX;

/// At most this many frames are unfinished.
pub(super) const WIDTH_MAX: usize = 8;
/// The least time between the starts of partial frames. A small cloud disk allows 3,000 operations a second.
const INTERVAL_MIN: Duration = Duration::from_micros(500);
/// A window of one frame tries a second one after this many writes. Each trial that fails doubles the number.
const TRIAL_WRITES_MIN: u32 = 64;
const TRIAL_WRITES_MAX: u32 = 1024;
/// After this many overlapping frames, one begins alone, which measures the disk again.
const OVERLAPPING_MAX: u32 = 256;
/// The journal counts as idle after this many writes in a row without a successor.
const IDLE_WRITES: u32 = 8;

/// The write of a finished frame. Times are those of the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) begun: Duration,
    pub(super) ended: Duration,
    /// Whether all earlier frames were finished when it began.
    pub(super) began_alone: bool,
    /// Whether further entries were queued or in flight at its end.
    pub(super) has_successor: bool,
}

/// The limit for unfinished frames, and the measurements behind it.
#[derive(Debug)]
pub(super) struct Window {
    may_widen: bool,
    width: usize,
    /// The durations of the last two writes that began alone.
    alone: [Duration; 2],
    last_end: Duration,
    /// Number of finished frames since one began alone.
    overlapping: u32,
    writes_until_trial: u32,
    trial_writes: u32,
    writes_until_idle: u32,
}

impl Window {
    pub(super) fn new(may_widen: bool) -> Window {
        Window {
            may_widen,
            width: 1,
            alone: [Duration::ZERO; 2],
            last_end: Duration::ZERO,
            overlapping: 0,
            writes_until_trial: 2,
            trial_writes: TRIAL_WRITES_MIN,
            writes_until_idle: 0,
        }
    }

    /// Returns the usual duration of a write. A single slow one does not lengthen it.
    pub(super) fn write_time(&self) -> Duration {
        self.alone[0].min(self.alone[1])
    }

    fn is_quick(&self) -> bool {
        self.write_time() <= QUICK_WRITE_MAX
    }

    /// Returns whether another frame will probably start beside the next one. Otherwise, the journal's thread writes
    /// that frame itself, which saves two handovers.
    pub(super) fn expects_overlap(&self, is_full: bool) -> bool {
        self.width > 1 && (is_full || (!self.is_quick() && self.writes_until_idle > 0))
    }

    /// Returns how long after the previous frame the next one may start, or `None` if a frame must finish first.
    pub(super) fn interval(&self, unfinished: usize, is_full: bool) -> Option<Duration> {
        if unfinished >= self.width || self.overlapping >= OVERLAPPING_MAX {
            None
        } else if is_full {
            Some(Duration::ZERO)
        } else if self.is_quick() {
            None
        } else {
            Some(INTERVAL_MIN.max(self.write_time() / 4))
        }
    }

    /// Notes the write of the next finished frame.
    pub(super) fn note_finished(&mut self, write: Write) {
        self.writes_until_idle =
            if write.has_successor { IDLE_WRITES } else { self.writes_until_idle.saturating_sub(1) };
        let previous_end = self.last_end;
        self.last_end = previous_end.max(write.ended);

        if write.began_alone {
            self.alone = [self.alone[1], write.ended.saturating_sub(write.begun)];
            self.overlapping = 0;
            self.writes_until_trial = self.writes_until_trial.saturating_sub(1);
            if self.may_widen && self.writes_until_trial == 0 {
                self.width = self.width.max(2);
            }
            return;
        }

        self.overlapping += 1;
        // A frame that began shortly before the previous one ended shows nothing.
        if self.width > 1 && previous_end.saturating_sub(write.begun) >= self.write_time() / 2 {
            // Without the overlap, it would have ended a whole write after the previous one.
            self.adjust(write.ended.saturating_sub(previous_end) < self.write_time() * 3 / 4);
        }
    }

    fn adjust(&mut self, has_gained: bool) {
        self.width = if has_gained { WIDTH_MAX.min(self.width + 1) } else { self.width - 1 };
        if self.width == WIDTH_MAX {
            self.trial_writes = TRIAL_WRITES_MIN;
        } else if self.width == 1 {
            self.writes_until_trial = self.trial_writes;
            self.trial_writes = TRIAL_WRITES_MAX.min(2 * self.trial_writes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE: Duration = Duration::from_millis(4);

    fn write_alone(window: &mut Window, took: Duration, has_successor: bool) {
        let begun = window.last_end;
        window.note_finished(Write { begun, ended: begun + took, began_alone: true, has_successor });
    }

    /// Notes a frame that began a quarter of a write after the previous one, and ended this long after it.
    fn write_beside(window: &mut Window, later: Duration) {
        let (begun, ended) = (window.last_end - WRITE * 3 / 4, window.last_end + later);
        window.note_finished(Write { begun, ended, began_alone: false, has_successor: true });
    }

    fn measured(took: Duration) -> Window {
        let mut window = Window::new(true);
        write_alone(&mut window, took, true);
        write_alone(&mut window, took, true);
        window
    }

    #[test]
    fn a_full_frame_starts_at_once_and_a_partial_one_only_on_a_slow_disk() {
        let interval = |micros, is_full| measured(Duration::from_micros(micros)).interval(1, is_full);
        let partial = [1_000, 1_100, 4_000].map(|micros| interval(micros, false).map(|it| it.as_micros()));
        assert_eq!(partial, [None, Some(500), Some(1_000)]);
        assert_eq!([interval(100, true), interval(4_000, true)], [Some(Duration::ZERO); 2]);
    }

    #[test]
    fn the_window_follows_the_gain_and_never_exceeds_its_limit() {
        let mut window = measured(WRITE);
        (0..20).for_each(|_| write_beside(&mut window, WRITE / 4));
        assert!(window.interval(WIDTH_MAX - 1, true).is_some() && window.interval(WIDTH_MAX, true).is_none());
        (0..20).for_each(|_| write_beside(&mut window, WRITE));
        assert!(window.interval(1, true).is_none() && !window.expects_overlap(true));
    }

    #[test]
    fn trials_become_rare_on_a_disk_that_gains_nothing() {
        let mut window = measured(WRITE);
        let writes_until_trial = [(); 6].map(|()| {
            write_beside(&mut window, WRITE);
            (1..).find(|_| {
                write_alone(&mut window, WRITE, true);
                window.expects_overlap(false)
            })
        });
        assert_eq!(writes_until_trial, [64, 128, 256, 512, 1024, 1024].map(Some));
    }

    #[test]
    fn a_long_burst_measures_the_disk_again_and_ignores_one_slow_write() {
        let mut window = measured(WRITE);
        (0..OVERLAPPING_MAX).for_each(|_| write_beside(&mut window, WRITE / 4));
        assert_eq!(window.interval(1, true), None);
        write_alone(&mut window, 1_000 * WRITE, true);
        assert_eq!(window.interval(1, false), Some(WRITE / 4));
    }

    #[test]
    fn single_records_need_no_handover() {
        let mut window = measured(WRITE);
        assert!(window.expects_overlap(false));
        (0..IDLE_WRITES).for_each(|_| write_alone(&mut window, WRITE, false));
        assert!(!window.expects_overlap(false));
    }
}
