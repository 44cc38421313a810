//! The journal of a log directory: a write-ahead log that all partitions share.
//! It is a single file in its own [folder].
//!
//! The journal writes the queued entries of all logs together, in direct and synchronous writes: [frame]s. The frames
//! form a [ring] buffer. The space of a frame is reused once the segments contain its entries. The ring starts small
//! and grows in zeroed steps, because writes to blocks that were written before are fast.
//!
//! One thread gives the frames their positions, and announces their outcomes in order. While the [window] permits, it
//! lets the writes of several frames [overlap].
//!
//! On an idle broker, the thread that appends can also write: see [`in_place`]. On a follower, the journal's
//! thread can [pause] between two writes.
//!
//! After a crash, [`scan`] reads the frames in order. Released frames keep their bytes until a [wipe].

mod blocks;
mod entry;
mod file;
mod folder;
mod frame;
mod in_place;
mod layout;
mod lost_superblock;
mod overlap;
mod pause;
mod queue;
mod ring;
mod scan;
mod stall;
mod upgrade;
mod waiters;
mod window;
mod wipe;
mod writer;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use host::threads::{Condvar, Mutex, MutexGuard, channel};
use host::{BLOCK_BYTES, Disk, File, Random};
use meter::{Histogram, HistogramReading, Scale};

pub(crate) use entry::{DamagedEntry, Entry, EntryKind, Owner, ReadEntry};
pub(crate) use file::GROWTH_BYTES_MAX;
pub(crate) use folder::{guard_metadata_log, remove};
pub(crate) use frame::FRAME_BYTES_MAX;
pub(crate) use scan::{Gap, RecoveredJournal};
pub(crate) use stall::{Progress, StallDetector};

use crate::error::StorageError;
use crate::files::is_full;
use crate::files::names::JOURNAL_DIR;
use file::OpenFiles;
use layout::Layout;
use queue::Queue;
use ring::Ring;
use scan::Unreadable;
use waiters::Waiters;
use wipe::WrittenBlocks;
use writer::JournalWriter;

/// A position in the journal: the number of an entry, counted from 1 over all logs of a log directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(pub u64);

/// Size limits of the journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JournalLimits {
    /// Initial size of the ring in bytes.
    pub(crate) ring_bytes_min: u64,
    /// Largest size of the ring in bytes.
    pub(crate) ring_bytes_max: u64,
    /// When this many bytes wait for the journal or the segment writers, producers must wait.
    pub(crate) queue_bytes_max: usize,
}

/// The journal of a log directory.
pub struct Journal {
    /// Empty after a clean shutdown.
    files: ArcSwapOption<OpenFiles>,
    path: std::path::PathBuf,
    limits: JournalLimits,
    /// Held by the thread that starts writes. Acquire it before all other locks.
    writer: Mutex<JournalWriter>,
    offer: OnceLock<in_place::WriteOffer>,
    queue: Mutex<Queue>,
    /// Whether the queue rejects any entries. Readable without the lock of the queue.
    is_refusing: AtomicBool,
    /// Wakes the writer when the queue has an entry, or an overlapping write has returned.
    arrived: Condvar,
    ring: Mutex<RingState>,
    /// Wakes the writer when the ring has free space or cannot get any. Also wakes the threads that wait for a wipe.
    space_changed: Condvar,
    waiters: Waiters,
    /// A start after a crash no longer reads the entries up to this number.
    released: AtomicU64,
    /// The writer has ended, so no further entry can be written.
    has_ended: AtomicBool,
    /// Bytes written since the journal was opened.
    written_bytes: AtomicU64,
    /// Duration of the writes that producers wait for.
    writes: Histogram,
    stalls: Mutex<StallDetector>,
    stall_count: AtomicU64,
    checkpoint_steps: AtomicU64,
    /// Held while a failure is reported to all logs and waiters. The journal must not resume before all of them know,
    /// or a log could lose records that it accepted after the failure.
    failing: Mutex<()>,
    callbacks: JournalCallbacks,
}

