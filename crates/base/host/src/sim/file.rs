//! A simulated file in memory. Only flushed data is certain to survive a power failure.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::device::{DirtyBlocks, block_bytes};
use super::disk::SECTOR_BYTES;
use super::machine::Machine;
use crate::{BLOCK_BYTES, File, OpenMode, Random};

/// See [`SimDisk::flip_unflushed_bits`](super::SimDisk::flip_unflushed_bits).
pub(super) type IsSpared = fn(&Path, &[u8], usize) -> bool;

/// A change of a file since its last flush.
enum Change {
    Write { at: u64, bytes: Vec<u8> },
    Len(u64),
}

impl Change {
    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Change::Write { at, bytes } => overwrite(content, bytes, *at),
            Change::Len(len) => content.resize(*len as usize, 0),
        }
    }

    /// Takes over the bytes of a later write, so that this one cannot undo it.
    fn yield_to(&mut self, later_at: u64, later: &[u8]) {
        let Change::Write { at, bytes } = self else { return };
        for position in later_at.max(*at)..(later_at + later.len() as u64).min(*at + bytes.len() as u64) {
            bytes[(position - *at) as usize] = later[(position - later_at) as usize];
        }
    }

    /// Flips a random bit of a write, unless the disk already has this byte: a direct write repeats flushed bytes of
    /// its first block.
    fn flip_new_bit(&mut self, flushed: &[u8], is_spared: impl Fn(usize) -> bool, random: &dyn Random, path: &Path) {
        let Change::Write { at, bytes } = self else { return };
        let index = (random.next_u64() % bytes.len() as u64) as usize;
        let position = *at as usize + index;
        if flushed.get(position) == Some(&bytes[index]) {
            return;
        }

        // A spared byte also draws its number, so that the recorded seeds keep their runs.
        let mask: u8 = 1 << (random.next_u64() % 8);
        if !is_spared(position) {
            tracing::debug!(?path, "the disk flips a bit of the unflushed byte at {position}");
            bytes[index] ^= mask;
        }
    }

    /// Applies what remains of an unflushed change after a power failure: all, nothing, or some sectors.
    fn survive(&self, content: &mut Vec<u8>, random: &dyn Random, path: &Path) {
        match (random.next_u64() % 3, self) {
            (0, _) => tracing::debug!(?path, "the disk loses {self}"),
            (1, _) | (_, Change::Len(_)) => self.apply(content),
            (_, Change::Write { at, bytes }) => {
                tracing::debug!(?path, "the disk tears {self}");
                for (start, sector) in sectors(*at, bytes) {
                    if random.next_u64() & 1 == 0 {
                        overwrite(content, sector, start);
                    }
                }
            }
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Write { at, bytes } => write!(f, "a write of {} bytes at {at}", bytes.len()),
            Change::Len(len) => write!(f, "a change of the length to {len}"),
        }
    }
}

/// Splits a write at sector boundaries.
fn sectors(at: u64, bytes: &[u8]) -> Vec<(u64, &[u8])> {
    let mut at = at;
    let mut rest = bytes;
    let mut sectors = Vec::new();
    while !rest.is_empty() {
        let within = SECTOR_BYTES - at as usize % SECTOR_BYTES;
        let (sector, after) = rest.split_at(within.min(rest.len()));
        sectors.push((at, sector));
        at += sector.len() as u64;
        rest = after;
    }
    sectors
}

fn overwrite(content: &mut Vec<u8>, bytes: &[u8], at: u64) {
    let start = at as usize;
    content.resize(content.len().max(start), 0);
    // Filling the new part with zeroes first is slow in a debug build.
    let (replacing, appended) = bytes.split_at(bytes.len().min(content.len() - start));
    content[start..start + replacing.len()].copy_from_slice(replacing);
    content.extend_from_slice(appended);
}

