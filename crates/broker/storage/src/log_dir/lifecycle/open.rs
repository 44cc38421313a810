//! Opens a log directory, and recovers it after a crash.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use host::threads::{self, Mutex, RwLock};
use host::{DirEntry, Disk, FileLock, HashMap, HashSet, Host};
use protocol::{TopicPartition, Uuid};

use super::broker_epoch::{self, BrokerEpoch};
use super::lost_records::find_lost_records;
use super::unopened::incomplete;
use crate::context::{Context, FLUSHING_THREADS, MEMORY_THREADS, Offsets, SpaceLimits, UnopenedLog};
use crate::error::{LostRecords, StorageError};
use crate::files::offset_checkpoint::{self, PartitionOffset};
use crate::files::{
    FileError, TopicIdPartition, clean_shutdown, make_durable_dir, names, partition_metadata, store_whole,
};
use crate::journal::{self, Entry, FoundJournal, JournalParts, ReadEntry};
use crate::log::{Log, LogConfig, LogFiles, Replay, RetentionRules, finish_deletion, finish_replacement};
use crate::log_dir::destage::destager::Destager;
use crate::log_dir::partitions::delete;
use crate::log_dir::partitions::futures::copied_partition;
use crate::log_dir::partitions::rebuilds::rebuild_indexes;
use crate::log_dir::strays::quarantine::Quarantine;
use crate::log_dir::strays::saved;
use crate::log_dir::{LogDir, LogDirOptions, RecoveryReport, is_partition};

/// Interval between progress messages of a long recovery.
const PROGRESS: Duration = Duration::from_secs(1);

/// How the previous broker stopped.
struct LastShutdown {
    clean: bool,
    broker_epoch: Option<i64>,
    journal: Option<JournalContent>,
    /// The last write to that journal, in milliseconds since 1970.
    crashed_ms: Option<i64>,
}

/// The contents of a journal that was found after a crash.
struct JournalContent {
    entries: Vec<ReadEntry>,
    bytes: u64,
    lost_records: LostRecords,
}

/// Logs by partition.
pub(crate) type Logs = RwLock<HashMap<TopicPartition, Arc<Log>>>;

/// What the journal and the checkpoint files say about all logs.
struct Opening<'a> {
    clean: bool,
    crashed_ms: Option<i64>,
    replays: Replays,
    /// Logs with changes that may be only in the journal.
    journaled: HashSet<TopicPartition>,
    recovery_points: Offsets,
    has_lost_recovery_points: bool,
    /// The cleaner stores the recovery points first, so a lower recovery point is outdated.
    cleaned_offsets: Offsets,
    log_starts: Offsets,
    /// Partition directories whose saved files must move to a stray directory.
    dirs_with_saved_files: Vec<PathBuf>,
    report: &'a mut RecoveryReport,
}

