//! The open DuckDB. Statements and results pass through pipes, and records through a temporary file.

use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use host::{OsRandom, Random};
use sql::program::{INSTALL, PLAIN_OUTPUT};
use sql::sandbox::Group;
use sql::scratch::{self, Scratch, ScratchFile};
use sql::tokens::literal;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::pipe::{Receiver, Sender};

use super::stop::{Result, Stop};

const SCRATCH_PREFIX: &str = "yeoul-views-";

/// A line for each row with a JSON array, or the message of DuckDB's error.
pub type Answer = std::result::Result<String, String>;

/// DuckDB ends when this is dropped. After a `kill -9` of the runner, it ends at the end of its input.
pub struct Engine {
    _process: Group,
    statements: Sender,
    /// The standard output and the standard error, in their order.
    answers: BufReader<Receiver>,
    /// The line after each answer. It is random, because errors quote the values of records.
    end: String,
    lines: ScratchFile,
    _scratch: Scratch,
}

impl Engine {
    pub async fn start(program: &Path) -> Result<Engine> {
        scratch::remove_abandoned(SCRATCH_PREFIX, Duration::MAX);
        let scratch = Scratch::create(SCRATCH_PREFIX).map_err(Stop::failed)?;
        let lines = scratch.file()?;
        let (input, statements) = io::pipe()?;
        let (answers, output) = io::pipe()?;
        let child = Command::new(program)
            .args(["-batch", "-init", "/dev/null", "-list", "-noheader"])
            .envs([PLAIN_OUTPUT])
            .stdin(input)
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0)
            .spawn()
            .map_err(|error| Stop::failed(format!("cannot start {}: {error}", program.display())))?;

        // More threads only add latency and memory to a small step. The cache would keep an earlier step's records.
        // A warning in the log would look like an error. DuckDB 1, whose trees differ, fails at `async_threads`.
        let settings = format!(
            "SET threads = 1; SET async_threads = 0; SET TimeZone = 'UTC'; SET enable_external_file_cache = false;
            SET autoinstall_known_extensions = false; SET autoload_known_extensions = false; SET enable_logging = false;
            SET temp_directory = {}; SET allowed_paths = [{}]; SET enable_external_access = false;
            SET lock_configuration = true;",
            literal(&scratch.directory().join("duckdb").to_string_lossy()),
            literal(&lines.path),
        );
        let mut engine = Engine {
            _process: Group(child),
            statements: Sender::from_owned_fd(statements.into())?,
            answers: BufReader::with_capacity(1 << 16, Receiver::from_owned_fd(answers.into())?),
            end: format!("end-{:016x}\n", OsRandom.next_u64()),
            lines,
            _scratch: scratch,
        };

        // This skips what the program prints at its start.
        let _ = engine.query("").await?;
        let cause = format!("views need DuckDB 2.0 or later. Install it with `{INSTALL}`, and check --duckdb");
        engine.query(&settings).await?.map_err(|details| Stop::Failed { cause, details })?;
        Ok(engine)
    }

    /// Returns the only file that DuckDB can read.
    pub fn path(&self) -> &str {
        &self.lines.path
    }

    /// Replaces the content of that file.
    pub fn store(&self, lines: &[u8]) -> io::Result<()> {
        let file = &self.lines.file;
        file.write_all_at(lines, 0).and_then(|()| file.set_len(lines.len() as u64)).map_err(scratch::explain)
    }

    /// Runs statements of the runner itself.
    pub async fn execute(&mut self, statements: &str) -> Result<()> {
        let failed = |details| Stop::Failed { cause: "DuckDB cannot load the records".to_owned(), details };
        self.query(statements).await?.map(drop).map_err(failed)
    }

    /// Runs statements, of which only the last can have rows. Fails if DuckDB has ended.
    pub async fn query(&mut self, statements: &str) -> Result<Answer> {
        let ended = || Stop::Temporary("DuckDB has ended".to_owned());
        // The shell runs nothing before the last line of a statement, so no answer can block this write.
        let script = format!("{statements}\n.print {}", self.end);
        self.statements.write_all(script.as_bytes()).await.map_err(|_| ended())?;

        let mut text = Vec::new();
        let mut error_start = None;
        loop {
            let start = text.len();
            if self.answers.read_until(b'\n', &mut text).await? == 0 {
                return Err(ended());
            }
            if text[start..] == *self.end.as_bytes() {
                text.truncate(start);
                break;
            }
            if text[start] != b'[' {
                error_start.get_or_insert(start);
            }
        }

        Ok(match error_start {
            Some(start) => Err(String::from_utf8_lossy(&text[start..]).trim().to_owned()),
            None => String::from_utf8(text).map_err(|error| error.to_string()),
        })
    }
}
