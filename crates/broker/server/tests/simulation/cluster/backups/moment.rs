//! Reads a store as `yeoul storage restore` does, with the same rules of the crate `tier`. The command itself cannot
//! run here, because no seed determines its client.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::{Image, Topic};
use protocol::messages::{TierEpoch, TierIndex, TierManifest, TierPointer, TierTailBackup};
use protocol::records::{BatchHeader, ErasedRecords, end_txn_marker, set_base_offset_and_epoch};
use protocol::{Message, Uuid};
use storage::files::producer_snapshot;
use tier::backup::{BackupName, Subject};
use tier::restore::{Plan, end_of, next_name};
use tier::tail_backups::{self, TailBackupName, epoch_before};
use tier::{Folder, ManifestName, ObjectBuilder, manifests};

use super::super::absence::KEYS_TOPIC;
use super::super::clients::Clients;
use super::super::stored::StoredLog;
use super::super::unclean::UNCLEAN_TOPIC;
use crate::clients::TOPIC;
use crate::history::verified_batches;
use crate::support::CLUSTER_ID;
use crate::world::{STARTED_MS, now_ms};

/// The state that remains if the cluster loses all its disks now.
pub struct Moment {
    pub time_ms: i64,
    pub objects: BTreeMap<String, Bytes>,
    /// The erasures that are complete.
    pub receipts: Vec<Uuid>,
    pub expired_below_ms: i64,
}

/// A partition as a restore returns it.
pub struct PartitionCopy {
    pub topic: &'static str,
    pub topic_id: Uuid,
    pub number: i32,
    pub log: StoredLog,
    /// Where the tail backups begin.
    pub objects_end: i64,
    /// Where the markers of the restore begin.
    pub end: i64,
    pub name: ManifestName,
    /// Its last object has the tail backups and the markers.
    pub manifest: TierManifest,
}

impl Moment {
    pub fn now(clients: &Clients) -> Moment {
        let requested = clients.erasures.requested.borrow();
        let objects = clients.tiers.bucket.state().objects.clone();
        Moment {
            time_ms: now_ms(),
            objects,
            receipts: requested.iter().filter(|(_, it)| it.confirmed_by.is_some()).map(|(id, _)| *id).collect(),
            expired_below_ms: clients.history.expired_below_ms(),
        }
    }

    /// The time as in the log of the simulation.
    pub fn seconds(&self) -> f64 {
        (self.time_ms - STARTED_MS) as f64 / 1000.0
    }

    /// Returns the newest backup of the metadata.
    pub fn image(&self) -> Image {
        let backups = self.objects.keys().filter_map(|key| Some((BackupName::parse(key)?, key)));
        let Some((_, key)) = backups.filter(|(name, _)| name.subject == Subject::Metadata).max() else {
            return Image::default();
        };
        tier::backup::image_of(&self.load(key)).expect("the backup of the metadata is valid")
    }

