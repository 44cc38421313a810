//! Opens a log from its files.

mod epoch_check;
mod metadata_damage;
mod replay;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;
use host::DirEntry;
use host::threads::{Mutex, RwLock};

pub(crate) use replay::{Conflict, Replay};

use super::append::{ActiveFacts, Routing};
use super::counts::Counts;
use super::producer_state::{HeaderCheck, SnapshotSchedule, newest_snapshot, stored_marker};
use super::read::Watchers;
use super::replica::{Leadership, MoveState};
use super::segments::{LoadedSegments, crosses_boundary, remove_snapshots_above, snapshot_offsets, unflushed_ends};
use super::state::{Arrivals, Backlog, LogOffsets, LogState, RecentlyAborted, Status, Tail, TierBounds};
use super::{Log, LogConfig, LogSegments, Writer};
use crate::context::Context;
use crate::error::StorageError;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::{FileError, TopicIdPartition, arrivals, names, set_marker};
use crate::journal::{EntryKind, Lsn};
use crate::producers::Producers;
use crate::segment::{OnDisk, PartitionDir, Segment, SegmentError};
use epoch_check::EpochCheck;

/// The directory of a log, and offsets from the checkpoint files.
pub(crate) struct LogFiles {
    pub(crate) id: TopicIdPartition,
    pub(crate) dir: PathBuf,
    pub(crate) entries: Vec<DirEntry>,
    pub(crate) recovery_point: i64,
    /// The file with the recovery points was damaged or removed.
    pub(crate) has_lost_recovery_point: bool,
    pub(crate) log_start: i64,
    /// A checkpoint has stored `log_start`. If the first segment starts later, the segments before it are missing.
    pub(crate) knows_log_start: bool,
    /// The checkpoint of the cleaner lists the log.
    pub(crate) was_compacted: bool,
    /// The broker shut down cleanly.
    pub(crate) clean: bool,
    /// The last write to the journal before a crash, in milliseconds since 1970.
    pub(crate) crashed_ms: Option<i64>,
    pub(crate) replay: Replay,
}

/// The result of opening a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogRecovery {
    pub(crate) verified_bytes: u64,
    pub(crate) truncated_bytes: u64,
    /// Size of the files with valid or flushed batches that the log could not keep.
    pub(crate) saved_bytes: u64,
    pub(crate) replayed_batches: u64,
    pub(crate) replayed_bytes: u64,
    /// Differences between the segments and the journal.
    pub(crate) conflicts: Vec<Conflict>,
}

/// The contents of the segments.
struct Loaded {
    segments: LoadedSegments,
    producers: Producers,
    /// The offset of the producer state.
    producers_end: i64,
    /// This start or an earlier one has taken producer state from a damaged batch.
    has_damaged_producers: bool,
    was_compacted: bool,
    epochs: LeaderEpochs,
    /// `None` if the leader epoch file has no checksum.
    epochs_match_checksum: Option<bool>,
    arrivals: Arrivals,
    /// The oldest timestamp of a batch above the recovery point, or `i64::MAX`.
    oldest_unflushed: i64,
    recovery: LogRecovery,
}

impl LogFiles {
    /// Returns the end of the records that the segments must contain. A crash can interrupt a truncation before it
    /// lowers the recovery point.
    pub(crate) fn flushed_end(&self) -> i64 {
        self.recovery_point.min(self.replay.truncated_to.unwrap_or(i64::MAX))
    }

    /// Returns the offset below which compaction can be the cause of a gap. Without a recovery point, that is any gap
    /// before the end of the first unflushed segment.
    fn complete_below(&self) -> i64 {
        if !self.has_lost_recovery_point {
            return self.recovery_point;
        }
        unflushed_ends(&self.entries).min().map_or(i64::MAX, |end| self.recovery_point.max(end - 1))
    }

    /// Returns the base offsets and sizes of the segments, in ascending order.
    fn segments(&self) -> Vec<(i64, u64)> {
        let of = |entry: &DirEntry| names::offset_in(&entry.name, names::LOG).map(|base| (base, entry.len));
        let files = self.entries.iter().filter(|entry| !entry.is_dir);
        let mut segments: Vec<_> = files.filter_map(of).collect();
        segments.sort_unstable();
        segments
    }

    /// Returns whether the leader epoch file is missing, although recovery does not read all batches.
    fn lacks_epochs(&self) -> bool {
        let trusts_batches = self.recovery_point > self.log_start || self.has_lost_recovery_point;
        trusts_batches && self.entries.iter().all(|entry| entry.name != leader_epochs::NAME)
    }

