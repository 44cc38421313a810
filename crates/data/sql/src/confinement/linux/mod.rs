//! Landlock restricts the files of a process, and seccomp its system calls.

mod system_calls;

use std::error::Error;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use landlock::{ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetStatus, path_beneath_rules};
use rustix::process::{Resource, Signal, set_parent_process_death_signal};

use super::limit;
use crate::program;
use crate::sandbox::{COLUMNS, MEMORY_BYTES_MAX, RESULT};

/// The limit for data ignores read-only memory. This limit counts all mappings, including the program and unused
/// reservations.
const ADDRESS_BYTES_MAX: u64 = 4 * MEMORY_BYTES_MAX;
/// The directories with the dynamic loader and the shared libraries.
const LIBRARIES: [&str; 6] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/local/lib", "/nix/store"];
/// The loader reads its cache, and DuckDB reads the time zone and the size of the machine.
const SYSTEM_FILES: [&str; 7] = [
    "/dev/null",
    "/etc/ld.so.cache",
    "/etc/localtime",
    "/proc/self/cgroup",
    "/proc/sys/vm/overcommit_memory",
    "/sys/devices/system/cpu",
    "/sys/fs/cgroup",
];

/// Denies this thread all further files, sockets, threads and processes, as far as the kernel supports it.
pub fn isolate_thread() {
    let rules = Ruleset::default().handle_access(AccessFs::from_all(ABI::V5));
    let _ = rules.and_then(|rules| rules.create()?.restrict_self());
    let _ = system_calls::restrict();
}

/// Restricts this thread and the program that replaces it. Returns the native program to start.
pub(super) fn confine(program: &Path, directory: &Path) -> Result<PathBuf, String> {
    limit(Resource::As, ADDRESS_BYTES_MAX).map_err(|error| format!("cannot limit DuckDB's memory ({error})"))?;
    let program = native(program).ok_or_else(|| {
        let path = program.display();
        let install = program::INSTALL;
        format!("{path} is not a native program, so the sandbox cannot run it. Replace it with `{install}`")
    })?;

    restrict_files(&program, directory).map_err(|error| {
        format!(
            "Landlock cannot confine DuckDB ({error}). It needs Linux 5.13 with `landlock` in /sys/kernel/security/lsm. \
             A container or a service must permit its system calls"
        )
    })?;
    system_calls::restrict().map_err(|error| {
        format!("seccomp cannot confine DuckDB ({error}). A container or a service must permit that system call")
    })?;
    Ok(program)
}

/// DuckDB cannot create or remove files, so it cannot replace its result with a link to a file of the broker.
fn restrict_files(program: &Path, directory: &Path) -> Result<(), Box<dyn Error>> {
    let code = LIBRARIES.map(PathBuf::from).into_iter().chain(own_libraries(program)).chain([program.to_owned()]);
    let outputs = [COLUMNS, RESULT].map(|name| directory.join(name));
    // An older kernel lacks the rights for truncation and ioctl. The filter of system calls covers both.
    let status = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V5))?
        .create()?
        .add_rules(path_beneath_rules(code, AccessFs::ReadFile | AccessFs::Execute))?
        .add_rules(path_beneath_rules(SYSTEM_FILES, AccessFs::ReadFile))?
        .add_rules(path_beneath_rules([directory], AccessFs::ReadFile | AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(outputs, AccessFs::WriteFile | AccessFs::Truncate))?
        .restrict_self()?;
    if status.ruleset == RulesetStatus::NotEnforced { Err("it is not available".into()) } else { Ok(()) }
}

/// Returns the shared libraries in `../lib`, where conda installs them.
/// Other files there can be secret, as in `/var/lib`.
fn own_libraries(program: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(program.with_file_name("../lib")).into_iter().flatten().flatten();
    let is_library = |name: &str| name.ends_with(".so") || name.contains(".so.");
    let libraries = entries.filter(move |entry| is_library(&entry.file_name().to_string_lossy()));
    libraries.map(|entry| entry.path()).filter(|path| path.is_file())
}

/// Returns the program itself if it is native, or else the native program behind the script of the PyPI package
/// duckdb-cli.
fn native(program: &Path) -> Option<PathBuf> {
    let program = fs::canonicalize(program).ok()?;
    let mut start = Vec::new();
    File::open(&program).ok()?.take(4096).read_to_end(&mut start).ok()?;
    if start.starts_with(b"\x7fELF") {
        return Some(program);
    }
    if !String::from_utf8_lossy(&start).contains("duckdb_cli") {
        return None;
    }

    let prefix = program.parent()?.parent()?;
    let pythons = ["lib", "lib64"].into_iter().flat_map(|name| fs::read_dir(prefix.join(name))).flatten().flatten();
    let packages = pythons.flat_map(|python| ["site-packages", "dist-packages"].map(|name| python.path().join(name)));
    packages.map(|packages| packages.join("duckdb_cli/duckdb")).find(|path| program::is_executable(path))
}

pub(super) fn end_with_parent_thread() -> std::io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}
