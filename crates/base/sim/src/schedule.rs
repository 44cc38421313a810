//! Runs the threads of a simulation one at a time, in an order that follows from a seed.
//!
//! Each thread is a coroutine with its own stack. It runs until it waits; then the schedule chooses the next thread at
//! random. If all threads wait, the simulated time advances to the end of the earliest wait. So a run never depends on
//! the speed of the machine.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::resume_unwind;
use std::rc::Rc;
use std::time::Duration;

use generator::{Generator, Gn};
use host::Random;
use host::sim::SeededRandom;
use host::threads::{Scheduler, simulate};

use crate::panics;

/// Size of the stack of a thread, in words. The operating system provides memory only for the used part.
const STACK_WORDS: usize = 256 * 1024;
/// The number of the thread that runs [`Schedule::run`]. All other threads run while it waits.
const MAIN: u64 = 0;

thread_local! {
    static CURRENT: RefCell<Option<Rc<Schedule>>> = const { RefCell::new(None) };
    /// Coroutines that have ended. A new stack would cost system calls and page faults.
    static SPARE: RefCell<Vec<Generator<'static, (), ()>>> = const { RefCell::new(Vec::new()) };
}

/// Why a thread does not run.
#[derive(Clone, Copy, Debug)]
enum Pause {
    /// It is not its turn.
    Ready,
    /// Another thread has the lock. Trying again makes sense only after the schedule has made this many steps.
    Lock { steps: u64 },
    /// It waits for a notification, or for the end of a duration.
    Event { event: Option<usize>, until: Option<Duration> },
    /// It runs only when all other threads wait.
    Idle,
}

struct Thread {
    name: String,
    pause: Pause,
    /// The last wait ended because of its event, not because of its time limit.
    was_notified: bool,
    /// Its process was killed, and it runs its destructors.
    is_unwinding: bool,
    /// `None` for the main thread, and while the thread runs.
    coroutine: Option<Generator<'static, (), ()>>,
}

#[derive(Default)]
struct Threads {
    all: BTreeMap<u64, Thread>,
    next_number: u64,
    now: Duration,
    /// Counts how often a thread ran and may have changed something.
    steps: u64,
    is_killed: bool,
}

impl Threads {
    fn add(&mut self, name: &str, coroutine: Option<Generator<'static, (), ()>>) {
        let thread =
            Thread { name: name.to_owned(), pause: Pause::Ready, was_notified: false, is_unwinding: false, coroutine };
        self.all.insert(self.next_number, thread);
        self.next_number += 1;
    }

    fn thread(&mut self, number: u64) -> &mut Thread {
        self.all.get_mut(&number).expect("the schedule contains all running threads")
    }

    fn is_ready(&self, thread: &Thread) -> bool {
        match thread.pause {
            Pause::Ready => true,
            Pause::Lock { steps } => self.steps > steps,
            Pause::Event { until, .. } => until.is_some_and(|until| until <= self.now),
            Pause::Idle => false,
        }
    }

    /// Chooses the next thread. If all wait, advances the time first.
    fn choose(&mut self, random: &SeededRandom) -> u64 {
        loop {
            let ready = self.all.iter().filter(|(_, thread)| self.is_ready(thread));
            let count = ready.clone().count() as u64;
            if let Some((number, _)) = ready.clone().nth(random.below(count) as usize) {
                return *number;
            }
            if let Some((number, _)) = self.all.iter().find(|(_, thread)| matches!(thread.pause, Pause::Idle)) {
                return *number;
            }

            let end = self.next_end();
            self.now = end.unwrap_or_else(|| panic!("deadlock: all threads wait for each other: {self:?}"));
        }
    }

    /// Returns when the earliest limited wait ends.
    fn next_end(&self) -> Option<Duration> {
        let end = |thread: &Thread| match thread.pause {
            Pause::Event { until, .. } => until,
            _ => None,
        };
        self.all.values().filter_map(end).min()
    }

