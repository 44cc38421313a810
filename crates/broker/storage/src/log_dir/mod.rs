//! A log directory: its logs, their journal, and the threads that write batches from the journal's queue to disk.
//!
//! The [introduction](crate#threads) of the crate lists the threads.

mod destage;
mod key_snapshot;
mod lifecycle;
mod options;
mod partitions;
mod status;
mod strays;
mod witness;

use std::path::Path;
use std::sync::Arc;

use host::FileLock;
use host::threads::{JoinHandle, Mutex, RwLock};
use protocol::TopicPartition;

pub use key_snapshot::KeySnapshot;
pub use lifecycle::close::recover;
pub use lifecycle::open::{LOCK_FILE, lock};
pub use lifecycle::report::RecoveryReport;
pub use options::LogDirOptions;
pub use partitions::history::History;
pub use partitions::truncate::FullTruncation;
pub use status::usage::LogDirUsage;

use crate::context::Context;
use crate::error::StorageError;
use crate::files::{TopicIdPartition, names, partition_metadata};
use crate::journal::{self, Journal};
use crate::log::{Log, LogConfig};
use destage::destager::request_journal_for_logs;
use lifecycle::broker_epoch::BrokerEpoch;
use partitions::delete::UnfinishedDeletions;
use strays::quarantine::Quarantine;

/// An open log directory, locked against other processes.
///
/// Dropping it has the effect of a crash: records that are not on disk are lost.
/// Use [`close`](LogDir::close) for a clean shutdown.
pub struct LogDir {
    context: Arc<Context<Log>>,
    options: LogDirOptions,
    quarantine: Arc<Quarantine>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    broker_epoch: Mutex<BrokerEpoch>,
    /// Held while a copy is created or deleted: a client can repeat its request, and two threads can delete the same
    /// copy.
    creating_copy: Mutex<()>,
    /// Shared while a stray directory is filled, so that an erasure can wait for it.
    creating_stray: RwLock<()>,
    /// Held during an erasure in former logs: two rewrites of a file would undo each other.
    erasing_former_logs: Mutex<()>,
    /// Held while logs are created or deleted.
    deletions: Mutex<UnfinishedDeletions>,
    ignores_case: bool,
    /// Released after everything else is closed.
    lock: Mutex<Option<Box<dyn FileLock>>>,
}

