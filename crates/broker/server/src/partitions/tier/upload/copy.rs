//! The leader's uploads for a backed-up partition. [`::tier::copy`] has the rules.

use std::sync::Arc;
use std::time::Duration;

use ::tier::copy::{self, Findings, Sizes, Step};
use ::tier::retention::Extent;
use ::tier::{ManifestName, ObjectBuilder, manifests};
use protocol::messages::{TierManifest, TierObject, TierPointer};
use storage::files::producer_snapshot;
use storage::{CleanerPause, Export, ExportError, Log};
use tokio::time::timeout;

use super::copier::Copier;
use super::leader::{Leader, on_disk};
use crate::partitions::Partition;
use crate::partitions::tier::TierError;

/// A full copy checks this often whether the running cleaning has ended.
const CLEANER_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// What the loops of a leader share about its copy.
#[derive(Default)]
pub(super) struct CopyState {
    pub(super) found: Findings,
    /// The size of the log below the last full copy's end. A further copy of the same batches would change nothing.
    copied_bytes: Option<u64>,
}

/// The start of a full copy.
pub(super) struct PausedCleaner {
    _pause: CleanerPause,
    log: Arc<Log>,
    /// The log's end when the cleaner paused. The last stable offset would be too early, because the cut of a point
    /// there can abort a transaction whose records have displaced others.
    end: i64,
}

impl PausedCleaner {
    fn compacted_end(&self) -> i64 {
        // A full disk can have removed appends since then.
        self.end.min(self.log.log_end_offset())
    }

    /// Whether the full copy would lack records of the newest point.
    fn awaits_point(&self, leader: &Leader) -> bool {
        let Some(kept) = leader.offsets_in_point() else { return false };
        kept.end < self.compacted_end() || kept.start < self.log.local_log_start_offset()
    }
}

impl Leader {
    fn next_copy_step(&self, pointer: &TierPointer, log: &Log) -> Option<Step> {
        let segment_end = self.progress.lock().waiting.range(pointer.end + 1..).next().map(|(end, _)| *end);
        let found = self.copy.lock().found;
        copy::next(self.term.generation, pointer, self.offsets(log), found, segment_end)
    }

    /// Returns whether no tail backup can continue the copy before the next upload.
    pub(super) fn awaits_copy(&self) -> bool {
        let pointer = self.pointer().unwrap_or_default();
        copy::is_first_copy_unfinished(self.term.generation, &pointer)
            || self.copy.lock().found.open_gap(&pointer).is_some()
    }

    /// Asks for a full copy.
    pub(super) fn note_gap(&self, offset: i64) {
        let found = &mut self.copy.lock().found;
        found.gap = found.gap.max(Some(offset));
        self.has_work.notify_one();
    }

    /// Lets the copy follow retention and DeleteRecords, as far as the newest point has done so.
    pub(super) async fn follow_log_start(&self, log: &Log) -> Result<(), TierError> {
        let start = log.local_log_start_offset();
        let has_copy = self.pointer().is_some_and(|pointer| !pointer.manifest.is_empty());
        self.start_copy_at(if has_copy { self.droppable_below(start) } else { start }).await
    }

    async fn start_copy_at(&self, start: i64) -> Result<(), TierError> {
        if self.pointer().is_some_and(|pointer| pointer.start >= start) {
            return Ok(());
        }
        self.raise_start(start).await
    }

    /// Notes whether compaction has outdated the copy.
    pub(super) async fn compare_copy(&self, pointer: &TierPointer, log: &Arc<Log>) -> Result<(), TierError> {
        let Some(copied) = self.compacted_bytes_below(log, pointer.end).await? else { return Ok(()) };
        let lag_ms = log.config().compaction.max_compaction_lag_ms;
        let sizes = Sizes { copied, total: log.size_bytes() };
        let is_stale = copy::is_stale(pointer, sizes, lag_ms, self.node.host.clock.now_ms());
        let mut state = self.copy.lock();
        state.found.stale_copy_ms = (is_stale && state.copied_bytes != Some(copied)).then_some(pointer.full_copy_ms);
        Ok(())
    }

    /// Reports a gap if a copy that ends with the `new` object would expose aborted records of the earlier objects.
    pub(super) async fn check_aborts(
        &self,
        log: &Log,
        manifest: &TierManifest,
        new: &TierObject,
    ) -> Result<(), TierError> {
        let Some(last) = manifest.objects.last() else { return Ok(()) };
        if last.end_offset != new.base_offset || !log.may_be_compacted() {
            return Ok(());
        }

        let gap = TierError::Gap(new.base_offset);
        let previous = match self.tier.index(&self.node, &self.folder, last).await {
            Err(TierError::Damaged { .. }) => return Err(gap),
            loaded => loaded?,
        };
        let spanning = Vec::from_iter(previous.aborted.iter().filter(|it| it.last_offset >= new.end_offset));
        if spanning.is_empty() {
            return Ok(());
        }

        let index = self.tier.index(&self.node, &self.folder, new).await?;
        let producers = producer_snapshot::decode(&index.producers).unwrap_or_default();
        let open_since = |id| producers.iter().find(|it| it.producer_id == id).map(|it| it.current_txn_first_offset);
        let remembers_all =
            spanning.iter().all(|it| copy::remembers_abort(it, &index.aborted, open_since(it.producer_id)));
        if remembers_all { Ok(()) } else { Err(gap) }
    }

    async fn compacted_bytes_below(&self, log: &Arc<Log>, end: i64) -> Result<Option<u64>, TierError> {
        let _permit = self.tier.leaders.surveys.acquire().await;
        let log = Arc::clone(log);
        on_disk(move || Ok(log.compacted_bytes_below(end)?)).await
    }
}

