//! A limit over all connections: bytes in memory, or requests in progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use host::threads::Mutex;
use tokio::sync::Notify;

/// Small requests can use this fraction of the limit in addition, so that large requests cannot block them.
const RESERVE_SHARE: usize = 4;

/// Counts units in use. A connection reads on only while units are available.
///
/// A connection may exceed the limit by a single step, because it never waits in the middle of a step.
#[derive(Debug)]
pub struct Budget {
    max: usize,
    used: AtomicUsize,
    waiting: Mutex<Waiting>,
    /// Notified each time that the usage reaches one of the two limits.
    exhausted: Notify,
}

/// The connections to wake when units are available again.
#[derive(Debug, Default)]
struct Waiting {
    /// How often all of them were woken.
    rounds: u64,
    wakers: Vec<Waker>,
}

/// The round in which a connection registered its waker, counted from 1, so that it registers once in each round.
#[derive(Debug, Default)]
pub struct WaitRound(u64);

/// The size of a request that wants to read on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The request holds little or no memory, and can use the reserve.
    Small,
    /// The request already holds memory.
    Large,
}

/// Units taken from a budget. Dropping the charge returns them.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<Budget>,
    units: usize,
}

impl Budget {
    /// Creates a budget of this many units.
    pub fn new(max: usize) -> Arc<Budget> {
        let (used, waiting) = (AtomicUsize::new(0), Mutex::default());
        Arc::new(Budget { max, used, waiting, exhausted: Notify::new() })
    }

    /// Returns the number of units in use.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }

    /// Returns the limit without the reserve.
    pub fn max(&self) -> usize {
        self.max
    }

    /// Returns the limit including the reserve for small requests.
    pub fn max_with_reserve(&self) -> usize {
        self.max.saturating_add(self.max / RESERVE_SHARE)
    }

    fn has_capacity(&self, need: Need) -> bool {
        self.used()
            < match need {
                Need::Small => self.max_with_reserve(),
                Need::Large => self.max,
            }
    }

    /// Ready when the connection can read on. Each task has its own `round`.
    pub fn poll_capacity(&self, cx: &mut Context<'_>, round: &mut WaitRound, need: Need) -> Poll<()> {
        if self.has_capacity(need) {
            return Poll::Ready(());
        }
        let mut waiting = self.waiting.lock();
        if round.0 != waiting.rounds + 1 {
            round.0 = waiting.rounds + 1;
            waiting.wakers.push(cx.waker().clone());
        }
        drop(waiting);
        // Units returned before the waker was registered did not wake it.
        if self.has_capacity(need) { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Waits until the usage reaches a limit.
    pub async fn exhausted(&self) {
        self.exhausted.notified().await;
    }

    fn take(&self, units: usize) {
        let before = self.used.fetch_add(units, Ordering::AcqRel);
        if self.crosses_limit(before, before + units) {
            self.exhausted.notify_one();
        }
    }

    fn give_back(&self, units: usize) {
        let before = self.used.fetch_sub(units, Ordering::AcqRel);
        if self.crosses_limit(before - units, before) {
            let mut waiting = self.waiting.lock();
            waiting.rounds += 1;
            let wakers = std::mem::take(&mut waiting.wakers);
            drop(waiting);
            wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// Whether one of the limits lies between a lower and a higher usage.
    fn crosses_limit(&self, lower: usize, higher: usize) -> bool {
        [self.max, self.max_with_reserve()].iter().any(|limit| lower < *limit && higher >= *limit)
    }
}

impl Charge {
    /// Creates an empty charge.
    pub fn none(budget: &Arc<Budget>) -> Charge {
        Charge { budget: Arc::clone(budget), units: 0 }
    }

    /// Takes units, even above the limit.
    pub fn of(budget: &Arc<Budget>, units: usize) -> Charge {
        let mut charge = Charge::none(budget);
        charge.add(units);
        charge
    }

    /// Takes more units, even above the limit.
    pub fn add(&mut self, units: usize) {
        self.budget.take(units);
        self.units += units;
    }

    /// Returns some of the units to the budget.
    pub fn reduce(&mut self, units: usize) {
        let units = units.min(self.units);
        self.units -= units;
        self.budget.give_back(units);
    }

    /// Returns the number of units held.
    pub fn units(&self) -> usize {
        self.units
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.units > 0 {
            self.budget.give_back(self.units);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiting_connection_registers_once_and_is_woken_when_units_return() {
        let budget = Budget::new(100);
        let mut cx = Context::from_waker(Waker::noop());
        let mut round = WaitRound::default();
        for _ in 0..2 {
            let mut charge = Charge::none(&budget);
            assert!(budget.poll_capacity(&mut cx, &mut round, Need::Large).is_ready());
            charge.add(150);
            assert!(budget.poll_capacity(&mut cx, &mut round, Need::Large).is_pending());
            assert!(budget.poll_capacity(&mut cx, &mut round, Need::Small).is_pending());
            assert_eq!(budget.waiting.lock().wakers.len(), 1);
            drop(charge);
            assert!(budget.waiting.lock().wakers.is_empty());
        }
        assert!(budget.poll_capacity(&mut cx, &mut round, Need::Large).is_ready());
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn small_requests_can_use_the_reserve_when_large_ones_must_wait() {
        let budget = Budget::new(100);
        let mut cx = Context::from_waker(Waker::noop());
        let [mut large, mut small] = [WaitRound::default(), WaitRound::default()];
        let _full = Charge::of(&budget, 100);
        assert!(budget.poll_capacity(&mut cx, &mut large, Need::Large).is_pending());
        assert!(budget.poll_capacity(&mut cx, &mut small, Need::Small).is_ready());
        let reserve = Charge::of(&budget, 25);
        assert!(budget.poll_capacity(&mut cx, &mut small, Need::Small).is_pending());
        drop(reserve);
        assert!(budget.waiting.lock().wakers.is_empty());
        assert!(budget.poll_capacity(&mut cx, &mut small, Need::Small).is_ready());
    }
}
