//! The other processes of this machine, as Linux lists them. Other systems answer through `ps` and `lsof`.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, process, thread};

use rustix::process::{Pid, Signal, getpid, getppid, kill_process, test_kill_process};

use crate::os;

/// The interval at which a process checks that its parent runs.
const PARENT_INTERVAL: Duration = Duration::from_millis(100);
/// The interval of the checks while another process ends.
const END_INTERVAL: Duration = Duration::from_millis(10);
/// The suffix that Linux adds to the path of a program whose file was replaced or removed.
const DELETED: &[u8] = b" (deleted)";

/// A running process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherProcess {
    /// Its process id.
    pub id: i32,
    /// The file of its program.
    pub program: PathBuf,
    /// Its command line, which begins with the name that the program was called by.
    /// Only on Linux does an argument with spaces stay whole.
    pub arguments: Vec<OsString>,
    /// The folder that it works in.
    pub directory: PathBuf,
}

/// Returns the other processes whose program has this file name. Only root gets those of other users.
pub fn other_processes(name: &OsStr) -> Vec<OtherProcess> {
    let ids = if os::IS_LINUX {
        let entries = os::proc_path("").and_then(fs::read_dir).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    } else {
        output_lines("lsof", &["-t", "-c", &name.to_string_lossy()])
    };

    let ids = ids.iter().filter_map(|id| id.parse::<i32>().ok()).filter(|id| *id != process::id().cast_signed());
    let processes = ids.filter_map(|id| if os::IS_LINUX { read(id) } else { ask_tools(id) });
    processes.filter(|process| process.program.file_name() == Some(name)).collect()
}

/// Asks a process to end, by SIGTERM.
///
/// # Errors
/// If it has ended already, or belongs to another user.
pub fn terminate(id: i32) -> io::Result<()> {
    send(id, Signal::TERM)
}

/// Freezes a process with SIGSTOP.
///
/// # Errors
/// Those of [`terminate`].
pub fn pause(id: i32) -> io::Result<()> {
    send(id, Signal::STOP)
}

/// Continues a paused process with SIGCONT.
///
/// # Errors
/// Those of [`terminate`].
pub fn resume(id: i32) -> io::Result<()> {
    send(id, Signal::CONT)
}

fn send(id: i32, signal: Signal) -> io::Result<()> {
    let id = Pid::from_raw(id).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(kill_process(id, signal)?)
}

/// Returns whether a signal has paused a process.
pub fn is_paused(id: i32) -> bool {
    state(id) == Some('T')
}

/// Returns the letter that `ps` shows: `T` if the process is paused, and `Z` if it has ended but still has its ID.
fn state(id: i32) -> Option<char> {
    if !os::IS_LINUX {
        return ps(id, "state=")?.trim().chars().next();
    }
    let status = os::read_proc(&format!("{id}/status"))?;
    let state = status.split_once("\nState:\t")?.1.chars().next()?;
    // The other threads can still have the files and ports.
    Some(if state == 'Z' && !status.contains("\nThreads:\t1\n") { 'R' } else { state })
}

/// Kills this process when its parent process has ended.
///
/// A paused process must continue first. Outside Linux, it does so only if it leads its own process group.
///
/// # Errors
/// If the process with the ID `parent` has already ended, or no thread can start.
pub fn end_with_parent(parent: i32) -> io::Result<()> {
    os::resume_after_parent()?;
    let has_parent = move || Pid::as_raw(getppid()) == parent;
    if !has_parent() {
        return Err(io::Error::other("the parent process has ended"));
    }

    // Linux's own signal cannot decide this: it arrives when the thread that started this process ends.
    let watch = move || {
        while has_parent() {
            thread::sleep(PARENT_INTERVAL);
        }
        kill_process(getpid(), Signal::KILL)
    };
    thread::Builder::new().name("yeoul-parent".to_owned()).spawn(watch).map(drop)
}

/// Returns the path of this program, also after an upgrade has replaced its file.
///
/// # Errors
/// If the operating system does not tell the path, for example without `/proc`.
pub fn own_program() -> io::Result<PathBuf> {
    Ok(program(&std::env::current_exe()?))
}

/// Sends SIGTERM to a process and waits until it has ended. Returns false after the timeout.
///
/// # Errors
/// If the process has already ended, or belongs to another user.
pub fn terminate_and_wait(id: i32, timeout: Duration) -> io::Result<bool> {
    terminate(id)?;

    let start = Instant::now();
    while Pid::from_raw(id).is_some_and(|id| test_kill_process(id).is_ok()) && state(id) != Some('Z') {
        if start.elapsed() >= timeout {
            return Ok(false);
        }
        thread::sleep(END_INTERVAL);
    }
    Ok(true)
}

impl OtherProcess {
    /// Returns the paths of the files that the process has open.
    pub fn open_files(&self) -> Vec<PathBuf> {
        if !os::IS_LINUX {
            return lsof(self.id, &[]).into_iter().map(PathBuf::from).collect();
        }
        let entries = os::proc_path(&format!("{}/fd", self.id)).and_then(fs::read_dir);
        entries.into_iter().flatten().flatten().filter_map(|entry| fs::read_link(entry.path()).ok()).collect()
    }

