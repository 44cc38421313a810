//! Moves replicas between log directories while they are written to (KIP-113, KIP-858).
//!
//! A thread copies the records below the high watermark, about 1 MiB at a time. When the copy has nearly caught up, the
//! thread blocks appends to the original, copies the rest, marks the copy as finished, and reports the new directory to
//! the controller. This commits the move: the publisher then replaces the original with the copy, at once or after a
//! crash. A truncation of the original also reaches the copy.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use host::threads::{self, Condvar, JoinHandle, Mutex, channel, uptime};
use protocol::messages::AssignReplicasToDirsRequest;
use protocol::{ErrorCode, Struct, TopicPartition, Uuid};
use quorum::QuorumError;
use storage::{AppendError, Log, StorageError, Throttle, TopicIdPartition};
use thiserror::Error;
use tokio::runtime::Handle;

use crate::log_dirs::directories::{Directories, OpenDirectory};
use crate::log_dirs::replica_log::ReplicaLog;
use crate::node::{ChangeError, Node, Retry};

/// Appends to the original are blocked once fewer bytes than this remain to be copied.
/// Appends in the meantime can add some.
const FINAL_COPY_BYTES_MAX: usize = 128 * 1024;
/// The delay before a failed step is retried, for example on a full disk.
const RETRY: Retry = Retry::after(Duration::from_secs(1));

/// A requested move of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Move {
    partition: TopicPartition,
    topic_id: Uuid,
    /// The id of the target log directory. None if the move was cancelled.
    to: Option<Uuid>,
}

/// The requested moves.
#[derive(Default)]
pub(crate) struct Moves {
    state: Mutex<State>,
    changed: Condvar,
    copy_rate: Mutex<CopyRate>,
}

/// Limits the rate of all copies together.
#[derive(Default)]
struct CopyRate {
    bytes_per_second_max: Option<i64>,
    throttle: Throttle,
}

impl CopyRate {
    /// Returns how long to wait after copying this many bytes. A change of the limit resets the wait.
    fn note(&mut self, now: Duration, copied: usize, bytes_per_second_max: Option<i64>) -> Duration {
        if self.bytes_per_second_max != bytes_per_second_max {
            *self = CopyRate { bytes_per_second_max, throttle: Throttle::default() };
        }
        let Some(bytes_per_second) = bytes_per_second_max else { return Duration::ZERO };
        self.throttle.note(now, copied, bytes_per_second as f64)
    }
}

#[derive(Default)]
struct State {
    /// In the order in which they are processed.
    waiting: VecDeque<Move>,
    /// Partitions that a thread is working on.
    busy: Vec<TopicPartition>,
    is_stopping: bool,
}

impl State {
    /// Returns the first move whose partition no thread is working on. If `may_copy` is false, returns only cancelled
    /// moves: those copy nothing.
    fn take(&mut self, may_copy: bool) -> Option<Move> {
        let State { waiting, busy, .. } = self;
        let is_next = |next: &Move| !busy.contains(&next.partition) && (may_copy || next.to.is_none());
        let next = waiting.remove(waiting.iter().position(is_next)?)?;
        busy.push(next.partition.clone());
        Some(next)
    }
}

impl Moves {
    fn set(&self, requested: Move) {
        let mut state = self.state.lock();
        state.waiting.retain(|known| known.partition != requested.partition);
        state.waiting.push_back(requested);
        drop(state);
        self.changed.notify_all();
    }

    /// Waits for the next move. None when the broker stops. `throttle_wait` returns how long copying is throttled; this
    /// can change while waiting.
    fn next(&self, throttle_wait: impl Fn() -> Duration) -> Option<Move> {
        let mut state = self.state.lock();
        while !state.is_stopping {
            let wait = throttle_wait();
            if let Some(next) = state.take(wait.is_zero()) {
                return Some(next);
            }
            if wait.is_zero() || state.waiting.is_empty() {
                self.changed.wait(&mut state);
            } else {
                self.changed.wait_for(&mut state, wait.min(RETRY.pause()));
            }
        }
        None
    }

