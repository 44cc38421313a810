//! A partition of an internal topic: its coordinator, the waiting requests, and the effects that the coordinator
//! requests.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use coordinator::Loader;
use coordinator_runtime::{Effect, Now, Runtime, Token};
use host::HashMap;
use host::threads::Mutex;
use protocol::ErrorCode;
use protocol::records::BatchError;
use quota::Holder;
use storage::{AppendError, AppendInfo, AppendResult, Log, Origin, Watch};
use tokio::sync::oneshot;

use super::mailbox::Mailbox;
use super::memory::Leases;
use super::{CoordinatorState, PartitionLog, Sender, Shared, ready_reply};

/// The delay before a partition loads again after a first failure, in milliseconds.
const PAUSE_MS_MIN: i64 = 100;
/// The maximum of this delay, in milliseconds.
const PAUSE_MS_MAX: i64 = 5_000;
/// The interval of checks whether the log was truncated to its durable end, in milliseconds.
/// There is no notification for it.
const RECHECK_MS: i64 = 50;

/// The coordinator of a partition that this broker leads.
pub(super) struct Partition<S: CoordinatorState> {
    log: Arc<Log>,
    shared: Arc<Shared<S>>,
    mailbox: Arc<Mailbox<AppendOutcome>>,
    inner: Mutex<Inner<S>>,
    /// Wakes the task when the high watermark advances.
    _watch: Watch,
}

struct Inner<S: CoordinatorState> {
    coordinator: Runtime<S>,
    leases: Leases,
    /// The requests that wait for a reply.
    waiting: HashMap<Token, oneshot::Sender<S::Reply>>,
    last_token: u64,
    partition_log: PartitionLog,
    /// The coordinator's deadline, in milliseconds of uptime.
    timer_at_ms: Option<i64>,
    /// The records that wait for the followers.
    replication: Option<AwaitedCommit>,
    /// When to load the log, in milliseconds of uptime.
    load_at_ms: Option<i64>,
    /// The end of the task's sleep. The minimum value while the task runs.
    asleep_until_ms: i64,
    /// The number of failures since the last successful append.
    failures: u32,
    has_ended: bool,
    /// The announcements that may be missing in the log, each with the token of its last attempt.
    announcements: Vec<(Token, S::Request)>,
}

/// The outcome of an append, from the journal thread.
pub(super) struct AppendOutcome {
    /// Identifies the decisions, in their order. Never empty.
    correlations: Vec<u64>,
    /// The offset of the last record if the records are durable.
    last_offset: Result<i64, ErrorCode>,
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

impl<S: CoordinatorState> Partition<S> {
    /// Creates a partition. Its task loads the log.
    pub(super) fn new(partition_log: PartitionLog, shared: Arc<Shared<S>>) -> Arc<Self> {
        let log = partition_log.log.clone();
        let mailbox = Arc::new(Mailbox::new());
        let notify = mailbox.clone();
        let watch = log.watch(Arc::new(move || notify.wake()));
        let leases = Leases::new(shared.table.clone());
        let inner = Mutex::new(Inner::new(Runtime::new(shared.empty_state()), leases, partition_log));
        Arc::new(Partition { log, shared, mailbox, inner, _watch: watch })
    }

    pub(super) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    pub(super) fn mailbox(&self) -> &Arc<Mailbox<AppendOutcome>> {
        &self.mailbox
    }

    /// Continues with the same log, in a later epoch or with other in-sync replicas.
    pub(super) fn update(&self, partition_log: PartitionLog) {
        self.inner.lock().partition_log.update(partition_log);
    }

    pub(super) fn configure(&self, change: impl FnOnce(&mut S)) {
        self.inner.lock().coordinator.configure(change);
    }

    /// Reads the state with its uncommitted changes. Returns `None` while the log loads.
    pub(super) fn peek<T>(&self, read: impl FnOnce(&S, &S::Live) -> T) -> Option<T> {
        let coordinator = &self.inner.lock().coordinator;
        Some(read(coordinator.state(), coordinator.live()?))
    }

    /// Passes a request to the coordinator.
    pub(super) fn request(&self, request: S::Request, holder: Option<&Holder>) -> oneshot::Receiver<S::Reply> {
        self.decide(&mut self.inner.lock(), request, holder)
    }

    /// Holds the lock from the check until the append of the request's records.
    pub(super) fn request_checked(
        &self,
        request: S::Request,
        holder: Option<&Holder>,
        check: impl FnOnce(&PartitionLog) -> Result<(), ErrorCode>,
    ) -> Result<oneshot::Receiver<S::Reply>, ErrorCode> {
        let mut inner = self.inner.lock();
        if !inner.has_ended {
            check(&inner.partition_log)?;
        }
        Ok(self.decide(&mut inner, request, holder))
    }

