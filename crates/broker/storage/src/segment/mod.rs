//! A segment: the records of a partition from a base offset on, in a log file with index files.
//!
//! A segment grows in three steps. The log writes a batch to the [file](Segment::log_file). [`append`](Segment::append)
//! then shows it to readers. [`flush_indexes`](Segment::flush_indexes) writes the new index entries. Entries on disk
//! are not kept in memory. So a segment of any size needs only a few hundred bytes of memory, and is opened with a few
//! reads.
//!
//! Readers hold a lock only briefly, and never during disk I/O.

mod aborted;
mod checker;
mod corrupt_ranges;
mod file_state;
mod index;
mod markers;
mod neighbors;
mod open;
mod ordered;
mod pages;
mod ranges;
mod read;
mod recover;
mod repair;
mod resume;
mod roll;
mod saved;
mod scan;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use host::threads::{Mutex, RwLock};
use host::{Disk, File, OpenMode};
use protocol::records::{BatchError, BatchHeader};
use thiserror::Error;

pub(crate) use aborted::Trust;
pub use checker::BatchChecker;
pub(crate) use corrupt_ranges::{CorruptRange, CorruptionScan, Findings};
pub(crate) use file_state::FileState;
pub(crate) use markers::{MarkerScan, OpenTransactions};
pub(crate) use neighbors::{check_count, check_within};
pub use pages::Pages;
pub use read::{FoundTimestamp, LocatedBatch, SegmentRange};
pub use recover::{OnDisk, SegmentRecovery};
pub(crate) use roll::{IncomingBatch, RollRules, SegmentFacts, must_roll};

use crate::files::fenced_disk::FencedDisk;
use crate::files::index_checksum::LastBatch;
use crate::files::offset_index::OffsetEntry;
use crate::files::producer_snapshot::{self, ProducerEntry};
use crate::files::time_index::TimeEntry;
use crate::files::{PartitionFingerprint, TopicIdPartition, load_whole, names, remove_if_there};
use aborted::TransactionIndex;
use index::SparseIndex;
use ranges::Ranges;
use resume::ResumePositions;

/// The directory of a partition, which contains the segments of its log.
pub struct PartitionDir {
    disk: FencedDisk,
    /// Path of the directory.
    pub path: PathBuf,
    /// The fingerprint of the partition's index checksums and producer snapshots.
    pub fingerprint: PartitionFingerprint,
    /// Whether the fingerprint comes from the real topic id. That is unknown if `partition.metadata` is missing.
    pub has_topic_id: bool,
    pub(crate) lacks_history: AtomicBool,
}

impl PartitionDir {
    /// Returns the directory of a log.
    pub(crate) fn of(id: &TopicIdPartition, disk: Arc<dyn Disk>, path: PathBuf) -> Arc<PartitionDir> {
        Arc::new(PartitionDir {
            disk: FencedDisk::new(disk),
            path,
            fingerprint: PartitionFingerprint::of(id),
            has_topic_id: !id.topic_id.is_zero(),
            lacks_history: false.into(),
        })
    }

    /// Returns a directory whose topic is unknown.
    pub fn without_topic(disk: Arc<dyn Disk>, path: PathBuf) -> Arc<PartitionDir> {
        Arc::new(PartitionDir {
            disk: FencedDisk::new(disk),
            path,
            fingerprint: PartitionFingerprint::default(),
            has_topic_id: false,
            lacks_history: false.into(),
        })
    }

    /// Returns the disk. After the deletion of the log, each path fails with `NotFound`.
    pub fn disk(&self) -> &dyn Disk {
        &self.disk
    }

    /// Ends the access to the directory for good, also for work that holds no lock of the log.
    pub(crate) fn fence(&self) {
        self.disk.fence();
    }

    /// Returns the fingerprint of the producer snapshots.
    /// Unlike an index checksum, a snapshot can hold state that no batch restores.
    pub(crate) fn snapshot_fingerprint(&self) -> Option<PartitionFingerprint> {
        self.has_topic_id.then_some(self.fingerprint)
    }

