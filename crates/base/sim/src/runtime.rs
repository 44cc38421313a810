//! Runs asynchronous code in a simulation.

use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use host::threads::uptime;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use crate::schedule::{advance, run_others};

/// No simulation needs more simulated time.
const DURATION_MAX: Duration = Duration::from_secs(30 * 24 * 3_600);

const NEVER: u64 = u64::MAX;

/// Runs a future and the tasks that it starts, in the main thread of a [`Schedule`](crate::Schedule). Afterwards, it
/// drops the remaining tasks.
///
/// Tasks and threads share the simulated time. Its resolution is 1 ms here, because tokio's timers have this
/// resolution.
///
/// # Panics
///
/// Outside a simulation, or if the future waits for something that never happens.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    let result = paced_runtime().block_on(async { timeout(DURATION_MAX, work).await });
    result.expect("the simulation ends within 30 simulated days")
}

/// Creates a runtime that shares its time with the threads.
pub(crate) fn paced_runtime() -> Runtime {
    let pacer = Arc::new(Pacer::default());
    let parking = pacer.clone();
    let waking = pacer.clone();
    let runtime = Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .on_thread_park(move || parking.run_threads())
        .on_thread_unpark(move || waking.advance_threads())
        .build()
        .expect("a runtime without sockets always starts");
    runtime.block_on(async {
        pacer.start.get_or_init(|| (Instant::now(), uptime()));
        tokio::spawn(async move { pacer.run().await });
    });
    runtime
}

/// Keeps the time of the runtime and of the threads equal.
#[derive(Default)]
struct Pacer {
    /// A moment by the clock of the runtime and by that of the threads.
    start: OnceLock<(Instant, Duration)>,
    /// When a thread next needs a turn, in milliseconds by the clock of the threads.
    /// `NEVER` if all threads wait for events.
    wake_at_ms: AtomicU64,
    changed: Notify,
}

impl Pacer {
    /// Returns the time of the runtime by the clock of the threads.
    fn runtime_uptime(&self) -> Duration {
        self.start.get().map_or(Duration::ZERO, |(start, uptime)| *uptime + start.elapsed())
    }

    fn advance_threads(&self) {
        advance(self.runtime_uptime());
    }

    /// Runs the threads when no task can continue.
    fn run_threads(&self) {
        self.advance_threads();
        let next_turn = run_others();
        // The time of the threads is ahead if a task had to wait for one of them.
        let is_ahead = uptime() > self.runtime_uptime();
        let wake_at = if is_ahead { Some(uptime()) } else { next_turn };
        let wake_at_ms = wake_at.map_or(NEVER, |at| at.as_nanos().div_ceil(1_000_000) as u64);
        if self.wake_at_ms.swap(wake_at_ms, Ordering::Relaxed) != wake_at_ms {
            self.changed.notify_one();
        }
    }

    /// Keeps a timer, so that the time of the runtime never passes the time at which a thread needs a turn.
    async fn run(&self) {
        let (start, uptime) = *self.start.get().expect("the time is set before this task starts");
        loop {
            let passed = async {
                match self.wake_at_ms.load(Ordering::Relaxed) {
                    NEVER => pending().await,
                    at => sleep_until(start + Duration::from_millis(at).saturating_sub(uptime)).await,
                }
            };
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                () = passed => self.wake_at_ms.store(NEVER, Ordering::Relaxed),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use host::threads;
    use tokio::sync::oneshot;
    use tokio::time::sleep;

    use super::*;
    use crate::Schedule;

    #[test]
    #[should_panic(expected = "a thread or task of the simulation panicked")]
    fn a_panic_of_any_task_fails_the_simulation() {
        Schedule::run(1, 0, || block_on(async { drop(tokio::spawn(async { panic!("on purpose") }).await) }));
    }

    #[test]
    fn tasks_and_threads_share_the_time() {
        let (woken_ms, answered_ms) = Schedule::run(1, 0, || {
            threads::sleep(Duration::from_secs(1));
            block_on(async {
                let (sender, answer) = oneshot::channel();
                let thread = threads::spawn("thread", move || {
                    threads::sleep(Duration::from_millis(5));
                    let woken = uptime();
                    threads::sleep(Duration::from_millis(5));
                    let _ = sender.send(woken);
                });
                sleep(Duration::from_millis(7)).await;
                assert_eq!(uptime(), Duration::from_millis(1_007));
                let woken = answer.await.expect("the thread answers");
                thread.expect("the thread starts").join().expect("the thread ends");
                (woken.as_millis(), uptime().as_millis())
            })
        });
        assert_eq!((woken_ms, answered_ms), (1_005, 1_010));
    }
}