    /// Puts a move at the end of the queue, unless a newer move of the same partition is queued.
    fn requeue(&self, current: Move) {
        let mut state = self.state.lock();
        state.busy.retain(|busy| *busy != current.partition);
        if state.waiting.iter().all(|known| known.partition != current.partition) {
            state.waiting.push_back(current);
        }
        drop(state);
        self.changed.notify_all();
    }

    fn finish(&self, current: &Move) {
        self.state.lock().busy.retain(|busy| *busy != current.partition);
        self.changed.notify_all();
    }

    /// Waits for this time, or until the broker stops.
    fn pause(&self, time: Duration) {
        let end = uptime() + time;
        let mut state = self.state.lock();
        while !state.is_stopping && !self.changed.wait_until(&mut state, end).timed_out() {}
    }

    /// Stops the threads. Unfinished moves resume at the next start.
    pub(crate) fn stop(&self) {
        self.state.lock().is_stopping = true;
        self.changed.notify_all();
    }
}

/// Starts the move of a replica to another log directory, or cancels a move if the replica is already there. The copy
/// exists when this returns. Blocks on the disk.
pub(crate) fn begin(
    moves: &Moves,
    directories: &Directories,
    original: &ReplicaLog,
    to: &OpenDirectory,
) -> Result<(), ErrorCode> {
    let id = original.log.id();
    let name = id.topic_partition();
    let stays = original.directory == to.id;
    if !stays && to.dir.future_log(&name).is_none() {
        start_copy(&original.log, to).map_err(|error| {
            tracing::warn!(partition = %name, %error, "cannot start moving the replica to another log directory");
            error.code()
        })?;
    }

    let is_moving = stays && directories.online().any(|other| other.dir.future_log(&name).is_some());
    if !stays || is_moving {
        moves.set(Move { partition: name, topic_id: id.topic_id, to: (!stays).then_some(to.id) });
    }
    Ok(())
}

fn start_copy(original: &Log, to: &OpenDirectory) -> Result<Arc<Log>, StorageError> {
    to.dir.create_future_log(original.id(), (*original.config()).clone(), original.local_log_start_offset())
}

