//! The state of a simulated disk, which outlives the processes that use it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::device::{Device, DiskSpeed};
use super::faults::Faults;
use super::file::{Inode, IsSpared};
use super::names::{NameChange, Names, Node, files, reachable};
use crate::threads::{Condvar, Exclusive, uptime};
use crate::{OpenMode, Random};

/// The size that the disk reports, in bytes.
pub(super) const TOTAL_BYTES: u64 = 1 << 40;

#[derive(Default)]
pub(super) struct DiskState {
    pub(super) names: Names,
    durable: Names,
    changes: Vec<NameChange>,
    pub(super) locks: BTreeSet<PathBuf>,
    /// The number of changes until the power fails, and how many bytes of the interrupted write remain.
    pub(super) cut_after: Option<(u64, usize)>,
    pub(super) faults: Faults,
    /// Maximum size of all files together in bytes. `None` for no limit.
    pub(super) size_bytes: Option<u64>,
    /// Changes of files whose path contains one of these strings wait. The flag says whether one is waiting.
    pub(super) holds: Vec<(String, bool)>,
    pub(super) device: Device,
    /// `None` if a power failure flips no bits.
    pub(super) unflushed_flips: Option<IsSpared>,
    /// Hash of all changes.
    pub(super) trace: DefaultHasher,
}

impl DiskState {
    pub(super) fn change_names(&mut self, change: NameChange) {
        tracing::trace!("{change}");
        change.hash(&mut self.trace);
        change.apply(&mut self.names);
        self.changes.push(change);
    }