    fn notify(&mut self, event: usize, count: usize, random: &SeededRandom) {
        let waits = |thread: &Thread| matches!(thread.pause, Pause::Event { event: Some(of), .. } if of == event);
        let waiting = self.all.iter().filter(|(_, thread)| waits(thread));
        let mut waiting: Vec<u64> = waiting.map(|(number, _)| *number).collect();

        for _ in 0..count.min(waiting.len()) {
            let number = waiting.swap_remove(random.below(waiting.len() as u64) as usize);
            let thread = self.thread(number);
            thread.pause = Pause::Ready;
            thread.was_notified = true;
        }
    }
}

impl Drop for Threads {
    /// After a failure, threads may remain. Their destructors must not run, because they would wait for other threads.
    fn drop(&mut self) {
        for thread in self.all.values_mut() {
            std::mem::forget(thread.coroutine.take());
        }
    }
}

impl fmt::Debug for Threads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.all.values().map(|thread| (&thread.name, thread.pause))).finish()
    }
}

/// The order in which the threads of a simulation run.
pub struct Schedule {
    threads: RefCell<Threads>,
    random: SeededRandom,
    running: Cell<u64>,
    pauses_one_in: u64,
    /// The name of the process and a space. Empty outside processes.
    name_prefix: String,
    /// Hash of the threads that had a turn, in their order. All processes of a simulation share it.
    trace: Rc<RefCell<DefaultHasher>>,
}

impl Schedule {
    /// Runs `work` as the first thread of a simulation.
    /// All threads that it starts belong to the simulation, and must end before it.
    ///
    /// A thread can lose its turn whenever it takes a lock, in one of `pauses_one_in` cases. 0 switches this off.
    ///
    /// # Panics
    ///
    /// If any thread or task panics, if all threads wait for each other, or if a thread still runs at the end.
    pub fn run<T>(seed: u64, pauses_one_in: u64, work: impl FnOnce() -> T) -> T {
        let schedule = Rc::new(Schedule::new(seed, pauses_one_in));
        let result = schedule.enter(|| {
            let result = work();
            // A thread that was joined may still have to drop its values.
            schedule.pause(|_| Pause::Idle);
            result
        });
        schedule.check_threads_ended();
        result
    }

    fn new(seed: u64, pauses_one_in: u64) -> Schedule {
        let mut threads = Threads::default();
        threads.add("main", None);
        Schedule {
            threads: RefCell::new(threads),
            random: SeededRandom::new(seed),
            running: Cell::new(MAIN),
            pauses_one_in,
            name_prefix: String::new(),
            trace: Rc::default(),
        }
    }

    /// Creates the schedule for a new process of the current simulation.
    pub(crate) fn of_process(name: &str) -> Rc<Schedule> {
        let parent = current();
        let schedule = Schedule::new(parent.random.next_u64(), parent.pauses_one_in);
        schedule.threads.borrow_mut().now = parent.now();
        Rc::new(Schedule { name_prefix: format!("{name} "), trace: parent.trace.clone(), ..schedule })
    }

    /// Runs `work` as the main thread of this schedule.
    pub(crate) fn enter<T>(self: &Rc<Schedule>, work: impl FnOnce() -> T) -> T {
        let earlier_panics = panics::count();
        let _end = End(CURRENT.replace(Some(self.clone())));
        let result = simulate(self.clone(), work);
        assert!(panics::count() == earlier_panics, "a thread or task of the simulation panicked");
        result
    }

    fn check_threads_ended(&self) {
        let threads = self.threads.borrow();
        assert!(threads.all.len() == 1, "some threads of the simulation still run: {threads:?}");
    }

    /// Lets all other threads unwind at their current or next wait. `drop_main` drops the values of the main thread.
    pub(crate) fn kill_threads(&self, drop_main: impl FnOnce()) {
        self.pause(|threads| {
            threads.is_killed = true;
            for thread in threads.all.values_mut() {
                thread.pause = Pause::Ready;
            }
            Pause::Idle
        });
        drop_main();
        self.pause(|_| Pause::Idle);
        self.check_threads_ended();
    }