/// The reason why a replica cannot move.
#[derive(Debug, Error)]
enum MoveError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error("the controller rejected the new log directory: {0}")]
    Refused(&'static str),
    #[error(transparent)]
    Change(#[from] ChangeError),
}

impl MoveError {
    /// Whether to retry the move.
    fn is_retriable(&self) -> bool {
        match self {
            MoveError::Storage(error) | MoveError::Append(AppendError::Storage(error)) => {
                error.is_disk_full()
                    || matches!(error, StorageError::Failing(_) | StorageError::Truncating | StorageError::Closed)
            }
            MoveError::Change(_) => true,
            MoveError::Append(_) | MoveError::Refused(_) => false,
        }
    }

    /// Whether it is unknown if the controller committed the new directory.
    fn is_undecided(&self) -> bool {
        matches!(
            self,
            MoveError::Change(
                ChangeError::Stopping | ChangeError::Quorum(QuorumError::Failed(_) | QuorumError::Stopped)
            )
        )
    }
}

/// The state of a thread that moves replicas.
#[derive(Clone)]
pub(crate) struct Mover {
    node: Arc<Node>,
    directories: Arc<Directories>,
    moves: Arc<Moves>,
    runtime: Handle,
}

impl Mover {
    /// Starts `num.replica.alter.log.dirs.threads` threads. Must be called within a tokio runtime.
    pub(crate) fn start(
        node: &Arc<Node>,
        directories: &Arc<Directories>,
        moves: &Arc<Moves>,
    ) -> std::io::Result<Vec<JoinHandle<()>>> {
        let mover = Mover {
            node: Arc::clone(node),
            directories: Arc::clone(directories),
            moves: Arc::clone(moves),
            runtime: Handle::current(),
        };

        mover.resume();

        let threads = node.config().logs.moving_threads.unwrap_or(directories.all().len());
        let spawn = |number: usize| {
            let mover = mover.clone();
            threads::spawn(&format!("yeoul-mover-{number}"), move || mover.run())
        };
        (0..threads.max(1)).map(spawn).collect()
    }

    /// Processes moves until the broker stops.
    fn run(self) {
        let moves = &self.moves;
        while let Some(current) = moves.next(|| self.throttle_wait(0)) {
            match self.advance(&current) {
                Ok(None) => moves.finish(&current),
                Ok(Some(copied)) => {
                    self.throttle_wait(copied);
                    moves.requeue(current);
                }
                Err(error) if error.is_retriable() => {
                    tracing::debug!(partition = %current.partition, %error, "a move between log directories is delayed; retrying");
                    // In the queue, the move would make each other thread pause too.
                    moves.pause(RETRY.pause());
                    moves.requeue(current);
                }
                Err(error) => {
                    tracing::error!(partition = %current.partition, %error, "cancelled moving the replica to another log directory");
                    moves.requeue(Move { to: None, ..current });
                }
            }
        }
    }

    /// Resumes the moves that were unfinished at the last shutdown.
    fn resume(&self) {
        for opened in self.directories.online() {
            for copy in opened.dir.future_logs() {
                let partition = copy.id().topic_partition();
                let topic_id = copy.id().topic_id;
                self.moves.set(Move { partition, topic_id, to: Some(opened.id) });
            }
        }
    }

    /// Returns how long copying must pause after this many more bytes
    /// (`replica.alter.log.dirs.io.max.bytes.per.second`).
    fn throttle_wait(&self, copied: usize) -> Duration {
        let rate = self.node.config().logs.moving_bytes_per_second_max;
        self.moves.copy_rate.lock().note(self.node.host.clock.monotonic(), copied, rate)
    }

    /// Performs the next step of a move. Returns the number of copied bytes, or none if the move is finished.
    fn advance(&self, current: &Move) -> Result<Option<usize>, MoveError> {
        let Move { partition: name, topic_id, to } = current;
        // The previous move is committed, but the publisher waits for a leader or for space. It still needs that copy.
        if let Some(original) = ReplicaLog::find(&self.node, &self.directories, name)
            && self.awaits_publisher(&original)
        {
            self.renew_assignment(&original)?;
            return Err(StorageError::Closed.into());
        }

        self.delete_copies(name, *to)?;
        // Search first, so that the metadata is new enough to explain a missing original.
        let original =
            ReplicaLog::find(&self.node, &self.directories, name).filter(|found| found.log.id().topic_id == *topic_id);

        let directories = &self.directories;
        let to = to.and_then(|id| directories.online().find(|opened| opened.id == id));
        let to = match to {
            Some(to) if self.is_replica(current) => to,
            _ => {
                self.delete_copies(name, None)?;
                return Ok(None);
            }
        };

        let Some(original) = original else {
            // The publisher will create the log, unless it is in an offline directory.
            // Then the next start resumes the move.
            let is_expected = directories.online().count() == directories.all().len();
            return if is_expected { Err(StorageError::Closed.into()) } else { Ok(None) };
        };
        if original.directory == to.id {
            return Ok(None);
        }

        let copy = self.copy_of(&original.log, to)?;
        // A crash can have interrupted the switch, and the original accepts appends again.
        to.dir.mark_future_log(&copy, false)?;
        match original.log.copy_to(&copy)? {
            copied @ FINAL_COPY_BYTES_MAX.. => Ok(Some(copied)),
            // A further step deletes the copy if the replica leaves this broker before the publisher uses it.
            _ => self.switch(&original.log, &copy, to).map(|()| Some(0)),
        }
    }

    /// Whether the committed metadata assigns the partition to this broker.
    fn is_replica(&self, Move { partition, topic_id, .. }: &Move) -> bool {
        let committed = self.node.quorum.image();
        let known = committed.image.topics.by_id(*topic_id).and_then(|topic| topic.partition(partition.partition));
        known.is_some_and(|known| known.replicas.contains(&self.node.id))
    }

    /// Whether the publisher may replace the original with a copy. After a restart, only the metadata shows this.
    fn awaits_publisher(&self, original: &ReplicaLog) -> bool {
        let name = original.log.id().topic_partition();
        let mut others = self.directories.online().filter(|opened| opened.id != original.directory);
        original.log.is_frozen()
            || others.any(|opened| opened.id == original.assigned && opened.dir.future_log(&name).is_some())
    }

    /// Commits a move again if a late report of the original's directory has undone it. The original would stay frozen.
    fn renew_assignment(&self, original: &ReplicaLog) -> Result<(), MoveError> {
        let ReplicaLog { log, directory, assigned } = original;
        let is_complete = |copy: Arc<Log>| copy.log_end_offset() >= log.log_end_offset();
        let has_copy = |to: &&OpenDirectory| to.dir.future_log(&log.id().topic_partition()).is_some_and(is_complete);
        if assigned != directory {
            return Ok(());
        }
        match self.directories.online().find(has_copy) {
            Some(to) => self.assign(log, to),
            None => Ok(()),
        }
    }

    /// Returns the copy. Starts a new copy if the old one ends before the original's first record.
    fn copy_of(&self, original: &Log, to: &OpenDirectory) -> Result<Arc<Log>, StorageError> {
        let name = original.id().topic_partition();
        let known = to.dir.future_log(&name);
        let fits = |copy: &Arc<Log>| copy.log_end_offset() >= original.local_log_start_offset();
        match known.filter(fits) {
            Some(copy) => Ok(copy),
            None => {
                to.dir.delete_future_log(&name)?;
                start_copy(original, to)
            }
        }
    }

    /// Blocks appends to the original, copies the rest, and reports the new directory to the controller.
    fn switch(&self, original: &Arc<Log>, copy: &Arc<Log>, to: &OpenDirectory) -> Result<(), MoveError> {
        // The log stays frozen until a controller responds, so do not start while none does.
        if !self.node.is_active_controller() {
            self.wait_for(|node| async move { node.catch_up().await })??;
        }

        let frozen = original.freeze();
        let complete = || {
            frozen.wait()?;
            if original.fenced_epoch().is_some_and(|fenced| original.role_epoch() == Some(fenced)) {
                // The copy would accept appends in this epoch.
                return Err(StorageError::Closed.into());
            }
            // The report commits the move. So the copy must be complete and on disk before it.
            while original.copy_to(copy)? > 0 {}
            copy.advance_log_start(original.local_log_start_offset())?;
            to.dir.checkpoint()?;
            to.dir.mark_future_log(copy, true)?;
            self.assign(original, to)
        };

        let switched = complete();
        // If the outcome is unknown, the copy can still replace the original, and would lack later appends.
        if switched.as_ref().is_err_and(|error| !error.is_undecided()) {
            // After a failure, the next step of the move removes the mark or the copy.
            let _ = to.dir.mark_future_log(copy, false);
            original.thaw();
        }
        switched
    }

    /// Repeats the report until its outcome is known.
    /// Thawing the original before that could lose records, if the report succeeds later.
    fn assign(&self, original: &Log, to: &OpenDirectory) -> Result<(), MoveError> {
        let mut is_unknown = false;
        let mut retry = RETRY;
        loop {
            let request = assignment(&self.node, original.id(), to.id);
            match self.wait_for(|node| report(node, request))? {
                Err(error) if error.is_undecided() => return Err(error),
                Err(error @ MoveError::Change(ChangeError::Quorum(QuorumError::DiskFull(_)))) if !is_unknown => {
                    return Err(error);
                }
                Err(MoveError::Change(error)) if retry.should_warn() => {
                    tracing::warn!(partition = %original.id(), %error, "cannot finish moving the replica; retrying")
                }
                Err(MoveError::Change(_)) => {}
                outcome => return outcome,
            }

            is_unknown = true;
            self.moves.pause(retry.pause());
            if self.moves.state.lock().is_stopping {
                return Err(ChangeError::Stopping.into());
            }
        }
    }

    /// Runs a task and blocks this thread until it ends.
    fn wait_for<F>(&self, task: impl FnOnce(Arc<Node>) -> F) -> Result<F::Output, ChangeError>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = task(Arc::clone(&self.node));
        let (sender, output) = channel();
        self.runtime.spawn(async move { drop(sender.send(task.await)) });
        output.recv().map_err(|_| ChangeError::Stopping)
    }

    /// Deletes the copies of a partition in all directories except one.
    /// Returns only the errors that a retry can overcome.
    fn delete_copies(&self, partition: &TopicPartition, except: Option<Uuid>) -> Result<(), MoveError> {
        for opened in self.directories.online().filter(|opened| Some(opened.id) != except) {
            match opened.dir.delete_future_log(partition).map_err(MoveError::from) {
                Err(error) if error.is_retriable() => return Err(error),
                Err(error) => tracing::warn!(%partition, %error, "cannot delete the copy of a cancelled move"),
                Ok(_) => {}
            }
        }
        Ok(())
    }
}

