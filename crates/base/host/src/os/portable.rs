//! The twin of `linux.rs`, which documents the purpose of each item.
//! `docs/reference/platforms.md` lists what users lose.

#![expect(clippy::missing_errors_doc, reason = "the summary of each function names its error")]

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use rustix::fs::{FlockOperation, OFlags, flock};
use rustix::io::Errno;

use super::CacheHint;

/// Whether this build uses the calls of Linux.
pub const IS_LINUX: bool = false;
/// All files use the page cache.
pub const DIRECT: Option<OFlags> = None;
/// On macOS, `O_DSYNC` and `fsync` leave the bytes in the drive's cache. So the caller must follow each write with
/// [`File::sync_data`]. Like [`File::sync_all`] for a directory, it uses `F_FULLFSYNC`, and never a weaker call.
pub(crate) const DIRECT_SYNC: Option<OFlags> = None;
pub(super) const DESCRIPTORS: &str = "/dev/fd";
/// The loopback interface answers at once, unless a firewall drops the request.
const CONNECT_MAX: Duration = Duration::from_millis(200);

pub(crate) fn reserve(_file: &File, _at: u64, _len: u64, _keeps_size: bool) -> Result<(), Errno> {
    Err(Errno::OPNOTSUPP)
}

pub(crate) fn read_cached_at(_file: &File, _buf: &mut [u8], _at: u64) -> Option<bool> {
    None
}

/// Does nothing.
pub fn advise(_file: &File, _hint: CacheHint) {}

pub(crate) fn stream(_file: &File, _range: Range<u64>) {}

pub(crate) fn disable_copy_on_write(_file: &File) {}

/// On macOS, `flock` also excludes POSIX locks: that of Apache Kafka, and a second lock of this process.
pub(crate) fn lock_exclusively(file: &File) -> io::Result<()> {
    Ok(flock(file, FlockOperation::NonBlockingLockExclusive)?)
}

/// Always fails.
pub fn proc_path(_name: &str) -> io::Result<PathBuf> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has /proc"))
}

/// Returns the program's file, which an upgrade may have replaced. Fails if the system does not tell the path.
pub fn running_program() -> io::Result<PathBuf> {
    crate::own_program()
}

/// A child inherits ignored signals, so it survives only such a signal. `sigaction` would need unsafe code.
pub fn ignores_signal(number: i32) -> bool {
    Command::new("/bin/sh").args(["-c", &format!("kill -{number} $$")]).output().is_ok_and(|it| it.status.success())
}

/// Does nothing, and never fails.
pub fn resume_after_parent() -> io::Result<()> {
    Ok(())
}

/// Does nothing, because `nice` would slow the whole process.
pub fn lower_thread_priority(_niceness: i32) {}

/// Does nothing, and returns false.
pub fn avoid_core(_core: usize) -> bool {
    false
}

/// Does nothing.
pub fn close_when_stalled(_socket: impl AsFd, _timeout_ms: u32) {}

/// Always fails.
pub fn abstract_socket(_name: &[u8]) -> io::Result<SocketAddr> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux has abstract sockets"))
}

/// Fails with `AddrInUse` if a program answers on that port of the loopback address.
/// With `SO_REUSEADDR`, macOS binds `127.0.0.1` although another program, such as Docker, listens on all addresses.
pub fn refuse_shared_port(host: &str, port: u16) -> io::Result<()> {
    let wants_loopback_port = port != 0 && matches!(host, "" | "0.0.0.0" | "127.0.0.1" | "localhost");
    if wants_loopback_port && TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), CONNECT_MAX).is_ok() {
        return Err(Errno::ADDRINUSE.into());
    }
    Ok(())
}