impl LogDir {
    /// Opens a log directory, or creates it. After a clean shutdown, this only reads the ends of the logs. After a
    /// crash, it verifies all batches above the recovery points and replays the journal.
    ///
    /// # Errors
    /// - `Locked`: another process uses the directory. No log is changed.
    /// - `NewerJournal` or `UnreleasedJournal`: another version has left its journal. No log is changed.
    /// - `LostRecords`: more acknowledged records are missing than [`LogDirOptions::accepted_lost_records`] allows.
    /// - `Io` if a partition directory is a symbolic link. No log is changed.
    /// - A disk error. The next call repeats the recovery. Damaged files of a single log are no error, unless the
    ///   journal has changes for it and the node has no [peers](LogDirOptions::has_peers): the log stays
    ///   [unopened](LogDir::is_unopened).
    pub fn open(
        host: Host,
        path: &Path,
        options: LogDirOptions,
    ) -> Result<(Arc<LogDir>, RecoveryReport), StorageError> {
        let started = host.clock.monotonic();
        let disk = host.disk.clone();
        let lock = lock(&host, path)?;
        let entries = disk.list(path).map_err(|source| StorageError::io(path, source))?;
        check_no_links(&*disk, path, &entries)?;

        let space = disk.space(path).map_err(|source| StorageError::io(path, source))?;
        let space_limits = SpaceLimits::of(space.total_bytes);
        let options = options.within(&space_limits);

        let (parts, last_shutdown) = open_journal(&host, path, &entries, &options)?;
        let context = Arc::new(Context::new(host, path, options.limits(space_limits), parts));
        let mut report = RecoveryReport {
            clean: last_shutdown.clean,
            broker_epoch: last_shutdown.broker_epoch,
            ..RecoveryReport::default()
        };
        let log_dir = Arc::new(LogDir {
            context: context.clone(),
            options,
            quarantine: Arc::new(Quarantine::new(disk.clone())),
            threads: Mutex::default(),
            broker_epoch: Mutex::new(BrokerEpoch::new(last_shutdown.broker_epoch)),
            creating_copy: Mutex::default(),
            creating_stray: RwLock::default(),
            erasing_former_logs: Mutex::default(),
            deletions: Mutex::default(),
            ignores_case: disk.exists(&path.join(LOCK_FILE.to_ascii_uppercase())),
            lock: Mutex::new(Some(lock)),
        });

        log_dir.open_logs(&entries, last_shutdown, &mut report)?;
        context.reserve.refill(&*context.host.disk);
        context.journal.upgrade()?;

        if report.verified_bytes + report.journal_bytes >= log_dir.options.checkpoint_bytes / 2 {
            // Otherwise, each of several crashes in a row would add to the bytes that the next start reads.
            context.work.request_checkpoint();
        }
        if report.had_journal {
            // The crash can have come between a deletion and its wipe.
            context.work.journal_needs_wipe();
        }

        // Keep this order: a checkpoint raises the recovery points before it stores them.
        let notes = log_dir.logs().iter().filter_map(Log::recovery_note).collect();
        log_dir.start_threads().map_err(|source| StorageError::io(path, source))?;
        log_dir.journal_recovery_notes(notes)?;
        log_dir.try_to_finish_deletions(&mut log_dir.deletions.lock())?;

        report.unopened_logs = context.unopened.read().len();
        report.took = context.host.clock.monotonic().saturating_sub(started);
        Ok((log_dir, report))
    }

    /// Writes the [notes](Log::recovery_note), and waits until they are on disk.
    fn journal_recovery_notes(&self, notes: Vec<Entry>) -> Result<(), StorageError> {
        if notes.is_empty() {
            return Ok(());
        }

        let journal = &self.context.journal;
        match journal.submit_all(notes.into_iter()).and_then(|last| journal.wait_durable(last)) {
            // A full disk must not prevent the start. Each log repeats its note before its next write.
            Err(StorageError::Failing(_)) => {
                // Even a failed checkpoint resets the logs that have lost their notes.
                let _ = self.checkpoint();
                Ok(())
            }
            written => written,
        }
    }

