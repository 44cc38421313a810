//! Programs that a simulation can pause and kill.

use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use host::threads::uptime;
use tokio::runtime::Runtime;
use tokio::time::{Instant, advance, timeout_at};

use crate::Schedule;
use crate::runtime::paced_runtime;

/// A program with its own threads, tasks and timers.
/// It runs only in [`run_for`](Process::run_for), so a process without turns is paused.
///
/// Dropping a process kills it. Its destructors then free its memory, in an order that no seed determines. So first
/// kill its disk, and close its connections to other processes.
pub struct Process<'a> {
    schedule: Rc<Schedule>,
    runtime: Option<Runtime>,
    /// The main future. The set polls it only after a wake-up, not in each turn.
    main: FuturesUnordered<LocalBoxFuture<'a, ()>>,
    /// The start by the clock of the runtime and by that of the simulation.
    start: (Instant, Duration),
}

impl<'a> Process<'a> {
    /// Creates a process at the current simulated time.
    ///
    /// # Panics
    ///
    /// Outside a simulation, or in a task.
    pub fn start(name: &str, main: impl Future<Output = ()> + 'a) -> Process<'a> {
        let schedule = Schedule::of_process(name);
        let runtime = schedule.enter(paced_runtime);
        let start = (runtime.block_on(async { Instant::now() }), uptime());
        let main: LocalBoxFuture<'a, ()> = Box::pin(main);
        Process { schedule, runtime: Some(runtime), main: [main].into_iter().collect(), start }
    }

    /// Runs the process from the current simulated time, for this duration or until its main future ends.
    /// Returns the time that it used.
    ///
    /// The caller's time does not advance, so that other processes can run for the same period. A message to a process
    /// that already had its turn arrives in the next period.
    pub fn run_for(&mut self, duration: Duration) -> Duration {
        let Process { schedule, runtime: Some(runtime), main, start } = self else { return Duration::ZERO };
        let now = uptime();
        let begin = start.0 + (now - start.1);
        schedule.enter(|| {
            // The process is ahead if a task has blocked it, for example on a slow disk.
            if uptime() < now + duration {
                crate::schedule::advance(now);
                runtime.block_on(run_between(begin, begin + duration, main));
            }
            uptime() - now
        })
    }

    /// Whether the main future has ended.
    pub fn has_ended(&self) -> bool {
        self.main.is_empty()
    }
}

async fn run_between(begin: Instant, end: Instant, main: &mut FuturesUnordered<LocalBoxFuture<'_, ()>>) {
    let paused = begin - Instant::now();
    if !paused.is_zero() {
        advance(paused).await;
    }
    let _ = timeout_at(end, main.next()).await;
}

impl Drop for Process<'_> {
    fn drop(&mut self) {
        let (Some(runtime), main) = (self.runtime.take(), std::mem::take(&mut self.main)) else { return };
        if std::thread::panicking() {
            // A second panic in a destructor would abort the tests.
            return std::mem::forget((runtime, main));
        }
        let handle = runtime.handle().clone();
        self.schedule.enter(|| {
            let _inside = handle.enter();
            // The errors of a dead process would mislead the reader of the log.
            let _silent = tracing::subscriber::set_default(tracing::subscriber::NoSubscriber::new());
            self.schedule.kill_threads(|| drop((main, runtime)));
        });
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::pending;
    use std::sync::Arc;

    use host::threads;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_killed_process_frees_its_memory_and_does_not_continue() {
        let value = Arc::new(());
        let hold = async |_value: Arc<()>| pending::<()>().await;
        Schedule::run(1, 0, || {
            let mut process = Process::start("killed", async {
                let of_thread = value.clone();
                let _thread = threads::spawn("thread", move || {
                    threads::sleep(2 * SECOND);
                    std::mem::forget(of_thread);
                });
                tokio::spawn(hold(value.clone()));
                hold(value.clone()).await;
            });
            assert_eq!((process.run_for(SECOND), Arc::strong_count(&value)), (SECOND, 4));
        });
        assert_eq!(Arc::strong_count(&value), 1);
    }

    #[test]
    fn the_timers_of_a_paused_process_fire_when_it_continues() {
        let woken = RefCell::new(Vec::new());
        Schedule::run(1, 0, || {
            let mut process = Process::start("paused", async {
                for _ in 0..3 {
                    tokio::time::sleep(2 * SECOND).await;
                    woken.borrow_mut().push(uptime().as_secs());
                }
            });
            process.run_for(3 * SECOND);
            threads::sleep(10 * SECOND);
            assert_eq!((process.run_for(5 * SECOND), process.has_ended()), (2 * SECOND, true));
        });
        assert_eq!(woken.into_inner(), [2, 10, 12]);
    }
}
