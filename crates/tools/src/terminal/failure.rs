//! The ways in which a command can fail.

use std::fmt::{self, Display};
use std::io;
use std::process::ExitCode;

use client::ClientError;

use super::json_log::{is_json, json_line};
use super::output::{Print, stderr};
use super::progress;

/// The exit code for invalid arguments.
pub const EXIT_USAGE: u8 = 2;
/// The exit code for all other failures. Commands that replace a Kafka tool also return it for invalid arguments.
pub const EXIT_FAILURE: u8 = 1;
/// The exit code for a selection without records.
const EXIT_NO_MATCH: u8 = 3;

/// The reason why a command failed.
#[derive(Debug, PartialEq, Eq)]
pub enum Failure {
    /// The arguments are invalid.
    Usage(String),
    /// The operation failed.
    Failed(String),
    /// The command has already printed the error.
    Reported,
    /// No record matches, and the command has said so.
    NoMatch,
    /// A signal stopped the command, and the command has cleaned up. Contains the exit code for that signal.
    Interrupted(u8),
    /// The reader closed the output, for example `head`. This is not an error.
    ClosedPipe,
}

impl Failure {
    /// Creates a failure of an operation.
    pub fn failed(reason: impl Display) -> Failure {
        Failure::Failed(reason.to_string())
    }

    /// Turns a failure into invalid arguments. Kafka's tools report some invalid values as failures.
    pub(crate) fn into_usage(self) -> Failure {
        match self {
            Failure::Failed(reason) => Failure::Usage(reason),
            other => other,
        }
    }

    /// Returns the message, or an empty string if there is none.
    pub fn into_reason(self) -> String {
        match self {
            Failure::Usage(reason) | Failure::Failed(reason) => reason,
            Failure::Reported | Failure::NoMatch | Failure::Interrupted(_) | Failure::ClosedPipe => String::new(),
        }
    }

    /// Prints the message to standard error and returns the exit code.
    pub fn report(self, imitates_kafka: bool) -> ExitCode {
        match self {
            Failure::Usage(reason) => {
                say_error(format_args!("{reason}\n\nSee --help for usage."));
                ExitCode::from(if imitates_kafka { EXIT_FAILURE } else { EXIT_USAGE })
            }
            Failure::Failed(reason) => {
                say_error(format_args!("{reason}"));
                ExitCode::from(EXIT_FAILURE)
            }
            Failure::Reported => ExitCode::from(EXIT_FAILURE),
            Failure::NoMatch => ExitCode::from(EXIT_NO_MATCH),
            Failure::Interrupted(code) => ExitCode::from(code),
            Failure::ClosedPipe => ExitCode::SUCCESS,
        }
    }
}

/// Prints a line to standard error. Unlike `eprintln!` it does not panic if standard error is closed.
pub fn say(line: fmt::Arguments<'_>) {
    print("INFO", [line]);
}

/// Like [`say`], for a text of several lines. Foreign text in it must have no line break.
pub fn say_text(text: impl Display) {
    print("INFO", text.to_string().split('\n'));
}

/// Prints an error to standard error, in the form that `--log-format` selects.
pub fn say_error(text: fmt::Arguments<'_>) {
    print("ERROR", text.to_string().split('\n'));
}

fn print(level: &str, lines: impl IntoIterator<Item = impl Display>) {
    progress::hide();
    let mut lines = Vec::from_iter(lines.into_iter().map(|line| line.to_string()));
    if is_json() {
        lines = vec![json_line(level, format_args!("{}", lines.join("\n"))).to_string()];
    }
    let _ = stderr().write_lines(lines);
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        Failure::failed(error)
    }
}

impl<R: Display> From<admin::Failure<R>> for Failure {
    fn from(failure: admin::Failure<R>) -> Failure {
        Failure::failed(failure)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::ClosedPipe,
            _ => Failure::failed(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_pipe_is_not_an_error() {
        assert_eq!(Failure::from(io::Error::from(io::ErrorKind::BrokenPipe)), Failure::ClosedPipe);
        assert!(matches!(Failure::from(io::Error::from(io::ErrorKind::StorageFull)), Failure::Failed(_)));
    }
}
