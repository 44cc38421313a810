//! The thread that writes durable batches to the segments.

use std::sync::Arc;
use std::time::Duration;

use host::threads::{Mutex, uptime};

use super::checkpoint::checkpoint;
use super::full_disk::free_space;
use crate::context::{CheckpointWaiter, Context, Todo};
use crate::error::StorageError;
use crate::journal;
use crate::log::Log;
use crate::log_dir::strays::quarantine::Quarantine;
use crate::log_dir::{LogDir, LogDirOptions};
use crate::pacing::WriteThrottle;

/// Delay before a retry.
const RETRY: Duration = Duration::from_secs(1);

/// A checkpoint takes a flush for each log, and the journal must hold the appends of that time.
const JOURNAL_BYTES_PER_LOG: u64 = 12 * 1024;

/// Lets the journal grow with the number of logs. This must precede a long checkpoint, because a ring that has wrapped
/// gains no space.
pub(crate) fn request_journal_for_logs(context: &Context<Log>, options: &LogDirOptions) {
    if needs_journal_for_logs(context, options) {
        context.work.request_larger_journal();
    }
}

fn needs_journal_for_logs(context: &Context<Log>, options: &LogDirOptions) -> bool {
    let wanted = context.logs.read().len() as u64 * JOURNAL_BYTES_PER_LOG;
    context.journal.ring_usage().1 < wanted.min(options.journal_bytes_max)
}

/// The work of one iteration.
struct Turn {
    ready: Vec<Arc<Log>>,
    waiters: Vec<CheckpointWaiter>,
    needs_space: bool,
    checkpoint_is_due: bool,
    wipe_is_due: bool,
    has_many_logs: bool,
    broken: bool,
    dirty: bool,
    stopping: bool,
    /// The thread woke up only because the checkpoint interval has passed.
    idle: bool,
}

impl Turn {
    fn take(todo: &mut Todo<Log>) -> Turn {
        todo.disk_may_have_space = false;
        let turn = Turn {
            ready: todo.ready.drain(..).collect(),
            waiters: std::mem::take(&mut todo.waiters),
            needs_space: std::mem::take(&mut todo.needs_space),
            checkpoint_is_due: std::mem::take(&mut todo.checkpoint_is_due),
            wipe_is_due: todo.wipes.take_due(uptime()),
            has_many_logs: std::mem::take(&mut todo.has_many_logs),
            broken: !todo.broken.is_empty(),
            dirty: !todo.dirty.is_empty(),
            stopping: todo.stopping,
            idle: false,
        };

        let has_work =
            !turn.ready.is_empty() || !turn.waiters.is_empty() || turn.needs_space || turn.broken || turn.has_many_logs;
        Turn { idle: !has_work, ..turn }
    }
}

/// State of the destage thread.
pub(crate) struct Destager {
    context: Arc<Context<Log>>,
    options: LogDirOptions,
    quarantine: Arc<Quarantine>,
    /// The threads of a checkpoint share it.
    throttle: Arc<Mutex<WriteThrottle>>,
    /// Time of the last checkpoint, by the monotonic clock.
    checkpointed: Duration,
    failing: bool,
    /// Whether a wipe of the journal follows the next successful checkpoint.
    must_wipe: bool,
    /// Whether the log already says that the journal cannot grow.
    growth_failed: bool,
}

impl Destager {
    pub(crate) fn new(dir: &LogDir) -> Destager {
        let checkpointed = dir.context.host.clock.monotonic();
        Destager {
            context: dir.context.clone(),
            options: dir.options.clone(),
            quarantine: dir.quarantine.clone(),
            throttle: Arc::default(),
            checkpointed,
            failing: false,
            must_wipe: false,
            growth_failed: false,
        }
    }

    /// Runs the thread until the directory is closed or goes offline.
    pub(crate) fn run(mut self) {
        request_journal_for_logs(&self.context, &self.options);

        while self.context.health.failure().is_none() {
            let turn = if self.failing {
                self.context.work.pause(RETRY, Turn::take)
            } else {
                self.context.work.wait(self.options.checkpoint_interval, Turn::take)
            };
            if turn.stopping || self.context.health.failure().is_some() {
                return;
            }

            if turn.needs_space && self.context.journal.is_too_small() {
                self.grow();
            }
            self.grow_for_logs();
            self.destage(&turn.ready);

            if let Some(error @ StorageError::Offline { .. }) = self.context.journal.failure() {
                self.context.go_offline(error);
            }

            self.must_wipe |= turn.wipe_is_due;
            if self.failing || self.must_wipe || self.must_checkpoint(&turn) {
                self.checkpoint(turn.waiters);
            }
        }
    }

    fn destage(&mut self, ready: &[Arc<Log>]) {
        for log in ready {
            if let Err(error) = self.retry_if_full(|| log.segments().destage(&self.throttle))
                && !log.is_deleted()
            {
                self.note_failure(&error);
            }
        }
    }

    /// Retries an operation as long as the disk is full and space can be freed.
    fn retry_if_full(&self, work: impl Fn() -> Result<(), StorageError>) -> Result<(), StorageError> {
        loop {
            let done = work();
            let is_full = done.as_ref().is_err_and(StorageError::is_disk_full);
            if !is_full || !free_space(&self.context, &self.quarantine) {
                return done;
            }
        }
    }

