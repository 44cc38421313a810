//! The leader's writes to the store, one operation at a time. Each stores its objects, then a manifest, and then
//! commits the pointer. Only a commit makes a file garbage, so a crash or a new leader can interrupt any step.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ::tier::adoption::{self, Overlap};
use ::tier::copy::Offsets;
use ::tier::gap::{self, Answer, Resolution};
use ::tier::manifests::{self, Listing};
use ::tier::operation::{self, Due, LeaderLog, Operation};
use ::tier::retention::Extent;
use ::tier::schedule::Schedule;
use ::tier::{ManifestName, ObjectBuilder, seal_twice};
use bytes::Bytes;
use protocol::messages::{TierAbort, TierEpoch, TierIndex, TierManifest, TierObject, TierPointer};
use storage::{AbortedTransaction, Export, ExportError, RepairResponse};
use store::StoreError;
use tokio::time::{sleep, timeout};

use super::copy::PausedCleaner;
use super::leader::{Leader, on_disk};
use super::rewrite::CleanTailBackups;
use crate::partitions::Partition;
use crate::partitions::scrub::peer_reads::{self, Wanted};
use crate::partitions::tier::start::save_replaced;
use crate::partitions::tier::{TierError, tier_epochs};

/// The upload loop of a leader.
pub(super) struct Copier<'a> {
    pub(super) leader: &'a Leader,
    pub(super) schedule: Schedule,
    pub(super) clean_tail_backups: CleanTailBackups,
    /// Why the last deletion has failed. Uploads continue, and a later sweep repeats it.
    pub(super) undeleted: Option<TierError>,
    /// The full copy that waits for a point.
    pub(super) paused_cleaner: Option<PausedCleaner>,
}

/// The source of the facts for [`operation::next`].
struct LedPartition<'a> {
    leader: &'a Leader,
    partition: Arc<Partition>,
}

impl LedPartition<'_> {
    /// Fails unless each transaction that begins below an offset has a committed marker.
    async fn check_markers_below(&self, offset: i64) -> Result<(), TierError> {
        let log = Arc::clone(&self.partition.log);
        let stable_end = match self.offsets().stable_end() {
            Some(end) => end,
            None => on_disk(move || Ok(log.replay_last_stable_offset()?)).await?,
        };

        if stable_end < offset {
            return Err(TierError::Busy(format!(
                "the upload waits until the followers have the marker of the transaction at offset {stable_end}. \
                 If this lasts, run `yeoul status`"
            )));
        }
        Ok(())
    }
}

impl LeaderLog for LedPartition<'_> {
    fn offsets(&self) -> Offsets {
        self.leader.offsets(&self.partition.log)
    }

    fn due_segment_above(&self, offset: i64) -> Option<Extent> {
        self.leader.progress.lock().waiting.range(offset + 1..).next().map(|(_, &(segment, _))| segment)
    }

    fn is_copy_disabled(&self) -> bool {
        self.leader.settings(&self.partition).tier.is_copy_disabled
    }
}

