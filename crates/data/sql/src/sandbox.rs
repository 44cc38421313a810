//! Runs an untrusted query in a DuckDB that can read only the files of its topics, and write only its result.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

use data_encoding::HEXLOWER;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::confinement;
use crate::tokens::literal;
use crate::workbook;

/// The limit for the memory that DuckDB manages. The process can use twice as much.
pub const MEMORY_BYTES_MAX: u64 = 512 << 20;
/// The limit for each file that DuckDB writes.
pub const RESULT_BYTES_MAX: u64 = 16 << 20;
/// The limit for the rows of a [`Preview`].
pub const ROWS_MAX: usize = 1000;
/// A [`Preview`] shortens longer values.
const CELL_CHARACTERS_MAX: usize = 1000;
/// The limit for the rows of a [`Preview`] as JSON, and the same limit for its columns.
const PREVIEW_BYTES_MAX: u64 = 1 << 20;
const MESSAGE_BYTES_MAX: u64 = 2000;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The permitted table functions. Others, such as `enable_logging` and `enable_profiling`, change settings even if
/// those are locked.
const TABLE_FUNCTIONS: &str = "'generate_series', 'json_each', 'json_tree', 'range', 'unnest'";
/// The scalar functions that parse or bind SQL in a string, where the check of the table functions cannot see it.
const SQL_FUNCTIONS: &str = "'json_deserialize_sql', 'json_serialize_plan', 'json_serialize_sql'";

// The files in the directory of a job.
pub(crate) const SCRIPT: &str = "script";
const MESSAGES: &str = "messages";
pub(crate) const COLUMNS: &str = "columns";
pub(crate) const RESULT: &str = "result";

/// A query with its tables.
pub struct Job<'a> {
    /// DuckDB's program.
    pub program: &'a Path,
    /// A private directory for the files of this job.
    pub directory: &'a Path,
    /// The statements that create the views.
    pub views: &'a str,
    /// The files that the views read.
    pub inputs: &'a [String],
    /// The untrusted text.
    pub query: &'a str,
    /// DuckDB is killed when this function returns true.
    pub must_stop: &'a dyn Fn() -> bool,
}

/// The format of a complete result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Export {
    /// A header and the rows.
    Csv,
    /// Parquet with zstd compression.
    Parquet,
    /// The input of [`workbook::of_result`].
    Cells,
}

/// The first rows of a result.
#[derive(Debug)]
pub struct Preview {
    /// The name and the SQL type of each column.
    pub columns: Vec<(String, String)>,
    /// The values as text. `None` is NULL.
    pub rows: Vec<Vec<Option<String>>>,
    /// Whether the result has more rows.
    pub is_truncated: bool,
}

/// The reason why a query has no result.
#[derive(Debug)]
pub enum Failure {
    /// DuckDB's message. It can contain values of records.
    Rejected(String),
    /// The result exceeds [`RESULT_BYTES_MAX`].
    TooLarge,
    /// [`Job::must_stop`] returned true.
    Stopped,
    /// DuckDB did not start, or ended without a message.
    Io(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Io(error)
    }
}

#[derive(Deserialize)]
struct Line<T> {
    cells: T,
}

