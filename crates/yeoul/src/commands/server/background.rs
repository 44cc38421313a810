//! `kafka-server-start -daemon`: a broker in the background, whose log is in a file.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use yeoul_tools::scripts::is_called_as_script;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::json_log::is_json;
use yeoul_tools::terminal::output::{Print, stderr, stdout};

use super::ERROR;

/// The name that Kafka's script gives the file.
const LOG: &str = "kafkaServer.out";
/// This variable tells the broker that its standard input is the writing end of a pipe.
const REPORTS_TO_STDIN: &str = "YEOUL_REPORTS_TO_STDIN";

/// Starts this program again without `--daemon`, and waits until the broker serves clients.
/// Fails if the broker ends before.
///
/// Kafka's script returns at once, even if the broker fails. This function waits for `kafka-server-start.sh -daemon`
/// too, so that scripts notice a failed start. It also returns when the node waits for other nodes, because the script
/// may start them next.
pub fn start() -> Result<(), Failure> {
    let line: Vec<OsString> = std::env::args_os().filter(|word| word != "-daemon" && word != "--daemon").collect();
    let (name, words) = line.split_first().ok_or_else(|| Failure::failed("the program has no name"))?;
    let path = log_folder(name).join(LOG);
    let (log, begin) = open(&path).map_err(|error| {
        Failure::failed(format_args!("cannot write the log {}: {error}. Set LOG_DIR to another folder", path.display()))
    })?;

    // No other process can open a pipe without a name, so only the broker can report.
    let (reports, reporter) = io::pipe()?;
    let mut broker = Command::new(std::env::current_exe()?)
        .arg0(name)
        .args(words)
        .env(REPORTS_TO_STDIN, "true")
        .stdin(reporter)
        .stdout(log.try_clone()?)
        .stderr(log)
        // The shell ends its own groups when the terminal is closed.
        .process_group(0)
        .spawn()?;

    let Some(Ok(remark)) = BufReader::new(reports).lines().next() else {
        return Err(failed_start(&path, begin, broker.wait()?));
    };
    let id = broker.id();
    Ok(writeln!(stdout(), "Yeoul runs in the background as process {id}.{remark} Its log is {}.", path.display())?)
}

/// Lets [`start`] return, if it has started this process. Returns false otherwise.
pub fn report() -> bool {
    send("\n")
}

/// Like [`report`], and [`start`] prints the addresses. Only the broker knows which port it has got for `--port 0`.
pub fn report_addresses(addresses: &[String]) {
    if !addresses.is_empty() {
        send(&format!(" Its address is {}.\n", addresses.join(" or ")));
    }
}

fn send(line: &str) -> bool {
    let is_awaited = std::env::var_os(REPORTS_TO_STDIN).is_some();
    if is_awaited {
        // The pipe has no reader after the first report.
        let _ = rustix::io::write(io::stdin(), line.as_bytes());
    }
    is_awaited
}

/// Prints the error with which the broker ended. It is at the end of the log.
fn failed_start(path: &Path, begin: u64, status: ExitStatus) -> Failure {
    let log = fs::read(path).unwrap_or_default();
    let log = String::from_utf8_lossy(log.get(usize::try_from(begin).unwrap_or(0)..).unwrap_or_default());
    match last_error(&log) {
        Some(error) if is_json() => {
            let _ = stderr().write_lines(error.lines());
            Failure::Reported
        }
        Some(error) => Failure::failed(error),
        None => Failure::failed(format_args!("the broker ended with {status}. Its log is {}", path.display())),
    }
}

/// Returns the error that the broker printed before it ended.
fn last_error(log: &str) -> Option<&str> {
    if is_json() {
        return log.lines().last();
    }
    let start = if log.starts_with(ERROR) { Some(0) } else { log.rfind(&format!("\n{ERROR}")) };
    start.map(|start| log[start..].trim())
}

/// Opens the log for appending, and returns its current length too.
fn open(path: &Path) -> io::Result<(File, u64)> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let file = File::options().create(true).append(true).open(path)?;
    let length = file.metadata()?.len();
    Ok((file, length))
}

/// `LOG_DIR`. Without it, `logs` beside the folder of Kafka's scripts, or in the current folder.
fn log_folder(name: &OsString) -> PathBuf {
    let set = std::env::var_os("LOG_DIR").filter(|folder| !folder.is_empty()).map(PathBuf::from);
    let of_scripts = || {
        if !is_called_as_script() {
            return None;
        }
        let scripts = folder_of(Path::new(name))?;
        Some(scripts.join("..").join("logs"))
    };
    set.or_else(of_scripts).unwrap_or_else(|| PathBuf::from("logs"))
}

/// The folder of a program, which the shell may have found by `PATH`.
fn folder_of(program: &Path) -> Option<PathBuf> {
    let folder = program.parent().filter(|folder| !folder.as_os_str().is_empty());
    let on_path = || std::env::split_paths(&std::env::var_os("PATH")?).find(|folder| folder.join(program).exists());
    folder.map(Path::to_owned).or_else(on_path)
}
