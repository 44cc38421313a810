//! The command line before clap parses it: names of Kafka's scripts, short forms of commands, and the default address
//! of the broker.

use std::ffi::{OsStr, OsString};

use clap::{Command, CommandFactory};
use yeoul_tools::connection::DEFAULT_BROKER;
use yeoul_tools::java::deprecated_flags;
use yeoul_tools::scripts::{command_called, is_script, script};

use crate::{Cli, plain_words};

/// Short forms of commands.
const SHORT_FORMS: [(&str, &str); 2] = [("produce", "console-producer"), ("consume", "console-consumer")];

/// The first command also accepts `bootstrap.servers` in its settings, and so applies the default address itself.
/// The second command works without a cluster.
const WITHOUT_DEFAULT_BROKER: [&str; 2] = ["producer-perf-test", "plan"];

/// Flags of the program that take a value and may precede the command.
const LOG_FLAGS: [&str; 2] = ["--log-level", "--log-format"];

/// The script of Kafka's that the command line names: as the program, or as in `yeoul kafka-topics.sh`.
pub fn named_script(arguments: &[OsString]) -> Option<&str> {
    let word = || arguments.get(1)?.to_str().filter(|word| is_script(word));
    script(arguments).or_else(word)
}

/// The command line with the command's full name in its place.
pub fn normalized(arguments: Vec<OsString>) -> Vec<OsString> {
    match script(&arguments).and_then(command_called) {
        Some(command) => {
            let name = ["yeoul", command].map(OsString::from);
            with_two_hyphens(name.into_iter().chain(arguments.into_iter().skip(1)).collect())
        }
        None => {
            let line = with_plain_query(with_two_hyphens(with_full_name(with_flags(arguments))));
            let program = Cli::command();
            with_default_broker(&program, with_plain_words(&program, line))
        }
    }
}

/// `yeoul help topics` as `yeoul topics --help`, and `yeoul version` as `yeoul --version`.
fn with_flags(mut line: Vec<OsString>) -> Vec<OsString> {
    if line.get(1).is_some_and(|word| word == "help") {
        line.remove(1);
        line.push("--help".into());
    }
    if line.len() == 2 && line[1] == "version" {
        line[1] = "--version".into();
    }
    line
}

/// Kafka's `-daemon` as clap reads it.
fn with_two_hyphens(mut line: Vec<OsString>) -> Vec<OsString> {
    if let Some(at) = command_at(&line).filter(|at| line[*at] == "server") {
        for word in line[at..].iter_mut().filter(|word| *word == "-daemon") {
            *word = "--daemon".into();
        }
    }
    line
}

/// Adds a space before a query that starts with a comment, because clap would read it as a flag.
fn with_plain_query(mut line: Vec<OsString>) -> Vec<OsString> {
    if let Some(at) = command_at(&line).filter(|at| line[*at] == "sql") {
        for word in &mut line[at..] {
            if let Some(query) = word.to_str().filter(|word| word.starts_with("--") && word.contains('\n')) {
                *word = format!(" {query}").into();
            }
        }
    }
    line
}

/// Replaces the short form of a command, or the name of Kafka's script, by the command's name.
fn with_full_name(mut line: Vec<OsString>) -> Vec<OsString> {
    let Some(at) = command_at(&line) else { return line };
    let short_form = SHORT_FORMS.iter().find(|(short, _)| line[at] == *short).map(|(_, name)| *name);
    if let Some(name) = short_form.or_else(|| command_called(line[at].to_str()?)) {
        line[at] = name.into();
    }
    line
}

/// Replaces plain words by flags, as in `yeoul produce greetings`.
fn with_plain_words(program: &Command, mut line: Vec<OsString>) -> Vec<OsString> {
    if let Some(at) = command_at(&line)
        && let Some(tool) = program.find_subcommand(&line[at])
        && let Some(flags) = plain_words::as_flags(program, tool, &line[at + 1..])
    {
        line.splice(at + 1.., flags);
    }
    line
}

