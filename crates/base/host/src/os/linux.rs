//! The calls that only Linux has, or that have another effect elsewhere.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZero;
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use rustix::fs::{
    Advice, FallocateFlags, FlockOperation, IFlags, OFlags, fadvise, fallocate, fcntl_lock, flock, ioctl_getflags,
    ioctl_setflags,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use rustix::process::{Signal, set_parent_process_death_signal};
use rustix::thread::{sched_getaffinity, sched_setaffinity};

use super::{CacheHint, read_proc};

/// Whether this build uses the calls of Linux.
pub const IS_LINUX: bool = true;
/// The flags of a file with direct I/O, if the system has it.
pub const DIRECT: Option<OFlags> = Some(OFlags::DIRECT);
/// The same, and each write is durable when it returns.
pub(crate) const DIRECT_SYNC: Option<OFlags> = Some(OFlags::DIRECT.union(DSYNC));
/// `O_DSYNC`. The constant of rustix is `O_SYNC`, with which each write also flushes the timestamps of the file. That
/// takes a second flush of the disk.
const DSYNC: OFlags = OFlags::from_bits_retain(0o10000);
pub(super) const DESCRIPTORS: &str = "/proc/self/fd";

/// Reserves disk space. With `keeps_size`, the file does not grow.
pub(crate) fn reserve(file: &File, at: u64, len: u64, keeps_size: bool) -> Result<(), Errno> {
    fallocate(file, if keeps_size { FallocateFlags::KEEP_SIZE } else { FallocateFlags::empty() }, at, len)
}

/// See [`crate::File::read_cached_at`].
pub(crate) fn read_cached_at(file: &File, buf: &mut [u8], at: u64) -> Option<bool> {
    match preadv2(file, &mut [IoSliceMut::new(buf)], at, ReadWriteFlags::NOWAIT) {
        Ok(read) => Some(read == buf.len()),
        Err(Errno::AGAIN) => Some(false),
        Err(_) => None,
    }
}

/// Passes a hint to the kernel, which may ignore it.
pub fn advise(file: &File, hint: CacheHint) {
    let (range, advice) = match hint {
        // For the kernel, an empty range means the rest of the file.
        CacheHint::Load(range) | CacheHint::Evict(range) if range.is_empty() => return,
        CacheHint::Load(range) => (range, Advice::WillNeed),
        CacheHint::Evict(range) => (range, Advice::DontNeed),
        CacheHint::EvictAll => (0..0, Advice::DontNeed),
        CacheHint::NoReadAhead => (0..0, Advice::Random),
    };
    let _ = fadvise(file, range.start, NonZero::new(range.end - range.start), advice);
}

/// See [`crate::File::stream`].
pub(crate) fn stream(file: &File, Range { mut start, end }: Range<u64>) {
    let len = (end - start) as usize;
    let Ok(null) = File::options().write(true).open("/dev/null") else { return };
    let _ = fadvise(file, 0, None, Advice::Normal);
    // This is a read without a copy.
    let _ = rustix::fs::sendfile(null, file, Some(&mut start), len);
    advise(file, CacheHint::NoReadAhead);
}

/// Lets btrfs overwrite the blocks of an empty file in place, so that a later overwrite needs no free space.
pub(crate) fn disable_copy_on_write(file: &File) {
    // Other file systems reject the flag.
    let _ = ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, flags | IFlags::NOCOW));
}

/// Takes a lock of the open file description. It excludes the POSIX lock of Apache Kafka, and other users of the same
/// process. A `flock` with a POSIX lock does the same, but on NFS and SMB these two exclude each other.
pub(crate) fn lock_exclusively(file: &File) -> io::Result<()> {
    let whole_file =
        libc::flock { l_type: libc::F_WRLCK as i16, l_whence: libc::SEEK_SET as i16, l_start: 0, l_len: 0, l_pid: 0 };
    let locked = match fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file)) {
        // Some emulations of Linux lack this kind of lock.
        Err(nix::Error::EINVAL) => flock(file, FlockOperation::NonBlockingLockExclusive)
            .and_then(|()| fcntl_lock(file, FlockOperation::NonBlockingLockExclusive)),
        locked => locked.map(drop).map_err(|error| Errno::from_raw_os_error(error as i32)),
    };
    locked.map_err(|error| match error {
        Errno::ACCESS => io::ErrorKind::WouldBlock.into(),
        other => other.into(),
    })
}

/// Returns a path below `/proc`.
///
/// # Errors
/// Only on other systems.
pub fn proc_path(name: &str) -> io::Result<PathBuf> {
    Ok(Path::new("/proc").join(name))
}

/// Returns a path that starts this version of the program, also after an upgrade has replaced its file.
///
/// # Errors
/// Only on other systems.
pub fn running_program() -> io::Result<PathBuf> {
    proc_path("self/exe")
}

/// Whether the parent process made this process ignore a signal, as `nohup` does with SIGHUP.
pub fn ignores_signal(number: i32) -> bool {
    read_proc("self/status").is_some_and(|status| is_ignored(&status, number))
}

fn is_ignored(status: &str, number: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    u32::try_from(number - 1).ok().and_then(|bit| mask.checked_shr(bit)).is_some_and(|mask| mask & 1 == 1)
}

/// Makes the kernel send SIGCONT to this process when the thread that started it ends.
///
/// # Errors
/// If a filter forbids the system call.
pub fn resume_after_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::CONT))?)
}

/// Adds to the niceness of this thread and of the threads that it starts later, if the system permits it.
pub fn lower_thread_priority(niceness: i32) {
    let _ = rustix::process::nice(niceness);
}

/// Keeps this thread and the threads that it starts later off a core. Returns false if they have no other core.
pub fn avoid_core(core: usize) -> bool {
    let Ok(mut cores) = sched_getaffinity(None) else { return false };
    cores.unset(core);
    sched_setaffinity(None, &cores).is_ok()
}

/// Asks the kernel to close a TCP connection whose peer accepts no bytes for this time.
pub fn close_when_stalled(socket: impl AsFd, timeout_ms: u32) {
    let _ = rustix::net::sockopt::set_tcp_user_timeout(socket, timeout_ms);
}

/// Returns the address of a Unix socket that has no file.
///
/// # Errors
/// If the name is too long.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Call it before a TCP listener binds, so that it does not take the local clients of another program.
///
/// # Errors
/// None on Linux, where the bind itself fails.
pub fn refuse_shared_port(_host: &str, _port: u16) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_excludes_a_posix_lock_in_both_orders_and_takes_no_flock() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let posix_lock = |file: &File| fcntl_lock(file, FlockOperation::NonBlockingLockExclusive);
        let (first, second) = (file.reopen().unwrap(), file.reopen().unwrap());
        posix_lock(&first).unwrap();
        assert_eq!(lock_exclusively(&second).unwrap_err().kind(), io::ErrorKind::WouldBlock);

        fcntl_lock(&first, FlockOperation::Unlock).unwrap();
        lock_exclusively(&second).unwrap();
        assert_eq!(posix_lock(&first), Err(Errno::AGAIN));
        flock(&first, FlockOperation::NonBlockingLockExclusive).unwrap();
    }

    #[test]
    fn ignored_signals_are_read_from_the_mask() {
        let status = "SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n";
        let ignored: Vec<i32> = (0..70).filter(|number| is_ignored(status, *number)).collect();
        assert_eq!(ignored, [1, 13]);
        assert!(!is_ignored("", 1));
    }
}
