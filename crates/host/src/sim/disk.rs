//! A simulated disk in memory, which can lose power.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::device::{Device, DiskSpeed, WriteCounts};
use super::file::{Inode, SimFile};
use crate::threads::{Condvar, uptime};
use crate::{DirEntry, Disk, File, FileLock, OpenMode, Random, Space};

/// Disk writes are atomic for each sector of this size in bytes.
pub const SECTOR_BYTES: usize = 512;
/// The size that the disk reports, in bytes.
const TOTAL_BYTES: u64 = 1 << 40;

#[derive(Clone)]
enum Node {
    Dir,
    File(Arc<Inode>),
}

type Names = BTreeMap<PathBuf, Node>;

/// A change of a name since the last flush of its directory.
enum NameChange {
    Add(PathBuf, Node),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf),
}

impl Hash for NameChange {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            NameChange::Add(path, _) => (0, path).hash(hasher),
            NameChange::Remove(path) => (1, path).hash(hasher),
            NameChange::Rename(from, to) => (2, from, to).hash(hasher),
        }
    }
}

impl fmt::Display for NameChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NameChange::Add(path, _) => write!(f, "create {}", path.display()),
            NameChange::Remove(path) => write!(f, "remove {}", path.display()),
            NameChange::Rename(from, to) => write!(f, "rename {} to {}", from.display(), to.display()),
        }
    }
}

impl NameChange {
    fn directory(&self) -> Option<&Path> {
        let (NameChange::Add(path, _) | NameChange::Remove(path) | NameChange::Rename(path, _)) = self;
        path.parent()
    }

    fn removes(&self, dir: &Path) -> bool {
        matches!(self, NameChange::Remove(path) | NameChange::Rename(path, _) if dir.starts_with(path))
    }

    /// Moves with its directory, so that it cannot reach a new directory of the same name. Returns false if `later` removes the directory.
    fn follow(&mut self, later: &NameChange) -> bool {
        let NameChange::Rename(from, to) = later else {
            return !self.directory().is_some_and(|dir| later.removes(dir));
        };
        let paths = match self {
            NameChange::Add(path, _) | NameChange::Remove(path) => vec![path],
            NameChange::Rename(old, new) => vec![old, new],
        };
        for path in paths.into_iter().filter(|path| *path != from) {
            if let Ok(below) = path.strip_prefix(from) {
                *path = to.join(below);
            }
        }
        true
    }

    fn apply(&self, names: &mut Names) {
        match self {
            NameChange::Add(path, node) => {
                names.insert(path.clone(), node.clone());
            }
            NameChange::Remove(path) => names.retain(|name, _| !name.starts_with(path)),
            NameChange::Rename(from, to) => rename(names, from, to),
        }
    }
}

fn files(names: &Names) -> impl Iterator<Item = (&PathBuf, &Inode)> {
    names.iter().filter_map(|(path, node)| match node {
        Node::File(inode) => Some((path, &**inode)),
        Node::Dir => None,
    })
}

fn rename(names: &mut Names, from: &Path, to: &Path) {
    let moved: Vec<PathBuf> = names.keys().filter(|name| name.starts_with(from)).cloned().collect();
    for name in moved {
        let Some(node) = names.remove(&name) else { continue };
        let below = name.strip_prefix(from).unwrap_or(Path::new(""));
        let target = if below.as_os_str().is_empty() { to.to_owned() } else { to.join(below) };
        names.insert(target, node);
    }
}

#[derive(Default)]
struct DiskState {
    names: Names,
    durable: Names,
    changes: Vec<NameChange>,
    locks: BTreeSet<PathBuf>,
    /// The number of changes until the power fails, and how many bytes of the interrupted write remain.
    cut_after: Option<(u64, usize)>,
    /// Simulated I/O errors.
    faults: Vec<Fault>,
    flush_faults: Vec<FlushFault>,
    /// Maximum size of all files together in bytes. `None` for no limit.
    size_bytes: Option<u64>,
    /// Changes of files whose path contains one of these strings wait. The flag says whether one is waiting.
    holds: Vec<(String, bool)>,
    device: Device,
    flips_unflushed_bits: bool,
    /// Hash of all changes.
    trace: DefaultHasher,
}

impl DiskState {
    fn change_names(&mut self, change: NameChange) {
        tracing::trace!("{change}");
        change.hash(&mut self.trace);
        change.apply(&mut self.names);
        self.changes.push(change);
    }