    fn decide(
        &self,
        inner: &mut Inner<S>,
        request: S::Request,
        holder: Option<&Holder>,
    ) -> oneshot::Receiver<S::Reply> {
        if let Some(error) = inner.refusal(&request) {
            return ready_reply(inner.coordinator.state().refuse(request, error));
        }
        self.turn_with(inner, |inner, now| {
            let (sender, receiver) = oneshot::channel();
            inner.leases.grant(&mut inner.coordinator, &request, holder);
            let token = inner.request(now, request);
            inner.leases.settle(&mut inner.coordinator, holder);
            inner.waiting.insert(token, sender);
            receiver
        })
    }

    /// Passes a request to the coordinator now, and after each load until its records are in the log.
    pub(super) fn announce(&self, request: S::Request) {
        self.turn(|inner, now| inner.announce(now, request));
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
            inner.coordinator.reset(self.shared.empty_state());
        }
        begins
    }

    /// Whether the whole log is durable. Until then, records at its end may still be truncated.
    fn is_durable(&self) -> bool {
        let end = self.log.log_end_offset();
        self.log.durable_end_offset() >= end
    }

    /// Replays a batch. None if the load was cancelled: this broker no longer leads the partition, or it must load
    /// again.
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
                inner.leases.grant_own(&mut inner.coordinator);
                inner.coordinator.loaded(now, log_end_offset);
                inner.leases.forget_lost(&inner.coordinator);
                for (_, request) in std::mem::take(&mut inner.announcements) {
                    inner.announce(now, request);
                }
            }
        });
    }

    /// Schedules another attempt after the log could not be read.
    pub(super) fn fail_load(&self) {
        self.turn(|inner, now| inner.load_later(now));
    }

    /// Passes an input to the coordinator. None if this broker no longer leads the partition.
    fn turn<T>(&self, input: impl FnOnce(&mut Inner<S>, Now) -> T) -> Option<T> {
        let mut inner = self.inner.lock();
        (!inner.has_ended).then(|| self.turn_with(&mut inner, input))
    }

    /// Processes the append outcomes first, then the input, then the effects.
    fn turn_with<T>(&self, inner: &mut Inner<S>, input: impl FnOnce(&mut Inner<S>, Now) -> T) -> T {
        let now = self.now();
        for outcome in self.mailbox.take() {
            inner.apply(outcome);
        }
        self.follow_high_watermark(inner, now);
        // `max.message.bytes` of the topic can change at any time.
        inner.coordinator.configure(|state| state.limit_batches(self.log.config().batch_bytes_max as usize));
        inner.leases.revoke(&mut inner.coordinator);
        let output = input(inner, now);
        inner.leases.settle(&mut inner.coordinator, None);
        self.carry_out(inner, now);
        output
    }

    /// Releases the replies whose records are committed.
    /// Fails the others after the commit timeout, so that their clients retry.
    fn follow_high_watermark(&self, inner: &mut Inner<S>, now: Now) {
        let end_offset = self.log.acknowledged_end();
        let high_watermark = self.log.high_watermark();
        inner.coordinator.high_watermark(high_watermark);
        inner.replication.take_if(|awaited| awaited.end_offset <= high_watermark);
        if inner.replication.take_if(|awaited| awaited.until_ms <= now.uptime_ms).is_some() {
            inner.coordinator.commit_timed_out(ErrorCode::CoordinatorNotAvailable);
        }
        if high_watermark < end_offset {
            let until_ms = now.uptime_ms + inner.coordinator.state().commit_timeout_ms();
            inner.replication.get_or_insert(AwaitedCommit { end_offset, until_ms });
        }
    }

    fn carry_out(&self, inner: &mut Inner<S>, now: Now) {
        let appends = self.take_effects(inner, now);
        if let Some(&(first, _)) = appends.first()
            && let Err(error) = self.append(inner, now, &appends)
        {
            inner.coordinator.append_failed(first, error);
            return self.carry_out(inner, now);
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

    /// Executes all effects except the appends. Returns the correlation id and the records of each append.
    fn take_effects(&self, inner: &mut Inner<S>, now: Now) -> Vec<(u64, Vec<S::Record>)> {
        let sender = Sender { partition: self.log.id().partition, leader_epoch: inner.partition_log.leader_epoch };
        let mut appends = Vec::new();
        while let Some(effect) = inner.coordinator.next_effect() {
            match effect {
                Effect::Append { records, correlation } => appends.push((correlation, records)),
                Effect::Reply { token, reply } => inner.respond(token, reply),
                Effect::Send(message) => self.shared.messages.push((sender, message)),
                Effect::SetTimer { at_ms } => inner.timer_at_ms = Some(at_ms),
                Effect::CancelTimer => inner.timer_at_ms = None,
                Effect::Reload => inner.load_later(now),
            }
        }
        appends
    }

    /// Appends the records of several decisions at once, so that they share a flush.
    fn append(&self, inner: &Inner<S>, now: Now, appends: &[(u64, Vec<S::Record>)]) -> Result<(), ErrorCode> {
        let mut batches = Vec::new();
        for (_, records) in appends {
            batches.extend(self.encode(inner.coordinator.state(), records, now)?);
        }
        let appended = self.write(joined(batches), inner.partition_log.leader_epoch, now)?;
        self.await_flush(&appended, appends.iter().map(|(correlation, _)| *correlation).collect());
        Ok(())
    }

    fn encode(&self, state: &S, records: &[S::Record], now: Now) -> Result<Vec<Bytes>, ErrorCode> {
        state.to_batches(records, now.wall_ms).map_err(|error| {
            tracing::error!(partition = %self.log.id(), %error, "cannot encode coordinator records");
            ErrorCode::UnknownServerError
        })
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "requests and outcomes have passed the hold, and a timer has no cause elsewhere"
    )]
    fn write(&self, batches: Bytes, leader_epoch: i32, now: Now) -> Result<AppendResult, ErrorCode> {
        let info = AppendInfo { leader_epoch, now_ms: now.wall_ms, origin: Origin::Coordinator };
        self.log.append(batches, info).map_err(|error| match error {
            // At each election, the log changes its epoch before the coordinator does.
            AppendError::Leadership(_) => ErrorCode::NotCoordinator,
            error => {
                tracing::warn!(partition = %self.log.id(), %error, "cannot append coordinator records");
                error.code()
            }
        })
    }

    /// Records count as appended only when they are durable.
    /// After a disk error, later records can get the same offsets.
    fn await_flush(&self, appended: &AppendResult, correlations: Vec<u64>) {
        let mailbox = self.mailbox.clone();
        let last_offset = appended.last_offset;
        appended.pending.when_acknowledged(Box::new(move |result| {
            let last_offset = result.map(|()| last_offset).map_err(|error| error.code());
            mailbox.push(AppendOutcome { correlations, last_offset });
        }));
    }

    fn now(&self) -> Now {
        Now { wall_ms: self.shared.clock.now_ms(), uptime_ms: self.shared.clock.uptime_ms() }
    }
}

