//! Loads the metadata at startup: the newest valid snapshot and the batches after it.

use std::cmp::Ordering;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host::{DirEntry, Disk, Host};
use kraft::{EpochStart, OffsetAndEpoch, VoterSet};
use metadata::{Loader, MetadataVersion, bootstrap_features};
use protocol::messages::MetadataRecord;
use protocol::records::BatchHeader;
use storage::files::snapshot::{self, Snapshot};
use storage::files::{names, remove_if_there};
use storage::{Log, LogDir, StorageError};

use crate::applied::{AppliedMetadata, BatchProblem, apply, read_batches};
use crate::snapshots::SnapshotRules;
use crate::voters::{describe_batch, is_only_voter, voter_set};
use crate::{QuorumError, QuorumSettings, election, log_writer};

/// The metadata loaded from the log directory.
pub(crate) struct LoadedMetadata {
    /// The committed metadata: the whole log if this node is the only voter, and otherwise only the snapshot.
    pub(crate) applied: AppliedMetadata,
    /// What the machine must know of the log.
    pub(crate) log: kraft::StoredState,
    /// See [`election::former_voters`].
    pub(crate) former_voters: Vec<i32>,
    /// The first records of the cluster, if it may be new.
    pub(crate) formatted: Vec<MetadataRecord>,
    /// They have counted the applied batches after the snapshot.
    pub(crate) snapshot_rules: SnapshotRules,
}

impl LoadedMetadata {
    /// The newest voters in the log.
    pub(crate) fn voters(&self) -> Option<&VoterSet> {
        self.log.voters.last().map(|(_, voters)| voters)
    }
}

/// Loads the metadata. Blocks on the disk.
pub(crate) fn load(
    host: &Host,
    log_dir: &LogDir,
    log: &Arc<Log>,
    settings: &QuorumSettings,
) -> Result<LoadedMetadata, QuorumError> {
    let disk = &*host.disk;
    let dir = log.dir();
    let mut found = find_snapshot(disk, dir)?;
    let voters = found.content.voters.as_ref().map(voter_set);

    // A recovering voter has only a part of the log, in which it may be the only voter.
    let is_recovering = election::is_recovering(disk, dir)?;
    let is_only_voter = |voters: Option<&VoterSet>| !is_recovering && is_only_voter(settings, voters);
    if !is_only_voter(voters.as_ref()) && replaces_log(found.id, log.log_end_offset(), last_epoch(log)?) {
        log_writer::restart(log, found.id.offset, found.id.epoch)?;
    }

    let start = log.local_log_start_offset();
    let end = log.log_end_offset();
    let snapshot = found.id.offset;
    if !(start..=end).contains(&snapshot) {
        return Err(QuorumError::Gap { dir: dir.to_owned(), start, end, snapshot });
    }

    let mut shape = kraft::StoredState {
        election: None,
        start_offset: start,
        end_offset: end,
        stored_high_watermark: log.known_high_watermark(),
        epochs: epochs_before(log, snapshot),
        snapshots: found.ids.iter().copied().filter(|id| id.offset >= start).collect(),
        voters: voters.into_iter().map(|voters| (snapshot - 1, voters)).collect(),
    };

    let in_snapshot =
        AppliedMetadata::of_snapshot(found.id, &found.content).map_err(|reason| reason.at(dir, snapshot))?;
    if snapshot > 0 {
        // The check of the older snapshots needs this memory.
        found.content.values = Vec::new();
    }

    // The voters are known only at the end of the log.
    // Applying the records on the way saves the only voter a second pass.
    let mut whole = in_snapshot.clone();
    let size = whole.read(log, end, |batch| note_batch(&mut shape, batch))?;
    let is_only_voter = is_only_voter(shape.voters.last().map(|(_, voters)| voters));
    let (applied, bytes_since_snapshot) = if is_only_voter { (whole, size) } else { (in_snapshot, 0) };

    let file = election::load(disk, dir, is_only_voter)?;
    shape.election = election::state(file.as_ref(), is_recovering);
    let former_voters = election::former_voters(file, is_recovering);

    let mut snapshot_rules = SnapshotRules::new(settings, bytes_since_snapshot);
    if is_only_voter {
        found.discard_unusable_older(disk, dir, start);
        shape.snapshots.clone_from(&found.ids);
        let has_single_copy = start > 0 && found.ids.len() < 2;
        if has_single_copy || !found.unusable.is_empty() {
            snapshot_rules.make_due();
        }
    }

    // Not earlier: if the log cannot replace these snapshots, the start fails, and must leave them for a repair.
    for path in &found.unusable {
        remove_if_there(disk, path)?;
    }

    let formatted = if applied.is_empty() { formatted_records(disk, log_dir.path(), found)? } else { Vec::new() };
    Ok(LoadedMetadata { applied, log: shape, former_voters, formatted, snapshot_rules })
}

/// Whether a crash interrupted the installation of a fetched snapshot. Any other snapshot is a prefix of the log.
fn replaces_log(snapshot: OffsetAndEpoch, end_offset: i64, last_epoch: Option<i32>) -> bool {
    match end_offset.cmp(&snapshot.offset) {
        Ordering::Less => true,
        Ordering::Equal => last_epoch.is_some_and(|epoch| epoch != snapshot.epoch),
        Ordering::Greater => last_epoch.is_some_and(|epoch| epoch < snapshot.epoch),
    }
}

