//! The calls that differ between operating systems.
//!
//! `linux.rs` has all calls that only Linux offers. Its twin `portable.rs` has the same items for macOS. The Cargo
//! feature `portable` selects the twin on Linux too, so that tests can run it.

use std::net::TcpListener;
use std::ops::Range;
use std::{fs, io};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;

/// A hint about a file for the page cache. Ranges are in bytes.
#[derive(Clone, Debug)]
pub enum CacheHint {
    /// Each read loads only its own pages.
    NoReadAhead,
    /// Start to load a range.
    Load(Range<u64>),
    /// Evict the pages of a range that are on disk.
    Evict(Range<u64>),
    /// The same for the whole file.
    EvictAll,
}

/// Reads a text below `/proc`, such as `self/status`. `None` if the system does not have it.
pub fn read_proc(name: &str) -> Option<String> {
    proc_path(name).and_then(fs::read_to_string).ok()
}

/// Returns the numbers of this process's open files. One of them belongs to the listing, and is already closed.
///
/// # Errors
/// If the system does not list them, for example Linux without `/proc`.
pub fn open_descriptors() -> io::Result<Vec<i32>> {
    let entries = fs::read_dir(DESCRIPTORS)?.flatten();
    Ok(entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect())
}

/// Listens on a port of `127.0.0.1` for a moment.
///
/// # Errors
/// `AddrInUse` if another program has the port, or any other error of the bind.
pub fn try_port(port: u16) -> io::Result<()> {
    refuse_shared_port("127.0.0.1", port)?;
    TcpListener::bind(("127.0.0.1", port)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_does_not_hide_one_on_all_addresses() {
        let other = TcpListener::bind("0.0.0.0:0").unwrap();
        assert_eq!(try_port(other.local_addr().unwrap().port()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        try_port(0).unwrap();
    }
}