impl<S: CoordinatorState> Drop for Partition<S> {
    fn drop(&mut self) {
        self.mailbox.wake();
    }
}

impl<S: CoordinatorState> Inner<S> {
    fn new(coordinator: Runtime<S>, leases: Leases, partition_log: PartitionLog) -> Self {
        Inner {
            coordinator,
            leases,
            waiting: HashMap::default(),
            last_token: 0,
            partition_log,
            timer_at_ms: None,
            replication: None,
            load_at_ms: Some(i64::MIN),
            asleep_until_ms: i64::MIN,
            failures: 0,
            has_ended: false,
            announcements: Vec::new(),
        }
    }

    fn refusal(&self, request: &S::Request) -> Option<ErrorCode> {
        if self.has_ended {
            return Some(ErrorCode::NotCoordinator);
        }
        let cannot_commit = !self.partition_log.has_enough_in_sync && S::needs_replicas(request);
        cannot_commit.then_some(ErrorCode::CoordinatorNotAvailable)
    }

    fn request(&mut self, now: Now, request: S::Request) -> Token {
        self.last_token += 1;
        let token = Token(self.last_token);
        self.coordinator.request(now, token, request);
        token
    }

    fn announce(&mut self, now: Now, request: S::Request) {
        self.leases.grant_own(&mut self.coordinator);
        let token = self.request(now, request.clone());
        self.announcements.push((token, request));
    }

    fn apply(&mut self, AppendOutcome { correlations, last_offset }: AppendOutcome) {
        match last_offset {
            Ok(last_offset) => {
                self.failures = 0;
                for correlation in correlations {
                    self.coordinator.appended(correlation, last_offset);
                }
            }
            Err(error) => self.coordinator.append_failed(correlations[0], error),
        }
    }

    /// Sends a reply. The connection of the client may be closed already.
    fn respond(&mut self, token: Token, reply: S::Reply) {
        if let Some(sender) = self.waiting.remove(&token) {
            let _ = sender.send(reply);
        } else if !S::must_repeat(&reply) {
            self.announcements.retain(|(attempt, _)| *attempt != token);
        }
    }

    /// Schedules a load after a growing delay, so that a failing disk is not read for every request.
    fn load_later(&mut self, now: Now) {
        let pause_ms = PAUSE_MS_MIN.checked_shl(self.failures.min(16)).unwrap_or(PAUSE_MS_MAX);
        self.failures = self.failures.saturating_add(1);
        self.load_at_ms = Some(now.uptime_ms + pause_ms.min(PAUSE_MS_MAX));
    }

    fn sleep(&mut self, uptime_ms: i64) -> Step {
        let load_at_ms = self.load_at_ms.map(|at_ms| at_ms.max(uptime_ms + RECHECK_MS));
        let until_ms = [self.timer_at_ms, load_at_ms, self.replication.map(|awaited| awaited.until_ms)]
            .into_iter()
            .flatten()
            .min();
        self.asleep_until_ms = until_ms.unwrap_or(i64::MAX);
        Step::Sleep(until_ms.map(|until_ms| millis(until_ms.saturating_sub(uptime_ms))))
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
    for batch in batches.iter() {
        all.extend_from_slice(batch);
    }
    all.freeze()
}