impl<'a> Copier<'a> {
    pub(super) fn new(leader: &'a Leader) -> Copier<'a> {
        Copier {
            leader,
            schedule: Schedule::default(),
            clean_tail_backups: CleanTailBackups::new(),
            undeleted: None,
            paused_cleaner: None,
        }
    }

    /// Never returns.
    pub(super) async fn run(mut self) {
        let leader = self.leader;
        let mut failures = 0;
        loop {
            match Box::pin(self.step()).await {
                Ok(true) => {}
                Ok(false) => {
                    failures = 0;
                    let undeleted = self.undeleted.as_ref().map(ToString::to_string);
                    leader.progress.lock().error = undeleted;
                    let _ = timeout(leader.pause(0), leader.has_work.notified()).await;
                }
                Err(error) => {
                    if !matches!(error, TierError::Busy(_) | TierError::LocalLog(_)) {
                        self.schedule.note_failure();
                    }

                    let error = leader.cause_of(error).await;
                    if leader.count_failure(&mut failures, &error) {
                        leader.progress.lock().error = Some(error.to_string());
                    }
                    sleep(leader.pause(failures)).await;
                }
            }
        }
    }

    /// Runs the next operation. Returns whether there was one.
    async fn step(&mut self) -> Result<bool, TierError> {
        let leader = self.leader;
        let Some((pointer, _)) = self.next_operation() else { return Ok(false) };

        // The tail backups wait for the first manifest, so it must not wait for other uploads.
        let turns = if pointer.manifest.is_empty() {
            &leader.tier.tail_backups.permits
        } else {
            &leader.tier.leaders.operations
        };
        // The wait can outdate the choice.
        let _permit = turns.acquire().await;
        let Some((pointer, operation)) = self.next_operation() else { return Ok(false) };

        match operation {
            Operation::Erase => self.erase().await,
            Operation::Sweep => {
                self.sweep().await?;
                self.erase_in_late_tail_backups().await;
            }
            Operation::Begin => self.commit(&pointer, self.next_name(&pointer), TierManifest::default()).await?,
            Operation::Trim(start) => self.trim(&pointer, start).await?,
            Operation::ResolveGap(led) => self.resolve_gap(&pointer, &led.partition).await?,
            Operation::Upload(led, segment) => {
                led.check_markers_below(segment.end_offset).await?;
                self.upload(&pointer, &led.partition, segment, None).await?;
            }
            Operation::Copy(led, step) => Box::pin(self.copy(&pointer, &led.partition, step)).await?,
        }
        Ok(true)
    }

    fn next_operation(&mut self) -> Option<(TierPointer, Operation<LedPartition<'a>>)> {
        let leader = self.leader;
        let pointer = leader.pointer()?;
        let uptime_ms = leader.node.host.clock.uptime_ms();
        let led = leader.partition().map(|partition| LedPartition { leader, partition });
        let delay_ms = led.as_ref().map_or(i64::MAX, |led| led.partition.log.config().file_delete_delay_ms);
        // The pointer of a backup waits for the points already. That of a tier is the log's start, and cannot wait.
        let start = if leader.term.is_backup { pointer.start } else { leader.droppable_below(pointer.start) };

        let due = Due {
            erasure: self.has_erasures(uptime_ms),
            sweep: self.schedule.is_sweep_due(uptime_ms),
            trim: self.schedule.due_trim(start, delay_ms, uptime_ms),
        };

        let operation = if leader.term.is_backup {
            operation::next(&pointer, due, None).or_else(|| {
                let step = self.next_copy_step(&pointer, led.as_ref().map(|led| &*led.partition.log))?;
                Some(Operation::Copy(led?, step))
            })?
        } else {
            operation::next(&pointer, due, led)?
        };
        if matches!(operation, Operation::Upload(..)) && leader.upload_awaits_point(&pointer) {
            return None;
        }
        Some((pointer, operation))
    }

    /// Returns `None` for a backup, whose log start says nothing about commits.
    fn local_start(&self) -> Option<i64> {
        if self.leader.term.is_backup {
            return None;
        }
        self.leader.partition().map(|led| led.log.local_log_start_offset())
    }

    /// Compares the folder with the pointer. Returns true if it has deleted all garbage. Otherwise it may have
    /// committed another pointer.
    pub(super) async fn sweep(&mut self) -> Result<bool, TierError> {
        let Leader { node, folder, .. } = self.leader;
        let local_start = self.local_start();
        let pointer = self.leader.pointer().ok_or(ExportError::Changed)?;
        let listed = node.tier_store()?.list(folder.as_str()).await?;
        let listing = Listing::new(folder, &pointer, listed.into_iter().map(|file| file.key));

        if adoption::is_needed(&listing, &pointer, local_start) && self.adopt(&pointer, &listing).await? {
            return Ok(false);
        }
        if listing.contradicts_pointer() {
            return Err(TierError::OtherStore(folder.key(&pointer.manifest)));
        }

        let manifest = self.manifest(&pointer).await?;
        self.undeleted = None;
        self.delete(listing.garbage(&manifest)).await;
        if listing.has_leftovers() {
            return self.commit(&pointer, self.next_name(&pointer), manifest).await.map(|()| false);
        }
        self.schedule.note_sweep(node.config().tier.task_interval_ms.cast_signed(), node.host.clock.uptime_ms());
        Ok(self.undeleted.is_none())
    }

    /// Commits the newest complete manifest, if it is newer than the pointer.
    async fn adopt(&self, pointer: &TierPointer, listing: &Listing<'_>) -> Result<bool, TierError> {
        let Leader { node, tier, folder, .. } = self.leader;
        if adoption::needs_ownership(pointer, self.local_start()) {
            node.tier_store()?.await_ownership().await?;
        }
        // A late write of this process can hide the heartbeat of a copy.
        let is_displaced = node.tier_store()?.is_displaced().await?;
        if is_displaced || node.published().image.tiers.is_barred() {
            return Err(StoreError::Barred.into());
        }

        for name in listing.newer_manifests() {
            if let Some(newer) = listing.adoption(&*tier.manifest(node, folder, &name.to_string()).await?, name) {
                assert!(newer.end >= pointer.end, "an adoption shortens the tier from {pointer:?} to {newer:?}");
                // Save before the commit, because the new pointer replaces these records.
                let is_saved = self.save_overlap(pointer.end, newer.end).await?;
                self.leader.commit(&pointer.manifest, &newer).await?;
                // The log can reach the new end during the commit.
                if !is_saved {
                    self.save_overlap(pointer.end, newer.end).await?;
                }
                tracing::warn!(
                    folder = folder.as_str(),
                    end = pointer.end,
                    end_in_store = newer.end,
                    "the store was ahead of the metadata, as after a recovery. The leader continues with the newest manifest"
                );
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Saves the leader's records that an adoption replaces. Returns whether there were any.
    async fn save_overlap(&self, old_end: i64, end: i64) -> Result<bool, TierError> {
        let Leader { node, tier, .. } = self.leader;
        let Some(led) = self.leader.partition() else { return Ok(false) };
        let is_caretaker = node.published().image.cluster.tier_caretaker() == Some(node.id);
        let must_check_backups = is_caretaker && !tier.checked_backups.initialized();
        let local_start = led.log.local_log_start_offset();
        match adoption::overlap(old_end..end, must_check_backups, local_start, || led.log.log_end_offset()) {
            Overlap::Wait => Err(ExportError::Changed.into()),
            Overlap::Ignore => Ok(false),
            Overlap::SaveFrom(offset) => {
                // A former leader also finds newer manifests.
                self.leader.confirm_term().await?;
                on_disk(move || Ok(save_replaced(&led.log_dir, &led.log, offset)?)).await?;
                Ok(true)
            }
        }
    }

    async fn trim(&mut self, pointer: &TierPointer, start: i64) -> Result<(), TierError> {
        let mut manifest = self.manifest(pointer).await?;
        // A first manifest from here would pass for a finished first copy. No tail backup precedes the first manifest.
        if !pointer.manifest.is_empty() && manifests::needs_trim(&manifest, start) {
            manifests::trim(&mut manifest, start);
            self.commit(pointer, self.next_name(pointer), manifest).await?;
        }

        self.schedule.note_trim(start);
        self.leader.trimmed_below.store(start, Ordering::Relaxed);
        Ok(())
    }

    async fn resolve_gap(&mut self, pointer: &TierPointer, partition: &Partition) -> Result<(), TierError> {
        let local_start = partition.log.local_log_start_offset();
        self.sweep().await?;
        if !gap::is_confirmed(pointer, self.leader.pointer().as_ref(), local_start) {
            return Ok(());
        }

        let answers = self.ask_replicas(pointer.end).await;
        match gap::resolve(pointer, local_start, &answers) {
            Resolution::HandOver(broker) => {
                if let Some(replica) = &partition.replica {
                    replica.hand_over(broker);
                }
                Err(missing_offsets(partition, pointer.end..local_start, broker))
            }
            Resolution::WaitFor(broker) => Err(missing_offsets(partition, pointer.end..local_start, broker)),
            Resolution::RaiseStart => self.leader.raise_start(local_start).await,
            Resolution::Accept => self.accept_gap(pointer, partition, local_start).await,
        }
    }

    async fn accept_gap(
        &mut self,
        pointer: &TierPointer,
        partition: &Partition,
        local_start: i64,
    ) -> Result<(), TierError> {
        let gap = Extent { end_offset: local_start, max_timestamp: pointer.max_timestamp, ..Extent::default() };
        self.upload(pointer, partition, gap, Some(manifests::end_of_gap(pointer, local_start))).await?;
        tracing::error!(
            log = %partition.log.id(), from = pointer.end, below = local_start,
            "no replica had these offsets any more, so the tier has a gap. Consumers skip it"
        );
        Ok(())
    }

    /// Asks each other replica for its records from an offset on.
    async fn ask_replicas(&self, from: i64) -> Vec<Answer> {
        let Leader { node, term, .. } = self.leader;
        let known = node
            .published()
            .image
            .topics
            .by_id(term.id.topic_id)
            .and_then(|it| it.partition(term.id.partition))
            .cloned();
        // The topic is deleted, so the controller rejects any commit.
        let Some(known) = known else { return Vec::new() };

        let mut answers = Vec::new();
        for broker in known.replicas.iter().copied().filter(|id| *id != node.id) {
            let first_offset = match peer_reads::ask(node, broker, term.id, Wanted::Offset(from)).await {
                Ok(RepairResponse::LacksBelow(offset)) => Some(offset),
                Ok(RepairResponse::Batches(_)) => Some(from),
                Ok(RepairResponse::DamagedBelow(_)) | Err(_) => None,
            };
            answers.push(Answer { broker, is_in_sync: known.isr.contains(&broker), first_offset });
        }
        answers
    }

    /// Extends the tier to the end of a segment. A `substitute` takes the place of all its batches.
    pub(super) async fn upload(
        &mut self,
        pointer: &TierPointer,
        partition: &Partition,
        segment: Extent,
        substitute: Option<Bytes>,
    ) -> Result<(), TierError> {
        self.leader.await_prerequisites().await?;
        let name = self.next_name(pointer);
        let mut manifest = self.manifest(pointer).await?;
        let from = if substitute.is_some() { segment.end_offset } else { pointer.end };
        let mut export = Export::new(&partition.log, from..segment.end_offset, partition.leader_epoch);
        if self.leader.term.is_backup {
            export = export.continuing_backup(pointer.start);
        }

        let (mut object, epochs) =
            self.store_object(export, substitute, ObjectBuilder::new(name.object(pointer.end))).await?;
        if object.max_timestamp < 0 {
            object.max_timestamp = segment.max_timestamp;
        }

        assert_eq!(object.base_offset, pointer.end, "a new object does not continue the tier");
        if self.leader.term.is_backup {
            self.leader.check_aborts(&partition.log, &manifest, &object).await?;
        }

        manifests::append(&mut manifest, object, epochs);
        self.commit(pointer, name, manifest).await?;
        self.note_upload(segment.end_offset);
        Ok(())
    }

    pub(super) fn note_upload(&self, end: i64) {
        let mut progress = self.leader.progress.lock();
        progress.waiting.retain(|end_offset, _| *end_offset > end);
        progress.error = None;
    }

    /// Streams the batches to the store, and then stores their index.
    pub(super) async fn store_object(
        &self,
        export: Export,
        mut substitute: Option<Bytes>,
        mut builder: ObjectBuilder,
    ) -> Result<(TierObject, Vec<TierEpoch>), TierError> {
        let store = self.leader.node.tier_store()?;
        let folder = &self.leader.folder;
        let (aborted, mut export) = on_disk(move || Ok((export.aborted()?, export))).await?;

        let write = self.leader.begin_write();
        let mut upload = store.upload(&folder.log_key(builder.object())).await?;

        loop {
            let substitute = substitute.take();
            let run;
            (run, export, builder) = on_disk(move || {
                let run = export.read()?.or(substitute).map(|run| builder.push_verified(&run).map(|()| run));
                Ok((run, export, builder))
            })
            .await?;
            let Some(run) = run.transpose().map_err(|error| TierError::LocalLog(error.to_string()))? else { break };
            tokio::select! {
                biased;
                () = write.outdated(&self.leader.node) => return Err(ExportError::Changed.into()),
                () = self.new_erasure() => return Err(ExportError::Changed.into()),
                () = self.throttle(run.len()) => {}
            }
            upload.write(run).await?;
        }

        let exported = on_disk(move || export.finish()).await?;
        let (object, chunks) = builder.finish(exported.end_offset);
        if chunks.is_empty() {
            return Err(ExportError::Changed.into());
        }

        store.finish(upload).await?;
        let index =
            TierIndex { chunks, aborted: aborted.into_iter().map(abort).collect(), producers: exported.producers };
        store.put(&folder.index_key(&object), seal_twice(&index)).await?;
        Ok((object.with_arrival(exported.arrival), tier_epochs(&exported.epochs)))
    }

    /// Applies `remote.log.manager.copy.max.bytes.per.second` to all uploads together.
    async fn throttle(&self, bytes: usize) {
        let Leader { node, tier, .. } = self.leader;
        loop {
            let rate = node.config().tier.copy_bytes_per_second_max;
            let pause = tier.leaders.quota.charge(node.host.clock.monotonic(), bytes, rate);
            // A new quota must not wait for the debt of a very low one.
            let mut published = node.published.clone();
            let changed = published.wait_for(|_| node.config().tier.copy_bytes_per_second_max != rate);
            if pause.is_zero() || !matches!(timeout(pause, changed).await, Ok(Ok(_))) {
                return;
            }
        }
    }

    /// Returns the manifest to build on. The cache does not prove that the store still has it: a volume can be
    /// unmounted.
    pub(super) async fn manifest(&self, pointer: &TierPointer) -> Result<TierManifest, TierError> {
        let Leader { node, tier, folder, .. } = self.leader;
        if !pointer.manifest.is_empty() {
            match node.tier_store()?.get_range(&folder.key(&pointer.manifest), 0..1).await {
                Err(StoreError::NotFound(key)) => return Err(TierError::OtherStore(key)),
                found => _ = found?,
            }
        }

        match tier.manifest(node, folder, &pointer.manifest).await {
            // The operator has skipped all its records, as the error advises.
            Err(TierError::Damaged { .. }) if manifests::may_replace_damaged(pointer) => Ok(TierManifest::default()),
            loaded => Ok(TierManifest::clone(&*loaded?)),
        }
    }

    pub(super) fn next_name(&self, pointer: &TierPointer) -> ManifestName {
        ManifestName::after(&pointer.manifest, self.leader.term.leader_epoch, self.leader.node.host.random.next_u64())
    }

    /// Stores and commits the successor of a pointer's manifest. Then deletes what it has replaced.
    pub(super) async fn commit(
        &mut self,
        previous: &TierPointer,
        name: ManifestName,
        mut manifest: TierManifest,
    ) -> Result<(), TierError> {
        let Leader { node, folder, .. } = self.leader;
        let dropped = manifests::dropped_keys(folder, &self.manifest(previous).await?, &manifest);
        let start = self.leader.pointer().ok_or(ExportError::Changed)?.start;
        let high_watermark = self.leader.partition().map_or(manifest.high_watermark, |led| led.log.high_watermark());
        manifest =
            TierManifest { log_start_offset: start, high_watermark, time_ms: node.host.clock.now_ms(), ..manifest };

        // The manifest comes first. Otherwise, a crash could leave a pointer to a file that does not exist.
        node.tier_store()?.put(&folder.key(name), seal_twice(&manifest)).await?;
        self.leader.commit(&previous.manifest, &manifests::pointer_to(&manifest, name, start)).await?;

        // Before the commit, the previous pointer still needs these files.
        let replaced = (!previous.manifest.is_empty()).then(|| folder.key(&previous.manifest));
        if !self.delete([Vec::from_iter(replaced), dropped]).await {
            self.schedule.note_failure();
        }
        Ok(())
    }

    /// Deletes manifests before objects, so that each manifest in the store is complete. Returns whether all are gone.
    async fn delete(&mut self, manifests_and_objects: [Vec<String>; 2]) -> bool {
        let Leader { node, tier, folder, .. } = self.leader;
        for keys in manifests_and_objects.iter().filter(|keys| !keys.is_empty()) {
            if let Err(error) = async { node.tier_store()?.delete(keys).await }.await {
                tier.report(node, folder, self.undeleted.insert(error.into()));
                return false;
            }
        }
        true
    }
}

fn missing_offsets(partition: &Partition, offsets: Range<i64>, broker: i32) -> TierError {
    TierError::LocalLog(format!(
        "the leader of {} lacks the offsets {} to {}, which are not tiered yet. Broker {broker} may have them. Start \
         it, or make it the leader with `yeoul reassign-partitions`",
        partition.log.id(),
        offsets.start,
        offsets.end - 1
    ))
}

fn abort(AbortedTransaction { producer_id, first_offset, last_offset, .. }: AbortedTransaction) -> TierAbort {
    TierAbort { producer_id, first_offset, last_offset }
}
