//! Shares the file descriptors of the process, so that no call of a real disk fails for lack of one.
//!
//! - Files keep about a quarter of the descriptors. Beyond that, the oldest idle file is flushed and closed. Its next
//!   use opens it again, also after a rename.
//! - Incoming connections leave the last descriptors to the files.
//! - A call that still gets no descriptor waits for one.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::disk::OpenMode;
use crate::os::{self, CacheHint};
use crate::process::open_files_max;

/// The repair for a lack of file descriptors.
pub const OPEN_FILES_ADVICE: &str = "raise the limit on open files, for example with `LimitNOFILE=100000` in the systemd \
     unit, or with `ulimit -n 100000`";

/// The number of descriptors that no incoming connection gets.
const SPARE: u64 = 16;
/// Listeners, outgoing connections and the runtime take about this many from the quarter of the files.
const OTHER_USES: u64 = 64;
const RETRY_PAUSE: Duration = Duration::from_millis(10);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

static NEXT_ID: AtomicU64 = AtomicU64::new(0);
/// The open files that may be closed, the oldest first.
static OPEN: Mutex<BTreeMap<u64, Weak<Descriptor>>> = Mutex::new(BTreeMap::new());
/// The current paths of the closed files. A removed file has none.
static CLOSED: Mutex<BTreeMap<u64, PathBuf>> = Mutex::new(BTreeMap::new());
/// Renames and removals share it. Its writer relies on a path, to close a file or to open it again.
static NAMES: RwLock<()> = RwLock::new(());
/// The errors of the flushes before a close, by device and inode. The kernel reports each only once, and the file's
/// next flush can come through another [`Descriptor`].
static FLUSH_FAILURES: Mutex<BTreeMap<(u64, u64), io::Error>> = Mutex::new(BTreeMap::new());
static LAST_REPORT: Mutex<Option<Instant>> = Mutex::new(None);

/// The descriptor of a file, which can be closed between two uses.
pub(crate) struct Descriptor {
    is_writable: bool,
    flags: OFlags,
    /// Whether the file has changed through the current descriptor.
    has_changed: AtomicBool,
    state: RwLock<State>,
}

struct State {
    /// The key in `OPEN` or in `CLOSED`.
    id: u64,
    /// The path at the time of the opening.
    path: PathBuf,
    file: Option<Arc<File>>,
}

impl Descriptor {
    /// Takes over the file that was opened at this path, with this mode and these flags.
    pub(crate) fn new(file: File, path: &Path, mode: OpenMode, flags: OFlags) -> Arc<Descriptor> {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let descriptor = Arc::new(Descriptor {
            is_writable: mode != OpenMode::Read,
            flags,
            has_changed: AtomicBool::new(false),
            state: RwLock::new(State { id, path: path.to_owned(), file: Some(Arc::new(file)) }),
        });

        // Producers wait for each write of a journal, so it stays open.
        if mode != OpenMode::DirectSync {
            OPEN.lock().insert(id, Arc::downgrade(&descriptor));
        }
        descriptor
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.state.read().path.clone()
    }

    /// Returns the file if that needs no wait.
    pub(crate) fn file_if_open(&self) -> Option<Arc<File>> {
        self.state.try_read()?.file.clone()
    }

