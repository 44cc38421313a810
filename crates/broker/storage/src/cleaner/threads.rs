//! The threads of the log cleaner. Each cleans one log at a time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::threads::{self, Condvar, JoinHandle, Mutex};
use host::{HashMap, HashSet, Host};
use protocol::Uuid;

use super::choice::{DirtyPart, LogFacts, filthiest};
use super::clean::Cleaning;
use super::{CleanerSettings, CleaningReport, LiveKeys, UnreadableBatches};
use crate::files::TopicIdPartition;
use crate::log::{Log, LogVersion};
use crate::log_dir::LogDir;
use crate::pacing::Throttle;
use crate::rewrite::{RewriteError, SegmentRewrite};

/// After a failure, a log lets other logs go first for this many cleanings. It usually remains the dirtiest one.
const YIELDED_TURNS: u64 = 100;

/// Returns the current settings. Called before each cleaning.
type Settings = Box<dyn Fn() -> CleanerSettings + Send + Sync>;

/// The tables that need each record of a log before compaction removes it. The cleaner's threads call it.
pub trait Tables: Send + Sync {
    /// Returns the first offset that compaction must leave for a table. `None` if it need not wait.
    fn unread_from(&self, dir: &LogDir, log: &Log) -> Option<i64>;

    /// Receives all logs that would be due for a cleaning, but wait for a table.
    fn note_held(&self, logs: Vec<TopicIdPartition>);
}

/// Cleans the compacted logs of the log directories.
pub struct Cleaner {
    host: Host,
    settings: Settings,
    dirs: Vec<Arc<LogDir>>,
    state: Mutex<State>,
    changed: Condvar,
    throttle: Mutex<Throttle>,
    stopping: AtomicBool,
}

#[derive(Default)]
struct State {
    /// Logs that a thread is cleaning.
    in_progress: HashSet<TopicIdPartition>,
    /// Logs that cannot be cleaned before a repair or the next start.
    uncleanable: HashMap<TopicIdPartition, Uncleanable>,
    /// Logs whose last cleaning failed, with the turn until which other logs go first.
    failing: HashMap<TopicIdPartition, u64>,
    /// The number of cleanings that have begun.
    turn: u64,
    /// Unreadable batches that were already reported.
    unreadable: HashMap<TopicIdPartition, UnreadableBatches>,
    /// By the id of each topic that has grown.
    live_keys: HashMap<Uuid, Arc<LiveKeys>>,
    tables: Option<Arc<dyn Tables>>,
    threads: Vec<JoinHandle<()>>,
}

impl State {
    fn turns_to_yield(&self, log: &Log) -> u64 {
        self.failing.get(log.id()).map_or(0, |until| until.saturating_sub(self.turn))
    }
}

/// A log at the time of a lasting failure.
struct Uncleanable {
    /// The partition gets another log if it moves between log directories, or returns to this broker.
    log: Weak<Log>,
    version: LogVersion,
}

impl Uncleanable {
    fn applies_to(&self, log: &Log) -> bool {
        std::ptr::eq(self.log.as_ptr(), log) && !log.segments().version().have_batches_changed_since(self.version)
    }
}

/// The log to clean next.
struct ChosenLog<'a> {
    log: Arc<Log>,
    dirty_part: DirtyPart,
    version: LogVersion,
    dir: &'a LogDir,
}

impl Cleaner {
    /// Creates a cleaner without threads. See [`start`](Cleaner::start) and
    /// [`clean_filthiest`](Cleaner::clean_filthiest).
    pub fn new(
        host: Host,
        dirs: Vec<Arc<LogDir>>,
        settings: impl Fn() -> CleanerSettings + Send + Sync + 'static,
    ) -> Arc<Cleaner> {
        Arc::new(Cleaner {
            host,
            settings: Box::new(settings),
            dirs,
            state: Mutex::default(),
            changed: Condvar::new(),
            throttle: Mutex::default(),
            stopping: AtomicBool::new(false),
        })
    }

    /// Starts the configured number of threads, at least one.
    /// The first thread starts more if the number increases later.
    ///
    /// # Errors
    /// The operating system cannot create a thread. The earlier threads keep running.
    pub fn start(self: &Arc<Self>) -> std::io::Result<()> {
        let wanted = (self.settings)().threads.max(1);
        let mut state = self.state.lock();
        while state.threads.len() < wanted && !self.is_stopping() {
            let cleaner = self.clone();
            let number = state.threads.len();
            state.threads.push(threads::spawn(&format!("yeoul-cleaner-{number}"), move || cleaner.work(number))?);
        }
        Ok(())
    }

