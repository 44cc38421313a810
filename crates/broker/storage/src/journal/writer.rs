//! The thread that writes the journal.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use host::threads::{MutexGuard, unlocked};
use host::{Clock, Disk, File};
use protocol::Uuid;

use super::entry::EntryKind;
use super::frame::{FrameBuffer, FrameHeader, PlacedFrame};
use super::in_place::QUICK_WRITE_MAX;
use super::layout::{Layout, frame_payload_bytes};
use super::overlap::Flights;
use super::pause::pause_after;
use super::queue::{Queue, QueuedEntry};
use super::ring::Anchor;
use super::window::{Window, Write};
use super::{Journal, Lsn, RingState};
use crate::error::StorageError;
use crate::files::is_full;

/// A seal waits this long for entries, whose frame would make it unnecessary.
const SEAL_DELAY: Duration = Duration::from_millis(50);

/// The right to write the journal, with the buffers for it.
pub(super) struct JournalWriter {
    frame: FrameBuffer,
    /// The entries that have left the queue, and have no frame in flight.
    pub(super) group: Group,
    pub(super) flights: Flights,
    pub(super) window: Window,
    /// Whether the last write was quick and alone, and no standby has begun since then.
    was_quick: bool,
}

impl JournalWriter {
    pub(super) fn new(is_direct: bool) -> JournalWriter {
        JournalWriter {
            frame: FrameBuffer::new(),
            group: Group::default(),
            flights: Flights::default(),
            // Without direct I/O, each write flushes the whole file.
            window: Window::new(is_direct),
            was_quick: false,
        }
    }
}

/// Entries that are written together. A seal has none, but uses up a number.
#[derive(Default)]
pub(super) struct Group {
    pub(super) entries: Vec<QueuedEntry>,
    /// The number after the last entry of the previous frame. Entries between it and the first entry of the group are
    /// lost.
    first_lsn: u64,
    last_lsn: u64,
}

impl Group {
    fn is_essential(&self) -> bool {
        self.entries.iter().all(|queued| queued.entry.is_essential())
    }

    /// Returns whether an entry deletes records of a topic.
    fn deletes_records(&self) -> bool {
        self.entries.iter().any(|QueuedEntry { entry, .. }| {
            matches!(entry.kind, EntryKind::Start | EntryKind::Delete)
                && entry.owner.id().topic_id != Uuid::METADATA_TOPIC_ID
        })
    }

    pub(super) fn payload_bytes(&self) -> usize {
        self.entries.iter().map(|queued| queued.entry.size()).sum()
    }

    /// Copies the entries into frames of at most `payload_bytes_max`. Calls `write` for each frame, and tells it
    /// whether another one follows.
    pub(super) fn fill(
        &self,
        frame: &mut FrameBuffer,
        payload_bytes_max: usize,
        mut write: impl FnMut(&mut FrameBuffer, bool) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        frame.restart(payload_bytes_max);
        for QueuedEntry { entry, .. } in &self.entries {
            for mut rest in [&entry.head()[..], &entry.records[..]] {
                while !rest.is_empty() {
                    if frame.free_bytes() == 0 {
                        write(frame, true)?;
                        frame.clear();
                    }
                    rest = &rest[frame.push(rest)..];
                }
            }
        }
        write(frame, false)
    }
}

impl RingState {
    /// Gives the next frame of a group its header and its space. The caller has checked that it fits.
    pub(super) fn place(
        &mut self,
        group: &Group,
        payload_bytes: usize,
        continues: bool,
        unfinished: usize,
    ) -> PlacedFrame {
        let header = FrameHeader {
            journal_id: self.superblock.journal_id,
            sequence: self.ring.next_sequence(),
            first_lsn: group.first_lsn,
            last_lsn: group.last_lsn,
            payload_bytes: payload_bytes as u32,
            continues,
            session: self.session,
            unfinished: unfinished as u32,
        };
        assert!(header.first_lsn <= header.last_lsn, "a recovery would reject a frame without a number");

        let position = self.ring.position_for(header.frame_bytes() as u64).expect("all frames of the group fit");
        let placed = PlacedFrame { position, header };
        assert!(placed.end() <= self.ring.end(), "a frame would exceed the ring");
        self.ring.push(placed.into());
        placed
    }
}

