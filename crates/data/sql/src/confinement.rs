//! Confines DuckDB in the kernel, so that even native code in it reaches no other file, no network and no other
//! process.
//!
//! The broker starts its own program under the name [`LAUNCHER`]. That process restricts itself, and then becomes
//! DuckDB. The broker's process for schemas uses [`limit_process`] and [`isolate_thread`].

use std::convert::Infallible;
use std::error::Error;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::os::fd::RawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use landlock::{ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetStatus, path_beneath_rules};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, set_parent_process_death_signal, setrlimit};

use crate::sandbox::{COLUMNS, MEMORY_BYTES_MAX, RESULT, RESULT_BYTES_MAX, SCRIPT};
use crate::{program, system_calls};

/// If this is its `argv[0]`, the program must call [`launch`].
pub const LAUNCHER: &str = "yeoul-sql-sandbox";
/// The exit code of a launcher that has not started DuckDB. Its standard error has the reason.
pub(crate) const REFUSED: u8 = 125;
/// If this environment variable is `true`, DuckDB runs without Landlock and seccomp.
const UNCONFINED: &str = "YEOUL_SQL_UNCONFINED";

/// An unconfined DuckDB starts a thread for each core before it reads its settings.
const THREAD_BYTES: u64 = 16 << 20;
/// The limit for data ignores read-only memory. This limit counts all mappings, including the program and unused
/// reservations.
const ADDRESS_BYTES_MAX: u64 = 4 * MEMORY_BYTES_MAX;
/// This limit ends a query whose broker is frozen.
const CPU_SECONDS_MAX: u64 = 60;
const NICENESS: i32 = 10;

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

/// Returns the command that runs the script in a job's directory. The process gets no secrets from the environment.
pub(crate) fn command(program: &Path, directory: &Path) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0(LAUNCHER).arg(program).arg(directory).env_clear();
    if is_unconfined() {
        // A script can need `PATH` to find DuckDB.
        command.env(UNCONFINED, "true").envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    }
    command
}

fn is_unconfined() -> bool {
    std::env::var_os(UNCONFINED).is_some_and(|value| value == "true")
}

/// Replaces this process with a confined DuckDB. The arguments are DuckDB's program and the job's directory.
///
/// It returns only after a failure, which it prints.
pub fn launch(arguments: &[OsString]) -> ExitCode {
    let Err(error) = become_duckdb(arguments);
    let _ = write!(io::stderr(), "{error}");
    ExitCode::from(REFUSED)
}

fn become_duckdb(arguments: &[OsString]) -> Result<Infallible, Box<dyn Error>> {
    let [program, directory] = arguments else { return Err("the arguments must be a program and a directory".into()) };
    let mut program = PathBuf::from(program);
    let directory = Path::new(directory);
    // The signal follows the end of the parent's thread, which waits for this process.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    limit_resources()?;
    if !is_unconfined() {
        limit(Resource::As, ADDRESS_BYTES_MAX)?;
        program = confine(&program, directory).map_err(|why| {
            format!("{why}. If you trust all users of the console, you can set {UNCONFINED}=true for the broker")
        })?;
    }
    let mut duckdb = Command::new(&program);
    let error = duckdb.args(["-batch", "-bail", "-init", "/dev/null", "-f"]).arg(directory.join(SCRIPT)).exec();
    Err(format!("cannot start {}: {error}", program.display()).into())
}

/// The broker can have inherited files and sockets without CLOEXEC.
/// Landlock does not restrict files that are already open.
fn close_inherited_descriptors() -> io::Result<()> {
    let number = |entry: fs::DirEntry| entry.file_name().to_str()?.parse().ok();
    let descriptors: Vec<RawFd> = fs::read_dir("/proc/self/fd")?.flatten().filter_map(number).collect();
    for descriptor in descriptors.into_iter().filter(|descriptor| *descriptor > libc::STDERR_FILENO) {
        // The descriptor of the listing is already closed.
        let _ = nix::unistd::close(descriptor);
    }
    Ok(())
}

/// The process also yields the CPU.
fn limit_resources() -> io::Result<()> {
    let _ = rustix::process::nice(NICENESS);
    let cores = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    limit_process(2 * MEMORY_BYTES_MAX + cores * THREAD_BYTES, CPU_SECONDS_MAX)?;
    limit(Resource::Fsize, RESULT_BYTES_MAX)
}

/// Limits a new child of the broker, and closes its inherited files.
/// It becomes the first victim if the machine lacks memory.
///
/// It fails without `/proc`.
pub fn limit_process(data_bytes_max: u64, cpu_seconds_max: u64) -> io::Result<()> {
    close_inherited_descriptors()?;
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    limit(Resource::Core, 0)?;
    limit(Resource::Data, data_bytes_max)?;
    limit(Resource::Cpu, cpu_seconds_max)
}

/// Denies this thread all further files, sockets, threads and processes, as far as the kernel supports it.
pub fn isolate_thread() {
    let rules = Ruleset::default().handle_access(AccessFs::from_all(ABI::V5));
    let _ = rules.and_then(|rules| rules.create()?.restrict_self());
    let _ = system_calls::restrict();
}

fn limit(resource: Resource, wanted: u64) -> io::Result<()> {
    let limit = Some(getrlimit(resource).maximum.map_or(wanted, |maximum| maximum.min(wanted)));
    Ok(setrlimit(resource, Rlimit { current: limit, maximum: limit })?)
}

/// Restricts this thread and the program that replaces it. Returns the native program to start.
fn confine(program: &Path, directory: &Path) -> Result<PathBuf, String> {
    let program = program::native(program).ok_or_else(|| {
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
