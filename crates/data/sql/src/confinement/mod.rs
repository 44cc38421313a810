//! Confines DuckDB in the kernel, so that even native code in it reaches no other file, no network and no other
//! process.
//!
//! The broker starts its own program under the name [`LAUNCHER`]. That process restricts itself, and then becomes
//! DuckDB. The broker's process for schemas uses [`limit_process`] and [`isolate_thread`].

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;

use std::convert::Infallible;
use std::error::Error;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use host::os;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::program::{ONE_CORE, PLAIN_OUTPUT};
use crate::sandbox::{MEMORY_BYTES_MAX, RESULT_BYTES_MAX, SCRIPT};
#[cfg(all(target_os = "linux", not(feature = "portable")))]
use linux as kernel;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
use portable as kernel;

pub use kernel::isolate_thread;

/// If this is its `argv[0]`, the program must call [`launch`].
pub const LAUNCHER: &str = "yeoul-sql-sandbox";
/// The exit code of a launcher that has not started DuckDB. Its standard error has the reason.
pub(crate) const REFUSED: u8 = 125;
/// If this environment variable is `true`, DuckDB runs without Landlock and seccomp.
const UNCONFINED: &str = "YEOUL_SQL_UNCONFINED";

/// This limit ends a query whose broker is frozen.
const CPU_SECONDS_MAX: u64 = 60;
const NICENESS: i32 = 10;

/// Returns the command that runs the script in a job's directory. The process gets no secrets from the environment.
pub(crate) fn command(program: &Path, directory: &Path) -> io::Result<Command> {
    let mut command = Command::new(os::running_program()?);
    command.arg0(LAUNCHER).arg(program).arg(directory).env_clear().envs([ONE_CORE, PLAIN_OUTPUT]);
    if is_unconfined() {
        // A script can need `PATH` to find DuckDB.
        command.env(UNCONFINED, "true").envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    }
    Ok(command)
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
    kernel::end_with_parent_thread()?;
    limit_resources()?;
    if !is_unconfined() {
        program = kernel::confine(&program, directory).map_err(|why| {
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
    for descriptor in os::open_descriptors()?.into_iter().filter(|descriptor| *descriptor > io::stderr().as_raw_fd()) {
        // The descriptor of the listing is already closed.
        let _ = nix::unistd::close(descriptor);
    }
    Ok(())
}

/// The process also yields the CPU.
fn limit_resources() -> io::Result<()> {
    let _ = rustix::process::nice(NICENESS);
    limit_process(2 * MEMORY_BYTES_MAX, CPU_SECONDS_MAX)?;
    limit(Resource::Fsize, RESULT_BYTES_MAX)
}

/// Limits a new child of the broker, and closes its inherited files.
/// It becomes the first victim if the machine lacks memory.
///
/// On Linux, it fails without `/proc`.
pub fn limit_process(data_bytes_max: u64, cpu_seconds_max: u64) -> io::Result<()> {
    close_inherited_descriptors()?;
    limit(Resource::Core, 0)?;
    // macOS rejects a limit below the many gigabytes that each process has mapped at its start.
    if os::IS_LINUX {
        let _ = fs::write("/proc/self/oom_score_adj", "1000");
        limit(Resource::Data, data_bytes_max)?;
    }
    limit(Resource::Cpu, cpu_seconds_max)
}

/// Makes the allocations of this process fail once it has grown by `bytes`. A child can raise that limit again.
///
/// The limit is relative, because the kernel also counts the unused stacks of threads. It does nothing without `/proc`.
pub fn limit_growth(bytes: u64) -> io::Result<()> {
    let Some(mapped_bytes) = os::read_proc("self/status").as_deref().and_then(data_bytes) else { return Ok(()) };

    let wanted = mapped_bytes + bytes;
    let before = getrlimit(Resource::Data);
    let current = Some(before.current.map_or(wanted, |current| current.min(wanted)));
    Ok(setrlimit(Resource::Data, Rlimit { current, ..before })?)
}

/// Returns the memory that this process may use. Beside a broker, `yeoul sql` has lowered its own limit.
pub fn memory_bytes() -> u64 {
    let limits = [Resource::Data, Resource::As].into_iter().filter_map(|resource| getrlimit(resource).current);
    limits.fold(host::memory_bytes(), u64::min)
}

fn data_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmData:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}

fn limit(resource: Resource, wanted: u64) -> io::Result<()> {
    let limit = Some(getrlimit(resource).maximum.map_or(wanted, |maximum| maximum.min(wanted)));
    Ok(setrlimit(resource, Rlimit { current: limit, maximum: limit })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_of_a_process_has_its_data_in_kibibytes() {
        assert_eq!(data_bytes("VmRSS:\t 1 kB\nVmData:\t   13312 kB\nVmStk:\t 132 kB\n"), Some(13 << 20));
        assert_eq!(data_bytes(""), None);
    }
}
