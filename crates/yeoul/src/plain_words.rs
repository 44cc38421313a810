//! Words in the place of flags, as in `yeoul produce greetings` and `yeoul topics describe greetings`. Pure.
//!
//! Kafka's tools ignore such words. This module changes only lines that they reject, because the action or the topic is
//! missing. Such a line starts with the hidden flag `--short-form`, if the tool has it. The tool then has the habits of
//! Yeoul's own commands, which `docs/reference/commands.md` lists.

use std::ffi::{OsStr, OsString};

use clap::{Arg, Command};
use yeoul_tools::java::kafka_syntax::{SortedWords, sort_words};

/// The hidden flag.
pub const SHORT_FORM: &str = "--short-form";

/// The commands that accept words, and the flag that a name stands for.
const NAME_FLAGS: [(&str, &str); 18] = [
    ("console-producer", "--topic"),
    ("console-consumer", "--topic"),
    ("console-share-consumer", "--topic"),
    ("topics", "--topic"),
    ("configs", "--topic"),
    ("delete-records", "--topic"),
    ("erase", "--topic"),
    ("cache", "--topic"),
    ("scrub", "--topic"),
    ("drop", "--topic"),
    ("accept", "--topic"),
    ("purge", "--topic"),
    ("restore", "--topic"),
    ("verify", "--topic"),
    ("consumer-groups", "--group"),
    ("share-groups", "--group"),
    ("streams-groups", "--group"),
    ("groups", ""),
];

/// Flags that say nothing about the action that the user means.
const NEUTRAL_FLAGS: [&str; 8] =
    ["bootstrap-server", "command-config", "profile", "output", "log-level", "log-format", "regex", "all"];

/// Returns the words after the name of `tool` with flags in the place of plain words.
/// `None` if the words stay as they are.
pub fn as_flags(program: &Command, tool: &Command, words: &[OsString]) -> Option<Vec<OsString>> {
    let (_, name_flag) = NAME_FLAGS.iter().find(|(name, _)| *name == tool.get_name())?;
    let SortedWords { mut flags, given, has_unknown_flag, mut plain, rest } = sort_words(program, tool, words);
    if given.iter().any(|flag| is_action(flag) || flag.get_long() == Some("include")) {
        return None;
    }
    // A plain word can be the value of an unknown flag. After a verb, clap rejects that flag as part of a short form.
    if has_unknown_flag && words.first().and_then(|word| verb(tool, word)).is_none() {
        return None;
    }

    if tool.get_arguments().any(is_action) {
        flags.push(format!("--{}", action(tool, &given, &mut plain)?).into());
    } else if given.iter().any(|flag| matches!(flag.get_long(), Some("topic" | "offset-json-file"))) {
        return None;
    }

    // A word after `--` is a name, even if it looks like a flag or a verb.
    plain.extend(rest);
    if (name_flag.is_empty() && !plain.is_empty()) || (tool.get_name() == "delete-records" && plain.is_empty()) {
        return None;
    }

    if tool.get_arguments().any(|flag| flag.get_long() == Some("short-form")) {
        flags.insert(0, SHORT_FORM.into());
    }
    // A second name repeats the flag, so the command uses it or rejects it.
    flags.extend(plain.into_iter().flat_map(|name| [OsString::from(name_flag), name]));
    Some(flags)
}

/// Returns the words for `configs`, if those after `noun` change configs, as in `topics alter orders --config a=b`.
pub fn as_config_change(program: &Command, noun: &OsStr, words: &[OsString]) -> Option<Vec<OsString>> {
    let name_flag = match noun.to_str()? {
        "topics" => "--topic",
        "groups" => "--group",
        _ => return None,
    };
    // `configs` knows `--config` as a flag with a value: it is an old name of `--command-config`.
    let tool = program.find_subcommand("configs")?;
    let SortedWords { flags, given, has_unknown_flag, plain, rest } = sort_words(program, tool, words);
    let (first, names) = plain.split_first()?;
    // After an unknown flag such as `--list`, the verb can be a word that Kafka's tool ignores.
    if first != "alter" || given.iter().copied().any(is_action) || (has_unknown_flag && words.first() != Some(first)) {
        return None;
    }

    let mut line: Vec<OsString> = vec![SHORT_FORM.into(), "--alter".into()];
    line.extend(names.iter().chain(&rest).flat_map(|name| [OsString::from(name_flag), name.clone()]));

    let mut has_config = given.iter().any(|flag| flag.get_long() == Some("delete-config"));
    let mut flags = flags.into_iter();
    while let Some(flag) = flags.next() {
        let pair = if flag == "--config" {
            flags.next()?
        } else if let Some(pair) = flag.to_str().and_then(|flag| flag.strip_prefix("--config=")) {
            OsString::from(pair)
        } else {
            line.push(flag);
            continue;
        };

        // `--add-config` would split the value at commas, and remove its brackets.
        line.extend([OsString::from("--literal-config"), pair]);
        has_config = true;
    }

    // `topics` adds partitions, and refuses that beside a config.
    if noun == "topics" && (has_unknown_flag || !has_config) {
        return None;
    }
    Some(line)
}