    /// Replaces the keys of the topics that have grown, by topic id. Without its keys, such a topic keeps all
    /// tombstones.
    pub fn set_live_keys(&self, topics: impl IntoIterator<Item = (Uuid, Arc<LiveKeys>)>) {
        self.state.lock().live_keys = topics.into_iter().collect();
    }

    /// Lets compaction wait for these tables. Call it before [`start`](Cleaner::start).
    pub fn wait_for(&self, tables: Arc<dyn Tables>) {
        self.state.lock().tables = Some(tables);
    }

    /// Cancels running cleanings, and stops the threads.
    /// Dropping the cleaner cannot do this, because each thread keeps it alive.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        let threads = std::mem::take(&mut self.state.lock().threads);
        self.changed.notify_all();
        for thread in threads {
            let _ = thread.join();
        }
    }
}

/// A single cleaning.
impl Cleaner {
    /// Cleans the log with the highest ratio of dirty bytes, if it is due, and returns the result. Logs an error if
    /// this fails. The cleaner retries the log later, unless another attempt would fail too. Blocks on disk I/O.
    pub fn clean_filthiest(&self) -> Option<CleaningReport> {
        let chosen = self.choose()?;
        let result =
            SegmentRewrite::run(chosen.dir, &chosen.log, chosen.version, |rewrite| self.clean(&chosen, rewrite));
        self.state.lock().in_progress.remove(chosen.log.id());

        match result {
            Ok(cleaned) => {
                self.note_unreadable(&cleaned);
                report(&cleaned);
                Some(cleaned)
            }
            Err(error) => {
                self.note_failure(&chosen.log, &error);
                None
            }
        }
    }

    /// Logs unreadable batches, but only once.
    fn note_unreadable(&self, cleaned: &CleaningReport) {
        let mut state = self.state.lock();
        state.failing.remove(&cleaned.log);

        let Some(unreadable) = &cleaned.unreadable else { return };
        let known = state.unreadable.insert(cleaned.log.clone(), unreadable.clone());
        if known.as_ref() != Some(unreadable) {
            let UnreadableBatches { first_offset, count, reason } = unreadable;
            tracing::error!(
                log = %cleaned.log, first_offset, count, %reason,
                "compaction cannot read some batches: it keeps them as they are and compacts the rest"
            );
        }
    }

    /// Returns the dirtiest log, and reserves it for this thread. Logs that have failed recently come last.
    fn choose(&self) -> Option<ChosenLog<'_>> {
        let now_ms = self.host.clock.now_ms();
        let mut state = self.state.lock();

        let is_free = |log: &Log| {
            if log.segments().rewrite_slot().is_taken()
                || log.is_cleaner_paused()
                || state.in_progress.contains(log.id())
            {
                return false;
            }
            state.uncleanable.get(log.id()).is_none_or(|failed| !failed.applies_to(log))
        };

        let mut due = Vec::new();
        let mut held = Vec::new();
        for dir in &self.dirs {
            if dir.failure().is_some() || !dir.has_current_settings() {
                continue;
            }
            for log in dir.logs() {
                if !log.is_cleanable() || !is_free(&log) {
                    continue;
                }
                let version = log.segments().version();
                if log.segments().is_truncated_since(version) {
                    continue;
                }

                let facts = match LogFacts::of(&log, dir.cleaned_offset(&log)) {
                    Ok(facts) => facts,
                    Err(error) => {
                        tracing::warn!(
                            log = %log.id(), %error,
                            "the cleaner cannot determine whether the log needs cleaning"
                        );
                        log.handle_disk_error(&error);
                        continue;
                    }
                };

                let closed_end = facts.segments.last().map_or(0, |last| last.end_offset);
                let settled_offset =
                    facts.settled_offset.min(log.cleaner_limit(closed_end, self.host.clock.uptime_ms()));
                let facts = LogFacts { settled_offset, ..facts };
                if !facts.dirty_part(now_ms).is_due {
                    continue;
                }

                let unread_from = state.tables.as_ref().and_then(|tables| tables.unread_from(dir, &log));
                let dirty_part = facts.held_at(unread_from.unwrap_or(i64::MAX), now_ms).dirty_part(now_ms);
                if dirty_part.is_due {
                    due.push(((dir, log, version), dirty_part));
                } else {
                    held.push(log.id().clone());
                }
            }
        }
        if let Some(tables) = &state.tables {
            tables.note_held(held);
        }

