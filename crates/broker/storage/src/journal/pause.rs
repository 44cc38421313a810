//! The journal waits for its fetchers.
//!
//! A follower's fetcher sends its next request when a write ends. Its next records thus arrive just after the next
//! write has begun, and each of its rounds would take two flushes. So the journal's thread pauses after a write, until
//! the fetchers that this write has released have appended again. Only the timing depends on this.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Clock;

use super::in_place::QUICK_WRITE_MAX;
use super::layout::frame_payload_bytes;
use super::{Journal, Lsn};

/// Limits the pause after writes that have stalled.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The id of a leader, and the number of a fetcher for it.
type FetcherKey = (i32, u32);

struct LastFetch {
    /// The fetcher continues when this entry is on disk.
    lsn: Lsn,
    took: Duration,
}

/// The fetchers that wait for a write, or that the last write has released. Pure.
#[derive(Default)]
pub(super) struct Fetchers(BTreeMap<FetcherKey, LastFetch>);

impl Fetchers {
    /// Returns whether a released fetcher will probably append within `pause`.
    fn is_any_expected(&self, durable: Lsn, pause: Duration) -> bool {
        self.0.values().any(|last| last.lsn <= durable && last.took < pause)
    }

    fn forget_released(&mut self, durable: Lsn) {
        self.0.retain(|_, last| last.lsn > durable);
    }
}

/// Returns the longest pause if a write usually takes this long.
pub(super) fn pause_after(write: Duration) -> Duration {
    if write <= QUICK_WRITE_MAX { Duration::ZERO } else { (write / 2).min(PAUSE_MAX) }
}

impl Journal {
    /// Notes that a fetcher has appended a whole response, `took` after its request. It fetches again as soon as these
    /// appends are on disk. `fetcher` is the id of its leader, and its number.
    pub fn note_fetch(&self, fetcher: (i32, u32), took: Duration) {
        let mut queue = self.queue.lock();
        let lsn = queue.last_lsn();
        queue.fetchers.0.insert(fetcher, LastFetch { lsn, took });
        let is_pausing = queue.wake_bytes > 0;
        drop(queue);

        if is_pausing {
            self.arrived.notify_one();
        }
    }

    /// Waits for the released fetchers or for a full frame, but at most for `pause`.
    pub(super) fn await_fetchers(&self, pause: Duration, ring_bytes: u64, clock: &dyn Clock) {
        if pause.is_zero() {
            return;
        }

        let end = clock.monotonic() + pause;
        let durable = self.durable();
        let mut queue = self.queue.lock();
        queue.wake_bytes = frame_payload_bytes(ring_bytes);
        while queue.fetchers.is_any_expected(durable, pause) && queue.bytes < queue.wake_bytes && !queue.closing {
            let rest = end.saturating_sub(clock.monotonic());
            if rest.is_zero() || self.arrived.wait_for(&mut queue, rest).timed_out() {
                break;
            }
        }

        queue.wake_bytes = 0;
        // A fetcher that stays away costs a single pause.
        queue.fetchers.forget_released(durable);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_millis(2);

    fn fetcher_at(lsn: u64, took: Duration) -> Fetchers {
        Fetchers(BTreeMap::from([((1, 0), LastFetch { lsn: Lsn(lsn), took })]))
    }

    #[test]
    fn the_journal_expects_only_a_released_fetcher_whose_last_fetch_was_quick() {
        assert!(fetcher_at(7, PAUSE / 2).is_any_expected(Lsn(7), PAUSE));
        assert!(!fetcher_at(8, PAUSE / 2).is_any_expected(Lsn(7), PAUSE));
        assert!(!fetcher_at(7, PAUSE).is_any_expected(Lsn(7), PAUSE));
    }

    #[test]
    fn the_journal_expects_a_fetcher_only_once() {
        let mut fetchers = fetcher_at(8, PAUSE / 2);
        fetchers.forget_released(Lsn(7));
        assert!(fetchers.is_any_expected(Lsn(8), PAUSE));
        fetchers.forget_released(Lsn(8));
        assert!(!fetchers.is_any_expected(Lsn(9), PAUSE));
    }

    #[test]
    fn the_pause_is_half_of_a_usual_write_unless_the_disk_is_quick() {
        let pause_ms = |write_ms| pause_after(Duration::from_millis(write_ms)).as_millis();
        assert_eq!([4, 5_000, 1].map(pause_ms), [2, 50, 0]);
    }
}
