//! Resource usage of this process.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::os;

/// macOS can reject a higher limit of open files, although it reports no maximum (`OPEN_MAX`).
const OPEN_FILES_FALLBACK: u64 = 10_240;

/// The resource usage of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessUsage {
    /// Resident memory in bytes.
    pub resident_bytes: u64,
    /// Number of open file descriptors.
    pub open_files: u64,
    /// Maximum number of open file descriptors.
    pub open_files_max: u64,
    /// Bytes read from disks since the start, without the page cache. `None` if the kernel does not count them.
    pub disk_read_bytes: Option<u64>,
    /// The same for written bytes.
    pub disk_write_bytes: Option<u64>,
}

/// Returns the current resource usage. `None` if the system does not report it.
pub fn process_usage() -> Option<ProcessUsage> {
    let status = os::read_proc("self/status")?;
    let io = os::read_proc("self/io").unwrap_or_default();
    let io_count = |name: &str| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some(ProcessUsage {
        disk_read_bytes: io_count("read_bytes:"),
        disk_write_bytes: io_count("write_bytes:"),
        resident_bytes: resident_bytes(&status)?,
        open_files: os::open_descriptors().ok()?.len() as u64,
        open_files_max: open_files_max(),
    })
}

/// Returns the current limit of open files.
pub(crate) fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the limit of open files to the maximum that the system allows, and returns it.
pub fn raise_open_files() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.unwrap_or(u64::MAX);
    for wanted in [maximum, Some(OPEN_FILES_FALLBACK)] {
        let count = wanted.unwrap_or(u64::MAX);
        if count > current && setrlimit(Resource::Nofile, Rlimit { current: wanted, maximum }).is_ok() {
            return count;
        }
    }
    current
}

/// Keeps passwords and keys out of core dumps. The soft limit becomes 1, because Linux ignores 0 if it pipes dumps to a
/// program.
pub fn forbid_core_dumps() {
    // With a hard limit of 0, the call fails and the soft limit stays 0.
    let _ = setrlimit(Resource::Core, Rlimit { current: Some(1), ..getrlimit(Resource::Core) });
}

fn resident_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_open_files_is_raised_to_the_maximum() {
        assert_eq!(raise_open_files(), getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX));
    }

    #[test]
    fn the_resource_usage_of_the_process_is_known() {
        assert_eq!(resident_bytes("Name:\tx\nVmRSS:\t  2048 kB\n"), Some(2 << 20));
        let usage = process_usage().expect("Linux reports it");
        assert!(usage.resident_bytes > 0 && usage.open_files > 2);
    }
}
