//! Finds DuckDB's command-line program.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The command that installs the program.
pub const INSTALL: &str = "curl https://install.duckdb.org | sh";

/// The environment variable against the agent mode of DuckDB 2, which variables such as `AGENT` turn on. That mode
/// shortens results and prints errors as JSON. Without this variable, errors also end with a hint about the mode.
pub const PLAIN_OUTPUT: (&str, &str) = ("DUCKDB_AGENT_MODE", "0");
/// The environment variable that keeps DuckDB from starting threads for each core before it reads its settings.
/// Their stacks would fill a limit on its memory.
pub const ONE_CORE: (&str, &str) = ("SLURM_CPUS_ON_NODE", "1");

/// Where DuckDB's installer puts the program, below the home directory.
const INSTALLED: &str = ".duckdb/cli/latest";

/// Returns the program in `$PATH`, or else in the directory of DuckDB's installer.
pub fn find() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).chain(std::env::home_dir().map(|home| home.join(INSTALLED)));
    directories.map(|directory| directory.join("duckdb")).find(|path| is_executable(path))
}

/// Returns whether a path is an executable file.
pub fn is_executable(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
}

/// Returns the name of the missing table in an error message of DuckDB.
pub fn missing_table(messages: &str) -> Option<&str> {
    let (_, rest) = messages.split_once("Catalog Error: Table with name ")?;
    Some(rest.split_once(" does not exist")?.0.trim_matches('"'))
}
