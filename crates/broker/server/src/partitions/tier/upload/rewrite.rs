//! Removes erased records from the folder of a partition.
//! This also runs with `remote.log.copy.disable`, and ignores the upload quota.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::tier::erasure::{affected_chunks, affected_objects, without};
use ::tier::tail_backups::{self, TailBackupName};
use ::tier::{FormatError, ObjectBuilder, ObjectName, seal, seal_twice, unseal, verify_chunk};
use bytes::Bytes;
use futures::future::OptionFuture;
use protocol::messages::{TierChunk, TierIndex, TierObject, TierTailBackup};
use protocol::records::ErasedRecords;
use storage::ExportError;
use store::StoreError;

use super::copier::Copier;
use super::erasures::{Work, records_of, removed_records};
use super::leader::{Leader, on_disk};
use crate::node::Rest;
use crate::partitions::tier::TierError;

/// The first sweep can adopt a manifest, and the second can commit one that makes the files of a failed upload garbage.
const SWEEPS_MAX: usize = 3;
const RETRY_MS: i64 = 2_000;

/// The sizes of the tail backups that needed no change since the last erasure, by key.
/// A late write can also replace one.
pub(super) type CleanTailBackups = BTreeMap<String, u64>;

impl Copier<'_> {
    pub(super) fn has_erasures(&self, uptime_ms: i64) -> bool {
        let Work { due, retry_ms, .. } = &self.leader.progress.lock().erasures;
        !due.is_empty() && uptime_ms >= *retry_ms
    }

    /// Returns when an erasure waits for its first attempt. Later attempts must not keep interrupting the uploads.
    pub(super) async fn new_erasure(&self) {
        while !self.has_erasures(0) {
            self.leader.has_work.notified().await;
        }
    }

    /// Executes all due erasures together. A failure leaves the uploads as much time as it took, within a limit.
    pub(super) async fn erase(&mut self) {
        let Leader { node, tier, folder, term, progress, .. } = self.leader;
        let (requests, begin_ms) = (progress.lock().erasures.due.clone(), node.host.clock.uptime_ms());
        let outcome = self.rewrite_folder(&Arc::new(records_of(term.id, requests.iter()))).await;
        let error = OptionFuture::from(outcome.err().map(|error| self.leader.cause_of(error))).await;
        if let Some(error) = &error
            && !error.is_brief()
        {
            tier.report(node, folder, error);
        }
        let obstacle = error.map(|error| error.to_string());

        let work = &mut progress.lock().erasures;
        let uptime_ms = node.host.clock.uptime_ms();
        if obstacle.is_none() {
            // Erasures that have arrived during the rewrite follow these in `due`, and stay there.
            work.done = work.due.drain(..requests.len()).map(|request| request.erasure_id).collect();
            self.schedule.note_erasure(node.config().tier.task_interval_ms.cast_signed(), uptime_ms);
            work.retry_ms = 0;
            work.rest = Rest::default();
        } else {
            work.retry_ms = uptime_ms + RETRY_MS.max(work.rest.next_ms(uptime_ms - begin_ms));
        }
        work.obstacle = obstacle;
    }

    /// A sweep deletes late objects, but no manifest names the tail backups.
    /// An error must not stop the uploads: the next sweep tries again.
    pub(super) async fn erase_in_late_tail_backups(&mut self) {
        let Leader { node, tier, folder, term, .. } = self.leader;
        let erased = removed_records(term.id, &node.published().image.erasures);
        if erased.next_from(0).is_some()
            && let Err(error) = self.leader.rewrite_tail_backups(&erased, &mut self.clean_tail_backups).await
            && !error.is_brief()
        {
            tier.report(node, folder, &error);
        }
    }

    async fn rewrite_folder(&mut self, erased: &Arc<ErasedRecords>) -> Result<(), TierError> {
        let leader = self.leader;
        let mut checked = BTreeSet::new();
        self.delete_all_garbage().await?;
        self.clean_tail_backups.clear();
        leader.rewrite_tail_backups(erased, &mut CleanTailBackups::new()).await?;

        // A sweep can adopt a manifest with further objects.
        loop {
            let manifest = self.manifest(&leader.pointer().ok_or(ExportError::Changed)?).await?;
            let mut objects = affected_objects(&manifest, erased);
            objects.retain(|(_, object)| checked.insert(object.name.clone()));
            if objects.is_empty() {
                return Ok(());
            }
            for (from, object) in objects {
                if leader.has_records(object, from, erased).await? {
                    checked.insert(self.replace(object).await?);
                }
            }
            self.delete_all_garbage().await?;
        }
    }

    /// Afterwards, the folder has no object but those of the pointer's manifest.
    async fn delete_all_garbage(&mut self) -> Result<(), TierError> {
        for _ in 0..SWEEPS_MAX {
            if self.sweep().await? {
                return Ok(());
            }
        }
        Err(self.undeleted.clone().unwrap_or(ExportError::Changed.into()))
    }

    /// Returns the name of the copy. Each object gets its own commit, so that the next leader continues with the
    /// others.
    async fn replace(&mut self, old: &TierObject) -> Result<String, TierError> {
        let pointer = self.leader.pointer().ok_or(ExportError::Changed)?;
        let mut manifest = self.manifest(&pointer).await?;
        let name = self.next_name(&pointer);
        let copy = self.leader.store_copy(old, name.object(old.base_offset)).await?;
        for object in manifest.objects.iter_mut().filter(|object| *object == old) {
            *object = copy.clone();
        }
        self.commit(&pointer, name, manifest).await.map(|()| copy.name)
    }
}