impl LogDir {
    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.context.dir
    }

    /// Returns whether the file system ignores the case of names, as those of macOS and Windows do.
    pub fn ignores_case(&self) -> bool {
        self.ignores_case
    }

    /// Returns the journal of the directory.
    pub fn journal(&self) -> &Journal {
        &self.context.journal
    }

    /// Accepts an [offer](Journal::offer_writes) of the journal. Blocks for one write, or leaves the appends to the
    /// journal's thread. The caller must hold no lock that a callback needs.
    pub fn write_in_place(&self) {
        self.context.journal.write_in_place(&*self.context.host.clock);
    }

    /// Returns the log of a partition, if it exists.
    pub fn log(&self, partition: &TopicPartition) -> Option<Arc<Log>> {
        self.context.logs.read().get(partition).cloned()
    }

    /// Returns all logs, in no particular order.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.context.logs.read().values().cloned().collect()
    }

    /// Returns the number of logs, including incomplete copies.
    pub fn log_count(&self) -> usize {
        self.context.logs.read().len() + self.context.futures.read().len()
    }

    /// Returns the log of a partition with the given settings, and creates it if it does not exist. The new directory
    /// is not flushed: the metadata log lists all partitions, and the journal holds all appended records.
    /// Can block on disk I/O.
    ///
    /// # Errors
    /// No log is created, and an existing log keeps its settings.
    ///
    /// - `OtherTopic`: the partition has a log with another topic id.
    /// - `OtherCase`: the log would share its directory with the log of another topic.
    /// - `Unopened`: the start found files of this partition, but could not open them.
    /// - A refusal or a disk error. A full disk also fails until earlier deletions are on disk.
    pub fn create_log(&self, id: &TopicIdPartition, config: LogConfig) -> Result<Arc<Log>, StorageError> {
        if config.ack_from_memory {
            self.allow_loss_in_a_crash()?;
        }

        let partition = id.topic_partition();
        if let Some(log) = self.log(&partition) {
            return update_existing(log, id, config);
        }

        self.check_online()?;
        let _no_new_copy = if self.ignores_case { Some(self.creating_copy.lock()) } else { None };
        // This lock also orders the creations. The list stays unlocked, because its readers must not wait for a disk
        // that hangs.
        let mut deletions = self.deletions.lock();
        self.finish_deletions(&mut deletions)?;
        // Another thread can have created the log while this one waited for the lock.
        if let Some(log) = self.log(&partition) {
            return update_existing(log, id, config);
        }

        self.check_unopened(id)?;
        let dir = self.context.dir.join(id.dir_name());
        self.make_dir(&dir, id)?;
        let log = Log::create(self.context.clone(), id.clone(), dir, config, 0);
        self.context.logs.write().insert(partition, log.clone());
        drop(deletions);

        request_journal_for_logs(&self.context, &self.options);
        Ok(log)
    }

    /// Gives the topic id to a log that has lost it, and opens the log again. The log must have no role yet.
    /// Blocks on disk I/O.
    ///
    /// # Errors
    /// A refusal or a disk error. The log then rejects appends until another call succeeds.
    pub fn adopt_log(&self, log: &Log, id: &TopicIdPartition) -> Result<(), StorageError> {
        log.close();
        // The journal names a log by its topic id, so it must hold nothing of this log.
        self.checkpoint()?;
        log.finish()?;

        partition_metadata::store(&*self.context.host.disk, &log.dir().join(partition_metadata::NAME), id.topic_id)?;
        log.delete(|| ());
        let adopted = self.open_again(log, id.clone(), log.dir().to_owned())?;
        adopted.take_producers_of(log);

        let mut cleaned_offsets = self.context.cleaned_offsets.lock();
        if let Some(offset) = cleaned_offsets.remove(log.id()) {
            cleaned_offsets.insert(id.clone(), offset);
        }
        self.context.logs.write().insert(id.topic_partition(), adopted);
        Ok(())
    }

    /// Fails if another log needs the same directory, now or at the end of its move.
    fn check_case(&self, id: &TopicIdPartition) -> Result<(), StorageError> {
        let collides = |other: &&TopicPartition| {
            other.partition == id.partition && other.topic != id.topic && other.topic.eq_ignore_ascii_case(&id.topic)
        };
        // Keep this order, because a copy can become a log meanwhile.
        let copy = self.context.futures.read().keys().find(collides).cloned();
        let log = self.context.logs.read().keys().find(collides).cloned();
        let unopened = self.context.unopened.read().keys().find(collides).cloned();
        let Some(other) = copy.or(log).or(unopened) else { return Ok(()) };
        Err(StorageError::OtherCase { dir: self.context.dir.join(id.dir_name()), other: other.topic })
    }

    fn make_dir(&self, dir: &Path, id: &TopicIdPartition) -> Result<(), StorageError> {
        if self.ignores_case {
            self.check_case(id)?;
        }

        let disk = &*self.context.host.disk;
        let make = || {
            disk.create_dir_all(dir)?;
            let metadata = disk.open(&dir.join(partition_metadata::NAME), host::OpenMode::ReadWrite)?;
            let text = partition_metadata::encode(id.topic_id);
            metadata.write_all_at(text.as_bytes(), 0)?;
            // Truncate only if needed: some file systems flush a truncated file when it is closed.
            if metadata.len()? == text.len() as u64 { Ok(()) } else { metadata.set_len(text.len() as u64) }
        };

        let is_new = !disk.exists(dir);
        if let Err(source) = make() {
            // The broker may create the log in another directory next, and a partition must have only one folder.
            if is_new {
                let _ = disk.remove_dir_all(dir);
            }
            return Err(StorageError::io(dir, source));
        }

        if dir.ends_with(names::METADATA_DIR) {
            let guarded = journal::guard_metadata_log(disk, &self.context.dir);
            guarded.map_err(|source| StorageError::io(dir, source))?;
        }
        self.context.work.name_added();
        Ok(())
    }

    /// Returns the free and total space of the file system. Blocks on disk I/O.
    ///
    /// # Errors
    /// `Io` if the operating system cannot answer. The directory stays online.
    pub fn space(&self) -> Result<host::Space, StorageError> {
        let space = self.context.host.disk.space(&self.context.dir);
        space.map_err(|source| StorageError::io(&self.context.dir, source))
    }

    /// Writes all durable batches to the segments, flushes them and frees the journal. Blocks on disk I/O.
    ///
    /// # Errors
    /// `Offline` or `Closed` if the destage thread has stopped, or a disk error. The journal keeps its records. On a
    /// full disk, the directory rejects appends until a later checkpoint succeeds.
    /// Any other disk error takes it offline.
    pub fn checkpoint(&self) -> Result<(), StorageError> {
        self.context.work.checkpoint_and_wait()
    }
}

/// Updates the settings of an existing log.
fn update_existing(log: Arc<Log>, id: &TopicIdPartition, config: LogConfig) -> Result<Arc<Log>, StorageError> {
    if log.id().topic_id != id.topic_id && !log.id().topic_id.is_zero() {
        return Err(StorageError::OtherTopic(id.dir_name()));
    }
    log.update_config(config);
    Ok(log)
}

/// Returns whether `name` is the name of a partition directory.
fn is_partition(name: &str) -> bool {
    names::partition_in(name).is_some()
}

impl Drop for LogDir {
    fn drop(&mut self) {
        self.stop_threads(false);
        // Break the reference cycle between the logs and the directory.
        self.context.work.clear();
        self.context.announcer.clear();
        self.context.logs.write().clear();
        self.context.futures.write().clear();
    }
}

impl std::fmt::Debug for LogDir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LogDir({})", self.context.dir.display())
    }
}