    /// Returns the index checksums of segments that Apache Kafka has deleted, the transaction indexes that a crash has
    /// left incomplete, and the base snapshots that the journal no longer needs.
    fn leftovers(&self) -> impl Iterator<Item = PathBuf> {
        let bases = self.segments();
        let is_orphan = move |base| bases.binary_search_by_key(&base, |(base, _)| *base).is_err();
        let is_leftover = move |name: &str| {
            let is_orphan_checksum = names::offset_in(name, names::INDEX_CHECKSUM).is_some_and(&is_orphan);
            let is_unneeded_snapshot = names::offset_in(name, names::BASE_PRODUCER_SNAPSHOT)
                .is_some_and(|at| Some(at) != self.replay.fully_truncated_at);
            let is_incomplete_index = name.contains(names::TRANSACTION_INDEX) && name.ends_with(names::TEMPORARY);
            is_orphan_checksum || is_unneeded_snapshot || is_incomplete_index
        };
        self.entries.iter().filter(move |entry| is_leftover(&entry.name)).map(|entry| self.dir.join(&entry.name))
    }

    fn snapshots(&self) -> Vec<i64> {
        snapshot_offsets(self.entries.iter().map(|entry| entry.name.as_str()))
    }
}

/// Opens the segments of a log. After a crash, verifies all batches above the recovery point.
fn load(
    files: &LogFiles,
    partition_dir: &Arc<PartitionDir>,
    config: &LogConfig,
    header_check: &HeaderCheck,
    now_ms: i64,
) -> Result<Loaded, StorageError> {
    let bases = files.segments();
    let (epochs, epochs_match_checksum) = load_epochs(files, partition_dir, &bases)?;
    let snapshot = load_snapshot(files, partition_dir, &bases);
    let is_segment = |offset: i64| bases.iter().any(|(base, _)| *base == offset);
    // A producer can still retry a batch below the log start offset.
    let first_offset = bases.first().map_or(files.log_start, |(base, _)| files.log_start.min(*base));
    let snapshot_offset = snapshot.as_ref().map_or(first_offset, |(offset, _)| *offset);

    let mut loaded = Loaded {
        segments: LoadedSegments {
            list: Vec::with_capacity(bases.len()),
            unsynced: Vec::new(),
            snapshot: snapshot.as_ref().map(|(offset, _)| *offset).filter(|offset| !is_segment(*offset)),
            finished: files.clean,
        },
        producers: snapshot.map(|(_, producers)| producers).unwrap_or_default(),
        producers_end: snapshot_offset,
        has_damaged_producers: files.entries.iter().any(|entry| entry.name == names::DAMAGED_PRODUCERS),
        was_compacted: files.was_compacted,
        epochs,
        epochs_match_checksum,
        arrivals: load_arrivals(files, partition_dir)?,
        oldest_unflushed: i64::MAX,
        recovery: LogRecovery::default(),
    };

    let opener = Opener {
        partition_dir,
        config,
        header_check,
        now_ms,
        complete_below: files.complete_below(),
        recovery_point: files.recovery_point,
        verify_from: snapshot_offset.min(files.recovery_point),
        flushed_below: files.recovery_point.max(files.replay.flushed_end),
        replay: &files.replay,
    };
    for (index, (base, size)) in bases.iter().enumerate() {
        let next_base = bases.get(index + 1).map(|(base, _)| *base);
        if files.clean {
            let segment = opener.open_clean(*base, *size, next_base)?;
            loaded.segments.list.push(Arc::new(segment));
            continue;
        }

        let keeps_next = opener.recover_into(&mut loaded, *base, *size, next_base, snapshot_offset)?;
        if !keeps_next {
            loaded.recovery.saved_bytes += opener.remove_from(&bases[index + 1..])?;
            break;
        }
    }

    opener.remove_last_gap(&mut loaded)?;
    Ok(loaded)
}

