//! A simulated disk in memory, which can lose power.

use std::hash::Hasher;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::SeededRandom;
use super::device::{DiskSpeed, WriteCounts};
use super::faults::{DiskFault, matches};
use super::file::SimFile;
use super::machine::{DiskState, Machine, TOTAL_BYTES};
use super::names::{NameChange, Node, files};
use crate::threads::is_simulated;
use crate::{DirEntry, Disk, File, FileLock, OpenMode, Random, Space};

/// Disk writes are atomic for each sector of this size in bytes.
pub const SECTOR_BYTES: usize = 512;

/// A simulated disk in memory. Clones refer to the same disk.
///
/// After a [power failure](SimDisk::lose_power), all flushed data exists. For the rest, a random seed decides: for each
/// write, all, none, or some of its sectors remain. This includes direct writes that have not ended. Of the unflushed
/// names, the ones that changed first remain.
///
/// Its operations panic outside a [simulation](crate::threads::simulate), because no seed determines the order of real
/// threads.
#[derive(Clone, Default)]
pub struct SimDisk {
    machine: Arc<Machine>,
    /// The process that this handle belongs to. `None` for a test that observes the disk from outside.
    process: Option<u64>,
}

impl SimDisk {
    /// Creates an empty disk.
    pub fn new() -> SimDisk {
        SimDisk::default()
    }

    /// Returns a handle for a process that starts now.
    /// After the process is killed or the power fails, its operations have no effect.
    pub fn process(&self) -> SimDisk {
        SimDisk { machine: self.machine.clone(), process: Some(self.boot()) }
    }

    /// Returns the number of changes so far: writes, flushes, and name changes.
    pub fn changes(&self) -> u64 {
        self.machine.changes.load(Ordering::SeqCst)
    }

    /// Returns a hash of all changes so far: their order, content and time. Two runs with the same trace did the same.
    pub fn trace(&self) -> u64 {
        self.machine.state.lock().trace.finish()
    }

    /// Returns the number of bytes read so far.
    pub fn read_bytes(&self) -> u64 {
        self.machine.read_bytes.load(Ordering::SeqCst)
    }

    /// Returns what was written so far.
    pub fn write_counts(&self) -> WriteCounts {
        self.machine.state.lock().device.counts
    }

    /// Makes the disk as slow as a real one, for operations that start from now on. They wait for each other. A write
    /// to the page cache needs no time until it is flushed. Reads need no time.
    pub fn set_speed(&self, speed: DiskSpeed) {
        self.machine.state.lock().device.speed = speed;
    }

    /// Lets flushes run at the same time, as on a cloud disk. Their bytes still wait for each other.
    pub fn overlap_flushes(&self) {
        self.machine.state.lock().device.overlaps_flushes = true;
    }

    /// Cuts the power after this number of changes. If the next change is a write, its first `torn_bytes` bytes remain.
    /// After that, all operations fail until [`lose_power`](SimDisk::lose_power) restores the power.
    pub fn cut_power_after(&self, changes: u64, torn_bytes: usize) {
        self.machine.state.lock().cut_after = Some((changes, torn_bytes));
    }

    /// Whether the power was cut.
    pub fn is_off(&self) -> bool {
        self.machine.off.load(Ordering::SeqCst)
    }

    /// Simulates a power failure, and restores the power. Open files and locks become invalid.
    pub fn lose_power(&self, random: &dyn Random) {
        let mut state = self.machine.state.lock();
        self.machine.boot.fetch_add(1, Ordering::SeqCst);
        state.lose_power(random);
        self.machine.off.store(false, Ordering::SeqCst);
        self.machine.holds_changed.notify_all();
        self.machine.killed.notify_all();
    }

    /// Kills all processes. Written data remains, whether flushed or not. A direct write that has not ended can remain
    /// too, without its flush.
    pub fn kill(&self) {
        let mut state = self.machine.state.lock();
        self.machine.boot.fetch_add(1, Ordering::SeqCst);
        let random = SeededRandom::new(state.trace.finish());
        for (_, inode) in files(&state.names) {
            inode.interrupt_writes(&random, self.machine.now_ms());
        }
        state.locks.clear();
        state.cut_after = None;

        self.machine.off.store(false, Ordering::SeqCst);
        self.machine.holds_changed.notify_all();
        self.machine.killed.notify_all();
    }

    /// From now on, a power failure can also flip one bit in each unflushed write, except in the bytes for which
    /// `is_spared` holds. It gets the path of the file, its content with all writes, and the position of the byte.
    pub fn flip_unflushed_bits(&self, is_spared: fn(&Path, &[u8], usize) -> bool) {
        self.machine.state.lock().unflushed_flips = Some(is_spared);
    }

