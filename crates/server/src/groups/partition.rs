//! A partition of `__consumer_offsets`: its coordinator, the waiting requests, and the effects that the coordinator requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use coordinator::{Coordinator, GroupCoordinatorState, Loader, Record, Reply, Request, Settings, to_batches};
use engine::{Effect, Now, ReplicatedState, Token};
use host::threads::Mutex;
use host::{Clock, HashMap};
use protocol::ErrorCode;
use protocol::records::BatchError;
use storage::{AppendError, AppendInfo, Appended, Log, Origin, Watch};
use tokio::sync::oneshot;

use super::leadership::PartitionLog;
use super::mailbox::{AppendOutcome, Mailbox};
use super::ready_reply;

/// The delay before a partition loads again after a first failure, in milliseconds.
const PAUSE_MS_MIN: i64 = 100;
/// The maximum of this delay, in milliseconds.
const PAUSE_MS_MAX: i64 = 5_000;
/// The interval of checks whether the log was truncated to its durable end, in milliseconds. There is no notification for it.
const RECHECK_MS: i64 = 50;

/// The coordinator of a partition that this broker leads.
pub(super) struct Partition {
    log: Arc<Log>,
    clock: Arc<dyn Clock>,
    settings: Arc<Settings>,
    mailbox: Arc<Mailbox>,
    inner: Mutex<Inner>,
    /// Wakes the task when the high watermark advances.
    _watch: Watch,
}

struct Inner {
    coordinator: Coordinator,
    /// The requests that wait for a reply.
    waiting: HashMap<Token, oneshot::Sender<Reply>>,
    last_token: u64,
    leader_epoch: i32,
    /// The coordinator's deadline, in milliseconds of uptime.
    timer_at_ms: Option<i64>,
    /// The records that wait for the followers.
    replication: Option<AwaitedCommit>,
    /// When to load the log, in milliseconds of uptime.
    load_at_ms: Option<i64>,
    /// The end of the task's sleep. The minimum value while the task runs.
    asleep_until_ms: i64,
    /// Set after a failed append: appends of later decisions are discarded.
    discards_appends: bool,
    /// The number of failures since the last successful append.
    failures: u32,
    has_ended: bool,
    /// Deleted topics for which the groups may still have offsets.
    deleted_topics: Vec<String>,
    /// The pending request to remove the offsets of these topics.
    forgetting: Option<Token>,
}

/// The high watermark must reach an offset in time.
#[derive(Clone, Copy)]
struct AwaitedCommit {
    end_offset: i64,
    /// In milliseconds of uptime.
    until_ms: i64,
}

/// The next step of the partition's task.
pub(super) enum Step {
    /// Load the log.
    Load,
    /// Sleep until the mailbox wakes the task, or for at most this long.
    Sleep(Option<Duration>),
    /// End the task.
    End,
}

impl Partition {
    /// Creates a partition. Its task loads the log.
    pub(super) fn new(partition_log: PartitionLog, clock: Arc<dyn Clock>, settings: Arc<Settings>) -> Arc<Partition> {
        let PartitionLog { log, leader_epoch } = partition_log;
        let mailbox = Arc::new(Mailbox::default());
        let notify = mailbox.clone();
        let watch = log.watch(Arc::new(move || notify.wake()));
        let coordinator = Coordinator::new(GroupCoordinatorState::new((*settings).clone()));
        let inner = Mutex::new(Inner::new(coordinator, leader_epoch));
        Arc::new(Partition { log, clock, settings, mailbox, inner, _watch: watch })
    }

    pub(super) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    pub(super) fn mailbox(&self) -> &Arc<Mailbox> {
        &self.mailbox
    }

    /// Continues in a later epoch with the same leader.
    pub(super) fn set_leader_epoch(&self, leader_epoch: i32) {
        let mut inner = self.inner.lock();
        inner.leader_epoch = inner.leader_epoch.max(leader_epoch);
    }

