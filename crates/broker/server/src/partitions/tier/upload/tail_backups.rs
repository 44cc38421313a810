//! Copies a leader's committed records above the tier's end into [tail backups](::tier::tail_backups), for a restore.
//!
//! Unlike an upload, a tail backup waits neither for the quota, nor for another upload, nor for an open transaction.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ::tier::seal_tail_backup;
use ::tier::tail_backups::{self, Coverage, DeletionSchedule, TAIL_BACKUP_BYTES, TailBackupName};
use bytes::Bytes;
use host::threads::Mutex;
use protocol::messages::TierTailBackup;
use storage::{Export, ExportError, Log, RunBuffers};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::last_upload::Pass;
use super::leader::{Leader, Term, on_disk};
use crate::node::Retry;
use crate::partitions::Partition;
use crate::partitions::tier::{TierError, tier_epochs};

/// The tail backups that a broker has in memory at once.
const TAIL_BACKUPS_MAX: usize = 8;
/// A new leader checks this often whether it knows the high watermark.
const START_PAUSE: Duration = Duration::from_millis(500);
/// In a first backup, thousands of partitions wait for their first manifests. Each commit ends its partition's pause.
const MANIFEST_RETRY: Retry = Retry::exponential(START_PAUSE, Duration::from_secs(30));

/// How a round has ended.
enum Outcome {
    Complete,
    /// The records need the partition's first manifest.
    AwaitsManifest,
    /// The leader does not know all committed records yet, or waits for a full copy.
    Incomplete,
}

/// The partitions take turns after each tail backup, so that the oldest records go first.
pub(crate) struct Turns {
    pub(super) permits: Semaphore,
    /// Only the running rounds keep them, so an idle broker has none.
    buffers: Mutex<Weak<RunBuffers>>,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns { permits: Semaphore::new(TAIL_BACKUPS_MAX), buffers: Mutex::default() }
    }
}

impl Turns {
    fn share_buffers(&self) -> Arc<RunBuffers> {
        let mut shared = self.buffers.lock();
        let buffers = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&buffers);
        buffers
    }
}

struct TailBackupWriter<'a> {
    leader: &'a Leader,
    /// The offset after the last tail backup of this log. `None` until a listing has shown it.
    end: Option<i64>,
    /// The tail backups leave the records below this offset to the uploads.
    skipped_end: i64,
    deletions: DeletionSchedule,
}

/// Never returns. An idle partition sends no requests.
pub(super) async fn run(leader: &Leader) {
    let mut writer = TailBackupWriter { leader, end: None, skipped_end: 0, deletions: DeletionSchedule::default() };
    let mut failures = 0;
    let mut manifest_retry = MANIFEST_RETRY;
    let is_needed = Arc::clone(&leader.progress.lock().point.needs_tail_backup);
    let mut is_for_point = false;
    loop {
        let begin = Instant::now();
        let interval = Duration::from_millis(leader.node.config().tier.backup_interval_ms);
        let pass = leader.tier.last_upload.pass();
        let outcome = Box::pin(writer.round(pass)).await;
        let awaits_manifest = matches!(outcome, Ok(Outcome::AwaitsManifest));
        let pause = match outcome {
            Ok(outcome) => {
                failures = 0;
                match outcome {
                    Outcome::Complete => interval,
                    Outcome::AwaitsManifest => manifest_retry.pause(),
                    Outcome::Incomplete => START_PAUSE,
                }
            }
            Err(TierError::Gap(offset)) => {
                leader.note_gap(offset);
                START_PAUSE
            }
            Err(error) => {
                leader.count_failure(&mut failures, &error);
                leader.pause(failures)
            }
        };

        if awaits_manifest {
            manifest_retry.back_off();
        }

        // The next point asks after one interval. Without this slack, the timer would often store just before that.
        let slack = if is_for_point && pause == interval { interval / 10 } else { Duration::ZERO };
        is_for_point = tokio::select! {
            biased;
            () = is_needed.notified() => true,
            () = leader.has_manifest.notified(), if awaits_manifest => false,
            () = leader.tier.last_upload.pause_until(begin + pause.min(interval) + slack, pass) => false,
        };
    }
}