    fn open_logs(
        &self,
        entries: &[DirEntry],
        last_shutdown: LastShutdown,
        report: &mut RecoveryReport,
    ) -> Result<(), StorageError> {
        let mut replays = Replays::default();
        if let Some(JournalContent { entries, bytes, lost_records }) = last_shutdown.journal {
            report.had_journal = true;
            report.journal_bytes = bytes;
            report.lost_records = lost_records;
            let is_kept = |entry: &ReadEntry| {
                !(self.options.sets_metadata_log_aside && entry.log.topic_id == Uuid::METADATA_TOPIC_ID)
            };
            for entry in entries.into_iter().filter(is_kept) {
                replays.add(entry);
            }
        }

        let recovery_points = self.load_offsets(offset_checkpoint::RECOVERY_POINT)?;
        let has_lost_recovery_points = recovery_points.is_empty() && self.has_lost_recovery_points();
        let log_starts = self.load_offsets(offset_checkpoint::LOG_START)?;

        if replays.by_log.values().any(|replay| replay.deleted) {
            // The next start would delete a new log of the same partition, unless the journal has its records.
            self.context.last_deletion.store(self.context.journal.durable().0, Ordering::Release);
        }

        let journaled = replays.unfinished_logs();
        let truncations = replays.truncations(entries);
        let mut opening = Opening {
            clean: last_shutdown.clean,
            crashed_ms: last_shutdown.crashed_ms,
            journaled,
            replays,
            recovery_points,
            has_lost_recovery_points,
            cleaned_offsets: self.load_offsets(offset_checkpoint::CLEANER)?,
            log_starts,
            dirs_with_saved_files: Vec::new(),
            report,
        };

        let mut progress = Progress::new(&self.context, entries.len());
        let (copies, mut others): (Vec<_>, Vec<_>) =
            entries.iter().filter(|entry| entry.is_dir).partition(|entry| copied_partition(&entry.name).is_some());
        // On a full disk, a recovery can need the space of deleted logs.
        others.sort_by_key(|entry| !names::is_deleted_dir(&entry.name));
        // The copies come last, because a copy is incomplete if its original log is here too.
        for entry in others.into_iter().chain(copies) {
            self.open_entry(&entry.name, &mut opening)?;
            progress.step(&self.context);
        }

        self.create_missing_logs(&mut opening)?;
        check_lost_records(&self.context.dir, &self.options, &opening.report.lost_records)?;
        // Until the operator accepts a loss, the saved files must show it to each start.
        opening.report.saved_dirs = self.move_all_saved_files(&opening.dirs_with_saved_files)?;

        let is_stored = |log: &Arc<Log>| {
            log.recovery_point() <= opening.recovery_points.get(&log.id().topic_partition()).copied().unwrap_or(0)
        };
        let is_new = self.context.unopened.read().is_empty()
            && self.context.all_logs().iter().all(|log| log.log_end_offset() == 0);
        if has_lost_recovery_points && is_new {
            self.context.store_offset_file(&self.path().join(offset_checkpoint::RECOVERY_POINT), &[])?;
        } else if has_lost_recovery_points || (last_shutdown.clean && !self.logs().iter().all(is_stored)) {
            // The next start needs the recovery points to recognize the gaps of compacted logs.
            self.context.work.request_checkpoint();
        }

        let high_watermarks = self.load_offsets(offset_checkpoint::HIGH_WATERMARK)?;
        self.verify_broker_epoch([&opening.recovery_points, &high_watermarks], &truncations)?;
        if opening.report.broker_epoch.is_some_and(|epoch| epoch != self.broker_epoch()) {
            opening.report.broker_epoch = None;
        }
        self.context.note_high_watermarks(high_watermarks);
        self.context.lower_high_watermarks()?;
        self.note_cleaned_offsets(&opening.cleaned_offsets)?;
        self.remove_deleted_offsets(opening.recovery_points.keys().chain(opening.log_starts.keys()))
    }

    /// Returns whether the file with the recovery points is damaged or missing.
    /// A directory gets this file before its first record.
    fn has_lost_recovery_points(&self) -> bool {
        let disk = &*self.context.host.disk;
        let path = self.path().join(offset_checkpoint::RECOVERY_POINT);
        !disk.exists(&path) || offset_checkpoint::load(disk, &path).is_err()
    }

