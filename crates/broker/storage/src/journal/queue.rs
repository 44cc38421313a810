//! The queue of entries that are not written yet.

use std::collections::VecDeque;

use super::overlap::Returned;
use super::pause::Fetchers;
use super::{Entry, EntryKind, Lsn};
use crate::error::StorageError;

/// Called when a producer can append.
pub(super) type Turn = Box<dyn FnOnce() + Send>;

/// An entry and its number.
pub(super) struct QueuedEntry {
    pub(super) lsn: u64,
    pub(super) entry: Entry,
}

/// The queued entries in order.
pub(super) struct Queue {
    pub(super) entries: VecDeque<QueuedEntry>,
    /// Size of the entries in bytes.
    pub(super) bytes: usize,
    /// Size of the appended records that segment writers have not written yet.
    pub(super) segment_bytes: usize,
    next_lsn: u64,
    /// The failure because of which all entries are rejected.
    pub(super) refusal: Option<StorageError>,
    /// Set while the disk is full. Only [essential](Entry::is_essential) entries are accepted then.
    pub(super) disk_full: Option<StorageError>,
    pub(super) closing: bool,
    /// Set while the journal's thread lets others write [in place](super::in_place).
    pub(super) has_standby: bool,
    pub(super) fetchers: Fetchers,
    /// While the journal's thread [pauses](super::pause) or waits for its [window](super::window), appends wake it only
    /// from this size of the entries on. Otherwise 0.
    pub(super) wake_bytes: usize,
    /// Overlapping writes that have returned, until the journal's thread takes them.
    pub(super) returned: Vec<Returned>,
    /// Set while the writer wipes the frames up to this entry.
    pub(super) wipe_up_to: Option<Lsn>,
    /// Producers that wait for their turn to append, with the size of their records.
    waiting: VecDeque<(usize, Turn)>,
    /// Size of the records whose producers have their turn.
    turn_bytes: usize,
}

impl Queue {
    pub(super) fn starting_after(durable: Lsn) -> Queue {
        Queue {
            entries: VecDeque::new(),
            bytes: 0,
            segment_bytes: 0,
            next_lsn: durable.0 + 1,
            refusal: None,
            disk_full: None,
            closing: false,
            has_standby: false,
            fetchers: Fetchers::default(),
            wake_bytes: 0,
            returned: Vec::new(),
            wipe_up_to: None,
            waiting: VecDeque::new(),
            turn_bytes: 0,
        }
    }

    /// Returns why an entry is rejected.
    pub(super) fn check(&self, is_essential: bool) -> Result<(), StorageError> {
        if self.closing {
            return Err(StorageError::Closed);
        }
        if let Some(error) = &self.refusal {
            return Err(error.clone());
        }
        match &self.disk_full {
            Some(error) if !is_essential => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Returns whether the journal's thread can sleep.
    pub(super) fn is_idle(&self) -> bool {
        self.entries.is_empty() && self.wipe_up_to.is_none() && !self.closing
    }

    /// Returns the size of all appended records that are not being written yet.
    pub(super) fn backlog_bytes(&self) -> usize {
        self.bytes + self.segment_bytes
    }

    /// Returns whether a producer must wait for its turn.
    pub(super) fn is_busy(&self, bytes_max: usize) -> bool {
        !self.waiting.is_empty() || self.backlog_bytes() + self.turn_bytes >= bytes_max
    }

    pub(super) fn wait_for_turn(&mut self, bytes: usize, turn: Turn) {
        self.waiting.push_back((bytes, turn));
    }

    /// Begins the turns of as many producers as fit, in the order of their arrival.
    /// If all appends fail anyway, begins all turns.
    pub(super) fn begin_turns(&mut self, bytes_max: usize) -> Vec<Turn> {
        let mut turns = Vec::new();
        while (self.backlog_bytes() + self.turn_bytes < bytes_max || self.check(false).is_err())
            && let Some((bytes, turn)) = self.waiting.pop_front()
        {
            self.turn_bytes += bytes;
            turns.push(turn);
        }
        turns
    }

    pub(super) fn end_turn(&mut self, bytes: usize) {
        assert!(bytes <= self.turn_bytes, "a producer ends a turn that it did not have");
        self.turn_bytes -= bytes;
    }

    pub(super) fn push(&mut self, entry: Entry) -> Result<Lsn, StorageError> {
        // Admitted appends continue on a full disk, and so do their notes.
        self.check(entry.is_essential() || entry.kind == EntryKind::Flushed)?;
        self.add(entry);
        Ok(self.last_lsn())
    }

    /// Adds an append that was admitted, even if the disk has become full since then. Drops it if earlier appends of
    /// its log are lost, or if the journal has stopped.
    pub(super) fn push_admitted(&mut self, append: Entry) {
        if self.refusal.is_some() {
            append.owner.fail();
        } else if !self.closing && !append.owner.has_failed() {
            self.add(append);
        }
    }

    fn add(&mut self, entry: Entry) {
        self.bytes += entry.size();
        self.entries.push_back(QueuedEntry { lsn: self.next_lsn, entry });
        self.next_lsn += 1;
    }

    /// Uses up the numbers up to `lsn` without entries.
    pub(super) fn skip_to(&mut self, lsn: u64) {
        assert!(self.entries.is_empty(), "queued entries would be written after higher numbers");
        self.next_lsn = self.next_lsn.max(lsn + 1);
    }

    pub(super) fn last_lsn(&self) -> Lsn {
        Lsn(self.next_lsn - 1)
    }

    /// Moves entries of at most `bytes_max` to `group`, but always at least one.
    pub(super) fn take(&mut self, bytes_max: usize, group: &mut Vec<QueuedEntry>) {
        let mut bytes = 0;
        while let Some(QueuedEntry { entry, .. }) = self.entries.front() {
            bytes += entry.size();
            if bytes > bytes_max && !group.is_empty() {
                break;
            }
            self.bytes -= entry.size();
            group.extend(self.entries.pop_front());
        }

        if self.entries.is_empty() && self.entries.capacity() > 1024 {
            self.entries.shrink_to(64);
        }
    }

    /// Starts to reject all but essential entries. Returns the entries of the queue and of `group` that are lost. These
    /// are all entries if `group` contains only essential ones, because then even those do not fit.
    pub(super) fn reject_nonessential(
        &mut self,
        group: &mut Vec<QueuedEntry>,
        error: StorageError,
    ) -> Vec<QueuedEntry> {
        self.disk_full = Some(error);
        let keeps_essential = group.iter().any(|queued| !queued.entry.is_essential());
        let all = group.drain(..).chain(self.entries.drain(..));
        let (kept, lost): (Vec<_>, Vec<_>) = all.partition(|queued| keeps_essential && queued.entry.is_essential());

        self.bytes = kept.iter().map(|queued| queued.entry.size()).sum();
        self.entries = kept.into();
        lost
    }

    /// Rejects all further entries, and returns the queued ones.
    pub(super) fn refuse(&mut self, error: StorageError) -> VecDeque<QueuedEntry> {
        // A later error must not replace `Offline`, or the journal could resume on a failed disk.
        if !matches!(self.refusal, Some(StorageError::Offline { .. })) {
            self.refusal = Some(error);
        }
        self.bytes = 0;
        std::mem::take(&mut self.entries)
    }

    /// Accepts entries again. The numbers continue, so a new entry never has the number of a lost one.
    pub(super) fn resume(&mut self) {
        self.refusal = None;
        self.disk_full = None;
    }

    pub(super) fn close(&mut self, drain: bool) {
        self.closing = true;
        if !drain {
            self.entries.clear();
            self.bytes = 0;
        }
    }
}