    /// Returns the partitions of the checked topics. A restore refuses a topic whose first copy is unfinished.
    pub fn copies(&self) -> Vec<PartitionCopy> {
        let image = self.image();
        let of_topic = |name: &'static str| -> Option<Vec<PartitionCopy>> {
            let topic = image.topics.by_name(name)?;
            topic.partitions().map(|(number, _)| self.copy(&image, (name, topic), number)).collect()
        };
        [TOPIC, KEYS_TOPIC, UNCLEAN_TOPIC].into_iter().filter_map(of_topic).flatten().collect()
    }

    fn get(&self, key: &str) -> Bytes {
        self.objects.get(key).cloned().unwrap_or_else(|| panic!("a restore at {} lacks {key}", self.seconds()))
    }

    fn load<M: Message>(&self, key: &str) -> M {
        tier::unseal(self.get(key)).expect(key)
    }

    fn copy(&self, image: &Image, (topic_name, topic): (&'static str, &Topic), number: i32) -> Option<PartitionCopy> {
        let title = format!("the backup of {topic_name}-{number} at {}", self.seconds());
        let generation = image.tiers.generation(topic.id)?;
        let folder = Folder::new(CLUSTER_ID, topic.id, generation, number);
        let known = image.tiers.pointer(topic.id, number).cloned().unwrap_or_default();
        let mut plan = self.plan(&folder, &known, topic.partition(number)?.leader_epoch);
        let start = plan.manifest.log_start_offset;
        manifests::trim(&mut plan.manifest, start);
        let objects_end = end_of(&plan.manifest).max(start);
        let (batches, end) = self.batches(&folder, &plan, objects_end);
        assert!(end >= plan.stored_end, "{title} ends at {end}, but uploads had reached {}", plan.stored_end);
        let Plan { name, mut manifest, .. } = plan;
        let stored = TierPointer {
            manifest: self.manifest_names(&folder).first().map(ToString::to_string).unwrap_or_default(),
            end,
            first_copy_end: std::mem::take(&mut manifest.first_copy_end),
            ..Default::default()
        };
        if tier::copy::is_first_copy_unfinished(generation, &stored) {
            return None;
        }
        let batches = without_erased(image, topic.id, number, batches);
        let read = |bytes: &Bytes| StoredLog::new(title.clone(), start, bytes).expect("the batches are intact");
        let index = manifest.objects.last().map(|last| self.load(&folder.index_key(last))).unwrap_or_default();
        let commits = |first: &BatchHeader| first.base_offset < objects_end && commits(&index, first, objects_end);
        let markers = markers(&read(&batches), end, name.leader_epoch, commits);
        let log = read(&[&batches[..], &markers[..]].concat().into());
        add_tail_object(&mut manifest, name, &log, objects_end);
        Some(PartitionCopy { topic: topic_name, topic_id: topic.id, number, log, objects_end, end, name, manifest })
    }

    fn manifest_names(&self, folder: &Folder) -> Vec<ManifestName> {
        self.objects.keys().filter_map(|key| ManifestName::parse(folder.file(key)?)).collect()
    }

    fn plan(&self, folder: &Folder, known: &TierPointer, leader_epoch: i32) -> Plan {
        let keys = self.objects.keys().filter(|key| folder.file(key).is_some());
        let tails = Vec::from_iter(keys.clone().filter_map(|key| TailBackupName::parse(key)));
        let newest = tail_backups::newest(&tails).map(|name| self.load(&name.key(folder))).unwrap_or_default();
        let manifests = self.manifest_names(folder).into_iter().map(|name| (name, self.load(&folder.key(name))));
        Plan::new(next_name(folder, keys, leader_epoch, 0), known, manifests.collect(), tails, newest, |object| {
            [folder.log_key(object), folder.index_key(object)].iter().all(|key| self.objects.contains_key(key))
        })
    }

    /// Returns the batches of the objects and of the tail backups, and their end.
    fn batches(&self, folder: &Folder, plan: &Plan, objects_end: i64) -> (Bytes, i64) {
        let mut parts = Vec::from_iter(plan.manifest.objects.iter().map(|object| self.get(&folder.log_key(object))));
        let mut end = objects_end;
        let last_epoch = epoch_before(&plan.manifest.epochs, end);
        for name in tail_backups::chain(&plan.tail_backups, end, last_epoch, &plan.newest_tail_backup.epochs) {
            let tail: TierTailBackup = self.load(&name.key(folder));
            for (header, batch) in verified_batches(&tail.batches).expect("the batches are intact") {
                if header.next_offset() > end {
                    end = header.next_offset();
                    parts.push(batch);
                }
            }
        }
        (parts.concat().into(), end)
    }
}

fn without_erased(image: &Image, topic_id: Uuid, partition: i32, batches: Bytes) -> Bytes {
    let erasures = image.erasures.iter().filter(|it| it.request.topic_id == topic_id);
    let entries = erasures.flat_map(|it| &it.request.entries).filter(|it| it.partition == partition);
    let kept = tier::erasure::without(&ErasedRecords::new(topic_id, entries), &batches, 1 << 24);
    kept.expect("the batches are intact").unwrap_or(batches)
}

/// Whether the last index says that the transaction of a batch commits after the objects.
fn commits(index: &TierIndex, batch: &BatchHeader, objects_end: i64) -> bool {
    let producers = producer_snapshot::decode(&index.producers).unwrap_or_default();
    producers.iter().any(|it| it.producer_id == batch.producer_id && it.current_txn_first_offset >= 0)
        && !index.aborted.iter().any(|it| it.producer_id == batch.producer_id && it.last_offset >= objects_end)
}

/// Returns a marker for each open transaction. `commits` receives its first batch.
fn markers(log: &StoredLog, end: i64, leader_epoch: i32, commits: impl Fn(&BatchHeader) -> bool) -> Vec<u8> {
    let open = log.batches.iter().rev().filter(|(header, _)| log.is_committed(header).is_none());
    let first_batches = BTreeMap::from_iter(open.map(|(header, _)| (header.producer_id, header)));
    let mut markers = Vec::new();
    for (offset, first) in (end..).zip(first_batches.into_values()) {
        let marker = end_txn_marker(first.max_timestamp, first.producer_id, first.producer_epoch, commits(first), 0);
        let mut marker = marker.to_vec();
        set_base_offset_and_epoch(&mut marker, offset, leader_epoch);
        markers.extend(marker);
    }
    markers
}

fn add_tail_object(manifest: &mut TierManifest, name: ManifestName, log: &StoredLog, objects_end: i64) {
    if log.end() > objects_end {
        let (object, _) = ObjectBuilder::new(name.object(objects_end)).finish(log.end());
        let tail = log.batches.iter().filter(|(header, _)| header.next_offset() > objects_end);
        let epochs = tail.map(|(it, _)| TierEpoch { epoch: it.partition_leader_epoch, start_offset: it.base_offset });
        manifests::append(manifest, object, epochs);
    }
}