    /// Removes deleted logs from the checkpoint files, so that a new log of the same name does not start with old
    /// offsets.
    fn remove_deleted_offsets<'a>(
        &self,
        mut known: impl Iterator<Item = &'a TopicPartition>,
    ) -> Result<(), StorageError> {
        let is_here = |partition| self.log(partition).is_some() || self.future_log(partition).is_some();
        if known.all(is_here) { Ok(()) } else { self.context.store_recovery_points() }
    }

    /// Opens an entry of the log directory if it contains a log.
    fn open_entry(&self, name: &str, opening: &mut Opening<'_>) -> Result<(), StorageError> {
        let dir = self.context.dir.join(name);
        if delete::is_note(name) {
            self.empty_note(&dir)?;
            self.deletions.lock().begin().notes.push(dir);
        } else if names::is_deleted_dir(name) {
            self.context.remove_after(vec![dir], Duration::ZERO);
        } else if delete::is_stray(name) {
            if !self.quarantine.adopt(&dir) {
                tracing::warn!(
                    dir = %dir.display(),
                    "found a stray partition directory, which the cluster metadata does not know. Delete it if you do not need its \
                     records"
                );
            }
        } else if self.options.sets_metadata_log_aside && name == names::METADATA_DIR {
            return self.set_metadata_log_aside(&dir);
        } else if is_partition(name) {
            return match self.open_log(name, dir.clone(), &self.context.logs, opening) {
                Err(error) if error.concerns_one_log() => self.skip_log(name, dir, error, opening),
                opened => opened,
            };
        } else if let Some(partition) = copied_partition(name).filter(|name| is_partition(name)) {
            let known = names::partition_in(partition).map(|(topic, number)| TopicPartition::new(topic, number));
            if known.is_some_and(|known| self.log(&known).is_some()) {
                // The original log is here too, so the copy was not complete.
                return self.rename_and_remove(&dir, Duration::ZERO);
            }
            return self.open_log(partition, dir, &self.context.futures, opening);
        }
        Ok(())
    }

    /// Skips a log with damaged files. Fails if only the journal holds changes of the log, because they would be lost.
    fn skip_log(
        &self,
        name: &str,
        dir: PathBuf,
        error: StorageError,
        opening: &Opening<'_>,
    ) -> Result<(), StorageError> {
        let known = names::partition_in(name).map(|(topic, number)| TopicPartition::new(topic, number));
        let is_saved = self.context.host.disk.exists(&dir.join(names::INCOMPLETE));
        let Some(partition) = known.filter(|partition| is_saved || !opening.journaled.contains(partition)) else {
            if name == names::METADATA_DIR {
                return Err(StorageError::Unopened { dir, reason: error.to_string().into() });
            }
            return Err(error);
        };

        let disk = &*self.context.host.disk;
        let log = UnopenedLog {
            topic_id: partition_metadata::load(disk, &dir.join(partition_metadata::NAME)).ok().flatten(),
            dir,
            recovery_point: opening.recovery_points.get(&partition).copied(),
            log_start: opening.log_starts.get(&partition).copied(),
            error,
        };
        self.add_unopened(partition, log);
        Ok(())
    }

    /// Opens the log of the partition `name` in directory `dir`, and adds it to `logs`.
    fn open_log(&self, name: &str, dir: PathBuf, logs: &Logs, opening: &mut Opening<'_>) -> Result<(), StorageError> {
        let Some((topic, number)) = names::partition_in(name) else { return Ok(()) };
        let partition = TopicPartition::new(topic, number);
        let disk = &*self.context.host.disk;
        let list = || disk.list(&dir).map_err(|source| StorageError::io(&dir, source));
        let mut entries = list()?;
        if finish_replacement(&self.context.host.disk, &dir, &entries)? {
            entries = list()?;
        }
        if finish_deletion(&self.context.host.disk, &dir, &entries)? {
            entries = list()?;
        }

        let known_id = self.load_topic_id(&dir, &partition, opening)?;
        let (topic_id, mut replay) = opening.replays.take(&partition, known_id);
        if replay.deleted {
            opening.report.deleted_logs += 1;
            return self.rename_and_remove(&dir, Duration::ZERO);
        }

        let mark = dir.join(names::INCOMPLETE);
        if entries.iter().any(|entry| entry.name == names::INCOMPLETE) {
            return Err(incomplete(&mark));
        }

        let has_start = opening.log_starts.contains_key(&partition);
        if topic_id.is_zero() && replay.is_empty() && !has_start && is_unused(&entries) {
            // The broker creates the partition again, with the topic id from the cluster metadata.
            return self.rename_and_remove(&dir, Duration::ZERO);
        }

        let log_start = opening.log_starts.get(&partition).copied().unwrap_or(0);
        let mut recovery_point = opening.recovery_points.get(&partition).copied().unwrap_or(0);
        if !dir.ends_with(name) && is_unused(&entries) {
            // A new copy can start above 0, and a crash can separate its recovery point from its log start offset.
            recovery_point = recovery_point.min(log_start);
            // Before a first batch that follows a gap, the journal notes that start as the flushed end.
            replay.flushed_end = replay.flushed_end.min(log_start);
        }

        // Only another replica can restore missing segments.
        let is_served = dir.ends_with(name) && topic_id != Uuid::METADATA_TOPIC_ID;
        let is_outdated = opening.cleaned_offsets.get(&partition).is_some_and(|cleaned| *cleaned > recovery_point);
        replay.refuses_gap = is_served && self.options.has_peers && !opening.clean;
        let journaled_batches = if replay.refuses_gap { Some(replay.batches()) } else { None };
        let files = LogFiles {
            id: TopicIdPartition::new(partition.topic.clone(), topic_id, number),
            dir,
            entries,
            recovery_point,
            has_lost_recovery_point: opening.has_lost_recovery_points || is_outdated,
            log_start,
            was_compacted: opening.cleaned_offsets.contains_key(&partition),
            knows_log_start: is_served && (has_start || self.is_of_witness()),
            clean: opening.clean,
            crashed_ms: opening.crashed_ms,
            replay,
        };

        match (self.add_log(files, logs, opening), journaled_batches) {
            (Err(error), Some(batches))
                if error.is_damaged_batch() || matches!(error, StorageError::Unopened { .. }) =>
            {
                tracing::error!(%partition, %error, "the journal cannot complete a damaged log");
                store_whole(disk, &mark, &batches.concat())?;
                Err(incomplete(&mark))
            }
            (added, _) => added,
        }
    }

    /// Returns the topic id of a partition directory.
    /// The file of a new partition is not flushed, so a power failure can damage it.
    fn load_topic_id(
        &self,
        dir: &Path,
        partition: &TopicPartition,
        opening: &Opening<'_>,
    ) -> Result<Option<Uuid>, StorageError> {
        let disk = &*self.context.host.disk;
        let path = dir.join(partition_metadata::NAME);
        // `yeoul storage format` creates this directory before it contains a log.
        let reserved = dir.ends_with(names::METADATA_DIR).then_some(Uuid::METADATA_TOPIC_ID);
        let stored = match partition_metadata::load(disk, &path) {
            Ok(Some(stored)) => stored,
            // Apache Kafka does not start with a damaged file. After a crash, the first flush replaces it.
            Err(FileError::Malformed { .. }) if reserved.is_some() && opening.clean => Uuid::ZERO,
            _ => return Ok(reserved),
        };

        let topic_id = reserved.unwrap_or_else(|| opening.replays.correct_topic_id(partition, stored));
        if topic_id != stored {
            tracing::warn!(path = %path.display(), %stored, %topic_id, "the broker corrects a damaged topic id");
            partition_metadata::store(disk, &path, topic_id)?;
        }
        Ok(Some(topic_id))
    }

    fn add_log(&self, files: LogFiles, logs: &Logs, opening: &mut Opening<'_>) -> Result<(), StorageError> {
        // Keep everything until the topic's own retention settings are known: on a full disk, expired segments are
        // deleted at once.
        let retention = RetentionRules::KEEP;
        let config = LogConfig { retention, ..self.options.default_config.clone() };

        let flushed_end = files.flushed_end();
        // A crash can have interrupted the previous recovery.
        let had_saved_files = files.entries.iter().any(saved::is_saved);
        let (log, recovery) = Log::open(self.context.clone(), config, files)?;
        let partition = log.id().topic_partition();
        opening.report.add(&partition, &recovery);

        let has_saved_files = had_saved_files || recovery.saved_bytes > 0;
        if has_saved_files {
            opening.dirs_with_saved_files.push(log.dir().to_owned());
        }

        let log_end_offset = log.log_end_offset();
        let is_future = !log.dir().ends_with(log.id().dir_name());
        let is_served_without_peers = !is_future && !self.options.has_peers;
        // Without the last metadata records, the broker would set the partitions of the newest topics aside as strays.
        if (has_saved_files && is_served_without_peers) || log.id().topic_id == Uuid::METADATA_TOPIC_ID {
            opening.report.lost_records.missing.add(partition.clone(), log_end_offset..flushed_end);
        } else if log_end_offset < flushed_end {
            tracing::error!(
                %partition, log_end_offset, flushed_end,
                "the log has lost its last records, because a file is shortened or missing. A follower copies them again. Without another \
                 replica, new records get their offsets"
            );
        }

        logs.write().insert(partition, log);
        Ok(())
    }

    /// Creates the logs whose records are in the journal but whose directories were lost in a power failure.
    fn create_missing_logs(&self, opening: &mut Opening<'_>) -> Result<(), StorageError> {
        for (id, replay) in std::mem::take(&mut opening.replays.by_log) {
            let partition = id.topic_partition();
            let is_here = self.log(&partition).is_some() || self.future_log(&partition).is_some();
            if replay.deleted || is_here {
                continue;
            }

            let dir = self.context.dir.join(id.dir_name());
            if self.context.host.disk.exists(&self.note_of(&id)) {
                let log = Log::create(self.context.clone(), id, dir, self.options.default_config.clone(), 0);
                self.deletions.lock().begin().unjournaled.push(log);
                continue;
            }
            if replay.is_empty() {
                continue;
            }

            self.make_dir(&dir, &id)?;
            opening.report.recreated_logs += 1;
            let files = LogFiles {
                was_compacted: false,
                id,
                dir,
                entries: Vec::new(),
                recovery_point: 0,
                has_lost_recovery_point: false,
                log_start: 0,
                knows_log_start: false,
                clean: false,
                crashed_ms: opening.crashed_ms,
                replay,
            };
            self.add_log(files, &self.context.logs, opening)?;
        }
        Ok(())
    }

    fn load_offsets(&self, name: &str) -> Result<Offsets, StorageError> {
        let path = self.context.dir.join(name);
        let entries = match offset_checkpoint::load(&*self.context.host.disk, &path) {
            Err(error @ FileError::Malformed { .. }) => {
                // As in Kafka: recovery reads these logs from their first segment on, which also determines their log
                // start offset. The cleaner takes them for dirty.
                tracing::error!(%error, "the broker ignores a damaged checkpoint file");
                Vec::new()
            }
            loaded => loaded?,
        };

        // A full disk must not prevent the start. The next checkpoint also replaces the file.
        let _ = offset_checkpoint::repair(&*self.context.host.disk, &path);
        let to_pair = |PartitionOffset { topic, partition, offset }| (TopicPartition::new(topic, partition), offset);
        Ok(entries.into_iter().map(to_pair).collect())
    }

    fn start_threads(&self) -> io::Result<()> {
        let destager = Destager::new(self);
        let destager = threads::spawn("yeoul-destage", move || destager.run())?;
        let context = self.context.clone();
        let journal =
            threads::spawn("yeoul-journal", move || context.journal.run(&*context.host.disk, &context.host.clock))?;
        let context = self.context.clone();
        let remover = threads::spawn("yeoul-remove", move || context.remove_what_is_due())?;
        let context = self.context.clone();
        let rebuilder = threads::spawn("yeoul-rebuild", move || rebuild_indexes(&context))?;

        let mut threads = self.threads.lock();
        for _ in 0..FLUSHING_THREADS {
            let context = self.context.clone();
            threads.push(threads::spawn("yeoul-segment", move || context.segment_writers.run(Log::write_segment))?);
        }
        for _ in 0..MEMORY_THREADS {
            let context = self.context.clone();
            threads.push(threads::spawn("yeoul-memory", move || context.memory_writers.run(Log::write_segment))?);
        }

        // `stop_threads` expects the journal's thread at the end.
        threads.extend([destager, remover, rebuilder, journal]);
        Ok(())
    }
}