    /// Returns the file, which stays open while the caller has it. `NotFound` if it was removed while it was closed.
    pub(crate) fn file(self: &Arc<Self>) -> io::Result<Arc<File>> {
        if let Some(file) = &self.state.read().file {
            return Ok(Arc::clone(file));
        }

        let mut state = self.state.write();
        if let Some(file) = &state.file {
            return Ok(Arc::clone(file));
        }

        let (file, path) = with_descriptor(|| self.reopen(state.id))?;
        // Segments are the only files that idle for long, and they have no read-ahead.
        os::advise(&file, CacheHint::NoReadAhead);
        *state = State { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), path, file: Some(Arc::clone(&file)) };
        OPEN.lock().insert(state.id, Arc::downgrade(self));
        Ok(file)
    }

    /// Like [`file`](Descriptor::file), for a change that must be flushed before the file is closed.
    pub(crate) fn file_to_change(self: &Arc<Self>) -> io::Result<Arc<File>> {
        let file = self.file()?;
        self.has_changed.store(true, Ordering::Release);
        Ok(file)
    }

    /// Flushes the file. Also fails if a flush before a close has failed since the last call.
    pub(crate) fn sync_data(self: &Arc<Self>) -> io::Result<()> {
        let file = self.file()?;
        if !FLUSH_FAILURES.lock().is_empty() {
            let identity = identity(&file.metadata()?);
            if let Some(failure) = FLUSH_FAILURES.lock().remove(&identity) {
                return Err(failure);
            }
        }
        file.sync_data()
    }

    fn reopen(&self, id: u64) -> io::Result<(Arc<File>, PathBuf)> {
        let _names = NAMES.write();
        let path = CLOSED.lock().get(&id).cloned().ok_or(io::ErrorKind::NotFound)?;
        let mode = if self.is_writable { OpenMode::Existing } else { OpenMode::Read };
        let file = options(mode, self.flags).open(&path)?;
        CLOSED.lock().remove(&id);
        Ok((Arc::new(file), path))
    }

    /// Closes the file, unless it is in use or has lost its path. Returns whether it has.
    fn close(&self) -> bool {
        let Some(mut guard) = self.state.try_write() else { return false };
        let state = &mut *guard;
        let Some(file) = state.file.as_mut().and_then(Arc::get_mut) else { return false };
        let Ok(opened) = file.metadata().map(|opened| identity(&opened)) else { return false };

        // The kernel can forget a lost write when the last descriptor closes.
        if self.has_changed.swap(false, Ordering::AcqRel)
            && let Err(error) = file.sync_data()
        {
            tracing::error!(path = %state.path.display(), %error, "cannot flush an idle file");
            FLUSH_FAILURES.lock().insert(opened, error);
        }

        // Behind a removal on a slow disk, a waiting writer would stop the renames of all disks.
        let Some(_names) = NAMES.try_write() else { return false };
        if !fs::metadata(&state.path).is_ok_and(|named| identity(&named) == opened) {
            return false;
        }

        state.file = None;
        OPEN.lock().remove(&state.id);
        CLOSED.lock().insert(state.id, state.path.clone());
        true
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        let id = self.state.get_mut().id;
        OPEN.lock().remove(&id);
        CLOSED.lock().remove(&id);
    }
}

