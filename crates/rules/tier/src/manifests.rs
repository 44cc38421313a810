//! How a leader changes the manifest, and what it concludes from a listing of its folder.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::Arrival;
use protocol::compression::Compression;
use protocol::messages::{TierEpoch, TierManifest, TierObject, TierPointer};
use protocol::records::{BatchBuilder, BatchHeader, empty_batch};

use crate::{Folder, ManifestName, number_of};

/// Adds an object and the leader epochs of its batches.
/// If it does not continue the other objects, the start has passed them all.
///
/// # Panics
/// If the new object has no offsets. The older entries come from the store, so no assertion depends on them.
pub fn append(manifest: &mut TierManifest, object: TierObject, epochs: impl IntoIterator<Item = TierEpoch>) {
    assert!(object.base_offset < object.end_offset, "an object without offsets: {object:?}");
    if manifest.objects.last().is_none_or(|last| last.end_offset != object.base_offset) {
        trim(manifest, i64::MAX);
    }

    for epoch in epochs {
        // The last entry must be that of the last record, because replicas compare it with their logs.
        manifest.epochs.retain(|known| known.epoch <= epoch.epoch);
        if manifest.epochs.last().is_none_or(|last| last.epoch < epoch.epoch) {
            manifest.epochs.push(epoch);
        }
    }
    manifest.objects.push(object);
}

/// Returns a batch without records that continues the tier up to `end_offset`, so that consumers pass offsets that no
/// replica has.
///
/// # Panics
/// If there is no gap.
pub fn end_of_gap(pointer: &TierPointer, end_offset: i64) -> Bytes {
    assert!(end_offset > pointer.end, "a gap ends at {end_offset}, but the tier only at {}", pointer.end);
    let built = BatchBuilder::new(end_offset - 1, Compression::None).leader_epoch(pointer.last_epoch).build();
    empty_batch(&BatchHeader {
        last_offset_delta: 0,
        ..BatchHeader::parse(&built).expect("a built batch has a header")
    })
}

/// Removes the objects that end at or below `start`, and their leader epochs.
pub fn trim(manifest: &mut TierManifest, start: i64) {
    manifest.objects.retain(|object| object.end_offset > start);
    let Some(first) = manifest.objects.first() else {
        manifest.epochs.clear();
        return;
    };

    // The epoch of the first record stays, although it can begin in a removed object.
    let begun = manifest.epochs.partition_point(|epoch| epoch.start_offset <= first.base_offset);
    manifest.epochs.drain(..begun.saturating_sub(1));
}

/// Returns whether a manifest still offers records below `start`. A restore would bring them back.
/// A manifest without objects offers those of the tail backups.
pub fn needs_trim(manifest: &TierManifest, start: i64) -> bool {
    manifest.log_start_offset < start || manifest.objects.first().is_some_and(|first| first.end_offset <= start)
}

/// Returns whether an empty manifest may replace a damaged one. That makes all its objects garbage, so the start must
/// have passed all their records.
pub fn may_replace_damaged(pointer: &TierPointer) -> bool {
    pointer.start == pointer.end
}

/// Returns the pointer for a manifest. It starts at `start`, or at the manifest's start if that is higher.
pub fn pointer_to(manifest: &TierManifest, name: ManifestName, start: i64) -> TierPointer {
    let start = start.max(manifest.log_start_offset);
    let objects = &manifest.objects;
    let empty = TierPointer {
        start,
        end: start,
        manifest: name.to_string(),
        first_copy_end: manifest.first_copy_end,
        full_copy_ms: manifest.full_copy_ms,
        ..Default::default()
    };

    let Some(last) = objects.last().filter(|last| last.end_offset >= start) else { return empty };
    TierPointer {
        end: last.end_offset,
        last_epoch: manifest.epochs.last().map_or(-1, |last| last.epoch),
        max_timestamp: objects.iter().map(|object| object.max_timestamp).max().unwrap_or(-1),
        bytes: objects.iter().map(|object| object.bytes).fold(0, i64::saturating_add),
        ..empty
    }
    .with_arrival(objects.iter().map(TierObject::arrival).fold(Arrival::default(), Arrival::join))
}