    /// Passes a request to the coordinator.
    pub(super) fn request(&self, request: Request) -> oneshot::Receiver<Reply> {
        let mut inner = self.inner.lock();
        if inner.has_ended {
            return ready_reply(inner.coordinator.state().refuse(request, ErrorCode::NotCoordinator));
        }
        self.turn_with(&mut inner, |inner, now| {
            let (sender, receiver) = oneshot::channel();
            inner.last_token += 1;
            let token = Token(inner.last_token);
            inner.waiting.insert(token, sender);
            inner.coordinator.request(now, token, request);
            receiver
        })
    }

    /// Removes the offsets of deleted topics, now or after the log is loaded.
    pub(super) fn forget_topics(&self, topics: &[String]) {
        self.turn(|inner, now| {
            inner.deleted_topics.extend_from_slice(topics);
            inner.forget_deleted_topics(now);
        });
    }

    /// Fails all waiting requests with the error, and ends.
    pub(super) fn resign(&self, error: ErrorCode) {
        self.turn(|inner, _| {
            inner.coordinator.resign(error);
            inner.has_ended = true;
        });
        self.mailbox.wake();
    }

    /// Handles expired timers and returns the next step of the task.
    pub(super) fn next_step(&self) -> Step {
        let is_led = self.turn(|inner, now| {
            inner.asleep_until_ms = i64::MIN;
            if inner.timer_at_ms.is_some_and(|at_ms| at_ms <= now.uptime_ms) {
                inner.timer_at_ms = None;
                inner.coordinator.timer(now);
            }
        });
        if is_led.is_none() {
            return Step::End;
        }
        if self.begin_load() {
            return Step::Load;
        }
        self.inner.lock().sleep(self.now().uptime_ms)
    }

    /// Whether to load the log now. If so, the coordinator is reset and expects all records of the log.
    pub(super) fn begin_load(&self) -> bool {
        let mut inner = self.inner.lock();
        let is_due = inner.load_at_ms.is_some_and(|at_ms| at_ms <= self.now().uptime_ms);
        let begins = is_due && self.is_durable();
        if begins {
            inner.load_at_ms = None;
            inner.coordinator.reset(GroupCoordinatorState::new((*self.settings).clone()));
        }
        begins
    }

    /// Whether the whole log is durable. Until then, records at its end may still be truncated.
    fn is_durable(&self) -> bool {
        let end = self.log.log_end_offset();
        self.log.durable_end_offset() >= end
    }

    /// Replays a batch. None if the load was cancelled: this broker no longer leads the partition, or it must load again.
    pub(super) fn feed(&self, loader: &mut Loader, batch: &Bytes) -> Option<Result<(), BatchError>> {
        self.turn(|inner, _| {
            let is_loading = inner.load_at_ms.is_none();
            is_loading.then(|| loader.feed(&mut inner.coordinator, batch))
        })?
    }

    /// Completes the load. The log was replayed up to this offset, exclusive.
    pub(super) fn finish_load(&self, log_end_offset: i64) {
        self.turn(|inner, now| {
            if inner.load_at_ms.is_none() {
                inner.coordinator.loaded(now, log_end_offset);
                inner.forget_deleted_topics(now);
            }
        });
    }

    /// Schedules another attempt after the log could not be read.
    pub(super) fn fail_load(&self) {
        self.turn(|inner, now| inner.load_later(now));
    }

    /// Passes an input to the coordinator. None if this broker no longer leads the partition.
    fn turn<T>(&self, input: impl FnOnce(&mut Inner, Now) -> T) -> Option<T> {
        let mut inner = self.inner.lock();
        (!inner.has_ended).then(|| self.turn_with(&mut inner, input))
    }