impl TailBackupWriter<'_> {
    async fn round(&mut self, pass: Pass) -> Result<Outcome, TierError> {
        let Some(partition) = self.leader.partition() else { return Ok(Outcome::Incomplete) };
        let log = &partition.log;
        let at_ms = self.leader.node.host.clock.uptime_ms();
        let committed = partition.log.high_watermark();
        let is_backup = self.leader.term.is_backup;
        let is_paused = !is_backup && self.leader.settings(&partition).tier.is_copy_disabled;

        if is_paused {
            self.end = None;
        } else if self.needs_manifest(log, committed) {
            self.leader.has_work.notify_one();
            return Ok(Outcome::AwaitsManifest);
        } else if is_backup && self.leader.awaits_copy() {
            self.leader.has_work.notify_one();
            return Ok(Outcome::Incomplete);
        } else {
            let stored_end = self.end.unwrap_or(0);
            let stored = self.store_below(log, committed).await;
            self.note_limits(&partition, stored_end);
            stored?;
        }

        if committed < self.leader.inherited_end(log) {
            return Ok(Outcome::Incomplete);
        }
        if !is_paused && self.skipped_end <= self.tier_end() {
            self.leader.progress.lock().coverage = Some((self.leader.term, Coverage { end_offset: committed, at_ms }));
        }

        // The rounds of a shutdown follow each other too fast for the schedule of the deletions.
        if pass == Pass::None {
            return self.delete_garbage().await.map(|()| Outcome::Complete);
        }
        if self.leader.tier.last_upload.has_closed(&partition) && committed < log.log_end_offset() {
            return Ok(Outcome::Incomplete);
        }
        if is_backup {
            self.leader.follow_log_start(log).await?;
        }

        self.leader.progress.lock().completed_pass = pass;
        Ok(Outcome::Complete)
    }

    /// Notes the records that the tail backups have skipped since they ended at `stored_end`.
    fn note_limits(&self, partition: &Partition, stored_end: i64) {
        let pointer = self.leader.pointer().unwrap_or_default();
        let start = partition.log_start_offset().max(pointer.start);
        let limits = &mut self.leader.progress.lock().point.limits;
        limits.lacks_history = self.skipped_end > pointer.end;
        if start > stored_end {
            limits.intact_start = start;
        }
    }

    /// Without a manifest, an erasure would accept any other store, which lacks these tail backups.
    fn needs_manifest(&self, log: &Log, committed: i64) -> bool {
        self.next_offset(log) < committed && self.leader.pointer().is_none_or(|it| it.manifest.is_empty())
    }

    async fn store_below(&mut self, log: &Arc<Log>, committed: i64) -> Result<(), TierError> {
        // A leader that has no records to copy inherits no tail backups and no history.
        self.end = self.end.or(Some(self.next_offset(log)).filter(|next| *next >= log.log_end_offset()));
        if self.next_offset(log) < committed {
            self.leader.await_prerequisites().await?;
        }

        let buffers = self.leader.tier.tail_backups.share_buffers();
        while self.next_offset(log) < committed {
            let _turn = self.leader.tier.tail_backups.permits.acquire().await;
            let from = self.next_offset(log);
            self.end = Some(match self.end {
                None => self.find_end(log, from).await?,
                Some(_) if from >= committed => from,
                Some(_) => self.store(log, from..committed, Arc::clone(&buffers)).await?,
            });
        }
        Ok(())
    }

    fn tier_end(&self) -> i64 {
        self.leader.pointer().map_or(0, |pointer| pointer.end)
    }

    fn next_offset(&self, log: &Log) -> i64 {
        self.end.unwrap_or(0).max(self.tier_end()).max(log.local_log_start_offset())
    }

    /// Continues the tail backups of former leaders.
    async fn find_end(&mut self, log: &Arc<Log>, from: i64) -> Result<i64, TierError> {
        let keys = list(self.leader).await?;
        for name in keys.iter().filter_map(|key| TailBackupName::parse(key)) {
            self.leader.backlog.lock().add(name.end_offset);
        }

        let log = Arc::clone(log);
        // The first copy of a backup has the history, so its tail backups skip nothing.
        let generation = if self.leader.term.is_backup { 0 } else { self.leader.term.generation };
        let (next, skipped_end) = on_disk(move || {
            let names = keys.iter().filter_map(|key| TailBackupName::parse(key));
            let names = Vec::from_iter(names.filter(|name| name.end_offset <= log.log_end_offset()));
            let mut closed = log.parts_from(from)?;
            closed.pop();
            closed.retain(|part| part.end_offset <= log.last_stable_offset());
            let history = from..closed.last().map_or(from, |last| last.end_offset);
            let bytes = closed.iter().map(|part| part.bytes).sum();
            let epochs = tier_epochs(&log.epochs());
            let next = tail_backups::continuation(&names, &epochs, generation, history.clone(), bytes);
            Ok((next, tail_backups::skipped_end(&names, &epochs, history, next)))
        })
        .await?;
        self.skipped_end = skipped_end;
        Ok(next)
    }

    /// Stores the first tail backup for these offsets, and returns its end.
    async fn store(&self, log: &Arc<Log>, offsets: Range<i64>, buffers: Arc<RunBuffers>) -> Result<i64, TierError> {
        let Leader { node, folder, term, .. } = self.leader;
        let store = node.tier_store()?;
        let _write = self.leader.begin_write();

        // The epochs come first. They must reach back to the start, and each later read proves the leadership.
        let epochs = tier_epochs(&log.epochs());
        let local_start = log.local_log_start_offset();
        let stored_start = self.leader.pointer().map_or(local_start, |pointer| pointer.start);
        let log_start_offset = if term.is_backup { stored_start.max(local_start) } else { stored_start };
        let time_ms = node.host.clock.now_ms();
        let tail_backup = TierTailBackup { log_start_offset, epochs, time_ms, ..Default::default() };

        let log = Arc::clone(log);
        let term = *term;
        let (name, sealed) = on_disk(move || fill(tail_backup, &log, offsets, term, buffers)).await?;
        store.put_parts(&name.key(folder), sealed).await?;
        self.leader.backlog.lock().add(name.end_offset);
        Ok(name.end_offset)
    }

    async fn delete_garbage(&mut self) -> Result<(), TierError> {
        let pointer = self.leader.pointer().unwrap_or_default();
        if let Some(offset) = self.deletions.due_below() {
            let _turn = self.leader.tier.tail_backups.permits.acquire().await;
            let mut keys = list(self.leader).await?;
            keys.retain(|key| tail_backups::is_garbage(key, offset));
            self.leader.node.tier_store()?.delete(&keys).await?;
        }
        self.deletions.note_round(&pointer, self.leader.trimmed_below.load(Ordering::Relaxed));
        Ok(())
    }
}