/// Refuses a symbolic link to a partition directory.
/// A listing shows it as a file, so a new log would replace its records.
fn check_no_links(disk: &dyn Disk, path: &Path, entries: &[DirEntry]) -> Result<(), StorageError> {
    let mut files =
        entries.iter().filter(|entry| !entry.is_dir && is_partition(&entry.name)).map(|entry| path.join(&entry.name));
    let Some(link) = files.find(|file| disk.list(file).is_ok()) else { return Ok(()) };

    let advice = "a partition directory must not be a symbolic link. Replace the link with the directory. \
                  To use another disk, add it to `log.dirs`";
    Err(StorageError::io(&link, io::Error::other(advice)))
}

/// Returns whether the files of a partition directory show that it never had records.
fn is_unused(entries: &[DirEntry]) -> bool {
    let is_empty = |entry: &DirEntry| {
        !entry.is_dir && entry.len == 0 && names::offset_in(&entry.name, names::LOG).unwrap_or(0) == 0
    };
    entries.iter().all(|entry| entry.name == partition_metadata::NAME || is_empty(entry))
}

/// The file that a broker locks in each log directory, as Apache Kafka does.
pub const LOCK_FILE: &str = ".lock";

/// Locks a log directory against other brokers until the lock is dropped. Creates the directory if it does not exist.
///
/// # Errors
/// `Locked` if another broker holds the lock; the call does not wait.
/// `Io` if the directory or the lock file cannot be created.
pub fn lock(host: &Host, path: &Path) -> Result<Box<dyn FileLock>, StorageError> {
    make_durable_dir(&*host.disk, path).map_err(|source| StorageError::io(path, source))?;
    host.disk.lock(&path.join(LOCK_FILE)).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => StorageError::Locked(path.to_owned()),
        _ => StorageError::io(path, source),
    })
}