        let turns_min = due.iter().map(|((_, log, _), _)| state.turns_to_yield(log)).min()?;
        due.retain(|((_, log, _), _)| state.turns_to_yield(log) == turns_min);
        let ((dir, log, version), dirty_part) = filthiest(due)?;

        state.turn += 1;
        state.in_progress.insert(log.id().clone());
        Some(ChosenLog { log, dirty_part, version, dir })
    }

    fn clean(&self, chosen: &ChosenLog<'_>, rewrite: &SegmentRewrite<'_>) -> Result<CleaningReport, RewriteError> {
        // A pause that began after the choice may have seen no running rewrite.
        if chosen.log.is_cleaner_paused() {
            return Err(RewriteError::Canceled);
        }

        let settings = (self.settings)();
        let started = self.host.clock.monotonic();
        let mut secret = [0; 16];
        self.host.random.fill(&mut secret);
        let on_progress = |bytes| self.throttle_or_cancel(&chosen.log, bytes, &settings);
        let live_keys = self.state.lock().live_keys.get(&chosen.log.id().topic_id).cloned();
        let cleaning = Cleaning {
            dir: chosen.dir,
            log: &chosen.log,
            dirty_part: chosen.dirty_part,
            rewrite,
            keeps_deletions: chosen.log.keeps_deletions(),
            live_keys,
            settings: &settings,
            now_ms: self.host.clock.now_ms(),
            secret,
            on_progress: &on_progress,
        };

        let mut cleaned = cleaning.run()?;
        let is_stored = chosen.dir.set_cleaned_offset(&chosen.log, cleaned.end_offset, chosen.version)?;
        if !is_stored {
            return Err(RewriteError::Canceled);
        }

        cleaned.took = self.host.clock.monotonic().saturating_sub(started);
        Ok(cleaned)
    }

    /// Waits for the rate limit. Returns an error if the cleaning is no longer wanted.
    fn throttle_or_cancel(&self, log: &Log, bytes: usize, settings: &CleanerSettings) -> Result<(), RewriteError> {
        let now = self.host.clock.monotonic();
        let wait = self.throttle.lock().note(now, bytes, settings.bytes_per_second);
        if wait > Duration::ZERO {
            self.wait(wait);
        }

        let wanted = log.is_cleanable() && !self.is_stopping();
        if wanted { Ok(()) } else { Err(RewriteError::Canceled) }
    }

    /// Logs a failure, but only once. Takes the log directory offline if its disk has failed.
    fn note_failure(&self, log: &Arc<Log>, error: &RewriteError) {
        let id = log.id();
        if let RewriteError::Storage(error) | RewriteError::Interrupted(error) = error {
            log.handle_disk_error(error);
        }

        let mut state = self.state.lock();
        match error {
            RewriteError::Canceled => tracing::debug!(log = %id, "the cleaning was canceled"),
            error if error.is_lasting() => {
                let failed = Uncleanable { log: Arc::downgrade(log), version: log.segments().version() };
                state.uncleanable.insert(id.clone(), failed);
                tracing::error!(log = %id, %error, "the cleaner skips this log until a repair or the next start, so it keeps growing");
            }
            error => {
                let until = state.turn + YIELDED_TURNS;
                if state.failing.insert(id.clone(), until).is_none() {
                    tracing::warn!(log = %id, %error, "cleaning the log failed; the cleaner will retry");
                }
            }
        }
    }
}

fn report(cleaned: &CleaningReport) {
    let CleaningReport { log, first_dirty_offset, end_offset, keys, bytes_before, bytes_after, took, .. } = cleaned;
    let took = took.as_millis();
    tracing::info!(%log, first_dirty_offset, end_offset, keys, bytes_before, bytes_after, "cleaned the log in {took} ms");
}

/// The threads.
impl Cleaner {
    fn work(self: &Arc<Self>, number: usize) {
        while !self.is_stopping() {
            let settings = (self.settings)();
            if number == 0
                && let Err(error) = self.start()
            {
                tracing::warn!(%error, "cannot start a cleaner thread");
            }

            // If the number of threads was reduced, the others only wait.
            let cleaned = if number < settings.threads { self.clean_filthiest() } else { None };
            if cleaned.is_none() {
                self.wait(settings.backoff);
            }
        }
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Waits for `time`, or until the cleaner stops.
    fn wait(&self, time: Duration) {
        let mut state = self.state.lock();
        if !self.is_stopping() {
            self.changed.wait_for(&mut state, time);
        }
    }
}