/// Returns the leader epochs that recovery starts with, and whether their file matches its checksum, if it has one.
fn load_epochs(
    files: &LogFiles,
    partition_dir: &Arc<PartitionDir>,
    bases: &[(i64, u64)],
) -> Result<(LeaderEpochs, Option<bool>), StorageError> {
    let disk = partition_dir.disk();
    let path = partition_dir.path.join(leader_epochs::NAME);
    let stored = leader_epochs::load(disk, &path);
    let epochs_match_checksum = stored.as_ref().ok().and_then(|it| leader_epochs::match_checksum(disk, &path, it));

    let mut epochs = match stored {
        Err(error @ FileError::Malformed { .. }) => {
            tracing::warn!(%error, "the broker restores a damaged leader epoch file from the log");
            let restored = epochs_in(partition_dir, bases)?;
            // After a failure, the next flush or the next start does this again.
            let _ = leader_epochs::store(disk, &path, &restored);
            restored
        }
        Ok(_) if files.lacks_epochs() => epochs_in(partition_dir, bases)?,
        loaded => loaded?,
    };

    if !files.clean {
        // The file can contain epochs of truncated records.
        // The batches after the recovery point determine these epochs again.
        epochs.truncate_from_end(files.recovery_point);
    }
    Ok((epochs, epochs_match_checksum))
}

fn load_arrivals(files: &LogFiles, partition_dir: &PartitionDir) -> Result<Arrivals, StorageError> {
    if files.entries.iter().all(|entry| entry.name != names::ARRIVALS) {
        return Ok(Arrivals::default());
    }

    match arrivals::load(partition_dir.disk(), &partition_dir.path.join(names::ARRIVALS)) {
        Err(error @ FileError::Malformed { .. }) => {
            tracing::warn!(%error, "the earlier records of this log expire by their timestamps alone");
            Ok(Arrivals::default())
        }
        stored => Ok(Arrivals::new(stored?)),
    }
}

/// Returns the producer snapshot that recovery starts with, and its offset.
/// Removes those that a crash can have outdated.
fn load_snapshot(
    files: &LogFiles,
    partition_dir: &Arc<PartitionDir>,
    bases: &[(i64, u64)],
) -> Option<(i64, Producers)> {
    // Retention can pass the stored recovery point.
    // Only the snapshot at the first segment has the producers of the deleted records.
    let first_base = bases.first().map_or(0, |(base, _)| *base);
    let at_most = if files.clean { i64::MAX } else { files.recovery_point.max(first_base) };
    let snapshots = files.snapshots();
    remove_snapshots_above(partition_dir, &snapshots, at_most);

    let within = first_base..=at_most;
    newest_snapshot(partition_dir, &snapshots, within, &as_sealed(partition_dir, bases), files.was_compacted)
}

/// Returns the segments for reads before their recovery.
fn as_sealed(partition_dir: &Arc<PartitionDir>, bases: &[(i64, u64)]) -> Vec<Arc<Segment>> {
    let ends = bases.iter().skip(1).map(|(base, _)| *base).chain([i64::MAX]);
    let sealed = |((base, size), end): (&(i64, u64), i64)| Segment::sealed(partition_dir.clone(), *base, *size, end);
    bases.iter().zip(ends).map(sealed).map(Arc::new).collect()
}

/// Returns the leader epochs of the batches in a log.
fn epochs_in(partition_dir: &Arc<PartitionDir>, bases: &[(i64, u64)]) -> Result<LeaderEpochs, StorageError> {
    let mut epochs = LeaderEpochs::default();
    for (base, size) in bases {
        Segment::sealed(partition_dir.clone(), *base, *size, i64::MAX).add_epochs(&mut epochs, &[])?;
    }
    Ok(epochs)
}

struct Opener<'a> {
    partition_dir: &'a Arc<PartitionDir>,
    config: &'a LogConfig,
    /// Each segment starts with a clone.
    header_check: &'a HeaderCheck,
    now_ms: i64,
    /// Below this offset, a gap between two segments does not mean that records were lost.
    complete_below: i64,
    recovery_point: i64,
    verify_from: i64,
    /// The end of the records that are known to have been flushed.
    flushed_below: i64,
    replay: &'a Replay,
}