fn assignment(node: &Node, id: &TopicIdPartition, directory: Uuid) -> AssignReplicasToDirsRequest {
    let assignment = controller::Assignment { topic_id: id.topic_id, partition: id.partition, directory };
    controller::assignment_request(node.id, node.epoch(), vec![assignment])
}

/// Reports the new directory, and waits until the publisher has replaced the original with the copy.
async fn report(node: Arc<Node>, request: AssignReplicasToDirsRequest) -> Result<(), MoveError> {
    let response = if node.is_active_controller() {
        node.change(|context, _| controller::assign_replicas_to_dirs(context, &request)).await?
    } else {
        let response = node.ask_controller(&request).await?;
        node.catch_up().await?;
        response
    };

    let mut codes = Vec::new();
    response.visit_errors(&mut |code| codes.push(ErrorCode::from(code)));
    match codes.into_iter().find(|code| *code != ErrorCode::None) {
        None => Ok(()),
        // The replica is gone, or the metadata has no directories. Then no earlier report has moved it either.
        Some(
            error @ (ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnsupportedVersion),
        ) => Err(MoveError::Refused(error.name())),
        Some(error) => Err(ChangeError::Rejected(error).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn moving(partition: i32, to: u8) -> Move {
        let partition = TopicPartition { topic: "t".into(), partition };
        Move { partition, topic_id: Uuid([7; 16]), to: Some(Uuid([to; 16])) }
    }

    #[test]
    fn one_thread_at_a_time_moves_a_partition_and_the_last_request_wins() {
        let moves = Moves::default();
        for (partition, to) in [(0, 1), (1, 1), (0, 2)] {
            moves.set(moving(partition, to));
        }
        let next = || moves.next(|| Duration::ZERO);
        assert_eq!((next(), next()), (Some(moving(1, 1)), Some(moving(0, 2))));
        moves.set(moving(0, 3));
        assert_eq!(moves.state.lock().take(true), None);
        moves.requeue(moving(1, 1));
        moves.requeue(moving(0, 2));
        assert_eq!((next(), next()), (Some(moving(0, 3)), Some(moving(1, 1))));
        moves.finish(&moving(0, 3));
        moves.finish(&moving(1, 1));
        assert_eq!(moves.state.lock().take(true), None);
    }

    #[test]
    fn a_cancelled_move_is_not_throttled() {
        let moves = Moves::default();
        moves.set(moving(0, 1));
        moves.set(moving(1, 1));
        assert_eq!(moves.state.lock().take(false), None);
        let stays = Move { to: None, ..moving(1, 1) };
        moves.set(stays.clone());
        assert_eq!(moves.next(|| Duration::MAX), Some(stays.clone()));
        moves.finish(&stays);
        assert_eq!(moves.next(|| Duration::ZERO), Some(moving(0, 1)));
    }

    #[test]
    fn a_new_rate_limit_resets_the_wait() {
        let mut copy_rate = CopyRate::default();
        let second = Duration::from_secs(1);
        let now = 100 * second;
        assert_eq!(copy_rate.note(now, 1_000, None), Duration::ZERO);
        assert_eq!(copy_rate.note(now, 1_000, Some(1)), 999 * second);
        assert_eq!(copy_rate.note(now + second, 0, Some(1)), 998 * second);
        assert_eq!(copy_rate.note(now + second, 0, Some(1_000)), Duration::ZERO);
    }
}
