//! Sums over the last minute.

use std::sync::atomic::{AtomicU64, Ordering};

/// Length of the window in seconds. The actual length is up to one slot longer.
pub const WINDOW_SECONDS: u64 = 60;
const SLOT_SECONDS: u64 = 10;
/// The complete slots of the window, and the current one.
const SLOTS: usize = (WINDOW_SECONDS / SLOT_SECONDS) as usize + 1;

/// The sum of amounts in the last minute, in slots of ten seconds, and the total sum.
///
/// The time must come from a monotonic clock. If several threads start a slot at the same time, some amounts may be
/// missing in the sum of the last minute.
#[derive(Debug, Default)]
pub struct Window {
    slots: [Slot; SLOTS],
    total: AtomicU64,
}

#[derive(Debug, Default)]
struct Slot {
    /// The ten-second period of the slot, counted from 1.
    period: AtomicU64,
    sum: AtomicU64,
}

impl Window {
    /// Adds an amount at the given time.
    pub fn add(&self, amount: u64, now_seconds: u64) {
        let period = now_seconds / SLOT_SECONDS + 1;
        let slot = &self.slots[(period % SLOTS as u64) as usize];
        if slot.period.load(Ordering::Relaxed) != period {
            slot.sum.store(0, Ordering::Relaxed);
            slot.period.store(period, Ordering::Relaxed);
        }
        slot.sum.fetch_add(amount, Ordering::Relaxed);
        self.total.fetch_add(amount, Ordering::Relaxed);
    }

    /// Returns the sum of the window that ends now.
    pub fn recent(&self, now_seconds: u64) -> u64 {
        let period = now_seconds / SLOT_SECONDS + 1;
        let is_recent = |slot: &&Slot| {
            let age = period.checked_sub(slot.period.load(Ordering::Relaxed));
            age.is_some_and(|age| age < SLOTS as u64)
        };
        self.slots.iter().filter(is_recent).map(|slot| slot.sum.load(Ordering::Relaxed)).sum()
    }

    /// Returns the length of the period that [`Window::recent`] covers at this time.
    pub fn covered_seconds(now_seconds: u64) -> u64 {
        WINDOW_SECONDS + now_seconds % SLOT_SECONDS
    }

    /// Returns the total sum.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_leave_the_window_after_a_minute_but_stay_in_the_total() {
        let window = Window::default();
        window.add(5, 0);
        window.add(7, 59);
        assert_eq!(window.recent(60), 12);
        assert_eq!(window.recent(69), 12);
        assert_eq!(window.recent(70), 7);
        assert_eq!(window.recent(119), 7);
        assert_eq!(window.recent(120), 0);
        assert_eq!(window.total(), 12);
    }

    #[test]
    fn a_reused_slot_starts_at_zero() {
        let window = Window::default();
        window.add(5, 3);
        window.add(1, 73);
        assert_eq!(window.recent(73), 1);
    }
}