/// Functions that the journal calls. Only `release_reserve` may block.
pub(crate) struct JournalCallbacks {
    /// Called when the disk has no space for entries that free space. Returns whether it has freed any.
    pub(crate) release_reserve: Box<dyn Fn() -> bool + Send + Sync>,
    /// Called when the ring is at least half full, must grow, or has failed.
    pub(crate) needs_space: Box<dyn Fn() + Send + Sync>,
    /// Called when a deletion is on disk, or a wipe has failed.
    pub(crate) needs_wipe: Box<dyn Fn() + Send + Sync>,
    /// Called after each write with its size in bytes and its duration, including the flush.
    pub(crate) written: Box<dyn Fn(u64, Duration) + Send + Sync>,
    /// Called after the logs have learned which of their entries are on disk or lost.
    pub(crate) announced: Box<dyn Fn() + Send + Sync>,
}

struct RingState {
    ring: Ring,
    written: WrittenBlocks,
    superblock: file::Superblock,
    /// Number of the current broker run.
    session: u64,
    /// Bytes that the writer is waiting for; 0 if it is not waiting.
    waiting_bytes: u64,
    /// Whether the writer has waited for space since the last checkpoint began.
    writer_has_waited: bool,
    /// Ring size needed for the largest entries so far, in bytes.
    needed_bytes: u64,
    /// The error of the last attempt to grow the ring, if it failed.
    cannot_grow: Option<StorageError>,
    /// The error that keeps the segments from being written, so that the ring gets no free space.
    release_failure: Option<StorageError>,
    closing: bool,
}

impl RingState {
    fn is_too_small(&self) -> bool {
        self.needed_bytes > self.ring.capacity()
    }