/// Reads the epoch from the last batch itself, because a wrong checkpoint of the epochs must not remove the log.
fn last_epoch(log: &Log) -> Result<Option<i32>, QuorumError> {
    let last = read_batches(log, log.log_end_offset() - 1, 1)?;
    Ok(BatchHeader::parse(&last).ok().map(|header| header.partition_leader_epoch))
}

/// Returns the epochs that begin before an offset.
fn epochs_before(log: &Log, offset: i64) -> Vec<EpochStart> {
    let epochs = log.epochs().into_iter().filter(|start| start.start_offset < offset);
    epochs.map(|start| EpochStart { epoch: start.epoch, start_offset: start.start_offset }).collect()
}

/// Notes the epoch of a batch and the voters in it.
fn note_batch(log: &mut kraft::StoredState, batch: &Bytes) -> Result<(), BatchProblem> {
    let batch = describe_batch(batch)?;
    if log.epochs.last().is_none_or(|last| last.epoch < batch.epoch) {
        log.epochs.push(EpochStart { epoch: batch.epoch, start_offset: batch.base_offset });
    }
    log.voters.extend(batch.voters.map(|voters| (batch.end_offset - 1, voters)));
    Ok(())
}

/// Returns the first records of a new cluster: those from the first snapshot, where Kafka writes them since 4.4, or
/// from the root of the log directory, or Kafka's defaults if there are none.
fn formatted_records(disk: &dyn Disk, dir: &Path, found: FoundSnapshot) -> Result<Vec<MetadataRecord>, QuorumError> {
    let mut values = if found.id.offset == 0 { found.content.values } else { Vec::new() };
    if values.is_empty() {
        values = snapshot::load(disk, &dir.join(snapshot::BOOTSTRAP))?.map(|found| found.values).unwrap_or_default();
    }
    if values.is_empty() {
        return Ok(bootstrap_features(MetadataVersion::LATEST));
    }

    let mut checked = Loader::default();
    let records = values.iter().map(|value| apply(&mut checked, value));
    records.collect::<Result<_, _>>().map_err(|reason| reason.at(dir, 0))
}

/// The newest valid snapshot.
#[derive(Default)]
struct FoundSnapshot {
    id: OffsetAndEpoch,
    content: Snapshot,
    /// This snapshot and the older ones, ascending.
    ids: Vec<OffsetAndEpoch>,
    /// Snapshots to remove once the records after this one have been read.
    unusable: Vec<PathBuf>,
}

impl FoundSnapshot {
    /// Moves older snapshots to `unusable` if they are no second copy: they are damaged, or the log does not continue
    /// them.
    fn discard_unusable_older(&mut self, disk: &dyn Disk, dir: &Path, log_start: i64) {
        let path = |id: OffsetAndEpoch| dir.join(names::of_snapshot(id.offset, id.epoch));
        let warn = |error: &_| tracing::warn!(%error, "removing a damaged older metadata snapshot. Check the disk");
        let is_usable =
            |id: OffsetAndEpoch| id.offset >= log_start && snapshot::load(disk, &path(id)).inspect_err(warn).is_ok();
        self.unusable.extend(self.ids.extract_if(.., |id| *id != self.id && !is_usable(*id)).map(path));
    }
}

/// Finds the newest valid snapshot. Removes unfinished snapshots and snapshots that are marked for deletion.
fn find_snapshot(disk: &dyn Disk, dir: &Path) -> Result<FoundSnapshot, QuorumError> {
    let io_error = |source| StorageError::Io { path: dir.to_owned(), source: Arc::new(source) };
    let entries = disk.list(dir).map_err(io_error)?;
    for entry in entries.iter().filter(|entry| is_leftover(&entry.name)) {
        remove_if_there(disk, &dir.join(&entry.name))?;
    }

    let mut found = FoundSnapshot { ids: ids_in(&entries), ..FoundSnapshot::default() };
    while let Some(id) = found.ids.last().copied() {
        let path = dir.join(names::of_snapshot(id.offset, id.epoch));
        match snapshot::load(disk, &path) {
            Ok(Some(content)) => return Ok(FoundSnapshot { id, content, ..found }),
            Ok(None) => {}
            Err(error) => {
                tracing::error!(%error, "ignoring a damaged metadata snapshot; trying an older one");
                // The log does not contain the records from formatting.
                if id.offset > 0 {
                    found.unusable.push(path);
                }
            }
        }
        found.ids.pop();
    }
    Ok(found)
}

fn ids_in(entries: &[DirEntry]) -> Vec<OffsetAndEpoch> {
    let id = |(offset, epoch)| OffsetAndEpoch { epoch, offset };
    let mut ids: Vec<_> = entries.iter().filter_map(|entry| names::snapshot_in(&entry.name).map(id)).collect();
    ids.sort_unstable_by_key(|id| (id.offset, id.epoch));
    ids
}

fn is_leftover(name: &str) -> bool {
    let of_snapshot = |suffix| name.strip_suffix(suffix).is_some_and(|name| names::snapshot_in(name).is_some());
    of_snapshot(".part") || of_snapshot(names::DELETED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_replaces_the_log_unless_it_is_a_prefix() {
        let snapshot = OffsetAndEpoch { epoch: 5, offset: 20 };
        let by_epoch = |end_offset| [4, 5, 6].map(|epoch| replaces_log(snapshot, end_offset, Some(epoch)));
        assert_eq!([19, 20, 21].map(by_epoch), [[true; 3], [true, false, true], [true, false, false]]);
        assert!(replaces_log(snapshot, 0, None) && !replaces_log(snapshot, 20, None));
    }
}