    /// Flips one bit of a stored file. The index counts from the start of the file, with the lowest bit of each byte
    /// first.
    ///
    /// # Errors
    /// If the file does not exist or does not have this bit.
    pub fn flip_bit(&self, path: &Path, bit: u64) -> io::Result<()> {
        match self.machine.state.lock().names.get(path) {
            Some(Node::File(inode)) => inode.flip_bit(bit),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Flips a random bit in the flushed part of a random file whose path contains `path_part`. Returns the file and
    /// the index of the bit, or `None` if no such file has flushed bytes.
    pub fn flip_flushed_bit(&self, path_part: &str, random: &dyn Random) -> Option<(PathBuf, u64)> {
        let state = self.machine.state.lock();
        let matching = files(&state.names).filter(|(path, _)| matches(path, path_part));
        let flushed: Vec<_> = matching.filter(|(_, inode)| inode.flushed_bytes() > 0).collect();
        let (path, inode) = flushed[random.next_u64().checked_rem(flushed.len() as u64)? as usize];

        let bit = random.next_u64() % (8 * inode.flushed_bytes());
        tracing::debug!(?path, "the disk flips a bit of the flushed byte at {}", bit / 8);
        inode.flip_bit(bit).ok()?;
        Some((path.clone(), bit))
    }

    /// Returns the files whose path contains `path_part`, in the order of their paths.
    pub fn files(&self, path_part: &str) -> Vec<PathBuf> {
        let state = self.machine.state.lock();
        files(&state.names).filter(|(path, _)| matches(path, path_part)).map(|(path, _)| path.clone()).collect()
    }

    /// Makes writes and flushes fail for all files whose path contains `path_part`.
    pub fn fail_writes(&self, path_part: &str, kind: io::ErrorKind) {
        self.machine.state.lock().faults.of_changes.push((path_part.to_owned(), kind));
    }

    /// Makes the next flush fail of a file whose path contains `path_part`, with the effect of
    /// [`DiskFault::FailedFlush`].
    pub fn fail_next_flush(&self, path_part: &str, kind: io::ErrorKind) {
        self.machine.state.lock().faults.of_next_flushes.push((path_part.to_owned(), kind));
    }

    /// Makes renames fail whose new path contains `path_part`. On a real disk, a longer name can need space.
    pub fn fail_renames(&self, path_part: &str, kind: io::ErrorKind) {
        self.machine.state.lock().faults.of_renames.push((path_part.to_owned(), kind));
    }

    /// Makes the creation and the removal fail for all files whose path contains `path_part`. On a file system that
    /// copies on write, both need space.
    pub fn fail_creations_and_removals(&self, path_part: &str, kind: io::ErrorKind) {
        self.machine.state.lock().faults.of_names.push((path_part.to_owned(), kind));
    }

    /// Makes reads fail for all files whose path contains `path_part`.
    pub fn fail_reads(&self, path_part: &str, kind: io::ErrorKind) {
        self.machine.state.lock().faults.of_reads.push((path_part.to_owned(), kind));
    }

    /// Lets one of `one_in` operations have this fault, for all files whose path contains `path_part`. The seed chooses
    /// the operations. The fault outlasts crashes, and ends with [`heal`](SimDisk::heal).
    pub fn fail_at_random(&self, fault: DiskFault, path_part: &str, one_in: u64, seed: u64) {
        self.machine.state.lock().faults.add_random(fault, path_part, one_in, seed);
    }

    /// Returns how many operations had this fault of [`fail_at_random`](SimDisk::fail_at_random).
    pub fn fault_count(&self, fault: DiskFault) -> u64 {
        self.machine.state.lock().faults.count(fault)
    }

    /// Removes all simulated I/O errors.
    pub fn heal(&self) {
        self.machine.state.lock().faults.heal();
    }

    /// Blocks writes, flushes and renames of all files whose path contains `path_part`, until the returned value is
    /// dropped or the process is killed.
    pub fn hold_writes(&self, path_part: &str) -> Hold {
        self.machine.state.lock().holds.push((path_part.to_owned(), false));
        Hold { machine: self.machine.clone(), path_part: path_part.to_owned() }
    }

    /// Limits the total size of all files in bytes; `None` removes the limit. Removing or truncating files frees space.
    /// As in Linux, a write that does not fit stores its first part, and then fails.
    pub fn set_size_bytes(&self, size_bytes: Option<u64>) {
        self.machine.state.lock().size_bytes = size_bytes;
    }

    /// Limits the free space in bytes; `None` removes the limit.
    pub fn set_free_bytes(&self, free_bytes: Option<u64>) {
        let mut state = self.machine.state.lock();
        state.size_bytes = free_bytes.map(|free| state.used_bytes() + free);
    }

    /// Sets the modification time for changed files in milliseconds since 1970. It is 0 by default.
    pub fn set_now_ms(&self, now_ms: i64) {
        self.machine.now_ms.store(now_ms, Ordering::SeqCst);
    }

    /// Rejects direct I/O from now on, as tmpfs does.
    pub fn refuse_direct(&self) {
        self.machine.without_direct.store(true, Ordering::SeqCst);
    }

    fn boot(&self) -> u64 {
        assert!(is_simulated(), "a simulated disk needs a schedule, so that its seed replays. Use `#[sim::test]`");
        self.process.unwrap_or_else(|| self.machine.boot.load(Ordering::SeqCst))
    }

    /// Changes names if the power is on.
    fn change<T>(&self, change: impl FnOnce(&mut DiskState) -> io::Result<T>) -> io::Result<T> {
        self.machine.start_change(self.boot())?;
        let mut state = self.machine.state.lock();
        // The process may have been killed in the meantime.
        self.machine.check_power(self.boot())?;
        change(&mut state)
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let boot = self.boot();
        let mut state = self.machine.state.lock();
        self.machine.check_power(boot)?;
        let inode = state.file(path, mode)?;
        drop(state);
        Ok(Arc::new(SimFile { machine: self.machine.clone(), path: path.to_owned(), inode, mode, boot }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(|state| {
            let mut missing: Vec<&Path> = path.ancestors().take_while(|dir| !state.names.contains_key(*dir)).collect();
            missing.retain(|dir| dir.parent().is_some_and(|parent| !parent.as_os_str().is_empty()));
            for dir in missing.into_iter().rev() {
                state.change_names(NameChange::Add(dir.to_owned(), Node::Dir));
            }
            Ok(())
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(|state| match state.names.get(path) {
            Some(Node::File(_)) => {
                state.faults.check_name(path)?;
                state.change_names(NameChange::Remove(path.to_owned()));
                Ok(())
            }
            Some(Node::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        })
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(|state| match state.names.get(path) {
            Some(Node::Dir) => {
                state.change_names(NameChange::Remove(path.to_owned()));
                Ok(())
            }
            Some(Node::File(_)) => Err(io::ErrorKind::NotADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.machine.wait_while_held(from, self.boot());
        self.change(|state| {
            if !state.names.contains_key(from) {
                return Err(io::ErrorKind::NotFound.into());
            }
            // The entries of a directory follow its own name.
            if state.names.range(to.to_owned()..).nth(1).is_some_and(|(name, _)| name.starts_with(to)) {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            state.faults.check_rename(to)?;
            state.change_names(NameChange::Rename(from.to_owned(), to.to_owned()));
            Ok(())
        })
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(|state| {
            let file = state.names.get(from).cloned().ok_or(io::ErrorKind::NotFound)?;
            state.change_names(NameChange::Add(to.to_owned(), file));
            Ok(())
        })
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.machine.check_power(self.boot())?;
        let state = self.machine.state.lock();
        if !matches!(state.names.get(path), Some(Node::Dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }

        let within = state.names.iter().filter(|(name, _)| name.parent() == Some(path));
        let entry = |(name, node): (&PathBuf, &Node)| {
            let name = name.file_name()?.to_str()?.to_owned();
            let (is_dir, len) = match node {
                Node::Dir => (true, 0),
                Node::File(inode) => (false, inode.len()),
            };
            Some(DirEntry { name, is_dir, len })
        };
        Ok(within.filter_map(entry).collect())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.machine.operate(self.boot(), 0, 1)?;
        self.change(|state| {
            state.sync_dir(path);
            Ok(())
        })
    }

    fn exists(&self, path: &Path) -> bool {
        self.machine.state.lock().names.contains_key(path)
    }

    fn space(&self, _path: &Path) -> io::Result<Space> {
        self.machine.check_power(self.boot())?;
        let state = self.machine.state.lock();
        Ok(Space { total_bytes: state.size_bytes.unwrap_or(TOTAL_BYTES), usable_bytes: state.free_bytes() })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn FileLock>> {
        let boot = self.boot();
        self.change(|state| {
            state.file(path, OpenMode::ReadWrite)?;
            let locked = state.locks.insert(path.to_owned());
            if locked { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
        })?;
        Ok(Box::new(SimLock { machine: self.machine.clone(), path: path.to_owned(), boot }))
    }
}

/// Blocks changes of files until it is dropped.
pub struct Hold {
    machine: Arc<Machine>,
    path_part: String,
}

impl Hold {
    /// Whether a change is waiting.
    pub fn is_reached(&self) -> bool {
        self.machine.state.lock().holds.iter().any(|(part, reached)| *part == self.path_part && *reached)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.machine.state.lock().holds.retain(|(part, _)| *part != self.path_part);
        self.machine.holds_changed.notify_all();
    }
}

struct SimLock {
    machine: Arc<Machine>,
    path: PathBuf,
    boot: u64,
}

impl FileLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.machine.state.lock();
        if self.machine.boot.load(Ordering::SeqCst) == self.boot {
            state.locks.remove(&self.path);
        }
    }
}