#[derive(Default)]
struct Content {
    /// The content that processes see.
    now: Vec<u8>,
    /// The flushed content.
    durable: Vec<u8>,
    changes: Vec<Change>,
    /// Direct writes that wait for the disk, by position.
    /// Processes do not see them yet, but a power failure can leave parts of them.
    unfinished_writes: BTreeMap<u64, Vec<u8>>,
    /// Number of changes that are no longer in `changes`.
    settled_changes: u64,
    dirty: DirtyBlocks,
    /// The page cache has writes that a failed flush has lost.
    has_lost_writes: bool,
    modified_ms: i64,
    /// End of the reserved disk space.
    allocated_end: u64,
}

/// The content of a file, independent of its name.
#[derive(Default)]
pub(super) struct Inode(Mutex<Content>);

impl Inode {
    pub(super) fn len(&self) -> u64 {
        self.0.lock().now.len() as u64
    }

    /// Returns the length of the part that both processes and the disk have, in bytes.
    pub(super) fn flushed_bytes(&self) -> u64 {
        let content = self.0.lock();
        content.durable.len().min(content.now.len()) as u64
    }

    /// Returns the disk space that the file uses, in bytes.
    pub(super) fn taken_bytes(&self) -> u64 {
        let content = self.0.lock();
        content.allocated_end.max(content.now.len() as u64)
    }

    pub(super) fn allocate(&self, end: u64) {
        let mut content = self.0.lock();
        content.allocated_end = content.allocated_end.max(end);
    }

    fn change(&self, change: Change, now_ms: i64) {
        let mut content = self.0.lock();
        content.modified_ms = now_ms;
        if let Change::Len(len) = change {
            // This releases the space after the end, even if the size of the file does not change.
            content.allocated_end = content.allocated_end.min(len);
            content.dirty.truncate(len);
        }
        change.apply(&mut content.now);
        content.changes.push(change);
    }

    /// Starts to flush the page cache. Returns the size of the dirty blocks in bytes, and the number of changes so far.
    fn start_flush(&self) -> (u64, u64) {
        let mut content = self.0.lock();
        (content.dirty.take_bytes(), content.settled_changes + content.changes.len() as u64)
    }

    /// Makes changes durable, from the first to this number.
    fn end_flush(&self, up_to: u64) {
        let mut content = self.0.lock();
        let Content { durable, changes, settled_changes, .. } = &mut *content;
        let count = up_to.saturating_sub(*settled_changes).min(changes.len() as u64);
        for change in changes.drain(..count as usize) {
            change.apply(durable);
        }
        *settled_changes += count;
    }

    /// Makes the last write durable. Earlier writes stay unflushed, unless it needs a change of the length among them.
    fn flush_last_write(&self) {
        let mut content = self.0.lock();
        if content.changes.iter().any(|change| matches!(change, Change::Len(_))) {
            drop(content);
            return self.end_flush(u64::MAX);
        }

        let Some(Change::Write { at, bytes }) = content.changes.pop() else { return };
        overwrite(&mut content.durable, &bytes, at);
        for earlier in &mut content.changes {
            earlier.yield_to(at, &bytes);
        }
    }

    /// Drops the unflushed writes after a failed flush. Processes still see them. A change of the length is in the
    /// journal of the file system, so it remains.
    fn forget_writes(&self) {
        let mut content = self.0.lock();
        content.dirty.take_bytes();
        let before = content.changes.len();
        content.changes.retain(|change| matches!(change, Change::Len(_)));
        content.settled_changes += (before - content.changes.len()) as u64;
        content.has_lost_writes = true;
    }

    /// Removes the writes from the page cache that a failed flush has lost.
    /// Other pages do not differ from the disk, or are dirty.
    fn evict_lost_writes(&self, position: usize) {
        let Content { now, durable, changes, has_lost_writes, .. } = &mut *self.0.lock();
        if !*has_lost_writes || position > now.len() {
            return;
        }

        let mut stored = durable.clone();
        for change in changes.iter() {
            change.apply(&mut stored);
        }
        stored.resize(now.len(), 0);
        now[position..].copy_from_slice(&stored[position..]);
        *has_lost_writes = position > 0;
    }