impl Copier<'_> {
    /// Returns `None` also while a full copy waits for a point. Erasures and sweeps can run meanwhile.
    pub(super) fn next_copy_step(&mut self, pointer: &TierPointer, log: Option<&Log>) -> Option<Step> {
        let leader = self.leader;
        let step = log.and_then(|log| leader.next_copy_step(pointer, log));
        if step != Some(Step::FullCopy) {
            self.paused_cleaner = None;
        }
        if self.paused_cleaner.as_ref().is_some_and(|it| it.awaits_point(leader)) {
            return None;
        }
        step
    }

    pub(super) async fn copy(&mut self, pointer: &TierPointer, led: &Partition, step: Step) -> Result<(), TierError> {
        let result = match step {
            Step::Begin(first_copy_end) => {
                let full_copy_ms = self.leader.node.host.clock.now_ms();
                let manifest = TierManifest { first_copy_end, full_copy_ms, ..self.manifest(pointer).await? };
                self.commit(pointer, self.next_name(pointer), manifest).await
            }
            Step::Append(limit) => self.append(pointer, led, limit).await,
            Step::FullCopy => self.copy_fully(pointer, &led.log).await,
        };

        let Err(TierError::Gap(offset)) = result else { return result };
        self.leader.note_gap(offset);
        self.schedule.note_failure();
        Ok(())
    }

    async fn append(&mut self, pointer: &TierPointer, led: &Partition, limit: i64) -> Result<(), TierError> {
        let end_offset = object_ends(&led.log, pointer.end, limit).await?[0];
        // The log applies retention itself, so the object needs no substitute for missing timestamps.
        self.upload(pointer, led, Extent { end_offset, max_timestamp: -1, ..Extent::default() }, None).await
    }

    async fn copy_fully(&mut self, pointer: &TierPointer, log: &Arc<Log>) -> Result<(), TierError> {
        let leader = self.leader;
        let paused = match self.paused_cleaner.take().filter(|it| Arc::ptr_eq(&it.log, log)) {
            Some(paused) => paused,
            None => self.pause_cleaner(log).await?,
        };
        if paused.awaits_point(leader) {
            self.paused_cleaner = Some(paused);
            return Ok(());
        }

        let compacted_end = paused.compacted_end();
        let offsets = leader.offsets(log);
        let end = offsets.stable_end().filter(|end| *end > offsets.start).ok_or(ExportError::Changed)?;
        // The time also tells this copy from the previous one.
        let full_copy_ms = leader.node.host.clock.now_ms().max(pointer.full_copy_ms.saturating_add(1));
        leader.await_prerequisites().await?;
        let name = self.next_name(pointer);
        let stored = self.store_log(log, name, offsets.start, end).await?;
        let copied_bytes = leader.compacted_bytes_below(log, end).await?;
        drop(paused);

        // The manifest must not claim records below its first object.
        leader.start_copy_at(offsets.start).await?;
        leader.progress.lock().point.limits.compacted_end = compacted_end;
        self.commit(pointer, name, TierManifest { full_copy_ms, compacted_end, ..stored }).await?;
        leader.copy.lock().copied_bytes = copied_bytes;
        self.note_upload(end);
        tracing::info!(log = %log.id(), end, "a full copy has replaced the backup of a compacted partition");
        Ok(())
    }

    async fn pause_cleaner(&self, log: &Arc<Log>) -> Result<PausedCleaner, TierError> {
        let mut pause = log.pause_cleaner();
        loop {
            let is_in_effect;
            (is_in_effect, pause) = on_disk(move || Ok((pause.is_in_effect()?, pause))).await?;
            if is_in_effect {
                return Ok(PausedCleaner { _pause: pause, log: Arc::clone(log), end: log.log_end_offset() });
            }
            if timeout(CLEANER_CHECK_INTERVAL, self.new_erasure()).await.is_ok() {
                return Err(ExportError::Changed.into());
            }
        }
    }

    /// Stores an object for each segment with batches, and returns their manifest.
    async fn store_log(
        &self,
        log: &Arc<Log>,
        name: ManifestName,
        start: i64,
        end: i64,
    ) -> Result<TierManifest, TierError> {
        let export = |offsets| Export::new(log, offsets, self.leader.term.leader_epoch);

        let mut manifest = TierManifest::default();
        let mut from = start;
        for to in object_ends(log, start, end).await? {
            // Offsets without batches get no object. The next object covers them.
            let mut probe = export(from..to);
            if on_disk(move || probe.read()).await?.is_some() {
                let (object, epochs) =
                    self.store_object(export(from..to), None, ObjectBuilder::new(name.object(from))).await?;
                from = object.end_offset;
                manifests::append(&mut manifest, object, epochs);
            }
        }

        // A replica that loads the copy must reach its end.
        if from < end {
            let last = manifests::end_of_gap(&manifests::pointer_to(&manifest, name, start), end);
            let (object, epochs) =
                self.store_object(export(end..end), Some(last), ObjectBuilder::new(name.object(from))).await?;
            manifests::append(&mut manifest, object, epochs);
        }
        Ok(manifest)
    }
}

/// Returns the ends of the closed segments between two offsets, and then `end`.
async fn object_ends(log: &Arc<Log>, start: i64, end: i64) -> Result<Vec<i64>, TierError> {
    let log = Arc::clone(log);
    let mut closed = on_disk(move || Ok(log.parts_from(start)?)).await?;
    closed.pop();
    Ok(closed.iter().map(|part| part.end_offset).filter(|it| (start + 1..end).contains(it)).chain([end]).collect())
}