/// Returns an error if more acknowledged records are lost than the operator accepted.
fn check_lost_records(dir: &Path, options: &LogDirOptions, lost_records: &LostRecords) -> Result<(), StorageError> {
    if lost_records.count() <= options.accepted_lost_records {
        return Ok(());
    }
    Err(StorageError::LostRecords { dir: dir.to_owned(), lost_records: Arc::new(lost_records.clone()) })
}

/// Reads and removes the marker of a clean shutdown, and opens the journal or creates a new one. Fails before it
/// changes the disk if a damaged journal has lost more records than the operator accepted.
fn open_journal(
    host: &Host,
    path: &Path,
    entries: &[DirEntry],
    options: &LogDirOptions,
) -> Result<(JournalParts, LastShutdown), StorageError> {
    let disk = &*host.disk;
    let marker_path = path.join(clean_shutdown::NAME);
    let marker = clean_shutdown::load(disk, &marker_path)?;
    let io_error = |source| StorageError::io(path, source);

    let mut found = FoundJournal::read(disk, path)?;
    let journal = found.as_mut().map(|found| take_content(found, entries));
    if let Some(journal) = &journal {
        check_lost_records(path, options, &journal.lost_records)?;
    }

    let has_no_gap = journal.as_ref().is_some_and(|journal| journal.lost_records == LostRecords::default());
    let is_complete = has_no_gap && options.accepted_lost_records == 0;
    let crashed_epoch = broker_epoch::recover(disk, path, is_complete)?;
    let marked_epoch = match marker {
        Some(marker) if journal.is_none() || is_complete => marker.broker_epoch,
        _ => None,
    };

    // Read this time before the journal opens, which renews it.
    let ring = path.join(names::JOURNAL_DIR).join(names::JOURNAL_RING);
    let crashed_ms = found.as_ref().and_then(|_| disk.open(&ring, host::OpenMode::Read).ok()?.modified_ms().ok());
    let parts = match found {
        Some(found) => found.open(disk, path)?,
        None => JournalParts::format(disk, path, &*host.random, &options.journal_limits())?,
    };

    // Keep this order: if the disk has no space for the journal, the marker must preserve the broker epoch.
    if marked_epoch.is_some() {
        broker_epoch::keep_marker(disk, path, &marker_path).map_err(io_error)?;
    } else if marker.is_some() {
        disk.remove_file(&marker_path).map_err(io_error)?;
    }
    // One flush covers the removed marker and the new journal.
    disk.sync_dir(path).map_err(io_error)?;
    journal::guard_metadata_log(disk, path).map_err(io_error)?;

    // A clean shutdown writes the marker and then removes the journal.
    // A marker next to a journal therefore proves only the epoch.
    let clean = marker.is_some() && journal.is_none();
    Ok((parts, LastShutdown { clean, broker_epoch: marked_epoch.or(crashed_epoch), journal, crashed_ms }))
}

