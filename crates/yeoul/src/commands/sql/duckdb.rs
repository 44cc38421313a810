//! Finds and runs DuckDB's command-line program.

use std::fs;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use sql::names::explain_missing;
use sql::program::{self, INSTALL, ONE_CORE, PLAIN_OUTPUT, is_executable, missing_table};
use sql::scratch::{self, Scratch, ScratchFile};
use sql::tokens::literal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::output::{records, stdout};

use super::memory::Budget;
use super::output::Format;

/// Without a terminal, a table has all its rows and columns, and no colors.
const PLAIN_TABLE: &str = ".maxrows -1\n.maxwidth 1000000\n.highlight off\n";

/// The stack of each thread under a [`Budget`]. It suffices for the deepest expression that DuckDB accepts.
const STACK_KIB: u32 = 2048;

/// The shell adds this to the number of the signal that ended a program.
const SIGNALLED: i32 = 128;

/// Returns the path of the program, which this command needs.
pub fn find(chosen: Option<&Path>, command: &str) -> Result<PathBuf, Failure> {
    match chosen {
        Some(path) if is_executable(path) => Ok(std::path::absolute(path)?),
        Some(path) => Err(Failure::Usage(format!("--duckdb {}: this is not an executable file", path.display()))),
        None => program::find().ok_or_else(|| {
            Failure::Failed(format!(
                "`{command}` needs the program `duckdb`, which is not in $PATH. Install it with:\n\n  {INSTALL}\n\n\
                 The PyPI package duckdb-cli also contains the program. To use a program in another directory, set --duckdb."
            ))
        }),
    }
}

/// DuckDB's program.
pub struct DuckDb<'a> {
    program: PathBuf,
    scratch: &'a Scratch,
    budget: Option<Budget>,
}