    /// A thread unwinds only once, because its destructors can wait too.
    fn unwind_if_killed(&self) {
        let mut threads = self.threads.borrow_mut();
        let number = self.running.get();
        if !threads.is_killed || number == MAIN {
            return;
        }

        let thread = threads.thread(number);
        if !thread.is_unwinding {
            thread.is_unwinding = true;
            resume_unwind(Box::new("the process was killed"));
        }
    }

    /// Lets the other threads run until it is this thread's turn again. Returns whether its event was notified.
    fn pause(&self, pause: impl FnOnce(&mut Threads) -> Pause) -> bool {
        let number = self.running.get();
        {
            let mut threads = self.threads.borrow_mut();
            threads.steps += 1;
            let pause = pause(&mut threads);
            let own = threads.thread(number);
            own.pause = pause;
            own.was_notified = false;
        }

        if number == MAIN {
            self.run_until_main()
        } else {
            leave_coroutine()
        }
        self.threads.borrow_mut().thread(number).was_notified
    }

    /// Runs other threads until it is the turn of the main thread.
    fn run_until_main(&self) {
        loop {
            let next = self.threads.borrow_mut().choose(&self.random);
            self.running.set(next);
            let coroutine = {
                let mut threads = self.threads.borrow_mut();
                // Tokio drops the tasks of a killed process in an order that no seed determines.
                if !threads.is_killed {
                    next.hash(&mut *self.trace.borrow_mut());
                }
                let thread = threads.thread(next);
                thread.pause = Pause::Ready;
                thread.coroutine.take()
            };

            // Only the main thread has no coroutine.
            let Some(mut coroutine) = coroutine else { return };
            coroutine.resume();

            let mut threads = self.threads.borrow_mut();
            if coroutine.is_done() {
                threads.steps += 1;
                threads.all.remove(&next);
                SPARE.with_borrow_mut(|spare| spare.push(coroutine));
            } else {
                threads.thread(next).coroutine = Some(coroutine);
            }
        }
    }
}

#[expect(
    deprecated,
    reason = "the replacement needs an argument from the start of the coroutine, but a thread can wait anywhere"
)]
fn leave_coroutine() {
    generator::yield_with(());
}

impl Scheduler for Schedule {
    fn now(&self) -> Duration {
        self.threads.borrow().now
    }

    fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) {
        let coroutine = match SPARE.with_borrow_mut(Vec::pop) {
            Some(mut spare) => {
                spare.init_code(work);
                spare
            }
            None => Gn::<()>::new_opt(STACK_WORDS, work),
        };
        self.threads.borrow_mut().add(name, Some(coroutine));
    }

    fn may_pause(&self) {
        if self.pauses_one_in > 0 && self.random.below(self.pauses_one_in) == 0 {
            self.pause(|_| Pause::Ready);
        }
    }

    fn wait_for_lock(&self, try_lock: &mut dyn FnMut() -> bool) {
        let mut retries = 0;
        while !try_lock() {
            self.pause(|threads| {
                // A thread that only tried again has changed nothing for the others.
                threads.steps -= retries;
                Pause::Lock { steps: threads.steps }
            });
            retries = 1;
        }
    }

    fn wait(&self, event: Option<usize>, limit: Option<Duration>) -> bool {
        self.unwind_if_killed();
        let was_notified = self.pause(|threads| Pause::Event { event, until: limit.map(|limit| threads.now + limit) });
        self.unwind_if_killed();
        was_notified
    }

    fn notify(&self, event: usize, count: usize) {
        self.threads.borrow_mut().notify(event, count, &self.random);
    }
}

/// Returns to the previous schedule.
struct End(Option<Rc<Schedule>>);