    /// Processes the append outcomes first, then the input, then the effects.
    fn turn_with<T>(&self, inner: &mut Inner, input: impl FnOnce(&mut Inner, Now) -> T) -> T {
        let now = self.now();
        self.mailbox.take().into_iter().for_each(|apply| inner.apply(apply));
        self.follow_high_watermark(inner, now);
        inner.follow_batch_bytes_max(self.log.config().batch_bytes_max as usize);
        let output = input(inner, now);
        self.carry_out(inner, now);
        output
    }

    /// Releases the replies whose records are committed. Fails the others after `offsets.commit.timeout.ms`, so that their clients retry.
    fn follow_high_watermark(&self, inner: &mut Inner, now: Now) {
        let (end_offset, high_watermark) = (self.log.acknowledged_end(), self.log.high_watermark());
        inner.coordinator.high_watermark(high_watermark);
        inner.replication.take_if(|awaited| awaited.end_offset <= high_watermark);
        if inner.replication.take_if(|awaited| awaited.until_ms <= now.uptime_ms).is_some() {
            inner.coordinator.commit_timed_out(ErrorCode::CoordinatorNotAvailable);
        }
        if high_watermark < end_offset {
            let until_ms = now.uptime_ms + self.settings.commit_timeout_ms;
            inner.replication.get_or_insert(AwaitedCommit { end_offset, until_ms });
        }
    }

    fn carry_out(&self, inner: &mut Inner, now: Now) {
        while let Some(effect) = inner.coordinator.next_effect() {
            match effect {
                Effect::Append { records, correlation } if !inner.discards_appends => {
                    self.append(inner, now, &records, correlation);
                }
                Effect::Append { .. } => {}
                Effect::Reply { token, reply } => inner.respond(token, reply),
                Effect::SetTimer { at_ms } => inner.timer_at_ms = Some(at_ms),
                Effect::CancelTimer => inner.timer_at_ms = None,
                Effect::Reload => {
                    inner.discards_appends = false;
                    inner.load_later(now);
                }
            }
        }
        if [inner.timer_at_ms, inner.load_at_ms, inner.replication.map(|awaited| awaited.until_ms)]
            .into_iter()
            .flatten()
            .min()
            .is_some_and(|at_ms| at_ms < inner.asleep_until_ms)
        {
            self.mailbox.wake();
        }
    }

    /// Appends the records of a decision. They count as appended only when they are durable. Otherwise, records that were truncated after a
    /// disk error could be confused with later records at the same offsets.
    fn append(&self, inner: &mut Inner, now: Now, records: &[Record], correlation: u64) {
        match self.try_append(records, now, inner) {
            Ok(appended) => self.await_flush(&appended, correlation),
            Err(error) => {
                inner.discards_appends = true;
                inner.coordinator.append_failed(correlation, error);
            }
        }
    }

    fn try_append(&self, records: &[Record], now: Now, inner: &Inner) -> Result<Appended, ErrorCode> {
        let (partition, leader_epoch) = (self.log.id(), inner.leader_epoch);
        let settings = inner.coordinator.state().settings();
        let batches = to_batches(records, now.wall_ms, settings).map_err(|error| {
            tracing::error!(%partition, %error, "cannot encode group records");
            ErrorCode::UnknownServerError
        })?;
        let info = AppendInfo { leader_epoch, now_ms: now.wall_ms, origin: Origin::Coordinator };
        self.log.append(joined(batches), info).map_err(|error| {
            tracing::warn!(%partition, %error, "cannot append group records");
            match error {
                AppendError::Leadership(_) => ErrorCode::NotCoordinator,
                error => error.code(),
            }
        })
    }

    fn await_flush(&self, appended: &Appended, correlation: u64) {
        let (mailbox, last_offset) = (self.mailbox.clone(), appended.last_offset);
        let report = move |result: Result<(), storage::StorageError>| {
            mailbox.push(match result {
                Ok(()) => AppendOutcome::Durable { correlation, last_offset },
                Err(error) => AppendOutcome::Lost { correlation, error: error.code() },
            });
        };
        appended.position.when_acknowledged(Box::new(report));
    }

