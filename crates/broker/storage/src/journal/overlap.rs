//! Frames in flight: other threads copy, checksum and write them, while the journal's thread starts the next ones.
//!
//! Only a group that fits into one frame and into the free space overlaps. Everything else waits until all frames are
//! finished: a large entry, a wait for space, a seal and a wipe.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use host::threads::{self, JoinHandle, MutexGuard, Receiver, Sender, unlocked};
use host::{Clock, Disk, File, OpenMode};

use super::Journal;
use super::frame::{FrameBuffer, PAYLOAD_BYTES_MAX, PlacedFrame};
use super::layout::{Layout, frame_bytes};
use super::queue::Queue;
use super::ring::Anchor;
use super::window::{WIDTH_MAX, Write};
use super::writer::{Group, JournalWriter, chunks};
use crate::error::StorageError;
use crate::files::names::JOURNAL_RING;

/// A thread that writes one frame at a time.
struct FrameThread {
    frames: Sender<(PlacedFrame, Group)>,
    handle: JoinHandle<()>,
}

/// A write that has returned.
pub(super) struct Returned {
    sequence: u64,
    group: Group,
    result: Result<(), StorageError>,
    ended: Duration,
}

/// An unfinished frame.
struct Flight {
    frame: PlacedFrame,
    /// The oldest frame that was unfinished when this one began.
    anchor: Anchor,
    begun: Duration,
    thread: FrameThread,
    returned: Option<Returned>,
}

impl Flight {
    fn is_written(&self) -> bool {
        self.returned.as_ref().is_some_and(|returned| returned.result.is_ok())
    }

    fn has_failed(&self) -> bool {
        self.returned.as_ref().is_some_and(|returned| returned.result.is_err())
    }
}

/// The unfinished frames in order, and the threads without a frame. A thread starts when it is first needed.
#[derive(Default)]
pub(super) struct Flights {
    unfinished: VecDeque<Flight>,
    idle_threads: Vec<FrameThread>,
}

impl Flights {
    pub(super) fn is_empty(&self) -> bool {
        self.unfinished.is_empty()
    }

    /// Returns the number of the last entry in flight.
    pub(super) fn last_lsn(&self) -> Option<u64> {
        self.unfinished.back().map(|flight| flight.frame.header.last_lsn)
    }

    /// Removes the oldest frame, whose write has returned.
    fn pop(&mut self) -> Returned {
        let flight = self.unfinished.pop_front().expect("a frame is in flight");
        self.idle_threads.push(flight.thread);
        flight.returned.expect("its write has returned")
    }

    pub(super) fn stop_threads(&mut self) {
        assert!(self.is_empty(), "a thread ends during its write");
        for FrameThread { frames, handle } in self.idle_threads.drain(..) {
            drop(frames);
            let _ = handle.join();
        }
    }
}