    pub(super) fn file(&mut self, path: &Path, mode: OpenMode) -> io::Result<Arc<Inode>> {
        match self.names.get(path) {
            Some(Node::File(inode)) => return Ok(inode.clone()),
            Some(Node::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            None if matches!(mode, OpenMode::Read | OpenMode::Existing) => {
                return Err(io::ErrorKind::NotFound.into());
            }
            None => self.check_parent(path)?,
        }

        self.faults.check_name(path)?;
        let inode = Arc::new(Inode::default());
        self.change_names(NameChange::Add(path.to_owned(), Node::File(inode.clone())));
        Ok(inode)
    }

    fn check_parent(&self, path: &Path) -> io::Result<()> {
        let parent = path.parent().unwrap_or(Path::new(""));
        let root = parent.parent().is_none();
        let there = root || matches!(self.names.get(parent), Some(Node::Dir));
        if there { Ok(()) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    /// Returns the size of all files, including reserved space.
    pub(super) fn used_bytes(&self) -> u64 {
        files(&self.names).map(|(_, inode)| inode.taken_bytes()).sum()
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.size_bytes.map_or(TOTAL_BYTES, |size| size.saturating_sub(self.used_bytes()))
    }

    /// Returns how much of this growth does not fit on the disk.
    fn missing_bytes(&self, growth: u64) -> u64 {
        if growth == 0 { 0 } else { growth.saturating_sub(self.free_bytes()) }
    }

    pub(super) fn sync_dir(&mut self, dir: &Path) {
        tracing::trace!(path = ?dir, "flush");
        // Changes refer to paths. The removal of an earlier directory with this path must come first, or it would
        // remove the new files.
        let earlier = self.changes.iter().rposition(|change| change.removes(dir)).map_or(0, |at| at + 1);
        for change in self.changes.drain(..earlier) {
            change.apply(&mut self.durable);
        }

        for change in std::mem::take(&mut self.changes) {
            if change.directory() == Some(dir) {
                change.apply(&mut self.durable);
                self.changes.retain_mut(|unflushed| unflushed.follow(&change));
            } else {
                self.changes.push(change);
            }
        }
    }

    /// A random number of unflushed name changes survives, in their original order, as in the journal of a file system.
    pub(super) fn lose_power(&mut self, random: &dyn Random) {
        let survive = (random.next_u64() % (self.changes.len() as u64 + 1)) as usize;
        let changes = std::mem::take(&mut self.changes);
        for change in changes[..survive].iter() {
            change.apply(&mut self.durable);
        }
        for change in changes[survive..].iter() {
            tracing::debug!("the disk loses a change of names: {change}");
        }

        self.names = reachable(&self.durable);
        self.durable = self.names.clone();
        for (path, inode) in files(&self.names) {
            inode.lose_power(random, self.unflushed_flips, path);
        }

        self.locks.clear();
        self.cut_after = None;
        self.device.lose_power();
    }
}

/// The power is off.
#[derive(Debug)]
pub(super) struct NoPower {
    /// How many bytes of the interrupted write remain.
    pub(super) torn_bytes: usize,
}

impl From<NoPower> for io::Error {
    fn from(_: NoPower) -> io::Error {
        io::Error::other("the power is off")
    }
}

/// The state that all open files share. A simulated thread never waits while it has one of these locks, because the
/// disk outlives its process.
#[derive(Default)]
pub(super) struct Machine {
    pub(super) state: Mutex<DiskState>,
    /// Notifies about a hold that has ended.
    pub(super) holds_changed: Condvar,
    /// Notifies about killed processes and power failures.
    pub(super) killed: Condvar,
    pub(super) boot: AtomicU64,
    pub(super) off: AtomicBool,
    pub(super) without_direct: AtomicBool,
    pub(super) changes: AtomicU64,
    pub(super) read_bytes: AtomicU64,
    /// The modification time for changed files.
    pub(super) now_ms: AtomicI64,
}

impl Machine {
    pub(super) fn check_power(&self, boot: u64) -> Result<(), NoPower> {
        let on = !self.off.load(Ordering::SeqCst) && boot == self.boot.load(Ordering::SeqCst);
        if on { Ok(()) } else { Err(NoPower { torn_bytes: 0 }) }
    }

    /// Counts a change, unless the power fails at this point.
    pub(super) fn start_change(&self, boot: u64) -> Result<(), NoPower> {
        let mut state = self.state.lock();
        self.check_power(boot)?;
        self.changes.fetch_add(1, Ordering::SeqCst);
        match &mut state.cut_after {
            Some((0, torn_bytes)) => {
                self.off.store(true, Ordering::SeqCst);
                Err(NoPower { torn_bytes: *torn_bytes })
            }
            Some((left, _)) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Waits while changes of this file are held and the process runs.
    pub(super) fn wait_while_held(&self, path: &Path, boot: u64) {
        let path = path.to_string_lossy();
        let mut state = Exclusive::new(self.state.lock());
        while self.check_power(boot).is_ok() {
            let mut holds = state.holds.iter_mut();
            let Some((_, reached)) = holds.find(|(part, _)| path.contains(part.as_str())) else { return };
            *reached = true;
            self.holds_changed.wait(&mut state);
        }
    }

    /// Executes an operation of the disk, and waits until it ends or the process is killed.
    pub(super) fn operate(&self, boot: u64, bytes: u64, flushes: u64) -> Result<(), NoPower> {
        let mut state = Exclusive::new(self.state.lock());
        self.check_power(boot)?;
        let Some(end) = state.device.enqueue(bytes, flushes, uptime()) else { return Ok(()) };
        while uptime() < end {
            self.killed.wait_until(&mut state, end);
            self.check_power(boot)?;
        }
        Ok(())
    }

    pub(super) fn needs_time(&self) -> bool {
        self.state.lock().device.speed != DiskSpeed::default()
    }

    /// Adds a change of a file to the trace.
    pub(super) fn trace(&self, path: &Path, change: impl Hash) {
        (uptime(), path, change).hash(&mut self.state.lock().trace);
    }

    pub(super) fn count_written(&self, bytes: usize) {
        self.state.lock().device.counts.written_bytes += bytes as u64;
    }

    /// Checks whether a change that extends a file by `growth` bytes succeeds.
    pub(super) fn check_change(&self, path: &Path, growth: u64) -> io::Result<()> {
        let state = self.state.lock();
        state.faults.check_change(path)?;
        if state.missing_bytes(growth) == 0 { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    /// Returns how many bytes the disk accepts of a write that extends a file by `growth` bytes.
    pub(super) fn accepted_bytes(&self, path: &Path, bytes: u64, growth: u64) -> io::Result<u64> {
        let mut state = self.state.lock();
        let accepted = state.faults.admit_write(path, bytes)?;
        Ok(accepted.min(bytes.saturating_sub(state.missing_bytes(growth))))
    }

    /// Decides whether the disk writes the dirty blocks of a file.
    pub(super) fn admit_flush(&self, path: &Path) -> io::Result<()> {
        self.state.lock().faults.admit_flush(path)
    }

    /// Reserves space for a file up to this end, or fails without reserving any.
    pub(super) fn allocate(&self, inode: &Inode, end: u64) -> io::Result<()> {
        let state = self.state.lock();
        if state.missing_bytes(end.saturating_sub(inode.taken_bytes())) > 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        inode.allocate(end);
        Ok(())
    }

    /// Decides whether a read of a file succeeds.
    pub(super) fn admit_read(&self, path: &Path) -> io::Result<()> {
        self.state.lock().faults.admit_read(path)
    }

    /// Changes a file unless its process was killed in the meantime.
    pub(super) fn while_running(&self, boot: u64, change: impl FnOnce()) -> io::Result<()> {
        let _state = self.state.lock();
        self.check_power(boot)?;
        change();
        Ok(())
    }

    pub(super) fn count_read(&self, bytes: usize) {
        self.read_bytes.fetch_add(bytes as u64, Ordering::SeqCst);
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.now_ms.load(Ordering::SeqCst)
    }

    pub(super) fn has_direct(&self) -> bool {
        !self.without_direct.load(Ordering::SeqCst)
    }
}