fn take_content(found: &mut FoundJournal, directory: &[DirEntry]) -> JournalContent {
    let directories = directory.iter().filter(|entry| entry.is_dir).map(|entry| entry.name.as_str());
    let entries = std::mem::take(&mut found.recovered.entries);
    let (entries, lost_records) = find_lost_records(entries, &found.recovered.gaps, directories.collect());
    JournalContent { entries, bytes: found.recovered.bytes(), lost_records }
}

/// The journal entries to replay, by log.
#[derive(Default)]
struct Replays {
    by_log: HashMap<TopicIdPartition, Replay>,
    /// A partition has several topic ids if its topic was deleted and created again.
    topic_ids: HashMap<TopicPartition, HashSet<Uuid>>,
}

impl Replays {
    fn add(&mut self, entry: ReadEntry) {
        let replay = self.by_log.entry(entry.log.clone()).or_insert_with_key(|log| {
            self.topic_ids.entry(log.topic_partition()).or_default().insert(log.topic_id);
            Replay::default()
        });
        replay.add(entry);
    }

    /// Corrects a flipped bit of a stored topic id.
    /// Topic ids are random, so the ids of two topics differ in many bytes.
    fn correct_topic_id(&self, partition: &TopicPartition, stored: Uuid) -> Uuid {
        let Some(ids) = self.topic_ids.get(partition) else { return stored };
        if ids.contains(&stored) {
            return stored;
        }

        ids.iter().copied().find(|id| partition_metadata::differing_bytes(*id, stored) == 1).unwrap_or(stored)
    }