/// The reason why a group was not written.
enum WriteFailure {
    /// The disk is full, so the ring has no free space.
    DiskFull(StorageError),
    Failed(StorageError),
}

impl From<StorageError> for WriteFailure {
    fn from(error: StorageError) -> WriteFailure {
        WriteFailure::Failed(error)
    }
}

impl Journal {
    /// Writes queued entries until the journal is [stopped](Journal::stop). Only one thread may call this.
    pub(crate) fn run(self: &Arc<Self>, disk: &dyn Disk, clock: &Arc<dyn Clock>) {
        let mut writer = self.writer.lock();
        loop {
            while std::mem::take(&mut writer.was_quick) && self.offer.get().is_some() {
                self.stand_by(&mut writer);
            }

            let (_, ring_bytes) = self.ring_usage();
            let full_bytes = frame_payload_bytes(ring_bytes);
            let queue = self.await_window(&mut writer, full_bytes, &**clock);
            let Some(queue) = queue.or_else(|| self.await_entries()) else { break };

            let is_seal = queue.entries.is_empty();
            let expects_overlap =
                !writer.flights.is_empty() || writer.window.expects_overlap(queue.bytes >= full_bytes);
            let may_overlap = expects_overlap && !is_seal && queue.wipe_up_to.is_none();
            self.take_group(&mut writer, queue, ring_bytes);
            if may_overlap && self.start_flight(&mut writer, disk, clock) {
                continue;
            }

            // Only a write that is alone can wait for space, or announce a lack of it.
            self.finish_all_flights(&mut writer);
            if is_seal || !writer.group.entries.is_empty() {
                self.write_alone(&mut writer, &**clock);
                self.await_fetchers(pause_after(writer.window.write_time()), ring_bytes, &**clock);
            }
        }

        writer.flights.stop_threads();
        self.has_ended.store(true, Ordering::Release);
        self.waiters.fail(&StorageError::Closed);
        self.wake_wipe_waiters();
        (self.callbacks.announced)();
    }