    /// Records that the ring must be large enough for some frames. Fails if it is too small and cannot grow.
    fn need(&mut self, layout: Layout) -> Result<(), StorageError> {
        let ring_bytes = layout.ring_bytes();
        self.needed_bytes = self.needed_bytes.max(ring_bytes);
        match &self.cannot_grow {
            Some(error) if ring_bytes > self.ring.capacity() => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

/// The state of a new or recovered journal.
pub(crate) struct JournalParts {
    files: OpenFiles,
    /// The journal's folder.
    path: std::path::PathBuf,
    superblock: file::Superblock,
    ring: Ring,
    written: WrittenBlocks,
    session: u64,
    durable: Lsn,
    /// Set if a full disk has kept the start from clearing the frames behind the end. Has their last entry number.
    failure: Option<(StorageError, u64)>,
}

impl JournalParts {
    /// Creates an empty journal in a new folder. The caller must flush the log directory.
    pub(crate) fn format(
        disk: &dyn Disk,
        dir: &Path,
        random: &dyn Random,
        limits: &JournalLimits,
    ) -> Result<JournalParts, StorageError> {
        let path = dir.join(JOURNAL_DIR);
        let format = || {
            let formatted = file::format(disk, &folder::make(disk, dir)?, random, limits.ring_bytes_min)?;
            disk.sync_dir(&path)?;
            Ok(formatted)
        };
        let (files, superblock) = format().map_err(|source| {
            // Remove the folder: without a journal, it would only keep Apache Kafka from starting.
            let _ = folder::remove(disk, dir);
            StorageError::io(&path, source)
        })?;

        let ring = Ring::empty(limits.ring_bytes_min, superblock.tail_position, superblock.tail_sequence);
        let session = superblock.session;
        let durable = Lsn(superblock.tail_lsn - 1);
        let written = WrittenBlocks::default();
        Ok(JournalParts { files, path, superblock, ring, written, session, durable, failure: None })
    }
}

/// A journal that was found after a crash.
pub(crate) struct FoundJournal {
    /// The contents of the journal.
    pub(crate) recovered: RecoveredJournal,
    superblock: file::Superblock,
    path: std::path::PathBuf,
}

impl FoundJournal {
    /// Reads the journal of a log directory. Returns `None` if there is no journal or it was never formatted.
    /// Changes nothing on disk.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<FoundJournal>, StorageError> {
        let read = || -> Result<_, Unreadable> {
            let Some(path) = folder::find(disk, dir)? else { return Ok(None) };
            let recovered = scan::recover(disk, &path)?;
            Ok(recovered.map(|(superblock, recovered)| FoundJournal { recovered, superblock, path }))
        };
        read().map_err(|error| match error {
            Unreadable::Io(source) => StorageError::io(&dir.join(JOURNAL_DIR), source),
            Unreadable::Unreleased => StorageError::UnreleasedJournal(dir.to_owned()),
            Unreadable::Newer(version) => {
                StorageError::NewerJournal { dir: dir.to_owned(), version, version_max: file::FORMAT_VERSION }
            }
        })
    }

    /// Opens the journal for new entries after the recovered ones.
    pub(crate) fn open(self, disk: &dyn Disk, dir: &Path) -> Result<JournalParts, StorageError> {
        let FoundJournal { recovered, superblock, path: found } = self;
        let path = dir.join(JOURNAL_DIR);

        let opened = OpenFiles::open(disk, &found);
        // A kill can have interrupted the start that created the file, before it flushed the name.
        let opened = opened.and_then(|files| disk.sync_dir(&path).map(|()| files));
        let files = opened.map_err(|source| StorageError::io(&path, source))?;

        let durable = Lsn(recovered.marks.last().map_or(superblock.tail_lsn - 1, |mark| mark.last_lsn));
        let mut ring = Ring::with(recovered.ring_bytes, &superblock, recovered.marks);
        ring.anchor = recovered.anchor;
        let failure = match clear_leftovers(&*files.checkpoints, &ring, &recovered.leftovers) {
            Ok(()) => None,
            Err(source) if is_full(source.kind()) => Some((StorageError::io(&path, source), recovered.leftover_lsn)),
            Err(source) => return Err(StorageError::io(&path, source)),
        };

        let session = recovered.next_session;
        let mut written = WrittenBlocks::default();
        written.suspect_all(ring.end(), durable);
        Ok(JournalParts { files, path, superblock, ring, written, session, durable, failure })
    }
}

/// Flushes the recovered frames, and zeroes the headers of those behind the end, whose numbers new frames will use.
fn clear_leftovers(file: &dyn File, ring: &Ring, newest_first: &[u64]) -> std::io::Result<()> {
    // After a kill, a frame can be readable although it is not on disk.
    file.sync_data()?;

    // Keep this order: after a crash in between, a later frame would prove that a zeroed one is damaged.
    for &position in newest_first {
        let header = position..position + BLOCK_BYTES as u64;
        // The records in a live frame can look like a header.
        if ring.is_free(&header) {
            file::write_zeroes(file, header.start, header.end)?;
        }
    }
    Ok(())
}

impl Journal {
    /// Gives `work` the file of the checkpoints. The writer has [its own](OpenFiles).
    fn with_file<T>(&self, work: impl FnOnce(&dyn File) -> std::io::Result<T>) -> std::io::Result<T> {
        let files = self.files.load_full().ok_or(std::io::ErrorKind::NotFound)?;
        work(&*files.checkpoints)
    }

    /// Closes the file before its removal. FUSE and NFS only rename an open file, so its folder would not be empty.
    pub(crate) fn close_file(&self) {
        self.files.store(None);
    }

    /// Creates the journal. The caller must then start a thread with [`run`](Journal::run).
    pub(crate) fn new(parts: JournalParts, limits: JournalLimits, callbacks: JournalCallbacks) -> Journal {
        let JournalParts { files, path, superblock, ring, written, session, durable, failure } = parts;
        let released = AtomicU64::new(superblock.tail_lsn - 1);
        let ring = RingState {
            ring,
            written,
            superblock,
            session,
            waiting_bytes: 0,
            writer_has_waited: false,
            needed_bytes: 0,
            cannot_grow: None,
            release_failure: None,
            closing: false,
        };

        let writer = JournalWriter::new(files.frames.is_direct());
        let journal = Journal {
            files: ArcSwapOption::from_pointee(files),
            path,
            limits,
            writer: Mutex::new(writer),
            offer: OnceLock::new(),
            queue: Mutex::new(Queue::starting_after(durable)),
            is_refusing: AtomicBool::new(false),
            arrived: Condvar::new(),
            ring: Mutex::new(ring),
            space_changed: Condvar::new(),
            waiters: Waiters::starting_at(durable),
            released,
            has_ended: AtomicBool::new(false),
            written_bytes: AtomicU64::new(0),
            writes: Histogram::new(Scale::DURATION),
            stalls: Mutex::default(),
            stall_count: AtomicU64::new(0),
            checkpoint_steps: AtomicU64::new(0),
            failing: Mutex::new(()),
            callbacks,
        };

        if let Some((error, leftover_lsn)) = failure {
            // Without superblocks, a recovery takes the journal id with the highest entry number for the newest one.
            journal.queue.lock().skip_to(leftover_lsn);
            journal.fail(std::iter::empty(), error);
        }
        journal
    }

    /// Runs a callback when all entries up to `lsn` are on disk, or with an error if they cannot be written. Runs it
    /// immediately if the result is known. Otherwise the writer thread runs it, so it must not block.
    pub fn when_durable(&self, lsn: Lsn, callback: Box<dyn FnOnce(Result<(), StorageError>) + Send>) {
        self.waiters.add(lsn, callback);
    }

    /// Returns whether all entries up to `lsn` were written, or `None` if that is not known yet.
    pub fn outcome(&self, lsn: Lsn) -> Option<Result<(), StorageError>> {
        self.waiters.outcome(lsn)
    }

    /// Returns the last entry up to which everything is on disk.
    pub(crate) fn durable(&self) -> Lsn {
        self.waiters.durable()
    }

    /// Blocks until all entries up to `lsn` are on disk.
    ///
    /// # Errors
    /// A refusal if the entry is lost: `Failing` on a full disk, `Offline` after a disk failure, `Closed` if the
    /// journal stopped first.
    pub fn wait_durable(&self, lsn: Lsn) -> Result<(), StorageError> {
        let (sender, receiver) = channel();
        self.when_durable(
            lsn,
            Box::new(move |result| {
                let _ = sender.send(result);
            }),
        );
        receiver.recv().unwrap_or(Err(StorageError::Closed))
    }

    /// Returns whether a producer must [wait for its turn](Journal::wait_for_turn) before it appends.
    pub fn is_busy(&self) -> bool {
        self.queue.lock().is_busy(self.limits.queue_bytes_max)
    }

    /// Runs a callback when it is the producer's turn to append `bytes`, possibly immediately. Producers have their
    /// turns in the order of these calls, and only as many at a time as fit into the queue. The callback must not
    /// block. After the append, or if there is none, [end the turn](Journal::end_turn).
    pub fn wait_for_turn(&self, bytes: usize, turn: Box<dyn FnOnce() + Send>) {
        let mut queue = self.queue.lock();
        queue.wait_for_turn(bytes, turn);
        self.begin_turns(queue);
    }

    /// Ends a turn of `bytes`.
    pub fn end_turn(&self, bytes: usize) {
        let mut queue = self.queue.lock();
        queue.end_turn(bytes);
        self.begin_turns(queue);
    }

    /// Begins the turns of waiting producers if there is space.
    fn begin_turns(&self, mut queue: MutexGuard<'_, Queue>) {
        let turns = queue.begin_turns(self.limits.queue_bytes_max);
        drop(queue);
        for turn in turns {
            turn();
        }
    }

    /// Returns the largest size of the records in one append, in bytes.
    pub(crate) fn records_bytes_max(&self) -> usize {
        layout::records_bytes_max(self.limits.ring_bytes_max)
    }

    /// Decides whether the journal accepts an append. The caller then changes its log, and
    /// [submits](Journal::submit_admitted) the append.
    pub(crate) fn admit(&self, records_bytes: usize, is_essential: bool) -> Result<(), StorageError> {
        if self.is_refusing.load(Ordering::Acquire) {
            self.queue.lock().check(is_essential)?;
        }
        self.request_capacity(records_bytes)
    }

    /// Fails if the ring is too small for the records and could not grow. Also triggers another attempt, so that a
    /// later append can succeed. Without this check, such an append would be queued and fail all others.
    fn request_capacity(&self, records_bytes: usize) -> Result<(), StorageError> {
        // Most appends are small and need no lock.
        if records_bytes as u64 <= self.limits.ring_bytes_min / 4 {
            return Ok(());
        }

        let mut state = self.ring.lock();
        let layout = Layout::of_records(records_bytes, state.ring.capacity());
        let fits = state.need(layout);
        let must_grow = state.is_too_small();
        drop(state);

        if must_grow {
            (self.callbacks.needs_space)();
        }
        fits
    }

    /// Queues an append that the journal has [admitted](Journal::admit), also
    /// [for a segment writer](Journal::add_segment_bytes). From now on, only the journal decides its outcome. The
    /// appends of a log must be in offset order.
    pub(crate) fn submit_admitted(&self, append: Entry) {
        assert!(
            append.records.len() <= self.records_bytes_max(),
            "an entry is larger than the ring can get, and would stop the journal"
        );
        let mut queue = self.queue.lock();
        queue.push_admitted(append);
        if queue.bytes >= queue.wake_bytes {
            self.request_write(queue);
        }
    }

    /// Returns whether the queue contains an append of a log.
    pub(crate) fn has_queued_append(&self, owner: &dyn Owner) -> bool {
        let is_of_owner = |entry: &Entry| std::ptr::addr_eq(Arc::as_ptr(&entry.owner), owner);
        let queue = self.queue.lock();
        queue.entries.iter().any(|queued| queued.entry.kind == EntryKind::Append && is_of_owner(&queued.entry))
    }

    /// Returns whether a single frame can hold the queued entries and further `bytes`.
    pub(crate) fn fits_next_frame(&self, bytes: usize) -> bool {
        self.queue.lock().bytes + bytes <= frame::PAYLOAD_BYTES_MAX
    }

    /// Queues an entry without records.
    pub(crate) fn submit(&self, entry: Entry) -> Result<Lsn, StorageError> {
        let mut queue = self.queue.lock();
        let lsn = queue.push(entry)?;
        drop(queue);
        self.arrived.notify_one();
        Ok(lsn)
    }

    /// Queues several entries at once, so that they share a write. Returns the number of the last one.
    pub(crate) fn submit_all(&self, entries: impl Iterator<Item = Entry>) -> Result<Lsn, StorageError> {
        let mut queue = self.queue.lock();
        for entry in entries {
            queue.push(entry)?;
        }

        let last = queue.last_lsn();
        drop(queue);
        self.arrived.notify_one();
        Ok(last)
    }

    /// Counts appended records that a segment writer will write. Fails if the journal rejects appends.
    pub(crate) fn add_segment_bytes(&self, bytes: usize) -> Result<(), StorageError> {
        let mut queue = self.queue.lock();
        queue.check(false)?;
        queue.segment_bytes += bytes;
        Ok(())
    }

    /// Subtracts records that a segment writer has written or given back.
    pub(crate) fn subtract_segment_bytes(&self, bytes: usize) {
        if bytes == 0 {
            return;
        }
        let mut queue = self.queue.lock();
        assert!(bytes <= queue.segment_bytes, "a log returns more bytes than it added");
        queue.segment_bytes -= bytes;
        self.begin_turns(queue);
    }

    /// Returns the size of the appended records that are not being written yet, in bytes.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queue.lock().backlog_bytes()
    }

    /// Returns the last entry that a start after a crash no longer reads.
    pub(crate) fn released(&self) -> Lsn {
        Lsn(self.released.load(Ordering::Acquire))
    }

    /// Returns whether the journal has stopped for good.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }

    /// Adds the duration of a segment write, which producers wait for, too.
    pub(crate) fn note_segment_write(&self, took: Duration) {
        self.writes.note_duration(took);
    }

    /// Returns the durations of the writes that producers wait for, including the flush.
    pub(crate) fn write_times(&self) -> HistogramReading {
        self.writes.read()
    }

    /// Returns the number of the last queued entry.
    pub(crate) fn submitted(&self) -> Lsn {
        self.queue.lock().last_lsn()
    }

    /// Returns the used bytes and the size of the ring.
    pub(crate) fn ring_usage(&self) -> (u64, u64) {
        let state = self.ring.lock();
        (state.ring.used_bytes(), state.ring.capacity())
    }

    /// Returns the bytes written since the journal was opened.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// Frees the ring up to `up_to`, inclusive. The segments must contain these entries, flushed.
    pub(crate) fn release(&self, up_to: Lsn) -> Result<(), StorageError> {
        assert!(up_to <= self.durable(), "the journal releases entries that it has not written");

        let mut state = self.ring.lock();
        let Some(superblock) = state.ring.superblock_after(up_to, &state.superblock) else {
            state.release_failure = None;
            return Ok(());
        };

        // A recovery starts at the new tail, so it must still find each entry that the segments can lack.
        assert!(superblock.tail_lsn - 1 <= up_to.0, "the journal releases more entries than the segments contain");

        // The writer can continue without the lock, because it only uses space that is already free.
        drop(state);
        self.store_superblock(&superblock)?;

        // Free the space only now. If a new frame overwrote the old tail first, a recovery would start in a frame
        // that no longer exists.
        state = self.ring.lock();
        state.ring.release(up_to);
        state.superblock = superblock;
        state.release_failure = None;
        drop(state);

        self.released.store(superblock.tail_lsn - 1, Ordering::Release);
        self.space_changed.notify_all();
        Ok(())
    }

    fn store_superblock(&self, superblock: &file::Superblock) -> Result<(), StorageError> {
        self.with_file(|file| superblock.store(file)).map_err(|source| StorageError::io(&self.path, source))
    }

    /// Returns whether an entry needs a larger ring.
    pub(crate) fn is_too_small(&self) -> bool {
        self.ring.lock().is_too_small()
    }

    /// Like [`take_writer_has_waited`](Journal::take_writer_has_waited), but changes nothing.
    pub(crate) fn has_writer_waited(&self) -> bool {
        self.ring.lock().writer_has_waited
    }

    /// Returns whether the writer has waited for space since the last call.
    pub(crate) fn take_writer_has_waited(&self) -> bool {
        std::mem::take(&mut self.ring.lock().writer_has_waited)
    }

    /// Grows the ring by one zeroed step, or as much as the largest entries need, within the limit. If this fails,
    /// entries that need a larger ring are rejected until it succeeds.
    pub(crate) fn grow(&self) -> Result<(), StorageError> {
        self.grow_slowly(&mut file::unpaced)
    }

    /// Like [`grow`](Journal::grow), but leaves the disk to the frames between its writes.
    pub(crate) fn grow_slowly(&self, pace: file::Pace<'_>) -> Result<(), StorageError> {
        let grown = self.grow_by_step(pace);
        self.ring.lock().cannot_grow = grown.as_ref().err().cloned();
        self.space_changed.notify_all();
        grown
    }

    fn grow_by_step(&self, pace: file::Pace<'_>) -> Result<(), StorageError> {
        let (capacity, larger) = {
            let state = self.ring.lock();
            (state.ring.capacity(), state.ring.larger_capacity(state.needed_bytes, self.limits.ring_bytes_max))
        };
        let Some(target) = larger else { return Ok(()) };
        assert!(capacity < target, "the journal zeroes space that is not new");

        let zeroed = self.with_file(|file| file::zero(file, capacity, target, pace));
        zeroed.map_err(|source| StorageError::io(&self.path, source))?;
        // The writer gets the new space only after the zeroes, which would otherwise overwrite its frames.
        self.ring.lock().ring.grow(target);
        Ok(())
    }

    /// Reports that the ring gets no free space because the segments cannot be written.
    /// Entries that wait for space fail.
    pub(crate) fn fail_space_waiters(&self, error: StorageError) {
        if error.is_disk_full() {
            // Rejecting new entries limits the space that the segments will need.
            self.change_refusals(|queue| queue.disk_full = Some(StorageError::Failing(error.to_string().into())));
        }
        self.ring.lock().release_failure = Some(error);
        self.space_changed.notify_all();
    }

    /// Changes which entries the queue rejects.
    fn change_refusals<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.queue.lock();
        let result = change(&mut queue);
        self.is_refusing.store(queue.check(false).is_err(), Ordering::Release);
        result
    }