    fn file(&self, base_offset: i64, suffix: &str) -> PathBuf {
        self.path.join(names::of_offset(base_offset, suffix))
    }

    /// Returns the producer snapshot at an offset, unless it is missing, unreadable or from another partition.
    pub(crate) fn load_snapshot(&self, offset: i64) -> Option<Vec<ProducerEntry>> {
        let bytes = load_whole(self.disk(), &self.file(offset, names::PRODUCER_SNAPSHOT)).ok()??;
        let (entries, fingerprint) = producer_snapshot::decode_with_fingerprint(&bytes).ok()?;
        if let (Some(stored), Some(own)) = (fingerprint, self.snapshot_fingerprint())
            && stored != own
        {
            return None;
        }
        Some(entries)
    }
}

/// Returns whether a batch has only its offsets and its leader epoch left. It can have belonged to any producer.
pub(crate) fn is_placeholder(header: &BatchHeader) -> bool {
    header.records_count == 0 && !header.has_producer_id()
}

/// Returns the text that follows the error of a stored batch.
pub(crate) fn remedy(error: &BatchError) -> &'static str {
    let is_too_large = matches!(error, BatchError::TooLarge { .. });
    if is_too_large { ". A broker decompresses at most 1/8 of its memory, so give it up to 2 GiB" } else { "" }
}

/// Reading or writing a segment failed.
#[derive(Debug, Error)]
pub enum SegmentError {
    /// Reading or writing a file failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The log file contains an invalid batch. The segment needs [recovery](Segment::recover).
    #[error("{}: invalid batch at position {position}: {source}{}", path.display(), remedy(source))]
    Corrupt {
        /// The log file.
        path: PathBuf,
        /// Position of the batch.
        position: u64,
        /// The cause.
        source: BatchError,
    },
    /// The disk is too full for a copy of the batches that recovery must remove from the log file.
    #[error(
        "{}: recovery must save {bytes} bytes before it truncates this file: {source}. No record was removed. Free \
         that much space on the disk, or enlarge it, and start the broker again",
        path.display()
    )]
    NoSpaceToSave {
        /// The log file.
        path: PathBuf,
        /// Size of the copy.
        bytes: u64,
        /// The error of the operating system.
        source: io::Error,
    },
    /// An index file is invalid or could not be replaced.
    #[error(transparent)]
    Index(#[from] crate::files::FileError),
}

/// A timestamp, and the last offset of the batch that contains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// Offset of the last record in the batch.
    pub offset: i64,
}

/// A segment.
pub struct Segment {
    partition_dir: Arc<PartitionDir>,
    base_offset: i64,
    created_ms: i64,
    /// Whether batches can be appended or removed.
    writable: bool,
    file_state: RwLock<FileState>,
    state: RwLock<State>,
    resume: ResumePositions,
    /// Held while the index files are written.
    flushing: Mutex<()>,
    /// Whether the kernel has been allowed to read ahead. Held while it is allowed.
    streamed: Mutex<bool>,
}

struct State {
    /// Size of the appended batches.
    size: u64,
    next_offset: i64,
    bytes_since_index: u32,
    /// Largest timestamp of the first batch. `None` if there is no batch or it was not read yet.
    first_timestamp: Option<i64>,
    /// `None` if there is no batch with a timestamp, or the segment was not searched yet.
    max_timestamp: Option<TimestampOffset>,
    /// The positions of the batches whose unverified headers have determined `max_timestamp` and the later time index
    /// entries.
    unverified_times: Range<u64>,
    offsets: SparseIndex<OffsetEntry>,
    times: SparseIndex<TimeEntry>,
    transactions: TransactionIndex,
    /// `None` if there is no batch or it was not read yet.
    last_batch: Option<LastBatch>,
    /// `None` if not known yet.
    open_at_start: Option<OpenTransactions>,
    log_file: Option<Arc<dyn File>>,
    /// The batches whose headers this process has neither written nor checked.
    unchecked: Ranges,
    /// The batches of failed reads. The next read verifies them before its response begins.
    doubted: Ranges,
    /// The bytes that came from the disk, and that no reader has received since.
    loaded: Ranges,
    /// Whether a batch outside of `unchecked` has no records.
    has_empty_batches: bool,
    findings: Option<Arc<Findings>>,
}