    /// Returns the TCP ports on which the process listens, unless it has its own network, as in a container.
    pub fn ports(&self) -> Vec<u16> {
        if !os::IS_LINUX {
            let addresses = lsof(self.id, &["-iTCP", "-sTCP:LISTEN"]);
            return addresses.iter().filter_map(|address| address.rsplit_once(':')?.1.parse().ok()).collect();
        }
        let files = self.open_files();
        let table = ["net/tcp", "net/tcp6"].map(|name| os::read_proc(name).unwrap_or_default()).concat();
        table.lines().filter_map(listener).filter(|(file, _)| files.contains(file)).map(|(_, port)| port).collect()
    }
}

/// Returns the file and the port of a row in Linux's table of sockets, if the socket listens. See `man proc_net`.
fn listener(row: &str) -> Option<(PathBuf, u16)> {
    let fields: Vec<&str> = row.split_whitespace().collect();
    let [_, address, _, "0A", _, _, _, _, _, inode, ..] = fields[..] else { return None };
    Some((format!("socket:[{inode}]").into(), u16::from_str_radix(address.split_once(':')?.1, 16).ok()?))
}

fn output_lines(tool: &str, arguments: &[&str]) -> Vec<String> {
    match Command::new(tool).args(arguments).output() {
        Ok(output) => String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect(),
        Err(error) => {
            tracing::warn!(%error, "cannot see other processes without `{tool}`. Check that it is in the PATH");
            Vec::new()
        }
    }
}

fn ps(id: i32, column: &str) -> Option<String> {
    output_lines("ps", &["-ww", "-o", column, "-p", &id.to_string()]).pop()
}

/// Returns the names of the selected files of a process.
fn lsof(id: i32, selection: &[&str]) -> Vec<String> {
    let id = id.to_string();
    let lines = output_lines("lsof", &[&["-nP", "-Fn", "-a", "-p", id.as_str()][..], selection].concat());
    lines.iter().filter_map(|line| line.strip_prefix('n')).map(str::to_owned).collect()
}

fn ask_tools(id: i32) -> Option<OtherProcess> {
    Some(OtherProcess {
        id,
        program: program(Path::new(lsof(id, &["-d", "txt"]).first()?)),
        arguments: ps(id, "args=")?.split_whitespace().map(OsString::from).collect(),
        directory: lsof(id, &["-d", "cwd"]).pop()?.into(),
    })
}

fn read(id: i32) -> Option<OtherProcess> {
    let folder = os::proc_path(&id.to_string()).ok()?;
    Some(OtherProcess {
        id,
        program: program(&fs::read_link(folder.join("exe")).ok()?),
        arguments: arguments(&fs::read(folder.join("cmdline")).ok()?),
        directory: fs::read_link(folder.join("cwd")).ok()?,
    })
}

fn program(link: &Path) -> PathBuf {
    let path = link.as_os_str().as_bytes();
    OsStr::from_bytes(path.strip_suffix(DELETED).unwrap_or(path)).into()
}

/// Each argument ends with a zero byte.
fn arguments(line: &[u8]) -> Vec<OsString> {
    let words = line.strip_suffix(b"\0").unwrap_or(line).split(|byte| *byte == 0);
    words.map(|word| OsStr::from_bytes(word).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::{CommandExt, ExitStatusExt};
    use std::process::Stdio;

    const WAITING: [&str; 3] = ["/bin/sh", "-c", "read${IFS}line"];

    /// A process that waits for its input. It needs nothing from the `PATH`.
    fn waiting() -> Command {
        // On Linux, `lsof` would know the process by the name of a link.
        let mut command = Command::new(fs::canonicalize(WAITING[0]).expect("each system has a shell"));
        command.arg0(WAITING[0]).args(&WAITING[1..]).stdin(Stdio::piped());
        command
    }

    #[test]
    fn a_process_is_found_by_its_arguments_and_ends_when_it_is_asked_to() {
        let mut child = waiting().current_dir("/").spawn().unwrap();
        let id = i32::try_from(child.id()).unwrap();
        // The child is this program until it has become the other one.
        let name = || Some(read(id).or_else(|| ask_tools(id))?.program.file_name()?.to_owned());
        let found = std::iter::repeat_with(|| other_processes(&name().unwrap_or_default())).find_map(|processes| {
            processes.into_iter().find(|process| process.id == id && process.arguments == WAITING)
        });
        assert_eq!(found.unwrap().directory, Path::new("/"));
        terminate(id).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    }

    #[test]
    fn a_process_has_ended_when_the_wait_returns() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut child = waiting().stdout(file.reopen().unwrap()).spawn().unwrap();
        let id = i32::try_from(child.id()).unwrap();
        let process = OtherProcess { id, program: PathBuf::new(), arguments: Vec::new(), directory: PathBuf::new() };
        assert!(process.open_files().contains(&file.path().canonicalize().unwrap()));
        assert!(terminate_and_wait(id, Duration::from_secs(60)).unwrap());
        assert!(child.try_wait().unwrap().is_some());
    }

    #[test]
    fn a_program_keeps_its_name_after_its_file_was_replaced() {
        assert_eq!(program(Path::new("/bin/yeoul (deleted)")), Path::new("/bin/yeoul"));
        assert_eq!(program(Path::new("/bin/yeoul")), Path::new("/bin/yeoul"));
        assert_eq!(arguments(b"yeoul\0server\0\0"), ["yeoul", "server", ""]);
    }
}