impl Job<'_> {
    /// Runs the query, and returns its first rows. Blocks until DuckDB has ended.
    pub fn preview(&self) -> Result<Preview, Failure> {
        let columns = "SELECT [column_name, column_type] AS cells FROM (DESCRIBE FROM query(getvariable('query')))";
        let rows = format!(
            "SELECT [UNPACK(shortened(COLUMNS(*)::VARCHAR))] AS cells FROM query(getvariable('query')) LIMIT {}",
            ROWS_MAX + 1
        );
        match self.run(&(self.copy(columns, COLUMNS, "json") + &self.copy(&rows, RESULT, "json"))) {
            // The first rows of a result that exceeds the limit are in the file.
            Ok(()) | Err(Failure::TooLarge) => {}
            Err(failure) => return Err(failure),
        }
        let (columns, has_more_columns) = self.lines(COLUMNS, usize::MAX)?;
        let (rows, is_truncated) = self.lines(RESULT, ROWS_MAX)?;
        if has_more_columns { Err(Failure::TooLarge) } else { Ok(Preview { columns, rows, is_truncated }) }
    }

    /// Runs the query, and returns its whole result. Blocks until DuckDB has ended.
    pub fn export(&self, format: Export) -> Result<Vec<u8>, Failure> {
        let (select, format) = match format {
            Export::Csv => ("", "csv, HEADER"),
            Export::Parquet => ("", "parquet, COMPRESSION zstd"),
            Export::Cells => (workbook::SELECT, workbook::FORMAT),
        };
        self.run(&self.copy(&format!("{select}FROM query(getvariable('query'))"), RESULT, format))?;
        Ok(fs::read(self.directory.join(RESULT))?)
    }

    fn path(&self, name: &str) -> String {
        literal(&self.directory.join(name).to_string_lossy())
    }

    fn copy(&self, rows: &str, file: &str, format: &str) -> String {
        format!("COPY ({rows}) TO {} (FORMAT {format}, USE_TMP_FILE false);\n", self.path(file))
    }

    /// Returns the statements that lock DuckDB, and that fail if the query calls a forbidden function.
    ///
    /// The query is in hexadecimal digits, so DuckDB's shell never sees its text. The function `query` accepts only a
    /// single SELECT. `.safe_mode` disables the shell's commands and locks the settings. The check of `probe` fails if
    /// a version changes the syntax tree.
    fn preamble(&self) -> String {
        let paths = self.inputs.iter().map(|path| literal(path)).chain([COLUMNS, RESULT].map(|name| self.path(name)));
        let paths = paths.collect::<Vec<_>>().join(", ");
        let query = HEXLOWER.encode(self.query.as_bytes());
        format!(
            "SET autoinstall_known_extensions = false; SET autoload_known_extensions = false;
            SET threads = 1; SET memory_limit = '{MEMORY_BYTES_MAX}B'; SET temp_directory = ''; SET TimeZone = 'UTC';
            SET allowed_paths = [{paths}]; SET enable_external_access = false;\n.safe_mode
            SET VARIABLE query = decode(from_hex('{query}'));
            CREATE MACRO shortened(text) AS
                if(length(text) > {CELL_CHARACTERS_MAX}, left(text, {CELL_CHARACTERS_MAX}) || '…', text);
            CREATE MACRO table_functions(text) AS TABLE
                SELECT coalesce(value->>'function_name', '') AS name FROM json_tree(json_serialize_sql(text::VARCHAR)) WHERE key = 'function';
            CREATE MACRO functions(text) AS TABLE
                SELECT lower(value->>'$') AS name FROM json_tree(json_serialize_sql(text::VARCHAR)) WHERE key = 'function_name';
            SELECT error('This version of DuckDB is not supported')
                WHERE 'probe' NOT IN (FROM table_functions('FROM probe()')) OR 'probe' NOT IN (FROM functions('SELECT Probe()'));
            SELECT error(if((tree->>'error_message') LIKE 'Only SELECT%',
                    'A query must be a single SELECT, DESCRIBE, SUMMARIZE or SHOW TABLES. PIVOT needs a list of values with IN',
                    concat(tree->>'error_message', ' (character ' || (try_cast(tree->>'position' AS INTEGER) + 1) || ')')))
                FROM (SELECT json_serialize_sql(getvariable('query')::VARCHAR) AS tree) WHERE (tree->>'error') IS DISTINCT FROM 'false';
            SELECT error('The function ' || name || ' is not permitted here. Use the command yeoul sql')
                FROM functions(getvariable('query')::VARCHAR) WHERE name IN ({SQL_FUNCTIONS});
            SELECT error('The table function ' || name || ' is not permitted here. Use the command yeoul sql')
                FROM table_functions(getvariable('query')::VARCHAR) WHERE name NOT IN ({TABLE_FUNCTIONS});\n"
        )
    }

    fn run(&self, statements: &str) -> Result<(), Failure> {
        fs::write(self.directory.join(SCRIPT), [&self.preamble(), self.views, statements].concat())?;
        let status = Group(self.spawn()?).wait(self.must_stop)?;
        if status.success() {
            return Ok(());
        }
        if fs::metadata(self.directory.join(RESULT)).is_ok_and(|file| file.len() >= RESULT_BYTES_MAX) {
            return Err(Failure::TooLarge);
        }

        let mut messages = Vec::new();
        File::open(self.directory.join(MESSAGES))?.take(MESSAGE_BYTES_MAX).read_to_end(&mut messages)?;
        Err(match first_error(&String::from_utf8_lossy(&messages)) {
            Some(reason) if status.code() == Some(confinement::REFUSED.into()) => io::Error::other(reason).into(),
            Some(message) if message.starts_with("Permission Error") => {
                Failure::Rejected(format!("{message}. For files, use the command yeoul sql"))
            }
            Some(message) => Failure::Rejected(message.to_owned()),
            None => io::Error::other(format!("DuckDB failed without a message ({status})")).into(),
        })
    }

    fn spawn(&self) -> io::Result<Child> {
        // A confined DuckDB cannot create files.
        let create = |name| File::create(self.directory.join(name));
        create(COLUMNS).and(create(RESULT))?;
        let mut command = confinement::command(self.program, self.directory)?;
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(create(MESSAGES)?).spawn()
    }

    /// Returns the first lines of a file of JSON, and whether it has more lines.
    fn lines<T: DeserializeOwned>(&self, name: &str, count_max: usize) -> io::Result<(Vec<T>, bool)> {
        let file = File::open(self.directory.join(name))?;
        let mut unread = file.metadata()?.len();
        let mut lines = Vec::new();
        let mut line = Vec::new();
        let mut file = BufReader::new(file.take(PREVIEW_BYTES_MAX));
        while lines.len() < count_max && file.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            lines.push(serde_json::from_slice::<Line<T>>(&line)?.cells);
            unread = unread.saturating_sub(line.len() as u64);
            line.clear();
        }
        Ok((lines, unread > 0))
    }
}

/// Returns the first paragraph of DuckDB's messages. The others quote the script, or suggest settings that are locked.
fn first_error(messages: &str) -> Option<&str> {
    let start = messages.split_once("-- Loading resources from /dev/null").map_or(messages, |(_, rest)| rest).trim();
    let paragraph = start.split("\n\n").next()?.trim_start_matches("Invalid Input Error: ");
    Some(paragraph).filter(|paragraph| !paragraph.is_empty())
}

/// The leader of a process group. Dropping it kills the whole group, because an unconfined program can have children.
pub struct Group(pub Child);

impl Group {
    fn wait(mut self, must_stop: &dyn Fn() -> bool) -> Result<ExitStatus, Failure> {
        while !must_stop() {
            match self.0.try_wait()? {
                Some(status) => return Ok(status),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
        Err(Failure::Stopped)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // After the leader has ended, its id can belong to another process.
        if let Ok(None) = self.0.try_wait() {
            let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
            let _ = self.0.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::first_error;

    #[test]
    fn an_error_omits_the_quoted_script() {
        assert_eq!(
            first_error("Binder Error: a\nDid you mean b?\n\nLINE 1: c"),
            Some("Binder Error: a\nDid you mean b?")
        );
        assert_eq!(first_error("Invalid Input Error: a\n"), Some("a"));
    }
}