impl Opener<'_> {
    fn open_clean(&self, base: i64, size: u64, next_base: Option<i64>) -> Result<Segment, StorageError> {
        if let Some(next_base) = next_base {
            return Ok(Segment::sealed(self.partition_dir.clone(), base, size, next_base));
        }

        let end = self.flushed_batch_end();
        let interval_bytes = self.config.index_interval_bytes;
        Ok(Segment::open_ending_at(self.partition_dir.clone(), base, end, self.now_ms, interval_bytes)?)
    }

    /// Returns the end of the last batch that is known to be flushed.
    /// Compaction can have removed the batch at an outdated recovery point.
    fn flushed_batch_end(&self) -> Option<i64> {
        (self.flushed_below >= self.complete_below).then_some(self.flushed_below)
    }

    fn on_disk(&self, next_base: Option<i64>, previous_epoch: Option<i32>) -> OnDisk<'_> {
        // Only a truncation makes a compacted segment the last one.
        let is_original = next_base.is_none() && self.replay.truncated_to.is_none();
        OnDisk {
            trusted_below: self.verify_from,
            flushed_below: self.flushed_below,
            journalled: self.replay.appends_from(if is_original { 0 } else { self.complete_below }),
            known_end: next_base.or(self.flushed_batch_end()),
            next_base,
            complete_below: self.complete_below,
            previous_epoch,
        }
    }

    /// Recovers a segment unless all of it is known to be on disk. Returns whether the next segment can be kept.
    fn recover_into(
        &self,
        loaded: &mut Loaded,
        base: i64,
        size: u64,
        next_base: Option<i64>,
        snapshot_offset: i64,
    ) -> Result<bool, StorageError> {
        if let Some(next_base) = next_base
            && next_base <= self.verify_from
        {
            loaded.segments.list.push(Arc::new(Segment::sealed(self.partition_dir.clone(), base, size, next_base)));
            return Ok(true);
        }

        // A damaged leader epoch file must cast no doubt on a batch.
        let trusts_epochs = base > self.recovery_point || loaded.epochs_match_checksum == Some(true);
        let previous_epoch = if trusts_epochs { loaded.epochs.epoch_at(base - 1) } else { None };
        let on_disk = self.on_disk(next_base, previous_epoch);

        let producers = &mut loaded.producers;
        let epochs = &mut loaded.epochs;
        let oldest_unflushed = &mut loaded.oldest_unflushed;
        let mut aborted = Vec::new();
        let mut header_check = self.header_check.clone();
        let mut verified = |header: &protocol::records::BatchHeader, bytes: &[u8]| {
            if header.last_offset() >= snapshot_offset {
                header_check.add(header, bytes);
                aborted.extend(producers.record(header, stored_marker(header, bytes)));
            }
            // The file knows the earlier epochs better, because compaction can have removed their first batches.
            if header.last_offset() >= self.recovery_point {
                epochs.assign(header.partition_leader_epoch, header.base_offset);
                *oldest_unflushed = header.max_timestamp.min(*oldest_unflushed);
            }
        };
        let (segment, recovery) = Segment::recover(
            self.partition_dir.clone(),
            base,
            self.now_ms,
            on_disk,
            self.config.index_interval_bytes,
            &mut verified,
        )?;

        // The mark comes first, because the transaction index and the next snapshot keep what the header has caused.
        if header_check.into_damage().is_some() {
            set_marker(self.partition_dir.disk(), &self.partition_dir.path.join(names::DAMAGED_PRODUCERS), true)?;
            loaded.has_damaged_producers = true;
        }
        if recovery.damaged_batches > 0 {
            let path = segment.path(names::LOG);
            tracing::error!(
                path = %path.display(),
                damaged_batches = recovery.damaged_batches,
                "the disk damaged records that were already flushed. The broker keeps them, and consumers fail at these offsets. \
                 `yeoul scrub --bootstrap-server BROKER` repairs them from another replica"
            );
        }

        for entry in aborted {
            segment.append_aborted(entry);
        }
        loaded.recovery.verified_bytes += recovery.verified_bytes;
        loaded.recovery.truncated_bytes += recovery.truncated_bytes;
        loaded.recovery.saved_bytes += recovery.saved_bytes;

        let segment = Arc::new(segment);
        loaded.segments.list.push(segment.clone());
        loaded.segments.unsynced.push(segment);

        let Some(next_base) = next_base else { return Ok(true) };
        // Zeroes that were truncated after the last batch are no loss.
        let is_complete = loaded.segments.list.last().is_some_and(|segment| segment.next_offset() >= next_base);
        // If a segment was not flushed, its end can be missing although the next segment exists.
        let was_flushed = next_base <= self.complete_below || crosses_boundary(base, next_base);
        Ok(is_complete || (recovery.fault.is_none() && was_flushed))
    }

    /// Removes the last segment if it follows a wide gap and has lost all records.
    /// Another leader can use the offsets of the gap.
    fn remove_last_gap(&self, loaded: &mut Loaded) -> Result<(), StorageError> {
        let [.., previous, last] = &loaded.segments.unsynced[..] else { return Ok(()) };
        if last.size() == 0 && last.base_offset() > previous.next_offset().max(self.complete_below) {
            self.remove_from(&[(last.base_offset(), 0)])?;
            loaded.segments.unsynced.pop();
            loaded.segments.list.pop();
        }
        Ok(())
    }

    /// Removes the segments after a truncated one, from the last one on. Another power failure does not bring them
    /// back, which matters if new records end where one of them starts.
    /// Saves those with valid batches, and returns their size.
    fn remove_from(&self, bases: &[(i64, u64)]) -> Result<u64, StorageError> {
        let path = &self.partition_dir.path;
        let mut saved_bytes = 0;
        for (base, size) in bases.iter().rev() {
            let segment = Segment::sealed(self.partition_dir.clone(), *base, *size, *base);
            saved_bytes += segment.save_or_remove(self.replay.appends_from(*base))?;
        }

        if !bases.is_empty() {
            self.partition_dir.disk().sync_dir(path).map_err(|source| StorageError::io(path, source))?;
        }
        Ok(saved_bytes)
    }
}

