//! Resource usage of this process.

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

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
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let io = fs::read_to_string("/proc/self/io").unwrap_or_default();
    let io_count = |name: &str| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some(ProcessUsage {
        disk_read_bytes: io_count("read_bytes:"),
        disk_write_bytes: io_count("write_bytes:"),
        resident_bytes: resident_bytes(&status)?,
        open_files: fs::read_dir("/proc/self/fd").ok()?.count() as u64,
        open_files_max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
    })
}

/// Raises the limit of open files to the maximum that the system allows, and returns it.
pub fn raise_open_files() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // If the system rejects the new limit, the old one remains.
    let raised = current != maximum && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok();
    let limit = if raised { maximum } else { current };
    limit.unwrap_or(u64::MAX)
}

/// Keeps passwords and keys out of core dumps. The soft limit becomes 1, because Linux ignores 0 if it pipes dumps to a
/// program.
pub fn forbid_core_dumps() {
    // With a hard limit of 0, the call fails and the soft limit stays 0.
    let _ = setrlimit(Resource::Core, Rlimit { current: Some(1), ..getrlimit(Resource::Core) });
}

/// Whether the parent process made this process ignore a signal, as `nohup` does with SIGHUP.
pub fn ignores_signal(number: i32) -> bool {
    fs::read_to_string("/proc/self/status").is_ok_and(|status| is_ignored(&status, number))
}

fn is_ignored(status: &str, number: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    u32::try_from(number - 1).ok().and_then(|bit| mask.checked_shr(bit)).is_some_and(|mask| mask & 1 == 1)
}

fn resident_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_open_files_is_raised_to_the_maximum() {
        assert_eq!(raise_open_files(), getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX));
    }

    #[test]
    fn ignored_signals_are_read_from_the_mask() {
        let status = "SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n";
        let ignored: Vec<i32> = (0..70).filter(|number| is_ignored(status, *number)).collect();
        assert_eq!(ignored, [1, 13]);
        assert!(!is_ignored("", 1));
    }

    #[test]
    fn the_resource_usage_of_the_process_is_known() {
        assert_eq!(resident_bytes("Name:\tx\nVmRSS:\t  2048 kB\n"), Some(2 << 20));
        let usage = process_usage().expect("Linux reports it");
        assert!(usage.resident_bytes > 0 && usage.open_files > 2);
    }
}