    /// Waits for entries while no frame is in flight. A wipe uses this time, and gets a chunk between two groups.
    /// Returns an empty queue if a seal is due, and `None` when the journal is closed.
    fn await_entries(&self) -> Option<MutexGuard<'_, Queue>> {
        loop {
            let needs_seal = self.ring.lock().ring.can_take_seal();
            let mut queue = self.queue.lock();
            if needs_seal && queue.check(true).is_ok() {
                let is_due = !queue.is_idle() || self.arrived.wait_for(&mut queue, SEAL_DELAY).timed_out();
                if is_due && queue.check(true).is_ok() {
                    return Some(queue);
                }
                continue;
            }

            if let Some(up_to) = queue.wipe_up_to
                && !queue.closing
            {
                unlocked(&mut queue, || self.continue_wipe(up_to));
            }

            if queue.is_idle() {
                self.arrived.wait(&mut queue);
            }
            if !queue.entries.is_empty() {
                return Some(queue);
            }
            if queue.closing {
                return None;
            }
        }
    }

    /// Moves the first entries of the queue to the writer's group. An empty queue gives a seal.
    pub(super) fn take_group(&self, writer: &mut JournalWriter, mut queue: MutexGuard<'_, Queue>, ring_bytes: u64) {
        let JournalWriter { group, flights, .. } = writer;
        assert!(group.entries.is_empty(), "the previous group has no outcome");

        group.first_lsn = flights.last_lsn().unwrap_or(self.durable().0) + 1;
        queue.take(frame_payload_bytes(ring_bytes), &mut group.entries);
        if let Some(last) = group.entries.last() {
            group.last_lsn = last.lsn;
        } else {
            group.last_lsn = queue.last_lsn().0 + 1;
            queue.skip_to(group.last_lsn);
        }

        self.begin_turns(queue);
        for queued in &mut group.entries {
            queued.entry.omit_flushed();
        }
    }

    /// Writes the writer's group in this thread, and announces its outcome.
    pub(super) fn write_alone(&self, writer: &mut JournalWriter, clock: &dyn Clock) {
        assert!(writer.flights.is_empty(), "a frame would claim that unfinished ones are finished");
        assert_eq!(writer.group.first_lsn, self.durable().0 + 1, "a group follows frames that are not on disk");
        let begun = clock.monotonic();
        let written = self.write_group(writer, clock);
        // Unlike the time of a frame, this includes the wait for space, which must not happen in place.
        writer.was_quick = clock.monotonic().saturating_sub(begun) <= QUICK_WRITE_MAX;

        let group = &mut writer.group;
        match written {
            Ok(()) => self.announce(group),
            Err(WriteFailure::DiskFull(error)) => self.reject_nonessential(group, error),
            Err(WriteFailure::Failed(error)) => self.fail(group.entries.drain(..), error),
        }
    }

    /// Writes a group as one frame, or as several in a row if its only entry is too large for one.
    fn write_group(&self, writer: &mut JournalWriter, clock: &dyn Clock) -> Result<(), WriteFailure> {
        let JournalWriter { frame, group, window, .. } = writer;
        let layout = Layout::new(group.payload_bytes(), self.ring_usage().1);
        self.wait_for_space(layout, group.is_essential())?;

        let files = self.files.load_full().ok_or(StorageError::Closed)?;
        let mut begun = clock.monotonic();
        group.fill(frame, layout.frame_payload_bytes, |frame, continues| {
            let mut state = self.ring.lock();
            if state.closing {
                return Err(StorageError::Closed);
            }
            let placed = state.place(group, frame.payload_bytes(), continues, 0);
            drop(state);

            self.write_frame(&*files.frames, group, frame, placed, clock)?;
            let ended = clock.monotonic();
            let has_successor = !self.queue.lock().entries.is_empty();
            window.note_finished(Write { begun, ended, began_alone: true, has_successor });
            begun = ended;
            self.note_finished(placed, placed.into());
            Ok(())
        })?;
        Ok(())
    }

    /// Writes a frame of a group. Several threads can do this at once, each with its own open file.
    pub(super) fn write_frame(
        &self,
        file: &dyn File,
        group: &Group,
        frame: &mut FrameBuffer,
        PlacedFrame { position, header }: PlacedFrame,
        clock: &dyn Clock,
    ) -> Result<(), StorageError> {
        assert_eq!(frame.payload_bytes(), header.payload_bytes as usize, "a frame does not match its space");
        let bytes = header.frame_bytes() as u64;

        let begun = clock.monotonic();
        let blocks = frame.finish(header);
        let write = || file.write_all_at(blocks, position);
        let written = match write() {
            // A file system that copies on write needs new blocks, although the ring has space.
            Err(error) if is_full(error.kind()) && group.is_essential() && (self.callbacks.release_reserve)() => {
                write()
            }
            written => written,
        };
        written.map_err(|source| StorageError::io(&self.path, source))?;
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);

        let took = clock.monotonic().saturating_sub(begun);
        // The note of a flush follows a large write and waits behind the next ones, so its duration would overstate the
        // cost of a flush.
        if group.entries.iter().any(|queued| queued.entry.kind != EntryKind::Flushed) {
            self.writes.note_duration(took);
            (self.callbacks.written)(bytes, took);
        }
        Ok(())
    }

    /// Waits until all frames of a group fit into the ring. This must happen before the first frame is written. The
    /// ring cannot release any frame of an entry before the last one is written, so the group would otherwise wait for
    /// itself. Only the writer allocates frames, so free space stays free until the group uses it.
    fn wait_for_space(&self, layout: Layout, is_essential: bool) -> Result<(), WriteFailure> {
        let mut state = self.ring.lock();
        let found = loop {
            if state.closing {
                break Err(StorageError::Closed.into());
            }

            let reserve = if is_essential { 0 } else { layout.reserve_bytes(state.ring.capacity()) };
            let first_bytes = layout.frames().next().expect("a group has a frame");
            if state.ring.has_space_for(layout.frames().chain(chunks(reserve)))
                && state.ring.may_begin_alone(first_bytes)
            {
                break Ok(());
            }

            // Do not wait for space that neither a checkpoint nor a larger ring can provide.
            if let Some(error) = &state.release_failure {
                break Err(full_or_failed(error.clone()));
            }
            if let Err(error) = state.need(layout) {
                break Err(full_or_failed(error));
            }

            state.waiting_bytes = layout.frames().sum();
            state.writer_has_waited = true;
            (self.callbacks.needs_space)();
            self.space_changed.wait(&mut state);
        };

        state.waiting_bytes = 0;
        found
    }

    /// Notes that the next frame is finished. `anchor` is the oldest frame that was unfinished when it began.
    pub(super) fn note_finished(&self, frame: PlacedFrame, anchor: Anchor) {
        let mut state = self.ring.lock();
        // Until now, the blocks could still have the bytes that a wipe waits for.
        state.written.set(frame.position..frame.end(), Lsn(frame.header.last_lsn));
        state.ring.anchor = Some(anchor);
        let is_half_full = state.ring.used_bytes() > state.ring.capacity() / 2;
        drop(state);

        if is_half_full {
            (self.callbacks.needs_space)();
        }
    }

    /// Reports that a group is on disk: first to each log, and then to everything that waits for the journal or the
    /// logs.
    pub(super) fn announce(&self, group: &mut Group) {
        assert_eq!(group.first_lsn, self.durable().0 + 1, "a group is announced before an earlier one");
        let deletes_records = group.deletes_records();

        for QueuedEntry { entry, .. } in group.entries.drain(..) {
            match entry.kind {
                EntryKind::Start => entry.owner.start_at(entry.offset),
                EntryKind::Append => entry.owner.advance(entry.end_offset, entry.records.len()),
                // The log knows these changes already.
                _ => {}
            }
        }

        // The logs come first, so that a woken waiter finds the new durable end of its log.
        self.waiters.advance(Lsn(group.last_lsn));
        if deletes_records {
            (self.callbacks.needs_wipe)();
        }
        (self.callbacks.announced)();
    }

    /// Fails the entries that do not fit on the full disk, and continues with those that free space.
    fn reject_nonessential(&self, group: &mut Group, error: StorageError) {
        let _failing = self.failing.lock();
        let refusal = StorageError::Failing(error.to_string().into());
        let lost = self.change_refusals(|queue| {
            let lost = queue.reject_nonessential(&mut group.entries, refusal.clone());
            // The logs must know their loss before they can queue their next append.
            for queued in &lost {
                queued.entry.owner.clone().fail();
            }
            lost
        });

        let lsns: Vec<u64> = lost.into_iter().map(|queued| queued.lsn).collect();
        self.waiters.lose(&lsns, &refusal);
        self.begin_turns(self.queue.lock());
        (self.callbacks.announced)();
        (self.callbacks.needs_space)();
    }

    /// Fails the group and all queued entries, and rejects new ones.
    /// If the disk is only full, the journal can resume later.
    pub(super) fn fail(&self, group: impl Iterator<Item = QueuedEntry>, error: StorageError) {
        let refusal = match error {
            StorageError::Offline { .. } | StorageError::Closed => error,
            error if error.is_disk_full() => {
                tracing::error!(%error, "the disk is full: the journal rejects appends until there is free space");
                StorageError::Failing(error.to_string().into())
            }
            error => offline(&self.path, &error),
        };
        self.refuse(group, refusal);
    }

    /// Fails the group and all queued entries, and rejects new ones.
    pub(super) fn refuse(&self, group: impl Iterator<Item = QueuedEntry>, refusal: StorageError) {
        let _failing = self.failing.lock();
        let queued = self.change_refusals(|queue| queue.refuse(refusal.clone()));
        for queued in group.chain(queued) {
            queued.entry.owner.fail();
        }
        self.waiters.fail(&refusal);
        self.begin_turns(self.queue.lock());
        (self.callbacks.announced)();
        (self.callbacks.needs_space)();
    }
}

/// Splits the space reserved for essential entries into chunks, because it does not have to be contiguous.
pub(super) fn chunks(bytes: u64) -> impl Iterator<Item = u64> {
    std::iter::repeat_n(bytes / 8, 8)
}

fn full_or_failed(error: StorageError) -> WriteFailure {
    if error.is_disk_full() { WriteFailure::DiskFull(error) } else { WriteFailure::Failed(error) }
}

/// Creates the error that takes the log directory of this journal offline.
fn offline(journal: &Path, error: &StorageError) -> StorageError {
    let dir = journal.parent().unwrap_or(journal).to_owned();
    StorageError::Offline { dir, reason: error.to_string().into() }
}
