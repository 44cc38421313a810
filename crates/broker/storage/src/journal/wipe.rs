//! A wipe overwrites released frames with zeroes, so that deleted and erased records leave the file.
//!
//! The writer does this between its frames. Only it allocates space, so no frame can appear where it writes zeroes.
//! No frames overlap during a wipe, and it waits until the ring is [sealed](super::ring).

use std::ops::Range;

use host::BLOCK_BYTES;

use super::file::{self, RING_START, ZERO_BYTES};
use super::{Journal, Lsn};
use crate::error::StorageError;

/// Zeroes per write while entries wait. With less, the flushes of a slow disk would stretch a wipe beyond a minute.
const BUSY_ZERO_BYTES: usize = 256 * 1024;
/// Marks a block of zeroes. No wipe reaches this number.
const BLANK: Lsn = Lsn(u64::MAX);

/// For each block of the ring, the entry whose release permits a wipe of the block. Pure.
/// All positions are file positions.
#[derive(Debug, Default)]
pub(super) struct WrittenBlocks(Vec<Lsn>);

impl WrittenBlocks {
    /// Notes a finished frame that ends with the entry `last`.
    pub(super) fn set(&mut self, positions: Range<u64>, last: Lsn) {
        self.at(positions).fill(last);
    }

    /// Notes that a crash or a failed write can have left bytes anywhere. The live frames end with the entry `last`.
    pub(super) fn suspect_all(&mut self, ring_end: u64, last: Lsn) {
        for block in self.at(RING_START..ring_end).iter_mut() {
            *block = last.min(*block);
        }
    }

    fn at(&mut self, positions: Range<u64>) -> &mut [Lsn] {
        let blocks = block_at(positions.start)..block_at(positions.end);
        self.0.resize(self.0.len().max(blocks.end), BLANK);
        &mut self.0[blocks]
    }

    fn has_any(&self, up_to: Lsn) -> bool {
        self.0.iter().any(|block| *block <= up_to)
    }

    /// Returns the next chunk to wipe. The oldest frames follow the `head`, and vanish first: a recovery without
    /// superblocks must not find an old truncation without the appends after it.
    fn next_chunk(&self, head: u64, up_to: Lsn, bytes_max: usize) -> Option<Range<u64>> {
        let head = block_at(head).min(self.0.len());
        let first = (head..self.0.len()).chain(0..head).find(|block| self.0[*block] <= up_to)?;
        let count = self.0[first..].iter().take(bytes_max / BLOCK_BYTES).take_while(|block| **block <= up_to).count();
        let position = |block: usize| RING_START + (block * BLOCK_BYTES) as u64;
        Some(position(first)..position(first + count))
    }
}

fn block_at(position: u64) -> usize {
    position.saturating_sub(RING_START) as usize / BLOCK_BYTES
}

impl Journal {
    /// Starts to wipe all released frames. Only the thread that [releases](Journal::release) frames may call this,
    /// after a checkpoint.
    pub(crate) fn begin_wipe(&self) -> Result<(), StorageError> {
        let up_to = self.released();
        let state = self.ring.lock();
        if !state.written.has_any(up_to) {
            return Ok(());
        }
        let session = state.session;
        drop(state);

        // Recovery can fall back to the older superblock, and would take wiped frames for lost ones. The same holds for
        // a half-wiped entry that an earlier run has not finished.
        // The current session makes recovery ignore its frames.
        self.renew_superblocks(session)?;
        self.queue.lock().wipe_up_to = Some(up_to);
        self.arrived.notify_one();
        Ok(())
    }

    /// Blocks until the current wipe has overwritten the entries up to `up_to`. Fails if it has ended without that.
    pub(crate) fn wait_until_wiped(&self, up_to: Lsn) -> Result<(), StorageError> {
        let mut state = self.ring.lock();
        loop {
            let queue = self.queue.lock();
            queue.check(true)?;
            let is_wiping = queue.wipe_up_to.is_some();
            drop(queue);

            if !state.written.has_any(up_to) {
                return Ok(());
            }
            if !is_wiping {
                return Err(StorageError::Failing("the disk is too full to overwrite the journal".into()));
            }
            self.space_changed.wait(&mut state);
        }
    }

    /// Writes the next chunk of a wipe. Only the writer may call this.
    pub(super) fn continue_wipe(&self, up_to: Lsn) {
        let is_sealed = self.ring.lock().ring.is_sealed();
        if !is_sealed && self.failure().is_none() {
            return;
        }

        let has_ended = match is_sealed.then(|| self.wipe_chunk(up_to)) {
            Some(Ok(was_left)) => !was_left,
            Some(Err(error)) if !error.is_disk_full() => {
                self.fail(std::iter::empty(), error);
                true
            }
            // A file system that copies on write needs space for the zeroes, and a failed journal cannot write a seal.
            Some(Err(_)) | None => {
                (self.callbacks.needs_wipe)();
                true
            }
        };

        if has_ended {
            // A newer wipe can have begun in the meantime, and must continue.
            self.queue.lock().wipe_up_to.take_if(|current| *current == up_to);
        }
        self.wake_wipe_waiters();
    }

    /// Returns whether a chunk was left.
    fn wipe_chunk(&self, up_to: Lsn) -> Result<bool, StorageError> {
        let bytes_max = if self.queue.lock().entries.is_empty() { ZERO_BYTES } else { BUSY_ZERO_BYTES };
        let state = self.ring.lock();
        let Some(chunk) = state.written.next_chunk(state.ring.head(), up_to, bytes_max) else { return Ok(false) };
        assert!(state.ring.is_free(&chunk), "a wipe would overwrite a live frame");
        drop(state);

        let files = self.files.load_full().ok_or(StorageError::Closed)?;
        let zeroed = file::write_zeroes(&*files.frames, chunk.start, chunk.end);
        zeroed.map_err(|source| StorageError::io(&self.path, source))?;
        self.ring.lock().written.set(chunk, BLANK);
        Ok(true)
    }

    pub(super) fn wake_wipe_waiters(&self) {
        // Without the lock, a waiter could miss a change of the queue.
        let _state = self.ring.lock();
        self.space_changed.notify_all();
    }
}