    fn now(&self) -> Now {
        Now { wall_ms: self.clock.now_ms(), uptime_ms: self.clock.uptime_ms() }
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        self.mailbox.wake();
    }
}

impl Inner {
    fn new(coordinator: Coordinator, leader_epoch: i32) -> Inner {
        Inner {
            coordinator,
            waiting: HashMap::default(),
            last_token: 0,
            leader_epoch,
            timer_at_ms: None,
            replication: None,
            load_at_ms: Some(i64::MIN),
            asleep_until_ms: i64::MIN,
            discards_appends: false,
            failures: 0,
            has_ended: false,
            deleted_topics: Vec::new(),
            forgetting: None,
        }
    }

    /// `max.message.bytes` of the topic can change at any time.
    fn follow_batch_bytes_max(&mut self, batch_bytes_max: usize) {
        if self.coordinator.state().settings().batch_bytes_max != batch_bytes_max {
            self.coordinator.configure(|state| state.set_batch_bytes_max(batch_bytes_max));
        }
    }

    /// Requests the removal of the offsets of deleted topics, once the log is loaded.
    fn forget_deleted_topics(&mut self, now: Now) {
        if self.deleted_topics.is_empty() || self.coordinator.live().is_none() {
            return;
        }
        self.last_token += 1;
        let token = Token(self.last_token);
        self.forgetting = Some(token);
        self.coordinator.request(now, token, Request::TopicsDeleted { topics: self.deleted_topics.clone() });
    }

    /// Clears the list of deleted topics if the removal succeeded. Otherwise it is requested again after the next load.
    fn finish_forgetting(&mut self, token: Token, error: ErrorCode) {
        if self.forgetting == Some(token) {
            self.forgetting = None;
            if error == ErrorCode::None {
                self.deleted_topics = Vec::new();
            }
        }
    }

    fn apply(&mut self, apply: AppendOutcome) {
        match apply {
            AppendOutcome::Durable { correlation, last_offset } => {
                self.failures = 0;
                self.coordinator.appended(correlation, last_offset);
            }
            AppendOutcome::Lost { correlation, error } => self.coordinator.append_failed(correlation, error),
        }
    }

    /// Sends a reply. The connection of the client may be closed already.
    fn respond(&mut self, token: Token, reply: Reply) {
        if let Reply::TopicsDeleted(error) = reply {
            return self.finish_forgetting(token, error);
        }
        if let Some(sender) = self.waiting.remove(&token) {
            let _ = sender.send(reply);
        }
    }

    /// Schedules a load after a growing delay, so that a failing disk is not read for every request.
    fn load_later(&mut self, now: Now) {
        let pause_ms = PAUSE_MS_MIN.checked_shl(self.failures.min(16)).unwrap_or(PAUSE_MS_MAX);
        self.failures = self.failures.saturating_add(1);
        self.load_at_ms = Some(now.uptime_ms + pause_ms.min(PAUSE_MS_MAX));
    }

    fn sleep(&mut self, now_ms: i64) -> Step {
        let load_at_ms = self.load_at_ms.map(|at_ms| at_ms.max(now_ms + RECHECK_MS));
        let until_ms = [self.timer_at_ms, load_at_ms, self.replication.map(|awaited| awaited.until_ms)]
            .into_iter()
            .flatten()
            .min();
        self.asleep_until_ms = until_ms.unwrap_or(i64::MAX);
        Step::Sleep(until_ms.map(|until_ms| millis(until_ms.saturating_sub(now_ms))))
    }
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Concatenates batches. A single batch is not copied.
fn joined(mut batches: Vec<Bytes>) -> Bytes {
    if batches.len() == 1 {
        return batches.swap_remove(0);
    }
    let mut all = BytesMut::with_capacity(batches.iter().map(Bytes::len).sum());
    batches.iter().for_each(|batch| all.extend_from_slice(batch));
    all.freeze()
}