impl Journal {
    /// Announces finished frames until the window admits queued entries. Returns `None` when no frame is in flight.
    pub(super) fn await_window(
        &self,
        writer: &mut JournalWriter,
        full_bytes: usize,
        clock: &dyn Clock,
    ) -> Option<MutexGuard<'_, Queue>> {
        let last_begun = writer.flights.unfinished.back()?.begun;
        let mut queue = self.queue.lock();
        while !writer.flights.is_empty() {
            if !queue.returned.is_empty() {
                self.take_returned(writer, &mut queue);
                continue;
            }

            let is_full = queue.bytes >= full_bytes;
            let must_drain = queue.wipe_up_to.is_some() || writer.flights.unfinished.iter().any(Flight::has_failed);
            let interval = writer.window.interval(writer.flights.unfinished.len(), is_full).filter(|_| !must_drain);
            match interval.map(|interval| (last_begun + interval).saturating_sub(clock.monotonic())) {
                Some(Duration::ZERO) if !queue.entries.is_empty() => return Some(queue),
                Some(Duration::ZERO) => self.arrived.wait(&mut queue),
                Some(rest) => {
                    queue.wake_bytes = full_bytes;
                    self.arrived.wait_for(&mut queue, rest);
                }
                None => {
                    queue.wake_bytes = if is_full { usize::MAX } else { full_bytes };
                    self.arrived.wait(&mut queue);
                }
            }
            queue.wake_bytes = 0;
        }
        None
    }

    /// Waits until no frame is in flight. If one fails, so do the entries of the writer's group.
    pub(super) fn finish_all_flights(&self, writer: &mut JournalWriter) {
        while !writer.flights.is_empty() {
            let mut queue = self.queue.lock();
            if queue.returned.is_empty() {
                self.arrived.wait(&mut queue);
            }
            self.take_returned(writer, &mut queue);
        }
    }

    /// Passes the writer's group to another thread. Returns `false` if the group must be written alone.
    pub(super) fn start_flight(
        self: &Arc<Self>,
        writer: &mut JournalWriter,
        disk: &dyn Disk,
        clock: &Arc<dyn Clock>,
    ) -> bool {
        let JournalWriter { group, flights, .. } = writer;
        let unfinished = flights.unfinished.len();
        assert!(unfinished < WIDTH_MAX, "the window is too wide");
        let Some(thread) = flights.idle_threads.pop().or_else(|| self.start_frame_thread(disk, clock)) else {
            return false;
        };
        let Some(frame) = self.place_beside(group, unfinished) else {
            flights.idle_threads.push(thread);
            return false;
        };

        let anchor = Anchor::from(flights.unfinished.front().map_or(frame, |oldest| oldest.frame));
        assert_eq!(anchor.sequence, frame.header.first_unfinished(), "the frames in flight are not consecutive");
        let begun = clock.monotonic();
        let sent = thread.frames.send((frame, std::mem::take(group)));
        assert!(sent.is_ok(), "a thread of the journal has ended");
        flights.unfinished.push_back(Flight { frame, anchor, begun, thread, returned: None });
        true
    }

    /// Places a group as one frame, if a full frame still fits behind it. That one can always seal the ring.
    fn place_beside(&self, group: &Group, unfinished: usize) -> Option<PlacedFrame> {
        let payload_bytes = group.payload_bytes();
        let mut state = self.ring.lock();
        let layout = Layout::new(payload_bytes, state.ring.capacity());
        let frames = [payload_bytes, layout.frame_payload_bytes].map(frame_bytes);
        let reserve = chunks(layout.reserve_bytes(state.ring.capacity()));

        let is_one_frame = payload_bytes <= layout.frame_payload_bytes;
        let fits = is_one_frame && state.ring.has_space_before_anchor(frames.into_iter().chain(reserve));
        (fits && !state.closing).then(|| state.place(group, payload_bytes, false, unfinished))
    }

    /// Returns `None` if the operating system has no further thread, or does not open the ring.
    fn start_frame_thread(self: &Arc<Self>, disk: &dyn Disk, clock: &Arc<dyn Clock>) -> Option<FrameThread> {
        // `OpenFiles` explains why each thread needs its own.
        let file = disk.open(&self.path.join(JOURNAL_RING), OpenMode::DirectSync).ok()?;
        let (journal, clock) = (Arc::clone(self), Arc::clone(clock));
        let (frames, receiver) = threads::channel();
        let handle = threads::spawn("yeoul-frame", move || journal.write_frames(&*file, &receiver, &*clock)).ok()?;
        Some(FrameThread { frames, handle })
    }

    fn write_frames(&self, file: &dyn File, frames: &Receiver<(PlacedFrame, Group)>, clock: &dyn Clock) {
        let mut buffer = FrameBuffer::new();
        while let Ok((frame, group)) = frames.recv() {
            let write = |buffer: &mut FrameBuffer, _continues| self.write_frame(file, &group, buffer, frame, clock);
            let result = group.fill(&mut buffer, PAYLOAD_BYTES_MAX, write);
            let returned = Returned { sequence: frame.header.sequence, group, result, ended: clock.monotonic() };
            self.queue.lock().returned.push(returned);
            self.arrived.notify_one();
        }
    }

    /// Takes the writes that have returned, and announces the outcomes that are certain now.
    fn take_returned(&self, writer: &mut JournalWriter, queue: &mut MutexGuard<'_, Queue>) {
        for returned in queue.returned.drain(..) {
            let mut flights = writer.flights.unfinished.iter_mut();
            let flight = flights.find(|flight| flight.frame.header.sequence == returned.sequence);
            flight.expect("only a frame in flight returns").returned = Some(returned);
        }

        let has_queued = !queue.entries.is_empty();
        unlocked(queue, || {
            self.announce_finished(writer, has_queued);
            self.announce_failure(writer);
        });
    }

    fn announce_finished(&self, JournalWriter { flights, window, .. }: &mut JournalWriter, has_queued: bool) {
        while let Some(oldest) = flights.unfinished.front().filter(|oldest| oldest.is_written()) {
            let Flight { frame, anchor, begun, .. } = *oldest;
            let Returned { mut group, ended, .. } = flights.pop();

            let has_successor = has_queued || !flights.is_empty();
            window.note_finished(Write { begun, ended, began_alone: frame.header.unfinished == 0, has_successor });
            self.note_finished(frame, anchor);
            self.announce(&mut group);
        }
    }

    /// Fails a frame and all later entries, once all writes have returned. The journal can resume after this, and a
    /// late write could then overwrite a new frame.
    fn announce_failure(&self, JournalWriter { flights, group, .. }: &mut JournalWriter) {
        if flights.is_empty() || flights.unfinished.iter().any(|flight| flight.returned.is_none()) {
            return;
        }

        let (mut lost, mut errors) = (Vec::new(), Vec::new());
        while !flights.is_empty() {
            let Returned { group, result, .. } = flights.pop();
            lost.extend(group.entries);
            errors.extend(result.err());
        }
        lost.append(&mut group.entries);
        // Their open files could report the same error again after the journal has resumed.
        flights.stop_threads();

        // The journal resumes after a full disk, which must therefore hide no other error.
        let worst = errors.into_iter().min_by_key(StorageError::is_disk_full);
        self.fail(lost.into_iter(), worst.expect("a written frame at the front is finished"));
    }
}
