//! Flags that Kafka has deprecated. They still work, and the commands print Kafka's warnings about them.

use std::ffi::OsString;

use crate::commands;

/// The deprecated name of a flag and its new name, both without hyphens.
type Name = (&'static str, &'static str);

/// The deprecated flags of a tool, and its messages about them.
struct Tool {
    name: &'static str,
    names: &'static [Name],
    warning: fn(Name) -> String,
    /// The error if both names of a flag are given.
    conflict: fn(Name) -> String,
}

const TOOLS: [Tool; 7] = [
    Tool { name: "cluster", names: &[("config", "command-config")], warning: deprecated, conflict: both_names },
    Tool {
        name: "console-producer",
        names: &[
            ("producer-property", "command-property"),
            ("property", "reader-property"),
            ("producer.config", "command-config"),
            ("max-partition-memory-bytes", "batch-size"),
        ],
        warning: |(old, new)| {
            let end = if new == "batch-size" { "Apache Kafka 5.0" } else { "a future version" };
            format!("Warning: --{old} is deprecated and will be removed in {end}. Use --{new} instead.")
        },
        conflict: |(old, new)| format!("Options --{new} and --{old} cannot be specified together."),
    },
    Tool {
        name: "console-consumer",
        names: &[
            ("consumer-property", "command-property"),
            ("property", "formatter-property"),
            ("consumer.config", "command-config"),
        ],
        warning: deprecated_in_consoles,
        conflict: both_names_in_consoles,
    },
    Tool {
        name: "console-share-consumer",
        names: &[
            ("consumer-property", "command-property"),
            ("consumer-config", "command-config"),
            ("property", "formatter-property"),
        ],
        warning: deprecated_in_consoles,
        conflict: both_names_in_consoles,
    },
    Tool {
        name: "verifiable-producer",
        names: &[("producer.config", "command-config")],
        warning: deprecated,
        conflict: both_names,
    },
    Tool {
        name: "verifiable-consumer",
        names: &[("consumer.config", "command-config")],
        warning: deprecated,
        conflict: both_names,
    },
    Tool {
        name: "leader-election",
        names: &[("admin.config", "command-config")],
        warning: deprecated,
        conflict: both_names,
    },
];

fn deprecated((old, new): Name) -> String {
    format!("Option --{old} has been deprecated and will be removed in a future version. Use --{new} instead.")
}

fn both_names((old, new): Name) -> String {
    format!("Option \"[{old}]\" can't be used with option \"[{new}]\"")
}

fn deprecated_in_consoles((old, new): Name) -> String {
    format!("Option --{old} is deprecated and will be removed in a future version. Use --{new} instead.")
}

fn both_names_in_consoles((old, new): Name) -> String {
    format!("Options --{old} and --{new} cannot be specified together.")
}

/// The tool that also accepts its values without flags, and the flags in the order of the values.
/// The last value is optional.
const POSITIONAL: (&str, [&str; 6]) = (
    "e2e-latency",
    ["--bootstrap-server", "--topic", "--num-records", "--producer-acks", "--record-size", "--command-config"],
);

/// Adds the flags to the values of a command line that uses Kafka's deprecated positional arguments.
/// The line starts with the tool's name.
pub fn with_flags(line: &[OsString]) -> Option<Vec<OsString>> {
    let (tool, flags) = POSITIONAL;
    let (name, words) = line.split_first()?;
    let is_flag = |word: &OsString| word.as_encoded_bytes().starts_with(b"--");
    let is_complete = words.len() == flags.len() || words.len() + 1 == flags.len();
    if name != tool || !is_complete || words.iter().any(is_flag) {
        return None;
    }

    let pairs = flags.iter().map(OsString::from).zip(words.iter().cloned());
    Some(pairs.flat_map(|(flag, word)| [flag, word]).collect())
}

/// Returns the warnings that Kafka's tool prints about deprecated flags.
///
/// # Errors
/// Kafka's message if both names of a flag are given.
pub fn warnings(line: &[OsString]) -> Result<Vec<String>, String> {
    let words: Vec<&str> = line.iter().filter_map(|word| word.to_str()).collect();
    let (positional, flags) = POSITIONAL;
    let tool = words.iter().position(|word| *word == positional);
    if tool.is_some_and(|at| with_flags(&line[at..]).is_some()) {
        return Ok(vec![format!(
            "WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka 5.0. Please use named \
             arguments instead: {}",
            flags.join(", ")
        )]);
    }

    let name = words.iter().skip(1).find(|word| commands::is_kafka_tool(word));
    let Some(tool) = TOOLS.iter().find(|tool| name == Some(&tool.name)) else { return Ok(Vec::new()) };

    let is_there = |flag: &str| {
        let given = |word: &&str| {
            let bare = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
            bare.strip_prefix(flag).map(|rest| rest.is_empty() || rest.starts_with('='))
        };
        words.iter().any(|word| given(word).unwrap_or(false))
    };
    let old: Vec<Name> = tool.names.iter().copied().filter(|(old, _)| is_there(old)).collect();
    match old.iter().find(|(_, new)| is_there(new)) {
        Some(name) => Err((tool.conflict)(*name)),
        None => Ok(old.into_iter().map(tool.warning).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings_of(line: &str) -> Result<Vec<String>, String> {
        warnings(&line.split(' ').map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn positional_arguments_get_their_flags() {
        let line: Vec<OsString> = "e2e-latency h:1 t 3 1 8".split(' ').map(OsString::from).collect();
        let flags = "--bootstrap-server h:1 --topic t --num-records 3 --producer-acks 1 --record-size 8";
        assert_eq!(with_flags(&line), Some(flags.split(' ').map(OsString::from).collect()));
        assert_eq!(with_flags(&line[..5]), None);
        assert_eq!(warnings_of("yeoul e2e-latency h:1 t 3 1 8").map(|warnings| warnings.len()), Ok(1));
        assert_eq!(warnings_of("yeoul e2e-latency --topic t --num-records 3 --x"), Ok(Vec::new()));
    }

    #[test]
    fn a_deprecated_flag_causes_a_warning_and_both_names_together_an_error() {
        assert_eq!(warnings_of("yeoul console-consumer --topic t --formatter-property a=b"), Ok(Vec::new()));
        assert_eq!(
            warnings_of("yeoul console-consumer --topic t --property=a=b"),
            Ok(vec![
                "Option --property is deprecated and will be removed in a future version. \
                 Use --formatter-property instead."
                    .to_owned()
            ])
        );
        assert_eq!(
            warnings_of("yeoul console-producer --reader-property a=b --property a=b"),
            Err("Options --reader-property and --property cannot be specified together.".to_owned())
        );
        assert_eq!(warnings_of("yeoul leader-election -admin.config f").map(|warnings| warnings.len()), Ok(1));
        assert_eq!(warnings_of("yeoul cluster cluster-id --config f").map(|warnings| warnings.len()), Ok(1));
        assert_eq!(warnings_of("yeoul topics --create --topic cluster --config a=b"), Ok(Vec::new()));
        assert_eq!(warnings_of("yeoul topics --property a=b"), Ok(Vec::new()));
    }
}