    fn must_checkpoint(&self, turn: &Turn) -> bool {
        let (used, capacity) = self.context.journal.ring_usage();
        let options = &self.options;
        let is_old = || {
            let age = self.context.host.clock.monotonic().saturating_sub(self.checkpointed);
            turn.dirty && (turn.idle || age >= options.checkpoint_interval)
        };

        !turn.waiters.is_empty()
            || turn.broken
            || turn.checkpoint_is_due
            || self.context.journal.failure().is_some()
            || self.context.journal.disk_full_error().is_some()
            || used + self.context.segment_writers.written_bytes() >= options.checkpoint_bytes.min(capacity / 2)
            // A request for space alone can be outdated: the last checkpoint may have freed the space since then.
            || (turn.needs_space && used > 0 && self.context.journal.has_writer_waited())
            || (self.context.budget.is_overfull() && turn.dirty)
            || is_old()
    }

    fn checkpoint(&mut self, waiters: Vec<CheckpointWaiter>) {
        // The ring can be half empty now, although the writer had to wait during the last checkpoint.
        let writer_has_waited = self.context.journal.take_writer_has_waited();
        if self.needs_larger_ring(writer_has_waited) && self.may_grow() {
            if writer_has_waited || !waiters.is_empty() {
                self.grow();
            } else {
                self.grow_slowly();
            }
        }

        // Check this first: if the journal fails during the checkpoint, batches can become durable that the checkpoint
        // does not include.
        let has_failed = self.context.journal.failure().is_some();
        let mut done = self.reset_broken();
        if done.is_ok() {
            done = self.retry_if_full(|| checkpoint(&self.context, &self.throttle));
        }
        if done.is_ok() && has_failed {
            done = self.resume();
        }
        if done.is_ok() && self.must_wipe {
            done = self.context.journal.begin_wipe();
        }

        if done.is_ok() {
            self.must_wipe = false;
            self.context.reserve.refill(&*self.context.host.disk);
            if self.failing || self.context.journal.disk_full_error().is_some() {
                self.context.journal.clear_disk_full();
            }
        }

        self.checkpointed = self.context.host.clock.monotonic();
        match &done {
            Ok(()) if self.failing => {
                self.failing = false;
                tracing::info!("the disk has free space again: the broker accepts appends");
            }
            Ok(()) => {}
            Err(error) => self.note_failure(error),
        }

        for waiter in waiters {
            let _ = waiter.send(done.clone());
        }
    }

    /// Returns whether the journal should grow, because it was full or is more than half full.
    fn needs_larger_ring(&self, writer_has_waited: bool) -> bool {
        let (used, capacity) = self.context.journal.ring_usage();
        let wanted = self.options.checkpoint_bytes.saturating_mul(2);
        let is_crowded = used > capacity / 2 && (capacity < wanted || used >= capacity / 4 * 3);
        (writer_has_waited || is_crowded) && capacity < self.options.journal_backlog_bytes_max
    }

    /// Returns whether the disk has enough space for a larger journal.
    /// This check does not apply when an entry needs a larger journal.
    fn may_grow(&self) -> bool {
        let growth = self.context.journal.ring_usage().1.min(journal::GROWTH_BYTES_MAX);
        let space = self.context.host.disk.space(&self.context.dir).unwrap_or_default();
        space.usable_bytes >= growth.saturating_mul(4)
    }

    /// Takes a single step, so that the other work of the thread continues.
    fn grow_for_logs(&mut self) {
        if !self.growth_failed && needs_journal_for_logs(&self.context, &self.options) && self.may_grow() {
            self.grow();
            request_journal_for_logs(&self.context, &self.options);
        }
    }

    fn grow(&mut self) {
        let grown = self.context.journal.grow();
        self.note_growth(grown);
    }

    /// A large write of zeroes would delay the next frame, as one to a segment does.
    fn grow_slowly(&mut self) {
        let journal = &self.context.journal;
        let grown = journal.grow_slowly(&mut |written| {
            // The checkpoint needs the last third, because a ring that has wrapped cannot use the new space yet.
            let (used, capacity) = journal.ring_usage();
            if journal.has_writer_waited() || used > capacity / 3 * 2 {
                return None;
            }

            let mut throttle = self.throttle.lock();
            self.context.pause_after_write(&mut throttle, written);
            self.context.chunk_bytes(&throttle)
        });
        self.note_growth(grown);
    }

    fn note_growth(&mut self, grown: Result<(), StorageError>) {
        // The journal still accepts all entries that fit into it.
        if let Err(error) = &grown
            && !self.growth_failed
        {
            tracing::warn!(%error, "the journal cannot grow");
        }
        self.growth_failed = grown.is_err();
    }

    /// Truncates the logs that lost appends to their durable ends.
    fn reset_broken(&self) -> Result<(), StorageError> {
        let broken = self.context.work.with(|todo| std::mem::take(&mut todo.broken));
        for (index, log) in broken.iter().enumerate() {
            if let Err(error) = log.reset() {
                self.context.work.with(|todo| todo.broken.extend_from_slice(&broken[index..]));
                return Err(error);
            }
        }
        Ok(())
    }

    /// Restarts a failed journal. All durable batches are in the segments at this point.
    fn resume(&self) -> Result<(), StorageError> {
        self.context.journal.resume(&*self.context.host.random)?;
        tracing::info!("the journal works again");
        // Further appends can have failed since the reset.
        self.reset_broken()
    }

    /// Retries later if the disk is full. Takes the directory offline if it failed.
    fn note_failure(&mut self, error: &StorageError) {
        if !error.is_disk_full() && !error.is_closed() {
            self.context.go_offline(error.clone());
            return;
        }

        if !self.failing {
            tracing::error!(
                %error,
                "the disk is full: the broker rejects appends until there is free space, but still serves reads. Free space on \
                 the disk, or delete topics. Deleted records and a shorter retention free only the segments before the last one"
            );
        }
        self.failing = true;
        self.context.journal.fail_space_waiters(error.clone());
    }
}
