//! Writes in place: the thread that has made a small append also writes it, which saves two handovers between threads.
//!
//! After a quick write, the journal's thread *stands by*: it releases the [`JournalWriter`] and sleeps for a moment. A
//! small append does not wake it then, but makes an offer to the broker. If the offer stays unanswered, the journal's
//! thread writes the append when it wakes up.
//!
//! For measurements, see `docs/internals/decisions/one-record.md`.

use std::time::Duration;

use host::Clock;
use host::threads::{MutexGuard, unlocked};

use super::Journal;
use super::queue::Queue;
use super::writer::JournalWriter;

/// The longest time for which an offer stays unanswered, or a slow write in place stays unnoticed.
const STANDBY: Duration = Duration::from_millis(5);
/// Beside a slower write, the handovers do not matter.
pub(super) const QUICK_WRITE_MAX: Duration = Duration::from_millis(1);
/// A larger backlog belongs to the journal's thread.
const OFFER_BYTES_MAX: usize = 32 * 1024;

pub(super) type WriteOffer = Box<dyn Fn() + Send + Sync>;

impl Journal {
    /// Sets the function that offers small appends. It must not block, and should soon cause a call of
    /// [`write_in_place`](crate::LogDir::write_in_place) or [`wake_writer`](Journal::wake_writer).
    ///
    /// The journal's thread also calls it when it finds a write in place unfinished, so that another thread takes over
    /// the duties of the blocked one.
    pub fn offer_writes(&self, offer: WriteOffer) {
        assert!(self.offer.set(offer).is_ok(), "the journal already offers its writes");
    }

    /// Declines an offer.
    pub fn wake_writer(&self) {
        if !self.queue.lock().entries.is_empty() {
            self.arrived.notify_one();
        }
    }

    pub(crate) fn write_in_place(&self, clock: &dyn Clock) {
        if let Some(mut writer) = self.writer.try_lock() {
            let (used_bytes, ring_bytes) = self.ring_usage();
            let queue = self.queue.lock();
            // In a fuller ring, the write could wait for a checkpoint.
            if queue.is_on_offer() && used_bytes <= ring_bytes / 2 {
                self.take_group(&mut writer, queue, ring_bytes);
                self.write_alone(&mut writer, clock);
            }
        }
        self.wake_writer();
    }

    /// Finds a thread for the append at the end of the queue.
    pub(super) fn request_write(&self, queue: MutexGuard<'_, Queue>) {
        let is_on_offer = queue.is_on_offer();
        let is_first = queue.entries.len() == 1;
        drop(queue);

        if !is_on_offer {
            self.arrived.notify_one();
        } else if is_first {
            self.make_offer();
        }
    }

    /// Lets other threads write for a moment, unless the journal's thread has work.
    pub(super) fn stand_by(&self, writer: &mut MutexGuard<'_, JournalWriter>) {
        unlocked(writer, || {
            let mut queue = self.queue.lock();
            if queue.is_idle() {
                queue.has_standby = true;
                self.arrived.wait_for(&mut queue, STANDBY);
                queue.has_standby = false;
            }
            drop(queue);

            // Another thread is still writing in place. A new offer lets a third one take over its duties.
            if self.writer.try_lock().is_none() {
                self.make_offer();
            }
        });
    }

    fn make_offer(&self) {
        if let Some(offer) = self.offer.get() {
            offer();
        }
    }
}

impl Queue {
    fn is_on_offer(&self) -> bool {
        self.has_standby && !self.entries.is_empty() && !self.is_busy(OFFER_BYTES_MAX)
    }
}