impl Log {
    /// Creates an empty log that starts at `start_offset`. Its directory must exist.
    pub(crate) fn create(
        context: Arc<Context<Log>>,
        id: TopicIdPartition,
        dir: PathBuf,
        config: LogConfig,
        start_offset: i64,
    ) -> Arc<Log> {
        let partition_dir = PartitionDir::of(&id, context.host.disk.clone(), dir);
        let last_deletion = context.last_deletion.load(Ordering::Acquire);
        let loaded = Loaded {
            segments: LoadedSegments::default(),
            producers: Producers::default(),
            producers_end: start_offset,
            has_damaged_producers: false,
            was_compacted: false,
            epochs: LeaderEpochs::default(),
            epochs_match_checksum: None,
            arrivals: Arrivals::default(),
            oldest_unflushed: i64::MAX,
            recovery: LogRecovery::default(),
        };
        let log = Log::assemble(context, id, partition_dir, config, loaded, (start_offset, start_offset));
        // The journal can contain the deletion of an earlier log of this partition. After a crash, only later records
        // in the journal show that the partition exists again.
        log.state.status.use_journal_until(Lsn(last_deletion));
        log
    }

    /// Opens the log in a directory, and replays its journal entries.
    pub(crate) fn open(
        context: Arc<Context<Log>>,
        config: LogConfig,
        mut files: LogFiles,
    ) -> Result<(Arc<Log>, LogRecovery), StorageError> {
        files.recovery_point = files.flushed_end();
        files.log_start = files.log_start.min(files.replay.truncated_to.unwrap_or(i64::MAX));
        let partition_dir = PartitionDir::of(&files.id, context.host.disk.clone(), files.dir.clone());
        let now_ms = context.host.clock.now_ms();

        if files.id.topic_id == protocol::Uuid::METADATA_TOPIC_ID {
            metadata_damage::remove(&mut files, &partition_dir)?;
        }

        // They do no harm if this fails.
        for path in files.leftovers() {
            let _ = partition_dir.disk().remove_file(&path);
        }

        let header_check = HeaderCheck::new(&files.id);
        let load = || load(&files, &partition_dir, &config, &header_check, now_ms);
        let loaded = match load() {
            // No segment was removed yet, so the list of files is still right.
            Err(StorageError::Segment(error))
                if matches!(*error, SegmentError::NoSpaceToSave { .. }) && context.free_space_for_small_file() =>
            {
                load()?
            }
            loaded => loaded?,
        };

        let mut recovery = loaded.recovery.clone();
        let files_start = files.log_start;
        let snapshots = files.snapshots();
        let stored_recovery_point = files.recovery_point;
        // A checkpoint limits the log start offset to the recovery point, so a lost recovery point must not start below
        // it.
        let flushed_min = if files.has_lost_recovery_point { files_start } else { 0 };
        let first = match loaded.segments.list.first() {
            Some(first) if !files.knows_log_start => first.base_offset(),
            _ => 0,
        };
        let points = (files.recovery_point.max(flushed_min), files_start.max(first));
        let oldest_unflushed = loaded.oldest_unflushed.min(files.replay.oldest_timestamp(stored_recovery_point));
        let Loaded { producers_end, has_damaged_producers, epochs_match_checksum, .. } = loaded;
        let log = Log::assemble(context, files.id, partition_dir, config, loaded, points);

        log.segments.load_marks(&files.entries)?;
        log.state.status.set_half_loaded(files.entries.iter().any(|entry| entry.name == names::BACKUP_LOADING));
        log.state.status.set_damaged_producers(has_damaged_producers);

        let end = log.log_end_offset();
        // After an interrupted truncation, there can be snapshots with truncated records.
        let is_loaded = |offset: i64| files.clean || offset <= stored_recovery_point;
        let is_truncated = snapshots.into_iter().any(|offset| offset > end && is_loaded(offset));
        // The producer snapshot at the end of the log is damaged or missing.
        let is_incomplete = files.clean && producers_end < end;
        if is_truncated {
            log.segments.remove_truncated_snapshots(end)?;
        }
        if is_truncated || is_incomplete {
            log.reset()?;
            // The next shutdown must store a new snapshot.
            log.segments.set_finished(false);
        }

        EpochCheck { log: &log, match_checksum: epochs_match_checksum }.run()?;
        if !files.clean {
            log.segments.flush_recovered(|offsets| files.replay.covers(offsets))?;
        }

        files.replay.apply(&log, files.recovery_point, &mut recovery)?;
        // Without a recovery point, records of any age would pass for new ones.
        if let Some(crashed_ms) = files.crashed_ms
            && !files.has_lost_recovery_point
        {
            log.recover_arrivals(stored_recovery_point, oldest_unflushed, crashed_ms);
        }
        if !files.clean && (!log.is_flushed() || log.local_log_start_offset() > files_start) {
            log.mark_dirty();
        }

        log.segments.suspect_marked(&files.entries);
        log.segments.load_newest_timestamp();
        // A broker can have more partitions than file descriptors.
        log.segments.release_files();
        Ok((log, recovery))
    }