impl Drop for End {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// Runs the body of a [`test`](macro@crate::test) in a schedule. The variable `SEED` selects the seed, which is 1 by
/// default, and `RUST_LOG` prints the log.
pub fn run_test<T>(body: impl FnOnce() -> T) -> T {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    crate::print_log_during(|| Schedule::run(seed, 8, body))
}

/// Returns the names of the caller's process and thread. Tasks run in the thread `main`.
///
/// # Panics
///
/// Outside a simulation.
pub fn thread_name() -> String {
    let schedule = current();
    format!("{}{}", schedule.name_prefix, schedule.threads.borrow_mut().thread(schedule.running.get()).name)
}

/// Returns a hash of the order in which the threads have run so far.
///
/// # Panics
///
/// Outside a simulation.
pub fn thread_trace() -> u64 {
    current().trace.borrow().finish()
}

fn current() -> Rc<Schedule> {
    CURRENT.with_borrow(Clone::clone).expect("a simulation runs on this thread")
}

/// Advances the simulated time, for a main thread with its own timers.
pub(crate) fn advance(now: Duration) {
    let schedule = current();
    let mut threads = schedule.threads.borrow_mut();
    threads.now = threads.now.max(now);
}

/// Lets all other threads run until they wait, without advancing the time. Returns when a thread needs the next turn,
/// or `None` if all of them wait for events.
pub(crate) fn run_others() -> Option<Duration> {
    let schedule = current();
    schedule.pause(|_| Pause::Idle);
    schedule.threads.borrow().next_end()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use host::threads::{self, Condvar, JoinHandle, Mutex, uptime};

    use super::*;

    /// Three threads append their number to a list, ten times each.
    fn order(seed: u64) -> Vec<usize> {
        Schedule::run(seed, 2, || {
            let list = Arc::new(Mutex::new(Vec::new()));
            let start = |number: usize| {
                let list = list.clone();
                let work = move || (0..10).for_each(|_| list.lock().push(number));
                threads::spawn(&format!("thread {number}"), work).expect("the thread starts")
            };
            let started: Vec<JoinHandle<()>> = (0..3).map(start).collect();
            for thread in started {
                thread.join().expect("the thread does not panic");
            }
            list.lock().clone()
        })
    }

    #[test]
    fn the_same_seed_gives_the_same_order() {
        let orders: Vec<Vec<usize>> = (0..8).map(order).collect();
        assert_eq!(orders, (0..8).map(order).collect::<Vec<_>>());
        assert!(orders.iter().any(|order| *order != orders[0]), "other seeds give other orders");
    }

    #[test]
    fn time_advances_when_all_threads_wait() {
        let end = Schedule::run(1, 0, || {
            let sleeping = threads::spawn("sleeper", || threads::sleep(Duration::from_secs(3_600)));
            let mutex = Mutex::new(());
            let never = Condvar::new();
            let limit = Duration::from_secs(60);
            assert!(never.wait_for(&mut mutex.lock(), limit).timed_out());
            assert_eq!(uptime(), limit);
            sleeping.expect("the thread starts").join().expect("it does not panic");
            uptime()
        });
        assert_eq!(end, Duration::from_secs(3_600));
    }

    #[test]
    fn a_thread_can_sleep_while_it_has_a_lock() {
        let order = Schedule::run(1, 0, || {
            let lock = Arc::new(Mutex::new(Vec::new()));
            let has_lock = Arc::new(AtomicBool::new(false));
            let theirs = lock.clone();
            let taken = has_lock.clone();
            let owner = threads::spawn("owner", move || {
                let mut list = theirs.lock();
                taken.store(true, Ordering::Relaxed);
                threads::sleep(Duration::from_secs(1));
                list.push("owner");
            });
            while !has_lock.load(Ordering::Relaxed) {
                threads::sleep(Duration::from_millis(1));
            }
            lock.lock().push("main");
            owner.expect("the thread starts").join().expect("it does not panic");
            lock.lock().clone()
        });
        assert_eq!(order, ["owner", "main"]);
    }

    #[test]
    #[should_panic(expected = "a thread or task of the simulation panicked")]
    fn a_panic_of_any_thread_fails_the_simulation() {
        Schedule::run(1, 0, || {
            let panics = threads::spawn("panics", || panic!("on purpose")).expect("the thread starts");
            assert!(panics.join().is_err());
        });
    }

    #[test]
    #[should_panic(expected = "all threads wait for each other")]
    fn a_deadlock_fails_the_simulation() {
        Schedule::run(1, 0, || Condvar::new().wait(&mut Mutex::new(()).lock()));
    }
}
