//! The `yeoul` program: the server and its own commands.
//! The crate `yeoul_tools` has the commands that replace Kafka's tools.

#[cfg(test)]
mod command_conventions;
mod command_line;
mod commands;
mod help;
mod logging;
mod plain_words;
mod private_files;
mod profiles;
mod stop_signals;
mod target_cluster;
mod temporary_directory;
mod tips;
mod version;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{ArgAction, Parser};
use yeoul_tools::java::{deprecated_flags, kafka_syntax};
use yeoul_tools::terminal::failure::{self, EXIT_FAILURE, EXIT_USAGE, Failure};
use yeoul_tools::terminal::json_log::is_json;
use yeoul_tools::terminal::output::stdout;
use yeoul_tools::{HELP, KAFKA_RELEASE, connection, scripts};

use commands::Command;
use logging::LogArgs;
use target_cluster::{Defaults, Target, TypedCommand};

/// A Kafka-compatible broker and its command-line tools.
#[derive(Debug, Parser)]
#[command(
    name = "yeoul",
    version = version::VERSION,
    propagate_version = true,
    help_template = HELP,
    before_help = EXAMPLES,
    disable_help_flag = true,
    disable_help_subcommand = true,
    arg_required_else_help = true
)]
struct Cli {
    /// Print help
    // Both `-h` and `--help` print the short help, which has one or two lines for each flag.
    #[arg(long, short, global = true, display_order = 999, action = ArgAction::HelpShort)]
    help: Option<bool>,
    #[command(flatten)]
    log: LogArgs,
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
  yeoul demo
  yeoul server
  yeoul topics create flights --partitions 6
  echo 'UA 1545' | yeoul produce flights
  yeoul consume flights --from-beginning";

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    // The program starts itself under these two names, for its child processes.
    if arguments.first().is_some_and(|name| name == sql::confinement::LAUNCHER) {
        return sql::confinement::launch(&arguments[1..]);
    }
    if arguments.first().is_some_and(|name| name == sandbox::SCHEMA_CHILD) {
        return sandbox::run_schema_child(&arguments[1..]);
    }

    if let Some(reason) = command_line::named_script(&arguments).and_then(scripts::unsupported) {
        return Failure::Failed(reason).report(true);
    }

    let line = command_line::normalized(arguments.clone());
    let imitates_kafka = command_line::imitates_kafka(&arguments, &line);
    let mut program = help::with_pages(command_line::program(), command_line::asks_for_all_commands(&arguments));
    let reminder = match choose_cluster(&mut program, &line) {
        Ok(reminder) => reminder,
        Err(failure) => return failure.report(imitates_kafka),
    };

    let cli = match kafka_syntax::parse::<Cli>(program, &line) {
        Ok(cli) => cli,
        Err(mut error) => {
            if line.iter().any(|word| word == "server") {
                tips::add_for_server(&mut error);
            } else if !scripts::is_called_as_script() {
                match line.get(1).and_then(|word| word.to_str()) {
                    Some("backup") => tips::add_for_backup(&mut error),
                    Some("cluster") => tips::add_for_cluster(&mut error),
                    Some("console-producer") => tips::add_for_produce(&mut error),
                    // The general tips name commands for a single broker.
                    Some("local-cluster") => {}
                    _ => tips::add(&mut error),
                }
            }
            return report_unparsed(&error, imitates_kafka);
        }
    };

    if let Err(reason) = command_line::check_verb(&line) {
        return Failure::Usage(reason).report(false);
    }

    if cli.command.is_server() {
        commands::limit_arenas();
    }

    let loggers = match logging::start(&cli.log, cli.command.server_log()) {
        Ok(loggers) => loggers,
        Err(error) => {
            failure::say_error(format_args!("{error}"));
            return ExitCode::from(EXIT_USAGE);
        }
    };

    match warn_of_deprecated_flags(&line).and_then(|()| cli.command.run(loggers)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if let (Failure::Failed(_), Some(target)) = (&failure, reminder) {
                failure::say(format_args!("{target}"));
            }
            failure.report(imitates_kafka)
        }
    }
}