impl Leader {
    async fn has_records(
        &self,
        object: &TierObject,
        from: i64,
        erased: &Arc<ErasedRecords>,
    ) -> Result<bool, TierError> {
        let index = self.tier.index(&self.node, &self.folder, object).await?;
        for chunk in affected_chunks(&index, from, erased) {
            if self.filtered_chunk(object, chunk, erased).await?.1 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The copy keeps the largest timestamp and the arrival, so that retention does not change.
    async fn store_copy(&self, old: &TierObject, name: ObjectName) -> Result<TierObject, TierError> {
        let store = self.node.tier_store()?;
        let index = self.tier.index(&self.node, &self.folder, old).await?;
        let write = self.begin_write();
        let mut builder = ObjectBuilder::new(name);
        let erased = Arc::new(write.erased());

        let mut upload = store.upload(&self.folder.log_key(builder.object())).await?;
        for chunk in &index.chunks {
            let (batches, _) = self.filtered_chunk(old, chunk, &erased).await?;
            builder.push(&batches).map_err(damage_in(&self.folder.log_key(old)))?;
            upload.write(batches).await?;
        }

        store.finish(upload).await?;
        let (copy, chunks) = builder.finish(old.end_offset);
        store.put(&self.folder.index_key(&copy), seal_twice(&TierIndex { chunks, ..TierIndex::clone(&index) })).await?;
        Ok(TierObject { max_timestamp: old.max_timestamp, ..copy }.with_arrival(old.arrival()))
    }

    /// Also returns whether the batches have changed.
    async fn filtered_chunk(
        &self,
        object: &TierObject,
        chunk: &TierChunk,
        erased: &Arc<ErasedRecords>,
    ) -> Result<(Bytes, bool), TierError> {
        let key = self.folder.log_key(object);
        let position = chunk.position.cast_unsigned();
        let range = position..position.saturating_add(chunk.bytes.unsigned_abs().into());
        let batches = self.node.tier_store()?.get_range(&key, range).await?;
        verify_chunk(chunk, &batches).map_err(damage_in(&key))?;
        Ok(self.filter(&key, batches.clone(), erased).await?.map_or((batches, false), |kept| (kept, true)))
    }

    async fn filter(&self, key: &str, batches: Bytes, erased: &Arc<ErasedRecords>) -> Result<Option<Bytes>, TierError> {
        let erased = Arc::clone(erased);
        let permit = Arc::clone(&self.tier.decompressions.0).acquire_owned().await;
        let filter = move || {
            let _permit = permit;
            Ok(without(&erased, &batches, *storage::DECOMPRESSED_BYTES_MAX))
        };
        on_disk(filter).await?.map_err(damage_in(key))
    }

    /// A tail backup keeps its name, so a restore finds no gap at any time.
    async fn rewrite_tail_backups(
        &self,
        erased: &ErasedRecords,
        clean: &mut CleanTailBackups,
    ) -> Result<(), TierError> {
        let store = self.node.tier_store()?;
        let listed = store.list(&tail_backups::prefix(&self.folder)).await?;
        let sizes = BTreeMap::from_iter(listed.into_iter().map(|file| (file.key, file.bytes)));
        clean.retain(|key, bytes| sizes.get(key) == Some(&*bytes));
        let mut keys = ::tier::erasure::affected_tail_backups(sizes.keys().cloned().collect(), erased);
        keys.retain(|key| !clean.contains_key(key));

        for key in keys {
            if TailBackupName::parse(&key).is_none() {
                store.delete(&[key]).await?;
                continue;
            }

            let write = self.begin_write();
            let tail_backup: TierTailBackup = match store.get(&key).await.map(unseal) {
                Err(StoreError::NotFound(_)) => continue,
                loaded => loaded?.map_err(damage_in(&key))?,
            };
            if let Some(batches) = self.filter(&key, tail_backup.batches, &Arc::new(write.erased())).await? {
                store.put(&key, seal(&TierTailBackup { batches, ..tail_backup })).await?;
            } else {
                clean.insert(key.clone(), sizes[&key]);
            }
        }
        Ok(())
    }
}

fn damage_in(key: &str) -> impl Fn(FormatError) -> TierError {
    move |error| TierError::Damaged { key: key.to_owned(), error }
}
