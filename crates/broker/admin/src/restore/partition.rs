//! Copies the objects of one partition, and writes their new manifest. A dry run does the same without the writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::TryStreamExt;
use metadata::Topic;
use protocol::PartitionId;
use protocol::messages::{RestoredPartition, TierIndex, TierManifest, TierObject, TierPointer};
use protocol::records::ErasedRecords;
use storage::files::producer_snapshot;
use store::{Store, Upload};
use tier::point;
use tier::restore::{Plan, end_of, longest_run, next_name};
use tier::tail_backups::TailBackupName;
use tier::{Folder, ManifestName, ObjectBuilder, seal_twice};

use super::former_producers::{retired_id, with_retired_ids};
use super::objects::{Fault, erased_records, load, read_chunks, unless_damaged};
use super::report::PartitionEnd;
use super::source::StoredCopy;
use super::tail_backups::Ending;
use super::{Restore, retention};

/// A live source deletes tail backups and objects during the copy. Each attempt continues with a new listing.
const ATTEMPTS_MAX: usize = 20;

/// The sizes of the files by key.
type Listing = BTreeMap<String, u64>;

pub(super) struct Copied {
    pub(super) partition: RestoredPartition,
    pub(super) end: PartitionEnd,
    pub(super) damage: Vec<String>,
}

pub(super) struct Copier<'a> {
    pub(super) restore: &'a Restore<'a>,
    stored: StoredCopy,
    pub(super) from: Folder,
    /// For a kept copy, the folder of the current one. Its tail backups can continue the kept records.
    successor: Option<Folder>,
    /// The keys of the tail backups in the last plan.
    pub(super) tail_backup_keys: BTreeMap<TailBackupName, String>,
    to: Option<(&'a dyn Store, Folder)>,
    pub(super) erased: ErasedRecords,
    /// The files that an interrupted command has copied.
    present: Listing,
    /// The objects that this command has copied, by name.
    copied: BTreeMap<String, TierObject>,
    pub(super) damage: Vec<String>,
}

pub(super) async fn copy(restore: &Restore<'_>, topic: &Topic, partition: i32) -> Result<Copied, Fault> {
    let to = restore.target.as_ref().map(|it| (&*it.store, it.folder(topic.id, partition)));
    copy_to(restore, topic, partition, to).await
}

pub(super) async fn copy_to(
    restore: &Restore<'_>,
    topic: &Topic,
    partition: i32,
    to: Option<(&dyn Store, Folder)>,
) -> Result<Copied, Fault> {
    let _permit = restore.copies.acquire().await;
    let present = if let Some((store, folder)) = &to { list(*store, folder).await? } else { Listing::new() };
    let mut copier = Copier { to, present, ..Copier::of_best_copy(restore, topic, partition).await? };
    if copier.successor.is_some() {
        let name = &topic.name;
        restore.warn(format!("The new upload of {name}-{partition} is unfinished, so the restore uses its kept copy."));
    }

    let mut listing = copier.list_source().await?;
    let mut attempts = 1..ATTEMPTS_MAX;
    loop {
        let outcome = copier.attempt(&listing, topic, partition).await;
        let has_damage = match &outcome {
            Ok(copied) => !copied.damage.is_empty(),
            Err(fault) => matches!(fault, Fault::Damage(_)),
        };
        if !has_damage || attempts.next().is_none() {
            return outcome;
        }

        // If no file has changed, the damage is real.
        let newer = copier.list_source().await?;
        if newer == listing {
            return outcome;
        }
        listing = newer;
        copier.damage.clear();
    }
}

/// Returns the offset that the uploads of a partition have reached, or 0 without a copy. It reads no object.
pub(super) async fn stored_end(restore: &Restore<'_>, topic: &Topic, partition: i32) -> Result<i64, Fault> {
    if restore.source.image.tiers.generation(topic.id).is_none() {
        return Ok(0);
    }
    Ok(Copier::of_best_copy(restore, topic, partition).await?.preview().await?.stored_end)
}