    /// Flips a bit in both the visible and the flushed content.
    pub(super) fn flip_bit(&self, bit: u64) -> io::Result<()> {
        let index = (bit / 8) as usize;
        let mask = 1 << (bit % 8);
        let mut content = self.0.lock();
        *content.now.get_mut(index).ok_or(io::ErrorKind::UnexpectedEof)? ^= mask;
        if let Some(byte) = content.durable.get_mut(index) {
            *byte ^= mask;
        }
        Ok(())
    }

    /// Ends the direct writes of a killed process. Each one is lost, or is readable without being flushed.
    pub(super) fn interrupt_writes(&self, random: &dyn Random, now_ms: i64) {
        let unfinished = std::mem::take(&mut self.0.lock().unfinished_writes);
        for (at, bytes) in unfinished {
            if random.next_u64() & 1 == 0 {
                self.change(Change::Write { at, bytes }, now_ms);
            }
        }
    }

    pub(super) fn lose_power(&self, random: &dyn Random, flips: Option<IsSpared>, path: &Path) {
        let mut content = self.0.lock();
        let unfinished = std::mem::take(&mut content.unfinished_writes);
        for (at, bytes) in unfinished {
            overwrite(&mut content.now, &bytes, at);
            content.changes.push(Change::Write { at, bytes });
        }

        let Content { now, durable, changes, settled_changes, dirty, allocated_end, .. } = &mut *content;
        *settled_changes += changes.len() as u64;
        if let Some(is_spared) = flips {
            for change in changes.iter_mut() {
                change.flip_new_bit(durable, |position| is_spared(path, now, position), random, path);
            }
        }
        for change in changes.drain(..) {
            change.survive(durable, random, path);
        }

        now.clone_from(durable);
        *dirty = DirtyBlocks::default();
        *allocated_end = 0;
    }
}

/// An open file.
pub(super) struct SimFile {
    pub(super) machine: Arc<Machine>,
    /// The name at the time of opening.
    pub(super) path: PathBuf,
    pub(super) inode: Arc<Inode>,
    pub(super) mode: OpenMode,
    /// The boot in which the file was opened. No file stays open after a power failure.
    pub(super) boot: u64,
}

impl SimFile {
    fn check_aligned(&self, at: u64, len: usize, address: usize) -> io::Result<()> {
        let aligned = [at as usize, len, address].iter().all(|n| n.is_multiple_of(BLOCK_BYTES));
        if aligned || !self.is_direct() { Ok(()) } else { Err(io::ErrorKind::InvalidInput.into()) }
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.mode == OpenMode::Read { Err(io::ErrorKind::PermissionDenied.into()) } else { Ok(()) }
    }

    fn write(&self, bytes: &[u8], at: u64) {
        if bytes.is_empty() {
            return;
        }

        self.inode.0.lock().unfinished_writes.remove(&at);
        self.inode.change(Change::Write { at, bytes: bytes.to_vec() }, self.machine.now_ms());
        match (self.mode == OpenMode::DirectSync, self.is_direct()) {
            (true, true) => self.inode.flush_last_write(),
            (true, false) => self.inode.end_flush(u64::MAX),
            (false, true) => {}
            (false, false) => self.inode.0.lock().dirty.write(at, bytes.len()),
        }
    }

    /// Waits until the disk has written these bytes, unless they go to the page cache.
    fn write_to_disk(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.machine.count_written(bytes.len());
        let is_sync = self.mode == OpenMode::DirectSync;
        if is_sync || self.is_direct() {
            if self.machine.needs_time() {
                let begin = || drop(self.inode.0.lock().unfinished_writes.insert(at, bytes.to_vec()));
                self.machine.while_running(self.boot, begin)?;
            }
            self.machine.operate(self.boot, block_bytes(at, bytes.len()), is_sync.into())?;
        }
        Ok(())
    }
}

