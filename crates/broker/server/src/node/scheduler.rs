//! Starts, names and stops the background jobs of a node.
//!
//! Each job belongs to a [`Phase`] of the shutdown, which drops it at its current `await`. So a job needs no code for
//! its own end, and can hold strong references. Work that it has passed to a blocking thread continues without it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use host::Clock;
use host::threads::Mutex;
use tasks::watch;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The wait for canceled jobs. A job that blocks, for example on a hanging disk, does not reach its next `await`.
const CANCEL_WAIT_MAX: Duration = Duration::from_secs(1);

/// When a job ends. A shutdown passes the phases in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// After the controlled shutdown, which needs the heartbeats.
    Heartbeats,
    /// Before the client listeners close.
    Broker,
    /// Before the node leaves the quorum.
    Membership,
    /// After the log directories have closed.
    Last,
}

/// Starts jobs. A job whose phase has passed never runs.
pub(crate) struct Scheduler {
    clock: Arc<dyn Clock>,
    /// Whether the jobs must end, by phase.
    canceled: [watch::Receiver<bool>; 4],
    /// The number of tasks of each job.
    running: Mutex<BTreeMap<Job, usize>>,
    task_ended: Notify,
    successes: Mutex<BTreeMap<String, LastSuccess>>,
}

/// Stops the jobs. Dropping it cancels all of them, for example after a failed start.
pub(crate) struct Shutdown {
    scheduler: Arc<Scheduler>,
    canceled: [watch::Sender<bool>; 4],
}

/// The time at which a periodic job has last done its work.
#[derive(Clone)]
pub(crate) struct LastSuccess {
    clock: Arc<dyn Clock>,
    time_ms: Arc<AtomicI64>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Job {
    name: Arc<str>,
    phase: Phase,
    must_finish: bool,
}

/// Counts a task until it ends in any way, also with a panic.
struct Running {
    scheduler: Arc<Scheduler>,
    job: Job,
}

impl Scheduler {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> (Arc<Scheduler>, Shutdown) {
        let canceled = std::array::from_fn(|_| watch::channel(false).0);
        let scheduler = Arc::new(Scheduler {
            clock,
            canceled: canceled.each_ref().map(watch::Sender::subscribe),
            running: Mutex::default(),
            task_ended: Notify::new(),
            successes: Mutex::default(),
        });
        (Arc::clone(&scheduler), Shutdown { scheduler, canceled })
    }

    /// Runs `work` until it returns, or the shutdown reaches `phase`. Several tasks can have the same name.
    pub(crate) fn spawn(self: &Arc<Self>, name: &str, phase: Phase, work: impl Future<Output = ()> + Send + 'static) {
        self.start(Job { name: name.into(), phase, must_finish: false }, Box::pin(work));
    }

    /// Repeats a pause of `interval` and a round, which returns whether it has succeeded.
    pub(crate) fn every<F: Future<Output = bool> + Send>(
        self: &Arc<Self>,
        name: &str,
        phase: Phase,
        interval: Duration,
        mut round: impl FnMut() -> F + Send + 'static,
    ) {
        self.periodic(name, phase, |success| async move {
            loop {
                sleep(interval).await;
                let has_succeeded = round().await;
                success.record_if(has_succeeded);
            }
        });
    }

    /// Starts a periodic job that chooses its own pauses, and records its own successes.
    pub(crate) fn periodic<F>(self: &Arc<Self>, name: &str, phase: Phase, work: impl FnOnce(LastSuccess) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(name, phase, work(self.last_success(name)));
    }

    /// Like [`periodic`](Self::periodic), but the job is never dropped, and [`Shutdown::finish`] waits for it. So the
    /// job must watch [`canceled`](Self::canceled).
    pub(crate) fn uninterrupted<F>(self: &Arc<Self>, name: &str, phase: Phase, work: impl FnOnce(LastSuccess) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.start(Job { name: name.into(), phase, must_finish: true }, Box::pin(work(self.last_success(name))));
    }

    /// Becomes true when the shutdown reaches `phase`.
    pub(crate) fn canceled(&self, phase: Phase) -> watch::Receiver<bool> {
        self.canceled[phase as usize].clone()
    }

    /// Returns each periodic job with its last success in milliseconds since 1970, or 0 before the first one.
    pub(crate) fn last_successes(&self) -> Vec<(String, i64)> {
        self.successes.lock().iter().map(|(name, last)| (name.clone(), last.time_ms.load(Ordering::Relaxed))).collect()
    }

    fn last_success(&self, name: &str) -> LastSuccess {
        let success = LastSuccess { clock: Arc::clone(&self.clock), time_ms: Arc::default() };
        self.successes.lock().insert(name.to_owned(), success.clone());
        success
    }

    fn start(self: &Arc<Self>, job: Job, work: BoxFuture<'static, ()>) {
        let mut canceled = self.canceled(job.phase);
        *self.running.lock().entry(job.clone()).or_default() += 1;
        let running = Running { scheduler: Arc::clone(self), job };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = canceled.wait_for(|canceled| *canceled), if !running.job.must_finish => {}
                () = work => {}
            }
            // The work has released its resources by now.
            drop(running);
        });
    }

    fn running(&self, is_wanted: impl Fn(&Job) -> bool) -> Vec<Arc<str>> {
        let running = self.running.lock();
        let wanted = running.iter().filter(|(job, tasks)| **tasks > 0 && is_wanted(job));
        wanted.map(|(job, _)| Arc::clone(&job.name)).collect()
    }

    async fn ended(&self, is_wanted: impl Fn(&Job) -> bool) {
        loop {
            let task_ended = self.task_ended.notified();
            if self.running(&is_wanted).is_empty() {
                return;
            }
            task_ended.await;
        }
    }
}