/// Adds the default address where a command connects to a cluster and the line has no address.
fn with_default_broker(program: &Command, mut line: Vec<OsString>) -> Vec<OsString> {
    if let Some(at) = command_at(&line)
        && !WITHOUT_DEFAULT_BROKER.iter().any(|name| line[at] == *name)
        && !line[at..].iter().any(|word| names_broker(word))
        && deprecated_flags::with_flags(&line[at..]).is_none()
        && connects(program, &line[at], line.len() == at + 1)
    {
        line.splice(at + 1..at + 1, ["--bootstrap-server", DEFAULT_BROKER].map(OsString::from));
    }
    line
}

/// Whether a command connects to a cluster. Without arguments, some commands print their help instead.
fn connects(program: &Command, name: &OsStr, has_no_arguments: bool) -> bool {
    program.find_subcommand(name).is_some_and(|command| {
        let prints_help = command.is_arg_required_else_help_set() && has_no_arguments;
        !prints_help && command.get_arguments().any(|flag| flag.get_long() == Some("bootstrap-server"))
    })
}

/// Whether a word is a flag for the address of the cluster, maybe in its short form.
fn names_broker(word: &OsStr) -> bool {
    let word = word.to_string_lossy();
    let flag = word.trim_start_matches('-');
    flag.len() < word.len() && (flag.starts_with("boot") || matches!(flag, "b" | "C"))
}

/// The index of the command in the command line.
fn command_at(line: &[OsString]) -> Option<usize> {
    let is_value = |at: usize| LOG_FLAGS.iter().any(|flag| line[at - 1] == *flag);
    (1..line.len()).find(|at| !line[*at].as_encoded_bytes().starts_with(b"-") && !is_value(*at))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(line: &str) -> String {
        let words = normalized(line.split(' ').map(OsString::from).collect());
        words.join(OsStr::new(" ")).into_string().unwrap()
    }

    #[test]
    fn a_script_of_kafkas_is_the_command_and_gets_no_address() {
        assert_eq!(told("/opt/bin/kafka-topics.sh --list"), "yeoul topics --list");
        assert_eq!(told("kafka-topics"), "yeoul topics");
        assert_eq!(told("yeoul kafka-server-start.sh -daemon a.properties"), "yeoul server --daemon a.properties");
        assert!(told("yeoul kafka-topics.sh --list").starts_with("yeoul topics --bootstrap-server"));
        assert_eq!(told("kafka-server-start.sh -daemon a.properties"), "yeoul server --daemon a.properties");
    }

    #[test]
    fn a_command_connects_to_the_default_broker_unless_the_line_names_one() {
        let flag = "--bootstrap-server 127.0.0.1:9092";
        assert_eq!(told("./yeoul topics --list"), format!("./yeoul topics {flag} --list"));
        assert_eq!(told("yeoul cluster cluster-id"), format!("yeoul cluster {flag} cluster-id"));
        for line in [
            "yeoul topics --bootstrap-server=a:1 --list",
            "yeoul topics -bootstrap-server a:1 --list",
            "yeoul cluster cluster-id -b a:1",
            "yeoul metadata-quorum --bootstrap-controller a:1 describe --status",
            "yeoul producer-perf-test --producer-props bootstrap.servers=a:1",
            "yeoul plan --write 10MiB/s",
            "yeoul e2e-latency",
            "yeoul e2e-latency a:1 t 3 1 8",
            "yeoul storage random-uuid",
            "yeoul server",
            "yeoul",
        ] {
            assert_eq!(told(line), line);
        }
    }

    #[test]
    fn help_and_the_short_forms_are_commands() {
        assert_eq!(told("yeoul help"), "yeoul --help");
        assert_eq!(told("yeoul version"), "yeoul --version");
        assert_eq!(told("yeoul help storage format"), "yeoul storage format --help");
        assert_eq!(told("yeoul --log-level debug consume -b a:1"), "yeoul --log-level debug console-consumer -b a:1");
        assert!(told("yeoul produce --topic t").starts_with("yeoul console-producer --bootstrap-server"));
    }
}
