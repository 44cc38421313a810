//! `yeoul lake`: starts the program `yeoul-lake`. It is separate so that the broker builds without Parquet and object storage.

#[path = "../../../lake/src/flags.rs"]
mod flags;

use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::failure::Failure;

const PROGRAM: &str = "yeoul-lake";

/// Writes topics to Apache Iceberg tables, and serves them through a REST catalog.
#[derive(Debug, clap::Args)]
#[command(help_template = super::HELP, before_help = flags::EXAMPLES)]
pub struct LakeArgs {
    #[command(flatten)]
    _flags: flags::Flags,
}

/// Replaces this process with `yeoul-lake` from the directory of this program, or else from the `PATH`. Returns only after a failure.
pub fn run() -> Result<(), Failure> {
    let mut words: Vec<_> = std::env::args_os().skip(1).collect();
    if let Some(command) = words.iter().position(|word| word == "lake") {
        words.remove(command);
    }
    let beside = std::env::current_exe().ok().map(|path| path.with_file_name(PROGRAM)).filter(|path| path.exists());
    let error = Command::new(beside.unwrap_or_else(|| PROGRAM.into())).args(words).exec();
    Err(Failure::Failed(match error.kind() {
        ErrorKind::NotFound => format!(
            "the program {PROGRAM} is not in the directory of yeoul or in the PATH. Copy it from the release archive, or \
             build it with `cargo build --release -p {PROGRAM}`"
        ),
        _ => format!("cannot start {PROGRAM}: {error}"),
    }))
}