fn identity(file: &fs::Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

/// Returns the options that open a file in this mode.
pub(crate) fn options(mode: OpenMode, flags: OFlags) -> OpenOptions {
    let write = mode != OpenMode::Read;
    let create = !matches!(mode, OpenMode::Read | OpenMode::Existing);
    let mut options = OpenOptions::new();
    options.read(true).write(write).create(create).custom_flags(flags.bits().cast_signed());
    options
}

/// Repeats a call until it gets the descriptors that it needs.
pub(crate) fn with_descriptor<T>(call: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let files_max = (open_files_max() / 4).saturating_sub(OTHER_USES).max(SPARE);
    let is_crowded = || OPEN.lock().len() as u64 >= files_max;
    while is_crowded() && close_oldest_idle_file() {}

    loop {
        let error = match call() {
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) => error,
            result => return result,
        };
        if !close_oldest_idle_file() {
            report_lack_of_descriptors(&error);
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}

/// Returns whether there was such a file.
fn close_oldest_idle_file() -> bool {
    let first_from = |id: u64| OPEN.lock().range(id..).next().map(|(id, open)| (*id, Weak::clone(open)));
    let mut next_id = 0;
    while !NAMES.is_locked()
        && let Some((id, open)) = first_from(next_id)
    {
        if open.upgrade().is_some_and(|descriptor| descriptor.close()) {
            return true;
        }
        next_id = id + 1;
    }
    false
}

/// Logs the repair, at most once in some seconds.
pub fn report_lack_of_descriptors(error: &io::Error) {
    let mut last = LAST_REPORT.lock();
    if last.is_none_or(|last| last.elapsed() >= REPORT_INTERVAL) {
        *last = Some(Instant::now());
        tracing::warn!(%error, limit = open_files_max(), "waiting for a free file descriptor: {OPEN_FILES_ADVICE}");
    }
}

/// Runs a call that renames a file or a directory, or removes it if `to` is `None`. The closed files follow.
pub(crate) fn change_name(from: &Path, to: Option<&Path>, call: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let _names = NAMES.read();
    call()?;

    CLOSED.lock().retain(|_, path| {
        let Ok(below) = path.strip_prefix(from) else {
            let is_replaced = Some(path.as_path()) == to;
            return !is_replaced;
        };
        let Some(to) = to else { return false };
        *path = to.iter().chain(below).collect();
        true
    });
    Ok(())
}

/// Checks that an accepted connection leaves some descriptors for files. A new descriptor has the lowest free number.
///
/// # Errors
/// `EMFILE` if the caller must close the connection.
pub fn check_spare_descriptors(socket: &impl AsRawFd) -> io::Result<()> {
    let number = u64::from(socket.as_raw_fd().unsigned_abs());
    if number + SPARE < open_files_max() { Ok(()) } else { Err(Errno::MFILE.into()) }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::{Disk, RealDisk};

    fn open(path: &Path, content: &str) -> Arc<Descriptor> {
        let file = options(OpenMode::ReadWrite, OFlags::empty()).open(path).unwrap();
        let descriptor = Descriptor::new(file, path, OpenMode::ReadWrite, OFlags::empty());
        descriptor.file_to_change().unwrap().write_all_at(content.as_bytes(), 0).unwrap();
        descriptor
    }

    /// Another test can close the file at the same time.
    fn closed(path: &Path, content: &str) -> Arc<Descriptor> {
        let descriptor = open(path, content);
        while descriptor.state.read().file.is_some() {
            descriptor.close();
        }
        descriptor
    }

    fn content(descriptor: &Arc<Descriptor>) -> Result<String, io::ErrorKind> {
        descriptor.file().and_then(|file| io::read_to_string(&*file)).map_err(|error| error.kind())
    }

    #[test]
    fn a_closed_file_is_found_after_renames_of_itself_and_of_its_directory() {
        let root = tempfile::tempdir().unwrap();
        let path = |name| root.path().join(name);
        fs::create_dir(path("t-1")).unwrap();
        fs::create_dir(path("t-10")).unwrap();
        let moved = closed(&path("t-1/a"), "moved");
        let neighbor = closed(&path("t-10/a"), "neighbor");

        RealDisk::DURABLE.rename(&path("t-1/a"), &path("t-1/b")).unwrap();
        RealDisk::DURABLE.rename(&path("t-1"), &path("u")).unwrap();
        assert_eq!(content(&moved).unwrap(), "moved");
        assert_eq!(content(&neighbor).unwrap(), "neighbor");
        moved.file_to_change().unwrap().write_all_at(b"M", 0).unwrap();
        assert_eq!(fs::read(path("u/b")).unwrap(), b"Moved");
    }

    #[test]
    fn a_closed_file_is_never_confused_with_a_successor_of_the_same_name() {
        let root = tempfile::tempdir().unwrap();
        let path = |name| root.path().join(name);
        fs::create_dir(path("dir")).unwrap();
        let files = ["removed", "replaced", "dir/removed"].map(|name| closed(&path(name), "old"));

        RealDisk::DURABLE.remove_file(&path("removed")).unwrap();
        RealDisk::DURABLE.remove_dir_all(&path("dir")).unwrap();
        fs::create_dir(path("dir")).unwrap();
        for name in ["removed", "new", "dir/removed"] {
            fs::write(path(name), "new").unwrap();
        }
        RealDisk::DURABLE.rename(&path("new"), &path("replaced")).unwrap();
        for file in &files {
            assert_eq!(content(file), Err(io::ErrorKind::NotFound));
        }
    }

    #[test]
    fn a_file_stays_open_while_it_is_used_and_after_it_has_lost_its_path() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("file");
        let descriptor = open(&path, "old");
        let used = descriptor.file().unwrap();
        assert!(!descriptor.close());

        RealDisk::DURABLE.remove_file(&path).unwrap();
        fs::write(&path, "new").unwrap();
        drop(used);
        assert!(!descriptor.close());
        assert_eq!(content(&descriptor).unwrap(), "old");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_next_flush_reports_a_flush_that_failed_before_a_close() {
        // Linux cannot flush this device.
        let path = Path::new("/dev/null");
        let is_unreported = || FLUSH_FAILURES.lock().contains_key(&identity(&fs::metadata(path).unwrap()));
        drop(closed(path, "lost"));
        assert!(is_unreported());

        let successor = Descriptor::new(File::open(path).unwrap(), path, OpenMode::Read, OFlags::empty());
        assert!(successor.sync_data().is_err());
        assert!(!is_unreported());
    }

    #[test]
    fn a_call_is_repeated_only_for_lack_of_descriptors() {
        let calls = Cell::new(0);
        let errors = [Errno::MFILE, Errno::NFILE, Errno::IO];
        let result = with_descriptor(|| Err::<(), _>(errors[calls.replace(calls.get() + 1)].into()));
        assert_eq!(Errno::from_io_error(&result.unwrap_err()), Some(Errno::IO));
    }
}