/// Returns the keys of a partition's tail backups, including unfinished ones.
pub(super) async fn list(leader: &Leader) -> Result<Vec<String>, TierError> {
    let listed = leader.node.tier_store()?.list(&tail_backups::prefix(&leader.folder)).await?;
    Ok(listed.into_iter().map(|file| file.key).collect())
}

/// Adds batches to a tail backup, and seals it. Blocks on disk I/O.
fn fill(
    tail_backup: TierTailBackup,
    log: &Arc<Log>,
    offsets: Range<i64>,
    Term { leader_epoch, is_backup, .. }: Term,
    buffers: Arc<RunBuffers>,
) -> Result<(TailBackupName, Vec<Bytes>), ExportError> {
    let mut export = Export::new(log, offsets.clone(), leader_epoch).with_buffers(buffers);
    if is_backup {
        export = export.continuing_backup(tail_backup.log_start_offset);
    }

    let mut runs = Vec::new();
    let mut bytes = 0;
    while bytes < TAIL_BACKUP_BYTES
        && let Some(run) = export.read()?
    {
        bytes += run.len();
        runs.push(run);
    }

    let last = runs.last().and_then(|run| protocol::records::Batches::new(run).map_while(Result::ok).last());
    let end_offset = last.ok_or(ExportError::Changed)?.0.next_offset();
    let last_epoch = tail_backups::epoch_before(&tail_backup.epochs, end_offset);
    let arrival = log.arrival(offsets.start..end_offset);
    let tail_backup = TierTailBackup { high_watermark: log.high_watermark(), ..tail_backup }.with_arrival(arrival);
    let name = TailBackupName { base_offset: offsets.start, end_offset, last_epoch, leader_epoch };
    Ok((name, seal_tail_backup(&tail_backup, runs)))
}