impl State {
    fn new(size: u64, next_offset: i64) -> State {
        State {
            size,
            next_offset,
            bytes_since_index: 0,
            first_timestamp: None,
            max_timestamp: None,
            unverified_times: 0..0,
            offsets: SparseIndex::default(),
            times: SparseIndex::default(),
            transactions: TransactionIndex::empty(),
            last_batch: None,
            open_at_start: None,
            log_file: None,
            unchecked: Ranges::below(size),
            doubted: Ranges::default(),
            loaded: Ranges::default(),
            has_empty_batches: false,
            findings: None,
        }
    }

    /// Adds a batch. Also adds index entries if enough bytes follow the last ones.
    fn append(&mut self, base_offset: i64, batch: &BatchHeader, index_interval_bytes: u32) -> u64 {
        let position = self.size;
        self.note_timestamp(batch);
        self.has_empty_batches |= batch.records_count == 0;

        if self.bytes_since_index > index_interval_bytes {
            self.index(base_offset, batch, position);
            self.bytes_since_index = 0;
        }

        self.bytes_since_index = self.bytes_since_index.saturating_add(batch.size_in_bytes() as u32);
        self.size += batch.size_in_bytes() as u64;
        self.next_offset = batch.next_offset();
        self.last_batch = Some(LastBatch::at(position, batch));
        position
    }

    fn add_unverified_times(&mut self, added: Range<u64>) {
        let Range { start, end } = self.unverified_times;
        self.unverified_times = if start < end { start.min(added.start)..end.max(added.end) } else { added };
    }

    fn note_timestamp(&mut self, batch: &BatchHeader) {
        self.first_timestamp.get_or_insert(batch.max_timestamp);
        // Batches that compaction left without records do not count.
        if batch.records_count > 0 && batch.max_timestamp > self.max_timestamp.map_or(-1, |max| max.timestamp) {
            self.max_timestamp = Some(TimestampOffset { timestamp: batch.max_timestamp, offset: batch.last_offset() });
        }
    }

    fn index(&mut self, base_offset: i64, batch: &BatchHeader, position: u64) {
        // The log rolls the segment before either number is too large.
        let relative_offset = u32::try_from(batch.last_offset() - base_offset);
        if let (Ok(relative_offset), Ok(position)) = (relative_offset, u32::try_from(position)) {
            self.offsets.push(OffsetEntry { relative_offset, position });
            self.index_time(base_offset);
        }
    }

    /// Adds a time index entry for the largest timestamp so far, unless there is one already.
    fn index_time(&mut self, base_offset: i64) {
        let Some(max) = self.max_timestamp else { return };
        let Ok(relative_offset) = u32::try_from(max.offset - base_offset) else { return };
        let entry = TimeEntry { timestamp: max.timestamp, relative_offset };
        if entry.may_follow(self.times.last()) {
            self.times.push(entry);
        }
    }
}

impl Segment {
    /// Creates an empty segment. Truncates an existing log file, and removes old indexes.
    /// The caller must flush the directory.
    ///
    /// # Errors
    /// `Io` if the log file cannot be created or emptied, and `Index` if an old index cannot be removed.
    /// An empty log file can remain.
    pub fn create(
        partition_dir: Arc<PartitionDir>,
        base_offset: i64,
        created_ms: i64,
    ) -> Result<Segment, SegmentError> {
        let segment = Segment::with(partition_dir, base_offset, created_ms, State::new(0, base_offset));
        let made = segment.partition_dir.disk().open(&segment.path(names::LOG), OpenMode::ReadWrite);
        let made = made.and_then(|file| file.set_len(0));
        made.map_err(|source| segment.io_error(names::LOG, source))?;

        for suffix in &names::SEGMENT_FILES[1..] {
            remove_if_there(segment.partition_dir.disk(), &segment.path(suffix))?;
        }
        Ok(segment)
    }