/// Estimates the size of a restored partition. The pointer in the backup of the metadata can be much older.
pub(super) async fn stored_bytes(restore: &Restore<'_>, topic: &Topic, partition: i32) -> Result<u64, Fault> {
    let best = Copier::of_best_copy(restore, topic, partition).await?;
    let folder = &best.from;
    let listing = best.list_source().await?;
    let newest = listing.keys().filter_map(|key| ManifestName::parse(folder.file(key)?)).max_by_key(|it| it.number);
    let Some(newest) = newest else { return Ok(0) };

    // The copy reports the damage.
    let manifest = unless_damaged(load(&*restore.source.store, &folder.key(newest)).await, &mut Vec::new())?;
    let manifest: TierManifest = manifest.unwrap_or_default();
    let is_needed = |key: &str| TailBackupName::parse(key).is_some_and(|it| it.end_offset > end_of(&manifest));
    let tail = listing.iter().filter(|(key, _)| is_needed(key)).map(|(_, bytes)| *bytes);
    let objects = manifest.objects.iter().filter(|it| it.end_offset > best.stored.pointer.start);
    Ok(objects.map(|it| it.bytes as u64).chain(tail).fold(0, u64::saturating_add))
}

async fn list(store: &dyn Store, folder: &Folder) -> Result<Listing, Fault> {
    Ok(store.list(folder.as_str()).await?.into_iter().map(|it| (it.key, it.bytes)).collect())
}

fn has_object(listing: &Listing, folder: &Folder, object: &TierObject) -> bool {
    listing.get(&folder.log_key(object)) == Some(&(object.bytes as u64))
        && listing.contains_key(&folder.index_key(object))
}

