//! The command line before clap parses it: names of Kafka's scripts, and short forms of commands.

use std::ffi::OsString;

use clap::{Command, CommandFactory};
use yeoul_tools::is_kafka_tool;
use yeoul_tools::scripts::{command_called, is_called_as_script, is_script, script};

use crate::{Cli, plain_words, target_cluster};

/// Short forms of commands.
const SHORT_FORMS: [(&str, &str); 2] = [("produce", "console-producer"), ("consume", "console-consumer")];

/// Flags of the program that take a value and may precede the command.
const LOG_FLAGS: [&str; 2] = ["--log-level", "--log-format"];

/// The definition of all commands. Kafka's scripts know no profiles.
pub fn program() -> Command {
    if is_called_as_script() { Cli::command() } else { target_cluster::with_profile_flag(Cli::command()) }
}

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
            with_plain_words(&program(), line)
        }
    }
}

/// Whether a command has the exit codes of a Kafka tool. Short forms have those of Yeoul's own commands.
/// `line` is the result of [`normalized`] for the `typed` words.
pub fn imitates_kafka(typed: &[OsString], line: &[OsString]) -> bool {
    let Some(at) = command_at(line) else { return false };
    let is_short_name = |word: &OsString| SHORT_FORMS.iter().any(|(short, _)| word == short);
    let has_short_name = script(typed).is_none() && typed.get(at).is_some_and(is_short_name);
    let has_verb = line.get(at + 1).is_some_and(|word| word == plain_words::SHORT_FORM);
    line[at].to_str().is_some_and(is_kafka_tool) && !has_short_name && !has_verb
}

/// Fails if a short form has an unknown verb. `line` is the result of [`normalized`]. Kafka's scripts have no verbs.
pub fn check_verb(line: &[OsString]) -> Result<(), String> {
    let Some(at) = command_at(line) else { return Ok(()) };
    if is_called_as_script() || !line[at].to_str().is_some_and(is_kafka_tool) {
        return Ok(());
    }

    let program = program();
    program.find_subcommand(&line[at]).map_or(Ok(()), |tool| plain_words::check_verb(&program, tool, &line[at + 1..]))
}

/// Whether the user has typed `yeoul help all`.
pub fn asks_for_all_commands(typed: &[OsString]) -> bool {
    matches!(typed, [_, first, second] if first == "help" && second == "all")
}

/// `yeoul help topics` as `yeoul topics --help`, and `yeoul version` as `yeoul --version`.
fn with_flags(mut line: Vec<OsString>) -> Vec<OsString> {
    if asks_for_all_commands(&line) {
        line.pop();
    }
    if line.get(1).is_some_and(|word| word == "help") {
        line.remove(1);
        line.push("--help".into());
    }
    // These two have verbs in the place of subcommands, and would take the word as a name.
    if line.len() == 3 && (line[1] == "topics" || line[1] == "groups") && line[2] == "help" {
        line[2] = "--help".into();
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
    let Some(mut at) = command_at(&line) else { return line };
    if let Some(words) = plain_words::as_config_change(program, &line[at], &line[at + 1..]) {
        line[at] = "configs".into();
        line.splice(at + 1.., words);
        return line;
    }
    if line[at] == "groups" && plain_words::names_group(program, &line[at + 1..]) {
        line[at] = "consumer-groups".into();
    }

    let Some(mut tool) = program.find_subcommand(&line[at]) else { return line };
    let mut parent = program;
    if let Some(inner) = line.get(at + 1).and_then(|word| tool.find_subcommand(word)) {
        parent = tool;
        tool = inner;
        at += 1;
    }

    if let Some(flags) = plain_words::as_flags(parent, tool, &line[at + 1..]) {
        line.splice(at + 1.., flags);
    }
    line
}

/// The index of the command in the command line.
fn command_at(line: &[OsString]) -> Option<usize> {
    let is_value = |at: usize| LOG_FLAGS.iter().any(|flag| line[at - 1] == *flag);
    (1..line.len()).find(|at| !line[*at].as_encoded_bytes().starts_with(b"-") && !is_value(*at))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;

    use super::*;

    fn told(line: &str) -> String {
        let words = normalized(line.split(' ').map(OsString::from).collect());
        words.join(OsStr::new(" ")).into_string().unwrap()
    }

    #[test]
    fn help_after_a_noun_is_no_name() {
        for noun in ["topics", "groups"] {
            assert_eq!(told(&format!("yeoul {noun} help")), told(&format!("yeoul {noun} --help")));
        }
        assert_eq!(told("yeoul topics describe help"), "yeoul topics --short-form --describe --topic help");
    }

    #[test]
    fn a_script_of_kafkas_is_the_command() {
        assert_eq!(told("/opt/bin/kafka-topics.sh --list"), "yeoul topics --list");
        assert_eq!(told("kafka-topics"), "yeoul topics");
        assert_eq!(told("yeoul kafka-server-start.sh -daemon a.properties"), "yeoul server --daemon a.properties");
        assert_eq!(told("yeoul kafka-topics.sh --list"), "yeoul topics --list");
        assert_eq!(told("kafka-server-start.sh -daemon a.properties"), "yeoul server --daemon a.properties");
    }

    #[test]
    fn help_and_the_short_forms_are_commands() {
        assert_eq!(told("yeoul help"), "yeoul --help");
        assert_eq!(told("yeoul help all"), "yeoul --help");
        assert_eq!(told("yeoul version"), "yeoul --version");
        assert_eq!(told("yeoul help storage format"), "yeoul storage format --help");
        assert_eq!(told("yeoul --log-level debug consume -b a:1"), "yeoul --log-level debug console-consumer -b a:1");
        assert_eq!(told("yeoul produce --topic t"), "yeoul console-producer --topic t");
    }
}