    fn with(partition_dir: Arc<PartitionDir>, base_offset: i64, created_ms: i64, state: State) -> Segment {
        let file_state = RwLock::default();
        let state = RwLock::new(state);
        let resume = ResumePositions::default();
        let flushing = Mutex::new(());
        let streamed = Mutex::new(false);
        Segment {
            partition_dir,
            base_offset,
            created_ms,
            writable: true,
            file_state,
            state,
            resume,
            flushing,
            streamed,
        }
    }

    /// Returns the offset in the file names. The first record has this offset or a later one.
    pub fn base_offset(&self) -> i64 {
        self.base_offset
    }

    /// Returns the offset after the last record.
    pub fn next_offset(&self) -> i64 {
        self.state.read().next_offset
    }

    /// Returns the size of the appended batches.
    pub fn size(&self) -> u64 {
        self.state.read().size
    }

    /// Returns the [size](Segment::size) and the [end offset](Segment::next_offset), which match each other.
    pub(crate) fn extent(&self) -> (u64, i64) {
        let state = self.state.read();
        (state.size, state.next_offset)
    }

    /// Returns the log file, and opens it if necessary. The file is writable unless the segment was opened as sealed.
    ///
    /// # Errors
    /// `Io` if the file was removed, or the process has too many open files, or the disk has failed.
    pub fn log_file(&self) -> Result<Arc<dyn File>, SegmentError> {
        if let Some(file) = &self.state.read().log_file {
            return Ok(file.clone());
        }

        // Do not create the file again if it was deleted.
        let mode = if self.writable { OpenMode::Existing } else { OpenMode::Read };
        let opened = self.open_file(names::LOG, mode);
        let file = opened.map_err(|source| self.io_error(names::LOG, source))?;
        // The read-ahead of the kernel would take no turns with the flushes.
        file.disable_read_ahead();
        Ok(self.state.write().log_file.get_or_insert(file).clone())
    }

    /// Returns the largest timestamp if it is in memory.
    /// Unlike [`max_timestamp`](Segment::max_timestamp), it never reads a file.
    pub(crate) fn known_max_timestamp(&self) -> Option<i64> {
        self.state.read().max_timestamp.map(|max| max.timestamp)
    }

    /// Keeps the largest timestamp in memory. `written` has the same batches.
    pub(crate) fn take_max_timestamp_of(&self, written: &Segment) {
        let max = written.state.read().max_timestamp;
        self.state.write().max_timestamp = max;
    }

    /// Returns whether batches can be appended or removed.
    pub(crate) fn is_writable(&self) -> bool {
        self.writable
    }

    /// Returns whether the log file is open.
    pub(crate) fn has_open_file(&self) -> bool {
        self.state.read().log_file.is_some()
    }

    /// Closes the log file until it is needed again. Readers that already have it can continue.
    pub(crate) fn release_file(&self) {
        self.state.write().log_file = None;
    }

    /// Calls `read`, and then closes the log file unless it was open before.
    pub(crate) fn borrow_file<T>(&self, read: impl FnOnce() -> T) -> T {
        let was_open = self.has_open_file();
        let result = read();
        if !was_open {
            self.release_file();
        }
        result
    }

    /// Adds a batch with its final offsets and timestamps, and returns the position for its bytes. Only one thread may
    /// append at a time. Not allowed for sealed segments.
    pub fn append(&self, batch: &BatchHeader, index_interval_bytes: u32) -> u64 {
        self.state.write().append(self.base_offset, batch, index_interval_bytes)
    }