impl<'a> Copier<'a> {
    fn reading(restore: &'a Restore<'a>, topic: &Topic, stored: StoredCopy, partition: i32) -> Copier<'a> {
        let source = &restore.source;
        let from = Folder::new(&source.cluster_id, source.stored_id(topic), stored.generation, partition);
        let erased = erased_records(&source.image, source.stored_id(topic), partition);
        Copier {
            restore,
            stored,
            from,
            successor: None,
            tail_backup_keys: BTreeMap::new(),
            to: None,
            erased,
            present: Listing::new(),
            copied: BTreeMap::new(),
            damage: Vec::new(),
        }
    }

    /// A switch between backup and tier begins a new copy. Until that is complete, a kept one can have more records.
    /// The best copy can return to the moment. Otherwise it is the one that reaches the highest offset.
    async fn of_best_copy(restore: &'a Restore<'a>, topic: &Topic, partition: i32) -> Result<Copier<'a>, Fault> {
        let mut best = Copier::reading(restore, topic, restore.source.current_copy(topic, partition), partition);
        let kept_copies = restore.source.kept_copies(topic, partition);
        if kept_copies.is_empty() {
            return Ok(best);
        }

        let cut = restore.wanted_cut(topic, partition);
        let rank = |plan: &Plan| match &cut {
            Some(cut) if point::can_return(plan, cut) => i64::MAX,
            _ => plan.gapless_end(),
        };
        let current_folder = best.from.clone();
        let current = best.preview().await?;
        let mut best_rank = rank(&current);
        for mut kept in kept_copies {
            // The records that were deleted since the switch must not return, and missing later ones count as damage.
            kept.pointer.start = kept.pointer.start.max(current.manifest.log_start_offset);
            kept.pointer.end = kept.pointer.end.max(current.stored_end).max(current.manifest.first_copy_end);
            let successor = Some(current_folder.clone());
            let mut copier = Copier { successor, ..Copier::reading(restore, topic, kept, partition) };
            let kept_rank = rank(&copier.preview().await?);
            if kept_rank > best_rank {
                best = copier;
                best_rank = kept_rank;
            }
        }
        Ok(best)
    }

    async fn list_source(&self) -> Result<Listing, Fault> {
        let store = &*self.restore.source.store;
        let mut listing = list(store, &self.from).await?;
        if let Some(successor) = &self.successor {
            listing.extend(list(store, successor).await?);
        }
        Ok(listing)
    }

    /// Returns the plan for a new listing. The copy itself reports the damage.
    async fn preview(&mut self) -> Result<Plan, Fault> {
        let listing = self.list_source().await?;
        let plan = self.plan(&listing, 0).await;
        self.damage.clear();
        plan
    }

    /// Copies the partition up to its cut. Without a cut that the store can serve, it copies the newest records.
    async fn attempt(&mut self, listing: &Listing, topic: &Topic, partition: i32) -> Result<Copied, Fault> {
        let known_epoch = topic.partition(partition).map_or(0, |it| it.leader_epoch);
        let mut plan = self.plan(listing, known_epoch).await?;
        // `narrow` replaces `stored_end` with the cut's end, but the report needs the end of the uploads.
        let newest_end = plan.stored_end;

        // The objects below the cut's last stable offset are copied whole. `join_tail_backups` reads the `unstable`
        // ones batch by batch, and writes them and the tail backups into one last object.
        let cut = self.restore.wanted_cut(topic, partition).filter(|cut| point::can_return(&plan, cut));
        let unstable = match &cut {
            Some(cut) => point::narrow(&mut plan, cut),
            None => Vec::new(),
        };
        self.copy_objects(listing, &mut plan.manifest).await?;

        // The groups get their offsets from the point even without a cut, as with `--newest`. These offsets count on
        // the transactions that the point has as committing, so those are committed in any case.
        let newest_point = self.restore.source.point();
        let point_end = newest_point
            .and_then(|it| point::cut_of(it, PartitionId::new(topic.id, partition)))
            .map(|it| it.end_offset);
        let ending = Ending {
            unstable,
            limit: cut.as_ref().map_or(i64::MAX, |cut| cut.end_offset),
            committing_producers: newest_point.map(|it| it.committing_producers.clone()).unwrap_or_default(),
            point_end: point_end.unwrap_or(0),
        };
        let end_offset = self.join_tail_backups(&mut plan, ending).await?;
        let Plan { name, mut manifest, stored_end, .. } = plan;
        if end_offset < stored_end {
            self.damage.push(format!("the records end at offset {end_offset}, but uploads had reached {stored_end}"));
        }

        // This pointer serves only the check for an unfinished first copy, which asks whether any manifest exists.
        let any_manifest = listing.keys().find(|key| self.from.file(key).and_then(ManifestName::parse).is_some());
        let stored = TierPointer {
            manifest: any_manifest.cloned().unwrap_or_default(),
            end: end_offset,
            first_copy_end: manifest.first_copy_end,
            ..Default::default()
        };
        let StoredCopy { generation, is_backup, .. } = self.stored;
        if cut.is_none() && is_backup && tier::copy::is_first_copy_unfinished(generation, &stored) {
            self.damage.push(format!("the first copy is unfinished, and ends at offset {end_offset}"));
        }

        // The new copy has all that the new log has.
        manifest.first_copy_end = 0;
        manifest.compacted_end = 0;
        let pointer = tier::manifests::pointer_to(&manifest, name, manifest.log_start_offset);

        let retention_ms = self.restore.retention_ms(topic);
        let now_ms = self.restore.host.clock.now_ms();
        // With a cut, `narrow` has made its end the `stored_end`.
        let is_at_moment = cut.is_some() && end_offset == stored_end;
        let end = PartitionEnd {
            topic: topic.name.to_string(),
            partition,
            start_offset: pointer.start,
            end_offset,
            bytes: pointer.bytes,
            last_upload_ms: Some(manifest.time_ms).filter(|ms| *ms > 0),
            stored_end: newest_end.max(end_offset),
            moment_ms: if is_at_moment { self.restore.moment_ms() } else { None },
            is_damaged: !self.damage.is_empty(),
            retention_ms,
            has_expired_records: retention::has_expired(&manifest.objects, retention_ms, now_ms),
        };

        if let Some((store, folder)) = &self.to {
            store.put(&folder.key(name), seal_twice(&TierManifest { high_watermark: pointer.end, ..manifest })).await?;
        }
        let partition = RestoredPartition { leader_epoch: name.leader_epoch.saturating_add(1), pointer };
        Ok(Copied { partition, end, damage: std::mem::take(&mut self.damage) })
    }

    async fn plan(&mut self, listing: &Listing, known_epoch: i32) -> Result<Plan, Fault> {
        let store = &*self.restore.source.store;
        self.tail_backup_keys =
            listing.keys().filter_map(|key| Some((TailBackupName::parse(key)?, key.clone()))).collect();
        let mut tail_backups = Vec::from_iter(self.tail_backup_keys.keys().copied());
        let name = next_name(&self.from, listing.keys(), known_epoch, self.restore.host.random.next_u64());
        let mut manifests = Vec::new();
        for name in listing.keys().filter_map(|key| ManifestName::parse(self.from.file(key)?)) {
            let loaded = load(store, &self.from.key(name)).await;
            if let Some(manifest) = unless_damaged(loaded, &mut self.damage)? {
                manifests.push((name, manifest));
            }
        }

        let newest_tail_backup = self.newest_tail_backup(&mut tail_backups).await?;
        Ok(Plan::new(name, &self.stored.pointer, manifests, tail_backups, newest_tail_backup, |object| {
            has_object(listing, &self.from, object)
        }))
    }

    /// Leaves only the copied objects in the manifest.
    async fn copy_objects(&mut self, listing: &Listing, manifest: &mut TierManifest) -> Result<(), Fault> {
        let wanted = tier::objects_from(manifest, manifest.log_start_offset);
        let mut copies = Vec::new();
        for object in wanted {
            let copy = unless_damaged(self.copy_object(listing, object).await, &mut self.damage)?;
            self.copied.extend(copy.clone().map(|it| (it.name.clone(), it)));
            copies.push(copy);
        }

        let run = longest_run(&copies);
        manifest.log_start_offset = wanted[..run.start].last().map_or(manifest.log_start_offset, |it| it.end_offset);
        manifest.objects = copies.drain(run).flatten().collect();
        Ok(())
    }

    /// A copy keeps the name, so that a repeated command finds it.
    async fn copy_object(&self, listing: &Listing, object: &TierObject) -> Result<TierObject, Fault> {
        let store = &self.restore.source.store;
        let key = self.from.log_key(object);
        let has_erasure = self.erased.overlaps(object.base_offset..object.end_offset);
        let is_present = !has_erasure && self.to.as_ref().is_some_and(|(_, to)| has_object(&self.present, to, object));
        if let Some(copy) = self.copied.get(&object.name).or(is_present.then_some(object)) {
            return Ok(copy.clone());
        }

        if listing.get(&key).is_some_and(|bytes| *bytes != object.bytes as u64) {
            return Err(Fault::damage(&key, "its size is wrong"));
        }

        let index: TierIndex = load(&**store, &self.from.index_key(object)).await?;
        let mut new = NewObject { builder: ObjectBuilder::copy_of(object), upload: None };
        let mut chunks = read_chunks(store, &key, &index.chunks, &self.erased);
        while let Some(chunk) = chunks.try_next().await? {
            self.write(&mut new, chunk).await?;
        }

        let mut open = super::tail_backups::open_transactions(&index).map_err(|error| Fault::damage(&key, error))?;
        for producer in &mut open {
            producer.producer_id = self.restored_id(producer.producer_id);
        }
        let producers = producer_snapshot::encode(open, None).into();
        self.finish(new, object.end_offset, TierIndex { producers, ..index.clone() }).await
    }

    /// Only a deleted topic returns to a cluster in which its producers still run.
    fn retires_producers(&self) -> bool {
        self.restore.source.former_topic_id.is_some()
    }

    fn restored_id(&self, producer_id: i64) -> i64 {
        if self.retires_producers() { retired_id(producer_id) } else { producer_id }
    }

    /// Verifies whole batches, and adds them to an object.
    pub(super) async fn write(&self, new: &mut NewObject, batches: Bytes) -> Result<(), Fault> {
        let batches = if self.retires_producers() { with_retired_ids(&batches) } else { Ok(batches) };
        let batches = batches.map_err(|error| Fault::damage(&self.from.log_key(new.builder.object()), error))?;
        new.builder.push(&batches).map_err(|error| Fault::damage(&self.from.log_key(new.builder.object()), error))?;
        self.restore.read_bytes.update(|bytes| bytes + batches.len() as u64);

        let Some((store, folder)) = &self.to else { return Ok(()) };
        let upload = match &mut new.upload {
            Some(upload) => upload,
            none => none.insert(store.upload(&folder.log_key(new.builder.object())).await.map_err(Fault::Store)?),
        };
        upload.write(batches).await.map_err(Fault::Store)
    }

    /// Stores an object, and its index with the new chunks.
    pub(super) async fn finish(&self, mut new: NewObject, end: i64, mut index: TierIndex) -> Result<TierObject, Fault> {
        for abort in &mut index.aborted {
            abort.producer_id = self.restored_id(abort.producer_id);
        }
        // An object that only covers a gap needs a file too.
        self.write(&mut new, Bytes::new()).await?;
        if let Some(upload) = new.upload {
            upload.finish().await.map_err(Fault::Store)?;
        }

        let (object, chunks) = new.builder.finish(end);
        if let Some((store, folder)) = &self.to {
            store
                .put(&folder.index_key(&object), seal_twice(&TierIndex { chunks, ..index }))
                .await
                .map_err(Fault::Store)?;
        }
        Ok(object)
    }
}

/// An object on its way into the new store.
pub(super) struct NewObject {
    pub(super) builder: ObjectBuilder,
    /// `None` before the first write, and in a dry run.
    pub(super) upload: Option<Box<dyn Upload>>,
}
