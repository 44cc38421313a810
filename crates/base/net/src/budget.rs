//! A limit over all connections: bytes in memory, or requests in progress.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicIsize, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use host::threads::Mutex;
use tokio::sync::Notify;

/// Small requests can use this fraction of the limit in addition, so that large requests cannot block them.
const RESERVE_SHARE: usize = 4;
/// A client that holds less than this fraction of the limit does not wait for the others.
const GUARANTEED_SHARE: usize = 16;
/// The number of connections that are woken at once. Thousands would mostly find the units taken again.
const WAKES_MAX: usize = 64;

/// Counts units in use. A connection reads on only while units are available.
///
/// A connection may exceed the limit by a single step, because it never waits in the middle of a step.
#[derive(Debug)]
pub struct Budget {
    max: usize,
    used: AtomicUsize,
    /// The part of `used` that lies within the guaranteed parts of shares.
    /// Two threads can make it negative for a moment.
    guaranteed: AtomicIsize,
    waiting: Mutex<Waiting>,
    /// Notified each time that the usage reaches a limit, or that a charge does not fit.
    exhausted: Notify,
    /// Notified each time that units became available, and some connections were not woken.
    has_unwoken: Notify,
    /// The budget of all clients, if this is the [share](Budget::share) of one.
    whole: Option<Arc<Budget>>,
}

/// The connections to wake when units are available again.
#[derive(Debug, Default)]
struct Waiting {
    last_ticket: u64,
    /// By ticket, and so in the order of their arrival.
    waiters: BTreeMap<u64, Waiter>,
}

#[derive(Debug)]
struct Waiter {
    waker: Waker,
    need: Need,
    /// The share of the connection's client. It is weak, because a share holds the whole budget.
    budget: Weak<Budget>,
}

impl Waiter {
    fn is_blocked(&self) -> bool {
        self.budget.upgrade().is_some_and(|budget| !budget.has_capacity(self.need))
    }
}

