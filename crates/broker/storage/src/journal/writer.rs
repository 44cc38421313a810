//! The thread that writes the journal.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use host::Clock;
use host::threads::{MutexGuard, unlocked};
use protocol::Uuid;

use super::entry::EntryKind;
use super::frame::{FrameBuffer, FrameHeader};
use super::in_place::QUICK_WRITE_MAX;
use super::layout::{Layout, frame_payload_bytes};
use super::pause::pause_after;
use super::queue::{Queue, QueuedEntry};
use super::ring::FrameMark;
use super::{Journal, Lsn};
use crate::error::StorageError;
use crate::files::is_full;

/// The right to write the journal, with the buffers for it.
pub(super) struct JournalWriter {
    frame: FrameBuffer,
    group: Group,
    /// Whether the last write was quick, and no standby has begun since then.
    was_quick: bool,
    /// The durations of the last two writes.
    durations: [Duration; 2],
}

impl JournalWriter {
    pub(super) fn new() -> JournalWriter {
        JournalWriter {
            frame: FrameBuffer::new(),
            group: Group { entries: Vec::new(), first_lsn: 0 },
            was_quick: false,
            durations: [Duration::ZERO; 2],
        }
    }
}

/// Entries that are written together.
struct Group {
    entries: Vec<QueuedEntry>,
    /// The number after the last entry on disk. Entries between it and the first entry of the group are lost.
    first_lsn: u64,
}

impl Group {
    fn last_lsn(&self) -> u64 {
        self.entries.last().map_or(self.first_lsn, |last| last.lsn)
    }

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

    fn payload_bytes(&self) -> usize {
        self.entries.iter().map(|queued| queued.entry.size()).sum()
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
    pub(crate) fn run(&self, clock: &dyn Clock) {
        let mut writer = self.writer.lock();
        loop {
            while std::mem::take(&mut writer.was_quick) && self.offer.get().is_some() {
                self.stand_by(&mut writer);
            }

            let (_, ring_bytes) = self.ring_usage();
            let Some(queue) = self.await_entries() else { break };
            self.write_next(&mut writer, queue, ring_bytes, clock);
            self.await_fetchers(pause_after(writer.durations), ring_bytes, clock);
        }

        self.has_ended.store(true, Ordering::Release);
        self.waiters.fail(&StorageError::Closed);
        self.wake_wipe_waiters();
        (self.callbacks.announced)();
    }

    /// Waits for entries. A wipe uses this time, and gets at least one chunk for each group.
    /// Returns `None` when the journal is closed.
    fn await_entries(&self) -> Option<MutexGuard<'_, Queue>> {
        let mut queue = self.queue.lock();
        loop {
            if let Some(up_to) = queue.wipe_up_to
                && !queue.closing
            {
                unlocked(&mut queue, || self.continue_wipe(up_to));
            }

            if !queue.entries.is_empty() {
                return Some(queue);
            }
            if queue.closing {
                return None;
            }
            if queue.is_idle() {
                self.arrived.wait(&mut queue);
            }
        }
    }

    /// Writes the first entries of the queue, and announces their outcome.
    pub(super) fn write_next(
        &self,
        writer: &mut JournalWriter,
        mut queue: MutexGuard<'_, Queue>,
        ring_bytes: u64,
        clock: &dyn Clock,
    ) {
        let JournalWriter { frame, group, was_quick, durations } = writer;
        let begun = clock.monotonic();

        group.first_lsn = self.durable().0 + 1;
        queue.take(frame_payload_bytes(ring_bytes), &mut group.entries);
        self.begin_turns(queue);
        for queued in &mut group.entries {
            queued.entry.omit_flushed();
        }

        let written = self.write_group(group, frame, clock);
        // Unlike the time of a frame, this includes the wait for space, which must not happen in place.
        let took = clock.monotonic().saturating_sub(begun);
        *was_quick = took <= QUICK_WRITE_MAX;
        *durations = [durations[1], took];

        match written {
            Ok(()) => self.announce(group),
            Err(WriteFailure::DiskFull(error)) => self.reject_nonessential(group, error),
            Err(WriteFailure::Failed(error)) => self.fail(group.entries.drain(..), error),
        }
    }

    /// Writes a group as one frame, or as several if its only entry is too large for one.
    fn write_group(&self, group: &Group, frame: &mut FrameBuffer, clock: &dyn Clock) -> Result<(), WriteFailure> {
        let layout = Layout::new(group.payload_bytes(), self.ring_usage().1);
        self.wait_for_space(layout, group.is_essential())?;

        frame.restart(layout.frame_payload_bytes);
        for QueuedEntry { entry, .. } in &group.entries {
            for mut rest in [&entry.head()[..], &entry.records[..]] {
                while !rest.is_empty() {
                    if frame.free_bytes() == 0 {
                        self.write_frame(group, frame, true, clock)?;
                        frame.clear();
                    }
                    rest = &rest[frame.push(rest)..];
                }
            }
        }
        self.write_frame(group, frame, false, clock)
    }

    fn write_frame(
        &self,
        group: &Group,
        frame: &mut FrameBuffer,
        continues: bool,
        clock: &dyn Clock,
    ) -> Result<(), WriteFailure> {
        let mut header = FrameHeader {
            journal_id: 0,
            sequence: 0,
            first_lsn: group.first_lsn,
            last_lsn: group.last_lsn(),
            payload_bytes: frame.payload_bytes() as u32,
            continues,
            session: 0,
        };
        let bytes = header.frame_bytes() as u64;
        let position = self.complete_header(bytes, &mut header)?;

        let begun = clock.monotonic();
        let blocks = frame.finish(header);
        let write = || self.with_file(|file| file.write_all_at(blocks, position));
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

        let mark = FrameMark {
            position,
            bytes,
            sequence: header.sequence,
            last_lsn: header.last_lsn,
            session: header.session,
        };
        self.note_frame(mark);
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
            if state.ring.has_space_for(layout.frames().chain(chunks(reserve))) {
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

    /// Completes the header of the next frame, and returns its position.
    fn complete_header(&self, bytes: u64, header: &mut FrameHeader) -> Result<u64, StorageError> {
        let state = self.ring.lock();
        if state.closing {
            return Err(StorageError::Closed);
        }

        header.journal_id = state.superblock.journal_id;
        header.session = state.session;
        header.sequence = state.ring.next_sequence();

        let position = state.ring.position_for(bytes).expect("the writer waited until all frames of the group fit");
        assert!(position + bytes <= state.ring.end(), "a frame would exceed the ring");
        Ok(position)
    }

    fn note_frame(&self, mark: FrameMark) {
        let mut state = self.ring.lock();
        assert_eq!(mark.sequence, state.ring.next_sequence(), "a frame does not follow the last one");
        state.ring.push(mark);
        state.written.set(mark.position..mark.position + mark.bytes, Lsn(mark.last_lsn));
        let is_half_full = state.ring.used_bytes() > state.ring.capacity() / 2;
        drop(state);

        if is_half_full {
            (self.callbacks.needs_space)();
        }
    }

    /// Reports that a group is on disk: first to each log, and then to everything that waits for the journal or the
    /// logs.
    fn announce(&self, group: &mut Group) {
        let last_lsn = group.last_lsn();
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
        self.waiters.advance(Lsn(last_lsn));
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
fn chunks(bytes: u64) -> impl Iterator<Item = u64> {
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