    /// Writes the new index entries to the index files, and flushes the files if `sync` is set. The transaction
    /// index is always flushed, because its checksum follows. A later start relies on it below the recovery point, but
    /// restores the missing end of the other indexes. No other thread may append.
    ///
    /// # Errors
    /// `Io` or `Index` if a write or a flush fails. The unwritten entries stay in memory for the next call.
    pub fn flush_indexes(&self, sync: bool) -> Result<(), SegmentError> {
        let _guard = self.flushing.lock();
        self.flush_guarded(sync)
    }

    /// Does the same only for the offset index and the time index, without a flush of their files.
    pub(crate) fn flush_sparse_indexes(&self) -> Result<(), SegmentError> {
        let _guard = self.flushing.lock();
        self.write_sparse_indexes(false)
    }

    /// Does the same only for the transaction index.
    pub(crate) fn flush_transaction_index(&self) -> Result<(), SegmentError> {
        let _guard = self.flushing.lock();
        self.flush_aborted()
    }

    /// The caller holds `flushing`.
    fn flush_guarded(&self, sync: bool) -> Result<(), SegmentError> {
        self.write_sparse_indexes(sync)?;
        self.flush_aborted()
    }

    fn write_sparse_indexes(&self, sync: bool) -> Result<(), SegmentError> {
        self.verify_new_times()?;
        self.flush_index(names::OFFSET_INDEX, sync, |state| &mut state.offsets)?;
        self.flush_index(names::TIME_INDEX, sync, |state| &mut state.times)
    }

    /// The next start trusts the time index of a segment without a mark, so no entry may come from an unverified
    /// header.
    fn verify_new_times(&self) -> Result<(), SegmentError> {
        let is_verified = {
            let state = self.state.read();
            state.unverified_times.is_empty() || state.times.unflushed().1.is_empty()
        };
        if is_verified || self.is_marked() {
            return Ok(());
        }

        let verified = self.borrow_file(|| self.verify_times(self.base_offset));
        if verified.is_err() {
            self.mark()?;
        }
        Ok(())
    }

    fn flush_index<E: index::Entry>(
        &self,
        suffix: &str,
        sync: bool,
        index: impl Fn(&mut State) -> &mut SparseIndex<E>,
    ) -> Result<(), SegmentError> {
        let (at, bytes) = index(&mut self.state.write()).unflushed();
        if bytes.is_empty() && !sync {
            return Ok(());
        }

        let written = self.write_index(suffix, at, &bytes, sync);
        written.map_err(|source| self.io_error(suffix, source))?;
        index(&mut self.state.write()).flushed(bytes.len());
        Ok(())
    }

    fn write_index(&self, suffix: &str, at: u64, bytes: &[u8], sync: bool) -> io::Result<()> {
        let file = self.open_file(suffix, OpenMode::ReadWrite)?;
        file.write_all_at(bytes, at)?;
        if sync {
            file.sync_data()?;
        }
        Ok(())
    }

    /// Completes the indexes like Kafka, when a segment is rolled or closed: adds an entry for the largest timestamp.
    /// Flushes the indexes.
    ///
    /// # Errors
    /// Those of [`flush_indexes`](Segment::flush_indexes). Another call adds no second entry.
    pub fn seal(&self) -> Result<(), SegmentError> {
        self.complete_indexes();
        self.flush_indexes(true)
    }

    /// Adds the index entry for the largest timestamp.
    pub(crate) fn complete_indexes(&self) {
        self.state.write().index_time(self.base_offset);
    }

    /// Returns the facts that determine when the segment rolls.
    pub(crate) fn facts(&self) -> SegmentFacts {
        let state = self.state.read();
        SegmentFacts {
            base_offset: self.base_offset,
            size: state.size,
            created_ms: self.created_ms,
            first_timestamp: state.first_timestamp,
            offset_entries: state.offsets.len(),
            time_entries: state.times.len(),
        }
    }

    fn io_error(&self, suffix: &str, source: io::Error) -> SegmentError {
        SegmentError::Io { path: self.path(suffix), source }
    }
}

impl std::fmt::Debug for Segment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Segment({} {}+{})", self.partition_dir.path.display(), self.base_offset, self.size())
    }
}

#[cfg(test)]
mod tests;
