//! Words in the place of flags, as in `yeoul produce greetings` and `yeoul topics describe greetings`. Pure.
//!
//! Kafka's tools ignore such words. This module changes only lines that they reject, because the action or the topic is
//! missing. A tool that behaves differently in such a line has the hidden flag `--short-form`.

use std::ffi::OsString;

use clap::{Arg, Command};
use yeoul_tools::java::kafka_syntax::{SortedWords, sort_words};

/// The commands that accept words, and the flag that a name stands for.
const NAME_FLAGS: [(&str, &str); 14] = [
    ("console-producer", "--topic"),
    ("console-consumer", "--topic"),
    ("console-share-consumer", "--topic"),
    ("topics", "--topic"),
    ("erase", "--topic"),
    ("cache", "--topic"),
    ("scrub", "--topic"),
    ("drop", "--topic"),
    ("purge", "--topic"),
    ("restore", "--topic"),
    ("consumer-groups", "--group"),
    ("share-groups", "--group"),
    ("streams-groups", "--group"),
    ("groups", ""),
];

/// Flags that say nothing about the action that the user means.
const NEUTRAL_FLAGS: [&str; 7] =
    ["bootstrap-server", "command-config", "profile", "output", "log-level", "log-format", "regex"];

/// Returns the words after the name of `tool` with flags in the place of plain words.
/// `None` if the words stay as they are.
pub fn as_flags(program: &Command, tool: &Command, words: &[OsString]) -> Option<Vec<OsString>> {
    let (_, name_flag) = NAME_FLAGS.iter().find(|(name, _)| *name == tool.get_name())?;
    let SortedWords { mut flags, given, has_unknown_flag, mut plain } = sort_words(program, tool, words);
    if has_unknown_flag || given.iter().any(|flag| is_action(flag) || flag.get_long() == Some("include")) {
        return None;
    }

    if tool.get_arguments().any(is_action) {
        flags.push(format!("--{}", action(tool, &given, &mut plain)?).into());
    } else if given.iter().any(|flag| flag.get_long() == Some("topic")) {
        return None;
    }
    if name_flag.is_empty() && !plain.is_empty() {
        return None;
    }

    if tool.get_arguments().any(|flag| flag.get_long() == Some("short-form")) {
        flags.push("--short-form".into());
    }
    // A second name repeats the flag, so the command uses it or rejects it.
    flags.extend(plain.into_iter().flat_map(|name| [OsString::from(name_flag), name]));
    Some(flags)
}

/// Whether the words after `groups` name a group. That tool only lists, so `consumer-groups` takes such a line.
pub fn names_group(program: &Command, words: &[OsString]) -> bool {
    let Some(tool) = program.find_subcommand("groups") else { return false };
    let SortedWords { given, plain, .. } = sort_words(program, tool, words);
    !given.into_iter().any(is_action) && plain.first().is_some_and(|word| word != "list")
}

fn is_action(flag: &Arg) -> bool {
    flag.get_help_heading() == Some("Actions")
}

/// Takes the action from the first word. Without one, a single name means `describe`, and no name means `list`.
fn action<'a>(tool: &'a Command, given: &[&Arg], plain: &mut Vec<OsString>) -> Option<&'a str> {
    let switches = tool.get_arguments().filter(|flag| is_action(flag) && !flag.get_action().takes_values());
    if let Some(action) = switches.filter_map(Arg::get_long).find(|name| plain.first().is_some_and(|word| word == name))
    {
        plain.remove(0);
        return Some(action);
    }

    let is_neutral = given.iter().filter_map(|flag| flag.get_long()).all(|name| NEUTRAL_FLAGS.contains(&name));
    match plain.len() {
        0 if is_neutral => Some("list"),
        1 if is_neutral => Some("describe"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;

    use super::*;
    use crate::command_line::normalized;

    fn read(line: &str) -> String {
        let words = normalized(line.split(' ').map(OsString::from).collect()).join(OsStr::new(" "));
        words.into_string().unwrap()
    }

    #[test]
    fn plain_words_become_the_action_and_the_name() {
        for (typed, meant) in [
            ("storage restore orders --as old", "storage restore --as old --topic orders"),
            ("produce greetings", "console-producer --topic greetings"),
            (
                "consume --group g greetings --from-beginning",
                "console-consumer --group g --from-beginning --topic greetings",
            ),
            ("topics", "topics --list --short-form"),
            ("topics list --output json", "topics --output json --list --short-form"),
            ("topics orders", "topics --describe --short-form --topic orders"),
            ("topics create list --partitions 3", "topics --partitions 3 --create --short-form --topic list"),
            ("groups", "groups --list"),
            ("groups a --profile p", "consumer-groups --profile p --describe --group a"),
            ("erase orders --key k", "erase --key k --topic orders"),
            ("lake drop orders --location l", "lake drop --location l --topic orders"),
            ("consumer-groups delete a b", "consumer-groups --delete --group a --group b"),
        ] {
            assert_eq!(read(&format!("yeoul {typed}")), format!("yeoul {meant}"));
        }
    }

    #[test]
    fn lines_that_kafka_accepts_and_lines_without_a_clear_action_stay_as_they_are() {
        for line in [
            "yeoul topics --list delete",
            "yeoul console-consumer --include a.* b",
            "yeoul console-producer --topic a b",
            "yeoul topics --topic a --partitions 3",
            "yeoul topics remove a",
            "yeoul groups --list a",
        ] {
            assert_eq!(read(line), line);
        }
        assert_eq!(read("kafka-topics.sh list"), "yeoul topics list");
    }
}