    /// Returns the ends of the logs that the broker has just truncated, and 0 for the logs that it has deleted.
    fn truncations(&self, entries: &[DirEntry]) -> Offsets {
        let new_end = |replay: &Replay| if replay.deleted { Some(0) } else { replay.end_after_truncation() };
        let journaled = self.by_log.iter().filter_map(|(id, replay)| Some((id.topic_partition(), new_end(replay)?)));

        // A new topic can have the name of a deleted one.
        let live = self.by_log.iter().filter(|(_, replay)| new_end(replay).is_none() && !replay.is_empty());
        let live: HashSet<_> = live
            .filter(|(id, _)| self.topic_ids[&id.topic_partition()].len() > 1)
            .map(|(id, _)| id.topic_partition())
            .collect();

        // A full disk keeps a deletion out of the journal.
        let noted = entries.iter().filter_map(|entry| Some((delete::noted_partition(&entry.name)?, 0)));
        journaled.chain(noted).filter(|(partition, end)| *end > 0 || !live.contains(partition)).collect()
    }

    /// Returns the logs whose files lack changes that are in the journal.
    fn unfinished_logs(&self) -> HashSet<TopicPartition> {
        let unfinished = self.by_log.iter().filter(|(_, replay)| replay.deleted || !replay.is_empty());
        unfinished.map(|(id, _)| id.topic_partition()).collect()
    }

    /// Removes and returns the entries of the log in a directory.
    /// Uses the topic id of the journal if the directory has none.
    fn take(&mut self, partition: &TopicPartition, known_id: Option<Uuid>) -> (Uuid, Replay) {
        let same = |id: &TopicIdPartition| id.topic == partition.topic && id.partition == partition.partition;
        // The directory belongs to a deleted log only if the journal knows no later one.
        let in_journal = || {
            let logs = self.by_log.iter().filter(|(id, _)| same(id));
            logs.min_by_key(|(_, replay)| replay.deleted).map(|(id, _)| id.topic_id)
        };

        let topic_id = known_id.or_else(in_journal).unwrap_or(Uuid::ZERO);
        let id = TopicIdPartition::new(partition.topic.clone(), topic_id, partition.partition);
        (topic_id, self.by_log.remove(&id).unwrap_or_default())
    }
}

/// Logs the progress of a long recovery.
struct Progress {
    total: usize,
    done: usize,
    logged_at: Duration,
}

impl Progress {
    fn new(context: &Context<Log>, total: usize) -> Progress {
        Progress { total, done: 0, logged_at: context.host.clock.monotonic() }
    }

    fn step(&mut self, context: &Context<Log>) {
        self.done += 1;
        let now = context.host.clock.monotonic();
        if now.saturating_sub(self.logged_at) >= PROGRESS {
            tracing::info!(done = self.done, total = self.total, "recovering logs");
            self.logged_at = now;
        }
    }
}