    fn assemble(
        context: Arc<Context<Log>>,
        id: TopicIdPartition,
        partition_dir: Arc<PartitionDir>,
        config: LogConfig,
        loaded: Loaded,
        (recovery_point, log_start): (i64, i64),
    ) -> Arc<Log> {
        let end = loaded.segments.list.last().map_or(log_start, |segment| segment.next_offset()).max(log_start);
        let jitter_seed = context.host.random.next_u64();
        let active = match loaded.segments.list.last() {
            Some(active) => ActiveFacts::of(active.facts(), jitter_seed),
            None => ActiveFacts::starting_at(end, context.host.clock.now_ms(), jitter_seed),
        };

        let mut epochs = loaded.epochs;
        epochs.truncate_from_start(log_start);
        epochs.truncate_from_end(end);
        let recovery_point = if loaded.segments.finished { end } else { recovery_point };
        let offsets = LogOffsets::new(log_start, recovery_point, end);

        let writer = Writer {
            leadership: Leadership::default(),
            producers: loaded.producers,
            active,
            rolls_next: false,
            expects_retries: false,
            last_start: None,
            routing: Routing::starting_at(end, offsets.recovery_point()),
            snapshots: Vec::new(),
            snapshot_schedule: SnapshotSchedule::DUE,
        };

        let state = Arc::new(LogState {
            id,
            number: super::state::next_log_number(),
            context,
            config: ArcSwap::from_pointee(config),
            tier: TierBounds::default(),
            backup: Default::default(),
            epochs: RwLock::new(epochs),
            arrivals: Mutex::new(loaded.arrivals),
            tail: RwLock::new(Tail::starting_at(end)),
            offsets,
            aborted: RecentlyAborted::default(),
            status: Status::default(),
            backlog: Backlog::default(),
        });
        Arc::new(Log {
            segments: LogSegments::new(partition_dir, Arc::clone(&state), loaded.segments),
            state,
            writer: Mutex::new(writer),
            moving: MoveState::new(),
            was_compacted: loaded.was_compacted,
            watchers: Watchers::default(),
            counts: Counts::default(),
        })
    }

    /// Makes the creation of a log without a directory durable. After an error, the log is unusable.
    /// Blocks on disk I/O.
    pub(crate) fn journal_creation(self: &Arc<Self>) -> Result<(), StorageError> {
        // A lost entry resets only an intact log. That reset would miss the directory, and take the disk offline.
        self.state.status.mark_broken();
        let journal = &self.state.context.journal;
        let lsn = journal.submit(self.entry(EntryKind::Create, 0))?;
        journal.wait_durable(lsn)?;
        self.state.status.clear_broken();
        Ok(())
    }
}