/// Gives `program` the cluster for this line, and names it before a destructive command.
/// Returns it if a failure should name it, because the user may have forgotten the profile.
fn choose_cluster(program: &mut clap::Command, line: &[OsString]) -> Result<Option<Target>, Failure> {
    let defaults = Defaults::of_user();
    if defaults.are_set() {
        connection::note_other_default();
    }
    if scripts::is_called_as_script() {
        return Ok(None);
    }
    if let Some(folder) = profiles::Profiles::of_user().0 {
        yeoul_tools::profile_settings::note_folder(&folder);
    }

    // The caller parses an invalid line again, and reports it.
    let Ok(matches) = kafka_syntax::matches(program.clone(), line) else { return Ok(None) };
    let Some(typed) = TypedCommand::of(program, &matches) else { return Ok(None) };
    let target = defaults.choose(&typed)?;
    *program = target.apply(std::mem::take(program));

    if typed.is_destructive() && target.is_implicit() {
        failure::say(format_args!("{target}"));
        return Ok(None);
    }
    Ok(if target.is_remembered() { Some(target) } else { None })
}

/// Prints Kafka's warnings about deprecated flags.
fn warn_of_deprecated_flags(line: &[OsString]) -> Result<(), Failure> {
    let warnings = deprecated_flags::warnings(line).map_err(Failure::Usage)?;
    // Scripts parse the standard output of `--output json`, so the warnings are printed on standard error.
    let prints_json = line.iter().any(|word| word == "json" || word == "--output=json");
    for warning in &warnings {
        if prints_json {
            failure::say(format_args!("{warning}"));
        } else {
            writeln!(stdout(), "{warning}")?;
        }
    }
    Ok(())
}

/// Prints the error of an invalid command line, or the help or version that the user requested.
fn report_unparsed(error: &clap::Error, imitates_kafka: bool) -> ExitCode {
    let printed = match error.kind() {
        // Scripts parse the version, so it must equal the version that Kafka's tools print.
        ErrorKind::DisplayVersion if imitates_kafka => writeln!(stdout(), "{}", KAFKA_RELEASE),
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => error.print(),
        _ if is_json() => {
            failure::say_error(format_args!("{error}"));
            Ok(())
        }
        _ => error.print(),
    };

    match (error.kind(), printed) {
        (ErrorKind::DisplayHelp | ErrorKind::DisplayVersion, Ok(())) => ExitCode::SUCCESS,
        (ErrorKind::DisplayHelp | ErrorKind::DisplayVersion, Err(error)) => Failure::from(error).report(imitates_kafka),
        _ => ExitCode::from(usage_code(imitates_kafka)),
    }
}

/// Returns the exit code for a command line that cannot be parsed.
fn usage_code(imitates_kafka: bool) -> u8 {
    if imitates_kafka { EXIT_FAILURE } else { EXIT_USAGE }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn code(line: &str) -> u8 {
        let typed: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        usage_code(command_line::imitates_kafka(&typed, &command_line::normalized(typed.clone())))
    }

    #[test]
    fn the_command_line_is_consistent() {
        command_line::program().debug_assert();
    }

    #[test]
    fn invalid_arguments_exit_with_1_for_kafka_tools_and_with_2_for_other_commands() {
        assert_eq!(code("yeoul topics --nonsense"), 1);
        assert_eq!(code("yeoul --log-level debug console-consumer"), 1);
        assert_eq!(code("kafka-console-consumer.sh consume"), 1);
        assert_eq!(code("yeoul server --nonsense"), 2);
        assert_eq!(code("yeoul"), 2);
    }

    #[test]
    fn every_kafka_tool_is_a_command() {
        let known = Cli::command();
        for name in yeoul_tools::KAFKA_TOOLS {
            assert!(known.find_subcommand(name).is_some(), "{name}");
        }
    }
}
