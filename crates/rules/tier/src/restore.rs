//! The choices of a restore, which has only the listing and an outdated pointer.

use std::ops::Range;

use protocol::messages::{TierEpoch, TierManifest, TierObject, TierPointer, TierTailBackup};

use crate::tail_backups::{self, TailBackupName, epoch_before};
use crate::{Folder, ManifestName, number_of};

/// More elections than the store can have missed. Clients that outlive the cluster reject lower epochs than they know.
pub const LEADER_EPOCH_STEP: i32 = 1000;

/// What one listing of a partition offers.
pub struct Plan {
    /// The name of the new manifest.
    pub name: ManifestName,
    /// The chosen manifest, with the newest known log start offset, high watermark and time.
    pub manifest: TierManifest,
    /// The tail backups up to the newest intact one.
    pub tail_backups: Vec<TailBackupName>,
    /// The content of that tail backup, or an empty one.
    pub newest_tail_backup: TierTailBackup,
    /// The store must have the records up to this offset.
    pub stored_end: i64,
}

impl Plan {
    /// Chooses among the intact manifests. `known` is the pointer in the backup of the metadata.
    pub fn new(
        name: ManifestName,
        known: &TierPointer,
        manifests: Vec<(ManifestName, TierManifest)>,
        tail_backups: Vec<TailBackupName>,
        newest_tail_backup: TierTailBackup,
        exists: impl Fn(&TierObject) -> bool,
    ) -> Plan {
        let newest = tail_backups::newest(&tail_backups);
        let last_leader = newest.map(|it| (it.leader_epoch, &newest_tail_backup.epochs[..]));
        let chosen = choose_manifest(manifests, last_leader, exists);
        let (writer_epoch, mut manifest) = chosen.map(|(name, it)| (name.leader_epoch, it)).unwrap_or_default();

        // The pointer and the tail backups can be newer than the manifest.
        manifest.log_start_offset = manifest.log_start_offset.max(known.start).max(newest_tail_backup.log_start_offset);
        manifest.high_watermark = manifest.high_watermark.max(newest_tail_backup.high_watermark);
        manifest.time_ms = manifest.time_ms.max(newest_tail_backup.time_ms);

        // An unclean election can have dropped the records in the tail backups of a former leader.
        let tail_backups_end = newest.filter(|it| it.leader_epoch >= writer_epoch).map_or(0, |it| it.end_offset);
        let stored_end = end_of(&manifest).max(known.end).max(tail_backups_end);
        Plan { name, manifest, tail_backups, newest_tail_backup, stored_end }
    }

    /// Returns the offset up to which the objects and the tail backups have no gap.
    pub fn gapless_end(&self) -> i64 {
        let start = end_of(&self.manifest).max(self.manifest.log_start_offset);
        let last_epoch = if self.manifest.objects.is_empty() { -1 } else { epoch_before(&self.manifest.epochs, start) };
        let chain = tail_backups::chain(&self.tail_backups, start, last_epoch, &self.newest_tail_backup.epochs);
        chain.last().map_or(start, |last| last.end_offset)
    }
}

/// Returns a name whose number and leader epoch are above all of the lost cluster. `keys` is the listing of the folder.
pub fn next_name<'a>(
    folder: &Folder,
    keys: impl Iterator<Item = &'a String> + Clone,
    known_epoch: i32,
    random: u64,
) -> ManifestName {
    let files = keys.clone().filter_map(|key| folder.file(key));
    let of_manifests = files.clone().filter_map(ManifestName::parse).map(|it| it.leader_epoch);
    let of_tail_backups = keys.filter_map(|key| TailBackupName::parse(key)).map(|it| it.leader_epoch);

    ManifestName {
        number: files.filter_map(number_of).fold(0, u64::max).saturating_add(1),
        leader_epoch: of_tail_backups.chain(of_manifests).fold(known_epoch, i32::max).saturating_add(LEADER_EPOCH_STEP),
        random,
    }
}

/// Returns the offset after the last object, or 0.
pub fn end_of(manifest: &TierManifest) -> i64 {
    manifest.objects.last().map_or(0, |object| object.end_offset)
}

/// Returns the manifest to restore. `last_leader` has the leader epoch and the log's epochs from the newest tail
/// backup.
///
/// An uncommitted manifest has committed records too, unless an unclean leader has reused their offsets. Of two
/// manifests with the same number, the uncommitted one can have lost its objects as garbage. Any other missing object
/// is damage, which no older manifest may hide.
pub fn choose_manifest(
    manifests: Vec<(ManifestName, TierManifest)>,
    last_leader: Option<(i32, &[TierEpoch])>,
    exists: impl Fn(&TierObject) -> bool,
) -> Option<(ManifestName, TierManifest)> {
    manifests.into_iter().max_by_key(|(name, manifest)| {
        let end = end_of(manifest);
        let is_overruled = last_leader.is_some_and(|(leader_epoch, epochs)| {
            leader_epoch > name.leader_epoch && epoch_before(epochs, end) > name.leader_epoch
        });
        let is_complete = manifest.objects.iter().all(&exists);

        // A failed trim can arrive late, after the leader has deleted the tail backups below a higher start.
        (!is_overruled, name.number, is_complete, name.leader_epoch, end, manifest.log_start_offset)
    })
}

/// Returns the positions of the consecutive intact objects with the most offsets. `None` stands for a damaged object.
///
/// A restore never skips an object, because it can have the marker that aborts earlier records.
pub fn longest_run(objects: &[Option<TierObject>]) -> Range<usize> {
    let runs = objects.split(Option::is_none).scan(0, |next, run| {
        let first = std::mem::replace(next, *next + run.len() + 1);
        let offsets = run.iter().flatten().map(|it| i128::from(it.end_offset) - i128::from(it.base_offset));
        Some((offsets.sum::<i128>(), first..first + run.len()))
    });
    runs.max_by_key(|(offsets, _)| *offsets).map(|(_, run)| run).unwrap_or_default()
}
