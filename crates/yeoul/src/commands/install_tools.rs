//! `yeoul install-tools`: creates links to this program with the names of Kafka's scripts.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use clap::Args;
use yeoul_tools::HELP;
use yeoul_tools::scripts;
use yeoul_tools::terminal::failure::Failure;
use yeoul_tools::terminal::output::stdout;

const EXAMPLES: &str = "\
  yeoul install-tools /usr/local/bin
  kafka-topics.sh --bootstrap-server 127.0.0.1:9092 --list";

/// Creates links with and without `.sh`. Started through such a link, the program runs that tool.
#[derive(Args, Debug)]
#[command(help_template = HELP, before_help = EXAMPLES)]
pub struct InstallToolsArgs {
    /// Directory for the links; created if it does not exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// Creates the links. Replaces links to Yeoul. If there is another file or link under one of the names, it creates
/// none.
pub fn run(args: &InstallToolsArgs) -> Result<(), Failure> {
    let program = std::env::current_exe()?;
    fs::create_dir_all(&args.directory).map_err(|error| at(&args.directory, &error))?;
    let links: Vec<PathBuf> = scripts::names()
        .flat_map(|name| [args.directory.join(&name), args.directory.join(format!("{name}.sh"))])
        .collect();

    check(&program, &links)?;
    for link in links.iter() {
        replace(&program, link).map_err(|error| at(link, &error))?;
    }

    let count = links.len();
    let directory = args.directory.display();
    Ok(writeln!(stdout(), "Created {count} links to {} in {directory}.", program.display())?)
}

/// Refuses to replace other files, such as the scripts of Apache Kafka or links to them.
fn check(program: &Path, links: &[PathBuf]) -> Result<(), Failure> {
    let is_other = |link: &&PathBuf| fs::symlink_metadata(link).is_ok() && !is_link_to(program, link);
    let files: Vec<String> = links.iter().filter(is_other).map(|file| file.display().to_string()).collect();
    if files.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format_args!(
        "no links were created, because these files exist: {}. Remove them or choose another directory",
        files.join(", ")
    )))
}

/// Whether a file is a link to this program, or to a program of the same name, which may have been moved.
fn is_link_to(program: &Path, link: &Path) -> bool {
    fs::read_link(link).is_ok_and(|target| target.file_name() == program.file_name())
}

fn replace(program: &Path, link: &Path) -> io::Result<()> {
    match fs::remove_file(link) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => symlink(program, link),
    }
}

fn at(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format_args!("{}: {error}", path.display()))
}