/// Whether the words after `groups` name a group. That tool only lists, so `consumer-groups` takes such a line.
pub fn names_group(program: &Command, words: &[OsString]) -> bool {
    let Some(tool) = program.find_subcommand("groups") else { return false };
    let SortedWords { given, plain, .. } = sort_words(program, tool, words);
    !given.into_iter().any(is_action) && plain.first().is_some_and(|word| word != "list")
}

/// Fails if `words` have plain words but no action, even after [`as_flags`].
pub fn check_verb(program: &Command, tool: &Command, words: &[OsString]) -> Result<(), String> {
    let verbs = Vec::from_iter(verbs(tool));
    if verbs.is_empty() || !NAME_FLAGS.iter().any(|(name, _)| *name == tool.get_name()) {
        return Ok(());
    }

    let SortedWords { given, plain, .. } = sort_words(program, tool, words);
    match plain.first() {
        Some(word) if !given.into_iter().any(is_action) && verb(tool, word).is_none() => {
            Err(format!("Unknown verb `{}`. The first word must be one of: {}.", word.display(), verbs.join(", ")))
        }
        _ => Ok(()),
    }
}

fn is_action(flag: &Arg) -> bool {
    flag.get_help_heading() == Some("Actions")
}

/// Returns the actions of `tool` that a word can name.
fn verbs(tool: &Command) -> impl Iterator<Item = &str> {
    tool.get_arguments().filter(|flag| is_action(flag) && !flag.get_action().takes_values()).filter_map(Arg::get_long)
}

fn verb<'a>(tool: &'a Command, word: &OsStr) -> Option<&'a str> {
    verbs(tool).find(|name| word == *name)
}

/// Takes the action from the first word. Without one, a single name means `describe`, and no name means `list`.
fn action<'a>(tool: &'a Command, given: &[&Arg], plain: &mut Vec<OsString>) -> Option<&'a str> {
    if let Some(action) = plain.first().and_then(|word| verb(tool, word)) {
        plain.remove(0);
        return Some(action);
    }

    let is_neutral = given.iter().filter_map(|flag| flag.get_long()).all(|name| NEUTRAL_FLAGS.contains(&name));
    match plain.len() {
        0 if is_neutral => verb(tool, OsStr::new("list")),
        1 if is_neutral => Some("describe"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command_line::normalized;

    fn read(line: &str) -> String {
        let words = normalized(line.split(' ').map(OsString::from).collect()).join(OsStr::new(" "));
        words.into_string().unwrap()
    }

    #[test]
    fn plain_words_become_the_action_and_the_name() {
        for (typed, meant) in [
            ("backup restore orders --as old", "backup restore --as old --topic orders"),
            ("produce greetings", "console-producer --topic greetings"),
            (
                "consume --group g greetings --from-beginning",
                "console-consumer --group g --from-beginning --topic greetings",
            ),
            ("backup verify orders", "backup verify --topic orders"),
            ("topics", "topics --short-form --list"),
            ("topics list --output json", "topics --short-form --output json --list"),
            ("topics orders", "topics --short-form --describe --topic orders"),
            ("topics create list --partitions 3", "topics --short-form --partitions 3 --create --topic list"),
            ("configs orders --all", "configs --short-form --all --describe --topic orders"),
            ("groups", "groups --short-form --list"),
            ("groups a --profile p", "consumer-groups --short-form --profile p --describe --group a"),
            ("delete-records orders --execute", "delete-records --short-form --execute --topic orders"),
            ("erase orders --key k", "erase --key k --topic orders"),
            ("lake drop orders --location l", "lake drop --location l --topic orders"),
            ("topics describe -- -x", "topics --short-form --describe --topic -x"),
            ("topics delete a -- --profile", "topics --short-form --delete --topic a --topic --profile"),
            ("topics alter --config a=1 -- -x", "configs --short-form --alter --topic -x --literal-config a=1"),
            ("consumer-groups delete a b", "consumer-groups --short-form --delete --group a --group b"),
        ] {
            assert_eq!(read(&format!("yeoul {typed}")), format!("yeoul {meant}"));
        }
    }

    #[test]
    fn configs_changes_the_configs_of_a_topic_or_a_group() {
        for (typed, meant) in [
            (
                "topics alter t --config a=1 --config=b=[x],y",
                "configs --short-form --alter --topic t --literal-config a=1 --literal-config b=[x],y",
            ),
            ("topics alter t --delete-config a", "configs --short-form --alter --topic t --delete-config a"),
            (
                "groups --profile p alter g --config a=b=c",
                "configs --short-form --alter --group g --profile p --literal-config a=b=c",
            ),
            ("groups alter --group g --config a=1", "configs --short-form --alter --group g --literal-config a=1"),
            (
                "topics alter t --config a=1 --partitions 2",
                "topics --short-form --config a=1 --partitions 2 --alter --topic t",
            ),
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
            "yeoul configs",
            "yeoul delete-records",
            "yeoul delete-records --offset-json-file f orders",
            "yeoul topics --alter --topic a --config b=c",
            "yeoul topics --list alter --config b=c",
        ] {
            assert_eq!(read(line), line);
        }
        assert_eq!(read("kafka-topics.sh list"), "yeoul topics list");
    }
}
