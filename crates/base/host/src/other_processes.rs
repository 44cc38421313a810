//! The other processes of this machine, as `/proc` lists them.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, process};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{
    Pid, PidfdFlags, Signal, getppid, kill_process, pidfd_open, pidfd_send_signal, set_parent_process_death_signal,
};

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
    pub arguments: Vec<OsString>,
    /// The folder that it works in.
    pub directory: PathBuf,
}

/// All processes but this one. Those of other users are left out, unless this is a process of root.
pub fn other_processes() -> Vec<OtherProcess> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| u32::try_from(*id) != Ok(process::id())).filter_map(read).collect()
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
    fs::read_to_string(format!("/proc/{id}/status")).is_ok_and(|status| status.contains("\nState:\tT"))
}

/// Makes Linux kill this process when the thread that started it ends.
/// It uses SIGKILL, which also ends a paused process.
///
/// # Errors
/// If the process with the ID `parent` has already ended.
pub fn end_with_parent(parent: i32) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    if Pid::as_raw(getppid()) == parent { Ok(()) } else { Err(io::Error::other("the parent process has ended")) }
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
    let id = Pid::from_raw(id).ok_or(io::ErrorKind::InvalidInput)?;
    // Unlike an ID, the descriptor never refers to a newer process.
    let process = pidfd_open(id, PidfdFlags::empty())?;
    pidfd_send_signal(&process, Signal::TERM)?;
    let timeout = Timespec::try_from(timeout).map_err(|_| io::ErrorKind::InvalidInput)?;
    Ok(poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&timeout))? > 0)
}

impl OtherProcess {
    /// Returns the paths of the files that the process has open.
    pub fn open_files(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(Path::new("/proc").join(self.id.to_string()).join("fd"));
        entries.into_iter().flatten().flatten().filter_map(|entry| fs::read_link(entry.path()).ok()).collect()
    }
}

fn read(id: i32) -> Option<OtherProcess> {
    let folder = Path::new("/proc").join(id.to_string());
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
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    const WAITING: [&str; 3] = ["/bin/sh", "-c", "read line"];

    /// A process that waits for its input. It needs nothing from the `PATH`.
    fn waiting() -> Command {
        let mut command = Command::new(WAITING[0]);
        command.args(&WAITING[1..]).stdin(Stdio::piped());
        command
    }

    #[test]
    fn a_process_is_found_by_its_arguments_and_ends_when_it_is_asked_to() {
        let mut child = waiting().current_dir("/").spawn().unwrap();
        let id = i32::try_from(child.id()).unwrap();
        // The child is this program until it has become the other one.
        let found = std::iter::repeat_with(other_processes).find_map(|processes| {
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