impl File for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.machine.check_power(self.boot)?;
        Ok(self.inode.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.machine.wait_while_held(&self.path, self.boot);
        self.machine.start_change(self.boot)?;
        self.machine.check_change(&self.path, len.saturating_sub(self.inode.taken_bytes()))?;

        self.machine.trace(&self.path, len);
        tracing::trace!(path = ?self.path, len, "set the length");
        let now_ms = self.machine.now_ms();
        self.machine.while_running(self.boot, || self.inode.change(Change::Len(len), now_ms))
    }

    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.machine.check_power(self.boot)?;
        self.check_aligned(at, buf.len(), buf.as_ptr() as usize)?;
        self.machine.admit_read(&self.path)?;

        let content = self.inode.0.lock();
        let rest = content.now.get(at as usize..).unwrap_or_default();
        let len = rest.len().min(buf.len());
        buf[..len].copy_from_slice(&rest[..len]);
        self.machine.count_read(len);
        Ok(len)
    }

    /// The last position selects the answer, so that simulations meet all three.
    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> Option<bool> {
        match (at + buf.len() as u64) % 7 {
            0 => None,
            1 => Some(false),
            _ => Some(self.read_exact_at(buf, at).is_ok()),
        }
    }

    fn prefetch(&self, _range: Range<u64>) -> bool {
        true
    }

    fn write_all_at(&self, buf: &[u8], at: u64) -> io::Result<()> {
        self.check_writable()?;
        self.check_aligned(at, buf.len(), buf.as_ptr() as usize)?;
        self.machine.wait_while_held(&self.path, self.boot);

        let growth = (at + buf.len() as u64).saturating_sub(self.inode.taken_bytes());
        if let Err(cut) = self.machine.start_change(self.boot) {
            self.write(&buf[..cut.torn_bytes.min(buf.len())], at);
            return Err(cut.into());
        }

        let accepted = self.machine.accepted_bytes(&self.path, buf.len() as u64, growth)? as usize;
        let len = if self.is_direct() { accepted - accepted % BLOCK_BYTES } else { accepted };
        let part = &buf[..len];
        if !part.is_empty() {
            self.machine.trace(&self.path, (at, part));
            tracing::trace!(path = ?self.path, at, bytes = part.len(), mode = ?self.mode, "write");
            self.write_to_disk(at, part)?;
            self.machine.while_running(self.boot, || self.write(part, at))?;
        }
        if part.len() == buf.len() { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn evict_pages(&self, range: Range<u64>) {
        if range.end >= self.inode.len() {
            let _ = self.machine.while_running(self.boot, || self.inode.evict_lost_writes(range.start as usize));
        }
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.machine.check_power(self.boot)?;
        Ok(self.inode.0.lock().modified_ms)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.machine.wait_while_held(&self.path, self.boot);
        self.machine.start_change(self.boot)?;
        self.machine.check_change(&self.path, 0)?;
        self.machine.admit_flush(&self.path).inspect_err(|_| self.inode.forget_writes())?;

        self.machine.trace(&self.path, "flush");
        tracing::trace!(path = ?self.path, "flush");
        let (dirty_bytes, changes) = self.inode.start_flush();
        self.machine.operate(self.boot, dirty_bytes, 1)?;
        self.machine.while_running(self.boot, || self.inode.end_flush(changes))
    }

    fn allocate(&self, at: u64, len: u64) -> io::Result<()> {
        self.machine.check_power(self.boot)?;
        self.machine.allocate(&self.inode, at + len)
    }

    fn is_direct(&self) -> bool {
        matches!(self.mode, OpenMode::Direct | OpenMode::DirectSync) && self.machine.has_direct()
    }
}
