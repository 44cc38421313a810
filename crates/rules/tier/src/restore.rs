//! The choices of a restore, which has only the listing and an outdated pointer.

use std::ops::Range;

use protocol::messages::{TierEpoch, TierManifest, TierObject};

use crate::ManifestName;
use crate::pieces::epoch_before;

/// Returns the offset after the last object, or 0.
pub fn end_of(manifest: &TierManifest) -> i64 {
    manifest.objects.last().map_or(0, |object| object.end_offset)
}

/// Returns the manifest to restore. `last_leader` has the leader epoch and the log's epochs from the newest piece.
///
/// An uncommitted manifest has committed records too, unless an unclean leader has reused their offsets. Of two manifests with the same
/// number, the uncommitted one can have lost its objects as garbage. Any other missing object is damage, which no older manifest may hide.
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
        (!is_overruled, name.number, manifest.objects.iter().all(&exists), name.leader_epoch, end)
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