/// Keys in the folder of a partition, and the number of the committed manifest.
pub struct Listing<'a> {
    folder: &'a Folder,
    keys: BTreeSet<String>,
    pointer: &'a TierPointer,
    /// 0 before the first manifest.
    number: u64,
}

impl<'a> Listing<'a> {
    /// Read the pointer before the keys, so that they include its manifest.
    pub fn new(folder: &'a Folder, pointer: &'a TierPointer, keys: impl IntoIterator<Item = String>) -> Listing<'a> {
        Listing { folder, pointer, keys: keys.into_iter().collect(), number: number_of(&pointer.manifest).unwrap_or(0) }
    }

    fn numbered(&self) -> impl Iterator<Item = (&String, u64)> {
        self.keys.iter().filter_map(|key| Some((key, number_of(self.folder.file(key)?)?)))
    }

    /// Returns whether the metadata has lost commits, or belongs to another store.
    /// The leader must then neither upload nor delete.
    ///
    /// The next number proves nothing, because each failed upload leaves it. But only its commit allows a further
    /// number, and the deletion of the pointer's manifest.
    pub fn contradicts_pointer(&self) -> bool {
        let lacks_manifest = self.number > 0 && !self.keys.contains(&self.folder.key(&self.pointer.manifest));
        lacks_manifest || self.numbered().any(|(_, number)| number > self.number.saturating_add(1))
    }

    /// Returns the manifests after the pointer's, the newest first.
    pub fn newer_manifests(&self) -> Vec<ManifestName> {
        let names = self.keys.iter().filter_map(|key| ManifestName::parse(self.folder.file(key)?));
        BTreeSet::from_iter(names.filter(|name| name.number > self.number)).into_iter().rev().collect()
    }

    /// Returns the pointer for a newer manifest, if all its objects exist and it does not shorten the tier.
    pub fn adoption(&self, manifest: &TierManifest, name: ManifestName) -> Option<TierPointer> {
        let is_complete = keys_of(self.folder, manifest).all(|key| self.keys.contains(&key));
        let adopted = pointer_to(manifest, name, self.pointer.start);
        (is_complete && adopted.end >= self.pointer.end).then_some(adopted)
    }

    /// Returns whether a failed upload has left files.
    /// A commit in flight can name them, so only the next commit makes them garbage.
    pub fn has_leftovers(&self) -> bool {
        self.numbered().any(|(_, number)| number > self.number)
    }

    /// Returns the keys that neither the pointer's manifest nor any later one names.
    /// Delete the first list first: it has the manifests.
    pub fn garbage(&self, manifest: &TierManifest) -> [Vec<String>; 2] {
        let named =
            BTreeSet::from_iter(keys_of(self.folder, manifest).chain([self.folder.key(&self.pointer.manifest)]));
        let unnamed = self.numbered().filter(|(key, number)| *number <= self.number && !named.contains(*key));

        // A former leader's tail backup can arrive after the usual deletion.
        let end = manifest.objects.last().map_or(manifest.log_start_offset, |last| last.end_offset);
        let tail_backups = self.keys.iter().filter(|key| crate::tail_backups::is_garbage(key, end));
        unnamed.map(|(key, _)| key).chain(tail_backups).cloned().partition(|key| key.ends_with(".manifest")).into()
    }
}

fn keys_of(folder: &Folder, manifest: &TierManifest) -> impl Iterator<Item = String> {
    manifest.objects.iter().flat_map(|object| [folder.log_key(object), folder.index_key(object)])
}

/// Returns the keys of the objects that a manifest has dropped. This spares a listing after each commit.
pub fn dropped_keys(folder: &Folder, old: &TierManifest, new: &TierManifest) -> Vec<String> {
    let kept = BTreeSet::from_iter(new.objects.iter().map(|object| &object.name));
    let dropped = old.objects.iter().filter(|object| !kept.contains(&object.name));
    dropped.flat_map(|object| [folder.log_key(object), folder.index_key(object)]).collect()
}