impl<'a> DuckDb<'a> {
    /// Creates a runner that keeps its temporary files in `scratch`. Without a budget, DuckDB chooses its limits.
    pub fn new(program: PathBuf, scratch: &'a Scratch, budget: Option<Budget>) -> DuckDb<'a> {
        DuckDb { program, scratch, budget }
    }

    /// Runs a query after the statements in `views`, and prints its result. Cancelling the call ends DuckDB.
    pub async fn query(&self, views: &str, query: &str, format: Format, topics: &[String]) -> Result<(), Failure> {
        let result = self.scratch.file()?;
        let errors = self.scratch.file()?;
        let to_file = format.write_to_file(query, &result.path);
        let (stdout, settings) = match &to_file {
            Some(_) => (Stdio::null(), ""),
            None if stdout().is_terminal() => (Stdio::inherit(), ""),
            // DuckDB ignores write errors on its standard output.
            None => (Stdio::piped(), PLAIN_TABLE),
        };
        let script = self.script(&[views, settings, to_file.as_deref().unwrap_or(query)])?;

        let mut command = self.command();
        // The user's ~/.duckdbrc could change the format of the result.
        command.args(["-batch", "-bail", "-init", "/dev/null", "-f", &script.path]);
        let mut child = command.stdout(stdout).stderr(errors.file.try_clone()?).spawn()?;
        let table = child.stdout.take();
        let process = Process { child };
        if let Some(table) = table {
            print(format, table).await?;
        }

        let status = process.wait().await?;
        report(status, &String::from_utf8_lossy(&fs::read(&errors.path)?), topics)?;
        if to_file.is_some() { print(format, result.file).await } else { Ok(()) }
    }

    /// Runs DuckDB's prompt after the statements in `views`. Ctrl-C belongs to DuckDB, which cancels its query.
    pub async fn prompt(&self, views: &str, format: Format) -> Result<(), Failure> {
        let script = self.script(&[views, format.prompt_commands()])?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let process =
            Process { child: self.command().args(["-cmd", &format!(".read {}", literal(&script.path))]).spawn()? };

        let stopped = |kind: SignalKind| Err(Failure::Interrupted((SIGNALLED + kind.as_raw_value()) as u8));
        tokio::select! {
            status = process.wait() => if status?.success() { Ok(()) } else { Err(Failure::Reported) },
            _ = terminate.recv() => stopped(SignalKind::terminate()),
            _ = hangup.recv() => stopped(SignalKind::hangup()),
        }
    }

    /// The program from PyPI is a Python script. That of DuckDB 1 kills DuckDB at Ctrl-C, unless it starts with SIGINT
    /// ignored. DuckDB installs its own handler in both cases.
    fn command(&self) -> Command {
        let mut command = Command::new("/bin/sh");
        command.envs([PLAIN_OUTPUT]);
        let mut limit = String::new();
        if let Some(budget) = self.budget {
            // DuckDB 2 has four threads for I/O even on one core, and their whole stacks count as data.
            limit = format!("ulimit -s {STACK_KIB} && ulimit -d {} &&", budget.duckdb_bytes / 1024);
            command.envs([ONE_CORE]);
        }
        command.arg("-c").arg(format!(r#"trap '' INT; {limit} exec "$0" "$@""#)).arg(&self.program);
        command
    }

    /// Writes a script. The names of fields come from the records, so they must not appear in the list of processes.
    fn script(&self, parts: &[&str]) -> io::Result<ScratchFile> {
        let mut script = self.scratch.file()?;
        // By default, DuckDB spills data to the working directory, where other users can read it.
        let spill = literal(&self.scratch.directory().join("duckdb").to_string_lossy());
        let limit = self.budget.map(|budget| format!(" SET memory_limit = '{}B';", budget.managed_bytes));
        // DuckDB prints its log among the results. Version 2 warns of ENDPOINT in ATTACH, which version 1 needs.
        let settings =
            format!("SET enable_logging = false; SET temp_directory = {spill};{}", limit.unwrap_or_default());
        writeln!(script.file, "{settings}\n{}", parts.concat()).map_err(scratch::explain)?;
        Ok(script)
    }
}

/// Prints on another thread, so that a signal can end the command while the reader of the output waits.
async fn print(format: Format, result: impl Read + Send + 'static) -> Result<(), Failure> {
    let printed = spawn_blocking(move || format.print(BufReader::new(result), &mut BufWriter::new(records())));
    Ok(printed.await.map_err(Failure::failed)??)
}

/// Reports the messages of DuckDB. For a missing table, it replaces DuckDB's suggestion with a topic.
fn report(status: ExitStatus, messages: &str, topics: &[String]) -> Result<(), Failure> {
    let lines = messages.lines().filter(|line| !line.contains("-- Loading resources from"));
    let messages = lines.collect::<Vec<_>>().join("\n");
    // DuckDB resets the color after the removed line.
    let messages = messages.trim_start_matches("\x1b[00m").trim();

    if status.success() {
        for line in messages.lines() {
            say(format_args!("{line}"));
        }
        return Ok(());
    }
    Err(Failure::Failed(match missing_table(messages) {
        Some(name) => explain_missing(name, topics),
        None if messages.is_empty() => format!("DuckDB failed without a message ({status})"),
        None => messages.to_owned(),
    }))
}

/// A running DuckDB. Dropping it ends the process.
struct Process {
    child: Child,
}

impl Process {
    async fn wait(mut self) -> io::Result<ExitStatus> {
        let mut changes = signal(SignalKind::child())?;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            changes.recv().await;
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            terminate_with_descendants(self.child.id().cast_signed());
            let _ = self.child.kill().and_then(|()| self.child.wait());
        }
    }
}

/// The program can be a script that runs DuckDB as its child.
fn terminate_with_descendants(id: i32) {
    let children = host::os::read_proc(&format!("{id}/task/{id}/children")).unwrap_or_default();
    let _ = host::terminate(id);
    for child in children.split_whitespace().filter_map(|child| child.parse().ok()) {
        terminate_with_descendants(child);
    }
}