/// The place of a connection among the waiting ones, so that it registers only once until it is woken.
#[derive(Debug, Default)]
pub struct WaitTicket(u64);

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
        Budget::within(None, max)
    }

    /// Creates the share of one client. Its units also count in this budget. The client can use all that is free.
    /// While it holds less than 1/16 of the limit, it can also exceed the limit, unless such guaranteed parts together
    /// have reached the limit.
    pub fn share(self: &Arc<Budget>) -> Arc<Budget> {
        Budget::within(Some(Arc::clone(self)), self.max / GUARANTEED_SHARE)
    }

    fn within(whole: Option<Arc<Budget>>, max: usize) -> Arc<Budget> {
        let (used, guaranteed, waiting) = Default::default();
        Arc::new(Budget { max, used, guaranteed, waiting, exhausted: Notify::new(), has_unwoken: Notify::new(), whole })
    }

    /// Returns the budget of all clients.
    pub fn whole(&self) -> &Budget {
        self.whole.as_deref().unwrap_or(self)
    }

    /// Whether this is a share whose guaranteed part has room for these units.
    fn guarantees(&self, units: usize) -> bool {
        let has_room = |whole: &Arc<Budget>| whole.can_guarantee_beside(whole.guaranteed.load(Ordering::Acquire));
        self.used().saturating_add(units) <= self.max && self.whole.as_ref().is_some_and(has_room)
    }

    fn can_guarantee_beside(&self, guaranteed: isize) -> bool {
        guaranteed.max(0).cast_unsigned() < self.max
    }

    /// Returns the units above [`max`](Budget::max).
    pub fn excess(&self) -> usize {
        self.used().saturating_sub(self.max)
    }

    /// Returns the number of units in use.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }

    /// Returns the limit without the reserve. For a share, that is its guaranteed part.
    pub fn max(&self) -> usize {
        self.max
    }

    /// Returns the limit including the reserve for small requests.
    pub fn max_with_reserve(&self) -> usize {
        self.max.saturating_add(self.max / RESERVE_SHARE)
    }

    fn has_capacity(&self, need: Need) -> bool {
        let whole = self.whole();
        let max = match need {
            Need::Small => whole.max_with_reserve(),
            Need::Large => whole.max,
        };
        whole.used() < max || self.guarantees(1)
    }

    /// Ready when the connection can read on. Each task has its own `ticket`.
    /// With many connections, some task must run [`wake_in_order`](Budget::wake_in_order).
    pub fn poll_capacity(self: &Arc<Self>, cx: &mut Context<'_>, ticket: &mut WaitTicket, need: Need) -> Poll<()> {
        if self.has_capacity(need) {
            return Poll::Ready(());
        }

        let mut waiting = self.whole().waiting.lock();
        if !waiting.waiters.contains_key(&ticket.0) {
            waiting.last_ticket += 1;
            ticket.0 = waiting.last_ticket;
        }
        waiting.waiters.insert(ticket.0, Waiter { waker: cx.waker().clone(), need, budget: Arc::downgrade(self) });
        drop(waiting);

        // Units returned before the waker was registered did not wake it.
        if self.has_capacity(need) { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Returned units wake only the first connections. This wakes each further one that can read on when its turn
    /// comes, and leaves the others in their places. It never ends.
    pub async fn wake_in_order(&self) {
        loop {
            self.has_unwoken.notified().await;

            // A connection that registers later looks at the units itself.
            let last_ticket = self.waiting.lock().last_ticket;
            let mut next_ticket = 0;
            while next_ticket <= last_ticket {
                // The connections that were woken before take their units first.
                tokio::task::yield_now().await;
                let Some(visited_ticket) = self.wake_unblocked(next_ticket) else { break };
                next_ticket = visited_ticket + 1;
            }
        }
    }

    /// Visits some connections from this ticket on, and returns the ticket of the last.
    fn wake_unblocked(&self, first_ticket: u64) -> Option<u64> {
        let mut waiting = self.waiting.lock();
        let (&last_ticket, _) = waiting.waiters.range(first_ticket..).take(WAKES_MAX).last()?;
        let unblocked = waiting.waiters.extract_if(first_ticket..=last_ticket, |_, waiter| !waiter.is_blocked());
        let unblocked = Vec::from_iter(unblocked);
        drop(waiting);

        for (_, waiter) in unblocked {
            waiter.waker.wake();
        }
        Some(last_ticket)
    }

    /// Wakes the connections that have waited longest, if they can read on. The others keep their places.
    fn wake_first(&self) {
        let Some(visited_ticket) = self.wake_unblocked(0) else { return };
        if self.waiting.lock().last_ticket > visited_ticket {
            self.has_unwoken.notify_one();
        }
    }

    /// Waits until the usage reaches a limit, or until a charge does not fit.
    pub async fn exhausted(&self) {
        self.exhausted.notified().await;
    }

    fn take(&self, units: usize) {
        let before = self.used.fetch_add(units, Ordering::AcqRel);
        match &self.whole {
            Some(whole) => {
                whole.guaranteed.fetch_add(self.guaranteed_between(before, before + units), Ordering::AcqRel);
                whole.take(units);
            }
            None if self.crosses_limit(before, before + units) => self.exhausted.notify_one(),
            None => {}
        }
    }

    fn give_back(&self, units: usize) {
        let before = self.used.fetch_sub(units, Ordering::AcqRel);
        let mut has_room_again = self.crosses_limit(before - units, before);
        if let Some(whole) = &self.whole {
            let freed = self.guaranteed_between(before - units, before);
            let guaranteed = whole.guaranteed.fetch_sub(freed, Ordering::AcqRel);
            has_room_again |= !whole.can_guarantee_beside(guaranteed) && whole.can_guarantee_beside(guaranteed - freed);
            whole.give_back(units);
        }

        if has_room_again {
            self.whole().wake_first();
        }
    }

    /// Returns how many of the units between a lower and a higher usage lie within the guaranteed part of a share.
    fn guaranteed_between(&self, lower: usize, higher: usize) -> isize {
        (higher.min(self.max) - lower.min(self.max)).cast_signed()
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

    /// Takes units if they fit. Any number fits while at most a quarter of the budget is in use.
    pub fn try_of(budget: &Arc<Budget>, units: usize) -> Option<Charge> {
        let whole = budget.whole();
        // The lock keeps two threads from taking the same free units.
        let _alone = whole.waiting.lock();
        let used = whole.used();
        if used <= whole.max / RESERVE_SHARE || used.saturating_add(units) <= whole.max || budget.guarantees(units) {
            return Some(Charge::of(budget, units));
        }
        whole.exhausted.notify_one();
        None
    }

    /// Takes or returns units until the charge has this many, even above the limit.
    pub fn resize(&mut self, units: usize) {
        if units > self.units { self.add(units - self.units) } else { self.reduce(self.units - units) }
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
        let mut ticket = WaitTicket::default();
        for _ in 0..2 {
            let mut charge = Charge::none(&budget);
            assert!(budget.poll_capacity(&mut cx, &mut ticket, Need::Large).is_ready());
            charge.add(150);
            assert!(budget.poll_capacity(&mut cx, &mut ticket, Need::Large).is_pending());
            assert!(budget.poll_capacity(&mut cx, &mut ticket, Need::Small).is_pending());
            assert_eq!(budget.waiting.lock().waiters.len(), 1);
            drop(charge);
            assert!(budget.waiting.lock().waiters.is_empty());
        }
        assert!(budget.poll_capacity(&mut cx, &mut ticket, Need::Large).is_ready());
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_client_below_its_guaranteed_part_does_not_wait_for_another_client() {
        let budget = Budget::new(160);
        let greedy = budget.share();
        let modest = budget.share();
        let mut cx = Context::from_waker(Waker::noop());
        let mut reads_on =
            |share: &Arc<Budget>| share.poll_capacity(&mut cx, &mut WaitTicket::default(), Need::Small).is_ready();
        let _held = Charge::of(&greedy, 200);
        assert!(!reads_on(&greedy) && reads_on(&modest));
        assert!(Charge::try_of(&modest, 11).is_none());
        let guaranteed = Charge::try_of(&modest, 10).unwrap();
        assert!(!reads_on(&modest) && budget.used() == 210);
        drop(guaranteed);
        assert_eq!(budget.waiting.lock().waiters.len(), 1, "only the greedy client still waits");
        let _far_more = Charge::of(&greedy, 1_000);
        assert!(reads_on(&modest));
        let mut crowd: Vec<_> = (0..15).map(|_| Charge::of(&budget.share(), 10)).collect();
        assert!(!reads_on(&modest));
        crowd.pop();
        assert!(budget.waiting.lock().waiters.len() == 1 && reads_on(&modest));
    }

    #[test]
    fn a_charge_above_the_limit_fits_into_a_budget_that_is_nearly_free() {
        let budget = Budget::new(100);
        let mut held = Charge::of(&budget, 26);
        assert!(Charge::try_of(&budget, 74).is_some() && Charge::try_of(&budget, 75).is_none());
        held.resize(25);
        assert!(Charge::try_of(&budget, 500).is_some());
    }

    #[test]
    fn small_requests_can_use_the_reserve_when_large_ones_must_wait() {
        let budget = Budget::new(100);
        let mut cx = Context::from_waker(Waker::noop());
        let [mut large, mut small] = [WaitTicket::default(), WaitTicket::default()];
        let _full = Charge::of(&budget, 100);
        assert!(budget.poll_capacity(&mut cx, &mut large, Need::Large).is_pending());
        assert!(budget.poll_capacity(&mut cx, &mut small, Need::Small).is_ready());
        let reserve = Charge::of(&budget, 25);
        assert!(budget.poll_capacity(&mut cx, &mut small, Need::Small).is_pending());
        drop(reserve);
        assert!(budget.waiting.lock().waiters.keys().eq([&large.0]), "the large request keeps its place");
        assert!(budget.poll_capacity(&mut cx, &mut small, Need::Small).is_ready());
    }

    /// The number of times that a connection was woken.
    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl std::task::Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn returned_units_wake_only_connections_that_can_read_on_and_the_oldest_first() {
        let budget = Budget::new(100);
        let mut held = Charge::of(&budget, 125);
        let wait = |need| {
            let wakes = Arc::<Wakes>::default();
            let waker = Waker::from(Arc::clone(&wakes));
            let poll = budget.poll_capacity(&mut Context::from_waker(&waker), &mut WaitTicket::default(), need);
            assert!(poll.is_pending());
            wakes
        };
        let large = Vec::from_iter((0..5 * WAKES_MAX).map(|_| wait(Need::Large)));
        let small = [wait(Need::Small)];
        let woken = |all: &[Arc<Wakes>]| all.iter().map(|wakes| wakes.0.load(Ordering::Relaxed)).sum::<usize>();
        let waking = Arc::clone(&budget);
        tokio::spawn(async move { waking.wake_in_order().await });

        held.resize(100);
        while woken(&small) == 0 {
            tokio::task::yield_now().await;
        }
        assert_eq!(woken(&large), 0);

        // None of the woken connections takes units or waits again.
        drop(held);
        assert_eq!((woken(&large[..WAKES_MAX]), woken(&large)), (WAKES_MAX, WAKES_MAX));
        while !budget.waiting.lock().waiters.is_empty() {
            tokio::task::yield_now().await;
        }
        assert_eq!(woken(&large), large.len());
    }
}