    fn file(&mut self, path: &Path, mode: OpenMode) -> io::Result<Arc<Inode>> {
        match self.names.get(path) {
            Some(Node::File(inode)) => return Ok(inode.clone()),
            Some(Node::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            None if matches!(mode, OpenMode::Read | OpenMode::Existing) => {
                return Err(io::ErrorKind::NotFound.into());
            }
            None => self.check_parent(path)?,
        }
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

    fn check(&self, path: &Path, reads: bool) -> io::Result<()> {
        let path = path.to_string_lossy();
        let fault = self.faults.iter().find(|fault| fault.of_reads == reads && path.contains(&fault.path_part));
        fault.map_or(Ok(()), |fault| Err(fault.kind.into()))
    }

    /// Returns the size of all files, including reserved space.
    fn used_bytes(&self) -> u64 {
        files(&self.names).map(|(_, inode)| inode.taken_bytes()).sum()
    }

    fn free_bytes(&self) -> u64 {
        self.size_bytes.map_or(TOTAL_BYTES, |size| size.saturating_sub(self.used_bytes()))
    }

    fn sync_dir(&mut self, dir: &Path) {
        tracing::trace!(path = ?dir, "flush");
        // Changes refer to paths. The removal of an earlier directory with this path must come first, or it would remove the new files.
        let earlier = self.changes.iter().rposition(|change| change.removes(dir)).map_or(0, |at| at + 1);
        self.changes.drain(..earlier).for_each(|change| change.apply(&mut self.durable));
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
    fn lose_power(&mut self, random: &dyn Random) {
        let survive = (random.next_u64() % (self.changes.len() as u64 + 1)) as usize;
        let changes: Vec<NameChange> = self.changes.drain(..).collect();
        changes[..survive].iter().for_each(|change| change.apply(&mut self.durable));
        changes[survive..].iter().for_each(|change| tracing::debug!("the disk loses a change of names: {change}"));
        self.names = reachable(&self.durable);
        self.durable = self.names.clone();
        files(&self.names).for_each(|(path, inode)| inode.lose_power(random, self.flips_unflushed_bits, path));
        self.locks.clear();
        self.cut_after = None;
        self.device.lose_power();
    }
}

/// An error for reads, or for writes and flushes, of all files whose path contains `path_part`.
struct Fault {
    path_part: String,
    of_reads: bool,
    kind: io::ErrorKind,
}

/// The next flush of a file whose path contains `path_part` fails with this error.
struct FlushFault {
    path_part: String,
    kind: io::ErrorKind,
}

/// Returns the names whose parent directories exist.
fn reachable(names: &Names) -> Names {
    let has_parents =
        |name: &Path| name.ancestors().skip(1).all(|above| above.parent().is_none() || names.contains_key(above));
    names.iter().filter(|(name, _)| has_parents(name)).map(|(n, node)| (n.clone(), node.clone())).collect()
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

/// The state that all open files share. A simulated thread never waits while it has one of these locks, because the disk outlives its process.
#[derive(Default)]
pub(super) struct Machine {
    state: Mutex<DiskState>,
    /// Notifies about a change that starts to wait, or a hold that has ended.
    holds_changed: Condvar,
    /// Notifies about killed processes and power failures.
    killed: Condvar,
    boot: AtomicU64,
    off: AtomicBool,
    without_direct: AtomicBool,
    changes: AtomicU64,
    read_bytes: AtomicU64,
    /// The modification time for changed files.
    now_ms: AtomicI64,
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
        let mut state = self.state.lock();
        while self.check_power(boot).is_ok() {
            let mut holds = state.holds.iter_mut();
            let Some((_, reached)) = holds.find(|(part, _)| path.contains(part.as_str())) else { return };
            *reached = true;
            self.holds_changed.notify_all();
            self.holds_changed.wait(&mut state);
        }
    }

    /// Executes an operation of the disk, and waits until it ends or the process is killed.
    pub(super) fn operate(&self, boot: u64, bytes: u64, flushes: u64) -> Result<(), NoPower> {
        let mut state = self.state.lock();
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

    /// Checks whether a write that extends a file by `growth` bytes succeeds.
    pub(super) fn check_write(&self, path: &Path, growth: u64) -> io::Result<()> {
        let state = self.state.lock();
        state.check(path, false)?;
        let fits = growth == 0 || state.size_bytes.is_none() || growth <= state.free_bytes();
        if fits { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    /// Returns the error of a flush that must fail, only once.
    pub(super) fn take_flush_fault(&self, path: &Path) -> Option<io::ErrorKind> {
        let (path, mut state) = (path.to_string_lossy(), self.state.lock());
        let at = state.flush_faults.iter().position(|fault| path.contains(&fault.path_part))?;
        Some(state.flush_faults.remove(at).kind)
    }

    /// Reserves space for a file up to this end, or fails without reserving any.
    pub(super) fn allocate(&self, inode: &Inode, end: u64) -> io::Result<()> {
        let state = self.state.lock();
        if state.size_bytes.is_some() && end.saturating_sub(inode.taken_bytes()) > state.free_bytes() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        inode.allocate(end);
        Ok(())
    }

    /// Checks whether reads of a file succeed.
    pub(super) fn check_read(&self, path: &Path) -> io::Result<()> {
        self.state.lock().check(path, true)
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

/// A simulated disk in memory. Clones refer to the same disk.
///
/// After a [power failure](SimDisk::lose_power), all flushed data exists. For the rest, a random seed decides: for each write, all, none,
/// or some of its sectors remain. This includes direct writes that have not ended. Of the unflushed names,
/// the ones that changed first remain.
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

    /// Returns a handle for a process that starts now. After the process is killed or the power fails, its operations have no effect.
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

    /// Makes the disk as slow as a real one, for operations that start from now on. They wait for each other. A write to the page cache
    /// needs no time until it is flushed. Reads need no time.
    pub fn set_speed(&self, speed: DiskSpeed) {
        self.machine.state.lock().device.speed = speed;
    }

    /// Cuts the power after this number of changes. If the next change is a write, its first `torn_bytes` bytes remain. After that, all
    /// operations fail until [`lose_power`](SimDisk::lose_power) restores the power.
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

    /// Kills all processes. Written data remains, whether flushed or not.
    pub fn kill(&self) {
        let mut state = self.machine.state.lock();
        self.machine.boot.fetch_add(1, Ordering::SeqCst);
        files(&state.names).for_each(|(_, inode)| inode.cancel_writes());
        state.locks.clear();
        state.cut_after = None;
        self.machine.off.store(false, Ordering::SeqCst);
        self.machine.holds_changed.notify_all();
        self.machine.killed.notify_all();
    }

    /// From now on, a power failure can also flip one bit in each unflushed write.
    pub fn flip_unflushed_bits(&self) {
        self.machine.state.lock().flips_unflushed_bits = true;
    }

    /// Flips one bit of a stored file. The index counts from the start of the file, with the lowest bit of each byte first.
    pub fn flip_bit(&self, path: &Path, bit: u64) -> io::Result<()> {
        match self.machine.state.lock().names.get(path) {
            Some(Node::File(inode)) => inode.flip_bit(bit),
            _ => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Makes writes and flushes fail for all files whose path contains `path_part`.
    pub fn fail_writes(&self, path_part: &str, kind: io::ErrorKind) {
        self.fail(path_part, false, kind);
    }

    /// Makes the next flush fail of a file whose path contains `path_part`. As in Linux, the unflushed changes never reach the disk, although
    /// later flushes succeed.
    pub fn fail_next_flush(&self, path_part: &str, kind: io::ErrorKind) {
        self.machine.state.lock().flush_faults.push(FlushFault { path_part: path_part.to_owned(), kind });
    }

    /// Makes reads fail for all files whose path contains `path_part`.
    pub fn fail_reads(&self, path_part: &str, kind: io::ErrorKind) {
        self.fail(path_part, true, kind);
    }

    fn fail(&self, path_part: &str, of_reads: bool, kind: io::ErrorKind) {
        let path_part = path_part.to_owned();
        self.machine.state.lock().faults.push(Fault { path_part, of_reads, kind });
    }

    /// Removes all simulated I/O errors.
    pub fn heal(&self) {
        self.machine.state.lock().faults.clear();
    }

    /// Blocks writes, flushes and renames of all files whose path contains `path_part`, until the returned value is dropped or the process
    /// is killed.
    pub fn hold_writes(&self, path_part: &str) -> Hold {
        self.machine.state.lock().holds.push((path_part.to_owned(), false));
        Hold { machine: self.machine.clone(), path_part: path_part.to_owned() }
    }

    /// Limits the total size of all files in bytes; `None` removes the limit. Removing or truncating files frees space.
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
            state.change_names(NameChange::Rename(from.to_owned(), to.to_owned()));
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::AlignedBuffer;
    use crate::sim::SeededRandom;

    const DIR: &str = "/data";

    fn disk() -> SimDisk {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new(DIR)).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        disk
    }

    fn open(disk: &SimDisk, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = disk.open(&Path::new(DIR).join("file"), mode)?;
        disk.sync_dir(Path::new(DIR))?;
        Ok(file)
    }

    fn content(disk: &SimDisk) -> Vec<u8> {
        let file = open(disk, OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
        bytes
    }

    /// Seed 71 of the simulated cluster found this: a new partition received the topic id of its deleted predecessor.
    #[test]
    fn an_unflushed_file_of_a_renamed_directory_never_appears_in_a_new_directory() {
        let [root, dir, file, renamed] = ["/d", "/d/t", "/d/t/old", "/d/renamed"].map(Path::new);
        for seed in 0..20 {
            let disk = SimDisk::new();
            disk.create_dir_all(dir).and_then(|()| disk.open(file, OpenMode::ReadWrite)).unwrap();
            disk.rename(dir, renamed).and_then(|()| disk.create_dir_all(dir)).unwrap();
            disk.sync_dir(root).unwrap();
            disk.lose_power(&SeededRandom::new(seed));
            assert!(!disk.exists(file), "seed {seed}");
        }
    }

    #[test]
    fn flushed_data_survives_and_other_writes_survive_by_sector() {
        let mut outcomes = BTreeSet::new();
        for seed in 0..50 {
            let disk = disk();
            let file = open(&disk, OpenMode::ReadWrite).unwrap();
            file.write_all_at(&[1; 600], 0).unwrap();
            file.sync_data().unwrap();
            file.write_all_at(&[2; 600], 600).unwrap();
            disk.lose_power(&SeededRandom::new(seed));
            assert!(file.len().is_err());
            let content = content(&disk);
            assert_eq!(content[..600], [1; 600]);
            outcomes.insert(content);
        }
        assert!(outcomes.len() > 2, "expected that no, all, and some sectors survive: {}", outcomes.len());
    }

    #[test]
    fn the_first_bytes_of_a_torn_write_remain() {
        let disk = disk();
        let file = open(&disk, OpenMode::DirectSync).unwrap();
        let mut buffer = AlignedBuffer::zeroed(4096);
        buffer.as_mut_slice().fill(9);
        disk.cut_power_after(0, 5);
        assert!(file.write_all_at(buffer.as_slice(), 0).is_err());
        assert!(disk.is_off() && open(&disk, OpenMode::Read).is_err());
        disk.lose_power(&SeededRandom::new(1));
        assert_eq!(content(&disk), [9; 5]);
    }

    #[test]
    fn names_survive_in_the_order_in_which_they_changed() {
        let mut survived = BTreeSet::new();
        for seed in 0..50 {
            let disk = disk();
            for name in ["a", "b", "c"] {
                disk.open(&Path::new(DIR).join(name), OpenMode::ReadWrite).unwrap();
            }
            disk.lose_power(&SeededRandom::new(seed));
            survived.insert(disk.list(Path::new(DIR)).unwrap().into_iter().map(|e| e.name).collect::<String>());
        }
        assert_eq!(survived.into_iter().collect::<Vec<_>>(), ["", "a", "ab", "abc"]);
    }

    #[test]
    fn writes_fail_while_the_disk_is_full_or_has_errors() {
        let disk = disk();
        let file = open(&disk, OpenMode::ReadWrite).unwrap();
        disk.set_free_bytes(Some(10));
        assert_eq!(file.write_all_at(&[0; 11], 0).unwrap_err().kind(), io::ErrorKind::StorageFull);
        disk.set_free_bytes(None);
        disk.fail_writes("file", io::ErrorKind::Other);
        assert!(file.write_all_at(&[0; 11], 0).is_err());
        disk.heal();
        assert!(file.write_all_at(&[0; 11], 0).is_ok());
    }

    #[test]
    fn removing_and_truncating_files_frees_space_on_a_limited_disk() {
        let disk = disk();
        disk.set_size_bytes(Some(100));
        let file = open(&disk, OpenMode::ReadWrite).unwrap();
        let other = disk.open(&Path::new(DIR).join("other"), OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[1; 60], 0).unwrap();
        assert_eq!(other.allocate(0, 50).unwrap_err().kind(), io::ErrorKind::StorageFull);
        other.allocate(0, 40).unwrap();
        assert_eq!(disk.space(Path::new(DIR)).unwrap(), Space { total_bytes: 100, usable_bytes: 0 });
        assert!(file.write_all_at(&[1; 1], 60).is_err(), "the other file has reserved the space");
        other.write_all_at(&[2; 40], 0).unwrap();
        other.set_len(10).unwrap();
        file.write_all_at(&[1; 30], 60).unwrap();
        disk.remove_file(&Path::new(DIR).join("other")).unwrap();
        assert_eq!(disk.space(Path::new(DIR)).unwrap().usable_bytes, 10);
    }

    #[test]
    fn a_held_write_continues_after_the_hold_and_fails_if_its_process_is_killed() {
        let disk = disk();
        let write = |hold: Hold, end: &dyn Fn(Hold)| {
            let file = open(&disk.process(), OpenMode::ReadWrite).unwrap();
            let writer = std::thread::spawn(move || file.write_all_at(&[7; 3], 0));
            while !hold.is_reached() {
                std::thread::yield_now();
            }
            end(hold);
            writer.join().unwrap()
        };
        let killed = write(disk.hold_writes("file"), &|hold| {
            disk.kill();
            drop(hold);
        });
        assert!(killed.is_err() && content(&disk).is_empty());
        assert!(write(disk.hold_writes("file"), &drop).is_ok());
        assert_eq!(content(&disk), [7; 3]);
    }

    /// Flushes the file in another thread, and runs `meanwhile` after the disk has started to.
    fn flush(disk: &SimDisk, file: &Arc<dyn File>, meanwhile: impl FnOnce()) -> io::Result<()> {
        let (flushes, file) = (disk.write_counts().flushes, file.clone());
        let flushing = std::thread::spawn(move || file.sync_data());
        while disk.write_counts().flushes == flushes {
            std::thread::yield_now();
        }
        meanwhile();
        flushing.join().unwrap()
    }

    #[test]
    fn a_slow_disk_needs_time_for_flushed_bytes_only() {
        let disk = disk();
        let file = open(&disk, OpenMode::ReadWrite).unwrap();
        let synchronous = disk.open(&Path::new(DIR).join("other"), OpenMode::DirectSync).unwrap();
        let (begun, before) = (uptime(), disk.write_counts());
        disk.set_speed(DiskSpeed { write_bytes_per_second: Some(4_096_000), flush: Duration::from_millis(5) });
        file.write_all_at(&[1; 40_960], 0).unwrap();
        file.write_all_at(&[2; 40_960], 0).unwrap();
        assert_eq!(disk.write_counts(), WriteCounts { written_bytes: 81_920, ..before });
        flush(&disk, &file, || synchronous.write_all_at(AlignedBuffer::zeroed(4_096).as_slice(), 0).unwrap()).unwrap();
        assert!((uptime() - begun) >= Duration::from_millis(10 + 5 + 1 + 5), "one operation waits for the other");
        let counts = WriteCounts { written_bytes: 86_016, flushed_bytes: 45_056, flushes: before.flushes + 2 };
        assert_eq!(disk.write_counts(), counts);
    }

    #[test]
    fn a_flush_covers_only_what_was_written_before_it() {
        let survives = |seed| {
            let disk = disk();
            let file = open(&disk, OpenMode::ReadWrite).unwrap();
            disk.set_speed(DiskSpeed { flush: Duration::from_millis(5), ..DiskSpeed::default() });
            file.write_all_at(&[1; 10], 0).unwrap();
            flush(&disk, &file, || file.write_all_at(&[2; 10], 10).unwrap()).unwrap();
            disk.lose_power(&SeededRandom::new(seed));
            assert_eq!(content(&disk)[..10], [1; 10]);
            content(&disk).len() == 20
        };
        let survivors = (0..20).filter(|seed| survives(*seed)).count();
        assert!((1..20).contains(&survivors), "{survivors}");
    }

    #[test]
    fn a_killed_process_does_not_wait_for_the_disk() {
        let disk = disk();
        let file = open(&disk.process(), OpenMode::ReadWrite).unwrap();
        disk.set_speed(DiskSpeed { flush: Duration::from_secs(3_600), ..DiskSpeed::default() });
        assert!(flush(&disk, &file, || disk.kill()).is_err());
    }

    #[test]
    fn a_power_failure_can_tear_a_direct_write_that_waits_for_the_disk() {
        let remaining_bytes = |seed| {
            let disk = disk();
            let file = open(&disk, OpenMode::DirectSync).unwrap();
            disk.set_speed(DiskSpeed { flush: Duration::from_secs(3_600), ..DiskSpeed::default() });
            let mut buffer = AlignedBuffer::zeroed(4096);
            buffer.as_mut_slice().fill(9);
            let writer = std::thread::spawn(move || file.write_all_at(buffer.as_slice(), 0));
            while disk.write_counts().flushed_bytes == 0 {
                std::thread::yield_now();
            }
            disk.lose_power(&SeededRandom::new(seed));
            assert!(writer.join().unwrap().is_err());
            disk.set_speed(DiskSpeed::default());
            content(&disk).iter().filter(|byte| **byte == 9).count()
        };
        let remaining: BTreeSet<usize> = (0..20).map(remaining_bytes).collect();
        assert!(remaining.contains(&0) && remaining.contains(&4096) && remaining.len() > 2, "{remaining:?}");
    }

    #[test]
    fn a_power_failure_flips_bits_of_unflushed_bytes_only() {
        let is_flipped = |seed: &u64| {
            let disk = disk();
            disk.flip_unflushed_bits();
            let file = open(&disk, OpenMode::ReadWrite).unwrap();
            file.write_all_at(&[7; 10], 0).unwrap();
            file.sync_data().unwrap();
            file.write_all_at(&[7; 20], 0).unwrap();
            disk.lose_power(&SeededRandom::new(*seed));
            assert_eq!(content(&disk)[..10], [7; 10]);
            content(&disk).iter().any(|byte| *byte != 7)
        };
        assert!((0..40).filter(is_flipped).count() > 0);
    }

    #[test]
    fn a_flipped_bit_survives_a_power_failure() {
        let disk = disk();
        let file = open(&disk, OpenMode::DirectSync).unwrap();
        file.write_all_at(AlignedBuffer::zeroed(4096).as_slice(), 0).unwrap();
        let path = Path::new(DIR).join("file");
        disk.flip_bit(&path, 8 * 70 + 3).unwrap();
        assert!(disk.flip_bit(&path, 8 * 4096).is_err());
        disk.lose_power(&SeededRandom::new(1));
        let flipped: Vec<_> = content(&disk).into_iter().enumerate().filter(|(_, byte)| *byte != 0).collect();
        assert_eq!(flipped, [(70, 8)]);
    }

    #[test]
    fn the_removal_of_a_directory_does_not_affect_a_new_directory_of_the_same_name() {
        let disk = disk();
        disk.remove_dir_all(Path::new(DIR)).unwrap();
        disk.create_dir_all(Path::new(DIR)).unwrap();
        open(&disk, OpenMode::ReadWrite).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        disk.lose_power(&SeededRandom::new(1));
        assert!(disk.exists(&Path::new(DIR).join("file")));
    }

    #[test]
    fn a_lock_ends_with_its_process() {
        let disk = disk();
        let path = Path::new(DIR).join(".lock");
        let lock = disk.lock(&path).unwrap();
        assert_eq!(disk.lock(&path).err().unwrap().kind(), io::ErrorKind::WouldBlock);
        disk.kill();
        let second = disk.lock(&path).unwrap();
        drop(lock);
        assert!(disk.lock(&path).is_err());
        drop(second);
    }

    #[test]
    fn renaming_a_directory_moves_its_files() {
        let disk = disk();
        disk.create_dir_all(Path::new("/data/t-0")).unwrap();
        disk.open(Path::new("/data/t-0/x"), OpenMode::ReadWrite).unwrap();
        disk.rename(Path::new("/data/t-0"), Path::new("/data/t-0.gone")).unwrap();
        assert!(disk.exists(Path::new("/data/t-0.gone/x")) && !disk.exists(Path::new("/data/t-0/x")));
        disk.remove_dir_all(Path::new("/data/t-0.gone")).unwrap();
        assert!(disk.list(Path::new(DIR)).unwrap().is_empty());
    }
}