impl Shutdown {
    /// Cancels the jobs of a phase, without waiting for them.
    pub(crate) fn cancel(&self, phase: Phase) {
        self.canceled[phase as usize].send_replace(true);
    }

    /// Cancels the jobs of a phase, and waits a limited time for their end.
    pub(crate) async fn stop(&self, phase: Phase) {
        self.cancel(phase);
        let is_in_phase = |job: &Job| job.phase == phase;
        if timeout(CANCEL_WAIT_MAX, self.scheduler.ended(is_in_phase)).await.is_err() {
            let jobs = self.scheduler.running(is_in_phase).join(", ");
            tracing::info!(jobs, "background jobs are still busy during the shutdown");
        }
    }

    /// Waits without a limit for the uninterrupted jobs of a phase that has stopped.
    pub(crate) async fn finish(&self, phase: Phase) {
        self.scheduler.ended(|job| job.phase == phase && job.must_finish).await;
    }
}

impl LastSuccess {
    /// Notes that the job has succeeded now.
    pub(crate) fn record(&self) {
        self.time_ms.store(self.clock.now_ms(), Ordering::Relaxed);
    }

    pub(crate) fn record_if(&self, has_succeeded: bool) {
        if has_succeeded {
            self.record();
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        *self.scheduler.running.lock().get_mut(&self.job).expect("the start has counted the task") -= 1;
        self.scheduler.task_ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use host::SystemClock;
    use host::sim::ScheduleClock;
    use tokio::sync::oneshot;
    use tokio::sync::oneshot::error::TryRecvError;
    use tokio::time::Instant;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn scheduler() -> (Arc<Scheduler>, Shutdown) {
        Scheduler::new(Arc::new(SystemClock::default()))
    }

    /// The channel closes when the job is dropped.
    fn endless_job(scheduler: &Arc<Scheduler>, phase: Phase) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        scheduler.spawn("endless", phase, async move {
            let _held = sender;
            pending::<()>().await;
        });
        receiver
    }

    #[tokio::test(start_paused = true)]
    async fn a_phase_ends_all_of_its_jobs_and_no_others() {
        let (scheduler, shutdown) = scheduler();
        let jobs = [Phase::Broker, Phase::Broker, Phase::Last].map(|phase| endless_job(&scheduler, phase));
        tokio::task::yield_now().await;
        shutdown.stop(Phase::Broker).await;
        assert_eq!(jobs.map(|mut job| job.try_recv() == Err(TryRecvError::Closed)), [true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_never_runs_after_its_phase() {
        let (scheduler, shutdown) = scheduler();
        shutdown.stop(Phase::Broker).await;
        let (sender, has_run) = oneshot::channel();
        scheduler.spawn("late", Phase::Broker, async move { _ = sender.send(()) });
        assert!(has_run.await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopped_job_releases_the_owner_of_its_scheduler() {
        let (scheduler, shutdown) = scheduler();
        let owner = Arc::new(Arc::clone(&scheduler));
        let weak = Arc::downgrade(&owner);
        scheduler.every("check", Phase::Last, MINUTE, move || ready(owner.last_successes().is_empty()));
        sleep(2 * MINUTE).await;
        assert_eq!(weak.strong_count(), 1);
        shutdown.stop(Phase::Last).await;
        assert_eq!(weak.strong_count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_dropped_shutdown_cancels_the_jobs() {
        let (scheduler, shutdown) = scheduler();
        let job = endless_job(&scheduler, Phase::Last);
        drop(shutdown);
        assert!(timeout(MINUTE, job).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn an_uninterrupted_job_finishes_without_blocking_the_next_phase() {
        let (scheduler, shutdown) = scheduler();
        let begin = Instant::now();
        scheduler.uninterrupted("slow", Phase::Broker, |_| sleep(MINUTE));
        shutdown.stop(Phase::Broker).await;
        assert!(begin.elapsed() < MINUTE);
        shutdown.finish(Phase::Broker).await;
        assert!(begin.elapsed() >= MINUTE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_ends_only_its_job_and_does_not_delay_the_shutdown() {
        let (scheduler, shutdown) = scheduler();
        let mut other = endless_job(&scheduler, Phase::Last);
        scheduler.uninterrupted("broken", Phase::Broker, |_| async { panic!("a bug in a job") });
        assert!(timeout(CANCEL_WAIT_MAX / 2, shutdown.stop(Phase::Broker)).await.is_ok());
        assert_eq!(other.try_recv(), Err(TryRecvError::Empty));
    }

    #[tokio::test(start_paused = true)]
    async fn the_shutdown_continues_without_a_job_that_is_stuck() {
        let (scheduler, shutdown) = scheduler();
        // Nothing drives this runtime, as if its thread were blocked.
        let blocked = tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts");
        let inside = blocked.enter();
        let mut job = endless_job(&scheduler, Phase::Broker);
        drop(inside);
        assert!(timeout(MINUTE, shutdown.stop(Phase::Broker)).await.is_ok());
        assert_eq!(job.try_recv(), Err(TryRecvError::Empty));
        blocked.shutdown_background();
    }

    #[sim::test]
    async fn only_a_successful_round_counts() {
        let (scheduler, shutdown) = Scheduler::new(Arc::new(ScheduleClock { started_ms: 0 }));
        let mut results = [false, true, false, true].into_iter();
        scheduler.every("check", Phase::Broker, MINUTE, move || ready(results.next() == Some(true)));
        sleep(MINUTE / 2).await;
        for minute in [0, 2, 2, 4] {
            sleep(MINUTE).await;
            let (name, time_ms) = scheduler.last_successes().remove(0);
            assert_eq!((name.as_str(), (time_ms + 500) / 60_000), ("check", minute));
        }
        shutdown.stop(Phase::Broker).await;
    }
}