    /// Rejects new entries for good, and fails all queued entries.
    pub(crate) fn abandon(&self, error: StorageError) {
        self.fail_space_waiters(error.clone());
        self.refuse(std::iter::empty(), error);
    }

    /// Returns the failure because of which the journal rejects all entries.
    pub fn failure(&self) -> Option<StorageError> {
        self.queue.lock().refusal.clone()
    }

    /// Returns the failure because of which the journal rejects all entries except those that free space.
    /// It means that the disk is full.
    pub fn disk_full_error(&self) -> Option<StorageError> {
        if self.is_refusing.load(Ordering::Acquire) { self.queue.lock().disk_full.clone() } else { None }
    }

    /// Accepts all entries again, because the segments can be written again. Logs that lost appends must have been
    /// truncated to their durable ends, or reject appends until they are.
    pub(crate) fn clear_disk_full(&self) {
        let _failing = self.failing.lock();
        self.ring.lock().release_failure = None;
        self.change_refusals(|queue| queue.disk_full = None);
    }

    /// Accepts entries again after a failure. All durable entries must have been [released](Journal::release), and
    /// every log truncated to its durable end. Older frames become invalid.
    pub(crate) fn resume(&self, random: &dyn Random) -> Result<(), StorageError> {
        let _failing = self.failing.lock();
        if let Some(error @ StorageError::Offline { .. }) = self.failure() {
            return Err(error);
        }

        self.renew_outdated_superblocks()?;

        // A new journal id invalidates whatever the failed writes have left in the ring.
        let mut state = self.ring.lock();
        let submitted = self.submitted();
        let failed = submitted.min(Lsn(self.durable().0 + 1));
        let superblock = state.superblock.successor(random.next_u64(), submitted);
        self.store_superblock(&superblock)?;

        state.ring = Ring::empty(state.ring.capacity(), superblock.tail_position, superblock.tail_sequence);
        state.superblock = superblock;
        state.session = superblock.session;
        let ring_end = state.ring.end();
        state.written.suspect_all(ring_end, failed);
        state.release_failure = None;
        drop(state);

        // Accept entries last, so that the waiters never count a new entry among the lost ones.
        self.released.store(submitted.0, Ordering::Release);
        self.waiters.resume_after(submitted);
        self.change_refusals(Queue::resume);
        Ok(())
    }

    /// Stops the writer, after it has written all queued entries if `drain` is set.
    pub(crate) fn stop(&self, drain: bool) {
        self.change_refusals(|queue| queue.close(drain));
        self.begin_turns(self.queue.lock());
        self.arrived.notify_all();
        if !drain {
            self.ring.lock().closing = true;
            self.space_changed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests;

impl std::fmt::Debug for Journal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Journal({}, durable up to {})", self.path.display(), self.durable().0)
    }
}
