//! `yeoul lake`: starts the program `yeoul-lake`. It is separate so that the broker builds without Parquet and object
//! storage.

#[path = "../../../data/lake/src/flags.rs"]
mod flags;

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use yeoul_tools::HELP;
use yeoul_tools::terminal::failure::Failure;

use crate::command_line::normalized;

const PROGRAM: &str = "yeoul-lake";

/// Writes topics to Apache Iceberg tables, and serves them through a REST catalog.
#[derive(Debug, clap::Args)]
#[command(help_template = HELP, before_help = flags::EXAMPLES)]
pub struct LakeArgs {
    #[command(flatten)]
    flags: flags::Flags,
}

/// Replaces this process with `yeoul-lake` from the directory of this program, or else from the `PATH`.
/// Returns only after a failure.
pub fn run(args: &LakeArgs) -> Result<(), Failure> {
    let words = words_for_lake(&args.flags, normalized(std::env::args_os().collect()));
    let own = std::env::current_exe().unwrap_or_default();
    let beside = Some(own.with_file_name(PROGRAM)).filter(|path| path.is_absolute() && path.exists());

    let error = Command::new(beside.unwrap_or_else(|| PROGRAM.into())).args(words).exec();
    Err(Failure::Failed(match error.kind() {
        ErrorKind::NotFound => {
            format!("the program {PROGRAM} is not in the directory of yeoul or in the PATH. {}", remedy(&own))
        }
        _ => format!("cannot start {PROGRAM}: {error}"),
    }))
}

/// Returns the arguments for `yeoul-lake`. It knows no profiles, so it gets the chosen cluster as flags.
fn words_for_lake(flags: &flags::Flags, mut line: Vec<OsString>) -> Vec<OsString> {
    const CLUSTER_FLAGS: [&str; 3] = ["--bootstrap-server", "--command-config", "--profile"];
    if let Some(command) = line.iter().position(|word| word == "lake") {
        line.remove(command);
    }

    let mut words: Vec<OsString> = vec!["--bootstrap-server".into(), flags.bootstrap_server.clone().into()];
    if let Some(file) = &flags.command_config {
        words.extend([OsString::from("--command-config"), file.into()]);
    }

    let mut typed = line.into_iter().skip(1);
    while let Some(word) = typed.next() {
        let text = word.to_string_lossy().into_owned();
        if CLUSTER_FLAGS.contains(&text.as_str()) {
            typed.next();
        } else if !text.split_once('=').is_some_and(|(flag, _)| CLUSTER_FLAGS.contains(&flag)) {
            words.push(word);
        }
    }
    words
}

/// Names the command that puts `yeoul-lake` beside the program `own`.
fn remedy(own: &Path) -> String {
    // Cargo creates this lock in the output directory of each profile.
    let output = own.parent().filter(|directory| directory.join(".cargo-lock").exists());
    let profile = match output.and_then(Path::file_name).and_then(OsStr::to_str) {
        None => return "Run `packaging/install` in the source tree, or copy it from the release archive".to_owned(),
        Some("debug") => String::new(),
        Some("release") => " --release".to_owned(),
        Some(name) => format!(" --profile {name}"),
    };
    format!("Build it with `cargo build{profile}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_builds_the_lake_with_the_profile_of_the_running_program() {
        let target = tempfile::tempdir().unwrap();
        for (directory, flags) in [("debug", ""), ("release", " --release"), ("profiling", " --profile profiling")] {
            let own = target.path().join(directory).join("yeoul");
            assert!(remedy(&own).contains("`packaging/install`"));
            std::fs::create_dir(target.path().join(directory)).unwrap();
            std::fs::write(own.with_file_name(".cargo-lock"), "").unwrap();
            assert_eq!(remedy(&own), format!("Build it with `cargo build{flags}`"));
        }
    }
}
